//! GC safe points, as all clients up to v8.5 use them. Stores poll them, and services and GC workers move
//! them.

use std::sync::Arc;

use bytes::Bytes;
use pd_cluster::{CallError, LeaderSession};
use pd_front::Policy;
use pd_records::gc::{BarrierRequest, GcError, GcScope};
use pd_records::tso::CapError;
use proto::methods::pd as method;
use proto::pdpb as wire;
use tonic::Status;

use super::tso::failure;
use crate::dispatch::header::{PdError, PdResult};
use crate::dispatch::rpcs::Rpcs;
use crate::dispatch::words::{KeyChanges, NamedLeader, Never, Normal, Operate, Read, Store};

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.on_leader(method::GetGCSafePoint, Policy::new(Read, NamedLeader, Never, Normal), get_gc_safe_point);
    rpcs.on_leader(method::UpdateGCSafePoint, Policy::new(Operate, NamedLeader, KeyChanges, Normal), update_gc_safe_point);
    rpcs.on_leader(method::UpdateServiceGCSafePoint, Policy::new(Operate, NamedLeader, KeyChanges, Normal), update_service_gc_safe_point);
    rpcs.on_leader(method::ReportMinResolvedTS, Policy::new(Store, NamedLeader, Never, Normal), report_min_resolved_ts);
}

/// The GC safe point, or 0 if it was never set.
async fn get_gc_safe_point(
    session: Arc<LeaderSession>,
    _: wire::GetGcSafePointRequest,
) -> PdResult<wire::GetGcSafePointResponse> {
    session.cluster()?;
    let safe_point = session.safe_points().gc_safe_point(&session.keys, GcScope::Unified).await?;
    Ok(wire::GetGcSafePointResponse { header: None, safe_point })
}

/// Moves the GC safe point forward and returns the new one.
async fn update_gc_safe_point(
    session: Arc<LeaderSession>,
    request: wire::UpdateGcSafePointRequest,
) -> PdResult<wire::UpdateGcSafePointResponse> {
    session.cluster()?;
    let leader = session.gc_leader();
    let new_safe_point = session.safe_points().collect(leader, GcScope::Unified, request.safe_point).await?;
    Ok(wire::UpdateGcSafePointResponse { header: None, new_safe_point })
}

/// Sets or removes the safe point of a service. Returns the service that has the smallest one.
async fn update_service_gc_safe_point(
    session: Arc<LeaderSession>,
    request: wire::UpdateServiceGcSafePointRequest,
) -> PdResult<wire::UpdateServiceGcSafePointResponse> {
    session.cluster()?;
    let request =
        BarrierRequest { id: service_id(request.service_id)?, ts: request.safe_point, ttl_s: request.ttl };
    let leader = session.gc_leader();
    let smallest = session.safe_points().update_service(leader, GcScope::Unified, &request).await?;
    Ok(wire::UpdateServiceGcSafePointResponse {
        header: None,
        ttl: smallest.ttl_s(leader.ttl_start_s),
        service_id: smallest.service_id.into(),
        min_safe_point: smallest.safe_point,
    })
}

pub fn service_id(name: Bytes) -> PdResult<String> {
    let name = String::from_utf8(name.into());
    name.map_err(|_| Status::invalid_argument("service_id is not UTF-8").into())
}

impl From<GcError> for PdError {
    fn from(error: GcError) -> Self {
        match error {
            GcError::State(error) => error.into(),
            GcError::Cap(CapError::Tso(error)) => Self::Status(failure(&error)),
            GcError::Contended => Self::Status(Status::unavailable(error.to_string())),
            error => Self::Status(Status::unknown(error.to_string())),
        }
    }
}

/// Saves a store's smallest resolved timestamp. An unknown store gets a gRPC status as error.
async fn report_min_resolved_ts(
    session: Arc<LeaderSession>,
    request: wire::ReportMinResolvedTsRequest,
) -> PdResult<wire::ReportMinResolvedTsResponse> {
    let cluster = session.cluster()?;
    let ts = session.tso().cap_at_now(request.min_resolved_ts).await.map_err(GcError::Cap)?;
    let reported = cluster.report_min_resolved_ts(request.store_id, ts).await;
    reported.map_err(|error| match error {
        CallError::Store(refusal) => PdError::Status(Status::unknown(refusal.to_string())),
        other => other.into(),
    })?;
    Ok(wire::ReportMinResolvedTsResponse::default())
}
