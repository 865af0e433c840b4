//! A client that sends one kind of request as fast as it can, and what that does to timestamps.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use parking_lot::Mutex;
use proto::pdpb::pd_client::PdClient;
use testkit::target::BenchedServer;
use testkit::usage::cpu_s;
use tokio::task::JoinSet;
use tokio_stream::StreamExt;
use tonic::transport::Channel;

use super::latency::{self, SHORT_ROUND, WARM_UP};
use super::report::{Figure, short};

/// A flood that gets fewer items per second than this, and also keeps the server less busy than `CORES_MIN`,
/// has hardly run, so its figures would look too good. Either suffices, because tikv/pd sends nothing of a
/// list until it has built all of it.
const RATE_MIN: f64 = 2_000.0;
const CORES_MIN: f64 = 0.5;
/// How often the flooding client requests a timestamp. It does not wait for the previous one.
const TIMESTAMP_INTERVAL: Duration = Duration::from_millis(10);

/// Whether the connections of a flood also carry timestamps, as those of TiDB do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Connections {
    FloodOnly,
    Mixed,
}

/// The tasks of the client.
#[derive(Default)]
pub struct Flood {
    tasks: JoinSet<Result<()>>,
    /// The tasks count here what the server has delivered to them.
    pub delivered: Arc<AtomicU64>,
    timestamps: Vec<Arc<Mutex<StreamTimes>>>,
}

#[derive(Default)]
struct StreamTimes {
    sent: Vec<Instant>,
    received: Vec<Instant>,
}

impl Flood {
    /// Starts a task. It may only end with an error.
    pub fn spawn(&mut self, task: impl Future<Output = Result<()>> + Send + 'static) {
        self.tasks.spawn(latency::giving_way(task));
    }

    /// Requests timestamps on one of the flood's connections.
    pub fn request_timestamps(&mut self, server: &BenchedServer, channel: Channel) {
        let times = Arc::<Mutex<StreamTimes>>::default();
        self.timestamps.push(times.clone());
        let (request, sender) = (server.tso_request(), times.clone());
        let requests = tokio_stream::iter(std::iter::repeat(request)).throttle(TIMESTAMP_INTERVAL);
        let requests = requests.map(move |request| {
            sender.lock().sent.push(Instant::now());
            request
        });
        self.spawn(async move {
            let mut responses = PdClient::new(channel).tso(requests).await?.into_inner();
            while responses.message().await?.is_some() {
                times.lock().received.push(Instant::now());
            }
            bail!("the stream of timestamps ended")
        });
    }

    /// Returns the period of each request for a timestamp. Those that still wait count until now, so that the
    /// slowest are not left out.
    fn timestamp_requests(&self) -> Vec<Range<Instant>> {
        let mut requests = Vec::new();
        for times in &self.timestamps {
            let times = times.lock();
            let ends = times.received.iter().copied().chain(std::iter::repeat(Instant::now()));
            requests.extend(times.sent.iter().zip(ends).map(|(&sent, end)| sent..end));
        }
        requests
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

/// Measures the p99 latency of timestamps during a flood: first that of another client, and then that of the
/// flooding client if it requests any. `names` are those of the figures, and `items` says what the flood
/// counts.
pub async fn figures(
    server: &BenchedServer,
    length: Duration,
    names: &[&'static str],
    items: &str,
    start: impl AsyncFn() -> Result<Flood>,
) -> Result<Vec<Figure>> {
    let totals = Mutex::new(Totals::default());
    let start = async || Ok((start().await?, Instant::now(), cpu_s(server.pid)));
    let end = async |(flood, began, cpu_before): (Flood, Instant, f64)| {
        let (round, requests) = (began + WARM_UP..Instant::now(), flood.timestamp_requests());
        let delivered = flood.end().await?;
        let mut totals = totals.lock();
        totals.delivered += delivered;
        totals.seconds += began.elapsed().as_secs_f64();
        totals.cpu_s += cpu_s(server.pid) - cpu_before;
        totals.rounds.push(round);
        totals.requests.extend(requests);
        Ok(())
    };
    let mut p99s = vec![latency::tso_p99_ms(server, length, SHORT_ROUND, items, start, end).await?];
    let Totals { delivered, seconds, cpu_s, rounds, requests } = totals.into_inner();
    if !requests.is_empty() {
        p99s.push(latency::p99_ms_within(&requests, &rounds, "of the flooding client")?);
    }
    let (rate, cores) = (delivered as f64 / seconds, cpu_s / seconds);
    println!("  {} {items} per second, for which the server used {cores:.2} cores", short(rate));
    ensure!(rate >= RATE_MIN || cores >= CORES_MIN, "the machine is too busy to run this flood");
    Ok(names.iter().zip(p99s).map(|(name, ms)| Figure::tso_p99(name, ms)).collect())
}

/// The sums of all rounds of a flood.
#[derive(Default)]
struct Totals {
    delivered: u64,
    seconds: f64,
    cpu_s: f64,
    rounds: Vec<Range<Instant>>,
    requests: Vec<Range<Instant>>,
}
