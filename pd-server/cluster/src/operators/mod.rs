//! Operators as users see them: with wall-clock times, and still visible for a while after they have ended.

pub(crate) mod log;
pub(crate) mod scatter;
pub(crate) mod tally;

use scheduler::{EndReason, OperatorId, OperatorKind, OperatorRequest, OperatorView, RegionId, Step, Time};

use crate::Cluster;
use crate::owner::requests::{AddOperatorCall, CallError, Request};

/// Kinds of operators with their bits in tikv/pd, lowest first.
pub const KINDS: [(&str, u32); 9] = [
    ("admin", 1),
    ("affinity", 1 << 1),
    ("merge", 1 << 2),
    ("replica", 1 << 4),
    ("split", 1 << 5),
    ("hot-region", 1 << 6),
    ("region", 1 << 7),
    ("leader", 1 << 8),
    ("witness", 1 << 10),
];

/// The bits of an operator: its origin and what it changes.
pub fn kind_bits(view: &OperatorView) -> u32 {
    let merges = view.steps.iter().any(|step| matches!(step, Step::MergeRegion { .. }));
    named_bits(view) | if merges { bit("merge") } else { 0 }
}

fn bit(name: &str) -> u32 {
    KINDS.iter().find(|(known, _)| *known == name).map_or(0, |(_, bit)| *bit)
}

/// As in tikv/pd v9, the text of a user's merge does not repeat that it is one.
fn named_bits(view: &OperatorView) -> u32 {
    let origin = match view.kind {
        OperatorKind::Admin => bit("admin"),
        OperatorKind::Replica => bit("replica"),
        OperatorKind::Region => bit("region"),
        OperatorKind::Leader => bit("leader"),
        OperatorKind::Merge => bit("merge"),
        OperatorKind::HotRegion => bit("hot-region"),
        OperatorKind::Affinity => bit("affinity"),
        OperatorKind::Witness => bit("witness"),
        OperatorKind::Split => bit("split"),
    };
    let content = view.steps.iter().map(|step| match step {
        Step::AddLearner(_)
        | Step::PromoteLearner(_)
        | Step::RemovePeer(_)
        | Step::EnterJoint { .. }
        | Step::LeaveJoint { .. } => bit("region"),
        Step::TransferLeader { .. } => bit("leader"),
        Step::SwitchWitness(_) => bit("witness"),
        Step::SplitRegion { .. } | Step::MergeRegion { .. } => 0,
    });
    content.fold(origin, |all, bit| all | bit)
}

/// The same as names: `admin,region,leader`.
pub fn kinds(view: &OperatorView) -> String {
    let bits = named_bits(view);
    let names: Vec<&str> = KINDS.iter().filter(|(_, bit)| bits & bit != 0).map(|(name, _)| *name).collect();
    names.join(",")
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperatorStatus {
    Running,
    /// All steps are done.
    Success,
    /// The operator ended before its last step.
    Ended(EndReason),
}

/// Relates times of the planner's clock to wall time.
#[derive(Clone, Copy, Debug)]
pub struct ClockOrigin {
    /// Wall time at which the planner's clock shows 0, in nanoseconds since 1970.
    pub wall_ns: i64,
    /// When the leader term started.
    pub began: Time,
}

impl ClockOrigin {
    /// Converts a time of the planner to wall time, in nanoseconds since 1970.
    #[must_use]
    pub fn wall_ns(self, at: Time) -> i64 {
        let since_ns = i64::try_from(at.0).unwrap_or(i64::MAX).saturating_mul(1_000_000);
        self.wall_ns.saturating_add(since_ns)
    }
}

/// An operator that is running or ended recently.
#[derive(Clone, Debug)]
pub struct OperatorRecord {
    /// The current state, or the state at the end.
    pub view: OperatorView,
    pub status: OperatorStatus,
    /// `None` while it is running.
    pub finished: Option<Time>,
    /// Relates the times to wall time.
    pub origin: ClockOrigin,
}

impl OperatorRecord {
    /// The end in wall time, in nanoseconds since 1970.
    #[must_use]
    pub fn finished_ns(&self) -> Option<i64> {
        self.finished.map(|at| self.origin.wall_ns(at))
    }
}

impl Cluster {
    /// Starts an operator that a person requested. Returns once it has started.
    pub async fn add_operator(&self, request: OperatorRequest) -> Result<OperatorId, CallError> {
        let scatters = matches!(request, OperatorRequest::Scatter { .. });
        let added = self.call(|reply| Request::AddOperator(AddOperatorCall { request, reply })).await;
        match &added {
            Ok(_) if scatters => self.metrics.operators.scattered(None),
            Err(CallError::Planner(refusal)) if scatters => self.metrics.operators.scattered(Some(refusal)),
            Ok(_) | Err(_) => {}
        }
        added
    }

    pub async fn operators(&self) -> Result<Vec<OperatorRecord>, CallError> {
        self.ask(Request::Operators).await
    }

    /// The running operator of a Region, or else the last one that ended in the last ten minutes.
    pub async fn operator_of(&self, region: RegionId) -> Result<Option<OperatorRecord>, CallError> {
        self.ask(|reply| Request::OperatorOf { region, reply }).await
    }

    /// The last operator of each Region that ended in the last ten minutes, newest first.
    pub async fn operator_records(&self) -> Result<Vec<OperatorRecord>, CallError> {
        self.ask(Request::OperatorRecords).await
    }
}
