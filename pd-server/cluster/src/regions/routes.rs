//! Looks up Regions in the planner's index. Until the first Region of the cluster sends a heartbeat, the
//! bootstrapped record takes its place. If a store missed the response to its Bootstrap request, it asks for
//! this Region to find out whether it is its own.

use pd_kv::keys::Keys;
use pd_kv::state::{KeyRange, Kv, KvError};
use prost::Message;
use proto::metapb;
use scheduler::{RegionId, RegionReader, RegionView};

use crate::records;

/// Looks up Regions without asking the owner.
pub struct Routes {
    reported: RegionReader,
    /// The bootstrapped Region, while it may be unchanged. The planner does not know it: without a heartbeat,
    /// the Region must neither count as complete nor be repaired.
    first: Option<RegionView>,
}

impl Routes {
    pub(crate) fn new(reported: RegionReader, first: Option<RegionView>) -> Self {
        Self { reported, first }
    }

    /// For a member that does not lead. It knows only the Regions that it received from the leader.
    pub fn of_follower(known: RegionReader) -> Self {
        Self::new(known, None)
    }

    /// The Regions that sent heartbeats, without the bootstrapped one.
    pub fn reported(&self) -> &RegionReader {
        &self.reported
    }

    /// The Region that contains `key`. `None` if no known Region does.
    pub fn get(&self, key: &[u8]) -> Option<RegionView> {
        self.reported.get(key).or_else(|| self.unreported().cloned())
    }

    /// The Region before the one that contains `key`. `None` if either is unknown.
    pub fn get_prev(&self, key: &[u8]) -> Option<RegionView> {
        // The first Region covers the whole key space, so no Region is before it.
        self.reported.get_prev(key)
    }

    pub fn get_by_id(&self, id: RegionId) -> Option<RegionView> {
        self.reported.get_by_id(id).or_else(|| self.unreported().filter(|first| first.meta.id == id).cloned())
    }

    /// At most `limit` Regions in key order, from the one that contains `start_key` up to `end_key`. An empty
    /// `end_key` means the end of the key space.
    pub fn scan(&self, start_key: &[u8], end_key: &[u8], limit: usize) -> Vec<RegionView> {
        let found = self.reported.scan(start_key, end_key, limit);
        let is_range = end_key.is_empty() || start_key < end_key;
        match self.unreported() {
            // The first Region covers the whole key space.
            Some(first) if is_range && limit > 0 => vec![first.clone()],
            Some(_) | None => found,
        }
    }

    /// Number of Regions.
    pub fn len(&self) -> usize {
        self.reported.len().max(usize::from(self.first.is_some()))
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bootstrapped Region, which covers the whole key space, while no Region has sent a heartbeat.
    pub fn unreported(&self) -> Option<&RegionView> {
        self.first.as_ref().filter(|_| self.reported.is_empty())
    }
}

/// The Region that Bootstrap stored, if its store has never sent a heartbeat. After a heartbeat the Region
/// may have been split or moved, and its own heartbeats report that.
pub(crate) fn first_region(
    kv: &Kv,
    keys: &Keys,
    stores: &[metapb::Store],
) -> Result<Option<RegionView>, KvError> {
    let found = kv.range(&KeyRange::prefix(keys.regions()), 1, None)?;
    let Some(record) = found.kvs.into_iter().next() else { return Ok(None) };
    let region = metapb::Region::decode(record.value)
        .map_err(|error| KvError::Storage(format!("{}: {error}", String::from_utf8_lossy(&record.key))))?;
    let lives_on = region.peers.first().map_or(0, |peer| peer.store_id);
    let is_silent = stores.iter().any(|store| store.id == lives_on && store.last_heartbeat == 0);
    Ok(is_silent.then(|| RegionView { meta: records::region_meta(region), ..RegionView::default() }))
}
