//! Time for which a client gets no timestamps after the leader is killed.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testkit::cluster::{Cluster, Setup};
use tokio::sync::oneshot;

use super::BenchPlan;
use super::report::{Figure, FigureTarget as Goal};

/// Number of kills. The reported figure is their median.
pub const KILLS: usize = 5;
/// The client requests timestamps for this long before each kill, so that the group is stable.
const QUIET: Duration = Duration::from_secs(2);
/// Longest time to wait for timestamps after a kill.
const GAP_MAX: Duration = Duration::from_secs(30);

pub async fn figure(plan: &BenchPlan) -> Result<Option<Figure>> {
    let (name, unit) = ("failover_tso_ms", "ms, median of 5");
    if !plan.wants(name) {
        return Ok(None);
    }
    println!("failover: three members, the leader is killed five times");
    Ok(Some(Figure { name, value: median_gap_ms(plan).await?, unit, target: Goal::AtMost(1_000.0) }))
}

/// Kills the leader with `kill -9` five times and returns the median time between the last response before
/// and the first response after a kill, in milliseconds. One request is in flight at a time.
async fn median_gap_ms(plan: &BenchPlan) -> Result<f64> {
    let mut cluster = plan.prepare(Setup::new(3, 0))?;
    cluster.start_members()?;
    let mut gaps = Vec::new();
    for _ in 0..KILLS {
        gaps.push(gap_ms(&mut cluster).await?);
    }
    median_of_kills(gaps)
}

/// Prints the gaps, and returns their median.
pub fn median_of_kills(mut gaps: Vec<f64>) -> Result<f64> {
    gaps.sort_by(f64::total_cmp);
    println!(
        "  gaps of {KILLS} kills: {} ms",
        gaps.iter().map(|gap| format!("{gap:.0}")).collect::<Vec<_>>().join(", ")
    );
    gaps.get(KILLS / 2).copied().context("no gap was measured")
}

async fn gap_ms(cluster: &mut Cluster) -> Result<f64> {
    let leader = cluster.wait_for_pd_leader().await?;
    let client = cluster.client().await?;
    let (kill, killed) = oneshot::channel();
    let asking = tokio::spawn(async move {
        let started = Instant::now();
        let (mut last, mut longest, mut kill) = (started, Duration::ZERO, Some(kill));
        // Ends once there was a gap and responses arrive again.
        loop {
            let responded = client.get_timestamp().await.is_ok();
            let now = Instant::now();
            if responded {
                if kill.is_none() {
                    longest = longest.max(now - last);
                }
                last = now;
                if kill.is_none() && (longest > Duration::from_millis(100) || started.elapsed() > GAP_MAX) {
                    return longest;
                }
            }
            if started.elapsed() > QUIET
                && let Some(kill) = kill.take()
            {
                let _ = kill.send(());
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    killed.await.context("the asking client ended early")?;
    cluster.member(leader).kill()?;
    let gap = asking.await?;
    cluster.member(leader).start()?;
    cluster.wait_for_pd_leader().await?;
    Ok(gap.as_secs_f64() * 1_000.0)
}
