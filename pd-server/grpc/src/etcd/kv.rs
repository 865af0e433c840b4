//! `etcdserverpb.KV`: reads, writes and transactions. Only the leader answers, except for `Range`.

use std::sync::Arc;
use std::time::Duration;

use pd_cluster::LeaderSession;
use pd_kv::etcd::{Transaction, TransactionResult};
use pd_kv::state::{self, KvError, OpResult, Revision, TXN_BYTES_MAX};
use pd_limits::AnswerMemory;
use pd_member::rpcs;
use prost::Message;
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, ResponseHeader, TxnRequest, TxnResponse,
};
use tokio::time::sleep;
use tonic::{Request, Response, Status};

use super::follower_reads::{FollowerReads, ReadRevision};
use super::{LocalState, errors, header_of, lost_group, own_numbers, range, txn};
use crate::access;
use crate::confirmed_sessions::ConfirmedSessions;
use crate::ranges::{self, Ranges};

/// Interval at which a client's compaction is checked that waits until the old versions are removed.
const COMPACTION_PAUSE: Duration = Duration::from_millis(50);

pub struct KvService {
    pub local: Arc<LocalState>,
    pub sessions: ConfirmedSessions,
    pub ranges: Ranges,
    pub follower_reads: FollowerReads,
}

impl KvService {
    /// Reads what this member has applied.
    async fn read_applied(&self, asked: RangeRequest) -> Result<Response<RangeResponse>, Status> {
        range::wait_for_revision(&self.local, &asked).await;
        range::read(&self.local, &self.ranges, asked, None).await
    }

    /// Gives the answer that the leader would have given when `newest` was its newest revision.
    async fn read_as_follower(
        &self,
        asked: RangeRequest,
        mut newest: Revision,
    ) -> Result<Response<RangeResponse>, Status> {
        if ranges::revision(asked.revision).is_some_and(|revision| revision > newest) {
            range::wait_for_revision(&self.local, &asked).await;
            newest = self.follower_reads.ask().await.map_err(errors::leader_changed)?;
        }
        loop {
            let answer = range::read(&self.local, &self.ranges, asked.clone(), Some(newest)).await;
            if answer.is_ok() || self.local.kv.compacted() <= newest {
                return answer;
            }
            // A compaction has overtaken the read.
            newest = self.follower_reads.ask().await.map_err(errors::leader_changed)?;
        }
    }

    /// Executes a transaction as leader, and turns its result into the answer. Its request has `bytes` bytes.
    async fn execute<A: Message>(
        &self,
        txn: Transaction,
        bytes: usize,
        answer: impl FnOnce(TransactionResult, Option<ResponseHeader>) -> A + Send,
    ) -> Result<Response<A>, Status> {
        if bytes > TXN_BYTES_MAX {
            return Err(errors::too_large());
        }
        // Only a valid transaction has a limited number of ranges.
        txn.check().map_err(errors::of_txn)?;
        access::check_txn(&txn)?;
        let execute = |session: Arc<LeaderSession>| async move {
            // The memory is reserved before anything is written. Otherwise an applied write could be reported as refused.
            let returned = txn.returned();
            let memory = match returned.is_empty() {
                true => None,
                false => Some(self.ranges.reserve(returned).await.map_err(errors::of_read)?),
            };
            let by_tool = match own_numbers::raise(&session, &txn).await {
                None => lost_group::take_id(&session, &txn).await,
                raised => raised,
            };
            let result = match by_tool {
                Some(done) => done?,
                None => session.etcd.txn(txn).await.map_err(errors::of_txn)?,
            };
            let header = Some(header_of(&session, result.revision));
            let mut response = Response::new(answer(result, header));
            if let Some(memory) = memory {
                let memory = memory.shrink_to(response.get_ref().encoded_len());
                response.extensions_mut().insert(AnswerMemory::from(memory));
            }
            Ok(response)
        };
        self.sessions.answer(execute).await
    }
}

rpcs! { impl Kv for KvService;
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let of_leader = request.extensions().get::<ReadRevision>().copied();
        let asked = request.into_inner();
        if let Some(ReadRevision(newest)) = of_leader {
            return self.read_as_follower(asked, newest).await;
        }
        if asked.serializable {
            // A serializable read may be outdated, so it needs no leader.
            return self.read_applied(asked).await;
        }
        let read = |session: Arc<LeaderSession>| async move {
            let read = session.during(self.read_applied(asked)).await;
            read.map_err(errors::leader_changed)?
        };
        self.sessions.answer(read).await
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let asked = request.into_inner();
        let put = Transaction::of(vec![txn::put(&asked)?]);
        let answer = |mut result: TransactionResult, header| {
            let previous = match result.take_last() {
                Some(OpResult::Put { previous }) => previous,
                Some(OpResult::Delete { .. } | OpResult::Range(_)) | None => None,
            };
            txn::put_response(previous, header)
        };
        self.execute(put, asked.encoded_len(), answer).await
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let asked = request.into_inner();
        let delete = Transaction::of(vec![txn::delete(&asked)?]);
        let answer = |mut result: TransactionResult, header| {
            let (deleted, previous) = match result.take_last() {
                Some(OpResult::Delete { deleted, previous }) => (deleted, previous),
                Some(OpResult::Put { .. } | OpResult::Range(_)) | None => (0, Vec::new()),
            };
            txn::delete_response(deleted, previous, header)
        };
        self.execute(delete, asked.encoded_len(), answer).await
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let asked = request.into_inner();
        let answer = |result, header| TxnResponse { header, ..txn::txn_response(&asked, result) };
        self.execute(txn::transaction(&asked)?, asked.encoded_len(), answer).await
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        self.sessions.answer(|session| compact(session, request.into_inner())).await
    }
}

async fn compact(
    session: Arc<LeaderSession>,
    asked: CompactionRequest,
) -> Result<Response<CompactionResponse>, Status> {
    let kv = session.kv();
    let revision = Revision(u64::try_from(asked.revision).unwrap_or_default());
    let (compacted, newest) = (kv.compacted(), kv.revision());
    if revision <= compacted {
        return Err(errors::of_state(KvError::Compacted { asked: revision, compacted }));
    }
    if revision > newest {
        return Err(errors::of_state(KvError::Future { asked: revision, newest }));
    }
    kv.compact(session.term, revision).await.map_err(errors::of_state)?;
    if asked.physical {
        session.during(removed(kv)).await.map_err(errors::leader_changed)??;
    }
    Ok(Response::new(CompactionResponse { header: Some(header_of(&session, kv.revision())) }))
}

/// Waits until this member has removed the versions that a compaction has made unreadable.
async fn removed(kv: &state::Kv) -> Result<(), Status> {
    while !kv.off_thread(|kv| kv.is_swept()).await.map_err(errors::of_state)? {
        sleep(COMPACTION_PAUSE).await;
    }
    Ok(())
}
