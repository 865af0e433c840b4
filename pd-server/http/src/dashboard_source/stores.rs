use api::{LimitRow, Liveness, NodeState, StoreRow, StoreState};
use pd_cluster::StoreRecord;
use proto::metapb;
use scheduler::{LimitState, StoreHealth};

use super::view::PlannerView;

/// The row of a store. `None` if the planner does not know the store yet.
pub fn row(record: &StoreRecord, planned: &PlannerView) -> Option<StoreRow> {
    let (meta, stats) = (&record.meta, record.stats.as_ref());
    let known = planned.stores.get(&meta.id)?;
    // Before a store's first heartbeat to this leader, only some of its Regions may be known, so no numbers
    // are shown. If the store is disconnected or down, nobody waits for it, and the known numbers are shown.
    let surveyed = &known.surveyed;
    let is_known = surveyed.has_reported || surveyed.status.health.problem().is_some();
    let summary = is_known.then_some(&known.summary);
    Some(StoreRow {
        id: meta.id,
        address: meta.address.clone(),
        status_address: meta.status_address.clone(),
        labels: meta.labels.iter().map(|label| (label.key.clone(), label.value.clone())).collect(),
        state: state(meta.node_state()),
        node_state: node_state(meta.node_state()),
        liveness: liveness(surveyed.status.health),
        used_bytes: stats.map(|stats| stats.used_size),
        available_bytes: stats.map(|stats| stats.available),
        capacity_bytes: stats.map(|stats| stats.capacity),
        full_in_s: None,
        regions: summary.map(|summary| summary.region_count),
        leaders: summary.map(|summary| summary.leader_count),
        learners: summary.map(|summary| summary.learner_count),
        pending: summary.map(|summary| summary.pending_count),
        region_score: summary.map(|summary| summary.region_size_bytes),
        leader_score: summary.map(|summary| summary.leader_count),
        slow_score: stats.map(|stats| stats.slow_score).filter(|score| *score > 0),
        sending_snaps: stats.map(|stats| stats.sending_snap_count.into()),
        receiving_snaps: stats.map(|stats| stats.receiving_snap_count.into()),
        limits: known.limits.iter().map(limit).collect(),
        version: meta.version.clone(),
        started_ms: u64::try_from(meta.start_timestamp)
            .ok()
            .filter(|s| *s > 0)
            .map(|s| s.saturating_mul(1_000)),
        last_heartbeat_ms: heartbeat_ms(meta),
        load: planned.loads.get(&meta.id).copied().filter(|_| surveyed.status.health.problem().is_none()),
    })
}

/// True if the store is in service and connected.
pub fn is_up(row: &StoreRow) -> bool {
    row.state == StoreState::Up && row.liveness == Liveness::Connected
}

/// Used bytes of the disk, including files of other programs. Alarms and the planner use this number. The
/// store's own data may be only a small part of it.
pub fn disk_used(row: &StoreRow) -> Option<u64> {
    Some(row.capacity_bytes?.saturating_sub(row.available_bytes?))
}

const fn liveness(health: StoreHealth) -> Liveness {
    match health {
        StoreHealth::Connected | StoreHealth::StreamClosed => Liveness::Connected,
        StoreHealth::Awaited(_) => Liveness::Unknown,
        StoreHealth::Disconnected | StoreHealth::Unhealthy => Liveness::Disconnected,
        StoreHealth::DownOnRecord | StoreHealth::Down | StoreHealth::Removed => Liveness::Down,
    }
}

fn limit(state: &LimitState) -> LimitRow {
    LimitRow {
        kind: state.kind.name().to_owned(),
        rate: (!state.rate.is_unlimited()).then(|| state.rate.0 as f64 / 1_000.0),
        refused_1h: Some(state.refused_1h),
    }
}

fn heartbeat_ms(meta: &metapb::Store) -> Option<u64> {
    u64::try_from(meta.last_heartbeat).ok().filter(|ns| *ns > 0).map(|ns| ns / 1_000_000)
}

const fn state(state: metapb::NodeState) -> StoreState {
    match state {
        metapb::NodeState::Preparing | metapb::NodeState::Serving => StoreState::Up,
        metapb::NodeState::Removing => StoreState::Offline,
        metapb::NodeState::Removed => StoreState::Tombstone,
    }
}

const fn node_state(state: metapb::NodeState) -> NodeState {
    match state {
        metapb::NodeState::Preparing => NodeState::Preparing,
        metapb::NodeState::Serving => NodeState::Serving,
        metapb::NodeState::Removing => NodeState::Removing,
        metapb::NodeState::Removed => NodeState::Removed,
    }
}
