//! Operator metrics by cause. Few operators run at a time, so their labels are looked up on each event.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, Opts, Registry, exponential_buckets};
use scheduler::{
    EndReason, OperatorChange, OperatorEvent, OperatorId, OperatorKind, OperatorView, Step, StoreId, Time,
};

use super::registered;

/// Upper bounds for the run time of an operator, in seconds.
const SECONDS: [f64; 14] =
    [0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 20.0, 40.0, 60.0, 90.0, 120.0, 300.0, 600.0, 3_600.0];

/// Only the cluster's owner writes here.
pub struct Operators {
    /// Cause and start of each running operator. The planner limits their number.
    running: Mutex<BTreeMap<OperatorId, (String, Time)>>,
    events: IntCounterVec,
    finished: HistogramVec,
    region_sizes: HistogramVec,
    /// Replicas or leaders that balance moves.
    moves: IntCounterVec,
}

impl Operators {
    pub(super) fn new(registry: &Registry) -> Self {
        let counters =
            |name, help, labels| registered(registry, IntCounterVec::new(Opts::new(name, help), labels));
        let histograms = |name, help, buckets| {
            let options = HistogramOpts::new(name, help).buckets(buckets);
            registered(registry, HistogramVec::new(options, &["type"]))
        };
        Self {
            running: Mutex::default(),
            events: counters("pd_schedule_operators_count", "Operator events by cause.", &["type", "event"]),
            finished: histograms(
                "pd_schedule_finish_operators_duration_seconds",
                "Duration of finished operators by cause.",
                SECONDS.to_vec(),
            ),
            region_sizes: histograms(
                "pd_schedule_operator_region_size",
                "Size of the Regions of new operators in MiB, by cause.",
                exponential_buckets(1.0, 2.0, 18).expect("the bounds rise"),
            ),
            moves: counters(
                "pd_scheduler_balance_direction",
                "Replicas or leaders that the balance moves to a store or off it.",
                &["type", "store", "direction"],
            ),
        }
    }

    /// Counts what happened to an operator.
    pub fn event(&self, event: &OperatorEvent) {
        let mut running = self.running.lock();
        if let OperatorChange::Created(view) = &event.what {
            running.insert(event.operator, (view.cause.to_string(), view.created));
            self.created(view);
        }
        let over = matches!(event.what, OperatorChange::Finished | OperatorChange::Ended(_));
        let known =
            if over { running.remove(&event.operator) } else { running.get(&event.operator).cloned() };
        let Some((cause, created)) = known else { return };
        if event.what == OperatorChange::Finished {
            let seconds = event.at.ms_since(created) as f64 / 1e3;
            self.finished.with_label_values(&[&cause]).observe(seconds);
        }
        self.events.with_label_values(&[cause.as_str(), name(&event.what)]).inc();
    }

    /// This member leads no longer, so its operators ended.
    pub(crate) fn forget_running(&self) {
        self.running.lock().clear();
    }

    fn created(&self, view: &OperatorView) {
        let cause = view.cause.to_string();
        self.region_sizes.with_label_values(&[&cause]).observe(view.size_mib as f64);
        if !matches!(view.kind, OperatorKind::Leader | OperatorKind::Region) {
            return;
        }
        let scheduler = format!("{cause}-scheduler");
        let count = |store: StoreId, direction: &str| {
            self.moves.with_label_values(&[scheduler.as_str(), &store.0.to_string(), direction]).inc();
        };
        for step in &view.steps {
            match step {
                Step::AddLearner(peer) => count(peer.store, "in"),
                Step::RemovePeer(peer) => count(peer.store, "out"),
                // A leader transfer that is only a step in the move of a replica does not count.
                Step::TransferLeader { from, to } if view.kind == OperatorKind::Leader => {
                    count(*from, "out");
                    count(to.store, "in");
                }
                Step::TransferLeader { .. }
                | Step::PromoteLearner(_)
                | Step::SwitchWitness(_)
                | Step::EnterJoint { .. }
                | Step::LeaveJoint { .. }
                | Step::SplitRegion { .. }
                | Step::MergeRegion { .. } => {}
            }
        }
    }
}

/// The value of the label `event`.
fn name(change: &OperatorChange) -> &'static str {
    match change {
        OperatorChange::Created(_) => "create",
        OperatorChange::StepDone { .. } => "step",
        OperatorChange::Finished => "finish",
        OperatorChange::Ended(EndReason::StepTimedOut { .. } | EndReason::NotSplit { .. }) => "timeout",
        OperatorChange::Ended(EndReason::Replaced) => "replace",
        OperatorChange::Ended(_) => "cancel",
    }
}

#[cfg(test)]
mod tests {
    use scheduler::{Cause, Peer, PeerId, RegionEpoch, RegionId};

    use super::*;
    use crate::metrics::Families;

    fn peer(id: u64, store: u64) -> Peer {
        Peer::voter(PeerId(id), StoreId(store))
    }

    fn event(at_ms: u64, what: OperatorChange) -> OperatorEvent {
        let (operator, region, kind) = (OperatorId(9), RegionId(5), OperatorKind::Region);
        OperatorEvent { at: Time(at_ms), operator, region, kind, what }
    }

    #[test]
    fn an_operator_is_counted_from_its_start_to_its_end() {
        let registry = Registry::new();
        let operators = Operators::new(&registry);
        let view = OperatorView {
            id: OperatorId(9),
            region: RegionId(5),
            kind: OperatorKind::Region,
            cause: Cause::BalanceSize,
            epoch: RegionEpoch::default(),
            size_mib: 100,
            gain: None,
            steps: vec![
                Step::AddLearner(peer(7, 3)),
                Step::PromoteLearner(peer(7, 3)),
                Step::RemovePeer(peer(2, 1)),
            ],
            limit_ms: 60_000,
            current: 0,
            created: Time(1_000),
            step_deadline: Time(61_000),
            waits_for: None,
        };
        operators.event(&event(1_000, OperatorChange::Created(view)));
        operators.event(&event(4_000, OperatorChange::Finished));
        operators.event(&event(5_000, OperatorChange::Finished));
        let text = Families(registry.gather()).into_text();
        for line in [
            "pd_schedule_operators_count{event=\"create\",type=\"balance-region\"} 1",
            "pd_schedule_operators_count{event=\"finish\",type=\"balance-region\"} 1",
            "pd_schedule_finish_operators_duration_seconds_bucket{type=\"balance-region\",le=\"2\"} 0",
            "pd_schedule_finish_operators_duration_seconds_bucket{type=\"balance-region\",le=\"4\"} 1",
            "pd_schedule_finish_operators_duration_seconds_sum{type=\"balance-region\"} 3",
            "pd_schedule_operator_region_size_bucket{type=\"balance-region\",le=\"64\"} 0",
            "pd_schedule_operator_region_size_bucket{type=\"balance-region\",le=\"128\"} 1",
            "pd_scheduler_balance_direction{direction=\"in\",store=\"3\",type=\"balance-region-scheduler\"} 1",
            "pd_scheduler_balance_direction{direction=\"out\",store=\"1\",type=\"balance-region-scheduler\"} 1",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is missing in\n{text}");
        }
    }
}
