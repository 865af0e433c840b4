//! Counters for each store. The cluster's owner updates them once per batch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwap;
use raft_core::{Durations, Sizes};

/// Counts by store id. The counts of a removed store stay: a cluster has few stores.
#[derive(Default)]
pub struct CountsByStore(ArcSwap<BTreeMap<u64, Arc<StoreCounts>>>);

#[derive(Default)]
pub struct StoreCounts {
    /// Region heartbeats that the planner accepted.
    pub heartbeats_taken: AtomicU64,
    /// Region heartbeats that the planner rejected.
    pub heartbeats_refused: AtomicU64,
    /// Heartbeat streams that were bound to the store.
    pub binds: AtomicU64,
    /// Commands put on the store's heartbeat stream.
    pub commands_sent: AtomicU64,
    /// Commands that were dropped because the store had no stream, or its queue was full.
    pub commands_dropped: AtomicU64,
    /// Reports of buckets that were kept.
    pub buckets_taken: AtomicU64,
    /// Reports of buckets that were rejected.
    pub buckets_refused: AtomicU64,
    /// The seconds that reports of buckets cover.
    pub bucket_intervals: Sizes,
    /// The age of Region heartbeats on arrival. Only the store's stream writes it, once per heartbeat.
    pub region_heartbeat_ages: Durations,
    /// Time in the planner for a Region heartbeat.
    pub region_heartbeats_took: Durations,
    /// Time in the cluster's owner for a store heartbeat.
    pub store_heartbeats_took: Durations,
}

impl CountsByStore {
    /// The counts of a store, without a lock. The first call for a store copies the table.
    pub fn of(&self, store: u64) -> Arc<StoreCounts> {
        if let Some(counts) = self.0.load().get(&store) {
            return Arc::clone(counts);
        }
        self.0.rcu(|table| {
            let mut table = BTreeMap::clone(table);
            table.entry(store).or_default();
            table
        });
        self.of(store)
    }
}

impl StoreCounts {
    /// The planner has handled a batch of Region heartbeats in this time.
    pub fn region_heartbeats(&self, taken: u64, refused: u64, took: Duration) {
        self.heartbeats_taken.fetch_add(taken, Relaxed);
        self.heartbeats_refused.fetch_add(refused, Relaxed);
        let all = u32::try_from(taken + refused).unwrap_or(u32::MAX).max(1);
        self.region_heartbeats_took.record_time(took / all, u64::from(all));
    }
}
