//! The body of an answer, from its creation until its client has read it.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use tracing::info;

use super::{BudgetPart, Memory, UNCOUNTED_ANSWER_BYTES};

/// The memory for the parts of an answer that are created next. Cheap to clone.
#[derive(Clone, Default)]
pub struct AnswerMemory(Arc<Mutex<Vec<Memory>>>);

impl AnswerMemory {
    /// Keeps `memory` until the client has read the part that was just created.
    pub fn keep(&self, memory: Memory) {
        self.0.lock().push(memory);
    }
}

impl From<Memory> for AnswerMemory {
    fn from(memory: Memory) -> Self {
        Self(Arc::new(Mutex::new(vec![memory])))
    }
}

/// A body that keeps what its answer uses until the client has read it. Permits belong to the bytes and not to the body,
/// because a connection takes bytes out of the body and keeps them, even if the client reads nothing.
pub struct AnswerBody<B> {
    body: B,
    memory: AnswerMemory,
    client: Arc<AnswerClient>,
    /// They wait until all bytes have been sent. After them, the task of a call of gRPC is over, and the server could no
    /// longer end the call.
    trailers: Option<Frame<Bytes>>,
    _watch: Option<AbortOnDropHandle<()>>,
}

/// The client of an answer.
struct AnswerClient {
    progress: Mutex<ReadProgress>,
    _place: Option<BudgetPart>,
}

struct ReadProgress {
    /// Parts that the connection has taken and not sent yet.
    unsent: usize,
    /// Whether there is nothing more to take at the moment.
    is_idle: bool,
    /// When the client last took something, while it has something to take.
    since: Option<Instant>,
    /// Wakes the body once everything is sent.
    waker: Option<Waker>,
}

/// Bytes that a connection has not sent yet, with what they use.
struct UnsentBytes {
    bytes: Bytes,
    client: Arc<AnswerClient>,
    _memory: Vec<Memory>,
}

impl<B> AnswerBody<B> {
    pub fn new(body: B, place: Option<BudgetPart>) -> Self {
        let progress = ReadProgress { unsent: 0, is_idle: false, since: Some(Instant::now()), waker: None };
        let client = Arc::new(AnswerClient { progress: Mutex::new(progress), _place: place });
        Self { body, memory: AnswerMemory::default(), client, trailers: None, _watch: None }
    }

    /// Keeps the memory of each part until it is sent.
    pub fn with_memory(self, memory: AnswerMemory) -> Self {
        Self { memory, ..self }
    }

    /// Calls `end` if the client takes nothing for as long as `within`, although there is something to take. The body
    /// cannot end itself, because nobody polls it then.
    pub fn watched(self, within: Duration, end: impl FnOnce() + Send + 'static) -> Self {
        let watch = tokio::spawn(watch(Arc::downgrade(&self.client), within, end));
        Self { _watch: Some(AbortOnDropHandle::new(watch)), ..self }
    }
}

async fn watch(client: Weak<AnswerClient>, within: Duration, end: impl FnOnce()) {
    while let Some(waited) = client.upgrade().map(|client| client.waited()) {
        let Some(left) = within.checked_sub(waited).filter(|left| !left.is_zero()) else {
            info!(?within, "a call is cancelled because its client does not read the answer");
            return end();
        };
        sleep(left).await;
    }
}

impl AnswerClient {
    fn waited(&self) -> Duration {
        self.progress.lock().since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for AnswerBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = &mut *self;
        if this.trailers.is_none() {
            let polled = Pin::new(&mut this.body).poll_frame(cx);
            let mut progress = this.client.progress.lock();
            progress.is_idle = polled.is_pending();
            match polled {
                Poll::Pending => {
                    progress.since = progress.since.filter(|_| progress.unsent > 0);
                    return Poll::Pending;
                }
                Poll::Ready(Some(Ok(frame))) if frame.is_trailers() => this.trailers = Some(frame),
                Poll::Ready(Some(Ok(frame))) => {
                    let memory = std::mem::take(&mut *this.memory.0.lock());
                    let is_large = |bytes: &Bytes| bytes.len() > UNCOUNTED_ANSWER_BYTES;
                    if progress.unsent == 0 {
                        progress.since = Some(Instant::now());
                    }
                    if memory.is_empty() && !frame.data_ref().is_some_and(is_large) {
                        return Poll::Ready(Some(Ok(frame)));
                    }
                    progress.unsent += 1;
                    let client = Arc::clone(&this.client);
                    let unsent = |bytes| Bytes::from_owner(UnsentBytes { bytes, client, _memory: memory });
                    return Poll::Ready(Some(Ok(frame.map_data(unsent))));
                }
                Poll::Ready(over) => return Poll::Ready(over),
            }
        }
        let mut progress = this.client.progress.lock();
        if progress.unsent > 0 {
            progress.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(this.trailers.take().map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.trailers.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl AsRef<[u8]> for UnsentBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for UnsentBytes {
    fn drop(&mut self) {
        let mut progress = self.client.progress.lock();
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
    use std::convert::Infallible;
    use std::pin::pin;

    use futures::stream;
    use http::HeaderMap;
    use http_body_util::{BodyExt, Full, StreamBody};
    use tokio::sync::oneshot;

    use super::super::Budget;
    use super::*;

    const WITHIN: Duration = Duration::from_millis(20);

    fn budget(max: usize) -> &'static Budget {
        Box::leak(Box::new(Budget::of_bytes("test", max)))
    }

    /// The bytes of an answer hold its memory, and its end waits for them.
    #[tokio::test]
    async fn an_answer_ends_when_its_bytes_have_left() {
        let (all, connection) = (budget(100), Arc::new(tokio::sync::Semaphore::new(100)));
        let of_connection = Arc::clone(&connection).try_acquire_many_owned(100).unwrap();
        let memory = Memory { of_connection, in_total: all.try_take(100).unwrap() }.shrink_to(6);
        assert_eq!((all.used(), connection.available_permits()), (6, 94));
        let frames = [Frame::data(Bytes::from_static(b"answer")), Frame::trailers(HeaderMap::new())];
        let frames = StreamBody::new(stream::iter(frames.map(Ok::<_, Infallible>)));
        let mut body = AnswerBody::new(frames, None).with_memory(memory.into());
        let bytes = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert!(futures::poll!(pin!(body.frame())).is_pending());
        assert_eq!((bytes.as_ref(), all.used()), (&b"answer"[..], 6));
        drop(bytes);
        assert!(body.frame().await.unwrap().unwrap().is_trailers());
        assert_eq!((all.used(), connection.available_permits()), (0, 100));
        assert!(body.frame().await.is_none());
    }

    #[tokio::test]
    async fn a_call_whose_client_does_not_read_is_ended() {
        let answer = || Full::new(Bytes::from(vec![7; 2 * UNCOUNTED_ANSWER_BYTES]));
        let (end, ended) = oneshot::channel();
        let _untaken = AnswerBody::new(answer(), None).watched(WITHIN, || end.send(()).unwrap());
        ended.await.unwrap();
        // Here the connection has taken the bytes, and cannot send them.
        let (end, ended) = oneshot::channel();
        let mut taken = AnswerBody::new(answer(), None).watched(WITHIN, || end.send(()).unwrap());
        let _unsent = taken.frame().await.unwrap().unwrap();
        ended.await.unwrap();
    }

    #[tokio::test]
    async fn a_call_whose_client_waits_for_data_is_not_ended() {
        let (end, mut ended) = oneshot::channel::<()>();
        let silent = StreamBody::new(stream::pending::<Result<Frame<Bytes>, Infallible>>());
        let places = budget(1);
        let mut body = AnswerBody::new(silent, places.try_take(1).ok()).watched(WITHIN, || drop(end));
        assert!(futures::poll!(pin!(body.frame())).is_pending());
        sleep(5 * WITHIN).await;
        assert!(ended.try_recv().is_err_and(|error| error == oneshot::error::TryRecvError::Empty));
        assert_eq!(places.used(), 1);
        drop(body);
        assert_eq!(places.used(), 0);
    }
}
