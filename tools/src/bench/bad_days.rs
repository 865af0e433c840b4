//! What stalled disks, silent DNS, distance and partial networks cost a group of three. Needs root.

use std::time::Duration;

use anyhow::Result;
use testkit::bad_days::{NameServer, PauseMeter, Relay, advertise_peer_url, cancel_calls, connect_together};
use testkit::cluster::{Cluster, Setup};
use testkit::target::BenchedServer;
use tokio::time::{sleep, timeout};

use super::BenchPlan;
use super::report::{Figure, FigureTarget, Results};

const PAUSED: &str = "ms without timestamps";
/// Service that has not returned by then counts as paused for this long.
const OUTAGE_MAX: Duration = Duration::from_secs(45);

pub async fn measure(plan: &BenchPlan, results: &mut Results) {
    let mut add = async |name, unit, load: futures::future::LocalBoxFuture<'_, Result<f64>>| {
        if plan.wants(name) {
            println!("{name}");
            results.add(
                name,
                load.await.map(|value| [Figure { name, value, unit, target: FigureTarget::Lowest }]),
            );
        }
    };
    add("bad_day_leader_stalls_ms", PAUSED, Box::pin(stalls(plan, false))).await;
    add("bad_day_all_stall_ms", PAUSED, Box::pin(stalls(plan, true))).await;
    add("bad_day_no_dns_failover_ms", PAUSED, Box::pin(failover_without_dns(plan))).await;
    add("bad_day_distance_ms", PAUSED, Box::pin(distance(plan))).await;
    add("bad_day_cut_from_clients_ms", PAUSED, Box::pin(cut_from_clients(plan))).await;
    add("bad_day_clients_waiting", "of 1,000 clients", Box::pin(burst(plan))).await;
    add("bad_day_connections_closed", "of 1 connection", Box::pin(cancellation(plan))).await;
}

/// Syncs stall for 1, 2 and 3 s.
async fn stalls(plan: &BenchPlan, hits_all: bool) -> Result<f64> {
    let mut cluster = plan.prepare(Setup { has_own_disks: true, ..Setup::new(3, 0) })?;
    let meter = start(&mut cluster, None).await?;
    for seconds in 1..=3 {
        let stalled = if hits_all { vec![0, 1, 2] } else { vec![cluster.wait_for_pd_leader().await?] };
        cluster.stall_disks(&stalled, Duration::from_secs(seconds)).await?;
        sleep(Duration::from_secs(4)).await;
    }
    Ok(paused_ms(&meter))
}

async fn failover_without_dns(plan: &BenchPlan) -> Result<f64> {
    let (mut cluster, names) = (plan.prepare(Setup::new(3, 0))?, NameServer::start().await?);
    names.name_peers(&mut cluster)?;
    let meter = start(&mut cluster, None).await?;
    names.fall_silent();
    // Connections without traffic are closed by then.
    sleep(Duration::from_secs(65)).await;
    let leader = cluster.wait_for_pd_leader().await?;
    cluster.member(leader).kill()?;
    Ok(outage_ms(&meter).await)
}

/// The members are 300 ms apart for 30 s.
async fn distance(plan: &BenchPlan) -> Result<f64> {
    let (mut cluster, mut relays) = (plan.prepare(Setup::new(3, 0))?, Vec::new());
    for member in 0..3 {
        let relay = Relay::start(&cluster.members()[member].peer_url(), Duration::from_millis(300)).await?;
        advertise_peer_url(&mut cluster, member, &relay.url);
        relays.push(relay);
    }
    let meter = start(&mut cluster, None).await?;
    sleep(Duration::from_secs(30)).await;
    Ok(paused_ms(&meter))
}

async fn cut_from_clients(plan: &BenchPlan) -> Result<f64> {
    let (mut cluster, mut relays) = (plan.prepare(Setup::new(3, 0))?, Vec::new());
    for member in cluster.members() {
        relays.push(Relay::start(&member.client_url(), Duration::ZERO).await?);
    }
    let meter = start(&mut cluster, Some(relays.iter().map(|relay| relay.url.clone()).collect())).await?;
    relays[cluster.wait_for_pd_leader().await?].cut();
    Ok(outage_ms(&meter).await)
}

/// A client whose first packet is dropped repeats it after a second.
async fn burst(plan: &BenchPlan) -> Result<f64> {
    let (cluster, _) = super::group(plan, 1).await?;
    Ok(connect_together(&cluster.members()[0], 1_000, Duration::from_millis(900)).await? as f64)
}

async fn cancellation(plan: &BenchPlan) -> Result<f64> {
    let (cluster, _) = super::group(plan, 1).await?;
    Ok(f64::from(!cancel_calls(&cluster.members()[0], 30).await?))
}

/// Starts the group, and asks it for timestamps at its own URLs or at these.
async fn start(cluster: &mut Cluster, urls: Option<Vec<String>>) -> Result<PauseMeter> {
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    for member in cluster.members() {
        BenchedServer::of(member).await?;
    }
    let request = BenchedServer::of(&cluster.members()[leader]).await?.tso_request();
    PauseMeter::start(&urls.unwrap_or_else(|| cluster.endpoints()), request).await
}

/// Waits for the end of an outage that has just begun.
async fn outage_ms(meter: &PauseMeter) -> f64 {
    sleep(Duration::from_millis(100)).await;
    let _ = timeout(OUTAGE_MAX, meter.next_timestamp()).await;
    paused_ms(meter)
}

fn paused_ms(meter: &PauseMeter) -> f64 {
    meter.take().as_secs_f64() * 1_000.0
}
