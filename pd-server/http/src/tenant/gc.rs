//! Safe points of garbage collection.

use http::StatusCode;
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_records::gc::{BarrierScope, GcCaller, GcError, GcScope, ServiceSafePoint};
use pd_records::keyspaces::KeyspaceError;
use serde::Serialize;

use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::{json, query};
use crate::routing::{Route, Session, not_written};

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/gc/safepoint", Read, Leader, safe_points).label("GetGCSafePoint"),
        Route::delete("/pd/api/v1/gc/safepoint/{service_id}", Operate, Leader, remove).label("DeleteGCSafePoint"),
        Route::get("/pd/api/v2/gc/safepoint/{keyspace_id}", Read, Leader, of_keyspace),
    ]
}

#[derive(Serialize)]
struct SafePointList {
    /// The smallest first.
    service_gc_safe_points: Vec<ServiceSafePoint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    min_service_gc_safe_point: Option<u64>,
    gc_safe_point: u64,
}

/// All barriers as service safe points, and the transaction safe point as that of the garbage collector.
async fn safe_points(session: Session) -> HttpResult {
    session.bootstrapped()?;
    let leader = session.gc_leader();
    let scope = GcScope::Unified;
    let state = session.safe_points().state(&session.keys, scope).await.map_err(json::failed)?;
    let mut barriers = state.barriers.clone();
    barriers.push(state.worker());
    barriers.sort_by_key(|barrier| barrier.ts);
    let smallest = barriers.iter().find(|barrier| !barrier.has_expired(leader.now_s));
    Ok(json::ok(&SafePointList {
        min_service_gc_safe_point: smallest
            .map(|barrier| barrier.ts.max(state.recovery_floor))
            .filter(|ts| *ts > 0),
        service_gc_safe_points: barriers.iter().map(|barrier| ServiceSafePoint::of(barrier, scope)).collect(),
        gc_safe_point: state.gc_safe_point,
    }))
}

/// Removes the safe point of a service, if it has one.
async fn remove(session: Session, Path(service_id): Path<String>) -> HttpResult {
    session.bootstrapped()?;
    let leader = session.gc_leader();
    let scope = BarrierScope::One(GcScope::Unified);
    let removed = session.safe_points().delete_barrier(leader, scope, &service_id).await;
    removed.map_err(|error| match &error {
        GcError::State(state) => not_written(state, &error.to_string()),
        GcError::ReservedId => json::bad_request(error.to_string()),
        error => json::failed(error),
    })?;
    Ok(json::ok(&"Delete service GC safepoint successfully."))
}

#[derive(Serialize)]
struct KeyspaceSafePointView {
    keyspace_id: u32,
    safe_point: u64,
}

async fn of_keyspace(session: Session, Path(id): Path<String>) -> HttpResult {
    let Some(keyspace_id) = query::id(&id).ok().and_then(|id| u32::try_from(id).ok()) else {
        return Err(json::v2_style(StatusCode::BAD_REQUEST, &format!("invalid keyspace ID: {id}")));
    };
    session.bootstrapped()?;
    let failed = |error: GcError| {
        let status = match error {
            GcError::Keyspace(KeyspaceError::NotFound) => StatusCode::NOT_FOUND,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        json::v2_style(status, &error.to_string())
    };
    let safe_points = session.safe_points();
    let scope = safe_points.scope(&session.keys, keyspace_id, GcCaller::Service).await.map_err(failed)?;
    let safe_point = safe_points.gc_safe_point(&session.keys, scope).await.map_err(failed)?;
    Ok(json::v2_style(StatusCode::OK, &KeyspaceSafePointView { keyspace_id, safe_point }))
}
