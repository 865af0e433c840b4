//! The running operators: at most one per Region, ordered by the time of their next check.

use std::collections::{BTreeMap, BTreeSet};

use super::running::Operator;
use super::{OperatorKind, OperatorView, Step};
use crate::cluster::Influence;
use crate::model::{RegionId, StoreId, Time};

#[derive(Debug)]
pub(super) struct Running {
    pub operator: Operator,
    /// How the operator currently counts for its stores.
    pub influence: Vec<(StoreId, Influence)>,
    /// When the operator must be checked even without a heartbeat.
    pub next_check: Time,
    /// Since when the index lacks the Region.
    pub missing_since: Option<Time>,
    /// The value of `Cluster::rules_version` when the operator started.
    pub rules_version: u64,
}

#[derive(Debug, Default)]
pub(super) struct OperatorTable {
    running: BTreeMap<RegionId, Running>,
    checks: BTreeSet<(Time, RegionId)>,
    counts: BTreeMap<OperatorKind, usize>,
}

impl OperatorTable {
    pub fn get(&self, region: RegionId) -> Option<&Operator> {
        self.running.get(&region).map(|running| &running.operator)
    }

    /// All operators, ordered by Region ID.
    pub fn views(&self) -> impl Iterator<Item = OperatorView> + '_ {
        self.running.values().map(|running| running.operator.view())
    }

    pub fn regions(&self) -> impl Iterator<Item = RegionId> + '_ {
        self.running.keys().copied()
    }

    /// Number of operators of this kind.
    pub fn count(&self, kind: OperatorKind) -> usize {
        self.counts.get(&kind).copied().unwrap_or_default()
    }

    /// Whether a repair has waited for its snapshot for this time or longer.
    pub fn has_awaited_snapshot(&self, now: Time, ms: u64) -> bool {
        self.running.values().map(|running| &running.operator).any(|operator| {
            let adds = matches!(operator.steps.get(operator.current), Some(Step::AddLearner(_)));
            adds && now.ms_since(operator.step_started) >= ms && operator.kind() == OperatorKind::Replica
        })
    }

    /// When the first operator must be checked.
    pub fn next_check(&self) -> Option<Time> {
        self.checks.first().map(|(at, _)| *at)
    }

    /// The Regions whose operators must be checked now.
    pub fn due(&self, now: Time) -> Vec<RegionId> {
        self.checks.iter().take_while(|(at, _)| *at <= now).map(|(_, region)| *region).collect()
    }

    pub fn insert(&mut self, running: Running) {
        let region = running.operator.region;
        self.checks.insert((running.next_check, region));
        *self.counts.entry(running.operator.kind()).or_default() += 1;
        self.running.insert(region, running);
    }

    pub fn remove(&mut self, region: RegionId) -> Option<Running> {
        let gone = self.running.remove(&region)?;
        self.checks.remove(&(gone.next_check, region));
        *self.counts.entry(gone.operator.kind()).or_default() -= 1;
        Some(gone)
    }
}
