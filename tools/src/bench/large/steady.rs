//! The steady phase: all of the load runs, and nothing fails.

use std::time::Instant;

use anyhow::Result;
use testkit::usage;
use tokio::time::sleep;

use super::Run;
use super::clients::Clients;
use super::members::{self, Counts, GB, Roles, SAMPLE_INTERVAL};
use super::observers::{METRICS, Observers, TABLES};
use crate::bench::latency::percentile;
use crate::bench::report::FigureTarget as Goal;

/// The requests of the observers whose size and time are figures.
const FETCHED: [(&str, [&str; 2]); 2] = [
    (METRICS, ["large_scrape_mb", "large_scrape_ms"]),
    (TABLES, ["large_page_tables_mb", "large_page_tables_ms"]),
];

/// Returns the highest peak of a member's memory, in bytes.
pub async fn measure(
    run: &mut Run<'_>,
    leader: usize,
    clients: &Clients,
    observers: &Observers,
) -> Result<f64> {
    let Run { cluster, progress, plan, .. } = run;
    progress.say(format_args!("steady load for {:?}", plan.length));
    let own_cpu_s = || usage::cpu_s(std::process::id());
    let (began, cpu_before, own_before) = (Instant::now(), members::cpu_s(cluster)?, own_cpu_s());
    let (mut of_leader, mut of_follower) = (Vec::new(), Vec::new());
    while of_leader.is_empty() || began.elapsed() < plan.length {
        sleep(SAMPLE_INTERVAL).await;
        let bytes = Roles::mean(&members::resident_bytes(cluster)?, leader);
        of_leader.push(bytes.leader);
        of_follower.push(bytes.follower);
    }
    let cores = |after: f64, before: f64| (after - before) / began.elapsed().as_secs_f64();
    let used =
        members::cpu_s(cluster)?.into_iter().zip(cpu_before).map(|(after, before)| cores(after, before));
    let (used, own) = (Roles::mean(&used.collect::<Vec<_>>(), leader), cores(own_cpu_s(), own_before));
    let peak = Roles::highest(&members::take_peaks(cluster)?, leader);

    progress.cost("large_leader_cores", used.leader, "of a core");
    progress.cost("large_follower_cores", used.follower, "of a core");
    progress.cost("large_generator_cores", own, "of a core, used by the benchmark itself");
    progress.cost("large_leader_steady_gb", percentile(&mut of_leader, 50)? / GB, "GB, median");
    progress.cost("large_leader_peak_gb", peak.leader / GB, "GB, under the steady load");
    progress.cost("large_follower_steady_gb", percentile(&mut of_follower, 50)? / GB, "GB, median");
    progress.cost("large_follower_peak_gb", peak.follower / GB, "GB, under the steady load");
    for (path, [size, time]) in FETCHED {
        let fetched = observers.fetched(&cluster.members()[leader].client_url(), path);
        let Some(last) = fetched.last() else {
            progress.say(format_args!("the leader has not completed a response to {path}"));
            continue;
        };
        progress.cost(size, last.bytes as f64 / 1e6, "MB from the leader");
        let mut times: Vec<f64> = fetched.iter().map(|fetched| fetched.ms).collect();
        progress.cost(time, percentile(&mut times, 50)?, "ms, median");
    }
    clients.report_steady(progress, began)?;
    Ok(peak.leader.max(peak.follower))
}

/// Reports the figures that come from the members' counters before and after the steady phase.
pub fn report_counts(run: &mut Run<'_>, leader: usize, before: &[Counts], after: &[Counts]) {
    let percent = members::reported_percent(run.layout, before, after);
    let unit = "% of TiKV's rate that the planner handled";
    run.progress.figure("large_reported_percent", percent, unit, Goal::AtLeast(95.0));
    let (before, after) = (before[leader], after[leader]);
    let minutes = (after.at - before.at).as_secs_f64() / 60.0;
    run.progress.cost("large_state_mb", after.state_bytes / 1e6, "MB of keys with their history");
    run.progress.cost(
        "large_history_mb",
        (after.state_bytes - before.state_bytes) / 1e6 / minutes,
        "MB per minute",
    );
}
