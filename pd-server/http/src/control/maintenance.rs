//! Starts, shows and ends maintenance tasks.

use axum::body::Body;
use bytes::Bytes;
use http::{Response, StatusCode};
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_records::maintenance;
use pd_records::maintenance::{MaintenanceError, MaintenanceTask};
use serde::Serialize;

use crate::HttpResult;
use crate::codec::json;
use crate::codec::path::Path;
use crate::routing::{Route, Session, not_written};

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v2/maintenance", Read, Leader, list),
        Route::get("/pd/api/v2/maintenance/{task_type}", Read, Leader, of_type),
        Route::put("/pd/api/v2/maintenance/{task_type}/{task_id}", Operate, Leader, start),
        Route::delete("/pd/api/v2/maintenance/{task_type}/{task_id}", Operate, Leader, end),
    ]
}

#[derive(Serialize)]
struct Conflict {
    error: &'static str,
    existing_task: MaintenanceTask,
}

async fn list(session: Session) -> HttpResult {
    Ok(json::v2_style(StatusCode::OK, &[running(&session).await?]))
}

async fn of_type(session: Session, Path(kind): Path<String>) -> HttpResult {
    let task = running(&session).await?;
    if task.kind == kind { Ok(json::v2_style(StatusCode::OK, &task)) } else { Err(no_task()) }
}

/// The body is the description of the task, as plain text or as a JSON string.
async fn start(session: Session, Path((kind, id)): Path<(String, String)>, body: Bytes) -> HttpResult {
    let description = serde_json::from_slice(&body).or_else(|_| String::from_utf8(body.to_vec()));
    let description =
        description.map_err(|_| json::v2_style(StatusCode::BAD_REQUEST, &"the description is not UTF-8"))?;
    let done = format!("Maintenance task {kind}/{id} started.");
    let task = MaintenanceTask { kind, id, start_timestamp: session.now_s(), description };
    respond(&session, maintenance::start(&session.writer, &session.keys, &task).await, &done).await
}

async fn end(session: Session, Path((kind, id)): Path<(String, String)>) -> HttpResult {
    let ended = maintenance::end(&session.writer, &session.keys, &kind, &id).await;
    respond(&session, ended, &format!("Maintenance task {kind}/{id} ended.")).await
}

async fn respond(session: &Session, result: Result<(), MaintenanceError>, done: &str) -> HttpResult {
    match result {
        Ok(()) => Ok(json::v2_style(StatusCode::OK, &done)),
        Err(MaintenanceError::Invalid(text)) => Err(json::v2_style(StatusCode::BAD_REQUEST, &text)),
        Err(MaintenanceError::Write(error)) => Err(not_written(&error, &error.to_string())),
        Err(MaintenanceError::Conflict) => {
            let conflict = Conflict {
                error: "another maintenance task is running",
                existing_task: running(session).await?,
            };
            Err(json::v2_style(StatusCode::CONFLICT, &conflict))
        }
    }
}

async fn running(session: &Session) -> Result<MaintenanceTask, Response<Body>> {
    maintenance::running(session.kv(), &session.keys).await.map_err(json::failed)?.ok_or_else(no_task)
}

fn no_task() -> Response<Body> {
    json::v2_style(StatusCode::NOT_FOUND, &"No maintenance task is running")
}
