//! Reads the members' memory, CPU time and counters. Lists are in the order of the cluster's members.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use testkit::cluster::{Cluster, Member, http};
use testkit::usage;
use tokio::time::sleep;

use super::layout::Layout;

pub const GB: f64 = 1e9;
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Members have settled when they were quiet for this many samples in a row. The allocator returns memory
/// within that time.
const QUIET_SAMPLES: u32 = 2;
const SETTLING_SAMPLES_MAX: u32 = 20;
/// A quiet follower uses less than this share of a core. A leader may need more to check its Regions.
const QUIET_CORES: f64 = 0.1;
/// The memory of a quiet member changes by less than this part of it.
const QUIET_CHANGE: f64 = 0.01;

/// A value of the leader, and one for the followers.
#[derive(Clone, Copy)]
pub struct Roles {
    pub leader: f64,
    pub follower: f64,
}

impl Roles {
    pub fn mean(values: &[f64], leader: usize) -> Roles {
        let follower = followers(values, leader).sum::<f64>() / (values.len() - 1) as f64;
        Roles { leader: values[leader], follower }
    }

    pub fn highest(values: &[f64], leader: usize) -> Roles {
        Roles { leader: values[leader], follower: followers(values, leader).fold(0.0, f64::max) }
    }
}

fn followers(values: &[f64], leader: usize) -> impl Iterator<Item = f64> {
    values.iter().enumerate().filter(move |(index, _)| *index != leader).map(|(_, value)| *value)
}

/// Fails if the member has exited by itself, for example because it ran out of memory.
pub fn pid(member: &Member) -> Result<u32> {
    if let Some(exit) = member.process().premature_end() {
        bail!(exit);
    }
    member.process().pid().with_context(|| format!("{} does not run", member.name()))
}

fn of_each(cluster: &Cluster, read: impl Fn(u32) -> Result<f64>) -> Result<Vec<f64>> {
    cluster.members().iter().map(|member| read(pid(member)?)).collect()
}

pub fn resident_bytes(cluster: &Cluster) -> Result<Vec<f64>> {
    of_each(cluster, |pid| Ok(usage::resident_bytes(pid) as f64))
}

pub fn cpu_s(cluster: &Cluster) -> Result<Vec<f64>> {
    of_each(cluster, |pid| Ok(usage::cpu_s(pid)))
}

/// Returns the peak memory in bytes since the previous call.
pub fn take_peaks(cluster: &Cluster) -> Result<Vec<f64>> {
    of_each(cluster, |pid| {
        let bytes = usage::peak_resident_bytes(pid);
        usage::reset_peak(pid)?;
        Ok(bytes as f64)
    })
}

/// Waits until the members have digested what they were sent. Returns their resident memory, and whether they
/// have settled in time.
pub async fn settled_bytes(cluster: &Cluster, leader: usize) -> Result<(Vec<f64>, bool)> {
    let (mut bytes, mut cpu, mut quiet) = (resident_bytes(cluster)?, cpu_s(cluster)?, 0);
    for _ in 0..SETTLING_SAMPLES_MAX {
        sleep(SAMPLE_INTERVAL).await;
        let (bytes_now, cpu_now) = (resident_bytes(cluster)?, cpu_s(cluster)?);
        let is_quiet = |i: usize| {
            (bytes_now[i] - bytes[i]).abs() < QUIET_CHANGE * bytes[i]
                && (i == leader || cpu_now[i] - cpu[i] < QUIET_CORES * SAMPLE_INTERVAL.as_secs_f64())
        };
        quiet = if (0..bytes.len()).all(is_quiet) { quiet + 1 } else { 0 };
        (bytes, cpu) = (bytes_now, cpu_now);
        if quiet == QUIET_SAMPLES {
            return Ok((bytes, true));
        }
    }
    Ok((bytes, false))
}

/// What a member has counted since its start.
#[derive(Clone, Copy)]
pub struct Counts {
    pub at: Instant,
    pub heartbeats: f64,
    pub lease_lapses: f64,
    /// The keys with their history, as they count towards the quota.
    pub state_bytes: f64,
}

impl Counts {
    pub async fn of_all(cluster: &Cluster) -> Result<Vec<Counts>> {
        futures::future::try_join_all(cluster.members().iter().map(Counts::of)).await
    }

    async fn of(member: &Member) -> Result<Counts> {
        pid(member)?;
        // A scrape reads the counters first, however long its rest takes.
        let at = Instant::now();
        let metrics = http::get(&format!("{}/metrics", member.client_url())).await?;
        let metrics = str::from_utf8(&metrics)?;
        let sum = |name: &str, label: &str| {
            let lines = metrics.lines().filter(|line| line.starts_with(name) && line.contains(label));
            lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
        };
        Ok(Counts {
            at,
            heartbeats: sum("pd_scheduler_region_heartbeat{", r#"status="ok""#),
            lease_lapses: sum("pd_raft_lease_lapses_total", ""),
            state_bytes: sum("etcd_mvcc_db_total_size_in_use_in_bytes", ""),
        })
    }
}

/// Returns how much of TiKV's rate the planner has handled. A server that takes fewer heartbeats than the
/// stores offer makes the other figures look too good.
pub fn reported_percent(layout: Layout, before: &[Counts], after: &[Counts]) -> f64 {
    let sum = |members: &[Counts]| members.iter().map(|counts| counts.heartbeats).sum::<f64>();
    let due = layout.heartbeats_per_s() * (after[0].at - before[0].at).as_secs_f64();
    100.0 * (sum(after) - sum(before)) / due
}
