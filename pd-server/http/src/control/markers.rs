//! Marks that tools such as BR set on the cluster while they restore it. Only the presence of a mark counts.

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use bytes::Bytes;
use pd_cluster::{LeaderSession, LeaderSessions};
use pd_kv::keys::Keys;
use pd_kv::state::{KvError, Op, Txn};
use serde::Serialize;

use crate::codec::json;
use crate::codec::path::Path;
use crate::{AppRoutes, HttpResult, leading, not_found, not_leader, not_written};

pub fn routes() -> AppRoutes {
    Router::new().route("/pd/api/v1/admin/cluster/markers/{mark}", get(show).post(set).delete(clear))
}

/// The key of a mark. `None` if no mark has this name.
fn key(keys: &Keys, name: &str) -> Option<Bytes> {
    match name {
        "snapshot-recovering" => Some(keys.snapshot_recovering()),
        "pitr-restore-mode" => Some(keys.pitr_restore_mode()),
        _ => None,
    }
}

/// Whether a tool restores the cluster from snapshots of its disks.
pub async fn is_snapshot_recovering(session: &LeaderSession) -> Result<bool, KvError> {
    is_set(session, session.keys.snapshot_recovering()).await
}

async fn is_set(session: &LeaderSession, key: Bytes) -> Result<bool, KvError> {
    session.kv().off_thread(move |kv| Ok(kv.get(&key)?.is_some())).await
}

#[derive(Serialize)]
struct Marked {
    marked: bool,
}

async fn show(State(sessions): State<LeaderSessions>, Path(name): Path<String>) -> HttpResult {
    let Ok(session) = sessions.serve().await else { return Err(not_leader(&sessions)) };
    let key = key(&session.keys, &name).ok_or_else(not_found)?;
    Ok(json::ok(&Marked { marked: is_set(&session, key).await.map_err(json::failed)? }))
}

async fn set(State(sessions): State<LeaderSessions>, Path(name): Path<String>) -> HttpResult {
    change(&sessions, &name, |key| Op::put(key, Bytes::from_static(b"on"))).await
}

async fn clear(State(sessions): State<LeaderSessions>, Path(name): Path<String>) -> HttpResult {
    change(&sessions, &name, Op::delete).await
}

async fn change(sessions: &LeaderSessions, name: &str, op: impl FnOnce(Bytes) -> Op) -> HttpResult {
    let session = leading(sessions).await?;
    let key = key(&session.keys, name).ok_or_else(not_found)?;
    let written = session.kv().txn(session.term, Txn::of(vec![op(key)])).await;
    written.map_err(|error| not_written(&error, &error.to_string()))?;
    Ok(json::text(""))
}
