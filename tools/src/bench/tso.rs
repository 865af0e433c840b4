//! Timestamps in two patterns: many requests in flight on few streams, and one request at a time on many
//! streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use proto::pdpb::{RequestHeader, TsoRequest, pd_client::PdClient};
use testkit::target::BenchedServer;
use testkit::usage::cpu_s;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;

use super::latency::{self, Probe};
use super::report::{Figure, FigureTarget as Goal};
use super::{BenchPlan, group};

pub const P99: &str = "tso_closed_loop_p99_ms";
const P99_STREAMS: usize = 64;

#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// Number of streams. Each has its own connection.
    pub streams: usize,
    pub in_flight: usize,
    pub count: u32,
}

/// Returns served requests per second of the server's CPU time. Fails if a timestamp on any stream is lower
/// than the one before.
pub async fn requests_per_cpu_s(server: &BenchedServer, shape: Shape, length: Duration) -> Result<f64> {
    let responded = Arc::new(AtomicU64::new(0));
    let mut clients = Vec::new();
    for _ in 0..shape.streams {
        clients.push(PdClient::new(server.channel().await?));
    }
    let cpu_before = cpu_s(server.pid);
    let end = Instant::now() + length;
    let mut streams = JoinSet::new();
    for client in clients {
        streams.spawn(ask(client, server.cluster_id, shape, end, responded.clone()));
    }
    while let Some(stream) = streams.join_next().await {
        stream??;
    }
    Ok(responded.load(Ordering::Relaxed) as f64 / (cpu_s(server.pid) - cpu_before))
}

async fn ask(
    mut client: PdClient<tonic::transport::Channel>,
    cluster_id: u64,
    shape: Shape,
    end: Instant,
    responded: Arc<AtomicU64>,
) -> Result<()> {
    let request = TsoRequest {
        header: Some(RequestHeader { cluster_id, ..Default::default() }),
        count: shape.count,
        ..Default::default()
    };
    let (ask, asked) = mpsc::channel(shape.in_flight + 1);
    for _ in 0..shape.in_flight {
        ask.send(request.clone()).await?;
    }
    let mut responses = client.tso(ReceiverStream::new(asked)).await?.into_inner();
    let mut last = 0_i64;
    while let Some(response) = responses.message().await? {
        let stamp = response.timestamp.context("a response without a timestamp")?;
        let highest = (stamp.physical << 18) + stamp.logical;
        ensure!(highest - i64::from(response.count) >= last, "timestamps fell back: {highest} after {last}");
        last = highest;
        responded.fetch_add(1, Ordering::Relaxed);
        if Instant::now() >= end {
            return Ok(());
        }
        ask.send(request.clone()).await?;
    }
    anyhow::bail!("the server closed the stream")
}

/// Measures the latency of many streams with one request in flight each.
pub async fn p99_figure(plan: &BenchPlan) -> Result<Option<Figure>> {
    if !plan.wants(P99) {
        return Ok(None);
    }
    println!("timestamps: latency of {P99_STREAMS} streams with one request in flight each");
    let (_cluster, server) = group(plan, 1).await?;
    let mut probes = Vec::new();
    for _ in 0..P99_STREAMS {
        probes.push(Probe::open(&server).await?);
    }
    let end = Instant::now() + plan.length;
    let streams: JoinSet<_> = probes.into_iter().map(|probe| latencies_ms(probe, end)).collect();
    let times: Vec<Vec<f64>> = streams.join_all().await.into_iter().collect::<Result<_>>()?;
    let value = latency::p99(times.concat())?;
    Ok(Some(Figure { name: P99, value, unit: "ms", target: Goal::TimesTikvPd(1.0) }))
}

async fn latencies_ms(mut probe: Probe, end: Instant) -> Result<Vec<f64>> {
    let mut times = Vec::new();
    while Instant::now() < end {
        let request = probe.request().await?;
        times.push((request.end - request.start).as_secs_f64() * 1e3);
    }
    Ok(times)
}
