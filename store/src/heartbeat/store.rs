use std::cmp::Reverse;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use proto::pdpb::{PeerStat, StoreStats, TimeInterval};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::unix_seconds;
use crate::StoreCore;
use crate::boot;
use crate::recovery::RecoveryTask;
use crate::region::{Peer, Stage};

/// Most Regions whose reads one heartbeat reports.
const READ_REGIONS_MAX: usize = 1_000;

#[derive(Clone, Debug)]
pub struct Disk {
    pub directory: PathBuf,
    /// Most bytes that the store may use. 0 means the whole disk.
    pub capacity_bytes: u64,
}

/// Disk space in bytes. `used` counts only the store's directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Usage {
    capacity: u64,
    available: u64,
    used: u64,
}

impl Disk {
    fn usage(&self) -> io::Result<Usage> {
        let disk = rustix::fs::statvfs(&self.directory)?;
        let (total, free) = (disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize);
        let used = directory_bytes(&self.directory)?;
        Ok(usage(self.capacity_bytes, total, free, used))
    }
}

fn usage(limit: u64, total: u64, free: u64, used: u64) -> Usage {
    let capacity = if limit == 0 { total } else { limit.min(total) };
    Usage { capacity, available: capacity.saturating_sub(used).min(free), used }
}

/// Size of the files in a directory and below it, in bytes. Files that disappear during the count are left
/// out.
fn directory_bytes(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let Ok(metadata) = entry.metadata() else { continue };
        bytes += if metadata.is_dir() { directory_bytes(&entry.path()).unwrap_or(0) } else { metadata.len() };
    }
    Ok(bytes)
}

/// Numbers of snapshots in transit.
struct Snapshots {
    /// Sent by leaders on this store.
    sending: u32,
    /// Being installed on this store.
    applying: u32,
}

fn snapshots(core: &StoreCore) -> Snapshots {
    let mut sending = 0;
    let mut applying = 0;
    for peer in core.regions.all() {
        applying += u32::from(peer.stage_now() == Stage::Applying);
        let sent = core.handle().and_then(|handle| {
            peer.with_status(handle, |status| {
                status.progress.iter().filter(|progress| progress.snapshot).count()
            })
        });
        sending += u32::try_from(sent.unwrap_or(0)).unwrap_or(u32::MAX);
    }
    Snapshots { sending, applying }
}

/// The reads of Regions since the last call, the most bytes first. PD finds hot Regions among them.
fn reads_of_regions(core: &StoreCore) -> Vec<PeerStat> {
    let reads_of = |peer: &Arc<Peer>| {
        let reads = peer.recent_reads.take();
        (reads.keys_read > 0).then(|| PeerStat {
            region_id: peer.region_id().0,
            read_keys: reads.keys_read,
            read_bytes: reads.bytes_read,
            ..PeerStat::default()
        })
    };
    let mut all: Vec<PeerStat> = core.regions.all().iter().filter_map(reads_of).collect();
    all.sort_unstable_by_key(|reads| Reverse(reads.read_bytes));
    all.truncate(READ_REGIONS_MAX);
    all
}

/// The content of a heartbeat. This resets the counters of traffic, so that each interval is reported once.
fn collect_stats(
    core: &StoreCore,
    usage: Usage,
    start_time: u64,
    interval: TimeInterval,
    network_scores: &impl Fn() -> Vec<(u64, u64)>,
) -> StoreStats {
    let flow = core.flow.take();
    let snapshots = snapshots(core);
    StoreStats {
        store_id: core.id.0,
        capacity: usage.capacity,
        available: usage.available,
        used_size: usage.used,
        region_count: u32::try_from(core.regions.len()).unwrap_or(u32::MAX),
        sending_snap_count: snapshots.sending,
        applying_snap_count: snapshots.applying,
        // PD moves no leaders or replicas to a busy store.
        is_busy: core.handle().is_some_and(raft_core::Handle::is_stalled),
        start_time: u32::try_from(start_time).unwrap_or(u32::MAX),
        bytes_written: flow.bytes_written,
        keys_written: flow.keys_written,
        bytes_read: flow.bytes_read,
        keys_read: flow.keys_read,
        network_slow_scores: network_scores().into_iter().collect(),
        peer_stats: reads_of_regions(core),
        interval: Some(interval),
        ..StoreStats::default()
    }
}

/// Sends heartbeats until dropped, or until PD responds that the store is a tombstone. Then it cancels
/// `removed`.
pub async fn run(
    core: Arc<StoreCore>,
    pd: pd_client::Client,
    disk: Disk,
    network_scores: impl Fn() -> Vec<(u64, u64)>,
    removed: CancellationToken,
) {
    let start_time = unix_seconds();
    let mut since = start_time;
    let mut version = String::new();
    let mut recovery = RecoveryTask::default();

    let mut ticks = tokio::time::interval(core.tuning.store_heartbeat);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let of = disk.clone();
        let usage = match tokio::task::spawn_blocking(move || of.usage()).await {
            Ok(Ok(usage)) => usage,
            Ok(Err(error)) => {
                warn!(store = %core.id, %error, "cannot read the free disk space");
                continue;
            }
            Err(_) => return,
        };

        let now = unix_seconds();
        let interval = TimeInterval { start_timestamp: since, end_timestamp: now };
        let stats = collect_stats(&core, usage, start_time, interval, &network_scores);
        since = now;

        match pd.store_heartbeat(stats).await {
            Ok(response) => {
                if response.cluster_version != version {
                    info!(store = %core.id, version = response.cluster_version, "cluster version");
                    version = response.cluster_version;
                }
                if let Some(plan) = response.recovery_plan {
                    recovery.begin(&core, &pd, plan);
                }
            }
            Err(error) if boot::is_removal(&error) => {
                removed.cancel();
                return;
            }
            Err(error) => warn!(store = %core.id, %error, "cannot send the store heartbeat to PD"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_below_the_disk_counts() {
        assert_eq!(usage(0, 100, 60, 30), Usage { capacity: 100, available: 60, used: 30 });
        assert_eq!(usage(50, 100, 60, 30), Usage { capacity: 50, available: 20, used: 30 });
        assert_eq!(usage(50, 100, 10, 30), Usage { capacity: 50, available: 10, used: 30 });
        assert_eq!(usage(50, 100, 60, 70), Usage { capacity: 50, available: 0, used: 70 });
        assert_eq!(usage(500, 100, 60, 30).capacity, 100);
    }

    #[test]
    fn a_directory_is_weighed_with_what_is_below() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("below")).unwrap();
        std::fs::write(dir.path().join("below/a"), [0; 100]).unwrap();
        std::fs::write(dir.path().join("b"), [0; 11]).unwrap();
        assert_eq!(directory_bytes(dir.path()).unwrap(), 111);
    }
}
