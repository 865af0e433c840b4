//! Checks the leader's lease and allocates timestamps under a single lock.
//!
//! The task that has the requests takes the lock itself. A separate thread would cost each task two context
//! switches.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use raft_core::{BootTime, Durations, Sizes};
use tokio::sync::Notify;

use super::allocator::{Allocator, TimestampWindow};
use super::{Timestamp, TimestampReply, WallClock};

/// Interval at which the lease is checked while requests wait for it. Nothing wakes them when the lease holds
/// again.
const RETRY: Duration = Duration::from_millis(2);

/// Checks whether this member holds the lease of a term at a given time. The caller must have read the time
/// just now.
pub(super) type LeaseCheck = Box<dyn Fn(u64, BootTime) -> bool + Send + Sync>;

/// Whether this member may serve requests for timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TsoState {
    /// This member does not lead. Requests are rejected immediately.
    #[default]
    Following,
    /// This member leads, but its first bound is not applied yet. Requests wait.
    Preparing,
    /// This member may allocate timestamps in this window while it holds its lease.
    Serving(TimestampWindow),
}

/// Why no timestamp was allocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IssueError {
    /// This member does not lead, so waiting does not help.
    NotLeading,
    /// This member leads, but has no bound or no lease yet.
    NotYet,
    /// No timestamp is left below the bound.
    BoundReached,
}

pub(super) struct Issuer {
    inner: Mutex<IssuerState>,
    pub(super) clock: Arc<WallClock>,
    lease_holds: LeaseCheck,
    /// Signals that a request has found the lease lapsed. [`Issuer::watch_lease`] then watches it.
    lapsed: Condvar,
    /// Wakes all waiting requests, so that they are tried again.
    retry: Notify,
    /// Wakes the task that raises the bound.
    bound_wanted: Notify,
    counters: TimestampCounters,
}

#[derive(Default)]
struct IssuerState {
    /// The term of `state`.
    term: u64,
    state: TsoState,
    allocator: Allocator,
    /// A request has found the lease lapsed, and waits until it holds again.
    lapsed: bool,
    stopping: bool,
}

#[derive(Debug, Default)]
pub struct TimestampCounters {
    pub requests: AtomicU64,
    pub timestamps: AtomicU64,
    /// Number of allocation rounds. Each has one check of the lease.
    pub rounds: AtomicU64,
    /// Physical part of the last timestamp, in milliseconds.
    pub physical_ms: AtomicU64,
    /// Earliest physical part that the current leader may allocate, in milliseconds.
    pub first_ms: AtomicU64,
    /// Histogram of the time until a request gets its timestamps. For requests that were taken together, the
    /// time starts when the first of them was taken.
    pub latency: Durations,
    /// Histogram of the number of timestamps in requests that were taken together.
    pub batches: Sizes,
    /// Number of calls that were rejected because this member did not lead or its lease was over.
    pub refused_not_leading: AtomicU64,
    /// Number of calls that were rejected because the bound could not be raised in time.
    pub refused_bound: AtomicU64,
    /// Number of times that this member has raised the bound.
    pub bounds_saved: AtomicU64,
    /// Number of times that the system clock went back while this member led.
    pub clock_setbacks: AtomicU64,
}

impl Issuer {
    pub(super) fn new(clock: Arc<WallClock>, lease_holds: LeaseCheck) -> Self {
        Self {
            inner: Mutex::default(),
            clock,
            lease_holds,
            lapsed: Condvar::new(),
            retry: Notify::new(),
            bound_wanted: Notify::new(),
            counters: TimestampCounters::default(),
        }
    }

    pub(super) fn counters(&self) -> &TimestampCounters {
        &self.counters
    }

    /// No later timestamp is below this one. It is 0 until this process has allocated one.
    pub(super) fn last(&self) -> Timestamp {
        self.inner.lock().allocator.last()
    }

    /// Allocates timestamps for requests that have arrived, in their order and as far as the bound allows.
    /// Returns how many requests have a reply. That is at least one, otherwise there is an error. `taken` is
    /// when the first request was taken.
    ///
    /// Rule 6: the caller has already taken all requests in `counts`. Now clock and lease are read, then
    /// numbers are allocated, and then the caller responds. No request is admitted after the check (rule 1,
    /// item 10).
    pub(super) fn issue(
        &self,
        taken: BootTime,
        counts: &[u32],
        replies: &mut Vec<TimestampReply>,
    ) -> Result<usize, IssueError> {
        let mut inner = self.inner.lock();
        let window = match inner.state {
            _ if inner.stopping => return Err(IssueError::NotLeading),
            TsoState::Following => return Err(IssueError::NotLeading),
            TsoState::Preparing => return Err(IssueError::NotYet),
            TsoState::Serving(window) => window,
        };
        let now = BootTime::now();
        if !(self.lease_holds)(window.term, now) {
            inner.lapsed = true;
            self.lapsed.notify_one();
            return Err(IssueError::NotYet);
        }
        let now_ms = self.clock.now_ms_at(now);
        let before = replies.len();
        let mut timestamps = 0;
        for &count in counts {
            let Some(timestamp) = inner.allocator.allocate(window, now_ms, count) else { break };
            replies.push(TimestampReply { timestamp, count });
            timestamps += u64::from(count);
        }
        let physical_ms = u64::try_from(inner.allocator.last().physical_ms).unwrap_or(0);
        // This happens under the lock, so that the value never falls.
        self.counters.physical_ms.store(physical_ms, Ordering::Relaxed);
        drop(inner);
        let given = replies.len() - before;
        self.count(Duration::from_nanos(now.0.saturating_sub(taken.0)), given as u64, timestamps);
        if given < counts.len() {
            self.bound_wanted.notify_one();
        }
        if given == 0 { Err(IssueError::BoundReached) } else { Ok(given) }
    }

    /// Called before the replies are sent. So a client that has its reply finds it counted.
    fn count(&self, waited: Duration, requests: u64, timestamps: u64) {
        let counters = &self.counters;
        counters.requests.fetch_add(requests, Ordering::Relaxed);
        counters.timestamps.fetch_add(timestamps, Ordering::Relaxed);
        counters.rounds.fetch_add(1, Ordering::Relaxed);
        if requests > 0 {
            counters.latency.record_time(waited, requests);
        }
    }

    /// Resolves when more timestamps may be available, so that the caller can try again. Call this before the
    /// attempt, so that no change is missed.
    pub(super) fn retry_signal(&self) -> tokio::sync::futures::Notified<'_> {
        self.retry.notified()
    }

    /// Resolves when no timestamp is left below the bound.
    pub(super) async fn bound_wanted(&self) {
        self.bound_wanted.notified().await;
    }

    /// Sets what this member may do in a term. Once it has lost leadership in a term, further calls for this
    /// term are ignored, because they come too late from the leader's task.
    pub(super) fn set_state(&self, term: u64, state: TsoState) {
        let mut inner = self.inner.lock();
        if term < inner.term || term == inner.term && inner.state == TsoState::Following {
            return;
        }
        (inner.term, inner.state) = (term, state);
        if let TsoState::Serving(window) = state {
            self.counters.first_ms.store(u64::try_from(window.start_ms).unwrap_or(0), Ordering::Relaxed);
        }
        inner.lapsed = false;
        drop(inner);
        self.retry.notify_waiters();
    }

    /// Continues timestamps above `target`, if this member still serves in `term`. The caller has raised the
    /// applied bound above `target`.
    pub(super) fn advance(&self, term: u64, target: Timestamp) -> bool {
        let mut inner = self.inner.lock();
        if inner.stopping || inner.term != term || !matches!(inner.state, TsoState::Serving(_)) {
            return false;
        }
        inner.allocator.advance(target);
        drop(inner);
        // The leader's task does not know the new bound yet.
        self.bound_wanted.notify_one();
        true
    }

    /// Rejects all requests from now on.
    pub(super) fn stop(&self) {
        self.inner.lock().stopping = true;
        self.lapsed.notify_one();
        self.retry.notify_waiters();
    }

    /// Wakes waiting requests once a lapsed lease holds again. Returns after [`Issuer::stop`]. Costs nothing
    /// while the lease holds.
    pub(super) fn watch_lease(&self) {
        let mut inner = self.inner.lock();
        while !inner.stopping {
            if !inner.lapsed {
                self.lapsed.wait(&mut inner);
                continue;
            }
            self.lapsed.wait_for(&mut inner, RETRY);
            // With any other state, `set_state` wakes the requests.
            let TsoState::Serving(window) = inner.state else { continue };
            if inner.lapsed && (self.lease_holds)(window.term, BootTime::now()) {
                inner.lapsed = false;
                self.retry.notify_waiters();
            }
        }
    }
}
