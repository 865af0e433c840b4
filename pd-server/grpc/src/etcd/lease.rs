//! `etcdserverpb.Lease`: leases that clients keep alive. Only the leader answers.

use std::sync::Arc;

use pd_cluster::LeaderSession;
use pd_member::rpcs;
use pd_records::access::KeyAccess;
use proto::etcdserverpb::lease_server::Lease;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::{errors, header_of};
use crate::access::check_lease;
use crate::confirmed_sessions::ConfirmedSessions;

pub struct LeaseService(pub ConfirmedSessions);

rpcs! { impl Lease for LeaseService;
    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let asked = request.into_inner();
        let grant = |session: Arc<LeaderSession>| async move {
            let granted = session.etcd.grant(asked.id, asked.ttl).await.map_err(errors::of_lease)?;
            let header = Some(header_of(&session, session.kv().revision()));
            let (id, ttl) = (granted.id, granted.ttl_s);
            Ok(Response::new(LeaseGrantResponse { header, id, ttl, error: String::new() }))
        };
        self.0.answer(grant).await
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let id = request.into_inner().id;
        let revoke = |session: Arc<LeaderSession>| async move {
            check_lease(&session.etcd.attached(id), KeyAccess::Write)?;
            let revision = session.etcd.revoke(id).await.map_err(errors::of_lease)?;
            Ok(Response::new(LeaseRevokeResponse { header: Some(header_of(&session, revision)) }))
        };
        self.0.answer(revoke).await
    }

    /// Renews a lease for each message. The time to live in the answer is 0 if the lease does not exist.
    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<BoxStream<LeaseKeepAliveResponse>>, Status> {
        let renew = |session: Arc<LeaderSession>, asked: LeaseKeepAliveRequest| async move {
            let header = Some(header_of(&session, session.kv().revision()));
            let ttl = session.etcd.keep_alive(asked.id).unwrap_or_default();
            Ok(LeaseKeepAliveResponse { header, id: asked.id, ttl })
        };
        self.0.answer_each(request.into_inner(), renew).await
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let asked = request.into_inner();
        let look = |session: Arc<LeaderSession>| async move {
            let header = Some(header_of(&session, session.kv().revision()));
            let keys = if asked.keys { session.etcd.attached(asked.id) } else { Vec::new() };
            check_lease(&keys, KeyAccess::Read)?;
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
        self.0.answer(look).await
    }

    async fn lease_leases(
        &self,
        _: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let list = |session: Arc<LeaderSession>| async move {
            let header = Some(header_of(&session, session.kv().revision()));
            let leases = session.etcd.leases().into_iter().map(|id| LeaseStatus { id }).collect();
            Ok(Response::new(LeaseLeasesResponse { header, leases }))
        };
        self.0.answer(list).await
    }
}
