//! Metrics that only the planner has. Each scrape gets them with one short question that has a time limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pd_cluster::metrics::{Families, Metrics, OPERATOR_KINDS, reason};
use pd_cluster::{Cluster, KnownStore, PlannerQueries};
use pd_records::config::ReplicatedConfig;
use scheduler::{
    BalanceCost, BalancePeriod, Isolation, Pause, Placement, Planner, RefusalKind, SchedulerName,
    SchedulerState, StoreId, StoreProgress, Time,
};

use super::hot_regions::HotRegionSums;

/// Time limit for the planner's response. Prometheus gives up after 10 s, and heartbeats come first.
const TIMEOUT: Duration = Duration::from_secs(1);

pub struct PlannerMetrics {
    /// Stores by id.
    pub stores: BTreeMap<u64, KnownStore>,
    /// The rules and stores by which it checks Regions.
    pub placement: Arc<Placement>,
    pub isolation: Isolation,
    /// The stores that are being drained or filled.
    pub progress: Vec<StoreProgress>,
    refusals: Vec<(RefusalKind, u64)>,
    /// The hot Regions of each store.
    pub hot_regions: HotRegionSums,
    running: [(&'static str, usize); OPERATOR_KINDS.len()],
    /// The stores that `evict-slow-store-scheduler` has found, with what is slow.
    slow: Vec<(StoreId, &'static str)>,
    last_sweep_ms: u64,
    region_changes: u64,
    schedulers: Vec<(SchedulerName, SchedulerState)>,
    checkers: Vec<(&'static str, Option<Pause>)>,
    prepared: bool,
    account: [BalancePeriod; 2],
}

/// Asks the planner. `None` if it did not respond in time.
pub async fn ask(asking: &PlannerQueries, cluster: &Cluster) -> Option<PlannerMetrics> {
    let ids: Vec<u64> = cluster.stores().table.keys().copied().collect();
    asking.ask(cluster, TIMEOUT, move |planner, now| PlannerMetrics::of(planner, now, ids)).await
}

impl PlannerMetrics {
    fn of(planner: &Planner, now: Time, ids: Vec<u64>) -> Self {
        let evicted = planner.evicted_stores().filter(|(by, _)| *by == SchedulerName::EvictSlowStore);
        let mut slow: Vec<_> = evicted.map(|(_, store)| (store, "disk")).collect();
        if let Some(network) = planner.network_slow_store() {
            slow.push((network.store, "network"));
            slow.extend(network.is_evicted().then_some((network.store, "network-evicted")));
        }
        Self {
            hot_regions: HotRegionSums::of(planner, &ids),
            stores: KnownStore::all(planner, now, ids),
            placement: Arc::new(planner.placement(now)),
            isolation: planner.isolation(),
            progress: planner.store_progress(now).collect(),
            refusals: planner.refusal_counts().collect(),
            running: OPERATOR_KINDS.map(|(kind, name)| (name, planner.operator_count(kind))),
            slow,
            last_sweep_ms: planner.last_sweep_ms(),
            region_changes: planner.region_changes(),
            schedulers: planner.schedulers(now).collect(),
            checkers: planner.checkers(now).map(|(checker, pause)| (checker.name(), pause)).collect(),
            prepared: planner.is_prepared(),
            account: planner.balance_account(now),
        }
    }

    /// Writes the state of the planner and its schedulers.
    pub fn write(
        &self,
        out: &mut Families,
        metrics: &Metrics,
        replicated_config: &ReplicatedConfig,
        is_recovering: bool,
    ) {
        let help = "Refusals of the planner by reason, since this member became leader.";
        let mut family = out.counters("pd_planner_refusals_total", help);
        for (kind, count) in &self.refusals {
            family.put(&[("reason", &reason(*kind))], *count as f64);
        }
        let no_target = self
            .refusals
            .iter()
            .find(|(kind, _)| *kind == RefusalKind::NoTarget)
            .map_or(0, |(_, count)| *count);
        let help = "Started repairs and merges, and how often no store could take a replica.";
        let mut family = out.counters("pd_checker_event_count", help);
        family.put(&[("type", "replica_checker"), ("name", "no_target_store")], no_target as f64);
        for (labels, count) in metrics.operators.by_checker() {
            family.put(&labels, count as f64);
        }
        let help =
            "Seconds that the last check of all Regions took. It is spread over up to 10 minutes on purpose.";
        out.gauge("pd_checker_patrol_regions_time", help, self.last_sweep_ms as f64 / 1e3);
        let help = "Region heartbeats that changed a route, since this member became leader.";
        out.counters("pd_cluster_region_event", help)
            .put(&[("event", "update_cache")], self.region_changes as f64);
        let help = "1 for a store that evict-slow-store-scheduler keeps leaders away from.";
        let mut family = out.gauges("pd_scheduler_evicted_slow_store_status", help);
        for (store, what) in &self.slow {
            family.put(&[("store", &store.0.to_string()), ("slow_type", what)], 1.0);
        }
        let mut family = out.gauges("pd_planner_operators", "Running operators by kind.");
        for (kind, count) in self.running {
            family.put(&[("kind", kind)], count as f64);
        }
        let help = "1 for a running scheduler or checker, 0 for one that is paused or removed.";
        let mut family = out.gauges("pd_scheduler_status", help);
        for (scheduler, state) in &self.schedulers {
            let works = match state {
                SchedulerState::Runs => 1.0,
                SchedulerState::Paused(_) | SchedulerState::Removed => 0.0,
            };
            family.put(&[("kind", scheduler.name()), ("type", "allow")], works);
        }
        for (checker, pause) in &self.checkers {
            let works = if pause.is_none() { 1.0 } else { 0.0 };
            family.put(&[("kind", &format!("{checker}-checker")), ("type", "allow")], works);
        }
        let help = "1 while scheduling is halted by halt-scheduling, or by an unsafe recovery.";
        let mut family = out.gauges("pd_scheduling_allowance_status", help);
        let is_halted = replicated_config.now().schedule.halt_scheduling.0;
        for (kind, halts) in [("halt-scheduling", is_halted), ("online-unsafe-recovery", is_recovering)] {
            family.put(&[("kind", kind)], if halts { 1.0 } else { 0.0 });
        }
        let help = "1 when the planner knows enough Regions for the balance.";
        out.gauge("pd_planner_prepared", help, if self.prepared { 1.0 } else { 0.0 });
        self.write_account(out);
    }

    fn write_account(&self, out: &mut Families) {
        let periods = || ["hour", "day"].into_iter().zip(&self.account);
        let mut costs = |name, help, value: fn(BalanceCost) -> u64| {
            let mut family = out.gauges(name, help);
            for (period, account) in periods() {
                for (cause, cost) in account.costs {
                    family.put(&[("cause", cause.name()), ("period", period)], value(cost) as f64);
                }
            }
        };
        let help = "Replicas that balancing has copied in the last hour or day.";
        costs("pd_balance_copied_replicas", help, |cost| cost.replicas);
        let help = "Estimated bytes that balancing has copied in the last hour or day.";
        costs("pd_balance_copied_bytes", help, |cost| cost.bytes);
        let help = "Leader transfers of balancing in the last hour or day.";
        costs("pd_balance_leader_transfers", help, |cost| cost.transfers);
        let help =
            "Seconds of the period that the metrics of balancing cover, which is less under a new leader.";
        let mut family = out.gauges("pd_balance_counted_seconds", help);
        for (period, account) in periods() {
            family.put(&[("period", period)], account.counted_ms as f64 / 1e3);
        }
        let help = "Load of the busiest store divided by its share, with and without the period's changes for load. It shows the one kind (reads, written bytes or write queries) that they harmed, or else changed most.";
        let mut family = out.gauges("pd_balance_peak_load_ratio", help);
        for (period, load) in periods().filter_map(|(period, account)| Some((period, account.load?))) {
            for (changes, percent) in [("with", load.percent), ("without", load.percent_without)] {
                family.put(&[("changes", changes), ("period", period)], percent as f64 / 100.0);
            }
        }
    }
}
