//! Stores that report at TiKV's default rates and follow the leader. They ignore PD's commands.

use std::time::Duration;

use anyhow::Result;
use pd_client::{Client, HeartbeatSender};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::layout::Layout;
use crate::bench::heartbeats::{STORE_HEARTBEAT, store_stats};
use crate::bench::regions::ClusterSize;

pub const REGION_HEARTBEAT: Duration = Duration::from_secs(60);
/// The first round creates the Regions, and takes this many times as long. Three members that each add 10
/// million Regions in a minute need more than two cores. The measurements begin after that round.
const FIRST_ROUND_SLOWER: u64 = 3;
/// A store reports a part of its Regions at each tick.
const TICK: Duration = Duration::from_secs(1);

/// The stores stop when this is dropped.
pub struct Stores {
    _running: oneshot::Receiver<()>,
}

impl Stores {
    /// The stores get threads of their own, so that the measured clients do not queue behind their tasks.
    pub async fn start(endpoints: Vec<String>, layout: Layout) -> Result<Stores> {
        let (started, has_started) = oneshot::channel();
        let threads = spawn_blocking(move || {
            Runtime::new()?.block_on(async {
                let mut clients = Vec::new();
                for _ in 0..layout.size.stores {
                    clients.push(Client::connect(&endpoints).await?);
                }
                for (id, client) in (1..).zip(clients) {
                    tokio::spawn(run(client, layout, id));
                }
                let (mut stop, running) = oneshot::channel();
                let _ = started.send(running);
                stop.closed().await;
                anyhow::Ok(())
            })
        });
        let running = has_started.await;
        if running.is_err() {
            threads.await??;
        }
        Ok(Stores { _running: running? })
    }
}

async fn run(client: Client, layout: Layout, id: u64) {
    let (sender, mut events) = client.region_heartbeats();
    let report_store = async {
        let mut ticks = ticks(STORE_HEARTBEAT, layout, id);
        loop {
            ticks.tick().await;
            if let Err(error) = client.store_heartbeat(store_stats(layout.size, id)).await {
                eprintln!("a heartbeat of store {id} has failed: {error}");
            }
        }
    };
    let ignore_commands = async { while events.next().await.is_some() {} };
    tokio::join!(report_store, report_regions(sender, layout, id), ignore_commands);
}

async fn report_regions(sender: HeartbeatSender, layout: Layout, id: u64) {
    let (size, mut ticks) = (layout.size, ticks(TICK, layout, id));
    let led = (size.regions - id) / size.stores + 1;
    let per_tick = led.div_ceil(REGION_HEARTBEAT.as_secs() / TICK.as_secs());
    let mut next = 0;
    loop {
        ticks.tick().await;
        for _ in 0..if next < led { per_tick.div_ceil(FIRST_ROUND_SLOWER) } else { per_tick } {
            let i = id - 1 + next % led * size.stores;
            let heartbeat = ClusterSize::heartbeat_of(layout.region(i), next / led);
            if sender.send(heartbeat).await.is_err() {
                break;
            }
            next += 1;
        }
    }
}

/// The ticks of the stores are spread over the period. A store that falls behind does not catch up.
fn ticks(period: Duration, layout: Layout, id: u64) -> Interval {
    let mut ticks =
        interval_at(Instant::now() + period.mul_f64(id as f64 / layout.size.stores as f64), period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}
