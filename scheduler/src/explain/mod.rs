//! Read-only queries that explain the planner's decisions, such as why a Region is not being repaired.

mod account;
mod load;
mod notes;
mod region;
mod store;
mod survey_input;
mod unfinished;
mod why_not;

pub(crate) use account::Account;
pub use account::{BalanceCause, BalanceCost, BalancePeriod, LoadEffect};
pub use load::{LoadLevel, LoadVerdict};
pub(crate) use load::{calm_verdict, store_levels};
pub(crate) use notes::{Notes, Subject};
pub(crate) use region::explain_region;
pub(crate) use store::{explain_store, store_limits, store_summary};
pub(crate) use survey_input::{survey_input, survey_store};
pub(crate) use unfinished::drain_of;
pub(crate) use why_not::{region_fit, why_not_store};

use crate::cluster::LimitState;
use crate::model::{NodeState, RegionId, StoreHealth, StoreId, Time, Weight};
use crate::operator::OperatorView;
use crate::refusal::Refusal;

/// A refusal with its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Noted {
    /// When it occurred last.
    pub at: Time,
    /// How many times it occurred in a row.
    pub times: u64,
    pub refusal: Refusal,
}

/// Everything that the planner knows about its decisions for a Region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegionExplanation {
    pub region: RegionId,
    /// True when the Region satisfies its rule.
    pub is_healthy: bool,
    /// Refusals that a check gives now, in the order in which they were found. For a healthy Region: how a
    /// replica shares its location although a less crowded one is free.
    pub now: Vec<Refusal>,
    /// The Region's part of the load that the store of its leader should have.
    pub levels: Vec<LoadLevel>,
    /// True when only the balance of load moves the Region to balance anything.
    pub is_hot: bool,
    /// True when the load would be more even with the Region elsewhere.
    pub is_worth_moving: bool,
    /// The running operator.
    pub operator: Option<OperatorView>,
    /// How earlier operators ended, oldest first.
    pub ended: Vec<(Time, String)>,
    /// Recorded refusals, oldest first.
    pub kept: Vec<Noted>,
}

/// Everything that the planner knows about its decisions for a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreExplanation {
    pub summary: StoreSummary,
    /// Size that the balance aims for, in bytes. None before the balance may run, or when the store takes no
    /// part in it.
    pub target_size_bytes: Option<u64>,
    /// Why the store has no target size although it serves. None if the rules that allow it have no Regions.
    pub exclusion: Option<Refusal>,
    /// Its reads and writes compared with its share. Empty without load, or while the store's load is not
    /// known.
    pub levels: Vec<LoadLevel>,
    pub verdict: LoadVerdict,
    /// The store's limits, and how much of each is left.
    pub limits: [LimitState; 2],
    /// Why each scheduler does not balance this store now. Empty when all of them may.
    pub refuses_balance: Vec<Refusal>,
    /// Why the store gets no new leader now. Empty when it may get one.
    pub refuses_leaders: Vec<Refusal>,
    /// Why the store gets no new replica now. Empty when it may get one.
    pub refuses_peers: Vec<Refusal>,
    /// Why the store gives no leader away now. Empty when it may.
    pub keeps_leaders: Vec<Refusal>,
    /// Why the store gives no replica away now. Empty when it may.
    pub keeps_peers: Vec<Refusal>,
    /// Recorded refusals, oldest first.
    pub kept: Vec<Noted>,
}

/// A store's numbers from the Region index. Sizes are in bytes. They come from the estimates in Region
/// heartbeats, and each Region counts as at least 1 MiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreSummary {
    pub store: StoreId,
    /// The recorded state of the store, such as Serving or Removing.
    pub node_state: NodeState,
    pub health: StoreHealth,
    /// None when the store has sent no heartbeat since the planner started.
    pub last_heartbeat: Option<Time>,
    /// True when the last heartbeat is known, even if an earlier leader received it.
    pub is_on_record: bool,
    /// Configured share of leaders, relative to other stores.
    pub leader_weight: Weight,
    /// Configured share of data, relative to other stores.
    pub region_weight: Weight,
    /// Regions that the store leads.
    pub leader_count: u64,
    /// Replicas on the store, including leaders.
    pub region_count: u64,
    /// Learners among the replicas.
    pub learner_count: u64,
    /// Pending replicas on the store.
    pub pending_count: u64,
    /// Size of the Regions that the store leads.
    pub leader_size_bytes: u64,
    /// Size of all replicas on the store.
    pub region_size_bytes: u64,
}

/// Whether a store could get a replica of a Region, and what prevents it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFit {
    pub store: StoreId,
    /// All filters that refuse the store now, in the planner's order. Empty when the store may take the
    /// replica.
    pub refuses: Vec<Refusal>,
    /// Why the Region gets no replica now on any store.
    pub waits: Vec<Refusal>,
    /// True when the rule requires a new replica of the Region.
    pub needs_replica: bool,
    /// The store that the planner would choose. None when no replica is needed, or no store may take it.
    pub chosen: Option<StoreChoice>,
    /// Size of the store's replicas after all running operators are done, in bytes.
    pub holds_bytes: u64,
    /// Size that the balance aims for, in bytes. None before the balance may run, or when the store takes no
    /// part in it.
    pub target_bytes: Option<u64>,
}

/// The store that the planner would choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreChoice {
    pub store: StoreId,
    /// Size of its replicas after all running operators are done, in bytes.
    pub holds_bytes: u64,
}
