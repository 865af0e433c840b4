//! Moves leaders off stores that must not have any: those that users name, those with a label that rejects
//! leaders, those that are slow, and those that are on hold or about to stop.

use crate::cluster::{Cluster, NetworkSlowStore, SchedulerName, choose_leader};
use crate::config::KeyRange;
use crate::explain::Subject;
use crate::index::{ListRole, Slot, flag};
use crate::model::{RegionView, StoreId, Time};
use crate::operator::{Cause, OperatorController, OperatorKind, OperatorPlan, Step};
use crate::refusal::Refusal;

/// A store that must lose its leaders.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Eviction {
    pub store: StoreId,
    /// The scheduler that moves them away.
    pub scheduler: SchedulerName,
    cause: Cause,
}

/// Starts leader transfers away from the stores whose leaders are evicted.
pub(super) fn evict_leaders(control: &mut OperatorController, now: Time) {
    'stores: for eviction in evictions(&control.cluster) {
        let cluster = &control.cluster;
        // A hold works without any scheduler.
        let is_held = cluster.stores.get(eviction.store).is_some_and(|store| store.held_until.is_some());
        let is_on = is_held || cluster.check_scheduler(eviction.scheduler, now).is_ok();
        if !is_on || !has_place(control, eviction.scheduler) {
            continue;
        }
        let ranges = if eviction.scheduler == SchedulerName::EvictLeader && !is_held {
            cluster.config.evict_leaders.get(&eviction.store).cloned().unwrap_or_default()
        } else {
            // A store that has stopped receives no commands. Its Regions elect new leaders by themselves.
            let store = cluster.stores.get(eviction.store);
            let receives = store.is_some_and(|store| store.check_connected(now, &cluster.config).is_ok());
            if receives { vec![KeyRange::default()] } else { Vec::new() }
        };
        let Some(lists) = cluster.index.store(eviction.store) else { continue };
        let is_free = |slot: &Slot| !cluster.index.counters(*slot).has(flag::OPERATOR);
        let leaders = lists.role(ListRole::Leader);
        let looked_at: Vec<Slot> = leaders.sample(cluster.rotation).filter(is_free).collect();
        let has_more = leaders.exceeds_sample();
        for slot in &looked_at {
            if !has_place(control, eviction.scheduler) {
                continue 'stores;
            }
            let view = control.cluster.index.view(*slot);
            if ranges.iter().any(|range| range.holds(&view.meta))
                && let Err(refusal) = evict(control, now, *slot, &view, eviction.cause)
            {
                control.notes.refused(Subject::Region(view.meta.id), refusal, now);
            }
        }
        if has_more {
            control.cluster.rotation = control.cluster.rotation.wrapping_add(1);
        }
    }
}

/// True when the scheduler may start one more transfer. As many leaders move at a time as
/// `leader-schedule-limit` or the scheduler's batch says, whichever is higher. tikv/pd checks the limit only
/// before each batch, so people raise the batch to speed up an eviction alone.
fn has_place(control: &OperatorController, scheduler: SchedulerName) -> bool {
    let settings = &control.cluster.config.scheduler_settings;
    let batch = match scheduler {
        SchedulerName::EvictLeader => settings.evict_leader_batch,
        SchedulerName::EvictSlowStore => settings.evict_slow_store_batch,
        SchedulerName::EvictStoppingStore => settings.evict_stopping_store_batch,
        _ => 0,
    };
    match control.may_start(OperatorKind::Leader) {
        Err(Refusal::OperatorLimit { running, limit, .. }) => limit > 0 && running < batch,
        other => other.is_ok(),
    }
}

/// Transfers the leadership of a Region to its best other replica.
pub(super) fn evict(
    control: &mut OperatorController,
    now: Time,
    slot: Slot,
    view: &RegionView,
    cause: Cause,
) -> Result<(), Refusal> {
    if view.meta.is_joint() {
        return Err(Refusal::Joint(view.meta.id));
    }
    let to = choose_leader(&control.cluster, view, view.leader.id, now)?;
    let steps = vec![Step::TransferLeader { from: view.leader.store, to }];
    control.start(now, slot, view, OperatorPlan::new(cause, steps))?;
    Ok(())
}

/// All stores that must lose their leaders. Their schedulers may be paused or removed.
pub(super) fn evictions(cluster: &Cluster) -> Vec<Eviction> {
    let mut all = evictions_by_own_state(cluster);
    let by_network = cluster.slow.network.slow_store().filter(NetworkSlowStore::is_evicted);
    all.extend(by_network.map(|slow| Eviction {
        store: slow.store,
        scheduler: SchedulerName::EvictSlowStore,
        cause: Cause::EvictSlowStore,
    }));
    all.extend(cluster.stores.iter().filter(|store| store.held_until.is_some()).map(|store| Eviction {
        store: store.meta.id,
        scheduler: SchedulerName::EvictLeader,
        cause: Cause::EvictLeader,
    }));
    all
}

/// Like [`evictions`], without stores that only have a slow network or a hold.
pub(crate) fn evictions_by_own_state(cluster: &Cluster) -> Vec<Eviction> {
    let named = cluster.config.evict_leaders.keys().map(|store| Eviction {
        store: *store,
        scheduler: SchedulerName::EvictLeader,
        cause: Cause::EvictLeader,
    });
    let slow = cluster.slow.iter().map(|(store, scheduler)| {
        let is_by_trend = scheduler == SchedulerName::EvictSlowTrend;
        let cause = if is_by_trend { Cause::EvictSlowTrend } else { Cause::EvictSlowStore };
        Eviction { store, scheduler, cause }
    });
    let stopping = cluster.stores.iter().filter(|store| store.stats.is_stopping).map(|store| Eviction {
        store: store.meta.id,
        scheduler: SchedulerName::EvictStoppingStore,
        cause: Cause::EvictStoppingStore,
    });
    let rejected = &cluster.config.scheduler_settings.reject_leaders;
    let labelled = cluster.stores.iter().filter(|s| s.meta.labels.iter().any(|l| rejected.contains(l)));
    let labelled = labelled.map(|store| Eviction {
        store: store.meta.id,
        scheduler: SchedulerName::Label,
        cause: Cause::RejectLeader,
    });
    named.chain(slow).chain(stopping).chain(labelled).collect()
}
