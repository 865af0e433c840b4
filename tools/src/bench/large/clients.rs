//! The clients of the large cluster, and the latencies that they see. Each repeats a request until it
//! succeeds.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pd_client::Client;
use testkit::cluster::{TIMEOUT, eventually};
use tokio::sync::watch;
use tokio::time::sleep;

use super::layout::Layout;
use crate::bench::api_client::ApiClient;
use crate::bench::latency::{self, ms_since};
use crate::bench::report::{Figure, FigureTarget as Goal};
use crate::bench::rules::Change;

#[derive(Clone, Copy)]
pub enum Request {
    Timestamp,
    Lookup,
    Ddl(Change),
}

/// The request of each client, its pause between two requests in ms, and its figures.
pub const CLIENTS: [(Request, u64, [&str; 2]); 4] = [
    (Request::Timestamp, 1, ["large_tso_p99_ms", "large_tso_longest_ms"]),
    (Request::Lookup, 1, ["large_lookup_p99_ms", "large_lookup_longest_ms"]),
    (Request::Ddl(Change::Bundle), 200, ["large_bundle_p99_ms", "large_bundle_longest_ms"]),
    (Request::Ddl(Change::Label), 200, ["large_label_p99_ms", "large_label_longest_ms"]),
];

/// Runs one of [`CLIENTS`] until the sender of `running` is dropped.
pub async fn run(
    client: Client,
    layout: Layout,
    (request, pause_ms, [p99, longest]): (Request, u64, [&'static str; 2]),
    running: watch::Receiver<()>,
) -> Result<[Figure; 2]> {
    let mut times = Vec::new();
    while running.has_changed().is_ok() {
        let (began, number) = (Instant::now(), times.len() as u64);
        eventually("a correct response", TIMEOUT, async || send(&client, layout, request, number).await)
            .await
            .context(p99)?;
        times.push(ms_since(began));
        sleep(Duration::from_millis(pause_ms)).await;
    }
    let figure = |name, value| Figure { name, value, unit: "ms", target: Goal::Lowest };
    let longest = figure(longest, times.iter().copied().fold(0.0, f64::max));
    Ok([figure(p99, latency::p99(times)?), longest])
}

async fn send(client: &Client, layout: Layout, request: Request, number: u64) -> Result<()> {
    match request {
        Request::Timestamp => drop(client.get_timestamp().await?),
        Request::Lookup => {
            // The factor is a prime, which scatters the lookups over all Regions.
            let wanted = layout.region(number * 15_485_863 % layout.size.regions);
            let found = client.get_region(wanted.start_key.clone()).await?.context("no Region")?;
            ensure!(
                found.region.id == wanted.id && found.leader.as_ref() == wanted.peers.first(),
                "{found:?}"
            );
        }
        Request::Ddl(change) => {
            // A DDL statement begins with a timestamp, which also makes the client find a new leader.
            client.get_timestamp().await?;
            change.send(&ApiClient::new(&client.leader().context("no leader")?.address), number).await?;
        }
    }
    Ok(())
}
