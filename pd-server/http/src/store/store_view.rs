//! Stores in the JSON form that tools for tikv/pd read. `store` is the record. `status` has the last
//! heartbeat and what the planner knows about the replicas.

use std::time::Duration;

use pd_cluster::{Scores, StoreRecord};
use pd_records::config::format_duration;
use proto::metapb;
use proto::metapb::NodeState;
use scheduler::{OnRecord, StoreHealth, StoreSummary};
use serde::{Serialize, Serializer};

use crate::codec::units;

#[derive(Serialize)]
pub struct StoreView {
    store: Meta,
    status: Status,
}

/// The record of a store. Zero values are omitted.
#[derive(Serialize)]
struct Meta {
    id: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    address: String,
    #[serde(skip_serializing_if = "is_zero")]
    state: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    labels: Vec<StoreLabelView>,
    #[serde(skip_serializing_if = "String::is_empty")]
    version: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    peer_address: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    status_address: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    git_hash: String,
    #[serde(skip_serializing_if = "is_zero")]
    start_timestamp: i64,
    #[serde(skip_serializing_if = "String::is_empty")]
    deploy_path: String,
    #[serde(skip_serializing_if = "is_zero")]
    last_heartbeat: i64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    physically_destroyed: bool,
    #[serde(skip_serializing_if = "is_zero")]
    node_state: i64,
    state_name: &'static str,
}

#[derive(Serialize)]
struct StoreLabelView {
    key: String,
    value: String,
}

/// The last heartbeat, and what the planner knows about the replicas.
#[derive(Serialize)]
struct Status {
    capacity: String,
    available: String,
    used_size: String,
    leader_count: u64,
    leader_weight: ShortNumber,
    leader_score: ShortNumber,
    leader_size: u64,
    region_count: u64,
    region_weight: ShortNumber,
    region_score: ShortNumber,
    region_size: u64,
    #[serde(skip_serializing_if = "is_none")]
    learner_count: u64,
    #[serde(skip_serializing_if = "is_none")]
    pending_peer_count: u64,
    slow_score: u64,
    #[serde(skip_serializing_if = "is_none")]
    sending_snap_count: u64,
    #[serde(skip_serializing_if = "is_none")]
    receiving_snap_count: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_busy: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    start_ts: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_heartbeat_ts: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    uptime: Option<String>,
}

/// A number that is printed without a fraction if it is whole.
pub struct ShortNumber(pub f64);

impl Serialize for ShortNumber {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Every whole number up to this one is exact.
        const EXACT_MAX: f64 = (1_u64 << 53) as f64;
        if self.0.fract() == 0.0 && (0.0..=EXACT_MAX).contains(&self.0) {
            serializer.serialize_u64(self.0 as u64)
        } else {
            serializer.serialize_f64(self.0)
        }
    }
}

pub fn view(record: &StoreRecord, summary: Option<&StoreSummary>) -> StoreView {
    let meta = &record.meta;
    let stats = record.stats.clone().unwrap_or_default();
    let since = |ns: i64| Duration::from_nanos(u64::try_from(ns).unwrap_or(0));
    let started_ns = meta.start_timestamp.saturating_mul(1_000_000_000);
    let size_mib = |bytes: u64| bytes.div_ceil(1 << 20);
    let scores = Scores::of(&stats, summary);
    StoreView {
        store: Meta {
            id: meta.id,
            address: meta.address.clone(),
            state: meta.state.into(),
            labels: meta
                .labels
                .iter()
                .map(|l| StoreLabelView { key: l.key.clone(), value: l.value.clone() })
                .collect(),
            version: meta.version.clone(),
            peer_address: meta.peer_address.clone(),
            status_address: meta.status_address.clone(),
            git_hash: meta.git_hash.clone(),
            start_timestamp: meta.start_timestamp,
            deploy_path: meta.deploy_path.clone(),
            last_heartbeat: meta.last_heartbeat,
            physically_destroyed: meta.physically_destroyed,
            node_state: meta.node_state.into(),
            state_name: state_name(meta, summary),
        },
        status: Status {
            capacity: units::size(stats.capacity),
            available: units::size(stats.available),
            used_size: units::size(stats.used_size),
            leader_count: summary.map_or(0, |s| s.leader_count),
            leader_weight: ShortNumber(summary.map_or(1.0, |s| s.leader_weight.as_f64())),
            leader_score: ShortNumber(scores.leader),
            leader_size: summary.map_or(0, |s| size_mib(s.leader_size_bytes)),
            region_count: summary.map_or(0, |s| s.region_count),
            region_weight: ShortNumber(summary.map_or(1.0, |s| s.region_weight.as_f64())),
            region_score: ShortNumber(scores.region),
            region_size: summary.map_or(0, |s| size_mib(s.region_size_bytes)),
            learner_count: summary.map_or(0, |s| s.learner_count),
            pending_peer_count: summary.map_or(0, |s| s.pending_count),
            slow_score: stats.slow_score,
            sending_snap_count: stats.sending_snap_count.into(),
            receiving_snap_count: stats.receiving_snap_count.into(),
            is_busy: stats.is_busy,
            start_ts: (started_ns > 0).then(|| units::time(since(started_ns))),
            last_heartbeat_ts: (meta.last_heartbeat > 0).then(|| units::time(since(meta.last_heartbeat))),
            uptime: (started_ns > 0 && meta.last_heartbeat > started_ns)
                .then(|| format_duration(since(meta.last_heartbeat - started_ns))),
        },
    }
}

/// The state in one word, as in tikv/pd. It is the state that PD decided. For a store that should be up, it
/// depends on the age of the last heartbeat.
pub fn state_name(meta: &metapb::Store, summary: Option<&StoreSummary>) -> &'static str {
    match meta.node_state() {
        NodeState::Removed => "Tombstone",
        NodeState::Removing => "Offline",
        NodeState::Preparing | NodeState::Serving => match summary {
            Some(summary) if summary.is_on_record => health_name(summary.health),
            // The planner does not know the store, or the store has never sent a heartbeat.
            _ => "Down",
        },
    }
}

const fn health_name(health: StoreHealth) -> &'static str {
    match health {
        StoreHealth::Connected | StoreHealth::StreamClosed | StoreHealth::Awaited(OnRecord::Connected) => {
            "Up"
        }
        StoreHealth::Awaited(OnRecord::Disconnected) | StoreHealth::Disconnected | StoreHealth::Unhealthy => {
            "Disconnected"
        }
        StoreHealth::Awaited(OnRecord::Down)
        | StoreHealth::DownOnRecord
        | StoreHealth::Down
        | StoreHealth::Removed => "Down",
    }
}

// Serde passes references.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature is serde's")]
fn is_zero(number: &i64) -> bool {
    *number == 0
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature is serde's")]
fn is_none(number: &u64) -> bool {
    *number == 0
}

#[cfg(test)]
mod tests {
    use scheduler::{Config, Planner, StoreId, StoreMeta, StoreStats, Time};

    use super::*;

    #[test]
    fn the_state_of_a_store_follows_its_last_heartbeat() {
        let mut planner = Planner::new(Config::default(), 7, Time(0));
        planner.handle_store_meta(Time(0), StoreMeta { id: StoreId(1), ..StoreMeta::default() }).unwrap();
        let name = |planner: &Planner, at_ms| {
            let summary = planner.store_summary(Time(at_ms), StoreId(1));
            state_name(&metapb::Store::default(), summary.as_ref())
        };
        assert_eq!(name(&planner, 0), "Down", "it has never sent a heartbeat");
        let stats = StoreStats { store: StoreId(1), ..StoreStats::default() };
        planner.handle_store_heartbeat(Time(0), stats).unwrap();
        let names = [0, 60_000, 3_600_000].map(|at_ms| name(&planner, at_ms));
        assert_eq!(names, ["Up", "Disconnected", "Down"]);
        let awaited = [OnRecord::Connected, OnRecord::Disconnected, OnRecord::Down];
        let names = awaited.map(|on_record| health_name(StoreHealth::Awaited(on_record)));
        assert_eq!(names, ["Up", "Disconnected", "Down"], "a new leader goes by the record");
    }
}
