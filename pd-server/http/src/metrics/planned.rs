//! Metrics that only the planner has. Each scrape gets them with one short question that has a time limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pd_cluster::metrics::Families;
use pd_cluster::{Cluster, KnownStore, PlannerQueries};
use pd_records::config::ReplicatedConfig;
use scheduler::{
    OperatorKind, Pause, Placement, Planner, RefusalKind, SchedulerName, SchedulerState, StoreProgress, Time,
};

use super::hot_regions::HotRegionSums;

/// Time limit for the planner's response. Prometheus gives up after 10 s, and heartbeats come first.
const TIMEOUT: Duration = Duration::from_secs(1);

pub struct PlannerMetrics {
    /// Stores by id.
    pub stores: BTreeMap<u64, KnownStore>,
    /// The rules and stores by which it checks Regions.
    pub placement: Arc<Placement>,
    /// The stores that are being drained or filled.
    pub progress: Vec<StoreProgress>,
    refusals: Vec<(RefusalKind, u64)>,
    /// The hot Regions of each store.
    pub hot_regions: HotRegionSums,
    running: [(OperatorKind, usize); 9],
    schedulers: Vec<(SchedulerName, SchedulerState)>,
    checkers: Vec<(&'static str, Option<Pause>)>,
    prepared: bool,
}

/// Asks the planner. `None` if it did not respond in time.
pub async fn ask(asking: &PlannerQueries, cluster: &Cluster) -> Option<PlannerMetrics> {
    let ids: Vec<u64> = cluster.stores().table.keys().copied().collect();
    asking.ask(cluster, TIMEOUT, move |planner, now| PlannerMetrics::of(planner, now, ids)).await
}

impl PlannerMetrics {
    fn of(planner: &Planner, now: Time, ids: Vec<u64>) -> Self {
        let kinds = [
            OperatorKind::Admin,
            OperatorKind::Replica,
            OperatorKind::Region,
            OperatorKind::Leader,
            OperatorKind::Merge,
            OperatorKind::HotRegion,
            OperatorKind::Affinity,
            OperatorKind::Witness,
            OperatorKind::Split,
        ];
        Self {
            hot_regions: HotRegionSums::of(planner, &ids),
            stores: KnownStore::all(planner, now, ids),
            placement: Arc::new(planner.placement(now)),
            progress: planner.store_progress(now).collect(),
            refusals: planner.refusal_counts().collect(),
            running: kinds.map(|kind| (kind, planner.operator_count(kind))),
            schedulers: planner.schedulers(now).collect(),
            checkers: planner.checkers(now).map(|(checker, pause)| (checker.name(), pause)).collect(),
            prepared: planner.is_prepared(),
        }
    }

    /// Writes everything that does not belong to a single store.
    pub fn write(&self, out: &mut Families, replicated_config: &ReplicatedConfig, is_recovering: bool) {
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
        let help =
            "How often no store could take a replica. pd_planner_refusals_total has all other reasons.";
        out.counters("pd_checker_event_count", help)
            .put(&[("type", "replica_checker"), ("name", "no_target_store")], no_target as f64);
        let mut family = out.gauges("pd_planner_operators", "Running operators by kind.");
        for (kind, count) in self.running {
            let kind = match kind {
                OperatorKind::Admin => "admin",
                OperatorKind::Replica => "replica",
                OperatorKind::Region => "region",
                OperatorKind::Leader => "leader",
                OperatorKind::Merge => "merge",
                OperatorKind::HotRegion => "hot-region",
                OperatorKind::Affinity => "affinity",
                OperatorKind::Witness => "witness",
                OperatorKind::Split => "split",
            };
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
    }
}

/// A reason as a label: words with dashes.
fn reason(kind: RefusalKind) -> String {
    let mut words = String::new();
    for c in kind.to_string().chars() {
        if c.is_ascii_uppercase() && !words.is_empty() {
            words.push('-');
        }
        words.push(c.to_ascii_lowercase());
    }
    words
}

#[cfg(test)]
mod tests {
    use scheduler::RefusalKind;

    use super::reason;

    #[test]
    fn reasons_are_words() {
        assert_eq!(reason(RefusalKind::HoldsNoReplica), "holds-no-replica");
        assert_eq!(reason(RefusalKind::Full), "full");
        assert_eq!(reason(RefusalKind::PeerUnhealthy), "ailing");
    }
}
