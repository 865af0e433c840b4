//! What clients that may only read can use together, so that many look-ups, watches and lists leave room for stores, members,
//! operators and admins, and for timestamps. Access control says who they are. While access is open, there are none.

use std::num::NonZero;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};
use std::thread::available_parallelism;
use std::time::Duration;

use hyper::body::{Body, Frame, SizeHint};
use tokio::task::futures::TaskLocalFuture;

use super::{
    BudgetPart, ClientLimited, Pace, READ_REQUESTS, READ_REQUESTS_PER_CPU_MAX, TURN_WITHIN, permits,
};

/// Time for which their requests may come faster. Many programs together send more at once than one address.
const BURST: Duration = Duration::from_millis(100);

tokio::task_local! {
    /// Whether the current task works for such a client.
    static IS_READER: bool;
}

/// The rate of all their requests.
struct ReadRate {
    requests_per_second: usize,
    pace: Pace,
}

static RATE: LazyLock<ReadRate> =
    LazyLock::new(|| ReadRate::with_cpus(available_parallelism().map_or(1, NonZero::get)));

impl ReadRate {
    fn with_cpus(cpus: usize) -> Self {
        let requests_per_second = READ_REQUESTS_PER_CPU_MAX * cpus;
        let interval = Duration::from_secs(1) / permits(requests_per_second);
        Self { requests_per_second, pace: Pace::new(interval, BURST, TURN_WITHIN) }
    }

    /// Waits until `requests` more requests are within the rate.
    async fn turn(&self, requests: usize) -> Result<(), ClientLimited> {
        match self.pace.turn(requests).await {
            true => Ok(()),
            false => Err(ClientLimited::ReadRate(self.requests_per_second)),
        }
    }
}

/// Runs work for a client. For a reader, each [`Budget`](super::Budget) then keeps room for others. A task that `work` starts
/// does not know the client.
pub fn as_reader<F: Future>(is_reader: bool, work: F) -> TaskLocalFuture<bool, F> {
    IS_READER.scope(is_reader, work)
}

/// Whether the current task works for a client that may only read.
pub fn is_reader() -> bool {
    IS_READER.try_get().unwrap_or(false)
}

/// Admits a request that counts as `requests` requests. Returns its place, which it keeps until its answer is sent.
///
/// # Errors
/// Readers have too many requests in progress, or this one would wait for longer than [`TURN_WITHIN`].
pub async fn admit_reader(requests: usize) -> Result<BudgetPart, ClientLimited> {
    let place = READ_REQUESTS.try_take(1).map_err(|over| ClientLimited::ReadRequests(over.max))?;
    turn(requests).await?;
    Ok(place)
}

/// Waits until `requests` more requests are within the rate of all readers.
pub(super) async fn turn(requests: usize) -> Result<(), ClientLimited> {
    RATE.turn(requests).await
}

/// The body of an answer to a reader. What is taken from a budget while it is sent counts for readers, too.
pub struct ReaderBody<B> {
    body: B,
    _place: BudgetPart,
}

impl<B> ReaderBody<B> {
    pub fn new(body: B, place: BudgetPart) -> Self {
        Self { body, _place: place }
    }
}

impl<B: Body + Unpin> Body for ReaderBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let body = Pin::new(&mut self.body);
        IS_READER.sync_scope(true, || body.poll_frame(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::ready;

    use bytes::Bytes;
    use futures::{StreamExt, stream};
    use http_body_util::{BodyExt, StreamBody};

    use super::*;

    #[tokio::test]
    async fn a_request_keeps_its_place_until_its_answer_is_sent() {
        let place = admit_reader(1).await.unwrap();
        // A part arrives only where the client is known.
        let parts = stream::iter(["a", "b"]).filter(|_| ready(is_reader()));
        let parts = parts.map(|part| Ok::<_, Infallible>(Frame::data(Bytes::from(part))));
        let body = ReaderBody::new(StreamBody::new(parts), place);
        assert_eq!((READ_REQUESTS.used(), is_reader()), (1, false));
        assert_eq!(body.collect().await.unwrap().to_bytes(), "ab");
        assert_eq!((READ_REQUESTS.used(), is_reader()), (0, false));
    }

    #[tokio::test]
    async fn requests_beyond_the_rate_of_all_readers_are_refused() {
        let rate = ReadRate::with_cpus(2);
        assert_eq!(rate.turn(60 * rate.requests_per_second).await, Ok(()));
        let refused = rate.turn(1).await.unwrap_err();
        assert_eq!(refused, ClientLimited::ReadRate(2 * READ_REQUESTS_PER_CPU_MAX));
        assert!(refused.to_string().starts_with("clients with the role read send more than"), "{refused}");
    }
}
