//! The load: writers and readers. Each has its own keys, and compares every read with what it has written.

mod final_read;
mod gaps;
mod ledger;
mod raw_client;
mod shape;
mod writer;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::JoinSet;

pub use final_read::{FinalRead, read_back};
pub use gaps::{Gaps, Window};
pub use ledger::{KeyContent, KeyLedger};
pub use raw_client::RawClient;
pub use shape::{KEYS_EACH, WRITERS};
pub use writer::fill;

use writer::LoadWriter;

/// Wrong values that are described in full. Further ones are only counted.
const LOST_KEPT: usize = 20;

#[derive(Debug)]
pub struct LoadState {
    stop: AtomicBool,
    /// Number of completed operations, including reads.
    pub operations: AtomicU64,
    /// Number of operations that failed and were retried.
    pub errors: AtomicU64,
    last_error: Mutex<String>,
    /// How long writes took.
    pub writes: Gaps,
    lost: Mutex<Lost>,
}

#[derive(Debug, Default)]
struct Lost {
    keys: std::collections::BTreeSet<u64>,
    reported: Vec<String>,
}

impl LoadState {
    fn new() -> LoadState {
        LoadState {
            stop: AtomicBool::new(false),
            operations: AtomicU64::new(0),
            errors: AtomicU64::new(0),
            last_error: Mutex::default(),
            writes: Gaps::default(),
            lost: Mutex::default(),
        }
    }

    pub fn stopping(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn failed(&self, error: &str) {
        self.errors.fetch_add(1, Ordering::Relaxed);
        *self.last_error.lock().unwrap_or_else(PoisonError::into_inner) = error.to_string();
    }

    pub fn last_error(&self) -> String {
        self.last_error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records that a read returned a wrong value. Each key counts once.
    pub fn lost(&self, key: u64, text: String) {
        let mut lost = self.lost.lock().unwrap_or_else(PoisonError::into_inner);
        if lost.keys.insert(key) && lost.reported.len() < LOST_KEPT {
            lost.reported.push(text);
        }
    }

    /// Returns the number of keys with wrong values, and descriptions of the first of them.
    pub fn losses(&self) -> (u64, Vec<String>) {
        let lost = self.lost.lock().unwrap_or_else(PoisonError::into_inner);
        (lost.keys.len() as u64, lost.reported.clone())
    }
}

#[derive(Debug)]
pub struct ClientLoad {
    shared: Arc<LoadState>,
    writers: JoinSet<()>,
    ledgers: Vec<Arc<Mutex<KeyLedger>>>,
}

impl ClientLoad {
    /// Starts one task for each ledger.
    pub fn start(client: &RawClient, ledgers: Vec<KeyLedger>) -> ClientLoad {
        let shared = Arc::new(LoadState::new());
        let ledgers: Vec<_> = ledgers.into_iter().map(|ledger| Arc::new(Mutex::new(ledger))).collect();
        let mut writers = JoinSet::new();
        for (number, ledger) in ledgers.iter().enumerate() {
            let writer = LoadWriter::new(number as u64, client.clone(), ledger.clone(), shared.clone());
            writers.spawn(writer.run());
        }
        ClientLoad { shared, writers, ledgers }
    }

    pub fn shared(&self) -> &Arc<LoadState> {
        &self.shared
    }

    /// Ends the load and returns the ledgers in the order of their writers. A writer that does not end within
    /// `limit` is aborted, and the result of its current write stays unknown.
    pub async fn stop(mut self, limit: Duration) -> (Arc<LoadState>, Vec<KeyLedger>) {
        self.shared.stop.store(true, Ordering::Relaxed);
        let all = async { while self.writers.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(limit, all).await;
        self.writers.shutdown().await;
        let take = |ledger: &Arc<Mutex<KeyLedger>>| {
            std::mem::take(&mut *ledger.lock().unwrap_or_else(PoisonError::into_inner))
        };
        (self.shared, self.ledgers.iter().map(take).collect())
    }
}
