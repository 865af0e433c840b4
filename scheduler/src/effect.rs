//! What the planner asks its caller to do. The caller drains the effects after each call and carries them out
//! in order.

use bytes::Bytes;

use crate::model::{OperatorId, Peer, RegionEpoch, RegionId, RegionMeta, StoreId, Time};
use crate::operator::{EndReason, OperatorKind, OperatorView, Step};
use crate::refusal::Refusal;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send this on the heartbeat stream of `Command::store`. Drop it when there is no stream: the planner
    /// repeats it.
    Command(Command),
    /// The planner is running out of IDs. Reserve this many and pass them to `handle_ids`.
    NeedIds(u64),
    /// An entry for the operator log.
    Operator(OperatorEvent),
    Store(StoreEvent),
    /// A job of `balance-range-scheduler` has begun or is over. Record it in the configuration. The planner
    /// repeats the end until the job is no longer in
    /// [`SchedulerSettings::range_jobs`](crate::SchedulerSettings::range_jobs).
    RangeJob {
        job: u64,
        is_over: bool,
    },
    /// The planner has chosen the stores of an affinity group. Record them, unless the group has got others
    /// meanwhile. The planner repeats this until the label rules have them.
    AffinityStores {
        /// The ID of the group.
        group: String,
        /// The present stores of the group.
        old: Vec<StoreId>,
        /// The stores of the voters, with the store of the leader first.
        new: Vec<StoreId>,
    },
}

/// A command to the leader of a Region. Epoch and target are those of the newest heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The store of the leader. Its stream carries the command.
    pub store: StoreId,
    pub region: RegionId,
    /// Current epoch of the Region. The store drops a command with another epoch.
    pub epoch: RegionEpoch,
    /// Current leader of the Region.
    pub target: Peer,
    pub action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// `change_peer_v2`. An empty list leaves a joint state, one change is a simple change, and several enter
    /// a joint state.
    ChangePeers(Vec<PeerChange>),
    /// `transfer_leader`.
    TransferLeader {
        to: Peer,
        /// If it is not empty, the leader chooses one of these peers itself. They include `to`.
        any_of: Vec<Peer>,
    },
    /// `switch_witnesses` for this peer, which has its new flag.
    SwitchWitness(Peer),
    /// `split_region`.
    Split {
        policy: SplitPolicy,
        /// Only with `SplitPolicy::UseKey`.
        keys: Vec<Bytes>,
    },
    /// `merge` into this Region.
    Merge(RegionMeta),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerChange {
    pub kind: PeerChangeKind,
    /// The peer with its new role. When it is removed, its present role.
    pub peer: Peer,
}

/// Kinds of changes, with the names of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerChangeKind {
    /// Adds a voter, or promotes a learner.
    AddNode,
    /// Removes the peer.
    RemoveNode,
    /// Adds a learner, or demotes a voter.
    AddLearnerNode,
}

/// How a store finds the keys at which it splits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SplitPolicy {
    /// The store scans the Region for its middle.
    Scan,
    /// The store estimates the middle.
    Approximate,
    /// The command contains the keys.
    UseKey,
}

/// An entry of the operator log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorEvent {
    pub at: Time,
    pub operator: OperatorId,
    pub region: RegionId,
    /// Why the operator exists.
    pub kind: OperatorKind,
    pub what: OperatorChange,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperatorChange {
    /// The operator started.
    Created(OperatorView),
    /// A heartbeat showed the effect of this step.
    StepDone {
        /// Index of the step in the operator, from 0.
        index: usize,
        step: Step,
    },
    /// All steps are done.
    Finished,
    /// The operator ended before its last step.
    Ended(EndReason),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreEvent {
    /// A store that is being removed has no replicas left. The caller records it as Removed and reports that
    /// with `handle_store_meta`. The planner repeats this event until then.
    TombstoneDue(StoreId),
    /// The store has become too slow to get leaders, for this reason.
    Slow(StoreId, Refusal),
    /// The store no longer counts as slow.
    NoLongerSlow(StoreId),
}
