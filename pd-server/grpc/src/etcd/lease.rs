//! `etcdserverpb.Lease`: leases that clients keep alive.

use std::sync::Arc;

use pd_cluster::LeaderSession;
use pd_records::access::KeyAccess;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use proto::methods::lease as method;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Streaming};

use super::{errors, header_of, newest_header, policy};
use crate::dispatch::access::check_lease;
use crate::dispatch::call::Call;
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{KeyChanges, Keys, Leader, Never, Normal, Writes};

pub fn register(rpcs: &mut Rpcs) {
    rpcs.unary(method::LeaseGrant, policy(Writes, Leader, KeyChanges, Normal), lease_grant);
    rpcs.unary(method::LeaseRevoke, policy(Writes, Leader, KeyChanges, Normal), lease_revoke);
    rpcs.bidi_stream(method::LeaseKeepAlive, policy(Writes, Leader, Never, Normal), lease_keep_alive);
    rpcs.unary(method::LeaseTimeToLive, policy(Keys, Leader, KeyChanges, Normal), lease_time_to_live);
    rpcs.unary(method::LeaseLeases, policy(Keys, Leader, KeyChanges, Normal), lease_leases);
}

async fn lease_grant(call: Call, request: Request<LeaseGrantRequest>) -> RpcResult<LeaseGrantResponse> {
    let asked = request.into_inner();
    let grant = |session: Arc<LeaderSession>| async move {
        let granted = session.etcd.grant(asked.id, asked.ttl).await.map_err(errors::of_lease)?;
        let header = newest_header(&session);
        let (id, ttl) = (granted.id, granted.ttl_s);
        Ok(Response::new(LeaseGrantResponse { header, id, ttl, error: String::new() }))
    };
    call.etcd_leader().respond(grant).await
}

async fn lease_revoke(call: Call, request: Request<LeaseRevokeRequest>) -> RpcResult<LeaseRevokeResponse> {
    let (call, id) = (&call, request.into_inner().id);
    let revoke = |session: Arc<LeaderSession>| async move {
        check_lease(call, &session.etcd.attached(id), KeyAccess::Write)?;
        let revision = session.etcd.revoke(id).await.map_err(errors::of_lease)?;
        Ok(Response::new(LeaseRevokeResponse { header: header_of(&session, revision) }))
    };
    call.etcd_leader().respond(revoke).await
}

/// Renews a lease for each message. The time to live in the response is 0 if the lease does not exist.
async fn lease_keep_alive(
    call: Call,
    request: Request<Streaming<LeaseKeepAliveRequest>>,
) -> RpcResult<BoxStream<LeaseKeepAliveResponse>> {
    let renew = |session: Arc<LeaderSession>, asked: LeaseKeepAliveRequest| async move {
        let header = newest_header(&session);
        let ttl = session.etcd.keep_alive(asked.id).unwrap_or_default();
        Ok(LeaseKeepAliveResponse { header, id: asked.id, ttl })
    };
    call.etcd_leader().respond_to_each(request.into_inner(), renew).await
}

async fn lease_time_to_live(
    call: Call,
    request: Request<LeaseTimeToLiveRequest>,
) -> RpcResult<LeaseTimeToLiveResponse> {
    let (call, asked) = (&call, request.into_inner());
    let look = |session: Arc<LeaderSession>| async move {
        session.kv().catch_up().await.map_err(errors::of_state)?;
        let header = newest_header(&session);
        let keys = if asked.keys { session.etcd.attached(asked.id) } else { Vec::new() };
        check_lease(call, &keys, KeyAccess::Read)?;
        let lease = match session.etcd.remaining(asked.id) {
            Some(time) => LeaseTimeToLiveResponse {
                header,
                id: asked.id,
                ttl: time.remaining_s,
                granted_ttl: time.granted_s,
                keys,
            },
            None => LeaseTimeToLiveResponse { header, id: asked.id, ttl: -1, ..Default::default() },
        };
        Ok(Response::new(lease))
    };
    call.etcd_leader().respond(look).await
}

async fn lease_leases(call: Call, _: Request<LeaseLeasesRequest>) -> RpcResult<LeaseLeasesResponse> {
    let list = |session: Arc<LeaderSession>| async move {
        session.kv().catch_up().await.map_err(errors::of_state)?;
        let header = newest_header(&session);
        let leases = session.etcd.leases().into_iter().map(|id| LeaseStatus { id }).collect();
        Ok(Response::new(LeaseLeasesResponse { header, leases }))
    };
    call.etcd_leader().respond(list).await
}
