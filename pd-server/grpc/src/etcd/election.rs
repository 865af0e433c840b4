//! `v3lockpb.Lock` and `v3electionpb.Election`. Both put their clients into a [`Queue`], whose head holds the
//! lock or is elected for as long as its lease lasts.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream;
use pd_cluster::LeaderSession;
use pd_kv::etcd::{Operation, Queue, QueueEntry, Transaction};
use pd_kv::state::{KeyRange, Revision};
use proto::methods::{election as method, lock as lock_method};
use proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::{errors, header_of, newest_header, policy};
use crate::dispatch::access::{check_read, confirm_caller};
use crate::dispatch::call::Call;
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{KeyChanges, Leader, Never, Normal, Operate, Read};
use crate::ranges::signed;

pub fn register(rpcs: &mut Rpcs) {
    rpcs.unary(lock_method::Lock, policy(Operate, Leader, KeyChanges, Normal), lock);
    rpcs.unary(lock_method::Unlock, policy(Operate, Leader, KeyChanges, Normal), unlock);
    rpcs.unary(method::Campaign, policy(Operate, Leader, KeyChanges, Normal), campaign);
    rpcs.unary(method::Proclaim, policy(Operate, Leader, KeyChanges, Normal), proclaim);
    rpcs.unary(method::Leader, policy(Read, Leader, Never, Normal), leader);
    rpcs.server_stream(method::Observe, policy(Read, Leader, Never, Normal), observe);
    rpcs.unary(method::Resign, policy(Operate, Leader, KeyChanges, Normal), resign);
}

async fn lock(call: Call, request: Request<LockRequest>) -> RpcResult<LockResponse> {
    let (call, request) = (&call, request.into_inner());
    let lock = |session: Arc<LeaderSession>| async move {
        let entry = reach_head(call, &session, &request.name, request.lease, Bytes::new()).await?;
        Ok(Response::new(LockResponse { header: newest_header(&session), key: entry.key }))
    };
    call.etcd_leader().respond(lock).await
}

async fn unlock(call: Call, request: Request<UnlockRequest>) -> RpcResult<UnlockResponse> {
    let key = request.into_inner().key;
    if key.is_empty() {
        return Err(errors::empty_key());
    }
    let delete = Operation::Delete { range: KeyRange::single(key), prev_kv: false };
    let unlock = |session: Arc<LeaderSession>| async move {
        let done = session.etcd.txn(Transaction::of(vec![delete])).await.map_err(errors::of_txn)?;
        Ok(Response::new(UnlockResponse { header: header_of(&session, done.revision) }))
    };
    call.etcd_leader().respond(unlock).await
}

/// Returns once the client is elected.
async fn campaign(call: Call, request: Request<CampaignRequest>) -> RpcResult<CampaignResponse> {
    let (call, CampaignRequest { name, lease, value }) = (&call, request.into_inner());
    let campaign = |session: Arc<LeaderSession>| async move {
        let QueueEntry { key, lease, revision } = reach_head(call, &session, &name, lease, value).await?;
        let leader = Some(LeaderKey { name, key, rev: signed(revision.0), lease });
        Ok(Response::new(CampaignResponse { header: newest_header(&session), leader }))
    };
    call.etcd_leader().respond(campaign).await
}

async fn proclaim(call: Call, request: Request<ProclaimRequest>) -> RpcResult<ProclaimResponse> {
    let request = request.into_inner();
    let entry = entry(request.leader)?;
    let proclaim = |session: Arc<LeaderSession>| async move {
        if !entry.rewrite(&session.etcd, request.value).await.map_err(errors::of_txn)? {
            return Err(Status::unknown("election: not leader"));
        }
        Ok(Response::new(ProclaimResponse { header: newest_header(&session) }))
    };
    call.etcd_leader().respond(proclaim).await
}

async fn leader(call: Call, request: Request<LeaderRequest>) -> RpcResult<LeaderResponse> {
    let queue = Queue::named(&request.into_inner().name);
    check_read(&call, &queue.keys())?;
    let leader = |session: Arc<LeaderSession>| async move {
        session.kv().catch_up().await.map_err(errors::of_state)?;
        let head = queue.head(session.kv()).await.map_err(errors::of_state)?;
        let head = head.ok_or_else(|| Status::unknown("election: no leader"))?;
        Ok(Response::new(LeaderResponse { header: newest_header(&session), kv: Some(head.into()) }))
    };
    call.etcd_leader().respond(leader).await
}

/// Sends the value of the elected client, and each later one, as long as this member leads.
async fn observe(call: Call, request: Request<LeaderRequest>) -> RpcResult<BoxStream<LeaderResponse>> {
    let queue = Queue::named(&request.into_inner().name);
    check_read(&call, &queue.keys())?;
    let session = call.etcd_leader().open_stream().await?;
    session.kv().catch_up().await.map_err(errors::of_state)?;
    let state = (queue.observe(session.kv().clone()), call, session);
    let responses = stream::try_unfold(state, |(mut observer, call, session)| async move {
        let next = async {
            let kv = observer.next().await.map_err(errors::of_state)?;
            confirm_caller(&call).await.map(|()| kv)
        };
        let kv = session.during(next).await.map_err(errors::leader_changed)??;
        let response = LeaderResponse { header: header_of(&session, kv.mod_revision), kv: Some(kv.into()) };
        Ok(Some((response, (observer, call, session))))
    });
    Ok(Response::new(Box::pin(responses)))
}

async fn resign(call: Call, request: Request<ResignRequest>) -> RpcResult<ResignResponse> {
    let entry = entry(request.into_inner().leader)?;
    let resign = |session: Arc<LeaderSession>| async move {
        entry.leave(&session.etcd).await.map_err(errors::of_txn)?;
        Ok(Response::new(ResignResponse { header: newest_header(&session) }))
    };
    call.etcd_leader().respond(resign).await
}

/// Joins a queue and waits until the client is at its head. The wait can outlast the client's permissions.
async fn reach_head(
    call: &Call,
    session: &LeaderSession,
    name: &[u8],
    lease: i64,
    value: Bytes,
) -> Result<QueueEntry, Status> {
    let waiter = Queue::named(name).join(&session.etcd, lease, value).await.map_err(errors::of_queue)?;
    session.during(waiter.wait()).await.map_err(errors::leader_changed)?.map_err(errors::of_state)?;
    confirm_caller(call).await?;
    waiter.acquire().await.map_err(errors::of_queue)
}

fn entry(leader: Option<LeaderKey>) -> Result<QueueEntry, Status> {
    let leader = leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))?;
    if leader.key.is_empty() {
        return Err(errors::empty_key());
    }
    let revision = Revision(u64::try_from(leader.rev).unwrap_or_default());
    Ok(QueueEntry { key: leader.key, lease: leader.lease, revision })
}
