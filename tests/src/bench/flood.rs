//! A client that sends one kind of request as fast as it can.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::latency::{self, SHORT_ROUND};
use super::report::short;
use super::target::BenchedServer;

/// A client that gets fewer items per second has hardly run, and its ratio would look good.
const RATE_MIN: f64 = 2_000.0;

/// The tasks of the client.
#[derive(Default)]
pub struct Flood {
    tasks: JoinSet<Result<()>>,
    /// The tasks count here what the server has delivered to them.
    pub delivered: Arc<AtomicU64>,
}

impl Flood {
    /// Starts a task. It may only end with an error.
    pub fn spawn(&mut self, task: impl Future<Output = Result<()>> + Send + 'static) {
        self.tasks.spawn(latency::giving_way(task));
    }

    /// Ends all tasks, and returns what they have counted. Fails if one of them has failed.
    pub async fn end(mut self) -> Result<u64> {
        while let Some(ended) = self.tasks.try_join_next() {
            ended??;
        }
        self.tasks.shutdown().await;
        Ok(self.delivered.load(Relaxed))
    }
}

/// Returns the p99 latency of a timestamp of another client during the flood, divided by the p99 latency without it.
/// `name` says what the flood counts.
pub async fn tso_ratio(
    server: &BenchedServer,
    length: Duration,
    name: &str,
    start: impl AsyncFn() -> Result<Flood>,
) -> Result<f64> {
    let rates = Mutex::new(Vec::new());
    let start = async || Ok((start().await?, Instant::now()));
    let end = async |(flood, began): (Flood, Instant)| {
        let rate = flood.end().await? as f64 / began.elapsed().as_secs_f64();
        rates.lock().push(rate);
        Ok(())
    };
    let ratio = latency::tso_ratio(server, length, SHORT_ROUND, name, start, end).await?;
    let rates = rates.into_inner();
    let rate = rates.iter().sum::<f64>() / rates.len() as f64;
    println!("  {} {name} per second", short(rate));
    ensure!(rate >= RATE_MIN, "that is no flood: the machine is too busy for this figure");
    Ok(ratio)
}
