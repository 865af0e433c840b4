//! Timestamps that always increase, even across leaders. Each consists of physical milliseconds and an 18-bit
//! logical counter.
//!
//! A task that has requests takes one lock. Under it, the lease is checked, and numbers are allocated in
//! memory. They are below a bound that is applied through Raft, so no request waits for the disk. Another
//! task raises the bound in advance.

mod allocator;
mod cap;
mod clock;
mod external;
mod issuer;
mod reset;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

pub use allocator::TimestampWindow;
pub use cap::CapError;
pub use clock::{ClockReading, WallClock};
pub use external::{ExternalTimestampError, external, set_external};
pub use issuer::{TimestampCounters, TsoState};
use raft_core::BootTime;
pub use reset::{ResetError, TimestampReset};
use tokio::time::{Instant, timeout_at};

use self::issuer::{IssueError, Issuer, LeaseCheck};

pub const LOGICAL_BITS: u32 = 18;

/// The logical part is below this, and so is the count of one request.
pub const LOGICAL_END: u32 = 1 << LOGICAL_BITS;

/// Longest time for which requests wait while this member leads but may not serve yet, or while the bound is
/// reached.
pub const HOLD_MAX: Duration = Duration::from_secs(1);

/// A timestamp. In a reply, it is the highest of `count` timestamps. The others are directly below it, in the
/// same millisecond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp {
    /// Milliseconds since 1970.
    pub physical_ms: i64,
    /// Below [`LOGICAL_END`].
    pub logical: u32,
}

/// The response to one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampReply {
    /// The highest timestamp.
    pub timestamp: Timestamp,
    /// Number of timestamps, as in the request.
    pub count: u32,
}

/// Why a stream of timestamps ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TsoError {
    #[error("not leader")]
    NotLeader,
    /// The count is 0, or too high for one millisecond.
    #[error("tso count must be between 1 and {}, not {count}", LOGICAL_END - 1, count = .0)]
    Count(u32),
    #[error("timestamps are exhausted up to the saved bound; it could not be raised within 1 s")]
    BoundReached,
}

/// Serves requests for timestamps. It is cheap to clone.
#[derive(Clone)]
pub struct TsoHandle {
    issuer: Arc<Issuer>,
}

/// The thread that watches a lapsed lease for waiting requests. Dropping this value rejects all requests and
/// waits for the thread.
pub struct TsoThread {
    issuer: Arc<Issuer>,
    thread: Option<JoinHandle<()>>,
}

/// Starts to serve requests. `lease_holds` says whether this member's lease of a term holds at a given time.
pub fn start(clock: Arc<WallClock>, lease_holds: LeaseCheck) -> std::io::Result<(TsoHandle, TsoThread)> {
    let issuer = Arc::new(Issuer::new(clock, lease_holds));
    let watching = Arc::clone(&issuer);
    let thread = std::thread::Builder::new().name("tso".into()).spawn(move || watching.watch_lease())?;
    Ok((TsoHandle { issuer: Arc::clone(&issuer) }, TsoThread { issuer, thread: Some(thread) }))
}

impl TsoHandle {
    /// Serves a single request, for calls that are not streams.
    pub async fn request(&self, count: u32) -> Result<TimestampReply, TsoError> {
        let mut replies = Vec::with_capacity(1);
        self.serve(BootTime::now(), &[count], &mut replies).await?;
        replies.pop().ok_or(TsoError::Count(count))
    }

    /// Serves requests that were taken together, the first of them at `taken`. Appends the replies in the
    /// order of the requests, and returns their number. It is at least 1. It is lower than the number of
    /// requests if the bound is reached or a later count is wrong. The caller must then call again for the
    /// rest.
    ///
    /// While this member leads and may not serve yet, the call waits up to [`HOLD_MAX`]. If the call is
    /// dropped, only timestamps are lost.
    ///
    /// # Errors
    /// [`TsoError::Count`] if the first count is wrong. Otherwise, the reason why this member allocates no
    /// timestamps.
    pub async fn serve(
        &self,
        taken: BootTime,
        counts: &[u32],
        replies: &mut Vec<TimestampReply>,
    ) -> Result<usize, TsoError> {
        let good =
            counts.iter().position(|count| *count == 0 || *count >= LOGICAL_END).unwrap_or(counts.len());
        if let (0, Some(bad)) = (good, counts.first()) {
            return Err(TsoError::Count(*bad));
        }
        let counts = &counts[..good];
        self.counters().batches.record(counts.iter().map(|count| u64::from(*count)).sum(), 1);
        match self.issuer.issue(taken, counts, replies) {
            Ok(given) => Ok(given),
            Err(_) => self.hold(taken, counts, replies).await.inspect_err(|error| self.count_refused(error)),
        }
    }

    pub fn counters(&self) -> &TimestampCounters {
        self.issuer.counters()
    }

    /// Sets what this member may do in a term.
    pub fn set_state(&self, term: u64, state: TsoState) {
        self.issuer.set_state(term, state);
    }

    /// Resolves when the window is used up.
    pub async fn bound_wanted(&self) {
        self.issuer.bound_wanted().await;
    }

    /// Tries again after each change, for up to [`HOLD_MAX`].
    async fn hold(
        &self,
        taken: BootTime,
        counts: &[u32],
        replies: &mut Vec<TimestampReply>,
    ) -> Result<usize, TsoError> {
        let deadline = Instant::now() + HOLD_MAX;
        loop {
            let mut retry = std::pin::pin!(self.issuer.retry_signal());
            // This comes before the attempt, so that no change between the attempt and the wait is missed.
            retry.as_mut().enable();
            let error = match self.issuer.issue(taken, counts, replies) {
                Ok(given) => return Ok(given),
                Err(IssueError::NotLeading) => return Err(TsoError::NotLeader),
                Err(IssueError::NotYet) => TsoError::NotLeader,
                Err(IssueError::BoundReached) => TsoError::BoundReached,
            };
            if timeout_at(deadline, retry).await.is_err() {
                return Err(error);
            }
        }
    }

    fn count_refused(&self, error: &TsoError) {
        let counters = self.counters();
        let refused = match error {
            TsoError::BoundReached => &counters.refused_bound,
            TsoError::NotLeader | TsoError::Count(_) => &counters.refused_not_leading,
        };
        refused.fetch_add(1, Ordering::Relaxed);
    }
}

impl Drop for TsoThread {
    fn drop(&mut self) {
        self.issuer.stop();
        if let Some(thread) = self.thread.take() {
            // A panic in the thread has already been reported.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests;
