//! Slowdown of timestamps by watches at the leader: by 10,000 that stay, and by a flood of new ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use testkit::etcd::EtcdClient;
use testkit::target::BenchedServer;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::watch_stream::BenchedWatches;
use crate::bench::flood::{self, Connections, Flood};
use crate::bench::report::{Figure, Results};
use crate::bench::{BenchPlan, group, latency};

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

const OPEN_WATCHES: &str = "flood_open_watches_ms";
const FLOODS: [(Connections, &[&str]); 2] = [
    (Connections::FloodOnly, &["flood_watches_ms"]),
    (Connections::Mixed, &["flood_mixed_watches_ms", "flood_mixed_watches_own_ms"]),
];

pub async fn measure(plan: &BenchPlan, results: &mut Results) -> Result<()> {
    let floods: Vec<_> = FLOODS.into_iter().filter(|(_, names)| plan.wants_any(names)).collect();
    if floods.is_empty() && !plan.wants(OPEN_WATCHES) {
        return Ok(());
    }
    let (_cluster, leader) = group(plan, super::MEMBERS).await?;
    if plan.wants(OPEN_WATCHES) {
        println!("{OPEN_WATCHES}: timestamps while the leader has 10,000 watches");
        let ms = plan.in_time(tso_p99_ms(&leader, plan.length)).await;
        results.add(OPEN_WATCHES, ms.map(|ms| [Figure::tso_p99(OPEN_WATCHES, ms)]));
    }
    for (connections, names) in floods {
        println!("{}: timestamps while a client opens and closes watches as fast as it can", names[0]);
        let start = async || {
            let (channel, mut flood) = (leader.channel().await?, Flood::default());
            if connections == Connections::Mixed {
                flood.request_timestamps(&leader, channel.clone());
            }
            for _ in 0..FLOOD_STREAMS {
                flood.spawn(open_again(EtcdClient { channel: channel.clone() }, flood.delivered.clone()));
            }
            Ok(flood)
        };
        let figures = flood::figures(&leader, plan.length, names, "new watches", start);
        results.add(names[0], plan.in_time(figures).await);
    }
    Ok(())
}

/// Returns the p99 latency of a timestamp while the watches are open, in ms.
async fn tso_p99_ms(leader: &BenchedServer, length: Duration) -> Result<f64> {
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
    let p99_ms = latency::tso_p99_ms(leader, length, latency::SHORT_ROUND, "watches", open, close).await?;
    ensure!(events.into_inner() > 0, "10,000 watches received no event");
    if let Some(failed) = writer.try_join_next() {
        failed??;
    }
    Ok(p99_ms)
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
    let mut ticks = interval(PUT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for number in (0..KEYS).cycle() {
        ticks.tick().await;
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
