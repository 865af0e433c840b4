//! `etcdserverpb.Maintenance`: the state of the member that is asked, snapshots of it, and transfers of the
//! leadership.

use futures::stream;
use pd_kv::PD_GROUP;
use pd_kv::state::{Revision, StateHash};
use pd_member::MemberId;
use pd_member::leadership::TransferError;
use pd_member::pd::Pd;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    HashKvRequest, HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse,
    SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
};
use proto::methods::maintenance as method;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::snapshot::SnapshotStream;
use super::{errors, header, policy};
use crate::dispatch::call::Call;
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{Admin, Always, Bulk, Changes, NamedLeader, Never, Normal, Operate, Read};
use crate::ranges::{self, signed};

/// The version of etcd whose API this member offers.
const ETCD_VERSION: &str = "3.5.0";
/// A leader applies nothing while it copies its state, and soon loses its lease. So it copies no more than
/// this, unless no other member can lead.
const LEADER_COPY_BYTES_MAX: u64 = 4 << 20;

pub fn register(rpcs: &mut Rpcs) {
    rpcs.unary(method::Status, policy(Read, NamedLeader, Never, Normal), status);
    rpcs.unary(method::Alarm, policy(Read, NamedLeader, Never, Normal), alarm);
    rpcs.unary(method::Defragment, policy(Operate, NamedLeader, Changes, Normal), defragment);
    rpcs.unary(method::Hash, policy(Read, NamedLeader, Never, Bulk), hash);
    rpcs.unary(method::HashKV, policy(Read, NamedLeader, Never, Bulk), hash_kv);
    rpcs.server_stream(method::Snapshot, policy(Admin, NamedLeader, Always, Bulk), snapshot);
    rpcs.unary(method::MoveLeader, policy(Operate, NamedLeader, Always, Normal), move_leader);
}

async fn status(call: Call, _: Request<StatusRequest>) -> RpcResult<StatusResponse> {
    let pd = call.pd();
    let raft = pd.raft.status(PD_GROUP).ok_or_else(errors::stopped)?.borrow().clone();
    let bytes = pd.kv.off_thread(|kv| kv.bytes_on_disk()).await;
    let bytes = bytes.map_err(|error| Status::unknown(error.to_string()))?;
    let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
    let mut errors = Vec::from_iter((raft.leader == 0).then(|| errors::NO_LEADER.to_owned()));
    errors.extend(lacks_space(pd).then(|| format!("memberID:{} alarm:NOSPACE ", raft.id)));
    Ok(Response::new(StatusResponse {
        header: Some(header(pd, pd.kv.revision())),
        version: ETCD_VERSION.to_owned(),
        db_size: bytes,
        db_size_in_use: signed(pd.kv.quota().used).min(bytes),
        leader: raft.leader,
        raft_index: raft.committed,
        raft_term: raft.term,
        raft_applied_index: pd.applied_index(&raft),
        errors,
        is_learner: raft.conf_state.learners.contains(&raft.id),
        ..StatusResponse::default()
    }))
}

fn lacks_space(pd: &Pd) -> bool {
    pd.raft.disk_full() || pd.kv.quota().is_exceeded()
}

/// The alarm follows its cause on this member, so disarming it only confirms that it has ended.
async fn alarm(call: Call, request: Request<AlarmRequest>) -> RpcResult<AlarmResponse> {
    let (pd, is_raised) = (call.pd(), lacks_space(call.pd()));
    let own = AlarmMember { member_id: pd.members.own().id.0, alarm: AlarmType::Nospace.into() };
    match request.into_inner().action() {
        AlarmAction::Activate => Err(Status::failed_precondition("an alarm cannot be set by hand")),
        AlarmAction::Deactivate if is_raised => {
            let cause = if pd.raft.disk_full() {
                "the member's disk is full"
            } else if pd.kv.off_thread(|kv| kv.is_swept()).await.map_err(errors::of_state)? {
                "the keys and their history exceed the quota; delete keys and compact first"
            } else {
                "the last compaction is still removing old versions; try again later"
            };
            Err(Status::failed_precondition(format!("the alarm stays, because {cause}")))
        }
        AlarmAction::Get | AlarmAction::Deactivate => {
            let alarms = Vec::from_iter(is_raised.then_some(own));
            Ok(Response::new(AlarmResponse { header: Some(header(pd, pd.kv.revision())), alarms }))
        }
    }
}

async fn defragment(call: Call, _: Request<DefragmentRequest>) -> RpcResult<DefragmentResponse> {
    let pd = call.pd();
    pd.leadership.wait_for_leader().await.ok_or_else(|| errors::no_leader(()))?;
    pd.kv.swept().await.map_err(errors::of_state)?;
    let copied = pd.kv.off_thread(|kv| kv.bytes_to_defragment()).await.map_err(errors::of_state)?;
    if copied.is_some_and(|bytes| bytes > LEADER_COPY_BYTES_MAX)
        && let Err(TransferError::NotTaken(reason)) = pd.membership.transfer(None).await
    {
        return Err(Status::failed_precondition(format!(
            "defragmenting the leader would stop timestamps, and no other member has taken over: {reason}"
        )));
    }
    if !pd.kv.defragment().await {
        return Err(Status::resource_exhausted(
            "cannot copy the keys and their history; check the member's free disk space and its log",
        ));
    }
    Ok(Response::new(DefragmentResponse { header: Some(header(pd, pd.kv.revision())) }))
}

async fn hash(call: Call, _: Request<HashRequest>) -> RpcResult<HashResponse> {
    let found = state_hash(&call, None).await?;
    let header = Some(header(call.pd(), found.revision));
    Ok(Response::new(HashResponse { header, hash: found.hash }))
}

/// Members with the same history return the same hash for a revision.
async fn hash_kv(call: Call, request: Request<HashKvRequest>) -> RpcResult<HashKvResponse> {
    let found = state_hash(&call, ranges::revision(request.into_inner().revision)).await?;
    Ok(Response::new(HashKvResponse {
        header: Some(header(call.pd(), call.pd().kv.revision())),
        hash: found.hash,
        compact_revision: signed(found.compacted.0),
        hash_revision: signed(found.revision.0),
    }))
}

async fn snapshot(call: Call, _: Request<SnapshotRequest>) -> RpcResult<BoxStream<SnapshotResponse>> {
    let snapshot = SnapshotStream::begin(call)?;
    Ok(Response::new(Box::pin(stream::try_unfold(snapshot, SnapshotStream::next))))
}

async fn move_leader(call: Call, request: Request<MoveLeaderRequest>) -> RpcResult<MoveLeaderResponse> {
    let (pd, to) = (call.pd(), MemberId(request.into_inner().target_id));
    if !pd.leadership.state().leading {
        return Err(Status::failed_precondition("etcdserver: not leader"));
    }
    if pd.members.get(to).is_none() {
        return Err(Status::failed_precondition("etcdserver: bad leader transferee"));
    }
    if to != pd.members.own().id {
        pd.membership.transfer(Some(to)).await.map_err(|error| match error {
            TransferError::NotLeader(lost) => errors::leader_changed(lost),
            TransferError::NoTransferee | TransferError::NotTaken(_) => {
                Status::unavailable(format!("etcdserver: {error}"))
            }
        })?;
    }
    Ok(Response::new(MoveLeaderResponse { header: Some(header(pd, pd.kv.revision())) }))
}

async fn state_hash(call: &Call, revision: Option<Revision>) -> Result<StateHash, Status> {
    ranges::bulk_read(call, move |kv| kv.hash(revision)).await.map_err(errors::of_state)
}
