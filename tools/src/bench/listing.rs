//! `GET /pd/api/v1/regions` with all Regions. PD must stream the list with little extra memory and serve
//! timestamps meanwhile, also if a client reads the list all the time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use http_body_util::{BodyExt, Empty};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use testkit::target::BenchedServer;
use testkit::usage::{peak_resident_bytes, reset_peak, resident_bytes};

use super::flood::{self, Flood};
use super::latency::Probe;
use super::regions::ClusterSize;
use super::report::{Figure, FigureTarget as Goal};

pub const FLOOD: &[&str] = &["flood_lists_ms"];
/// Lists that a client reads at the same time.
const READERS: usize = 4;
/// Longest allowed latency of a timestamp while the list is read.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Measures time and memory of one list. The server must know `cluster` and must not have sent the list
/// before, because an allocator would keep the memory of an earlier list.
pub async fn figures(server: &BenchedServer, cluster: ClusterSize) -> Result<Vec<Figure>> {
    let stop = Arc::new(AtomicBool::new(false));
    let clock = tokio::spawn(timestamps(server.clone(), stop.clone()));
    let before = resident_bytes(server.pid);
    reset_peak(server.pid)?;
    let began = Instant::now();
    let bytes = AtomicU64::new(0);
    read(server, cluster, &bytes).await?;
    let seconds = began.elapsed().as_secs_f64();
    let extra = peak_resident_bytes(server.pid).saturating_sub(before);
    stop.store(true, Ordering::Relaxed);
    let latencies = clock.await??;
    let (taken, longest) = (latencies.len(), latencies.into_iter().max().unwrap_or_default());
    let bytes = bytes.into_inner();
    println!("list: {bytes} bytes, {taken} timestamps meanwhile, the slowest took {longest:?}");
    ensure!(taken > 0 && longest < PAUSE_MAX, "timestamps stood still while the list was read");
    Ok(vec![
        Figure {
            name: "list_1m_seconds",
            value: seconds,
            unit: "s",
            target: Goal::AtMost(3.0 * cluster.scale()),
        },
        Figure {
            name: "list_1m_extra_mb",
            value: extra as f64 / f64::from(1 << 20),
            unit: "MiB above before",
            target: Goal::AtMost(16.0),
        },
    ])
}

/// Measures timestamps while a client reads lists as fast as it can.
pub async fn flood(server: &BenchedServer, cluster: ClusterSize, length: Duration) -> Result<Vec<Figure>> {
    let start = async || {
        let mut flood = Flood::default();
        for _ in 0..READERS {
            flood.spawn(read_again(server.clone(), cluster, flood.delivered.clone()));
        }
        Ok(flood)
    };
    flood::figures(server, length, FLOOD, "bytes of lists", start).await
}

/// Reads one list after the other. Returns only if one cannot be read.
async fn read_again(server: BenchedServer, cluster: ClusterSize, bytes: Arc<AtomicU64>) -> Result<()> {
    loop {
        read(&server, cluster, &bytes).await?;
    }
}

/// Reads and discards the whole list, and counts its bytes.
async fn read(server: &BenchedServer, cluster: ClusterSize, bytes: &AtomicU64) -> Result<()> {
    let client = Client::builder(TokioExecutor::new()).build_http::<Empty<bytes::Bytes>>();
    let url = format!("http://{}/pd/api/v1/regions", server.address).parse()?;
    let response = client.get(url).await?;
    ensure!(response.status().is_success(), "{}", response.status());
    let mut body = response.into_body();
    let head = format!("{{\"count\":{},", cluster.regions);
    let (mut begun, mut last) = (Vec::new(), Vec::new());
    while let Some(frame) = body.frame().await {
        let Ok(part) = frame?.into_data() else { continue };
        bytes.fetch_add(part.len() as u64, Ordering::Relaxed);
        if begun.len() < head.len() {
            begun.extend_from_slice(&part[..part.len().min(64)]);
        }
        last = part.to_vec();
    }
    ensure!(begun.starts_with(head.as_bytes()), "begins with {:?}", String::from_utf8_lossy(&begun));
    ensure!(last.trim_ascii_end().ends_with(b"]}"), "the list is cut");
    Ok(())
}

/// Requests one timestamp after the other until `stop` is set, and returns their latencies.
async fn timestamps(server: BenchedServer, stop: Arc<AtomicBool>) -> Result<Vec<Duration>> {
    let (mut probe, mut latencies) = (Probe::open(&server).await?, Vec::new());
    while !stop.load(Ordering::Relaxed) {
        let request = probe.request().await?;
        latencies.push(request.end - request.start);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(latencies)
}
