//! Memory for responses that clients have not read yet. If a client stops reading, its further calls wait for
//! its own memory, so it does not delay other clients.

use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use pd_front::{RequestContext, ResponseGuards};
use pd_limits::{Limits, Memory};
use prost::Message;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};
use tonic::codegen::BoxStream;
use tonic::{Response, Status};

use super::call::ConnectionState;

/// Reserves memory for the responses of one call.
#[derive(Clone, Copy)]
pub struct ResponseMemory<'a> {
    context: &'a RequestContext,
    max_wait: Duration,
}

impl<'a> ResponseMemory<'a> {
    pub fn of(context: &'a RequestContext) -> Self {
        Self { context, max_wait: pd_limits::MEMORY_WITHIN }
    }

    /// Reserves memory for a response of about `bytes` bytes that is about to be read. Waiting calls are
    /// served in order.
    ///
    /// # Errors
    /// `RESOURCE_EXHAUSTED` if there is no memory within 10 s.
    pub async fn reserve(self, bytes: usize) -> Result<Memory, Status> {
        let until = Instant::now() + self.max_wait;
        let of_connection = self.of_connection(bytes, until).await?;
        self.in_total(of_connection, bytes, until).await
    }

    /// Like [`Self::reserve`] for a response of unknown size, up to `most` bytes. Measures it only if there
    /// is too little memory for that size at the moment.
    pub async fn reserve_up_to<E: From<Status>>(
        self,
        most: usize,
        measure: impl Future<Output = Result<usize, E>>,
    ) -> Result<Memory, E> {
        let until = Instant::now() + self.max_wait;
        let of_connection = self.of_connection(most, until).await?;
        if let Ok(in_total) = self.context.limits().large_responses.try_take(of_connection.num_permits()) {
            return Ok(Memory { of_connection, in_total });
        }
        Ok(self.in_total(of_connection, measure.await?, until).await?)
    }

    /// Takes memory from the limit of the connection. If that is used up, the call waits for the client's own
    /// unread responses, so that it does not delay other clients.
    async fn of_connection(self, bytes: usize, until: Instant) -> Result<OwnedSemaphorePermit, Status> {
        let permits = pd_limits::permits(counted(bytes));
        let unread = Arc::clone(&ConnectionState::of(self.context).unread);
        let taken = timeout_at(until, unread.acquire_many_owned(permits)).await;
        let full = || full(pd_limits::UNREAD_BYTES_MAX, "responses on this connection");
        taken.ok().and_then(Result::ok).ok_or_else(full)
    }

    /// Takes memory from the limit for all connections, and gives back what the connection does not need.
    async fn in_total(
        self,
        mut of_connection: OwnedSemaphorePermit,
        bytes: usize,
        until: Instant,
    ) -> Result<Memory, Status> {
        let bytes = counted(bytes);
        drop(of_connection.split(of_connection.num_permits().saturating_sub(bytes)));
        let is_small = bytes <= pd_limits::SMALL_RESPONSE_BYTES;
        let Limits { small_responses, large_responses, .. } = self.context.limits();
        let (budget, what) =
            if is_small { (small_responses, "small responses") } else { (large_responses, "responses") };
        let taken = timeout_at(until, budget.take(bytes)).await;
        taken.map(|in_total| Memory { of_connection, in_total }).map_err(|_| {
            let over = budget.over(bytes);
            full(over.max, &format!("{what}{}", over.whose()))
        })
    }
}

/// The size with which a response counts. Two of the largest fit into the limit of a connection. A response
/// without keys counts, too.
fn counted(bytes: usize) -> usize {
    bytes.clamp(1, pd_limits::UNREAD_BYTES_MAX / 2)
}

fn full(max: usize, what: &str) -> Status {
    Status::resource_exhausted(format!(
        "{} MiB of {what} are waiting for their clients to read them, which is the limit: read them or cancel their \
         calls, then try again",
        max >> 20
    ))
}

/// Keeps as much of `memory` as the message needs until the client has read it.
pub fn holding<A: Message>(mut response: Response<A>, memory: Memory) -> Response<A> {
    let memory = memory.shrink_to(response.get_ref().encoded_len());
    response.extensions_mut().insert(ResponseGuards::from(memory));
    response
}

/// The response for a stream that adds the memory of each message to `guards`.
pub fn guarded_stream<A>(
    messages: impl Stream<Item = Result<A, Status>> + Send + 'static,
    guards: ResponseGuards,
) -> Response<BoxStream<A>> {
    let mut response: Response<BoxStream<A>> = Response::new(Box::pin(messages));
    response.extensions_mut().insert(guards);
    response
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    const LARGE: usize = pd_limits::RESPONSE_BYTES_MAX;

    fn impatient(context: &RequestContext) -> ResponseMemory<'_> {
        ResponseMemory { context, max_wait: Duration::ZERO }
    }

    /// Reserves large responses on a connection until one is rejected.
    async fn fill(context: &RequestContext) -> Vec<Memory> {
        let mut held = Vec::new();
        while let Ok(memory) = impatient(context).reserve(LARGE).await {
            held.push(memory);
        }
        held
    }

    #[tokio::test]
    async fn responses_that_nobody_reads_are_bounded_together() {
        let (limits, mut held) = (Limits::new(), Vec::new());
        while limits.large_responses.used() < limits.large_responses.max() {
            held.extend(fill(&RequestContext::for_test(&limits)).await);
        }
        assert_eq!(held.len(), limits.large_responses.max() / LARGE);
        let context = RequestContext::for_test(&limits);
        let memory = impatient(&context);
        let rejected = memory.reserve(LARGE).await.err().unwrap();
        assert_eq!(rejected.code(), Code::ResourceExhausted);
        assert!(rejected.message().starts_with("64 MiB of responses are waiting"), "{rejected}");
        // Small responses have memory of their own.
        let small = memory.reserve(pd_limits::SMALL_RESPONSE_BYTES).await.unwrap();
        let measured = memory.reserve_up_to(LARGE, async { Ok::<_, Status>(9) }).await.unwrap();
        assert_eq!((small.bytes(), measured.bytes()), (pd_limits::SMALL_RESPONSE_BYTES, 9));
        // A waiting response gets the memory that others free.
        let mut waiting =
            std::pin::pin!(ResponseMemory { max_wait: Duration::from_secs(600), ..memory }.reserve(LARGE));
        assert!(futures::poll!(waiting.as_mut()).is_pending());
        let _halves: Vec<_> = held.drain(..2).map(|memory| memory.shrink_to(LARGE / 2)).collect();
        let _granted = waiting.await.unwrap();
        assert!(memory.reserve(LARGE).await.is_err());
    }

    #[tokio::test]
    async fn a_connection_with_unread_responses_delays_only_its_own_calls() {
        let limits = Limits::new();
        let (greedy, other) = (RequestContext::for_test(&limits), RequestContext::for_test(&limits));
        let held = fill(&greedy).await;
        assert_eq!(held.len(), pd_limits::UNREAD_BYTES_MAX / LARGE);
        let rejected = impatient(&greedy).reserve(1).await.err().unwrap();
        assert!(
            rejected.message().starts_with("16 MiB of responses on this connection are waiting"),
            "{rejected}"
        );
        impatient(&other).reserve(LARGE).await.unwrap();
    }
}
