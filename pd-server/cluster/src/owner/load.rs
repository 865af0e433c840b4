//! Measures how busy the cluster owner is. With these metrics, users can see that a queue grows before it is
//! full.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::Cluster;

/// Counters that only the owner writes. Any thread can read them.
#[derive(Debug, Default)]
pub struct OwnerLoad {
    planner_ns: AtomicU64,
    rounds: AtomicU64,
}

impl OwnerLoad {
    /// Counts one round of the loop in which the planner worked for `took`.
    pub fn count(&self, took: Duration) {
        self.planner_ns.fetch_add(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX), Relaxed);
        self.rounds.fetch_add(1, Relaxed);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueDepth {
    /// Number of entries that wait now.
    pub waiting: usize,
    /// Most entries that can wait.
    pub limit: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoadView {
    pub requests: QueueDepth,
    pub heartbeat_batches: QueueDepth,
    /// Time that the planner has worked since this leader term started.
    pub planner_time: Duration,
    /// Number of rounds of the owner's loop in that time.
    pub rounds: u64,
}

impl Cluster {
    /// How busy the owner is. This does not send it a request.
    pub fn load(&self) -> LoadView {
        let depth = |limit: usize, free: usize| QueueDepth { waiting: limit.saturating_sub(free), limit };
        LoadView {
            requests: depth(self.requests.max_capacity(), self.requests.capacity()),
            heartbeat_batches: depth(self.heartbeats.max_capacity(), self.heartbeats.capacity()),
            planner_time: Duration::from_nanos(self.owner_load.planner_ns.load(Relaxed)),
            rounds: self.owner_load.rounds.load(Relaxed),
        }
    }
}
