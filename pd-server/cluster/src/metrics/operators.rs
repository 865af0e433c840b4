//! Operator metrics by cause. Few operators run at a time, so their labels are looked up on each event.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, Registry, exponential_buckets};
use scheduler::{
    Cause, EndReason, OperatorChange, OperatorEvent, OperatorId, OperatorKind, OperatorView, Refusal,
    SchedulerName, Step, StoreId, Time,
};

use super::{counters, registered};

/// Upper bounds for the run time of an operator or a step, in seconds.
const SECONDS: [f64; 14] =
    [0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 20.0, 40.0, 60.0, 90.0, 120.0, 300.0, 600.0, 3_600.0];
/// The schedulers that have a panel of their own in tikv/pd's dashboard.
const SCHEDULERS: [SchedulerName; 4] = [
    SchedulerName::BalanceLeader,
    SchedulerName::BalanceRegion,
    SchedulerName::BalanceHotRegion,
    SchedulerName::SplitBucket,
];
const NEW_OPERATOR: &str = "new-operator";

pub struct Operators {
    /// The planner limits their number.
    running: Mutex<BTreeMap<OperatorId, Running>>,
    events: IntCounterVec,
    finished: HistogramVec,
    finished_steps: HistogramVec,
    region_sizes: HistogramVec,
    by_scheduler: IntCounterVec,
    repairs: AtomicU64,
    merges: AtomicU64,
    balance_moves: IntCounterVec,
    hot_moves: IntCounterVec,
    scatter_moves: IntCounterVec,
    scatter_requests: IntCounterVec,
}

struct Running {
    cause: String,
    created: Time,
    step_began: Time,
}

impl Operators {
    pub(super) fn new(registry: &Registry) -> Self {
        let counters = |name, help, labels| counters(registry, name, help, labels);
        let histograms = |name, help, buckets| {
            let options = HistogramOpts::new(name, help).buckets(buckets);
            registered(registry, HistogramVec::new(options, &["type"]))
        };
        let operators = Self {
            running: Mutex::default(),
            events: counters("pd_schedule_operators_count", "Operator events by cause.", &["type", "event"]),
            finished: histograms(
                "pd_schedule_finish_operators_duration_seconds",
                "Duration of finished operators by cause.",
                SECONDS.to_vec(),
            ),
            finished_steps: histograms(
                "pd_schedule_finish_operator_steps_duration_seconds",
                "Duration of finished steps of operators.",
                SECONDS.to_vec(),
            ),
            region_sizes: histograms(
                "pd_schedule_operator_region_size",
                "Size of the Regions of new operators in MiB, by cause.",
                exponential_buckets(1.0, 2.0, 18).expect("the bounds rise"),
            ),
            by_scheduler: counters(
                "pd_scheduler_event_count",
                "Operators that the schedulers for balance and hot Regions have started.",
                &["type", "name"],
            ),
            repairs: AtomicU64::default(),
            merges: AtomicU64::default(),
            balance_moves: counters(
                "pd_scheduler_balance_direction",
                "Replicas or leaders that the balance moves to a store or off it.",
                &["type", "store", "direction"],
            ),
            hot_moves: counters(
                "pd_scheduler_hot_region_direction",
                "Hot replicas or leaders that move to a store or off it.",
                &["type", "rw", "store", "direction"],
            ),
            scatter_moves: counters(
                "pd_schedule_scatter_distribution",
                "Voters or leaders that scattering moves to a store.",
                &["store", "is_leader", "engine"],
            ),
            scatter_requests: counters(
                "pd_schedule_scatter_operators_count",
                "Attempts to scatter a Region, by result.",
                &["type", "event"],
            ),
        };
        // A rate misses the first increment of a counter unless Prometheus has seen its 0.
        for scheduler in SCHEDULERS {
            operators.by_scheduler.with_label_values(&[scheduler.name(), NEW_OPERATOR]);
        }
        for result in ["success", "unnecessary"] {
            operators.scatter_requests.with_label_values(&[result, ""]);
        }
        operators
    }

    /// Counts what happened to an operator.
    pub fn event(&self, event: &OperatorEvent) {
        let mut running = self.running.lock();
        if let OperatorChange::Created(view) = &event.what {
            let (cause, created) = (view.cause.to_string(), view.created);
            self.created(view, &cause);
            running.insert(event.operator, Running { cause, created, step_began: created });
        }
        let Some(operator) = running.get_mut(&event.operator) else { return };
        self.events.with_label_values(&[operator.cause.as_str(), event_name(&event.what)]).inc();
        let seconds_since = |time| event.at.ms_since(time) as f64 / 1e3;
        match &event.what {
            OperatorChange::Created(_) => {}
            OperatorChange::StepDone { step, .. } => {
                let began = std::mem::replace(&mut operator.step_began, event.at);
                self.finished_steps.with_label_values(&[step_name(step)]).observe(seconds_since(began));
            }
            OperatorChange::Finished => {
                self.finished.with_label_values(&[&operator.cause]).observe(seconds_since(operator.created));
                running.remove(&event.operator);
            }
            OperatorChange::Ended(_) => drop(running.remove(&event.operator)),
        }
    }

    /// Counts an attempt to scatter a Region.
    pub(crate) fn scattered(&self, refusal: Option<&Refusal>) {
        let (result, event) = match refusal {
            None | Some(Refusal::ScatterQueued(_)) => ("success", String::new()),
            Some(Refusal::NothingToDo(_)) => ("unnecessary", String::new()),
            Some(refusal) => ("skip", super::reason(refusal.kind())),
        };
        self.scatter_requests.with_label_values(&[result, &event]).inc();
    }

    /// The operators that tikv/pd's checkers would have started, with the labels of its metric.
    pub fn by_checker(&self) -> [([(&str, &str); 2], u64); 2] {
        [("rule_checker", &self.repairs), ("merge_checker", &self.merges)]
            .map(|(checker, count)| ([("type", checker), ("name", NEW_OPERATOR)], count.load(Relaxed)))
    }

    /// This member leads no longer, so its operators ended.
    pub(crate) fn forget_running(&self) {
        self.running.lock().clear();
    }

    fn created(&self, view: &OperatorView, cause: &str) {
        self.region_sizes.with_label_values(&[cause]).observe(view.size_mib as f64);
        for end in ["finish", "timeout", "replace", "cancel"] {
            self.events.with_label_values(&[cause, end]);
        }
        if let Some(scheduler) = scheduler_of(view.cause) {
            self.by_scheduler.with_label_values(&[scheduler.name(), NEW_OPERATOR]).inc();
        }
        self.repairs.fetch_add(u64::from(view.kind == OperatorKind::Replica), Relaxed);
        // Both Regions of a merge have an operator.
        let is_source =
            matches!(view.steps.last(), Some(Step::MergeRegion { source, .. }) if *source == view.region);
        self.merges.fetch_add(u64::from(view.cause == Cause::MergeRegion && is_source), Relaxed);
        let hot = |kind: &str, load: &str| {
            for (store, direction) in moves(view) {
                self.hot_moves.with_label_values(&[kind, load, &store.0.to_string(), direction]).inc();
            }
        };
        match view.cause {
            Cause::TransferHotReadLeader => hot("transfer-leader", "read"),
            Cause::TransferHotWriteLeader => hot("transfer-leader", "write"),
            Cause::MoveHotReadRegion => hot("move-peer", "read"),
            Cause::MoveHotWriteRegion => hot("move-peer", "write"),
            Cause::ScatterRegion => view.steps.iter().for_each(|step| self.count_scatter(step)),
            _ if matches!(view.kind, OperatorKind::Leader | OperatorKind::Region) => {
                let scheduler = format!("{cause}-scheduler");
                for (store, direction) in moves(view) {
                    self.balance_moves
                        .with_label_values(&[&scheduler, &store.0.to_string(), direction])
                        .inc();
                }
            }
            _ => {}
        }
    }

    /// Only TiKV has voters, so the engine is known without the record of the store.
    fn count_scatter(&self, step: &Step) {
        let (peers, is_leader) = match step {
            Step::PromoteLearner(peer) => (std::slice::from_ref(peer), "false"),
            Step::EnterJoint { promote, .. } => (promote.as_slice(), "false"),
            Step::TransferLeader { to, .. } => (std::slice::from_ref(to), "true"),
            _ => return,
        };
        for peer in peers {
            self.scatter_moves.with_label_values(&[&peer.store.0.to_string(), is_leader, "tikv"]).inc();
        }
    }
}

fn scheduler_of(cause: Cause) -> Option<SchedulerName> {
    match cause {
        Cause::BalanceLeader => Some(SchedulerName::BalanceLeader),
        Cause::BalanceSize | Cause::BalanceTable => Some(SchedulerName::BalanceRegion),
        Cause::TransferHotReadLeader
        | Cause::MoveHotReadRegion
        | Cause::SplitHotReadRegion
        | Cause::TransferHotWriteLeader
        | Cause::MoveHotWriteRegion
        | Cause::SplitHotWriteRegion => Some(SchedulerName::BalanceHotRegion),
        Cause::SplitBucket => Some(SchedulerName::SplitBucket),
        _ => None,
    }
}

/// The stores that get or lose a replica or a leader. A leader transfer that is only a step in the move of a
/// replica does not count.
fn moves(view: &OperatorView) -> Vec<(StoreId, &'static str)> {
    if let [Step::TransferLeader { from, to }] = view.steps.as_slice() {
        return vec![(*from, "out"), (to.store, "in")];
    }
    let of_step = |step: &Step| match step {
        Step::AddLearner(peer) => Some((peer.store, "in")),
        Step::RemovePeer(peer) => Some((peer.store, "out")),
        _ => None,
    };
    view.steps.iter().filter_map(of_step).collect()
}

/// The value of the label `event`.
fn event_name(change: &OperatorChange) -> &'static str {
    match change {
        OperatorChange::Created(_) => "create",
        OperatorChange::StepDone { .. } => "step",
        OperatorChange::Finished => "finish",
        OperatorChange::Ended(EndReason::StepTimedOut { .. } | EndReason::NotSplit { .. }) => "timeout",
        OperatorChange::Ended(EndReason::Replaced) => "replace",
        OperatorChange::Ended(_) => "cancel",
    }
}

/// The name of the step in tikv/pd.
const fn step_name(step: &Step) -> &'static str {
    match step {
        Step::AddLearner(_) => "AddLearner",
        Step::PromoteLearner(_) => "PromoteLearner",
        Step::RemovePeer(_) => "RemovePeer",
        Step::SwitchWitness(_) => "BatchSwitchWitness",
        Step::TransferLeader { .. } => "TransferLeader",
        Step::EnterJoint { .. } => "ChangePeerV2Enter",
        Step::LeaveJoint { .. } => "ChangePeerV2Leave",
        Step::SplitRegion { .. } => "SplitRegion",
        Step::MergeRegion { .. } => "MergeRegion",
    }
}

#[cfg(test)]
mod tests {
    use scheduler::{Peer, PeerId, RegionEpoch, RegionId};

    use super::*;
    use crate::metrics::Families;

    fn peer(id: u64, store: u64) -> Peer {
        Peer::voter(PeerId(id), StoreId(store))
    }

    fn event(at_ms: u64, what: OperatorChange) -> OperatorEvent {
        let (operator, region, kind) = (OperatorId(9), RegionId(5), OperatorKind::Region);
        OperatorEvent { at: Time(at_ms), operator, region, kind, what }
    }

    fn created(cause: Cause, kind: OperatorKind, steps: Vec<Step>) -> OperatorEvent {
        let view = OperatorView {
            id: OperatorId(9),
            region: RegionId(5),
            kind,
            cause,
            epoch: RegionEpoch::default(),
            size_mib: 100,
            gain: None,
            steps,
            limit_ms: 60_000,
            current: 0,
            created: Time(1_000),
            step_deadline: Time(61_000),
            waits_for: None,
        };
        event(1_000, OperatorChange::Created(view))
    }

    fn transfer() -> Step {
        Step::TransferLeader { from: StoreId(1), to: peer(3, 2) }
    }

    fn move_steps() -> Vec<Step> {
        vec![
            Step::AddLearner(peer(7, 3)),
            Step::PromoteLearner(peer(7, 3)),
            transfer(),
            Step::RemovePeer(peer(2, 1)),
        ]
    }

    #[test]
    fn hot_and_scattered_regions_are_counted_by_store() {
        let registry = Registry::new();
        let operators = Operators::new(&registry);
        operators.event(&created(Cause::TransferHotReadLeader, OperatorKind::HotRegion, vec![transfer()]));
        operators.event(&created(Cause::MoveHotWriteRegion, OperatorKind::HotRegion, move_steps()));
        operators.event(&created(Cause::ScatterRegion, OperatorKind::Admin, move_steps()));
        let text = Families::of(&registry).into_text();
        let by_store: Vec<&str> = text.lines().filter(|line| line.contains("store=")).collect();
        assert_eq!(
            by_store,
            [
                r#"pd_schedule_scatter_distribution{engine="tikv",is_leader="false",store="3"} 1"#,
                r#"pd_schedule_scatter_distribution{engine="tikv",is_leader="true",store="2"} 1"#,
                r#"pd_scheduler_hot_region_direction{direction="in",rw="read",store="2",type="transfer-leader"} 1"#,
                r#"pd_scheduler_hot_region_direction{direction="in",rw="write",store="3",type="move-peer"} 1"#,
                r#"pd_scheduler_hot_region_direction{direction="out",rw="read",store="1",type="transfer-leader"} 1"#,
                r#"pd_scheduler_hot_region_direction{direction="out",rw="write",store="1",type="move-peer"} 1"#,
            ]
        );
        assert!(text.contains(r#"{name="new-operator",type="balance-hot-region-scheduler"} 2"#), "{text}");
    }

    #[test]
    fn an_operator_is_counted_from_its_start_to_its_end() {
        let registry = Registry::new();
        let operators = Operators::new(&registry);
        operators.event(&created(Cause::BalanceSize, OperatorKind::Region, move_steps()));
        for ((index, step), at_ms) in move_steps().into_iter().enumerate().zip([3_000, 3_500]) {
            operators.event(&event(at_ms, OperatorChange::StepDone { index, step }));
        }
        operators.event(&event(4_000, OperatorChange::Finished));
        operators.event(&event(5_000, OperatorChange::Finished));
        let text = Families::of(&registry).into_text();
        for line in [
            "pd_schedule_operators_count{event=\"create\",type=\"balance-region\"} 1",
            "pd_schedule_operators_count{event=\"finish\",type=\"balance-region\"} 1",
            "pd_schedule_finish_operators_duration_seconds_bucket{type=\"balance-region\",le=\"2\"} 0",
            "pd_schedule_finish_operators_duration_seconds_bucket{type=\"balance-region\",le=\"4\"} 1",
            "pd_schedule_finish_operators_duration_seconds_sum{type=\"balance-region\"} 3",
            "pd_schedule_operators_count{event=\"timeout\",type=\"balance-region\"} 0",
            "pd_schedule_finish_operator_steps_duration_seconds_sum{type=\"AddLearner\"} 2",
            "pd_schedule_finish_operator_steps_duration_seconds_sum{type=\"PromoteLearner\"} 0.5",
            "pd_schedule_operator_region_size_bucket{type=\"balance-region\",le=\"64\"} 0",
            "pd_schedule_operator_region_size_bucket{type=\"balance-region\",le=\"128\"} 1",
            "pd_scheduler_balance_direction{direction=\"in\",store=\"3\",type=\"balance-region-scheduler\"} 1",
            "pd_scheduler_balance_direction{direction=\"out\",store=\"1\",type=\"balance-region-scheduler\"} 1",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is missing in\n{text}");
        }
    }
}
