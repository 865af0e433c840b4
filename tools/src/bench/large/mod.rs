//! A large cluster as a whole: three members, 10 million Regions on 1,000 stores, 100,000 tables with rules
//! and 100,000 keyspaces, or all of that in proportion to another number of Regions. The stores report,
//! clients request timestamps, Regions and changes of rules, and halfway through the leader is killed.

mod clients;
mod elections;
mod layout;
mod stores;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use hyper::Method;
use serde_json::json;
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use testkit::target::BenchedServer;
use testkit::usage;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use self::clients::CLIENTS;
use self::elections::Elections;
use self::layout::Layout;
use self::stores::{REGION_HEARTBEAT, Stores};
use super::api_client::ApiClient;
use super::latency::ms_since;
use super::report::{Figure, FigureTarget as Goal};
use super::rules::TABLES_PER_REQUEST;
use super::{BenchPlan, heartbeats, known_regions, rules};

const REGIONS: u64 = 10_000_000;
/// The simulated stores do not split, and their Regions already end where keyspaces do.
const PD_TOML: &str = "[keyspace]\nwait-region-split = false\n";
/// Keyspaces that are created concurrently. Each names its ID, because they would otherwise contend for the
/// next one.
const CREATORS: u64 = 32;
const KEYSPACES: &str = "/pd/api/v2/keyspaces/id";
const REPORTED_WITHIN: Duration = Duration::from_secs(600);

const FIGURES: [(&str, &str, Goal); 5] = [
    ("large_failover_ms", "ms until a lookup is correct", Goal::AtMost(1_000.0)),
    ("large_memory_gb", "GB, highest peak of a member", Goal::AtMost(3.0)),
    ("large_leader_changes", "besides the kill, from the start on", Goal::AtMost(0.0)),
    ("large_lease_lapses", "in a leader's term, from the start on", Goal::AtMost(0.0)),
    // A server that takes fewer heartbeats than the stores offer makes the other figures look too good.
    ("large_reported_percent", "% of TiKV's rate that the planner handled", Goal::AtLeast(95.0)),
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
    usage::take_descriptors()?;
    let mut cluster = plan.prepare(Setup { pd_toml: PD_TOML.into(), ..Setup::new(3, 0) })?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let server = BenchedServer::of(&cluster.members()[leader]).await?;
    let elections = Elections::watch(&cluster.endpoints()).await?;
    heartbeats::register_stores(&server, size).await?;
    let _stores = Stores::start(cluster.endpoints(), layout).await?;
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
        // Each has its own thread, because killing a member blocks this one.
        let (connected, running) = (cluster.client().await?, running.clone());
        let run = move || Handle::current().block_on(clients::run(connected, layout, client, running));
        clients.push(spawn_blocking(run));
    }
    let (began, at_start) = (Instant::now(), counts(&cluster).await?);
    sleep(half).await;
    let leader = cluster.wait_for_pd_leader().await?;
    let (at_kill, killed) = (counts(&cluster).await?, Instant::now());
    cluster.member(leader).kill()?;
    known_regions::first_response(&cluster, server.cluster_id, &layout.region(size.regions / 2)).await?;
    let failover_ms = ms_since(killed);
    sleep(half).await;
    let mut at_end = counts(&cluster).await?;
    at_end[leader] = at_kill[leader];
    let due = size.regions as f64 * began.elapsed().div_duration_f64(REGION_HEARTBEAT);
    drop(stop);
    let latencies = try_join_all(clients).await?.into_iter().collect::<Result<Vec<_>>>()?;
    let sum = |members: &[Counts], of: fn(&Counts) -> f64| members.iter().map(of).sum::<f64>();
    let handled = sum(&at_end, |it| it.heartbeats) - sum(&at_start, |it| it.heartbeats);
    let peak_bytes = at_end.iter().map(|it| it.peak_bytes).max().unwrap_or(0);
    let leader_changes = elections.leader_changes().checked_sub(1).context("the kill changed no leader")?;
    let lapses = sum(&at_end, |it| it.lease_lapses);
    let values = [failover_ms, peak_bytes as f64 / 1e9, leader_changes as f64, lapses, 100.0 * handled / due];
    let figures = FIGURES.into_iter().zip(values).map(|((name, unit, target), value)| Figure {
        name,
        value,
        unit,
        target,
    });
    Ok(figures.chain(latencies.into_iter().flatten()).collect())
}

/// Waits until the stores have reported all Regions, because PD would otherwise ask for splits. Then creates
/// the keyspaces and rules. Requests are repeated, so that a leader change is counted instead of ending the
/// run.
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

/// What a member has counted since its start.
#[derive(Clone, Copy, Default)]
struct Counts {
    heartbeats: f64,
    lease_lapses: f64,
    peak_bytes: u64,
}

/// Returns zeros for a killed member. Fails if one has exited by itself, for example because it ran out of
/// memory.
async fn counts(cluster: &Cluster) -> Result<Vec<Counts>> {
    let mut all = Vec::new();
    for member in cluster.members() {
        let exit = member.process().premature_end();
        ensure!(exit.is_none(), "{}", exit.unwrap_or_default());
        let Some(pid) = member.process().pid() else {
            all.push(Counts::default());
            continue;
        };
        let metrics = http::get(&format!("{}/metrics", member.client_url())).await?;
        let sum = |name: &str, label: &str| {
            let lines = str::from_utf8(&metrics).unwrap_or_default().lines();
            let lines = lines.filter(|line| line.starts_with(name) && line.contains(label));
            lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
        };
        all.push(Counts {
            heartbeats: sum("pd_scheduler_region_heartbeat{", r#"status="ok""#),
            lease_lapses: sum("pd_raft_lease_lapses_total", ""),
            peak_bytes: usage::peak_resident_bytes(pid),
        });
    }
    Ok(all)
}
