//! Kinds of Regions that need attention, for example with a missing peer.

use std::sync::Arc;

use pd_limits::Budget;
use proto::metapb::NodeState;
use scheduler::{PeerRole, Placement, ProblemKinds, RangeFilter, RegionRef, StoreId};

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
    /// The Region's leader reports that a replica is down. As in tikv/pd, only the report counts.
    /// `ProblemKinds::DOWN` also covers replicas on silent stores.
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
    let mut counts = KINDS.map(|(name, kind)| (name, kind, 0));
    let sizes = SizeLimits::of(cluster);
    let mut pass = RegionScan::new(&[], &[]);
    pass.visit_remaining(cluster.regions().reported(), passes, |region| {
        let problems = region.kinds(placement);
        for (_, kind, count) in &mut counts {
            *count += u64::from(kind.includes(region, sizes, || problems));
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
    pub async fn range_filter(self, cluster: &Cluster) -> Result<RangeFilter, CallError> {
        let rules = || cluster.plan(|planner, _| planner.replica_rules());
        let sizes = SizeLimits::of(cluster);
        Ok(match self {
            Self::MissPeer => RangeFilter::too_few_peers(rules().await?),
            Self::ExtraPeer => RangeFilter::too_many_peers(rules().await?),
            Self::PendingPeer | Self::DownPeer => RangeFilter::UNHEALTHY_PEERS,
            Self::LearnerPeer => RangeFilter::LEARNERS,
            Self::OfflinePeer => {
                let stores = cluster.stores();
                let leaving =
                    stores.table.values().filter(|store| store.meta.node_state() == NodeState::Removing);
                RangeFilter::on_stores(
                    cluster.regions().reported(),
                    leaving.map(|store| StoreId(store.meta.id)),
                )
            }
            Self::Empty => RangeFilter::at_most(EMPTY_MIB),
            Self::Oversized => RangeFilter::at_least(sizes.split_mib, sizes.split_mib * KEYS_PER_MIB),
            Self::Undersized => RangeFilter::at_most(sizes.merge_mib),
        })
    }

    /// Selects the Regions of this kind. Uses the configuration and the stores at the time of this call.
    pub fn select(self, cluster: &Cluster, placement: &Arc<Placement>) -> RegionFilter {
        let (sizes, placement) = (SizeLimits::of(cluster), Arc::clone(placement));
        Arc::new(move |region| self.includes(region, sizes, || region.kinds(&placement)))
    }

    fn includes(
        self,
        region: &RegionRef<'_>,
        sizes: SizeLimits,
        problems: impl Fn() -> ProblemKinds,
    ) -> bool {
        let SizeLimits { split_mib, merge_mib, merge_keys } = sizes;
        match self {
            Self::MissPeer => problems().has(ProblemKinds::MISS_PEER),
            Self::ExtraPeer => problems().has(ProblemKinds::EXTRA_PEER),
            Self::PendingPeer => problems().has(ProblemKinds::PENDING),
            Self::DownPeer => region.is_unhealthy() && !region.view().down.is_empty(),
            Self::LearnerPeer => region.peers().any(|peer| peer.role == PeerRole::Learner),
            Self::OfflinePeer => problems().has(ProblemKinds::OFFLINE),
            Self::Empty => region.size_mib() <= EMPTY_MIB,
            Self::Oversized => region.size_mib() >= split_mib || region.keys() >= split_mib * KEYS_PER_MIB,
            Self::Undersized => region.size_mib() <= merge_mib && region.keys() <= merge_keys,
        }
    }
}

#[derive(Clone, Copy)]
struct SizeLimits {
    split_mib: u64,
    merge_mib: u64,
    merge_keys: u64,
}

impl SizeLimits {
    fn of(cluster: &Cluster) -> Self {
        let settings = cluster.replicated_config.now();
        SizeLimits {
            split_mib: settings.region_max_mib(),
            merge_mib: settings.schedule.max_merge_region_size,
            merge_keys: settings.max_merge_region_keys(),
        }
    }
}
