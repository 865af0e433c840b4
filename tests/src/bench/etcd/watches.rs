//! Slowdown of timestamps by watches at the leader: by 10,000 that stay, and by a flood of new ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::watch_stream::BenchedWatches;
use crate::bench::flood::{self, Flood};
use crate::bench::{BenchedServer, latency};
use crate::etcd::EtcdClient;

/// Streams of watches. Each has a connection of its own.
const STREAMS: usize = 100;
const WATCHES_PER_STREAM: usize = 100;
/// Number of watched keys. Each has ten watches.
const KEYS: usize = 1_000;
/// Interval of the puts, so that there are 1,000 events per second. Puts go on while there are no watches.
const PUT_INTERVAL: Duration = Duration::from_millis(10);
/// Time in which the server frees closed watches.
const CLOSED_WITHIN: Duration = Duration::from_millis(500);
/// Streams that a flooding client opens at the same time, on one connection.
const FLOOD_STREAMS: usize = 8;

/// Returns the p99 latency of a timestamp with watches, divided by the p99 latency without them.
pub async fn tso_ratio(leader: &BenchedServer, length: Duration) -> Result<f64> {
    let url = format!("http://{}", leader.address);
    let mut writer = JoinSet::new();
    writer.spawn(write(EtcdClient::connect(&url).await?));
    let open = async || open_all(&url).await;
    let events = AtomicU64::new(0);
    let close = async |watches: Flood| {
        events.fetch_add(watches.end().await?, Ordering::Relaxed);
        sleep(CLOSED_WITHIN).await;
        Ok(())
    };
    let ratio = latency::tso_ratio(leader, length, latency::SHORT_ROUND, "watches", open, close).await?;
    ensure!(events.into_inner() > 0, "10,000 watches have got no event");
    if let Some(failed) = writer.try_join_next() {
        failed??;
    }
    Ok(ratio)
}

/// Returns the p99 latency of a timestamp while a client opens and closes watches as fast as it can, divided by the p99
/// latency without it.
pub async fn flood_tso_ratio(leader: &BenchedServer, length: Duration) -> Result<f64> {
    let url = format!("http://{}", leader.address);
    let start = async || {
        let (client, mut flood) = (EtcdClient::connect(&url).await?, Flood::default());
        for _ in 0..FLOOD_STREAMS {
            flood.spawn(open_again(client.clone(), flood.delivered.clone()));
        }
        Ok(flood)
    };
    flood::tso_ratio(leader, length, "new watches", start).await
}

/// Opens and closes one stream of watches after the other. Returns only if one cannot be opened.
async fn open_again(client: EtcdClient, created: Arc<AtomicU64>) -> Result<()> {
    let keys: Vec<Bytes> = (0..WATCHES_PER_STREAM).map(|number| Bytes::from(key(number))).collect();
    loop {
        BenchedWatches::open(client.clone(), keys.clone()).await?;
        created.fetch_add(keys.len() as u64, Ordering::Relaxed);
    }
}

/// Puts the keys in turn until it is dropped.
async fn write(client: EtcdClient) -> Result<()> {
    let mut pace = interval(PUT_INTERVAL);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for number in (0..KEYS).cycle() {
        pace.tick().await;
        client.put(&key(number), "1").await?;
    }
    Ok(())
}

fn key(number: usize) -> String {
    format!("bench/watches/{}", number % KEYS)
}

/// Opens the 10,000 watches, and counts their events.
async fn open_all(url: &str) -> Result<Flood> {
    let mut streams = Flood::default();
    for stream in 0..STREAMS {
        let first = stream * WATCHES_PER_STREAM;
        let numbers = first..first + WATCHES_PER_STREAM;
        let keys: Vec<Bytes> = numbers.map(|number| Bytes::from(key(number))).collect();
        let watches = BenchedWatches::open(EtcdClient::connect(url).await?, keys).await?;
        streams.spawn(count(watches, streams.delivered.clone()));
    }
    Ok(streams)
}

async fn count(mut watches: BenchedWatches, events: Arc<AtomicU64>) -> Result<()> {
    loop {
        let new = watches.next().await?;
        events.fetch_add(new, Ordering::Relaxed);
    }
}
