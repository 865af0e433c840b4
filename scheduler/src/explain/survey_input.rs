//! Creates the copy of the planner's state that a survey needs. It takes as long as a few heartbeats.

use super::unfinished::{all_drains, repairs, without_targets};
use crate::cluster::{CheckerName, Cluster, Store};
use crate::config::Config;
use crate::index::StoreLists;
use crate::model::{StoreId, StoreProblem, StoreState, Time, is_compute_label};
use crate::operator::{OperatorController, TargetRole};
use crate::refusal::Refusal;
use crate::survey::{Domains, OPERATORS_MAX, SurveyInput, SurveyStore};

/// The state of stores, drains and repairs for a survey.
pub(crate) fn survey_input(control: &OperatorController, now: Time) -> SurveyInput {
    let cluster = &control.cluster;
    let (repairs, repairs_left, repairs_wait) = repairs(control, now);
    let placement = cluster.placement(now);
    SurveyInput {
        at: now,
        domains: Domains::of(cluster),
        began: cluster.began,
        without_targets: without_targets(cluster, &placement, now),
        placement,
        halted: cluster.config.halt_scheduling,
        spreads_replicas: cluster.config.enable_location_replacement,
        repairs_paused: [CheckerName::Rule, CheckerName::Replica]
            .into_iter()
            .find_map(|checker| cluster.pauses.checker(checker, now)),
        repairs_off: repairs_off(&cluster.config),
        all_evicted: all_evicted(cluster, now),
        stores: cluster.stores.iter().map(|store| survey_store(cluster, now, store)).collect(),
        drains: all_drains(control, now),
        repairs,
        repairs_left,
        repairs_wait,
        operators: control.operators().map(|operator| operator.region).take(OPERATORS_MAX).collect(),
    }
}

/// The refusal of all repairs of lost replicas, if the configuration switches these off.
fn repairs_off(config: &Config) -> Option<Refusal> {
    if config.replica_schedule_limit == 0 {
        return Some(Refusal::OperatorLimit { item: "replica-schedule-limit", running: 0, limit: 0 });
    }
    let switches = [
        (config.enable_make_up_replica, "enable-make-up-replica"),
        (config.enable_remove_down_replica, "enable-remove-down-replica"),
    ];
    switches.into_iter().find(|(is_on, _)| !is_on).map(|(_, item)| Refusal::SwitchedOff(item))
}

/// The stores in service that could lead Regions, if users have evicted the leaders of all of them. Otherwise
/// empty.
fn all_evicted(cluster: &Cluster, now: Time) -> Vec<StoreId> {
    if cluster.config.evict_leaders.is_empty() {
        return Vec::new();
    }
    let could_lead = |store: &&Store| {
        store.state() == StoreState::Up
            && !store.health(now, &cluster.config).is_silent()
            && cluster.check_rules(store, &[TargetRole::Leader, TargetRole::Voter]).is_ok()
    };
    let stores: Vec<StoreId> = cluster.stores.iter().filter(could_lead).map(|store| store.meta.id).collect();
    let is_evicted = |store: &StoreId| cluster.config.evict_leaders.contains_key(store);
    if stores.iter().all(is_evicted) { stores } else { Vec::new() }
}

/// The state of one store.
pub(crate) fn survey_store(cluster: &Cluster, now: Time, store: &Store) -> SurveyStore {
    let lists = cluster.index.store(store.meta.id);
    let is_gone = store.state() == StoreState::Tombstone;
    // A compute node of TiFlash fills its disk with a cache on purpose.
    let is_compute = store.meta.labels.iter().any(|label| is_compute_label(&label.key, &label.value));
    let needs_space = !is_gone && !is_compute;
    // A store that is down by its record loses its replicas as soon as their leaders confirm that.
    let is_due = store.state() != StoreState::Up
        || store.health(now, &cluster.config).problem() == Some(StoreProblem::Down);
    SurveyStore {
        store: store.meta.id,
        node_state: store.meta.node_state,
        status: cluster.store_status(store.meta.id, now),
        has_reported: store.last_heartbeat.is_some(),
        replaced_from: if is_due { Some(now) } else { store.down_at(&cluster.config) },
        reported_replicas: store.stats.region_count,
        known_replicas: lists.map_or(0, StoreLists::count),
        bytes: lists.map_or(0, |l| l.weight_kib() << 10),
        // Low space is reported even for a busy store. A full disk makes a store busy and can stop it.
        low_space: store.low_space(&cluster.config).filter(|_| needs_space),
        full: store.used_per_mille().filter(|_| needs_space && store.rejects_writes()),
        flaps: store.crashes.flaps(now).filter(|_| !is_gone),
        is_evicted: store.check_serves(now, &cluster.config).is_ok() && store.is_evicted(&cluster.config),
        damaged: cluster.damage.count(store.meta.id),
        slow: cluster.slow.check(store.meta.id).err().filter(|_| !is_gone),
        is_saturated: cluster.is_saturated(store.meta.id),
    }
}
