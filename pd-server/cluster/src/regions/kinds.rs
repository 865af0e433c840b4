//! Kinds of Regions that need attention, for example with a missing peer.

use std::sync::Arc;

use pd_limits::Budget;
use proto::metapb::NodeState;
use scheduler::{PeerRole, Placement, RegionRef, Sieve, StoreId, TroubleKinds};
use semver::Version;

use crate::{CallError, Cluster, RegionFilter, RegionScan};

/// A Region up to this size, in MiB, counts as empty.
pub const EMPTY_MIB: u64 = 1;
/// TiKV derives its limit for the keys of a Region from the limit for the size, with this factor.
const KEYS_PER_MIB: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegionKind {
    /// Fewer replicas than the rules ask for.
    MissPeer,
    /// More replicas than the rules ask for.
    ExtraPeer,
    /// A replica lags behind.
    PendingPeer,
    /// The Region's leader reports that a replica is down. As in tikv/pd, only the report counts. `TroubleKinds::DOWN`
    /// also covers replicas on silent stores.
    DownPeer,
    LearnerPeer,
    /// A replica is on a store that is being removed.
    OfflinePeer,
    /// Almost no data.
    Empty,
    /// Large enough to split.
    Oversized,
    /// Small enough to merge.
    Undersized,
}

/// All kinds with their names in tikv/pd.
const KINDS: [(&str, RegionKind); 9] = [
    ("miss-peer", RegionKind::MissPeer),
    ("extra-peer", RegionKind::ExtraPeer),
    ("pending-peer", RegionKind::PendingPeer),
    ("down-peer", RegionKind::DownPeer),
    ("learner-peer", RegionKind::LearnerPeer),
    ("offline-peer", RegionKind::OfflinePeer),
    ("empty-region", RegionKind::Empty),
    ("oversized-region", RegionKind::Oversized),
    ("undersized-region", RegionKind::Undersized),
];

/// Counts the Regions of each kind, in one pass over all Regions.
/// `visit` sees each Region on the way.
pub async fn count_kinds(
    cluster: &Cluster,
    placement: &Arc<Placement>,
    passes: &Budget,
    mut visit: impl FnMut(&RegionRef<'_>),
) -> Vec<(&'static str, u64)> {
    let mut counts = KINDS.map(|(name, kind)| (name, kind.select(cluster, placement), 0));
    let mut pass = RegionScan::new(&[], &[]);
    pass.visit_remaining(cluster.regions().reported(), passes, |region| {
        for (_, select, count) in &mut counts {
            *count += u64::from(select(region));
        }
        visit(region);
        true
    })
    .await;
    counts.into_iter().map(|(name, _, count)| (name, count)).collect()
}

impl RegionKind {
    pub fn named(name: &str) -> Option<Self> {
        input::choose(name, &KINDS)
    }

    /// Rules out key ranges in which [`Self::select`] would find nothing.
    pub async fn sieve(self, cluster: &Cluster) -> Result<Sieve, CallError> {
        let rules = || cluster.plan(|planner, _| planner.replica_rules());
        Ok(match self {
            Self::MissPeer => Sieve::too_few_peers(rules().await?),
            Self::ExtraPeer => Sieve::too_many_peers(rules().await?),
            Self::PendingPeer | Self::DownPeer => Sieve::UNHEALTHY_PEERS,
            Self::LearnerPeer => Sieve::LEARNERS,
            Self::OfflinePeer => {
                let stores = cluster.stores();
                let leaving =
                    stores.table.values().filter(|store| store.meta.node_state() == NodeState::Removing);
                Sieve::on_stores(cluster.regions().reported(), leaving.map(|store| StoreId(store.meta.id)))
            }
            Self::Empty => Sieve::at_most(EMPTY_MIB),
            Self::Oversized => {
                let size = region_max_mib(&cluster.stores().cluster_version);
                Sieve::at_least(size, size * KEYS_PER_MIB)
            }
            Self::Undersized => {
                Sieve::at_most(cluster.replicated_config.now().schedule.max_merge_region_size)
            }
        })
    }

    /// Selects the Regions of this kind. Uses the configuration and the stores at the time of this call.
    pub fn select(self, cluster: &Cluster, placement: &Arc<Placement>) -> RegionFilter {
        let settings = cluster.replicated_config.now();
        let placement = Arc::clone(placement);
        match self {
            Self::MissPeer => Arc::new(move |region| region.kinds(&placement).has(TroubleKinds::MISS_PEER)),
            Self::ExtraPeer => Arc::new(move |region| region.kinds(&placement).has(TroubleKinds::EXTRA_PEER)),
            Self::PendingPeer => Arc::new(move |region| region.kinds(&placement).has(TroubleKinds::PENDING)),
            Self::DownPeer => Arc::new(|region| region.is_unhealthy() && !region.view().down.is_empty()),
            Self::LearnerPeer => Arc::new(|region| region.peers().any(|peer| peer.role == PeerRole::Learner)),
            Self::OfflinePeer => Arc::new(move |region| region.kinds(&placement).has(TroubleKinds::OFFLINE)),
            Self::Empty => Arc::new(|region| region.size_mib() <= EMPTY_MIB),
            Self::Oversized => {
                let size = region_max_mib(&cluster.stores().cluster_version);
                Arc::new(move |region| region.size_mib() >= size || region.keys() >= size * KEYS_PER_MIB)
            }
            Self::Undersized => {
                let size = settings.schedule.max_merge_region_size;
                let keys = settings.max_merge_region_keys();
                Arc::new(move |region| region.size_mib() <= size && region.keys() <= keys)
            }
        }
    }
}

/// The size at which stores of this version split a Region by default (`region-max-size`).
fn region_max_mib(cluster_version: &Version) -> u64 {
    if (cluster_version.major, cluster_version.minor) >= (8, 4) { 384 } else { 144 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_is_oversized_where_stores_of_the_cluster_version_split_it() {
        for (version, mib) in [("7.5.7", 144), ("8.3.0", 144), ("8.4.0", 384), ("9.0.0-beta.2", 384)] {
            assert_eq!(region_max_mib(&Version::parse(version).unwrap()), mib, "{version}");
        }
    }
}
