//! The timestamp stream. It sends exactly one reply per request, in the order of the requests.
//!
//! One task handles both directions of a stream. It receives all requests that have arrived, serves them
//! together, and then looks for more. If the client does not read its replies, the server stops reading its
//! requests.

use std::marker::PhantomData;
use std::sync::Arc;
use std::task::Poll;

use futures::{Stream, StreamExt, stream};
use pd_cluster::LeaderSession;
use pd_member::availability::Caller;
use pd_records::tso::{LOGICAL_END, TimestampReply, TsoError, TsoHandle};
use proto::{RequestWithHeader, pdpb};
use raft_core::BootTime;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use crate::dispatch::call::Call;
use crate::dispatch::header;
use crate::dispatch::poll_on_wake::PollOnWake;
use crate::dispatch::rpcs::RpcResult;

/// Maximum number of requests that are received from a stream at a time. It is large enough to make a round
/// cheap, and small enough that the first request does not wait long.
const BATCH_MAX: usize = 512;

/// The messages of a service that has a timestamp stream.
pub trait TsoMessages: Send + 'static {
    type Request: Send + 'static;
    type Response: Send + 'static;

    /// How many timestamps a request asks for. Rejects requests for another cluster.
    fn count(session: &LeaderSession, request: &Self::Request) -> Result<u32, Status>;

    fn response(cluster_id: u64, reply: &TimestampReply) -> Self::Response;
}

/// The messages of `pdpb.PD`.
pub struct PdMessages;

impl TsoMessages for PdMessages {
    type Request = pdpb::TsoRequest;
    type Response = pdpb::TsoResponse;

    fn count(session: &LeaderSession, request: &pdpb::TsoRequest) -> Result<u32, Status> {
        session.check_cluster_id(request.cluster_id()).map_err(header::wrong_cluster)?;
        Ok(request.count)
    }

    fn response(cluster_id: u64, reply: &TimestampReply) -> pdpb::TsoResponse {
        let timestamp = Some(wire_timestamp(reply));
        pdpb::TsoResponse { header: Some(header::header(cluster_id)), count: reply.count, timestamp }
    }
}

/// Serves one stream until the client closes it, this member loses leadership, or the members change.
pub async fn serve<M: TsoMessages>(
    call: Call,
    request: Request<Streaming<M::Request>>,
) -> RpcResult<BoxStream<M::Response>> {
    let session = call.leader().without_cluster().open_stream().await?;
    Ok(Response::new(responses::<M>(session, call.host(), request.into_inner())))
}

fn responses<M: TsoMessages>(
    session: Arc<LeaderSession>,
    host: Arc<Caller>,
    mut requests: Streaming<M::Request>,
) -> BoxStream<M::Response> {
    let (over, members_changed) = (session.over(), session.members_changed());
    let mut end = Box::pin(async move {
        tokio::select! {
            biased;
            // Leadership is lost, or the whole member is stopping.
            () = over.cancelled() => header::not_leader(),
            // TiKV and TiDB read the members as soon as this stream ends, whereas an idle TiKV takes minutes to
            // miss its heartbeat stream. After "not leader", TiDB would pause its timestamps for that call.
            () = members_changed.cancelled() => Status::unavailable("the PD members have changed: read them, and open a new stream"),
        }
    });
    let requests = stream::poll_fn(move |context| match requests.poll_next_unpin(context) {
        Poll::Ready(request) => Poll::Ready(request),
        Poll::Pending => end.as_mut().poll(context).map(|status| Some(Err(status))),
    });
    let state = TsoStream::<_, M> {
        requests: PollOnWake::new(requests),
        tso: session.tso().clone(),
        session,
        host,
        taken: BootTime::now(),
        counts: Vec::new(),
        served: 0,
        replies: Vec::new(),
        end: None,
        messages: PhantomData,
    };
    let responses = stream::unfold(Some(state), |state| async move {
        let mut state = state?;
        let (responses, should_continue) = state.responses().await;
        Some((stream::iter(responses), should_continue.then_some(state)))
    });
    Box::pin(responses.flatten())
}

/// The state of one stream.
struct TsoStream<R, M> {
    requests: R,
    tso: TsoHandle,
    session: Arc<LeaderSession>,
    host: Arc<Caller>,
    /// When the requests in `counts` were received.
    taken: BootTime,
    /// Number of timestamps that each request asks for. Those before `served` have their replies.
    counts: Vec<u32>,
    served: usize,
    replies: Vec<TimestampReply>,
    /// The stream ends after the replies: normally, or with an error status.
    end: Option<Option<Status>>,
    messages: PhantomData<fn() -> M>,
}

impl<M: TsoMessages, R: Stream<Item = Result<M::Request, Status>> + Unpin> TsoStream<R, M> {
    /// Returns the next responses, and whether there may be more.
    async fn responses(&mut self) -> (Vec<Result<M::Response, Status>>, bool) {
        if self.served == self.counts.len() {
            self.take().await;
        }
        let waiting = &self.counts[self.served..];
        if waiting.is_empty() {
            let status = self.end.take().flatten();
            return (status.map(Err).into_iter().collect(), false);
        }
        self.replies.clear();
        match self.tso.serve(self.taken, waiting, &mut self.replies).await {
            Ok(served) => self.served += served,
            Err(error) => return (vec![Err(failure(&error))], false),
        }
        let cluster_id = self.session.cluster_id;
        (self.replies.iter().map(|reply| Ok(M::response(cluster_id, reply))).collect(), true)
    }

    /// Waits for requests and receives all that have arrived, or finds the end of the stream.
    async fn take(&mut self) {
        self.counts.clear();
        self.served = 0;
        std::future::poll_fn(|context| {
            while self.end.is_none() && self.counts.len() < BATCH_MAX {
                match self.requests.poll_next_unpin(context) {
                    Poll::Ready(Some(request)) => {
                        match request.and_then(|asked| check(M::count(&self.session, &asked)?)) {
                            Ok(count) => self.counts.push(count),
                            // The error is sent after the replies to earlier requests.
                            Err(status) => self.end = Some(Some(status)),
                        }
                    }
                    Poll::Ready(None) => self.end = Some(None),
                    Poll::Pending if self.counts.is_empty() => return Poll::Pending,
                    Poll::Pending => break,
                }
                if self.counts.len() == 1 {
                    self.taken = BootTime::now();
                    self.host.calls(self.taken);
                }
            }
            Poll::Ready(())
        })
        .await;
    }
}

/// The highest timestamp of a reply.
pub fn wire_timestamp(reply: &TimestampReply) -> pdpb::Timestamp {
    let (physical, logical) = (reply.timestamp.physical_ms, i64::from(reply.timestamp.logical));
    pdpb::Timestamp { physical, logical, suffix_bits: 0 }
}

fn check(count: u32) -> Result<u32, Status> {
    match count {
        0 => Err(failed("tso count should be positive")),
        count if count >= LOGICAL_END => Err(failed("generate tso maximum number of retries exceeded")),
        count => Ok(count),
    }
}

/// The error for a request that gets no timestamp.
pub fn failure(error: &TsoError) -> Status {
    match error {
        TsoError::NotLeader => header::not_leader(),
        TsoError::Count(_) | TsoError::BoundReached => failed(&error.to_string()),
    }
}

fn failed(reason: &str) -> Status {
    Status::unknown(format!("[PD:tso:ErrGenerateTimestamp]generate timestamp failed, {reason}"))
}
