//! The body of every response, from its creation until its client has read it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use http::Response;
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use pd_limits::{Memory, Permit, UNCOUNTED_RESPONSE_BYTES};
use pd_records::access::{Caller, PERMISSIONS_CHANGED};
use tokio::time::Instant;

use crate::RequestContext;
use crate::rejection_log::RejectionLog;
use crate::send_timeouts::SendTimeout;

type Polled = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// What a response holds until its client has read it. A handler puts it into the response's extensions.
/// Cheap to clone.
///
/// The guards travel with the bytes and not with the body, because a connection takes bytes out of the body
/// and keeps them even if the client reads nothing.
#[derive(Clone, Default)]
pub struct ResponseGuards(Arc<Guards>);

#[derive(Default)]
struct Guards {
    progress: Mutex<Progress>,
    _permit: Option<Permit>,
}

#[derive(Default)]
struct Progress {
    /// The memory for the next part.
    memory: Vec<Memory>,
    /// Parts that the connection has taken but not sent.
    unsent: usize,
    /// Whether the body has no further part at the moment.
    is_idle: bool,
    /// When the client last read something. `None` while there is nothing for it to read.
    since: Option<Instant>,
    /// Wakes the body once everything is sent.
    waker: Option<Waker>,
}

struct UnsentBytes {
    bytes: Bytes,
    guards: ResponseGuards,
    _memory: Vec<Memory>,
}

pub struct ResponseBody {
    body: Body,
    log: Option<RejectionLog>,
    /// `None` if the request was not admitted, or if an inner body holds it.
    context: Option<RequestContext>,
    guards: Option<ResponseGuards>,
    has_sent_data: bool,
    /// With guards, trailers wait until all bytes are sent, because they end the task of a gRPC call, which
    /// could then no longer be cancelled.
    trailers: Option<Frame<Bytes>>,
    _send_timeout: Option<SendTimeout>,
}

/// Marks a response that has passed [`RequestContext::guard`].
#[derive(Clone)]
struct Guarded;

impl RequestContext {
    /// Applies the guards and the check of permissions to a response that is translated before it is sent,
    /// because both refer to its original parts. The translation must keep the response's extensions.
    pub fn guard(self, response: Response<Body>) -> Response<Body> {
        let mut response = ResponseBody::wrap(response, None, Some(self)).map(Body::new);
        response.extensions_mut().insert(Guarded);
        response
    }
}

impl ResponseBody {
    pub fn wrap(
        mut response: Response<Body>,
        mut log: Option<RejectionLog>,
        context: Option<RequestContext>,
    ) -> Response<Self> {
        if let Some(log) = &mut log {
            log.inspect_head(&response);
        }
        let context = context.filter(|_| response.extensions().get::<Guarded>().is_none());
        let guards = response.extensions_mut().remove::<ResponseGuards>();
        let _send_timeout = context.as_ref().and_then(|context| context.send_timeout(guards.as_ref()?));
        response.map(|body| Self {
            body,
            log,
            context,
            guards,
            has_sent_data: false,
            trailers: None,
            _send_timeout,
        })
    }

    fn poll_guarded(&mut self, cx: &mut Context<'_>) -> Polled {
        let Some(guards) = &self.guards else { return Pin::new(&mut self.body).poll_frame(cx) };
        if self.trailers.is_none() {
            match ready!(guards.attach(Pin::new(&mut self.body).poll_frame(cx))) {
                Some(Ok(frame)) if frame.is_trailers() => self.trailers = Some(frame),
                other => return Poll::Ready(other),
            }
        }
        let mut progress = guards.0.progress.lock();
        if progress.unsent > 0 {
            progress.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(self.trailers.take().map(Ok))
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let polled = ready!(self.poll_guarded(cx));
        if let Some(Ok(frame)) = &polled {
            if let Some(log) = &mut self.log {
                log.inspect(frame);
            }
            // A stream fails once its caller's permissions have changed, so that the client asks again and is
            // checked again. The first part always passes, because it may confirm a completed change, and so
            // do trailers, because they may carry a more specific error.
            if frame.is_data()
                && std::mem::replace(&mut self.has_sent_data, true)
                && self.context.as_ref().and_then(RequestContext::caller).is_some_and(Caller::is_outdated)
            {
                return Poll::Ready(Some(Err(axum::Error::new(PERMISSIONS_CHANGED))));
            }
        }
        Poll::Ready(polled)
    }

    fn is_end_stream(&self) -> bool {
        self.trailers.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl ResponseGuards {
    /// Keeps `memory` until the client has read the part that was just produced.
    pub fn keep(&self, memory: Memory) {
        self.0.progress.lock().memory.push(memory);
    }

    /// Ties the guards to the bytes of the part that the body has returned.
    fn attach(&self, polled: Polled) -> Polled {
        let mut progress = self.0.progress.lock();
        progress.is_idle = polled.is_pending();
        if progress.unsent == 0 {
            progress.since = polled.is_ready().then(Instant::now);
        }
        polled.map_ok(|frame| {
            frame.map_data(|bytes| {
                if progress.memory.is_empty() && bytes.len() <= UNCOUNTED_RESPONSE_BYTES {
                    return bytes;
                }
                progress.unsent += 1;
                let _memory = std::mem::take(&mut progress.memory);
                Bytes::from_owner(UnsentBytes { bytes, guards: self.clone(), _memory })
            })
        })
    }

    /// Notes that the response has something to read from now on.
    pub(crate) fn begin_waiting(&self) {
        self.0.progress.lock().since = Some(Instant::now());
    }

    /// For how long the client has read nothing, although there is something to read.
    pub(crate) fn waited(&self) -> Duration {
        self.0.progress.lock().since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

impl From<Memory> for ResponseGuards {
    fn from(memory: Memory) -> Self {
        let guards = Self::default();
        guards.keep(memory);
        guards
    }
}

/// Holds the permit until the whole response is sent.
impl From<Permit> for ResponseGuards {
    fn from(permit: Permit) -> Self {
        Self(Arc::new(Guards { progress: Mutex::default(), _permit: Some(permit) }))
    }
}

impl AsRef<[u8]> for UnsentBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for UnsentBytes {
    fn drop(&mut self) {
        let mut progress = self.guards.0.progress.lock();
        progress.unsent -= 1;
        let is_all_sent = progress.unsent == 0;
        progress.since = (!is_all_sent || !progress.is_idle).then(Instant::now);
        let waker = progress.waker.take_if(|_| is_all_sent);
        drop(progress);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::stream;
    use http::HeaderMap;
    use http_body_util::{BodyExt, StreamBody};
    use pd_limits::Budget;
    use tokio::sync::Semaphore;
    use tokio::time::sleep;

    use super::*;

    const WITHIN: Duration = Duration::from_millis(20);

    async fn stalls(guards: &ResponseGuards) -> bool {
        sleep(WITHIN).await;
        guards.waited() >= WITHIN
    }

    fn guarded(body: Body, guards: &ResponseGuards) -> ResponseBody {
        let response = Response::builder().extension(guards.clone()).body(body).unwrap();
        ResponseBody::wrap(response, None, None).into_body()
    }

    #[tokio::test]
    async fn the_bytes_hold_the_memory_and_the_trailers_wait_for_them() {
        let budget = Budget::of_bytes("test", 100);
        let of_connection = Arc::new(Semaphore::new(100)).try_acquire_many_owned(4).unwrap();
        let memory = Memory { of_connection, in_total: budget.try_take(4).unwrap() };
        let frames = [Frame::data(Bytes::from("data")), Frame::trailers(HeaderMap::new())];
        let frames = StreamBody::new(stream::iter(frames.map(Ok::<_, !>)));
        let mut body = guarded(Body::new(frames), &memory.into());
        let bytes = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert!(futures::poll!(pin!(body.frame())).is_pending());
        assert_eq!((bytes.as_ref(), budget.used()), (&b"data"[..], 4));
        drop(bytes);
        assert!(body.frame().await.unwrap().unwrap().is_trailers());
        assert_eq!(budget.used(), 0);
        assert!(body.frame().await.is_none());
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_stalls_and_keeps_its_permit() {
        let budget = Budget::of_permits("test", 1);
        let guards = ResponseGuards::from(budget.try_take(1).unwrap());
        let mut body = guarded(vec![7; 2 * UNCOUNTED_RESPONSE_BYTES].into(), &guards);
        guards.begin_waiting();
        assert!(stalls(&guards).await);
        // Now the connection has taken the bytes, and cannot send them.
        let unsent = body.frame().await.unwrap().unwrap();
        assert!(stalls(&guards).await);
        drop((body, guards));
        assert_eq!(budget.used(), 1);
        drop(unsent);
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test]
    async fn a_client_that_waits_for_data_does_not_stall() {
        let guards = ResponseGuards::default();
        let mut body = guarded(Body::from_stream(stream::pending::<Result<Bytes, !>>()), &guards);
        guards.begin_waiting();
        assert!(futures::poll!(pin!(body.frame())).is_pending());
        assert!(!stalls(&guards).await);
    }
}
