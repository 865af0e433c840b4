//! `etcdserverpb.KV`: reads, writes and transactions.

use std::sync::Arc;

use bytes::Bytes;
use pd_cluster::LeaderSession;
use pd_kv::etcd::{Transaction, TransactionResult};
use pd_kv::state::{KvError, OpResult, Revision, TXN_BYTES_MAX};
use prost::Message;
use proto::etcdserverpb::request_op::Request as Operation;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
};
use proto::methods::kv as method;
use tonic::{Request, Response};

use super::follower_reads::ReadRevision;
use super::{errors, header_of, newest_header, policy, range, txn};
use crate::dispatch::access::check_txn;
use crate::dispatch::call::Call;
use crate::dispatch::response_memory::holding;
use crate::dispatch::rpcs::{RpcResult, Rpcs, Special};
use crate::dispatch::words::{Admin, Always, KeyChanges, Keys, Leader, LeaderOrLocal, Never, Normal};
use crate::ranges;

/// Maximum number of operations of a small transaction in both branches. Each adds a few bytes to the
/// response.
const SMALL_TXN_OPERATIONS_MAX: usize = 64;
/// The name of the empty record that a compaction writes if it needs another revision.
const COMPACTION_RECORD: &str = "compaction";

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.unary(method::Range, policy(Keys, LeaderOrLocal, Never, Normal), range);
    rpcs.unary(method::Put, policy(Keys, Leader, KeyChanges, Normal), put).with(Special::SmallWrite(is_small_put));
    rpcs.unary(method::DeleteRange, policy(Keys, Leader, KeyChanges, Normal), delete_range).with(Special::SmallWrite(is_small_delete));
    rpcs.unary(method::Txn, policy(Keys, Leader, KeyChanges, Normal), txn).with(Special::SmallWrite(is_small_txn));
    rpcs.unary(method::Compact, policy(Admin, Leader, Always, Normal), compact);
}

async fn range(call: Call, request: Request<RangeRequest>) -> RpcResult<RangeResponse> {
    let of_leader = request.extensions().get::<ReadRevision>().copied();
    let (call, asked) = (&call, request.into_inner());
    if let Some(ReadRevision(newest)) = of_leader {
        return read_as_follower(call, asked, newest).await;
    }
    if asked.serializable {
        // A serializable read may be outdated, so it needs no leader.
        return read_applied(call, asked).await;
    }
    let read = |session: Arc<LeaderSession>| async move {
        session.kv().catch_up().await.map_err(errors::of_state)?;
        let read = session.during(read_applied(call, asked)).await;
        read.map_err(errors::leader_changed)?
    };
    call.etcd_leader().respond(read).await
}

async fn put(call: Call, request: Request<PutRequest>) -> RpcResult<PutResponse> {
    let asked = request.into_inner();
    let put = Transaction::of(vec![txn::put(&asked)?]);
    let respond = |mut result: TransactionResult, header| {
        let previous = match result.take_last() {
            Some(OpResult::Put { previous }) => previous,
            Some(OpResult::Delete { .. } | OpResult::Range(_)) | None => None,
        };
        txn::put_response(previous, header)
    };
    execute(&call, put, asked.encoded_len(), respond).await
}

async fn delete_range(call: Call, request: Request<DeleteRangeRequest>) -> RpcResult<DeleteRangeResponse> {
    let asked = request.into_inner();
    let delete = Transaction::of(vec![txn::delete(&asked)?]);
    let respond = |mut result: TransactionResult, header| {
        let (deleted, previous) = match result.take_last() {
            Some(OpResult::Delete { deleted, previous }) => (deleted, previous),
            Some(OpResult::Put { .. } | OpResult::Range(_)) | None => (0, Vec::new()),
        };
        txn::delete_response(deleted, previous, header)
    };
    execute(&call, delete, asked.encoded_len(), respond).await
}

async fn txn(call: Call, request: Request<TxnRequest>) -> RpcResult<TxnResponse> {
    let asked = request.into_inner();
    let respond = |result, header| TxnResponse { header, ..txn::txn_response(&asked, result) };
    execute(&call, txn::transaction(&asked)?, asked.encoded_len(), respond).await
}

async fn compact(call: Call, request: Request<CompactionRequest>) -> RpcResult<CompactionResponse> {
    call.etcd_leader().respond(|session| compact_history(session, request.into_inner())).await
}

/// Reads what this member has applied.
async fn read_applied(call: &Call, asked: RangeRequest) -> RpcResult<RangeResponse> {
    range::wait_for_revision(call.pd(), &asked).await;
    range::read(call, asked, None).await
}

/// Returns what the leader would have returned when `newest` was its newest revision.
async fn read_as_follower(
    call: &Call,
    asked: RangeRequest,
    mut newest: Revision,
) -> RpcResult<RangeResponse> {
    if ranges::revision(asked.revision).is_some_and(|revision| revision > newest) {
        range::wait_for_revision(call.pd(), &asked).await;
        newest = call.services().follower_reads.ask().await.map_err(errors::leader_changed)?;
    }
    loop {
        let response = range::read(call, asked.clone(), Some(newest)).await;
        if response.is_ok() || call.pd().kv.compacted() <= newest {
            return response;
        }
        // A compaction has overtaken the read.
        newest = call.services().follower_reads.ask().await.map_err(errors::leader_changed)?;
    }
}

/// Executes a transaction as leader, and turns its result into the response. Its request has `bytes` bytes.
async fn execute<A: Message>(
    call: &Call,
    txn: Transaction,
    bytes: usize,
    respond: impl FnOnce(TransactionResult, Option<ResponseHeader>) -> A + Send,
) -> RpcResult<A> {
    if bytes > TXN_BYTES_MAX {
        return Err(errors::too_large());
    }
    // Only a valid transaction has a limited number of ranges.
    txn.check().map_err(errors::of_txn)?;
    check_txn(call, &txn)?;
    let execute = |session: Arc<LeaderSession>| async move {
        // The memory is reserved before anything is written. Otherwise an applied write could be reported as
        // rejected.
        let returned = txn.returned();
        let memory = match returned.is_empty() {
            true => None,
            false => Some(ranges::reserve(call, returned).await.map_err(errors::of_read)?),
        };
        let result = session.client_txn(txn).await.map_err(errors::of_client_txn)?;
        let header = header_of(&session, result.revision);
        let response = Response::new(respond(result, header));
        Ok(match memory {
            Some(memory) => holding(response, memory),
            None => response,
        })
    };
    call.etcd_leader().respond(execute).await
}

async fn compact_history(
    session: Arc<LeaderSession>,
    asked: CompactionRequest,
) -> RpcResult<CompactionResponse> {
    let kv = session.kv();
    kv.catch_up().await.map_err(errors::of_state)?;
    let mut revision = Revision(u64::try_from(asked.revision).unwrap_or_default());
    let (compacted, newest) = (kv.compacted(), kv.revision());
    if revision <= compacted {
        return Err(errors::of_state(KvError::Compacted { asked: revision, compacted }));
    }
    if revision > newest {
        return Err(errors::of_state(KvError::Future { asked: revision, newest }));
    }

    // The events of the first readable revision keep their previous values, so compacting at a deletion would
    // free nothing.
    if kv.quota().is_low() {
        if revision == newest {
            session.writer.put(session.keys.health(COMPACTION_RECORD), "").await.map_err(errors::of_state)?;
        }
        revision.0 += 1;
    }
    session.writer.compact(revision).await.map_err(errors::of_state)?;
    if asked.physical {
        session.during(kv.swept()).await.map_err(errors::leader_changed)?.map_err(errors::of_state)?;
    }
    Ok(Response::new(CompactionResponse { header: newest_header(&session) }))
}

/// A write is small if its response carries no keys or values.
fn is_small_put(message: Bytes) -> bool {
    PutRequest::decode(message).is_ok_and(|put| !put.prev_kv)
}

fn is_small_delete(message: Bytes) -> bool {
    DeleteRangeRequest::decode(message).is_ok_and(|delete| !delete.prev_kv)
}

fn is_small_txn(message: Bytes) -> bool {
    let returns_nothing = |operation: &RequestOp| match &operation.request {
        Some(Operation::RequestPut(put)) => !put.prev_kv,
        Some(Operation::RequestDeleteRange(delete)) => !delete.prev_kv,
        Some(Operation::RequestRange(_) | Operation::RequestTxn(_)) | None => false,
    };
    TxnRequest::decode(message).is_ok_and(|TxnRequest { success, failure, .. }| {
        success.len() + failure.len() <= SMALL_TXN_OPERATIONS_MAX
            && success.iter().chain(&failure).all(returns_nothing)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_small_only_if_its_response_has_no_values() {
        let put = |prev_kv| PutRequest { prev_kv, ..Default::default() };
        assert!(
            is_small_put(put(false).encode_to_vec().into())
                && !is_small_put(put(true).encode_to_vec().into())
        );
        let is_small = |operation| {
            let failure = vec![RequestOp { request: Some(operation) }];
            is_small_txn(TxnRequest { failure, ..Default::default() }.encode_to_vec().into())
        };
        assert!(is_small(Operation::RequestPut(put(false))) && !is_small(Operation::RequestPut(put(true))));
        assert!(!is_small(Operation::RequestRange(RangeRequest::default())));
    }
}
