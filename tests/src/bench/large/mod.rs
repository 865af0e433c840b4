//! A large cluster as a whole: three members, 10 million Regions on 1,000 stores, 100,000 tables with rules and 100,000
//! keyspaces, or all of that in proportion to another number of Regions. The stores report, clients request timestamps,
//! Regions and changes of rules, and halfway through the leader is killed.

mod clients;
mod elections;
mod layout;
mod stores;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use hyper::Method;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::sleep;

use self::clients::CLIENTS;
use self::elections::Elections;
use self::layout::Layout;
use self::stores::{REGION_HEARTBEAT, Stores};
use super::api_client::ApiClient;
use super::latency::ms_since;
use super::report::{Figure, FigureTarget as Goal};
use super::rules::TABLES_PER_REQUEST;
use super::target::BenchedServer;
use super::{BenchPlan, heartbeats, known_regions, process, rules};
use crate::cluster::{Cluster, Setup, TIMEOUT, eventually, http};

const REGIONS: u64 = 10_000_000;
/// The simulated stores do not split, and their Regions already end where keyspaces do.
const PD_TOML: &str = "[keyspace]\nwait-region-split = false\n";
/// Keyspaces that are created concurrently. Each names its ID, because they would otherwise contend for the next one.
const CREATORS: u64 = 32;
const KEYSPACES: &str = "/pd/api/v2/keyspaces/id";
const REPORTED_WITHIN: Duration = Duration::from_secs(600);

const FIGURES: [(&str, &str, Goal); 4] = [
    ("large_failover_ms", "ms until a lookup is correct", Goal::AtMost(1_000.0)),
    ("large_memory_gb", "GB, highest peak of a member", Goal::AtMost(3.0)),
    ("large_leader_changes", "besides the kill, from the start on", Goal::AtMost(0.0)),
    // A server that takes fewer heartbeats than the stores offer makes the other figures look too good.
    ("large_reported_percent", "% of TiKV's rate of heartbeats", Goal::AtLeast(95.0)),
];

pub async fn figures(plan: &BenchPlan) -> Result<Vec<Figure>> {
    if !FIGURES.iter().any(|(name, ..)| plan.wants(name))
        && !CLIENTS.iter().any(|(.., names)| plan.wants_any(names))
    {
        return Ok(Vec::new());
    }
    let layout = Layout::new(plan.regions.unwrap_or(REGIONS));
    let Layout { size, tenants } = layout;
    println!(
        "large cluster: {} Regions, {} stores, {tenants} tables and keyspaces",
        size.regions, size.stores
    );
    process::take_descriptors()?;
    let mut cluster = plan.prepare(Setup { pd_toml: PD_TOML.into(), ..Setup::new(3, 0) })?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let server = BenchedServer::of(&cluster.members()[leader]).await?;
    let elections = Elections::watch(&cluster.endpoints()).await?;
    heartbeats::register_stores(&server, size).await?;
    let stores = Stores::start(cluster.endpoints(), layout).await?;
    let filled = fill(&server.address, layout).await;
    filled
        .with_context(|| format!("fill the cluster, after {} leader changes", elections.leader_changes()))?;
    let leader = cluster.wait_for_pd_leader().await?;
    known_regions::all_followed(&cluster, leader, server.cluster_id, &layout.region(size.regions / 2))
        .await?;

    // Every Region reports before and after the kill.
    let half = plan.length.max(REGION_HEARTBEAT);
    println!(
        "  clients run for {half:?} before and after the kill; {} leader changes so far",
        elections.leader_changes()
    );
    let ((stop, running), mut clients) = (watch::channel(()), Vec::new());
    for client in CLIENTS {
        clients.push(clients::run(cluster.client().await?, layout, client, running.clone()));
    }
    let (began, sent_before) = (Instant::now(), stores.sent());
    let kill = async {
        let _stops_when_dropped = stop;
        kill_between(half, &mut cluster, server.cluster_id, layout).await
    };
    let ((failover_ms, peak_bytes), latencies) = tokio::try_join!(Box::pin(kill), try_join_all(clients))?;
    let due = size.regions as f64 * began.elapsed().div_duration_f64(REGION_HEARTBEAT);
    let reported_percent = 100.0 * (stores.sent() - sent_before) as f64 / due;
    let leader_changes = elections.leader_changes().checked_sub(1).context("the kill changed no leader")?;
    let values = [failover_ms, peak_bytes as f64 / 1e9, leader_changes as f64, reported_percent];
    let figures = FIGURES.into_iter().zip(values).map(|((name, unit, target), value)| Figure {
        name,
        value,
        unit,
        target,
    });
    Ok(figures.chain(latencies.into_iter().flatten()).collect())
}

/// Waits until the stores have reported all Regions, because PD would otherwise ask for splits. Then creates the keyspaces
/// and rules. Requests are repeated, so that a leader change is counted instead of ending the run.
async fn fill(address: &str, layout: Layout) -> Result<()> {
    let (began, client) = (Instant::now(), ApiClient::new(address));
    eventually("the stores to report all Regions", REPORTED_WITHIN, async || {
        sleep(Duration::from_secs(1)).await;
        let stats = http::get_json(&format!("http://{address}/pd/api/v1/stats/region?count=true")).await?;
        ensure!(stats["count"] == layout.size.regions, "PD knows {}", stats["count"]);
        Ok(())
    })
    .await?;
    let create = async |first: u64| {
        for id in (first + 1..=layout.tenants).step_by(CREATORS as usize) {
            eventually("a keyspace", TIMEOUT, async || create_keyspace(&client, id).await).await?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..CREATORS).map(&create)).await?;
    println!("  the keyspaces exist after {:.1?}", began.elapsed());
    for first in (0..layout.tenants).step_by(TABLES_PER_REQUEST as usize) {
        let tables = first..layout.tenants.min(first + TABLES_PER_REQUEST);
        eventually("rules", TIMEOUT, async || rules::fill(address, tables.clone()).await).await?;
    }
    println!("  the rules exist after {:.1?}", began.elapsed());
    Ok(())
}

/// Succeeds if the keyspace exists afterwards, also if an earlier attempt has created it.
async fn create_keyspace(client: &ApiClient, id: u64) -> Result<()> {
    let keyspace = json!({"id": id, "name": format!("tenant{id}")}).to_string();
    let Err(error) = client.send(Method::POST, KEYSPACES, keyspace).await else { return Ok(()) };
    client.send(Method::GET, &format!("{KEYSPACES}/{id}"), String::new()).await.map_err(|_| error)
}

/// Kills the leader between two pauses. Returns the time until a lookup is correct, and the peak memory of a member.
async fn kill_between(
    pause: Duration,
    cluster: &mut Cluster,
    cluster_id: u64,
    layout: Layout,
) -> Result<(f64, u64)> {
    sleep(pause).await;
    let leader = cluster.wait_for_pd_leader().await?;
    let (peak_before, killed) = (peak_bytes(cluster)?, Instant::now());
    cluster.member(leader).kill()?;
    known_regions::first_answer(cluster, cluster_id, &layout.region(layout.size.regions / 2)).await?;
    let failover_ms = ms_since(killed);
    sleep(pause).await;
    Ok((failover_ms, peak_before.max(peak_bytes(cluster)?)))
}

/// Fails if a member has exited by itself, for example because it ran out of memory.
fn peak_bytes(cluster: &Cluster) -> Result<u64> {
    let mut peak = 0;
    for member in cluster.members() {
        let exit = member.process().premature_end();
        ensure!(exit.is_none(), "{}", exit.unwrap_or_default());
        peak = peak.max(member.process().pid().map_or(0, process::peak_resident_bytes));
    }
    Ok(peak)
}
