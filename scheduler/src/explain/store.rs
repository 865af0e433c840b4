//! Explains what the planner does with a store, and why.

use super::{StoreExplanation, StoreSummary, Subject, store_levels};
use crate::cluster::{Cluster, Disposition, LimitState, SchedulerName};
use crate::index::ListRole;
use crate::model::{LimitKind, StoreId, Time};
use crate::operator::OperatorController;
use crate::schedulers::Schedulers;

/// Explains the state of a store. None when the store is unknown.
pub(crate) fn explain_store(
    control: &OperatorController,
    schedulers: &Schedulers,
    now: Time,
    store: StoreId,
) -> Option<StoreExplanation> {
    let cluster = &control.cluster;
    let summary = store_summary(cluster, now, store)?;
    let known = cluster.stores.get(store)?;
    let notes = control.notes.about(Subject::Store(store));
    let balance = SchedulerName::BALANCE.into_iter();
    let disposition = Disposition::of(cluster, known, now);
    let target_size_bytes = schedulers.target_bytes(cluster, store, now);
    Some(StoreExplanation {
        summary,
        target_size_bytes,
        exclusion: schedulers.exclusion(cluster, store, now).filter(|_| target_size_bytes.is_none()),
        levels: store_levels(cluster, store),
        verdict: schedulers.load_verdict(control, now, store),
        limits: store_limits(control, now, store),
        refuses_balance: balance.filter_map(|name| cluster.check_scheduler(name, now).err()).collect(),
        refuses_leaders: disposition.receives_leaders.err().into_iter().collect(),
        refuses_peers: disposition.receives_replicas.err().into_iter().collect(),
        keeps_leaders: disposition.gives_leaders.err().into_iter().collect(),
        keeps_peers: disposition.gives_replicas.err().into_iter().collect(),
        kept: notes.map_or_else(Vec::new, |n| n.refusals.iter().cloned().collect()),
    })
}

/// The numbers of a store. None when the store is unknown.
pub(crate) fn store_summary(cluster: &Cluster, now: Time, store: StoreId) -> Option<StoreSummary> {
    let known = cluster.stores.get(store)?;
    let lists = cluster.index.store(store)?;
    let leaders = lists.role(ListRole::Leader);
    let status = cluster.store_status(store, now);
    Some(StoreSummary {
        store,
        node_state: known.meta.node_state,
        health: status.health,
        last_heartbeat: known.last_heartbeat,
        is_on_record: status.is_on_record,
        leader_weight: known.weights.leader,
        region_weight: known.weights.region,
        leader_count: leaders.count,
        region_count: lists.count(),
        learner_count: lists.role(ListRole::Learner).count,
        pending_count: lists.pending,
        leader_size_bytes: leaders.weight_kib << 10,
        region_size_bytes: lists.weight_kib() << 10,
    })
}

/// The limits of a store, and how much of each is left.
pub(crate) fn store_limits(control: &OperatorController, now: Time, store: StoreId) -> [LimitState; 2] {
    LimitKind::ALL.map(|kind| {
        let (rate, available) = control.cluster.limit(store, kind, now);
        let (refused, refused_1h) = control.notes.refused_by_limit(store, kind, now);
        LimitState { kind, rate, available, refused, refused_1h }
    })
}
