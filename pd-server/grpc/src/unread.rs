//! Memory for answers that clients have not read yet. A client that does not read first waits for its own answers, and
//! then loses its call.

use std::sync::Arc;
use std::time::Duration;

use pd_limits::{AnswerBody, AnswerMemory, Budget, Memory};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;

use super::call::Call;

/// The limits for unread answers of this process.
pub const UNREAD: UnreadLimits = UnreadLimits {
    large: &pd_limits::LARGE_ANSWERS,
    small: &pd_limits::SMALL_ANSWERS,
    max_wait: pd_limits::MEMORY_WITHIN,
};

#[derive(Clone, Copy)]
pub struct UnreadLimits {
    large: &'static Budget,
    small: &'static Budget,
    max_wait: Duration,
}

impl UnreadLimits {
    /// Reserves memory for an answer of about `bytes` bytes that is about to be read. Waiting calls are served in
    /// order.
    ///
    /// # Errors
    /// `RESOURCE_EXHAUSTED` if there is no memory within 10 s.
    pub async fn reserve(self, call: &Call, bytes: usize) -> Result<Memory, Status> {
        let until = Instant::now() + self.max_wait;
        let of_connection = self.of_connection(call, bytes, until).await?;
        self.in_total(of_connection, bytes, until).await
    }

    /// Like [`Self::reserve`] for an answer of unknown size, up to `most` bytes. Measures it only if there is too little
    /// memory for that size at the moment.
    pub async fn reserve_up_to<E: From<Status>>(
        self,
        call: &Call,
        most: usize,
        measure: impl Future<Output = Result<usize, E>>,
    ) -> Result<Memory, E> {
        let until = Instant::now() + self.max_wait;
        let of_connection = self.of_connection(call, most, until).await?;
        if let Ok(in_total) = self.large.try_take(of_connection.num_permits()) {
            return Ok(Memory { of_connection, in_total });
        }
        Ok(self.in_total(of_connection, measure.await?, until).await?)
    }

    /// Takes memory from the limit of the connection. If that is used up, the call waits for the client's own unread
    /// answers, so that it does not delay other clients.
    async fn of_connection(
        self,
        call: &Call,
        bytes: usize,
        until: Instant,
    ) -> Result<OwnedSemaphorePermit, Status> {
        let permits = pd_limits::permits(counted(bytes));
        let taken = timeout_at(until, Arc::clone(call.unread()).acquire_many_owned(permits)).await;
        let full = || full(pd_limits::UNREAD_BYTES_MAX, "answers on this connection");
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
        let is_small = bytes <= pd_limits::SMALL_ANSWER_BYTES;
        let (budget, what) = if is_small { (self.small, "small answers") } else { (self.large, "answers") };
        let taken = timeout_at(until, budget.take(bytes)).await;
        taken.map(|in_total| Memory { of_connection, in_total }).map_err(|_| {
            let over = budget.over(bytes);
            full(over.max, &format!("{what}{}", over.whose()))
        })
    }
}

/// The size with which an answer counts. Two of the largest fit into the limit of a connection. An answer without keys
/// counts, too.
fn counted(bytes: usize) -> usize {
    bytes.clamp(1, pd_limits::UNREAD_BYTES_MAX / 2)
}

fn full(max: usize, what: &str) -> Status {
    Status::resource_exhausted(format!(
        "{} MiB of {what} wait until their clients read them, and no more are made meanwhile: read them or end their calls, \
         then ask again",
        max >> 20
    ))
}

/// Keeps the memory that is attached to a response until its client has read it. A client that takes nothing for a
/// minute loses the call.
pub fn keep_memory(mut response: http::Response<Body>) -> http::Response<Body> {
    let Some(memory) = response.extensions_mut().remove::<AnswerMemory>() else { return response };
    let call = Call::current();
    response.map(|body| {
        let body = AnswerBody::new(body, None).with_memory(memory);
        Body::new(body.watched(pd_limits::READ_WITHIN, move || call.end()))
    })
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    const LARGE: usize = pd_limits::ANSWER_BYTES_MAX;

    /// The limits of this process, apart from those that other tests use, and without waiting.
    fn limits() -> UnreadLimits {
        let apart = |budget: &Budget| &*Box::leak(Box::new(Budget::of_bytes("test", budget.max())));
        UnreadLimits { large: apart(UNREAD.large), small: apart(UNREAD.small), max_wait: Duration::ZERO }
    }

    /// Reserves all memory for large answers, from as many connections as necessary.
    async fn fill(unread: UnreadLimits) -> Vec<Memory> {
        let mut held = Vec::new();
        while unread.large.used() < unread.large.max() {
            let (call, before) = (Call::current(), held.len());
            while let Ok(memory) = unread.reserve(&call, LARGE).await {
                held.push(memory);
            }
            assert!(
                held.len() - before <= pd_limits::UNREAD_BYTES_MAX / LARGE,
                "one connection has its share only"
            );
        }
        held
    }

    #[tokio::test]
    async fn answers_that_nobody_reads_are_bounded_together() {
        let unread = limits();
        let mut held = fill(unread).await;
        assert_eq!(held.len(), unread.large.max() / LARGE);
        let call = Call::current();
        let refused = unread.reserve(&call, LARGE).await.err().unwrap();
        assert_eq!(refused.code(), Code::ResourceExhausted);
        assert!(refused.message().starts_with("64 MiB of answers wait"), "{}", refused.message());
        // Small answers have separate memory, and do not use that of others.
        let small = unread.reserve(&call, pd_limits::SMALL_ANSWER_BYTES).await.unwrap();
        let measured = unread.reserve_up_to(&call, LARGE, async { Ok::<_, Status>(9) }).await.unwrap();
        assert_eq!((small.bytes(), measured.bytes()), (pd_limits::SMALL_ANSWER_BYTES, 9));
        let halves: Vec<_> = held.drain(..2).map(|memory| memory.shrink_to(LARGE / 2)).collect();
        held.push(unread.reserve(&call, LARGE).await.unwrap());
        assert!(unread.reserve(&call, LARGE).await.is_err());
        drop(halves);
        unread.reserve(&call, LARGE).await.unwrap();
    }

    #[tokio::test]
    async fn a_connection_with_unread_answers_delays_only_its_own_calls() {
        let unread = limits();
        let (greedy, other) = (Call::current(), Call::current());
        let mut held = Vec::new();
        while let Ok(memory) = unread.reserve(&greedy, LARGE).await {
            held.push(memory);
        }
        assert_eq!(held.len(), pd_limits::UNREAD_BYTES_MAX / LARGE);
        let refused = unread.reserve(&greedy, 1).await.err().unwrap();
        assert!(
            refused.message().starts_with("16 MiB of answers on this connection wait"),
            "{}",
            refused.message()
        );
        unread.reserve(&other, LARGE).await.unwrap();
    }

    /// A waiting answer gets the memory that another one frees.
    #[tokio::test]
    async fn an_answer_waits_for_memory() {
        let unread = limits();
        let mut held = fill(unread).await;
        let patient = UnreadLimits { max_wait: Duration::from_secs(600), ..unread };
        let call = Call::current();
        let mut waiting = std::pin::pin!(patient.reserve(&call, LARGE));
        assert!(futures::poll!(waiting.as_mut()).is_pending());
        held.pop();
        waiting.await.unwrap();
    }
}
