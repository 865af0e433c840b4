//! Operators: running ones, and how earlier ones ended.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::words;

/// A page of operators: running and waiting ones, then finished ones with the newest first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OperatorList {
    /// Time of the data, in ms since 1970.
    pub as_of_ms: u64,
    /// The member that reported the data.
    pub from: String,
    /// Number of matching rows on all pages.
    pub total: usize,
    /// The rows of this page.
    pub rows: Vec<OperatorRow>,
    /// Operators of the last hour, counted by kind.
    pub rates: Vec<OperatorRate>,
    /// The cursor of the next page. Null on the last page.
    pub next: Option<String>,
}

/// The state of an operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum OperatorState {
    /// Its current step was sent to the Region.
    #[default]
    Running,
    /// The planner holds back the command of its current step. `waiting_for` says why.
    Waiting,
    /// All its steps are done.
    Finished,
    /// A step became impossible, or its Region changed.
    Failed,
    /// It was cancelled on request, or because a more urgent repair came first.
    Cancelled,
    /// No heartbeat showed the result of a step in time.
    Timeout,
    /// An operator that a person requested replaced it.
    Replaced,
}

words! { OperatorState:
    Running "running", Waiting "waiting", Finished "finished", Failed "failed", Cancelled "cancelled", Timeout "timeout",
    Replaced "replaced"
}

impl OperatorState {
    /// Whether the operator has not ended.
    #[must_use]
    pub const fn is_open(self) -> bool {
        matches!(self, Self::Running | Self::Waiting)
    }
}

/// Operators of one kind in the last hour, or since this leader took over if that is later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OperatorRate {
    /// `admin`, `replica`, `region`, `leader`, `merge`, `hot-region`, `affinity`, `witness` or `split`.
    pub kind: String,
    /// Operators that started.
    pub begun: u64,
    /// Operators that finished.
    pub finished: u64,
    /// Operators that ended before their last step.
    pub broken_off: u64,
}

/// The effect that the balance expects of an operator: the scores of the two stores before and after it. Both
/// include all other running operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OperatorGain {
    /// The unit of the scores: `bytes` that a store holds, `leaders`, or `percent` of its share of the load.
    pub unit: String,
    /// The store that has too much.
    pub from: u64,
    /// Its score before the operator.
    pub from_before: u64,
    /// Its score after the operator.
    pub from_after: u64,
    /// The store that has too little.
    pub to: u64,
    /// Its score before the operator.
    pub to_before: u64,
    /// Its score after the operator.
    pub to_after: u64,
    /// Whether the expected effect was reached. Null while the operator runs.
    pub reached: Option<bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OperatorRow {
    /// A number that this leader assigned.
    pub id: u64,
    /// The ID of its Region.
    pub region: u64,
    /// `admin`, `replica`, `region`, `leader`, `merge`, `hot-region`, `affinity`, `witness` or `split`.
    pub kind: String,
    /// Why it was created.
    pub desc: String,
    pub state: OperatorState,
    /// When it was created, in ms since 1970.
    pub created_ms: u64,
    /// When its current step started, in ms since 1970. Null after the operator has ended.
    pub started_ms: Option<u64>,
    /// When it ended, in ms since 1970.
    pub finished_ms: Option<u64>,
    /// When its current step times out, in ms since 1970.
    pub limit_ms: Option<u64>,
    /// Descriptions of its steps.
    pub steps: Vec<String>,
    /// Index of the current step, from 0. After the last step, the number of steps.
    pub step: usize,
    /// Why it ended. Null if it finished normally.
    pub reason: Option<String>,
    /// Why its current step waits.
    pub waiting_for: Option<String>,
    /// The stores in its steps.
    pub stores: Vec<u64>,
    /// Bytes that it copies between stores: the size of the Region for each new replica.
    #[serde(default)]
    pub bytes: u64,
    /// The effect that the balance expects. Null if the operator has another purpose.
    #[serde(default)]
    pub gain: Option<OperatorGain>,
}
