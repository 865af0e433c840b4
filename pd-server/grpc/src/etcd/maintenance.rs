//! `etcdserverpb.Maintenance`: the state of the member that is asked, snapshots of it, and transfers of the leadership.

use std::sync::Arc;

use pd_kv::PD_GROUP;
use pd_kv::state::{Revision, StateHash};
use pd_member::leadership::TransferError;
use pd_member::rpcs;
use pd_member::{MemberId, Membership};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::maintenance_server::Maintenance;
use proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    HashKvRequest, HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse,
    SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::range::signed;
use super::snapshot::SnapshotStream;
use super::{LocalState, errors, header};
use crate::ranges::{self, Ranges};

/// The version of etcd whose API this member offers.
const ETCD_VERSION: &str = "3.5.0";

pub struct MaintenanceService {
    pub local: Arc<LocalState>,
    pub raft: raft_core::Handle,
    pub membership: Membership,
    pub ranges: Ranges,
}

impl MaintenanceService {
    async fn state_hash(&self, revision: Option<Revision>) -> Result<StateHash, Status> {
        self.ranges.long_read(move |kv| kv.hash(revision)).await.map_err(errors::of_state)
    }
}

rpcs! { impl Maintenance for MaintenanceService;
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let local = &self.local;
        let not_started = || Status::unavailable("etcdserver: server stopped");
        let raft = self.raft.status(PD_GROUP).ok_or_else(not_started)?.borrow().clone();
        let bytes = local.kv.off_thread(|kv| kv.bytes_on_disk()).await;
        let bytes = bytes.map_err(|error| Status::unknown(error.to_string()))?;
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let errors = if raft.leader == 0 { vec![errors::NO_LEADER.to_owned()] } else { Vec::new() };
        Ok(Response::new(StatusResponse {
            header: Some(header(local, local.kv.revision())),
            version: ETCD_VERSION.to_owned(),
            db_size: bytes,
            // The size of free pages is not known, so this includes them.
            db_size_in_use: bytes,
            leader: raft.leader,
            raft_index: raft.committed,
            raft_term: raft.term,
            raft_applied_index: raft.applied,
            errors,
            is_learner: raft.conf_state.learners.contains(&raft.id),
            ..StatusResponse::default()
        }))
    }

    /// Shows whether this member's disk is full. The alarm follows the disk, so nobody can change it.
    async fn alarm(&self, request: Request<AlarmRequest>) -> Result<Response<AlarmResponse>, Status> {
        let local = &self.local;
        if request.into_inner().action() != AlarmAction::Get {
            let text = "an alarm cannot be set or cleared: it ends when the member's disk has space again";
            return Err(Status::failed_precondition(text));
        }
        let own = AlarmMember { member_id: local.members.own().id.0, alarm: AlarmType::Nospace.into() };
        let alarms = if self.raft.disk_full() { vec![own] } else { Vec::new() };
        Ok(Response::new(AlarmResponse { header: Some(header(local, local.kv.revision())), alarms }))
    }

    /// Does nothing, because the state uses the space of removed data again.
    async fn defragment(
        &self,
        _: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        let local = &self.local;
        Ok(Response::new(DefragmentResponse { header: Some(header(local, local.kv.revision())) }))
    }

    async fn hash(&self, _: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let found = self.state_hash(None).await?;
        let header = Some(header(&self.local, found.revision));
        Ok(Response::new(HashResponse { header, hash: found.hash }))
    }

    /// Members with the same history give the same answer for a revision.
    async fn hash_kv(&self, request: Request<HashKvRequest>) -> Result<Response<HashKvResponse>, Status> {
        let found = self.state_hash(ranges::revision(request.into_inner().revision)).await?;
        Ok(Response::new(HashKvResponse {
            header: Some(header(&self.local, self.local.kv.revision())),
            hash: found.hash,
            compact_revision: signed(found.compacted.0),
            hash_revision: signed(found.revision.0),
        }))
    }

    async fn snapshot(
        &self,
        _: Request<SnapshotRequest>,
    ) -> Result<Response<BoxStream<SnapshotResponse>>, Status> {
        let stream = SnapshotStream::begin(&self.local, self.ranges.clone())?;
        Ok(Response::new(Box::pin(futures::stream::try_unfold(stream, SnapshotStream::next))))
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let (local, to) = (&self.local, MemberId(request.into_inner().target_id));
        if !local.leadership.state().leading {
            return Err(Status::failed_precondition("etcdserver: not leader"));
        }
        if local.members.get(to).is_none() {
            return Err(Status::failed_precondition("etcdserver: bad leader transferee"));
        }
        if to != local.members.own().id {
            self.membership.transfer(Some(to)).await.map_err(|error| match error {
                TransferError::NotLeader(lost) => errors::leader_changed(lost),
                TransferError::NoTransferee | TransferError::NotTaken(_) => {
                    Status::unavailable(format!("etcdserver: {error}"))
                }
            })?;
        }
        Ok(Response::new(MoveLeaderResponse { header: Some(header(local, local.kv.revision())) }))
    }
}
