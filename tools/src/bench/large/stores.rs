//! Stores that report as TiKV does and follow the leader. They ignore PD's commands.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use pd_client::{Client, HeartbeatEvent, HeartbeatEvents, HeartbeatSender};
use proto::metapb::{Store, StoreLabel};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, interval_at};

use super::layout::{Layout, ZONES, scattered};
use super::load::{Load, Running};
use crate::bench::heartbeats::{STORE_HEARTBEAT, store_stats};
use crate::bench::regions::ClusterSize;

/// The stores take turns, so each heartbeat travels alone unless more are due in one tick than there are
/// stores.
const TICK: Duration = Duration::from_millis(1);
/// Stores that fall behind catch up with the heartbeats of at most this many seconds.
const BACKLOG_S: f64 = 1.0;

/// The stores stop when this is dropped.
pub struct Stores {
    per_s: watch::Sender<f64>,
    _running: Running,
}

impl Stores {
    /// Returns once all have connected. They report no Regions yet.
    pub async fn start(load: &Load, endpoints: Vec<String>, layout: Layout) -> Result<Stores> {
        let ((per_s, rate), (started, has_started)) = (watch::channel(0.0), oneshot::channel());
        let running = load.spawn(move |load| async move {
            let mut senders = Vec::new();
            for id in 1..=layout.size.stores {
                let client = Client::connect(&endpoints).await?;
                client.put_store(with_labels(layout.size.store(id)?)).await?;
                let (sender, mut events) = client.region_heartbeats();
                while !matches!(events.next().await, Some(HeartbeatEvent::Opened(_)) | None) {}
                tokio::spawn(report_store(load.clone(), client, layout.size, id));
                tokio::spawn(read_responses(load.clone(), events));
                senders.push(sender);
            }
            let _ = started.send(());
            report_regions(&senders, layout, rate).await
        });
        has_started.await.context("the stores have not started")?;
        Ok(Stores { per_s, _running: running })
    }

    /// Sets the rate of Region heartbeats, for all stores together.
    pub fn report(&self, per_s: f64) {
        self.per_s.send_replace(per_s);
    }
}

/// Every store satisfies every policy of the tables.
fn with_labels(store: Store) -> Store {
    let labels = [
        ("zone", format!("z{}", store.id % ZONES)),
        ("host", format!("h{}", store.id)),
        ("disk", "ssd".into()),
    ];
    Store { labels: labels.map(|(key, value)| StoreLabel { key: key.into(), value }).into(), ..store }
}

async fn report_store(load: Load, client: Client, size: ClusterSize, id: u64) {
    let first = Instant::now() + STORE_HEARTBEAT.mul_f64(id as f64 / size.stores as f64);
    let mut ticks = interval_at(first, STORE_HEARTBEAT);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        if let Err(error) = client.store_heartbeat(store_stats(size, id)).await {
            load.failed("store heartbeats", &error.into());
        }
    }
}

async fn read_responses(load: Load, mut events: HeartbeatEvents) {
    while let Some(event) = events.next().await {
        let error = match event {
            HeartbeatEvent::Opened(_) => None,
            HeartbeatEvent::Answer(response) => response.header.and_then(|it| it.error).map(|it| it.message),
            HeartbeatEvent::Lost(why) => Some(why),
        };
        if let Some(error) = error {
            load.failed("Region heartbeats", &anyhow!(error));
        }
    }
}

async fn report_regions(
    senders: &[HeartbeatSender],
    layout: Layout,
    mut rate: watch::Receiver<f64>,
) -> Result<!> {
    let (mut ticks, mut due, mut last) = (interval(TICK), 0.0, Instant::now());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for (sent, i) in (0..).zip(order(layout.size)) {
        while due < 1.0 {
            let per_s = *rate.borrow_and_update();
            if per_s == 0.0 {
                rate.changed().await?;
                last = Instant::now();
            }
            ticks.tick().await;
            let now = Instant::now();
            due += per_s * (now - last).as_secs_f64().min(BACKLOG_S);
            last = now;
        }
        due -= 1.0;
        let heartbeat = ClusterSize::heartbeat_of(layout.region(i), sent / layout.size.regions);
        // Without a stream, the heartbeat is lost, as in TiKV. `read_responses` has noted that.
        let _ = senders[(i % layout.size.stores) as usize].send(heartbeat).await;
    }
    bail!("there are no Regions")
}

/// The Regions in the order in which they report, round after round. Store `i % stores` leads Region `i`.
fn order(size: ClusterSize) -> impl Iterator<Item = u64> {
    let ClusterSize { regions, stores, .. } = size;
    let rows = regions.div_ceil(stores);
    // Each store begins at an unrelated key, so that neighbouring Regions do not report at about the same time.
    let turn = move |row| (0..stores).map(move |store| (row + store * store * 7_919) % rows * stores + store);
    scattered(rows).flat_map(turn).filter(move |i| *i < regions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_round_reports_every_region_once_and_out_of_key_order() {
        for (regions, stores) in [(10_000, 3), (12_000, 12), (12_001, 12)] {
            let mut order = order(ClusterSize { regions, stores, empty_stores: 0 });
            for _ in 0..2 {
                let mut round: Vec<(u64, u64)> = order.by_ref().take(regions as usize).zip(0..).collect();
                round.sort_unstable();
                assert!(round.iter().map(|(region, _)| *region).eq(0..regions), "{regions} Regions");
                let close =
                    round.windows(2).filter(|pair| pair[0].1.abs_diff(pair[1].1) < 2 * stores).count();
                assert!(close < round.len() / 5, "{close} of {regions} Regions report with their neighbour");
            }
        }
    }
}
