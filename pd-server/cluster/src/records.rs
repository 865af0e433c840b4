//! Converts the records of stores and Regions to the planner's types. `metapb::Store` and `metapb::Region`
//! are also the stored format, which is why this crate uses these wire types directly.

use proto::metapb;
use scheduler::{
    NodeState, Peer, PeerId, PeerRole, Queries, RegionEpoch, RegionId, RegionMeta, SlowTrend, SnapshotTime,
    StoreId, StoreLabel, StoreMeta, StoreStats, StoreTraffic, Traffic,
};

use crate::stores::{QueryStats, StoreHeartbeat};

/// Counters from this value on come from an underflow in the store, and count as 0.
const COUNTER_END: u64 = 1 << 50;

// Another crate calls this for every heartbeat.
#[inline]
pub fn region_meta(region: metapb::Region) -> RegionMeta {
    RegionMeta {
        id: RegionId(region.id),
        epoch: epoch(region.region_epoch.as_ref()),
        // Consumes the list, so that the new one reuses its memory. Both kinds of peers have the same size.
        peers: region.peers.into_iter().map(|one| peer(&one)).collect(),
        start_key: region.start_key,
        end_key: region.end_key,
    }
}

/// A missing epoch counts as 0/0.
pub fn epoch(epoch: Option<&metapb::RegionEpoch>) -> RegionEpoch {
    epoch.map(|e| RegionEpoch { conf_ver: e.conf_ver, version: e.version }).unwrap_or_default()
}

pub fn peer(peer: &metapb::Peer) -> Peer {
    Peer {
        id: PeerId(peer.id),
        store: StoreId(peer.store_id),
        role: match peer.role() {
            metapb::PeerRole::Voter => PeerRole::Voter,
            metapb::PeerRole::Learner => PeerRole::Learner,
            metapb::PeerRole::IncomingVoter => PeerRole::IncomingVoter,
            metapb::PeerRole::DemotingVoter => PeerRole::DemotingVoter,
        },
        is_witness: peer.is_witness,
    }
}

pub(crate) fn store_meta(meta: &metapb::Store) -> StoreMeta {
    StoreMeta {
        id: StoreId(meta.id),
        node_state: match meta.node_state() {
            metapb::NodeState::Preparing => NodeState::Preparing,
            metapb::NodeState::Serving => NodeState::Serving,
            metapb::NodeState::Removing => NodeState::Removing,
            metapb::NodeState::Removed => NodeState::Removed,
        },
        labels: meta
            .labels
            .iter()
            .map(|label| StoreLabel { key: label.key.clone(), value: label.value.clone() })
            .collect(),
    }
}

pub(crate) fn store_stats(stats: &StoreHeartbeat) -> StoreStats {
    StoreStats {
        store: StoreId(stats.store_id),
        capacity_bytes: stats.capacity,
        available_bytes: stats.available,
        used_bytes: stats.used_size,
        region_count: u64::from(stats.region_count),
        sending_snapshots: u64::from(stats.sending_snap_count),
        receiving_snapshots: u64::from(stats.receiving_snap_count),
        applying_snapshots: u64::from(stats.applying_snap_count),
        is_busy: stats.is_busy,
        started_s: u64::from(stats.start_time),
        // The first interval of a TiKV process starts at 0.
        interval_ms: stats
            .interval
            .filter(|it| it.start_timestamp > 0)
            .map_or(0, |it| it.end_timestamp.saturating_sub(it.start_timestamp).saturating_mul(1_000)),
        is_stopping: stats.is_stopping,
        slow_score: stats.slow_score,
        slow_trend: stats.slow_trend.as_ref().map(|trend| SlowTrend {
            // In thousandths, because trends are compared as whole numbers. The cast saturates.
            latency: (trend.cause_value * 1_000.0) as u64,
            latency_rises: trend.cause_rate > 0.0,
            throughput_falls: trend.result_rate < 0.0,
        }),
    }
}

/// The scores of a store for its connections to other stores.
pub(crate) fn network_scores(stats: &StoreHeartbeat) -> Vec<(StoreId, u64)> {
    stats.network_slow_scores.iter().map(|(store, score)| (StoreId(*store), *score)).collect()
}

/// The snapshots that the store has sent since its last heartbeat.
pub(crate) fn snapshot_times(stats: &StoreHeartbeat) -> Vec<SnapshotTime> {
    let times = stats.snapshot_stats.iter().map(|stat| SnapshotTime {
        work_s: stat.generate_duration_sec.saturating_add(stat.send_duration_sec),
        total_s: stat.total_duration_sec,
    });
    times.collect()
}

/// The Regions whose replicas on the store have damaged data.
pub(crate) fn damaged_regions(stats: &StoreHeartbeat) -> Vec<RegionId> {
    stats.damaged_regions_id.iter().copied().map(RegionId).collect()
}

pub(crate) fn store_traffic(stats: &StoreHeartbeat) -> StoreTraffic {
    let queries = queries(stats.query_stats.as_ref());
    let interval = stats.interval.as_ref();
    StoreTraffic {
        store: StoreId(stats.store_id),
        interval_s: interval.map_or(0, |i| i.end_timestamp.saturating_sub(i.start_timestamp)),
        read: Traffic {
            bytes: counter(stats.bytes_read),
            keys: counter(stats.keys_read),
            queries: queries.read,
            cpu_percent: read_cpu_percent(stats),
        },
        written: Traffic {
            bytes: counter(stats.bytes_written),
            keys: counter(stats.keys_written),
            queries: queries.written,
            cpu_percent: 0,
        },
        regions: stats
            .peer_stats
            .iter()
            .map(|peer| {
                let read = Traffic {
                    bytes: counter(peer.read_bytes),
                    keys: counter(peer.read_keys),
                    queries: self::queries(peer.query_stats.as_ref()).read,
                    cpu_percent: peer.cpu_stats.as_ref().map_or(0, |cpu| counter(cpu.unified_read)),
                };
                (RegionId(peer.region_id), read)
            })
            .collect(),
    }
}

/// Returns a counter that a store has reported, or 0 if it has underflowed.
pub fn counter(value: u64) -> u64 {
    if value < COUNTER_END { value } else { 0 }
}

/// The queries that read and those that write. Garbage collection is neither.
pub fn queries(stats: Option<&QueryStats>) -> Queries {
    let Some(query) = stats else { return Queries::default() };
    let writes = [
        query.put,
        query.delete,
        query.delete_range,
        query.acquire_pessimistic_lock,
        query.commit,
        query.prewrite,
        query.rollback,
    ];
    Queries { read: sum([query.get, query.scan, query.coprocessor]), written: sum(writes) }
}

/// CPU use of the threads that read, in percent of one core.
pub fn read_cpu_percent(stats: &StoreHeartbeat) -> u64 {
    let reading = stats.cpu_usages.iter().filter(|thread| thread.key.contains("unified-read"));
    sum(reading.map(|thread| thread.value))
}

/// The sum of counters of a store. They can be any numbers, so the sum saturates.
pub fn sum(counters: impl IntoIterator<Item = u64>) -> u64 {
    counters.into_iter().map(counter).fold(0, u64::saturating_add)
}
