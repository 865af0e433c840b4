//! Operators. An operator is a plan for one Region, in steps. A step is done only when a heartbeat shows its
//! effect, not when its command was sent.

pub(crate) mod build;
mod controller;
mod gain;
pub(crate) mod guard;
mod id_pool;
mod merge;
mod outcome;
mod queued_scatter;
mod request;
mod running;
mod scatter;
mod step;
mod table;

use std::fmt;

pub(crate) use controller::{OperatorController, OperatorPlan};
pub use gain::{Gain, Measure};
pub use id_pool::IdRange;
pub(crate) use merge::{check_merge, start_merge};
pub(crate) use outcome::{check_outcome, outcome};
pub(crate) use queued_scatter::{scatter_next, start_or_queue};
use request::start_requested;
pub use request::{OperatorRequest, TargetRole};
pub(crate) use scatter::{Scatter, scatter_steps};
pub use step::Step;

use crate::model::{OperatorId, PeerId, RegionEpoch, RegionId, StoreId, Time};
use crate::refusal::{Lasting, Refusal};

/// The origin of an operator. Each origin has its own limit for running operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OperatorKind {
    /// A user or a client request. It has no limit.
    Admin,
    /// A checker, because the Region does not satisfy its rule.
    Replica,
    /// The balance of sizes and locations.
    Region,
    /// The balance of leaders.
    Leader,
    /// The merges of small Regions. Both Regions of a merge have an operator, and both count.
    Merge,
    /// The balance of load.
    HotRegion,
    /// The moves of Regions to the stores of their affinity group.
    Affinity,
    /// The balance of witnesses.
    Witness,
    /// The splits of `split-bucket-scheduler`.
    Split,
}

/// Why an operator was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cause {
    /// A joint state belongs to no operator.
    LeaveJoint,
    /// A replica has been down for too long.
    ReplaceDownPeer,
    /// A store reports its replica as damaged.
    RemoveDamagedPeer,
    /// The store of a replica is being removed.
    ReplaceOfflinePeer,
    /// The placement rules do not allow the store of a replica.
    ReplaceMisplacedPeer,
    /// The Region has too few replicas.
    AddMissingPeer,
    /// The Region has too many replicas.
    RemoveExtraPeer,
    /// A learner that belongs to no operator fills a vacant place.
    PromoteLearner,
    /// A placement rule asks for a learner where a voter is.
    DemoteVoter,
    /// The placement rules want another replica to lead.
    FixLeaderRole,
    /// A placement rule asks for a witness where a full replica is.
    FixWitness,
    /// A placement rule asks for a full replica where a witness is.
    FixNonWitness,
    /// A voter with data is down, so a witness gets the data.
    PromoteWitnessForDown,
    /// Other placement rules or labels apply to a part of the Region.
    SplitAtRules,
    /// A replica shares its location with another one, and a less crowded location is free.
    ImproveLocation,
    /// The sizes of stores differ.
    BalanceSize,
    /// Some stores have far more of a large table than others.
    BalanceTable,
    /// The numbers of leaders differ.
    BalanceLeader,
    /// The reads of two stores differ, and the idler one can lead a busy Region of the other.
    TransferHotReadLeader,
    /// The reads of two stores differ, and a busy replica can move between them.
    MoveHotReadRegion,
    /// A store has too many reads, and one of its hot Regions has too many of them to be placed well.
    SplitHotReadRegion,
    /// Two stores execute different numbers of writes, and the idler one can lead a busy Region of the other.
    TransferHotWriteLeader,
    /// The writes of two stores differ, and a busy replica can move between them.
    MoveHotWriteRegion,
    /// A store has too many writes, and one of its hot Regions has too many of them to be placed well.
    SplitHotWriteRegion,
    /// A hot Region is too large to move, and one of its buckets has more traffic than the others.
    SplitBucket,
    /// A user moves all leaders off a store.
    EvictLeader,
    /// A store is about to stop.
    EvictStoppingStore,
    /// A store has a high slow score.
    EvictSlowStore,
    /// The latency of a store rises while its throughput falls.
    EvictSlowTrend,
    /// A label of the store rejects leaders.
    RejectLeader,
    /// A witness leads the Region, and it has no data.
    TransferWitnessLeader,
    /// A user moves leaders to a store.
    GrantLeader,
    /// A user shuffles leaders.
    ShuffleLeader,
    /// A user shuffles replicas.
    ShuffleRegion,
    /// A user moves hot Regions to certain stores.
    GrantHotRegion,
    /// A user shuffles hot Regions.
    ShuffleHotRegion,
    /// A user merges Regions of any size.
    RandomMerge,
    /// The Regions of a key range are kept spread evenly.
    ScatterRange,
    /// A job spreads the Regions of key ranges evenly.
    BalanceRange,
    /// The Region and its neighbour are small.
    MergeRegion,
    /// The Region is not on the stores of its affinity group.
    AffinityMoveRegion,
    /// The numbers of witnesses differ.
    BalanceWitness,
    /// A user requests another leader.
    AdminTransferLeader,
    /// A user moves a replica.
    AdminMovePeer,
    /// A user chooses the stores of all replicas.
    AdminMoveRegion,
    /// A user adds a voter.
    AdminAddPeer,
    /// A user adds a learner.
    AdminAddLearner,
    /// A user removes a replica.
    AdminRemovePeer,
    /// A user removes a replica, even if fewer remain than the rules require.
    AdminForceRemovePeer,
    /// A user splits the Region.
    AdminSplitRegion,
    /// A user merges the Region into its neighbour.
    AdminMergeRegion,
    /// A client spreads a group of Regions over the stores.
    ScatterRegion,
}

impl Cause {
    /// True when leaders have to leave a store or a witness. They do so even if the placement rules want them
    /// there.
    pub(crate) const fn evicts(self) -> bool {
        matches!(
            self,
            Cause::EvictLeader
                | Cause::EvictStoppingStore
                | Cause::EvictSlowStore
                | Cause::EvictSlowTrend
                | Cause::RejectLeader
                | Cause::TransferWitnessLeader
        )
    }

    /// True when a bad replica is removed before it has a replacement. Only a healthy majority has to remain.
    pub(crate) const fn discards_replica(self) -> bool {
        matches!(self, Cause::RemoveDamagedPeer | Cause::AdminForceRemovePeer)
    }

    /// True when a user has chosen the stores of the operator.
    pub(crate) const fn is_by_hand(self) -> bool {
        matches!(self.kind(), OperatorKind::Admin) && !matches!(self, Cause::ScatterRegion)
    }

    /// The kind of operators with this cause.
    #[must_use]
    pub const fn kind(self) -> OperatorKind {
        match self {
            Cause::LeaveJoint
            | Cause::ReplaceDownPeer
            | Cause::RemoveDamagedPeer
            | Cause::ReplaceOfflinePeer
            | Cause::ReplaceMisplacedPeer
            | Cause::AddMissingPeer
            | Cause::RemoveExtraPeer
            | Cause::PromoteLearner
            | Cause::DemoteVoter
            | Cause::FixLeaderRole
            | Cause::FixWitness
            | Cause::FixNonWitness
            | Cause::PromoteWitnessForDown
            | Cause::SplitAtRules => OperatorKind::Replica,
            Cause::ImproveLocation
            | Cause::BalanceSize
            | Cause::BalanceTable
            | Cause::ShuffleRegion
            | Cause::ScatterRange
            | Cause::BalanceRange => OperatorKind::Region,
            Cause::BalanceLeader
            | Cause::EvictLeader
            | Cause::EvictStoppingStore
            | Cause::EvictSlowStore
            | Cause::EvictSlowTrend
            | Cause::RejectLeader
            | Cause::TransferWitnessLeader
            | Cause::GrantLeader
            | Cause::ShuffleLeader => OperatorKind::Leader,
            Cause::MergeRegion | Cause::RandomMerge => OperatorKind::Merge,
            Cause::AffinityMoveRegion => OperatorKind::Affinity,
            Cause::BalanceWitness => OperatorKind::Witness,
            Cause::SplitBucket => OperatorKind::Split,
            Cause::TransferHotReadLeader
            | Cause::MoveHotReadRegion
            | Cause::SplitHotReadRegion
            | Cause::TransferHotWriteLeader
            | Cause::MoveHotWriteRegion
            | Cause::SplitHotWriteRegion
            | Cause::GrantHotRegion
            | Cause::ShuffleHotRegion => OperatorKind::HotRegion,
            Cause::AdminTransferLeader
            | Cause::AdminMovePeer
            | Cause::AdminMoveRegion
            | Cause::AdminAddPeer
            | Cause::AdminAddLearner
            | Cause::AdminRemovePeer
            | Cause::AdminForceRemovePeer
            | Cause::AdminSplitRegion
            | Cause::AdminMergeRegion
            | Cause::ScatterRegion => OperatorKind::Admin,
        }
    }

    /// True if the operator only evens out the load of the stores. The label `schedule=deny` forbids such
    /// operators.
    pub(crate) const fn is_balance(self) -> bool {
        let is_balanced = matches!(
            self.kind(),
            OperatorKind::Region
                | OperatorKind::Leader
                | OperatorKind::HotRegion
                | OperatorKind::Witness
                | OperatorKind::Split
        );
        is_balanced && !self.evicts() && !matches!(self, Cause::ImproveLocation)
    }
}

/// The names of tikv/pd, because people search for them in logs and dashboards.
impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Cause::LeaveJoint => "leave-joint-state",
            Cause::ReplaceDownPeer => "replace-rule-down-peer",
            Cause::RemoveDamagedPeer => "remove-damaged-peer",
            Cause::ReplaceOfflinePeer => "replace-rule-offline-peer",
            Cause::ReplaceMisplacedPeer => "replace-rule-misplaced-peer",
            Cause::AddMissingPeer => "add-rule-peer",
            Cause::RemoveExtraPeer => "remove-orphan-peer",
            Cause::PromoteLearner => "fix-peer-role",
            Cause::DemoteVoter => "fix-demote-voter",
            Cause::FixLeaderRole => "fix-leader-role",
            Cause::FixWitness => "fix-witness-peer",
            Cause::FixNonWitness => "fix-non-witness-peer",
            Cause::PromoteWitnessForDown => "promote-witness-for-down",
            Cause::SplitAtRules => "rule-split-region",
            Cause::ImproveLocation => "move-to-better-location",
            Cause::BalanceSize => "balance-region",
            Cause::BalanceTable => "balance-table",
            Cause::BalanceLeader => "balance-leader",
            Cause::TransferHotReadLeader => "transfer-hot-read-leader",
            Cause::MoveHotReadRegion => "move-hot-read-region",
            Cause::SplitHotReadRegion => "split-hot-read-region",
            Cause::TransferHotWriteLeader => "transfer-hot-write-leader",
            Cause::MoveHotWriteRegion => "move-hot-write-region",
            Cause::SplitHotWriteRegion => "split-hot-write-region",
            Cause::SplitBucket => "split-bucket-scheduler",
            Cause::EvictLeader => "evict-leader",
            Cause::EvictStoppingStore => "evict-stopping-store",
            Cause::EvictSlowStore => "evict-slow-store",
            Cause::EvictSlowTrend => "evict-slow-trend",
            Cause::RejectLeader => "label-reject-leader",
            Cause::TransferWitnessLeader => "transfer-witness-leader",
            Cause::GrantLeader => "grant-leader",
            Cause::ShuffleLeader => "shuffle-leader",
            Cause::ShuffleRegion => "shuffle-region",
            Cause::GrantHotRegion => "grant-hot-region",
            Cause::ShuffleHotRegion => "random-move-hot-leader",
            Cause::RandomMerge => "random-merge",
            Cause::ScatterRange => "scatter-range",
            Cause::BalanceRange => "balance-range",
            Cause::MergeRegion => "merge-region",
            Cause::AffinityMoveRegion => "affinity-move-region",
            Cause::BalanceWitness => "balance-witness",
            Cause::AdminTransferLeader => "admin-transfer-leader",
            Cause::AdminMovePeer => "admin-move-peer",
            Cause::AdminMoveRegion => "admin-move-region",
            Cause::AdminAddPeer => "admin-add-peer",
            Cause::AdminAddLearner => "admin-add-learner",
            Cause::AdminRemovePeer | Cause::AdminForceRemovePeer => "admin-remove-peer",
            Cause::AdminSplitRegion => "admin-split-region",
            Cause::AdminMergeRegion => "admin-merge-region",
            Cause::ScatterRegion => "scatter-region",
        })
    }
}

/// Why an operator ended before its last step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// A user cancelled it, or scheduling was halted.
    Cancelled(&'static str),
    /// An operator that a user requested replaced it.
    Replaced,
    /// The epoch shows a change of peers that is not from this operator.
    ForeignChange {
        /// Changes since the operator started.
        seen: u64,
        /// Changes that come from its own steps.
        explained: u64,
    },
    /// The step can no longer be done.
    StepImpossible {
        /// Index of the step.
        index: usize,
        why: StepBlock,
    },
    /// No heartbeat showed the effect of the step in time.
    StepTimedOut {
        /// Index of the step.
        index: usize,
        /// Time limit of the step.
        limit_ms: u64,
        /// Why the planner held back the command at the end, if it did.
        waits_for: Option<Refusal>,
    },
    /// The store was to find a split key itself, and has not split the Region in time. It reports nothing
    /// when it finds no key.
    NotSplit {
        /// Time limit of the step.
        limit_ms: u64,
        /// Approximate number of keys in the Region.
        keys: u64,
    },
    /// The Region is no longer in the index.
    RegionVanished,
}

/// What makes a step impossible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepBlock {
    /// Another peer is on the store.
    StoreTaken(StoreId),
    /// The peer no longer exists.
    PeerMissing(PeerId),
    /// The store is not Up, or has sent no heartbeat for a long time.
    StoreLost(StoreId),
    /// The step would remove or demote the leader.
    WouldHitLeader(PeerId),
    /// The target of the transfer cannot become leader.
    CannotLead(PeerId),
    /// Another joint change is in progress.
    ForeignJoint,
    /// The step would leave too few healthy replicas.
    TooFewHealthy,
}

impl fmt::Display for StepBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StepBlock::StoreTaken(store) => write!(f, "another peer is on store {store}"),
            StepBlock::PeerMissing(peer) => write!(f, "peer {peer} is gone"),
            StepBlock::StoreLost(store) => write!(f, "store {store} is disconnected or being removed"),
            StepBlock::WouldHitLeader(peer) => write!(f, "peer {peer} leads"),
            StepBlock::CannotLead(peer) => write!(f, "peer {peer} cannot lead"),
            StepBlock::ForeignJoint => write!(f, "another joint change is open"),
            StepBlock::TooFewHealthy => write!(f, "too few healthy replicas would remain"),
        }
    }
}

impl fmt::Display for EndReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EndReason::Cancelled(why) => write!(f, "cancelled: {why}"),
            EndReason::Replaced => write!(f, "replaced by an operator that a user requested"),
            EndReason::ForeignChange { seen, explained } => {
                write!(f, "cancelled: {seen} changes of peers seen, {explained} are its own")
            }
            EndReason::StepImpossible { index, why } => write!(f, "cancelled: step {index}: {why}"),
            EndReason::StepTimedOut { index, limit_ms, waits_for: None } => {
                write!(f, "timed out: step {index} showed no effect within {}", Lasting(*limit_ms))
            }
            EndReason::StepTimedOut { index, limit_ms, waits_for: Some(why) } => {
                write!(f, "timed out: step {index} had to wait for {}: {why}", Lasting(*limit_ms))
            }
            EndReason::NotSplit { keys: 0, .. } => {
                write!(f, "timed out: the region has no keys at which its store could split it")
            }
            EndReason::NotSplit { limit_ms, keys } => write!(
                f,
                "timed out: the store has not split the region within {}. It needs a key in the middle, and counts \
                 {keys} in the region",
                Lasting(*limit_ms)
            ),
            EndReason::RegionVanished => write!(f, "cancelled: the region is gone"),
        }
    }
}

/// The state of an operator, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorView {
    pub id: OperatorId,
    pub region: RegionId,
    /// The limit that the operator counts for.
    pub kind: OperatorKind,
    pub cause: Cause,
    /// Epoch of the Region when the operator was created.
    pub epoch: RegionEpoch,
    /// Size of the Region when the operator was created.
    pub size_mib: u64,
    /// What the balance expects from the operator. None for operators with another cause.
    pub gain: Option<Gain>,
    pub steps: Vec<Step>,
    /// Time limit of all steps together.
    pub limit_ms: u64,
    /// Index of the current step.
    pub current: usize,
    /// When the operator was created.
    pub created: Time,
    /// When the current step times out.
    pub step_deadline: Time,
    /// Why the planner holds back the command of the current step, if it does.
    pub waits_for: Option<Refusal>,
}

impl OperatorView {
    /// Bytes that the operator copies between stores: the size of the Region for each new replica with data.
    #[must_use]
    pub fn carried_bytes(&self) -> u64 {
        let carries = |step: &&Step| step.receiver().is_some_and(|peer| !peer.is_witness);
        (self.steps.iter().filter(carries).count() as u64).saturating_mul(self.size_mib << 20)
    }
}
