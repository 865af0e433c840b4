//! Metrics that each member exports about itself: leadership, Raft, lease, timestamps, writes and the
//! process.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use pd_cluster::LeaderSessions;
use pd_cluster::metrics::{Families, Metrics};
use pd_kv::PD_GROUP;
use pd_kv::keys::{self, Keys};
use pd_kv::state::Kv;
use pd_member::backup::backup_age;
use pd_member::pd::Pd;
use pd_records::tso;
use raft_core::{BootTime, Counters};

/// The purpose of the lease, as Grafana dashboards name it.
const PURPOSE: (&str, &str) = ("purpose", "leader election");
/// Time limit for reads from the disk. A scrape goes on without them: metrics are needed most while a disk
/// hangs.
const DISK_TIMEOUT: Duration = Duration::from_millis(500);

/// Registers the counters of Raft, timestamps and writes, which are lock-free, and those of the process.
pub fn register(metrics: &Metrics, pd: Arc<Pd>) {
    let started = SystemTime::now();
    metrics.register(move |out| {
        write_log(out, pd.raft.counters());
        write_timestamps(out, pd.tso.counters());
        write_txns(out, &pd.kv);
        write_process(out, started);
    });
}

/// Writes the member's state, which must be read anew for each scrape.
pub async fn write(out: &mut Families, pd: &Pd, sessions: &LeaderSessions) {
    write_leading(out, pd);
    write_raft(out, pd);
    write_state(out, pd).await;
    write_queues(out, pd, sessions);
    write_backups(out, pd);
}

fn write_backups(out: &mut Families, pd: &Pd) {
    let help = "Age of this member's newest scheduled snapshot, or the time since its first attempt. 0 without `backup.dir`.";
    out.gauge("pd_backup_age_seconds", help, backup_age(pd).unwrap_or_default().as_secs_f64());
    let interval = pd.config.backup.as_ref().map(|it| it.interval).unwrap_or_default();
    let help = "Interval of scheduled snapshots. 0 without `backup.dir`.";
    out.gauge("pd_backup_interval_seconds", help, interval.as_secs_f64());
}

fn write_leading(out: &mut Families, pd: &Pd) {
    let leads = if pd.leadership.check().is_ok() { 1.0 } else { 0.0 };
    out.gauge("etcd_server_is_leader", "1 on the leader while it may serve requests, otherwise 0.", leads);
    out.gauges("service_member_role", "1 on the leader, otherwise 0.").put(&[("service", "PD")], leads);
    let help = "1 on the member that allocates timestamps, otherwise 0.";
    out.gauges("pd_tso_role", help).put(&[("group", "0"), ("dc", "global")], leads);
    let Some(lease) = pd.raft.lease(PD_GROUP) else { return };
    let (left, age) = lease.age(BootTime::now()).unwrap_or_default();
    let help = "Time until the leader's lease ends unless it is renewed. 0 without a lease.";
    out.gauges("pd_lease_local_ttl_remaining_seconds", help).put(&[PURPOSE], left.as_secs_f64());
    let help = "Time since the last renewal of the lease. 0 without a lease.";
    out.gauge("pd_raft_lease_age_seconds", help, age.as_secs_f64());
    let help = "How often the lease ended while this member stayed leader. Timestamps had to wait meanwhile.";
    out.counter("pd_raft_lease_lapses_total", help, lease.lapses() as f64);
}

fn write_raft(out: &mut Families, pd: &Pd) {
    let Some(status) = pd.raft.status(PD_GROUP) else { return };
    let status = status.borrow().clone();
    let applied = pd.applied_index(&status);
    let help = "Term and indexes of the members' Raft group.";
    let mut family = out.gauges("pd_server_etcd_state", help);
    for (name, value) in
        [("term", status.term), ("appliedIndex", applied), ("committedIndex", status.committed)]
    {
        family.put(&[("type", name)], value as f64);
    }
    let help = "Entries that are committed and not yet applied.";
    let lag = status.committed.saturating_sub(applied);
    out.gauge("pd_raft_apply_lag_entries", help, lag as f64);
    let help =
        "Duration of a handshake with another member, including its connection. There is one every 10 s.";
    let mut round_trips = out.histograms("etcd_network_peer_round_trip_time_seconds", help);
    for (name, took) in pd.members.directory().round_trips() {
        round_trips.tally(&[("To", &name)], &took, 1e-9);
    }
    // Only the leader has a view of the others.
    let help = "On the leader: entries that a member lacks.";
    let mut behind = out.gauges("pd_member_lag_entries", help);
    let name = |id: u64| pd.members.get(pd_member::MemberId(id)).map_or(id.to_string(), |m| m.name);
    for other in &status.progress {
        behind.put(&[("to", &name(other.id))], status.last.saturating_sub(other.matched) as f64);
    }
    let help = "On the leader: time since the last message from a member.";
    let mut heard = out.gauges("pd_member_heard_seconds", help);
    for other in &status.progress {
        heard.put(&[("to", &name(other.id))], other.heard_ms as f64 / 1e3);
    }
}

fn write_log(out: &mut Families, counters: &Counters) {
    let help = "Duration of a sync of the Raft log. No write is faster.";
    let took = counters.log_sync.tally();
    out.histogram("etcd_disk_wal_fsync_duration_seconds", help, &took, 1e-9);
    for (name, help, value) in [
        ("pd_raft_log_syncs_total", "Syncs of the Raft log.", &counters.log_syncs),
        ("pd_raft_entries_appended_total", "Entries appended to the Raft log.", &counters.entries_appended),
        (
            "pd_raft_messages_dropped_total",
            "Raft messages that were dropped because a queue was full.",
            &counters.messages_dropped,
        ),
    ] {
        out.counter(name, help, value.load(Relaxed) as f64);
    }
    let mut snapshots = out.counters("pd_raft_snapshots_total", "Raft snapshots.");
    for (kind, count) in [("received", &counters.snapshots_received), ("made", &counters.snapshots_made)] {
        snapshots.put(&[("type", kind)], count.load(Relaxed) as f64);
    }
}

fn write_timestamps(out: &mut Families, counters: &tso::TimestampCounters) {
    let help = "Upper bound of the time between a timestamp request and its response in this member.";
    out.histogram("pd_server_handle_tso_duration_seconds", help, &counters.latency.tally(), 1e-9);
    let help = "Number of timestamps in requests of a stream that were handled together.";
    out.histogram("pd_server_handle_tso_batch_size", help, &counters.batches.tally(), 1.0);
    let help = "Served requests, allocated timestamps, allocation rounds, rejected streams, saved bounds and setbacks of the clock.";
    let mut events = out.counters("pd_tso_events", help);
    for (name, value) in [
        ("requests", &counters.requests),
        ("timestamps", &counters.timestamps),
        ("rounds", &counters.rounds),
        ("not_leader", &counters.refused_not_leading),
        ("bound_reached", &counters.refused_bound),
        ("save", &counters.bounds_saved),
        ("system_time_slow", &counters.clock_setbacks),
    ] {
        events.put(&[("type", name), ("group", "0")], value.load(Relaxed) as f64);
    }
    let help = "Physical part of the last timestamp that this member allocated, in milliseconds. 0 before the first.";
    let last = counters.physical_ms.load(Relaxed) as f64;
    out.gauges("pd_cluster_tso", help).put(&[("type", "tso"), ("group", "0"), ("dc", "global")], last);
}

fn write_txns(out: &mut Families, kv: &Kv) {
    let (applied, failed) = kv.write_times();
    let help =
        "Duration of a write to the replicated state, from the proposal until this member has applied it.";
    let mut writes = out.histograms("pd_txn_handle_txns_duration_seconds", help);
    writes.tally(&[("result", "success")], &applied, 1e-9);
    writes.tally(&[("result", "failed")], &failed, 1e-9);
    let help = "Duration of a sync of the replicated state, which happens only now and then.";
    out.histogram("etcd_disk_backend_commit_duration_seconds", help, &kv.flush_times(), 1e-9);
}

async fn write_state(out: &mut Families, pd: &Pd) {
    let directory = pd.config.data_dir.join("state");
    let on_disk = pd.kv.read_for_display(DISK_TIMEOUT, move |kv| {
        let stored = kv.cluster_id().map(|id| kv.get(&Keys::new(id).alloc_id())).transpose()?.flatten();
        let reserved = stored.and_then(|kv| keys::decode_be(&kv.value).ok()).unwrap_or(0);
        Ok((directory_bytes(&directory), reserved))
    });
    let on_disk = on_disk.await.ok();
    if let Some((bytes, _)) = on_disk {
        let help = "Bytes of the replicated state on disk.";
        out.gauge("etcd_mvcc_db_total_size_in_bytes", help, bytes as f64);
    }
    let quota = pd.kv.quota();
    out.gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Bytes of all keys and their history.",
        quota.used as f64,
    );
    out.gauge(
        "etcd_server_quota_backend_bytes",
        "Bytes in use above which other programs cannot write.",
        quota.limit as f64,
    );

    let Some(cluster_id) = pd.kv.cluster_id() else { return };
    let help = "The ID of the cluster, as a label.";
    let label = format!("cluster{cluster_id}");
    out.gauges("pd_cluster_metadata", help).put(&[("type", &label)], 0.0);
    if let Some((_, reserved)) = on_disk {
        let help = "Highest reserved ID. IDs are reserved in blocks.";
        out.gauges("pd_cluster_id", help).put(&[("type", "idalloc")], reserved as f64);
    }
    let settings = pd.replicated_config.now();
    let (schedule, replication) = (&settings.schedule, &settings.replication);
    let mut family = out.gauges("pd_config_status", "Numeric items of the group's configuration.");
    for (name, value) in [
        ("leader-schedule-limit", schedule.leader_schedule_limit as f64),
        ("region-schedule-limit", schedule.region_schedule_limit as f64),
        ("replica-schedule-limit", schedule.replica_schedule_limit as f64),
        ("merge-schedule-limit", schedule.merge_schedule_limit as f64),
        ("hot-region-schedule-limit", schedule.hot_region_schedule_limit as f64),
        ("max-snapshot-count", schedule.max_snapshot_count as f64),
        ("max-pending-peer-count", schedule.max_pending_peer_count as f64),
        ("low-space-ratio", schedule.low_space_ratio),
        ("high-space-ratio", schedule.high_space_ratio),
        ("max-replicas", replication.max_replicas as f64),
    ] {
        family.put(&[("type", name)], value);
    }
}

/// Writes the queues of every member, and those of the cluster's owner on the leader.
fn write_queues(out: &mut Families, pd: &Pd, sessions: &LeaderSessions) {
    let (raft, raft_limit) = pd.raft.inbox_depth();
    let load = sessions.current().and_then(|session| session.cluster().ok()).map(|cluster| cluster.load());
    let mut queues = vec![("raft".to_owned(), raft, raft_limit)];
    // Each destination has a queue. This is the longest.
    if let Some((waiting, limit)) = pd.peers.upgrade().map(|peers| peers.longest_queue()) {
        queues.push(("raft-messages".to_owned(), waiting, limit));
    }
    if let Some(load) = load {
        queues.push(("cluster-requests".to_owned(), load.requests.waiting, load.requests.limit));
        let batches = load.heartbeat_batches;
        queues.push(("region-heartbeat-batches".to_owned(), batches.waiting, batches.limit));
    }
    for budget in pd.limits.budgets() {
        queues.push((budget.queue.to_owned(), budget.used(), budget.max()));
        // The share of the budget for clients with the role `read`.
        queues.extend(budget.share().map(|share| (format!("read-{}", budget.queue), share.used, share.max)));
    }
    let mut waiting = out.gauges("pd_queue_waiting", "Waiting entries in a queue.");
    for (queue, depth, _) in &queues {
        waiting.put(&[("queue", queue)], *depth as f64);
    }
    let mut limits = out.gauges("pd_queue_limit", "Most entries that may wait in a queue.");
    for (queue, _, limit) in &queues {
        limits.put(&[("queue", queue)], *limit as f64);
    }
}

fn write_process(out: &mut Families, started: SystemTime) {
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    out.gauge("pd_service_maxprocs", "Processors that this process may use.", threads as f64);
    let help = "The version of this program, and the version of tikv/pd that it reports to clients.";
    let labels = [("version", pd_records::OWN_VERSION), ("speaks_as", pd_records::COMPATIBLE_VERSION)];
    out.gauges("pd_build_info", help).put(&labels, 1.0);
    let used = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    let used = used.tv_sec as f64 + used.tv_nsec as f64 / 1e9;
    out.counter("process_cpu_seconds_total", "Processor time used.", used);
    let help = "Start of this process, in seconds since the epoch.";
    let since = started.duration_since(UNIX_EPOCH).unwrap_or_default();
    out.gauge("process_start_time_seconds", help, since.as_secs_f64());
    // Only Linux has these files.
    if let Some(bytes) = bytes_in("/proc/self/status", "VmRSS:") {
        out.gauge("process_resident_memory_bytes", "Resident memory.", bytes as f64);
    }
    if let Some(bytes) = bytes_in("/proc/meminfo", "MemTotal:").into_iter().chain(cgroup_limits()).min() {
        out.gauge(
            "pd_service_memory_quota_bytes",
            "Memory of the machine, or the limit of this process's cgroup.",
            bytes as f64,
        );
    }
}

/// Reads a line such as `VmRSS: 1024 kB`.
fn bytes_in(file: &str, name: &str) -> Option<u64> {
    let text = std::fs::read_to_string(file).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1_024)
}

/// The memory limits of this process's cgroup and of those above it, in both versions of cgroups.
fn cgroup_limits() -> Vec<u64> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let own = groups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
    let files = Path::new(own).ancestors().map(|group| group.join("memory.max"));
    let files = files.chain(["memory/memory.limit_in_bytes".into()]);
    files
        .filter_map(|file| {
            std::fs::read_to_string(Path::new("/sys/fs/cgroup").join(file)).ok()?.trim().parse().ok()
        })
        .collect()
}

/// The size of the files in a directory and in its subdirectories. The state has no deeper ones.
fn directory_bytes(directory: &Path) -> u64 {
    let bytes = |path: &Path| -> u64 {
        let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
        entries
            .filter_map(|entry| entry.metadata().ok())
            .filter(std::fs::Metadata::is_file)
            .map(|m| m.len())
            .sum()
    };
    let directories = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let below: u64 = directories.filter(|e| e.path().is_dir()).map(|e| bytes(&e.path())).sum();
    bytes(directory) + below
}
