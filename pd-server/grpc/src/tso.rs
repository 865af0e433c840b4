//! The timestamp stream. It sends exactly one reply per request, in the order of the requests.
//!
//! One task handles both directions of a stream. It receives all requests that have arrived, answers them together, and
//! then looks for more. If the client does not read its replies, the server stops reading its requests.

use std::future::ready;
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::Poll;

use futures::{Stream, StreamExt, stream};
use pd_cluster::LeaderSession;
use pd_records::tso::{LOGICAL_END, TimestampReply, TsoError, TsoHandle};
use proto::pdpb;
use raft_core::BootTime;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::confirmed_sessions::ConfirmedSessions;
use super::header::{self, RequestWithHeader};
use super::poll_on_wake::PollOnWake;

/// Most requests that are received from a stream at a time. It is large enough to make a round cheap, and small enough
/// that the first request does not wait long.
const BATCH_MAX: usize = 512;

/// The messages of a service that has a timestamp stream.
pub trait TsoMessages: Send + 'static {
    type Request: Send + 'static;
    type Response: Send + 'static;

    /// How many timestamps a request asks for. Refuses requests for another cluster.
    fn count(session: &LeaderSession, request: &Self::Request) -> Result<u32, Status>;

    fn answer(cluster_id: u64, reply: &TimestampReply) -> Self::Response;
}

/// The messages of `pdpb.PD`.
pub struct PdMessages;

impl TsoMessages for PdMessages {
    type Request = pdpb::TsoRequest;
    type Response = pdpb::TsoResponse;

    fn count(session: &LeaderSession, request: &pdpb::TsoRequest) -> Result<u32, Status> {
        session.check_cluster_id(request.cluster_id())?;
        Ok(request.count)
    }

    fn answer(cluster_id: u64, reply: &TimestampReply) -> pdpb::TsoResponse {
        let timestamp = Some(wire_timestamp(reply));
        pdpb::TsoResponse { header: Some(header::header(cluster_id)), count: reply.count, timestamp }
    }
}

/// Serves one stream until the client closes it or this member loses leadership.
pub async fn serve<M: TsoMessages>(
    sessions: &ConfirmedSessions,
    request: Request<Streaming<M::Request>>,
) -> Result<Response<BoxStream<M::Response>>, Status> {
    let requests = request.into_inner();
    sessions.without_cluster().open(|session| ready(Ok(Response::new(answers::<M>(session, requests))))).await
}

fn answers<M: TsoMessages>(
    session: Arc<LeaderSession>,
    mut requests: Streaming<M::Request>,
) -> BoxStream<M::Response> {
    let over = session.over();
    let mut over = Box::pin(async move { over.cancelled().await });
    let requests = stream::poll_fn(move |context| match requests.poll_next_unpin(context) {
        Poll::Ready(request) => Poll::Ready(request),
        // Leadership is lost, or the whole member is stopping.
        Poll::Pending => over.as_mut().poll(context).map(|()| Some(Err(header::not_leader()))),
    });
    let asking = TsoStream::<_, M> {
        requests: PollOnWake::new(requests),
        tso: session.tso().clone(),
        session,
        taken: BootTime::now(),
        counts: Vec::new(),
        answered: 0,
        replies: Vec::new(),
        end: None,
        messages: PhantomData,
    };
    let answers = stream::unfold(Some(asking), |asking| async move {
        let mut asking = asking?;
        let (answers, goes_on) = asking.answers().await;
        Some((stream::iter(answers), goes_on.then_some(asking)))
    });
    Box::pin(answers.flatten())
}

/// The state of one stream.
struct TsoStream<R, M> {
    requests: R,
    tso: TsoHandle,
    session: Arc<LeaderSession>,
    /// When the requests in `counts` were received.
    taken: BootTime,
    /// Number of timestamps that each request asks for. Those before `answered` have their replies.
    counts: Vec<u32>,
    answered: usize,
    replies: Vec<TimestampReply>,
    /// The stream ends after the replies: normally, or with an error status.
    end: Option<Option<Status>>,
    messages: PhantomData<fn() -> M>,
}

impl<M: TsoMessages, R: Stream<Item = Result<M::Request, Status>> + Unpin> TsoStream<R, M> {
    /// Returns the next answers, and whether there may be more.
    async fn answers(&mut self) -> (Vec<Result<M::Response, Status>>, bool) {
        if self.answered == self.counts.len() {
            self.take().await;
        }
        let waiting = &self.counts[self.answered..];
        if waiting.is_empty() {
            let status = self.end.take().flatten();
            return (status.map(Err).into_iter().collect(), false);
        }
        self.replies.clear();
        match self.tso.answer(self.taken, waiting, &mut self.replies).await {
            Ok(answered) => self.answered += answered,
            Err(error) => return (vec![Err(failure(&error))], false),
        }
        let cluster_id = self.session.cluster_id;
        (self.replies.iter().map(|reply| Ok(M::answer(cluster_id, reply))).collect(), true)
    }

    /// Waits for requests and receives all that have arrived, or finds the end of the stream.
    async fn take(&mut self) {
        self.counts.clear();
        self.answered = 0;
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
