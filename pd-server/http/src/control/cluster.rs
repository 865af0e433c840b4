//! The cluster as a whole, and this process.

use std::sync::LazyLock;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use http::{Method, Response, StatusCode};
use pd_cluster::{CallError, Cluster, LeaderSession};
use pd_front::Need::{Nothing, Read};
use pd_front::Responder::{Leader, Local};
use pd_kv::{keys, wall_clock};
use pd_records::config::{ReplicatedConfig, format_duration};
use scheduler::ProblemKinds;
use serde::Serialize;

use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, query, units};
use crate::routing::{Route, Session, not_leader};

/// Start of the process in seconds since 1970. This is the time when the routes were created, which is close
/// enough.
static STARTED_S: LazyLock<i64> = LazyLock::new(|| wall_clock::now_ns() / 1_000_000_000);
/// The text that tikv/pd prints for a missing time.
const NEVER: &str = "0001-01-01T00:00:00Z";

pub fn routes() -> Vec<Route> {
    LazyLock::force(&STARTED_S);
    let mut routes = vec![
        Route::get("/pd/api/v1/cluster", Read, Leader, cluster).label("GetCluster"),
        Route::get("/pd/api/v1/cluster/status", Read, Leader, status).label("GetClusterStatus"),
        Route::get("/pd/api/v1/replication_mode/status", Read, Leader, replication_mode)
            .label("GetReplicationModeStatus"),
        Route::get("/pd/api/v1/status", Read, Local, process).label("GetPDStatus"),
        Route::get("/pd/api/v1/min-resolved-ts", Read, Leader, min_resolved).label("GetMinResolvedTS"),
        Route::get("/pd/api/v1/min-resolved-ts/{store_id}", Read, Leader, min_resolved_of)
            .label("GetStoreMinResolvedTS"),
        Route::get("/pd/api/v1/version", Nothing, Local, version).label("GetVersion"),
    ];
    // tikv/pd treats all methods like GET on these two paths.
    for method in [Method::POST, Method::PUT, Method::PATCH, Method::DELETE, Method::OPTIONS] {
        routes.push(Route::new(method.clone(), "/pd/api/v1/cluster/status", Read, Leader, status));
        routes.push(Route::new(method, "/pd/api/v1/replication_mode/status", Read, Leader, replication_mode));
    }
    routes
}

#[derive(Serialize)]
struct VersionView {
    version: String,
    build_time: &'static str,
    hash: &'static str,
    branch: &'static str,
}

async fn version(State(config): State<ReplicatedConfig>) -> Response<Body> {
    let version = config.now().version_for_clients();
    json::ok(&VersionView { version, build_time: "", hash: "", branch: "" })
}

#[derive(Serialize)]
struct ClusterView {
    id: u64,
    max_peer_count: u64,
}

/// The cluster ID and the configured number of replicas. It is also available before the cluster is
/// bootstrapped.
async fn cluster(session: Session) -> HttpResult {
    Ok(json::ok(&ClusterView {
        id: session.cluster_id,
        max_peer_count: session.replicated_config().now().replication.max_replicas,
    }))
}

#[derive(Serialize)]
struct StatusView {
    raft_bootstrap_time: String,
    is_initialized: bool,
    /// The state of DR Auto-Sync, or nothing in the mode `majority`.
    replication_status: &'static str,
}

/// Returns whether the cluster is bootstrapped, and whether its data has been replicated for the first time.
async fn status(session: Session) -> HttpResult {
    let key = session.keys.bootstrap_time();
    let stored = session.kv().off_thread(move |kv| kv.get(&key)).await.map_err(json::failed)?;
    let bootstrapped_at = stored.and_then(|found| keys::decode_be(&found.value).ok());
    let (is_initialized, dr_status) = match session.cluster() {
        Ok(cluster) => (is_replicated(&cluster).await.map_err(|_| not_leader())?, cluster.dr_status()),
        Err(_) => (false, None),
    };
    Ok(json::ok(&StatusView {
        raft_bootstrap_time: bootstrapped_at
            .map_or_else(|| NEVER.to_owned(), |ns| units::time(Duration::from_nanos(ns))),
        is_initialized,
        replication_status: dr_status.map_or("", |status| status.state.name()),
    }))
}

#[derive(Serialize)]
struct ReplicationModeView {
    mode: String,
    #[serde(rename = "dr-auto-sync")]
    dr_auto_sync: DrAutoSyncView,
}

/// Empty in the mode `majority`.
#[derive(Default, Serialize)]
struct DrAutoSyncView {
    label_key: String,
    state: &'static str,
    #[serde(skip_serializing_if = "is_zero")]
    state_id: u64,
    /// True if the second data centre has a consistent state, which may be old.
    acid_consistent: bool,
    /// This field and the next are the two reasons for which it may not have one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    partial: bool,
    #[serde(skip_serializing_if = "is_zero")]
    regions_outside_dr: u64,
    #[serde(skip_serializing_if = "is_zero")]
    total_regions: u64,
    #[serde(skip_serializing_if = "is_zero")]
    synced_regions: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    recover_progress: Option<f64>,
}

/// tikv/pd leaves out numbers that are 0.
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// How data is replicated between data centres.
async fn replication_mode(session: Session) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let mode = session.replicated_config().now().replication_mode.replication_mode.clone();
    let dr_auto_sync = cluster.dr_status().map_or_else(DrAutoSyncView::default, |status| DrAutoSyncView {
        label_key: status.label_key.clone(),
        state: status.state.name(),
        state_id: status.state_id,
        acid_consistent: status.is_acid_consistent(),
        partial: status.is_partial,
        regions_outside_dr: status.regions_outside_dr,
        total_regions: status.all_regions as u64,
        synced_regions: status.recovered_regions as u64,
        recover_progress: status.recover_progress().filter(|part| *part > 0.0),
    });
    Ok(json::ok(&ReplicationModeView { mode, dr_auto_sync }))
}

/// True if the first Region has been split or has all its voters.
async fn is_replicated(cluster: &Cluster) -> Result<bool, CallError> {
    let routes = cluster.regions();
    if routes.len() > 1 {
        return Ok(true);
    }
    let Some(first) = routes.get(&[]) else { return Ok(false) };
    let kinds = cluster.plan(move |planner, now| planner.region_fit(now, &first).kinds()).await?;
    Ok(!kinds.has(ProblemKinds::MISSING) && !kinds.has(ProblemKinds::PENDING))
}

#[derive(Serialize)]
struct ProcessView {
    build_ts: &'static str,
    version: String,
    git_hash: &'static str,
    start_timestamp: i64,
    kernel_type: &'static str,
}

/// Version and start time of this process. Each member responds for itself.
async fn process(State(config): State<ReplicatedConfig>) -> Response<Body> {
    json::ok(&ProcessView {
        build_ts: "",
        version: config.now().version_for_clients(),
        git_hash: "",
        start_timestamp: *STARTED_S,
        kernel_type: "Classic",
    })
}

#[derive(Serialize)]
struct MinResolvedTsView {
    is_real_time: bool,
    min_resolved_ts: u64,
    persist_interval: String,
    stores_min_resolved_ts: Option<serde_json::Map<String, serde_json::Value>>,
}

/// The smallest resolved timestamp of the cluster. With `scope`, that of all stores (`cluster`) or of some
/// (`1,2`).
async fn min_resolved(session: Session, query: Query) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let scope = query.text("scope");
    let ids: Vec<u64> = match scope.as_ref() {
        "" => Vec::new(),
        word if input::same(word, "cluster") => cluster.stores().table.keys().copied().collect(),
        some => match some.split(',').map(|id| query::id(id.trim())).collect() {
            Ok(ids) => ids,
            Err(text) => return Err(json::bad_request(format!("scope: {text}"))),
        },
    };
    let Ok(seen) = cluster.min_resolved(ids.clone()).await else { return Err(not_leader()) };
    if scope.is_empty() {
        return Ok(json::ok(&min_resolved_view(&session, seen.cluster, None)));
    }
    let least = ids.iter().map(|id| seen.of(*id)).min().unwrap_or(u64::MAX);
    let stores = ids.iter().map(|id| (id.to_string(), seen.of(*id).into())).collect();
    Ok(json::ok(&min_resolved_view(&session, least, Some(stores))))
}

async fn min_resolved_of(session: Session, Path(id): Path<String>) -> HttpResult {
    let id = query::id(&id).map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    if !cluster.stores().table.contains_key(&id) {
        let text = format!("[PD:core:ErrStoreNotFound]store {id} not found");
        return Err(json::error(StatusCode::NOT_FOUND, &text));
    }
    let Ok(seen) = cluster.min_resolved(vec![id]).await else { return Err(not_leader()) };
    Ok(json::ok(&min_resolved_view(&session, seen.of(id), None)))
}

fn min_resolved_view(
    session: &LeaderSession,
    least: u64,
    stores: Option<serde_json::Map<String, serde_json::Value>>,
) -> MinResolvedTsView {
    let interval = session.replicated_config().now().pd_server.min_resolved_ts_persistence_interval.0;
    MinResolvedTsView {
        is_real_time: !interval.is_zero(),
        min_resolved_ts: least,
        persist_interval: format_duration(interval),
        stores_min_resolved_ts: stores,
    }
}
