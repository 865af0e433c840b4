//! The data that a survey gets from the planner.

use super::Domains;
use crate::cluster::Pause;
use crate::model::{NodeState, OnRecord, RegionId, StoreHealth, StoreId, StoreState, Time};
use crate::placement::{Placement, StoreStatus};
use crate::refusal::Refusal;

/// The planner's data about a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurveyStore {
    pub store: StoreId,
    /// The recorded state, such as Serving or Removing.
    pub node_state: NodeState,
    pub status: StoreStatus,
    /// True when the store has sent a heartbeat since the planner started.
    pub has_reported: bool,
    /// When the planner starts to replace its replicas if it stays silent. `None` while a hold keeps them.
    pub replaced_from: Option<Time>,
    /// Number of replicas that the store reports.
    pub reported_replicas: u64,
    /// Number of the store's replicas in the index.
    pub known_replicas: u64,
    /// Size of these replicas, based on the estimates in Region heartbeats.
    pub bytes: u64,
    /// Used part of the disk and its limit, in per mille. None when the disk is not too full.
    pub low_space: Option<(u64, u64)>,
    /// Used part of the disk in per mille, if it is so full that TiKV rejects writes.
    pub full: Option<u64>,
    /// The store's failures in the last hour, if it keeps failing.
    pub flaps: Option<u64>,
    /// True if the store could serve, but a user has evicted all its leaders.
    pub is_evicted: bool,
    /// Number of replicas that the store reports as damaged.
    pub damaged: u64,
    /// Why the store is too slow to get leaders, if it is.
    pub slow: Option<Refusal>,
    /// True if the store gets less than its share of the reads, because it could not serve more.
    pub is_saturated: bool,
}

/// The progress of a store that is being removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drain {
    pub store: StoreId,
    /// Number of replicas that are still on the store.
    pub left: u64,
    /// Size of these replicas.
    pub left_bytes: u64,
    /// What delays the tombstone although no replica is left.
    pub unconfirmed: Option<Unconfirmed>,
    /// True when the planner has learned enough to know what stops the drain.
    pub is_cause_known: bool,
    /// Why the drain has stopped. None while it continues.
    pub stopped: Option<RepairStop>,
    /// An examined Region that makes no progress, with the reason. Preferably one whose reason lasts.
    pub waits: Option<(RegionId, Refusal)>,
}

/// Why a store may have replicas that the planner does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unconfirmed {
    /// The store counts this many replicas itself.
    Counts(u64),
    /// The planner started with this Region and has not heard from it since, so its replicas may be
    /// elsewhere.
    Inherited(RegionId),
}

/// Repairs that the planner refuses for the same kind of reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairStop {
    /// The refusal of the first such Region.
    pub refusal: Refusal,
    /// Examined Regions that are refused for this kind of reason.
    pub regions: Vec<RegionId>,
    /// Number of examined Regions.
    pub looked: usize,
    /// Total number of Regions that wait.
    pub waiting: u64,
}

/// The data that a survey gets from the planner. It stays small for any number of Regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SurveyInput {
    /// Time of the copy.
    pub at: Time,
    /// When the planner started.
    pub began: Time,
    /// The rule, and the stores by their numbers in the index.
    pub placement: Placement,
    pub(crate) domains: Domains,
    /// True when scheduling is halted.
    pub halted: bool,
    /// True when the planner moves replicas of one location apart (`enable-location-replacement`).
    pub spreads_replicas: bool,
    /// The pause of the repairs, if a user paused them.
    pub repairs_paused: Option<Pause>,
    /// The refusal of all repairs of lost replicas, if the configuration switches these off.
    pub repairs_off: Option<Refusal>,
    /// The stores in service that could lead Regions, if `evict-leader-scheduler` names all of them.
    /// Otherwise empty.
    pub all_evicted: Vec<StoreId>,
    /// All stores that were ever registered, ordered by ID.
    pub stores: Vec<SurveyStore>,
    /// Stores that are being removed.
    pub drains: Vec<Drain>,
    /// Repairs that cannot continue, one entry per kind of refusal.
    pub repairs: Vec<RepairStop>,
    /// Some silent stores whose replicas no other store could take, with the reason.
    pub without_targets: Vec<(StoreId, Refusal)>,
    /// Number of Regions that need a repair, apart from those on stores that are being removed.
    pub repairs_left: u64,
    /// Why one of them makes no progress.
    pub repairs_wait: Option<Refusal>,
    /// Regions with an operator, at most `OPERATORS_MAX`.
    pub operators: Vec<RegionId>,
}

/// At most this many Regions with operators are listed. Normal limits keep the number far below this.
pub const OPERATORS_MAX: usize = 10_000;

impl SurveyInput {
    /// Stores that should send heartbeats. A new leader does not wait for a store that is being removed and
    /// was already silent before: it may have been lost with its disk.
    pub fn expected(&self) -> impl Iterator<Item = &SurveyStore> + '_ {
        self.stores.iter().filter(|s| match s.node_state.store_state() {
            StoreState::Up => true,
            StoreState::Offline => {
                s.has_reported || s.status.health == StoreHealth::Awaited(OnRecord::Connected)
            }
            StoreState::Tombstone => false,
        })
    }
}
