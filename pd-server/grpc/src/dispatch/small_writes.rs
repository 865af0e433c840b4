//! Small writes of etcd's API that a follower forwards. Those of all clients can share a connection to the
//! leader, because no client can hold it up: the follower has the whole request before it sends it, and reads
//! the whole response immediately.

use std::future::ready;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::{Request, Response};
use http_body_util::{BodyExt, BodyStream, Full, StreamBody};
use hyper::body::{Body as _, Frame};
use pd_front::RequestContext;
use pd_limits::{LARGE_MESSAGE_BYTES, Permit, RECEIVED_WITHIN};
use pd_records::access::Caller;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::StdError;

use super::forward::ForwardChannel;
use super::rpcs::{Rpc, Special};

/// Returns the same request, and whether it is a small write. It reads the first part of a write for that.
///
/// # Errors
/// That part does not arrive.
pub async fn recognize(
    rpc: &Rpc,
    context: &RequestContext,
    request: Request<axum::body::Body>,
) -> Result<(Request<Body>, bool), Status> {
    // Writes of readers do not use the shared connection. Otherwise the leader would apply the limits of
    // readers to it.
    let Some(Special::SmallWrite(has_small_response)) =
        rpc.special.filter(|_| !context.caller().is_some_and(Caller::is_reader))
    else {
        return Ok((request.map(Body::new), false));
    };
    let (head, mut rest) = request.into_parts();
    let late = |_| Status::deadline_exceeded(format!("no message within {} s", RECEIVED_WITHIN.as_secs()));
    let first = timeout(RECEIVED_WITHIN, rest.frame()).await.map_err(late)?;
    let first = first.transpose().map_err(|error| Status::cancelled(error.to_string()))?;
    let data = first.as_ref().and_then(Frame::data_ref);
    if let Some(data) = data.filter(|data| whole_message(data).is_some_and(has_small_response)) {
        return Ok((Request::from_parts(head, Body::new(Full::new(data.clone()))), true));
    }
    let all = stream::iter(first.map(Ok)).chain(BodyStream::new(rest));
    // Drops empty frames, with which some clients end a request. A forwarded one would lose its end-of-stream
    // flag, and HTTP/2 closes a connection after 100 such frames.
    let all = all.try_filter(|frame| ready(!frame.data_ref().is_some_and(Bytes::is_empty)));
    Ok((Request::from_parts(head, Body::new(StreamBody::new(all))), false))
}

/// Sends a small write, and returns the leader's whole response. The call to the leader goes on if its client
/// gives up, because the leader closes a connection on which many calls are cancelled.
pub async fn send(
    channel: &ForwardChannel,
    request: Request<Body>,
    permit: Permit,
) -> Result<Response<Body>, StdError> {
    let response = channel.request(request);
    let whole = async move {
        let _permit = permit;
        let (head, body) = response.await?.into_parts();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_small_message_shares_the_connection() {
        let is_whole = |length: usize, missing: usize| {
            let prefix = u32::try_from(length).unwrap().to_be_bytes();
            whole_message(&[&[0][..], &prefix, &vec![7; length - missing]].concat().into()).is_some()
        };
        assert!(is_whole(9, 0) && !is_whole(9, 1) && !is_whole(LARGE_MESSAGE_BYTES + 1, 0));
    }
}
