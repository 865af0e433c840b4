//! A load by clients that wait for each response before they send the next request.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::JoinSet;

use super::server_group::ServerGroup;
use crate::bench::latency;

pub trait ClosedLoopClient: Send + 'static {
    /// Sends a request and waits until its effects have arrived. Returns their number, which is 1 for a plain
    /// response.
    fn request(&mut self) -> impl Future<Output = Result<u64>> + Send;
}

/// The results of a group under one load.
#[derive(Debug, Default)]
pub struct Measured {
    /// Responses or events.
    count: u64,
    cpu_s: f64,
    /// Time that each request took.
    seconds: Vec<f64>,
}

impl Measured {
    pub fn add(&mut self, other: Measured) {
        self.count += other.count;
        self.cpu_s += other.cpu_s;
        self.seconds.extend(other.seconds);
    }

    pub fn per_cpu_s(&self) -> f64 {
        self.count as f64 / self.cpu_s
    }

    pub fn p99_ms(self) -> Result<f64> {
        Ok(latency::p99(self.seconds)? * 1e3)
    }
}

/// Lets all clients send requests for the given time.
pub async fn measure<C: ClosedLoopClient>(
    group: &ServerGroup,
    clients: Vec<C>,
    length: Duration,
) -> Result<Measured> {
    let cpu_before = group.cpu_s();
    let end = Instant::now() + length;
    let mut running = JoinSet::new();
    for client in clients {
        running.spawn(repeat(client, end));
    }
    let mut measured = Measured::default();
    while let Some(client) = running.join_next().await {
        measured.add(client??);
    }
    measured.cpu_s = group.cpu_s() - cpu_before;
    Ok(measured)
}

async fn repeat<C: ClosedLoopClient>(mut client: C, end: Instant) -> Result<Measured> {
    let mut measured = Measured::default();
    while Instant::now() < end {
        let since = Instant::now();
        measured.count += client.request().await?;
        measured.seconds.push(since.elapsed().as_secs_f64());
    }
    Ok(measured)
}
