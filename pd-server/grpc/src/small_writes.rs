//! Small writes of etcd's API that a follower forwards. Those of all clients can share a connection to the leader, because
//! no client can hold it up: the follower has the whole request before it sends it, and reads the whole answer at once.

use std::future::ready;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::{Request, Response};
use http_body_util::{BodyExt, BodyStream, Full, StreamBody};
use hyper::body::{Body as _, Frame};
use pd_limits::{BudgetPart, LARGE_MESSAGE_BYTES, RECEIVED_WITHIN};
use pd_records::access::Caller;
use prost::Message;
use proto::etcdserverpb::request_op::Request as Operation;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::StdError;

use super::call::{Call, CallBody};
use super::forward::ForwardChannel;

/// Most operations of a small transaction in both branches. Each adds a few bytes to the answer.
const OPERATIONS_MAX: usize = 64;

/// Whether a request is valid, and its answer has no keys or values.
type HasSmallAnswer = fn(Bytes) -> bool;

const WRITES: [(&str, HasSmallAnswer); 3] = [
    ("/etcdserverpb.KV/Put", |message| PutRequest::decode(message).is_ok_and(|put| !put.prev_kv)),
    ("/etcdserverpb.KV/DeleteRange", |message| {
        DeleteRangeRequest::decode(message).is_ok_and(|delete| !delete.prev_kv)
    }),
    ("/etcdserverpb.KV/Txn", |message| TxnRequest::decode(message).is_ok_and(|txn| only_writes(&txn))),
];

/// Returns the same request, and whether it is a small write. It reads the first part of a write for that.
///
/// # Errors
/// That part does not arrive.
pub async fn recognize(call: &Call, request: Request<CallBody>) -> Result<(Request<Body>, bool), Status> {
    let write = WRITES.iter().find(|(path, _)| *path == request.uri().path());
    // Writes of readers do not use the shared connection. Otherwise the leader would apply the limits of readers to it.
    let Some((_, has_small_answer)) = write.filter(|_| !call.caller().is_some_and(Caller::is_reader)) else {
        return Ok((request.map(Body::new), false));
    };
    let (head, mut rest) = request.into_parts();
    let late = |_| Status::deadline_exceeded(format!("no message within {} s", RECEIVED_WITHIN.as_secs()));
    let first = timeout(RECEIVED_WITHIN, rest.frame()).await.map_err(late)?;
    let first = first.transpose().map_err(|error| Status::cancelled(error.to_string()))?;
    let data = first.as_ref().and_then(Frame::data_ref);
    if let Some(data) = data.filter(|data| whole_message(data).is_some_and(has_small_answer)) {
        return Ok((Request::from_parts(head, Body::new(Full::new(data.clone()))), true));
    }
    let all = stream::iter(first.map(Ok)).chain(BodyStream::new(rest));
    // Drops empty frames, with which some clients end a request. A forwarded one would lose its end-of-stream flag, and
    // HTTP/2 closes a connection after 100 such frames.
    let all = all.try_filter(|frame| ready(!frame.data_ref().is_some_and(Bytes::is_empty)));
    Ok((Request::from_parts(head, Body::new(StreamBody::new(all))), false))
}

/// Sends a small write, and returns the leader's whole answer. The call to the leader goes on if its client gives up,
/// because the leader closes a connection on which many calls are cancelled.
pub async fn send(
    channel: &ForwardChannel,
    request: Request<Body>,
    place: BudgetPart,
) -> Result<Response<Body>, StdError> {
    let answer = channel.request(request);
    let whole = async move {
        let _place = place;
        let (head, body) = answer.await?.into_parts();
        // An error is in the headers, which must then end the stream.
        let body = if body.is_end_stream() { Body::empty() } else { Body::new(body.collect().await?) };
        Ok(Response::from_parts(head, body))
    };
    tokio::spawn(whole).await?
}

/// The message, if `data` is exactly one small message without compression.
fn whole_message(data: &Bytes) -> Option<Bytes> {
    let (&[0, a, b, c, d], message) = data.split_first_chunk()? else { return None };
    let is_whole = u32::try_from(message.len()) == Ok(u32::from_be_bytes([a, b, c, d]));
    (is_whole && message.len() <= LARGE_MESSAGE_BYTES).then(|| data.slice_ref(message))
}

fn only_writes(txn: &TxnRequest) -> bool {
    let returns_nothing = |operation: &RequestOp| match &operation.request {
        Some(Operation::RequestPut(put)) => !put.prev_kv,
        Some(Operation::RequestDeleteRange(delete)) => !delete.prev_kv,
        Some(Operation::RequestRange(_) | Operation::RequestTxn(_)) | None => false,
    };
    txn.success.len() + txn.failure.len() <= OPERATIONS_MAX
        && txn.success.iter().chain(&txn.failure).all(returns_nothing)
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::RangeRequest;

    use super::*;

    #[test]
    fn only_a_whole_request_whose_answer_has_no_values_is_small() {
        let is_small = |call: usize, message: Vec<u8>, missing: usize| {
            let length = u32::try_from(message.len()).unwrap().to_be_bytes();
            let data = [&[0][..], &length, &message[..message.len() - missing]].concat();
            whole_message(&data.into()).is_some_and(WRITES[call].1)
        };
        let put = |prev_kv, bytes| PutRequest { value: vec![0; bytes].into(), prev_kv, ..Default::default() };
        assert!(is_small(0, put(false, 9).encode_to_vec(), 0));
        assert!(!is_small(0, put(false, 9).encode_to_vec(), 1));
        assert!(!is_small(0, put(true, 9).encode_to_vec(), 0));
        assert!(!is_small(0, put(false, LARGE_MESSAGE_BYTES).encode_to_vec(), 0));
        let txn = |operation| {
            let failure = vec![RequestOp { request: Some(operation) }];
            TxnRequest { failure, ..Default::default() }.encode_to_vec()
        };
        assert!(is_small(2, txn(Operation::RequestPut(put(false, 9))), 0));
        assert!(!is_small(2, txn(Operation::RequestPut(put(true, 9))), 0));
        assert!(!is_small(2, txn(Operation::RequestRange(RangeRequest::default())), 0));
    }
}
