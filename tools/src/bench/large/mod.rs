//! A large cluster as a whole, with three members. It is filled one dimension after another, runs under a
//! steady load, and then goes through a failover, a restart and a new member. "Sizing" in
//! `docs/performance.md` describes the method.

mod clients;
mod elections;
mod events;
mod fill;
mod layout;
mod load;
mod members;
mod observers;
mod progress;
mod steady;
mod stores;
mod tables;
mod tenants;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testkit::cluster::{Cluster, Setup};
use testkit::target::BenchedServer;
use testkit::usage;
use tokio::time::sleep;

use self::clients::Clients;
use self::elections::Elections;
pub use self::layout::Dimensions;
use self::layout::Layout;
use self::load::Load;
use self::members::{Counts, GB};
use self::observers::Observers;
use self::progress::Progress;
use self::stores::Stores;
use super::report::{FigureTarget as Goal, Results};
use super::{BenchPlan, heartbeats};

/// The simulated stores do not split, and their Regions already end where keyspaces do.
const PD_TOML: &str = "[keyspace]\nwait-region-split = false\n";
/// Every busy tenant has opened its stream after this time.
const WARM_UP: Duration = tenants::TOKEN_PERIOD;

/// What all phases of a run use.
struct Run<'a> {
    plan: &'a BenchPlan,
    layout: Layout,
    cluster: Cluster,
    load: Load,
    progress: Progress<'a>,
}

/// Keeps the figures that it has measured before a failure, and then also the members' files and logs.
pub async fn measure(plan: &BenchPlan, results: &mut Results) -> Result<()> {
    if !plan.wants_large() {
        return Ok(());
    }
    let layout = Layout::new(plan.regions, plan.dimensions)?;
    println!("large cluster: {layout}");
    usage::take_descriptors()?;
    let progress = Progress::new(&mut results.figures);
    let mut cluster = plan.prepare(Setup { pd_toml: PD_TOML.into(), ..Setup::of_a_test(3, 0) })?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    heartbeats::register_stores(&BenchedServer::of(&cluster.members()[leader]).await?, layout.size).await?;
    let elections = Elections::watch(&cluster.endpoints()).await?;
    let load = Load::new(cluster.client().await?, progress.clock);
    let mut run = Run { plan, layout, cluster, load, progress };

    Box::pin(phases(&mut run))
        .await
        .with_context(|| format!("after {} leader changes", elections.leader_changes()))?;
    let Run { cluster, load, mut progress, .. } = run;
    let changes = elections.leader_changes().checked_sub(1).context("the kill changed no leader")?;
    let unit = "besides the kill, from the start on";
    progress.figure("large_leader_changes", changes as f64, unit, Goal::AtMost(0.0));
    progress.figure(
        "large_failed_requests",
        load.failures() as f64,
        "outside the failover",
        Goal::AtMost(0.0),
    );
    load.ensure_none_failed()?;
    cluster.passed()
}

async fn phases(run: &mut Run<'_>) -> Result<()> {
    let layout = run.layout;
    let stores = Stores::start(&run.load, run.cluster.endpoints(), layout).await?;
    fill::all(run, &stores).await?;
    let fill_peak = members::take_peaks(&run.cluster)?.into_iter().fold(0.0, f64::max);
    run.progress.cost("large_fill_peak_gb", fill_peak / GB, "GB, highest peak of a member while filling");

    stores.report(layout.heartbeats_per_s());
    let clients = Clients::start(&run.load, layout);
    let _tenants = run.load.spawn(move |load| async move { tenants::keep_busy(&load, layout.busy).await });
    sleep(WARM_UP).await;
    let at_start = Counts::of_all(&run.cluster).await?;
    let leader = run.cluster.wait_for_pd_leader().await?;
    let mut observers = Observers::start(&run.load, run.cluster.endpoints(), leader);
    let began = Instant::now();
    let steady_peak = steady::measure(run, leader, &clients, &observers).await?;
    let mut at_kill = Counts::of_all(&run.cluster).await?;
    steady::report_counts(run, leader, &at_start, &at_kill);

    let (killed, events_began) = (run.cluster.wait_for_pd_leader().await?, Instant::now());
    let killed_peak = members::take_peaks(&run.cluster)?.into_iter().fold(0.0, f64::max);
    let outcome = events::all(run, killed, &mut observers).await;
    clients.report_events(&mut run.progress, began, events_began)?;
    outcome?;

    let at_end = Counts::of_all(&run.cluster).await?;
    let lapses = at_end.iter().chain([&at_kill[killed]]).map(|counts| counts.lease_lapses).sum();
    // The restarted member has counted from zero.
    at_kill[killed].heartbeats = 0.0;
    let (percent, unit) =
        (members::reported_percent(layout, &at_kill, &at_end), "% of TiKV's rate, from the kill on");
    run.progress.figure("large_events_reported_percent", percent, unit, Goal::AtLeast(90.0));
    run.progress.figure(
        "large_lease_lapses",
        lapses,
        "in a leader's term, from the start on",
        Goal::AtMost(0.0),
    );
    let peaks = members::take_peaks(&run.cluster)?.into_iter().chain([fill_peak, steady_peak, killed_peak]);
    let unit = "GB, highest peak of a member";
    run.progress.figure("large_memory_gb", peaks.fold(0.0, f64::max) / GB, unit, Goal::AtMost(3.0));
    Ok(())
}
