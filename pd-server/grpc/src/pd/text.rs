//! Prints messages in error texts, in the form in which [`pd_cluster::text`] prints stores.

use std::fmt::{self, Display, Formatter};

use pd_cluster::text::{number_field, text_field};
use pd_kv::redaction;
use proto::{metapb, pdpb};

pub struct PeerText<'a>(pub &'a metapb::Peer);

/// Prints a Region. Keys can be hidden.
pub struct RegionText<'a>(pub &'a metapb::Region);

struct EpochText<'a>(&'a metapb::RegionEpoch);

pub struct ClusterText<'a>(pub &'a metapb::Cluster);

pub struct HeaderText<'a>(pub Option<&'a pdpb::RequestHeader>);

impl Display for PeerText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        number_field(f, "id", self.0.id)?;
        number_field(f, "store_id", self.0.store_id)?;
        if self.0.role() != metapb::PeerRole::Voter {
            write!(f, "role:{:?} ", self.0.role())?;
        }
        Ok(())
    }
}

impl Display for EpochText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        number_field(f, "conf_ver", self.0.conf_ver)?;
        number_field(f, "version", self.0.version)
    }
}

impl Display for RegionText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let region = self.0;
        number_field(f, "id", region.id)?;
        text_field(f, "start_key", &redaction::key(&region.start_key))?;
        text_field(f, "end_key", &redaction::key(&region.end_key))?;
        if let Some(epoch) = &region.region_epoch {
            write!(f, "region_epoch:<{}> ", EpochText(epoch))?;
        }
        for peer in &region.peers {
            write!(f, "peers:<{}> ", PeerText(peer))?;
        }
        Ok(())
    }
}

impl Display for ClusterText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        number_field(f, "id", self.0.id)?;
        number_field(f, "max_peer_count", self.0.max_peer_count.into())
    }
}

impl Display for HeaderText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Some(header) = self.0 else { return Ok(()) };
        write!(f, "header:<")?;
        number_field(f, "cluster_id", header.cluster_id)?;
        number_field(f, "sender_id", header.sender_id)?;
        write!(f, "> ")
    }
}

#[cfg(test)]
mod tests {
    use pd_kv::redaction::in_test::hidden;

    use super::*;

    #[test]
    fn the_keys_of_a_region_can_be_hidden() {
        let region = metapb::Region { id: 7, start_key: "t\0".into(), ..Default::default() };
        let text = || RegionText(&region).to_string();
        assert_eq!([text(), hidden(text)], ["id:7 start_key:\"7400\" ", "id:7 start_key:\"?\" "]);
    }
}
