//! Benchmarks of the hot paths, measured from outside on a real server. Figures are per second of the
//! server's own CPU time, so that they do not depend on how much of the machine the load generator uses.
//! `planner` needs no server.

mod api_client;
mod bad_days;
mod calls;
mod comparison;
mod dashboard;
mod etcd;
mod failover;
mod flood;
mod health;
mod heartbeats;
mod http;
mod known_regions;
mod labels;
mod large;
mod latency;
mod listing;
mod lookups;
mod page;
mod plan;
mod planner;
mod query_region;
mod regions;
mod report;
mod rules;
mod sql_pause;
mod tls;
mod tso;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use testkit::cluster::{Cluster, Setup};
use testkit::target::BenchedServer;
use testkit::usage;

pub use comparison::compare;
pub use heartbeats::Streams;
pub use large::Dimensions;
pub use plan::BenchPlan;
pub use regions::ClusterSize as Invented;
use report::{Figure, FigureTarget as Goal, Results};
use tso::Shape;

/// Pause before the memory is measured, or the CPU time of an idle server.
const SETTLE: Duration = Duration::from_secs(2);

const OF_HEARTBEATS: &[&str] = &[
    "heartbeats_new",
    "heartbeats_unchanged",
    "heartbeats_changed",
    "bytes_per_region_1m",
    "region_disk_bytes",
];
const OF_READS: &[&str] =
    &["list_1m_seconds", "list_1m_extra_mb", "get_region", "query_region", "http_store_per_s"];
const OF_HEALTH: &[&str] = &["idle_cpu", "verdict_cpu_ms", "map_cpu_ms", "loss_cpu_ms", "why_ms"];

/// Measures, prints the table and writes the figures to `json`. Fails afterwards if a load has failed.
pub async fn run(plan: &BenchPlan, json: &Path) -> Result<()> {
    // The planner comes first, because it measures the memory of this process.
    let mut figures = planner::figures(plan)?;
    let results = Box::pin(of_servers(plan)).await;
    figures.extend(results.figures);
    figures.retain(|figure| plan.wants(figure.name));
    report::print(&figures);
    report::write(&figures, json).with_context(|| format!("write {}", json.display()))?;
    report::ensure_none_failed(&results.failures)
}

/// The figures that need a running server.
async fn of_servers(plan: &BenchPlan) -> Results {
    let mut results = Results::default();
    results.add("timestamps", plan.in_time(timestamps(plan)).await);
    results.add(tso::P99, plan.in_time(tso::p99_figure(plan)).await);
    let outcome = Box::pin(regions(plan, &mut results)).await;
    results.check("Regions", outcome);
    let outcome = Box::pin(calls::measure(plan, &mut results)).await;
    results.check("calls", outcome);
    let outcome = Box::pin(rules::measure(plan, &mut results)).await;
    results.check("rules", outcome);
    let outcome = plan.in_time(known_regions::measure(plan, &mut results)).await;
    results.check("known Regions", outcome);
    results.add("failover", plan.in_time(failover::figure(plan)).await);
    Box::pin(bad_days::measure(plan, &mut results)).await;
    results.add("SQL pause", Box::pin(sql_pause::figure(plan)).await);
    results.add("pages", plan.in_time(dashboard::figure(plan)).await);
    results.add("TLS", plan.in_time(tls::figures(plan)).await);
    Box::pin(etcd::measure(plan, &mut results)).await;
    let outcome = Box::pin(large::measure(plan, &mut results)).await;
    results.check("large cluster", outcome);
    results
}

async fn timestamps(plan: &BenchPlan) -> Result<Vec<Figure>> {
    if !plan.wants_any(&["tso_requests_pipelined", "tso_requests_closed_loop", "tso_timestamps"]) {
        return Ok(Vec::new());
    }
    let (_cluster, server) = group(plan, 1).await?;
    let mut figures = Vec::new();
    println!("timestamps: 4 streams with 64 requests in flight each");
    let shape = Shape { streams: 4, in_flight: 64, count: 1 };
    let value = tso::requests_per_cpu_s(&server, shape, plan.length).await?;
    let unit = "requests/s of server CPU";
    figures.push(Figure { name: "tso_requests_pipelined", value, unit, target: Goal::AtLeast(1e6) });
    println!("timestamps: 64 streams with one request in flight each");
    let shape = Shape { streams: 64, in_flight: 1, count: 1 };
    let value = tso::requests_per_cpu_s(&server, shape, plan.length).await?;
    figures.push(Figure { name: "tso_requests_closed_loop", value, unit, target: Goal::AtLeast(150e3) });
    println!("timestamps: 4 streams, 100 timestamps a request");
    let shape = Shape { streams: 4, in_flight: 64, count: 100 };
    let value = 100.0 * tso::requests_per_cpu_s(&server, shape, plan.length).await?;
    let unit = "timestamps/s of server CPU";
    figures.push(Figure { name: "tso_timestamps", value, unit, target: Goal::AtLeast(80e6) });
    Ok(figures)
}

async fn regions(plan: &BenchPlan, results: &mut Results) -> Result<()> {
    if !plan.wants_any(&[OF_HEARTBEATS, OF_READS, OF_HEALTH, listing::FLOOD].concat())
        && !lookups::FLOODS.iter().any(|(_, names)| plan.wants_any(names))
    {
        return Ok(());
    }
    // The group has a follower, which receives every change.
    let (group, server) = group(plan, 2).await?;
    let cluster = Invented { regions: plan.regions(), stores: 10, empty_stores: 0 };
    let unit = "heartbeats/s of server CPU";
    let figures = &mut results.figures;
    let before = usage::resident_bytes(server.pid);
    let mut streams = plan.in_time(Streams::open(&server, cluster)).await?;
    println!("heartbeats: {} new Regions on {} stores", cluster.regions, cluster.stores);
    let value = plan.in_time(streams.round(false)).await?;
    figures.push(Figure { name: "heartbeats_new", value, unit, target: Goal::AtLeast(300e3) });
    // The server frees the memory of messages in flight during this pause.
    tokio::time::sleep(SETTLE).await;
    let value = usage::resident_bytes(server.pid).saturating_sub(before) as f64 / cluster.regions as f64;
    figures.push(Figure { name: "bytes_per_region_1m", value, unit: "bytes", target: Goal::AtMost(250.0) });
    println!("heartbeats: all unchanged");
    // Versions without a file of Regions can be measured, too.
    let watched = if plan.wants("region_disk_bytes") { group.members() } else { &[] };
    let mut written = Vec::new();
    for member in watched {
        written.push(known_regions::written(member.data()).await?);
    }
    let value = plan.in_time(streams.round(false)).await?;
    figures.push(Figure { name: "heartbeats_unchanged", value, unit, target: Goal::AtLeast(1e6) });
    let mut bytes = 0;
    for (member, before) in watched.iter().zip(written) {
        bytes += known_regions::written(member.data()).await?.since(before);
    }
    let value = bytes as f64 / (cluster.regions as f64 / 1e6);
    let unit_of_disk = "bytes written per 1 M unchanged heartbeats";
    figures.push(Figure { name: "region_disk_bytes", value, unit: unit_of_disk, target: Goal::AtMost(0.0) });
    println!("heartbeats: a tenth changed");
    let value = plan.in_time(streams.round(true)).await?;
    figures.push(Figure { name: "heartbeats_changed", value, unit, target: Goal::AtLeast(700e3) });
    Box::pin(reads(plan, &server, cluster, results)).await;
    if plan.wants_any(OF_HEALTH) {
        println!("verdict, map and why");
        results.add("health", health::figures(&server, cluster).await);
    }
    Ok(())
}

/// Lists and lookups at a server that knows `cluster`.
async fn reads(plan: &BenchPlan, server: &BenchedServer, cluster: Invented, results: &mut Results) {
    if plan.wants_any(&["list_1m_seconds", "list_1m_extra_mb"]) {
        println!("list: all Regions, while timestamps go on");
        results.add("list", plan.in_time(listing::figures(server, cluster)).await);
    }
    if plan.wants_any(listing::FLOOD) {
        println!("list: timestamps while a client reads the list again and again");
        results.add(listing::FLOOD[0], plan.in_time(listing::flood(server, cluster, plan.length)).await);
    }
    for flood in lookups::FLOODS.into_iter().filter(|(_, names)| plan.wants_any(names)) {
        println!("{}: timestamps while a client sends GetRegion as fast as it can", flood.1[0]);
        results.add(flood.1[0], plan.in_time(lookups::flood(server, cluster, flood, plan.length)).await);
    }
    let mut add = |name, value: Result<f64>, unit, target| {
        results.add(name, value.map(|value| [Figure { name, value, unit, target }]));
    };
    if plan.wants("get_region") {
        println!("lookups: GetRegion by random keys");
        let value = plan.in_time(lookups::per_cpu_s(server, cluster, plan.length)).await;
        add("get_region", value, "lookups/s of server CPU", Goal::AtLeast(80e3));
    }
    if plan.wants("query_region") {
        println!("lookups: QueryRegion, 512 random keys a message");
        let value = plan.in_time(query_region::per_cpu_s(server, cluster, plan.length)).await;
        add("query_region", value, "lookups/s of server CPU", Goal::AtLeast(700e3));
    }
    if plan.wants("http_store_per_s") {
        println!("http: GET /store/1 on 16 connections");
        let value = plan.in_time(http::per_cpu_s(server, plan.length)).await;
        add("http_store_per_s", value, "responses/s of server CPU", Goal::AtLeast(10e3));
    }
}

/// Starts a group with scheduling halted, so that the simulated stores get no commands. Returns the group and
/// its leader.
async fn group(plan: &BenchPlan, members: usize) -> Result<(Cluster, BenchedServer)> {
    let mut setup = Setup::new(members, 0);
    setup.pd_toml = "[schedule]\nhalt-scheduling = true\n".into();
    let mut cluster = plan.prepare(setup)?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let server = BenchedServer::of(&cluster.members()[leader]).await?;
    Ok((cluster, server))
}

/// Starts one member that knows all Regions, with a store for every 1,000 of them.
async fn loaded_member(plan: &BenchPlan) -> Result<(Cluster, BenchedServer, Streams)> {
    let regions = plan.regions.unwrap_or(plan::COMPARED_REGIONS);
    // Each store needs several file descriptors.
    let stores = (regions / 1_000).clamp(10, 2_000);
    usage::take_descriptors()?;
    println!("  one member with {regions} Regions on {stores} stores");
    let (cluster, server) = group(plan, 1).await?;
    let mut streams = Streams::open(&server, Invented { regions, stores, empty_stores: 0 }).await?;
    streams.round(false).await?;
    Ok((cluster, server, streams))
}
