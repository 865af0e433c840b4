//! Benchmarks of the hot paths, measured from outside on a real server. Figures are per second of the server's own CPU
//! time, so that they do not depend on how much of the machine the load generator uses. `planner` and `region_file` need no
//! server.

mod comparison;
mod dashboard;
mod etcd;
mod failover;
mod flood;
mod health;
mod heartbeats;
mod http;
mod known_regions;
mod latency;
mod listing;
mod lookups;
mod planner;
mod process;
mod query_region;
mod region_file;
mod regions;
mod report;
mod target;
mod tls;
mod tso;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::cluster::{Cluster, Setup};
pub use comparison::compare;
pub use heartbeats::Streams;
pub use regions::ClusterSize as Invented;
use report::{Figure, FigureTarget as Goal};
pub use target::BenchedServer;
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

#[derive(Clone, Debug)]
pub struct BenchPlan {
    pub regions: u64,
    /// Duration of each measurement that runs for a fixed time.
    pub length: Duration,
    /// Measure only figures whose name contains one of these texts. Empty means all.
    pub only: Vec<String>,
    /// The server to measure, which may be tikv/pd. By default, it is the `pd-server` next to this program.
    pub server: Option<PathBuf>,
}

impl BenchPlan {
    fn wants(&self, figure: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| figure.contains(only.as_str()))
    }

    fn wants_any(&self, figures: &[&str]) -> bool {
        figures.iter().any(|figure| self.wants(figure))
    }

    /// Defines a group that runs the server under test, without starting it.
    fn prepare(&self, setup: Setup) -> Result<Cluster> {
        let mut cluster = Cluster::prepare(setup)?;
        if let Some(program) = &self.server {
            for member in 0..cluster.members().len() {
                cluster.member(member).process_mut().start_mut().program.clone_from(program);
            }
        }
        Ok(cluster)
    }
}

/// Measures, prints the table and writes the figures to `json`.
pub async fn run(plan: &BenchPlan, json: &Path) -> Result<()> {
    // The planner comes first, because it measures the memory of this process.
    let mut figures = planner::figures(plan)?;
    figures.extend(region_file::figures(plan)?);
    figures.extend(Box::pin(of_servers(plan)).await?);
    figures.retain(|figure| plan.wants(figure.name));
    report::print(&figures);
    report::write(&figures, json).with_context(|| format!("write {}", json.display()))
}

/// The figures that need a running server.
async fn of_servers(plan: &BenchPlan) -> Result<Vec<Figure>> {
    let mut figures = timestamps(plan).await?;
    figures.extend(regions(plan).await?);
    if plan.wants_any(&["failover_lookup_ms", "failover_schedule_ms", "cold_start_1m_ms"]) {
        println!("known Regions: three members, the leader is killed, then all are");
        figures.extend(known_regions::figures(plan).await?);
    }
    if plan.wants("failover_tso_ms") {
        println!("failover: three members, the leader is killed five times");
        let (value, unit) = (failover::median_gap_ms(plan).await?, "ms, median of 5");
        figures.push(Figure { name: "failover_tso_ms", value, unit, target: Goal::AtMost(1_000.0) });
    }
    if plan.wants("dashboard_tso_ms") {
        println!("pages: timestamps with 50 pages open and 200 calls/s");
        let (_cluster, server) = group(plan, 1).await?;
        figures.push(Figure::tso_p99("dashboard_tso_ms", dashboard::tso_p99_ms(&server, plan.length).await?));
    }
    figures.extend(tls::figures(plan).await?);
    figures.extend(etcd::figures(plan).await?);
    Ok(figures)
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

async fn regions(plan: &BenchPlan) -> Result<Vec<Figure>> {
    if !plan.wants_any(&[OF_HEARTBEATS, OF_READS, OF_HEALTH, listing::FLOOD].concat())
        && !lookups::FLOODS.iter().any(|(_, names)| plan.wants_any(names))
    {
        return Ok(Vec::new());
    }
    // The group has a follower, which receives every change.
    let (group, server) = group(plan, 2).await?;
    let cluster = Invented { regions: plan.regions, stores: 10, empty_stores: 0 };
    let unit = "heartbeats/s of server CPU";
    let mut figures = Vec::new();
    let before = process::resident_bytes(server.pid);
    let mut streams = Streams::open(&server, cluster).await?;
    println!("heartbeats: {} new Regions on {} stores", cluster.regions, cluster.stores);
    let value = streams.round(false).await?;
    figures.push(Figure { name: "heartbeats_new", value, unit, target: Goal::AtLeast(300e3) });
    // The server frees the memory of messages in flight during this pause.
    tokio::time::sleep(SETTLE).await;
    let value = process::resident_bytes(server.pid).saturating_sub(before) as f64 / cluster.regions as f64;
    figures.push(Figure { name: "bytes_per_region_1m", value, unit: "bytes", target: Goal::AtMost(250.0) });
    println!("heartbeats: all unchanged");
    // Versions without a file of Regions can be measured, too.
    let watched = if plan.wants("region_disk_bytes") { group.members() } else { &[] };
    let mut written = Vec::new();
    for member in watched {
        written.push(known_regions::written(member.data()).await?);
    }
    let value = streams.round(false).await?;
    figures.push(Figure { name: "heartbeats_unchanged", value, unit, target: Goal::AtLeast(1e6) });
    let mut bytes = 0;
    for (member, before) in watched.iter().zip(written) {
        bytes += known_regions::written(member.data()).await?.since(before);
    }
    let value = bytes as f64 / (cluster.regions as f64 / 1e6);
    let unit_of_disk = "bytes written per 1 M unchanged heartbeats";
    figures.push(Figure { name: "region_disk_bytes", value, unit: unit_of_disk, target: Goal::AtMost(0.0) });
    println!("heartbeats: a tenth changed");
    let value = streams.round(true).await?;
    figures.push(Figure { name: "heartbeats_changed", value, unit, target: Goal::AtLeast(700e3) });
    figures.extend(reads(plan, &server, cluster).await?);
    if plan.wants_any(OF_HEALTH) {
        println!("verdict, map and why");
        figures.extend(health::figures(&server, cluster).await?);
    }
    Ok(figures)
}

/// Lists and lookups at a server that knows `cluster`.
async fn reads(plan: &BenchPlan, server: &BenchedServer, cluster: Invented) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    if plan.wants_any(&["list_1m_seconds", "list_1m_extra_mb"]) {
        println!("list: all Regions, while timestamps go on");
        figures.extend(listing::figures(server, cluster).await?);
    }
    if plan.wants_any(listing::FLOOD) {
        println!("list: timestamps while a client reads the list again and again");
        figures.extend(listing::flood(server, cluster, plan.length).await?);
    }
    for flood in lookups::FLOODS.into_iter().filter(|(_, names)| plan.wants_any(names)) {
        println!("{}: timestamps while a client sends GetRegion as fast as it can", flood.1[0]);
        figures.extend(lookups::flood(server, cluster, flood, plan.length).await?);
    }
    let mut add = |name, value, unit, target| figures.push(Figure { name, value, unit, target });
    if plan.wants("get_region") {
        println!("lookups: GetRegion by random keys");
        let value = lookups::per_cpu_s(server, cluster, plan.length).await?;
        add("get_region", value, "lookups/s of server CPU", Goal::AtLeast(80e3));
    }
    if plan.wants("query_region") {
        println!("lookups: QueryRegion, 512 random keys a message");
        let value = query_region::per_cpu_s(server, cluster, plan.length).await?;
        add("query_region", value, "lookups/s of server CPU", Goal::AtLeast(700e3));
    }
    if plan.wants("http_store_per_s") {
        println!("http: GET /store/1 on 16 connections");
        let value = http::per_cpu_s(server, plan.length).await?;
        add("http_store_per_s", value, "responses/s of server CPU", Goal::AtLeast(10e3));
    }
    Ok(figures)
}

/// Starts a group with scheduling halted, so that the simulated stores get no commands. Returns the group and its
/// leader.
async fn group(plan: &BenchPlan, members: usize) -> Result<(Cluster, BenchedServer)> {
    let mut setup = Setup::new(members, 0);
    setup.pd_toml = "[schedule]\nhalt-scheduling = true\n".into();
    let mut cluster = plan.prepare(setup)?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let server = BenchedServer::of(&cluster.members()[leader]).await?;
    Ok((cluster, server))
}
