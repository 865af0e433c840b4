//! The log level of this process, numbers that tools raise when they restore a backup, and the undo of a
//! wrong heartbeat.

use bytes::Bytes;
use http::StatusCode;
use pd_front::Need::{Admin, Operate};
use pd_front::Responder::{Leader, Local};
use pd_process::logging;
use pd_records::config::LogLevel;
use pd_records::ids::IdError;
use pd_records::markers::Marker;
use pd_records::tso::{ResetError, Timestamp, TimestampReset};
use scheduler::RegionId;
use serde_json::{Map, Value};
use tracing::info;

use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::{json, json_body, query};
use crate::routing::{Route, Session, not_leader, not_written};

pub fn routes() -> Vec<Route> {
    vec![
        Route::post("/pd/api/v1/admin/log", Operate, Local, set_log_level).label("SetLogLevel"),
        Route::post("/pd/api/v1/admin/reset-ts", Admin, Leader, reset_ts).label("ResetTS"),
        Route::post("/pd/api/v1/admin/base-alloc-id", Admin, Leader, raise_ids).label("recoverAllocID"),
        Route::delete("/pd/api/v1/admin/cache/region/{id}", Operate, Leader, doubt_region)
            .label("DeleteRegionCache"),
    ]
}

/// Changes the log level of this process immediately. Each member has its own level.
async fn set_log_level(body: Bytes) -> HttpResult {
    let name: String = json_body::parse(&body).map_err(|malformed| json::bad_request(&malformed.text))?;
    let Some(level) = LogLevel::parse(&name) else {
        return Err(json::bad_request(format!("log level {name} is illegal")));
    };
    logging::set_level(level);
    info!(level = name, "log level changed");
    Ok(json::ok(&"The log level is updated."))
}

/// Undoes a heartbeat whose epoch or term was too high. Unlike in tikv/pd, clients keep their route until a
/// store replaces it.
async fn doubt_region(session: Session, Path(region): Path<String>) -> HttpResult {
    let region = query::id(&region).map(RegionId).map_err(json::bad_request)?;
    session
        .bootstrapped()?
        .plan(move |planner, _| planner.doubt_region(region))
        .await
        .map_err(|_| not_leader())?;
    Ok(json::ok(&"The region is removed from server cache."))
}

/// Moves timestamps forward. A tool that restores a backup does this, so that new timestamps are above the
/// restored ones.
async fn reset_ts(session: Session, body: Bytes) -> HttpResult {
    let input: Map<String, Value> = json_body::parse(&body).map_err(json::bad_body)?;
    let ts = json_body::field(&input, "tso").and_then(Value::as_str).and_then(|ts| query::id(ts).ok());
    let ts = ts.ok_or_else(|| json::bad_request("invalid tso value"))?;
    let forced = json_body::field(&input, "force-use-larger").map_or(Some(false), Value::as_bool);
    let forced = forced.ok_or_else(|| json::bad_request("invalid force-use-larger value"))?;
    let gap_max = session.replicated_config().now().pd_server.max_gap_reset_ts.0;
    let reset = TimestampReset { target: Timestamp::of_composed(ts), gap_max, forced };
    match session.tso().reset(&session.writer, &session.keys, reset).await {
        Ok(()) => Ok(json::ok(&"Reset ts successfully.")),
        Err(ResetError::Kv(error)) => Err(not_written(&error, &error.to_string())),
        Err(ResetError::Tso(error)) => Err(json::error(StatusCode::SERVICE_UNAVAILABLE, &error.to_string())),
        Err(rejected) => Err(json::error(StatusCode::FORBIDDEN, &rejected.to_string())),
    }
}

/// Raises the last ID for a tool that restores a backup with the IDs of its stores and Regions. All later IDs
/// are above it.
async fn raise_ids(session: Session, body: Bytes) -> HttpResult {
    let input: Map<String, Value> = json_body::parse(&body).map_err(json::bad_body)?;
    let Some(text) = json_body::field(&input, "id").and_then(Value::as_str).filter(|text| !text.is_empty())
    else {
        return Err(json::bad_request(
            "invalid id value: id must be a number as text, such as {\"id\": \"1000\"}",
        ));
    };
    let id =
        query::id(text).map_err(|_| json::bad_request(format!("id: {text:?} is not a number of 64 bits")))?;
    if !Marker::SnapshotRecovering.is_set(session.kv(), &session.keys).await.map_err(json::failed)? {
        let text = "can only recover alloc id when recovering mark marked";
        return Err(json::error(StatusCode::FORBIDDEN, text));
    }
    match session.skip_ids(id).await {
        Ok(()) => Ok(json::text("")),
        Err(IdError::Reserve(error)) => Err(not_written(&error, &error.to_string())),
        Err(rejected @ (IdError::NotAbove { .. } | IdError::TooHigh(_))) => {
            Err(json::bad_request(rejected.to_string()))
        }
        Err(error @ (IdError::Exhausted(_) | IdError::Broken(_) | IdError::Contended)) => {
            Err(json::failed(error))
        }
    }
}
