//! Metrics of the health checks and of the cluster. They use data that the cluster's owner publishes, and do
//! not ask it.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::Code;
use pd_cluster::Cluster;
use pd_cluster::metrics::Families;
use pd_diagnosis::health;
use pd_diagnosis::health::HealthMonitor;
use pd_records::config::ReplicatedConfig;
use proto::metapb;
use proto::metapb::NodeState;
use scheduler::{DrState, StoreHealth};

use super::planned::PlannerMetrics;

/// Writes the count of each health check. Each member exports its own view and does not ask the leader, so
/// this works without a leader, too. `ONE_MEMBERS_VIEW` is left out, because Prometheus also scrapes the
/// leader.
pub async fn write_health(out: &mut Families, monitor: &Arc<HealthMonitor>) {
    let health = monitor.health().await;
    let help = "Count of each health check, as this member sees it. 0: no problem.";
    let mut family = out.gauges("pd_health_check", help);
    let reported = health::counts(&health).filter(|(code, ..)| *code != Code::OneMembersView);
    for (code, severity, count) in reported {
        family.put(&[("code", code.word()), ("severity", severity.word())], count as f64);
    }
}

/// Writes stores by state, their limits and the planner's work.
pub fn write(
    out: &mut Families,
    replicated_config: &ReplicatedConfig,
    cluster: &Cluster,
    planned: Option<&PlannerMetrics>,
) {
    write_states(out, cluster, planned);
    write_limits(out, replicated_config, cluster);
    write_placement(out, replicated_config, cluster);
    write_dr_auto_sync(out, cluster);
    let load = cluster.load();
    let help = "Working time of the planner since this member became leader.";
    out.counter("pd_planner_seconds_total", help, load.planner_time.as_secs_f64());
    let help = "Rounds of the owner thread since this member became leader.";
    out.counter("pd_planner_rounds_total", help, load.rounds as f64);
    let help = "Known Regions.";
    out.gauge("pd_regions", help, cluster.regions().len() as f64);
}

fn write_placement(out: &mut Families, replicated_config: &ReplicatedConfig, cluster: &Cluster) {
    let settings = replicated_config.now();
    let mut family =
        out.gauges("pd_cluster_placement_status", "1 for the value of each location label of a store.");
    for store in cluster
        .stores()
        .table
        .values()
        .map(|record| &record.meta)
        .filter(|store| store.node_state() != NodeState::Removed)
    {
        for key in &settings.replication.location_labels.0 {
            let value = store
                .labels
                .iter()
                .find(|label| label.key.eq_ignore_ascii_case(key))
                .map_or("unknown", |label| &label.value);
            family.put(
                &[("type", "label"), ("name", &format!("{key}:{value}")), ("store", &store.id.to_string())],
                1.0,
            );
        }
    }
    let (rules, groups) = cluster.placement_rules().counts();
    let mut family = out.gauges("pd_rule_manager_status", "Number of placement rules and of their groups.");
    family.put(&[("type", "rule_count")], rules as f64);
    family.put(&[("type", "group_count")], groups as f64);
    let (rules, ranges) = cluster.region_labels().set.counts();
    let mut family = out.gauges("pd_region_label_status", "Number of label rules and of their key ranges.");
    family.put(&[("type", "rule_count")], rules as f64);
    family.put(&[("type", "range_count")], ranges as f64);
}

/// Writes the state of DR Auto-Sync. All numbers are 0 in the mode `majority`.
fn write_dr_auto_sync(out: &mut Families, cluster: &Cluster) {
    let status = cluster.dr_status();
    let state = status.as_ref().map_or(0, |status| match status.state {
        DrState::Sync => 1,
        DrState::AsyncWait => 2,
        DrState::Async => 3,
        DrState::SyncRecover => 4,
    });
    let help = "State of DR Auto-Sync. 0: off, 1: sync, 2: async_wait, 3: async, 4: sync_recover.";
    out.gauge("pd_replication_dr_state", help, f64::from(state));
    let id = status.as_ref().map_or(0, |status| status.state_id);
    out.gauge("pd_replication_dr_state_id", "ID of the state of DR Auto-Sync.", id as f64);
    let recovered = status.as_ref().map_or(0, |status| status.recovered_regions);
    let help = "In sync_recover: Regions that need not catch up any more.";
    out.gauge("pd_replication_dr_recovered_region", help, recovered as f64);
    let progress = status.and_then(|status| status.recover_progress()).unwrap_or(0.0);
    let help = "In sync_recover: part of the Regions that need not catch up any more.";
    out.gauge("pd_replication_dr_recover_progress", help, progress);
}

fn engine(store: &metapb::Store) -> &str {
    store.labels.iter().find(|label| label.key == "engine").map_or("tikv", |label| label.value.as_str())
}

/// A store with at least this slow score counts as slow.
const SLOW_SCORE: u64 = 80;

/// Each store has a number for each of these states. It is 0 if the state does not apply.
const STATES: [&str; 8] = [
    "store_offline_count",
    "store_tombstone_count",
    "store_preparing_count",
    "store_serving_count",
    "store_slow_count",
    "store_low_space_count",
    "storage_capacity",
    "storage_size",
];
/// States that depend on the last heartbeat. For a store in service, one of them is 1. All are 0 while a new
/// leader still waits for the store's first heartbeat.
const HEARTBEAT_STATES: [&str; 4] =
    ["store_up_count", "store_disconnected_count", "store_unhealth_count", "store_down_count"];

const fn heartbeat_state(health: StoreHealth) -> Option<&'static str> {
    match health {
        StoreHealth::Connected | StoreHealth::StreamClosed => Some("store_up_count"),
        StoreHealth::Disconnected => Some("store_disconnected_count"),
        StoreHealth::Unhealthy => Some("store_unhealth_count"),
        StoreHealth::DownOnRecord | StoreHealth::Down | StoreHealth::Removed => Some("store_down_count"),
        StoreHealth::Awaited(_) => None,
    }
}

fn write_states(out: &mut Families, cluster: &Cluster, planned: Option<&PlannerMetrics>) {
    let stores = cluster.stores();
    // The keys are state, engine and store ID, as in tikv/pd. Grafana dashboards sum these numbers, and a sum
    // without any sample is empty instead of 0. So each store has a number for each state, and a cluster
    // without stores has zeros without an ID.
    let mut numbers: BTreeMap<(&str, &str, u64), f64> = BTreeMap::new();
    if stores.table.is_empty() {
        numbers.extend(STATES.iter().chain(&HEARTBEAT_STATES).map(|state| ((*state, "tikv", 0), 0.0)));
    }
    for record in stores.table.values() {
        let (engine, id) = (engine(&record.meta), record.meta.id);
        numbers.extend(STATES.map(|state| ((state, engine, id), 0.0)));
        let mut add = |state: &'static str, by: f64| *numbers.entry((state, engine, id)).or_default() += by;
        let known = planned.and_then(|planned| planned.stores.get(&id));
        if known.is_some() {
            HEARTBEAT_STATES.into_iter().for_each(|state| add(state, 0.0));
        }
        match record.meta.node_state() {
            NodeState::Removed => {
                add("store_tombstone_count", 1.0);
                continue;
            }
            NodeState::Removing => add("store_offline_count", 1.0),
            state @ (NodeState::Preparing | NodeState::Serving) => {
                let preparing = state == NodeState::Preparing;
                add(if preparing { "store_preparing_count" } else { "store_serving_count" }, 1.0);
                if let Some(state) = known.and_then(|store| heartbeat_state(store.surveyed.status.health)) {
                    add(state, 1.0);
                }
            }
        }
        if let Some(stats) = &record.stats {
            add("storage_capacity", stats.capacity as f64);
            add("storage_size", stats.used_size as f64);
            if stats.slow_score >= SLOW_SCORE {
                add("store_slow_count", 1.0);
            }
        }
        if let Some(known) = known {
            add("region_count", known.summary.region_count as f64);
            add("leader_count", known.summary.leader_count as f64);
            add("store_low_space_count", if known.surveyed.low_space.is_some() { 1.0 } else { 0.0 });
        }
    }
    let mut family =
        out.gauges("pd_cluster_status", "Numbers of the cluster: stores by state, space, Regions.");
    for ((state, engine, id), value) in numbers {
        let id = if id == 0 { String::new() } else { id.to_string() };
        family.put(&[("type", state), ("engine", engine), ("store", &id)], value);
    }
}

fn write_limits(out: &mut Families, replicated_config: &ReplicatedConfig, cluster: &Cluster) {
    let settings = replicated_config.now();
    let help = "Store limits: replicas that may be added to a store or removed from it per minute.";
    let mut family = out.gauges("pd_cluster_store_limit", help);
    for record in cluster.stores().table.values() {
        if record.meta.node_state() == NodeState::Removed {
            continue;
        }
        let (store, limit) = (record.meta.id.to_string(), settings.store_limit(record.meta.id));
        family.put(&[("store", &store), ("type", "add-peer")], limit.add_peer);
        family.put(&[("store", &store), ("type", "remove-peer")], limit.remove_peer);
    }
}

#[cfg(test)]
mod tests {
    use scheduler::{Config, NodeState, Planner, StoreId, StoreMeta, StoreStats, Time};

    use super::heartbeat_state;

    #[test]
    fn a_store_without_a_heartbeat_to_a_new_leader_is_neither_up_nor_away() {
        let mut planner = Planner::new(Config::default(), 1, Time(0));
        for store in [1, 2] {
            let meta = StoreMeta { id: StoreId(store), node_state: NodeState::Serving, labels: Vec::new() };
            planner.handle_store_meta(Time(0), meta).unwrap();
        }
        let stats = StoreStats { store: StoreId(1), ..StoreStats::default() };
        planner.handle_store_heartbeat(Time(0), stats).unwrap();
        let at = |store, s: u64| {
            heartbeat_state(planner.store_summary(Time(s * 1_000), StoreId(store)).unwrap().health)
        };
        assert_eq!((at(1, 5), at(2, 5)), (Some("store_up_count"), None));
        assert_eq!((at(1, 30), at(2, 30)), (Some("store_disconnected_count"), None));
        assert_eq!(at(2, 90), Some("store_disconnected_count"), "it had its time");
        assert_eq!(at(1, 11 * 60), Some("store_unhealth_count"));
        assert_eq!((at(1, 31 * 60), at(2, 31 * 60)), (Some("store_down_count"), Some("store_down_count")));
    }
}
