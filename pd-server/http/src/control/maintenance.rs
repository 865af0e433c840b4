//! Maintenance tasks, with which programs such as operators of Kubernetes exclude each other. At most one task runs at a
//! time, and it lasts until it is ended by name.

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::routing::{get, put};
use bytes::Bytes;
use http::{Response, StatusCode};
use pd_cluster::{LeaderSession, LeaderSessions};
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, Kv, KvError, Op, Txn};
use serde::{Deserialize, Serialize};

use crate::codec::json;
use crate::codec::path::Path;
use crate::{AppRoutes, HttpResult, leading, not_leader, not_written};

/// Most bytes of a type or ID, and of a description.
const NAME_BYTES_MAX: usize = 256;
const DESCRIPTION_BYTES_MAX: usize = 4_096;

pub fn routes() -> AppRoutes {
    Router::new()
        .route("/pd/api/v2/maintenance", get(running))
        .route("/pd/api/v2/maintenance/{task_type}", get(of_type))
        .route("/pd/api/v2/maintenance/{task_type}/{task_id}", put(start).delete(end))
}

/// A task, as it is stored and shown.
#[derive(Clone, Debug, Deserialize, Serialize)]
struct Task {
    #[serde(rename = "type")]
    kind: String,
    id: String,
    /// In seconds since 1970.
    start_timestamp: i64,
    description: String,
}

impl Task {
    /// The value of the lock while the task runs.
    fn lock(&self) -> String {
        format!("{}/{}", self.kind, self.id)
    }
}

/// The answer if another task runs.
#[derive(Serialize)]
struct Conflict {
    error: &'static str,
    existing_task: Task,
}

async fn running(State(sessions): State<LeaderSessions>) -> HttpResult {
    let session = sessions.serve().await.map_err(|_| not_leader(&sessions))?;
    match running_task(&session).await? {
        Some(task) => Ok(json::v2_style(StatusCode::OK, &[task])),
        None => Err(none()),
    }
}

async fn of_type(State(sessions): State<LeaderSessions>, Path(kind): Path<String>) -> HttpResult {
    let session = sessions.serve().await.map_err(|_| not_leader(&sessions))?;
    match running_task(&session).await?.filter(|task| task.kind == kind) {
        Some(task) => Ok(json::v2_style(StatusCode::OK, &task)),
        None => Err(none()),
    }
}

/// Starts a task. The body is its description: plain text, or a JSON string.
async fn start(
    State(sessions): State<LeaderSessions>,
    Path((kind, id)): Path<(String, String)>,
    body: Bytes,
) -> HttpResult {
    let description = serde_json::from_slice(&body).or_else(|_| String::from_utf8(body.to_vec()));
    let description = description.map_err(|_| wrong("the description is not UTF-8"))?;
    for (name, text, bytes_max) in [
        ("task_type", &kind, NAME_BYTES_MAX),
        ("task_id", &id, NAME_BYTES_MAX),
        ("the description", &description, DESCRIPTION_BYTES_MAX),
    ] {
        if text.len() > bytes_max {
            return Err(wrong(&format!("{name} has {} bytes, at most {bytes_max} are allowed", text.len())));
        }
    }
    if kind.is_empty() || id.is_empty() || kind.contains('/') {
        return Err(wrong("task_type and task_id must not be empty, and task_type must not contain a slash"));
    }
    let session = leading(&sessions).await?;
    let task = Task { kind, id, start_timestamp: session.now_s(), description };
    let (lock, record) = keys_of(&session.keys, &task.kind);
    if record == lock {
        return Err(wrong(&format!("task_type: {} is reserved", task.kind)));
    }
    let stored = serde_json::to_string(&task).map_err(json::failed)?;
    let txn = Txn::of(vec![Op::put(lock.clone(), task.lock()), Op::put(record, stored)]);
    if write(&session, txn.when(Compare::absent(lock))).await? {
        return Ok(json::v2_style(StatusCode::OK, &format!("Maintenance task {} started.", task.lock())));
    }
    conflict(&session).await
}

async fn end(State(sessions): State<LeaderSessions>, Path((kind, id)): Path<(String, String)>) -> HttpResult {
    let session = leading(&sessions).await?;
    let (lock, record) = keys_of(&session.keys, &kind);
    let name = format!("{kind}/{id}");
    let txn = Txn::of(vec![Op::delete(lock.clone()), Op::delete(record)]);
    if write(&session, txn.when(Compare::unchanged(lock, Some(name.clone().into())))).await? {
        return Ok(json::v2_style(StatusCode::OK, &format!("Maintenance task {name} ended.")));
    }
    conflict(&session).await
}

/// The keys of the lock and of a task's record.
fn keys_of(keys: &Keys, kind: &str) -> (Bytes, Bytes) {
    (keys.maintenance_lock(), keys.maintenance_task(kind))
}

async fn write(session: &LeaderSession, txn: Txn) -> Result<bool, Response<Body>> {
    let written = session.kv().txn(session.term, txn).await;
    Ok(written.map_err(|error| not_written(&error, &error.to_string()))?.succeeded)
}

/// The answer to a change that another task prevents.
async fn conflict(session: &LeaderSession) -> HttpResult {
    match running_task(session).await? {
        Some(existing_task) => {
            let error = "another maintenance task is running";
            Err(json::v2_style(StatusCode::CONFLICT, &Conflict { error, existing_task }))
        }
        None => Err(none()),
    }
}

async fn running_task(session: &LeaderSession) -> Result<Option<Task>, Response<Body>> {
    let keys = session.keys.clone();
    let read = move |kv: &Kv| -> Result<Option<Task>, KvError> {
        let Some(lock) = kv.get(&keys.maintenance_lock())? else { return Ok(None) };
        let lock = String::from_utf8_lossy(&lock.value).into_owned();
        let kind = lock.split('/').next().unwrap_or_default();
        let record = kv.get(&keys.maintenance_task(kind))?;
        Ok(record.and_then(|record| serde_json::from_slice(&record.value).ok()))
    };
    session.kv().off_thread(read).await.map_err(json::failed)
}

fn none() -> Response<Body> {
    json::v2_style(StatusCode::NOT_FOUND, &"No maintenance task is running")
}

fn wrong(text: &str) -> Response<Body> {
    json::v2_style(StatusCode::BAD_REQUEST, &text)
}
