//! A stream that is polled again only after it has woken its task. Code that writes a response polls its
//! source two or three more times for each response. Through all layers of a request body, that would cost as
//! much as receiving the request itself.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;
use futures::{Stream, StreamExt};

/// Wraps a stream as described at the top of the file. The stream must wake its task whenever it has an item.
/// A stream that expects to be polled anyway would never be polled again.
pub struct PollOnWake<S> {
    stream: S,
    flag: Arc<WakeFlag>,
    /// Sets `flag` when the stream wakes its task.
    waker: Waker,
}

struct WakeFlag {
    is_woken: AtomicBool,
    listener: AtomicWaker,
}

impl<S> PollOnWake<S> {
    pub fn new(stream: S) -> Self {
        let flag = Arc::new(WakeFlag { is_woken: AtomicBool::new(true), listener: AtomicWaker::new() });
        Self { stream, waker: Waker::from(Arc::clone(&flag)), flag }
    }
}

impl<S: Stream + Unpin> Stream for PollOnWake<S> {
    type Item = S::Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<S::Item>> {
        let this = &mut *self;
        // Register first, then read the flag. `wake` does it in the opposite order, so no wake-up is lost.
        this.flag.listener.register(context.waker());
        if !this.flag.is_woken.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let polled = this.stream.poll_next_unpin(&mut Context::from_waker(&this.waker));
        if polled.is_ready() {
            // The stream may already have more items.
            this.flag.is_woken.store(true, Ordering::Release);
        }
        polled
    }
}

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.listener.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::task::Poll;

    use futures::{StreamExt, stream};
    use tokio::sync::mpsc;

    use super::PollOnWake;

    #[tokio::test]
    async fn it_asks_only_after_a_call_and_misses_none() {
        let (send, mut receive) = mpsc::unbounded_channel();
        let (count, mut asked) = mpsc::unbounded_channel();
        let mut calls = PollOnWake::new(stream::poll_fn(move |context| {
            count.send(()).unwrap();
            receive.poll_recv(context)
        }));
        let mut asked = || std::iter::from_fn(|| asked.try_recv().ok()).count();
        assert!(futures::poll!(calls.next()).is_pending());
        assert!(futures::poll!(calls.next()).is_pending());
        assert_eq!(asked(), 1, "not again without a call");
        send.send(1).unwrap();
        send.send(2).unwrap();
        assert_eq!(futures::poll!(calls.next()), Poll::Ready(Some(1)));
        assert_eq!(futures::poll!(calls.next()), Poll::Ready(Some(2)), "what came with one call");
        assert!(futures::poll!(calls.next()).is_pending());
        assert_eq!(asked(), 3);
        let sending = tokio::spawn(async move {
            for n in 0..10_000 {
                send.send(n).unwrap();
                tokio::task::yield_now().await;
            }
        });
        assert_eq!(calls.by_ref().count().await, 10_000, "whoever waits is woken");
        sending.await.unwrap();
        assert_eq!(futures::poll!(calls.next()), Poll::Ready(None));
    }
}
