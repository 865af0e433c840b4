//! PD clients that only request timestamps and IDs, and pass them all to the checkers.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use models::{IdChecker, TimestampChecker};
use pd_client::{Client, Error};
use testkit::cluster::Cluster;
use tokio::task::JoinSet;

use super::load::Gaps;

/// Clients that request timestamps in batches. One more client requests them one at a time.
const BULK_CLIENTS: usize = 3;
const BULK: u32 = 100;
const ID_CLIENTS: usize = 3;
const IDS: u32 = 7;
/// Pauses between requests, so that the probes leave enough CPU time to the cluster on a small machine.
const PAUSE_OF_ONE: Duration = Duration::from_millis(10);
const PAUSE_OF_BULK: Duration = Duration::from_millis(50);
const PAUSE_OF_IDS: Duration = Duration::from_millis(200);
/// Latencies from which the 99th percentile is calculated.
const TIMES_KEPT: usize = 2_000;

#[derive(Debug, Default)]
pub struct ProbeResults {
    pub timestamps: TimestampChecker,
    pub ids: IdChecker,
    /// Times between two responses of the client with one request in flight.
    pub gaps: Gaps,
    pace: Mutex<ProbeRate>,
}

#[derive(Debug, Default)]
struct ProbeRate {
    times: VecDeque<Duration>,
    last_response: Option<Instant>,
    last_served: Option<Instant>,
    last_error: String,
}

impl ProbeResults {
    /// The 99th percentile of the recent latencies of the client with one request in flight.
    pub fn p99(&self) -> Duration {
        let mut times: Vec<Duration> = self.pace().times.iter().copied().collect();
        times.sort_unstable();
        times.get(times.len() * 99 / 100).copied().unwrap_or_default()
    }

    /// When the client with one request in flight sent the last request that got a response.
    pub fn last_served(&self) -> Option<Instant> {
        self.pace().last_served
    }

    pub fn last_error(&self) -> String {
        self.pace().last_error.clone()
    }

    fn pace(&self) -> std::sync::MutexGuard<'_, ProbeRate> {
        self.pace.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn failed(&self, error: &Error) {
        self.pace().last_error = error.to_string();
    }

    fn responded(&self, asked: Instant) {
        let now = Instant::now();
        let mut pace = self.pace();
        pace.last_served = Some(asked);
        if let Some(last) = pace.last_response.replace(now) {
            self.gaps.waited(last, now);
        }
        if pace.times.len() == TIMES_KEPT {
            pace.times.pop_front();
        }
        pace.times.push_back(now - asked);
    }
}

/// The running probes. They end when this is dropped.
#[derive(Debug)]
pub struct Probes {
    results: Arc<ProbeResults>,
    tasks: JoinSet<()>,
}

impl Probes {
    /// Starts all probes. Each has its own connections.
    pub async fn start(cluster: &Cluster) -> Result<Probes> {
        let results = Arc::new(ProbeResults::default());
        let mut tasks = JoinSet::new();
        tasks.spawn(one_at_a_time(cluster.client().await?, results.clone()));
        for _ in 0..BULK_CLIENTS {
            tasks.spawn(in_bulk(cluster.client().await?, results.clone()));
        }
        for _ in 0..ID_CLIENTS {
            tasks.spawn(ids(cluster.client().await?, results.clone()));
        }
        Ok(Probes { results, tasks })
    }

    pub fn results(&self) -> &Arc<ProbeResults> {
        &self.results
    }

    /// Stops all probes. Requests in flight get no response.
    pub async fn stop(mut self) -> Arc<ProbeResults> {
        self.tasks.shutdown().await;
        self.results
    }
}

async fn one_at_a_time(client: Client, results: Arc<ProbeResults>) {
    loop {
        let asked = Instant::now();
        if take(&client, 1, &results).await {
            results.responded(asked);
        }
        tokio::time::sleep(PAUSE_OF_ONE).await;
    }
}

async fn in_bulk(client: Client, results: Arc<ProbeResults>) {
    loop {
        take(&client, BULK, &results).await;
        tokio::time::sleep(PAUSE_OF_BULK).await;
    }
}

/// Requests `count` timestamps. Returns whether there was a response.
async fn take(client: &Client, count: u32, results: &ProbeResults) -> bool {
    let question = results.timestamps.ask();
    match client.get_timestamps(count).await {
        Ok(range) => {
            results.timestamps.respond(&question, range);
            true
        }
        Err(Error::TimestampFell { got, .. }) => {
            results.timestamps.refused(&question, got);
            false
        }
        Err(error) => {
            results.timestamps.no_response(&question);
            results.failed(&error);
            false
        }
    }
}

async fn ids(client: Client, results: Arc<ProbeResults>) {
    loop {
        match client.alloc_ids(IDS).await {
            Ok(ids) => {
                results.ids.given(ids);
            }
            Err(error) => results.failed(&error),
        }
        tokio::time::sleep(PAUSE_OF_IDS).await;
    }
}
