//! Safe points of garbage collection.

use axum::body::Body;
use http::{Response, StatusCode};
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
        Route::delete("/pd/api/v2/gc/safepoint/{keyspace_id}/{service_id}", Operate, Leader, remove_in_keyspace),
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

/// Removes the safe point and the global barrier of a service. Barriers in keyspaces stay, because the services
/// of different tenants can have the same name.
async fn remove(session: Session, Path(service_id): Path<String>) -> HttpResult {
    session.bootstrapped()?;
    remove_from(&session, &[BarrierScope::One(GcScope::Unified), BarrierScope::All], &service_id).await
}

/// This has a route of its own, because an older version would ignore a parameter and delete another barrier.
async fn remove_in_keyspace(session: Session, Path((id, service_id)): Path<(String, String)>) -> HttpResult {
    let Some(keyspace_id) = query::id(&id).ok().and_then(|id| u32::try_from(id).ok()) else {
        return Err(json::bad_request(format!("invalid keyspace ID: {id}")));
    };
    session.bootstrapped()?;
    let scope = session.safe_points().scope(&session.keys, keyspace_id, GcCaller::Collector).await;
    remove_from(&session, &[BarrierScope::One(scope.map_err(|error| not_removed(&error))?)], &service_id)
        .await
}

/// As in tikv/pd, this also succeeds for a service that has no barrier anywhere.
async fn remove_from(session: &Session, scopes: &[BarrierScope], service_id: &str) -> HttpResult {
    let (safe_points, mut is_removed) = (session.safe_points(), false);
    for scope in scopes {
        let removed = safe_points.delete_barrier(session.gc_leader(), *scope, service_id).await;
        is_removed |= removed.map_err(|error| not_removed(&error))?.is_some();
    }
    if !is_removed
        && let Some(scope) =
            safe_points.find_barrier(&session.keys, service_id).await.map_err(json::failed)?
    {
        let place = match scope {
            BarrierScope::One(GcScope::Keyspace(id)) => {
                format!("in keyspace {id}; to delete that, use --keyspace-id {id}")
            }
            BarrierScope::One(GcScope::Unified) | BarrierScope::All => {
                "outside this keyspace; to delete that, omit --keyspace-id".to_owned()
            }
        };
        let text = format!("nothing was deleted, but service {service_id} has a barrier {place}");
        return Err(json::error(StatusCode::CONFLICT, &text));
    }
    Ok(json::ok(&"Delete service GC safepoint successfully."))
}

fn not_removed(error: &GcError) -> Response<Body> {
    match error {
        GcError::State(state) => not_written(state, &error.to_string()),
        GcError::ReservedId | GcError::NotByItself { .. } | GcError::Keyspace(KeyspaceError::NotFound) => {
            json::bad_request(error.to_string())
        }
        error => json::failed(error),
    }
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
