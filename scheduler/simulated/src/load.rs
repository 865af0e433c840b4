//! The load of Regions. It follows their replicas and leaders, and the planner learns of it only as it would
//! from TiKV: stores report their totals and the reads of their busiest replicas, and leaders report the
//! traffic of their Regions.

use std::collections::BTreeMap;

use scheduler::{LoadKind, PeerRole, RegionId, RegionReport, StoreId, StoreTraffic, Time, Traffic};

use super::{Chance, SimCluster, SimRegion};

/// Bytes per key, and keys per query.
const KEY_BYTES: u64 = 100;
const QUERY_KEYS: u64 = 10;
pub const QUERY_BYTES: u64 = KEY_BYTES * QUERY_KEYS;
/// A store lists at most this many replicas, and only those from which this many bytes per second are read.
const LISTED_MAX: usize = 1_000;
const LISTED_BYTES_MIN: u64 = 8 << 10;
/// The load of each Region changes this often, and keeps a part of its last deviation for about a minute. In
/// ms.
const WANDER_MS: u64 = 10_000;
const MEMORY_MS: f64 = 60_000.0;

/// Bytes per second that are read from a Region and written to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SimLoad {
    pub read: u64,
    pub written: u64,
    /// CPU time of a query that reads. Stores report it only in their own heartbeats.
    pub query_cpu_us: u64,
    /// All voters share the reads.
    pub has_follower_reads: bool,
}

impl SimLoad {
    pub fn reads(read: u64) -> SimLoad {
        SimLoad { read, ..SimLoad::default() }
    }

    pub fn writes(written: u64) -> SimLoad {
        SimLoad { written, ..SimLoad::default() }
    }
}

/// Bytes and CPU time of a store, either per second or since its last heartbeat.
#[derive(Clone, Default)]
struct Work {
    /// The bytes that are read from each replica, and the CPU time in seconds that this takes.
    reads: BTreeMap<RegionId, (f64, f64)>,
    /// The writes to all its replicas, and to those that lead.
    written: f64,
    written_as_leader: f64,
}

#[derive(Default)]
struct StoreMeter {
    rates: Work,
    counted: Work,
    counted_until: Time,
    reported: Option<Time>,
}

/// What the stores and leaders have counted.
#[derive(Default)]
pub(super) struct Meters {
    stores: BTreeMap<StoreId, StoreMeter>,
    /// The store and the time of the last heartbeat of each Region with load.
    reported: BTreeMap<RegionId, (StoreId, Time)>,
    /// The logarithm of the factor by which each Region is off its mean load now.
    deviations: BTreeMap<RegionId, f64>,
    chance: Chance,
    /// What the rates were computed from. With a million Regions, that takes longer than the planner.
    basis: (u64, BTreeMap<RegionId, SimLoad>),
}

impl StoreMeter {
    fn count(&mut self, now: Time) {
        let seconds = now.ms_since(std::mem::replace(&mut self.counted_until, now)) as f64 / 1_000.0;
        for (region, (bytes, cpu_s)) in &self.rates.reads {
            let counted = self.counted.reads.entry(*region).or_default();
            *counted = (counted.0 + bytes * seconds, counted.1 + cpu_s * seconds);
        }
        self.counted.written += self.rates.written * seconds;
        self.counted.written_as_leader += self.rates.written_as_leader * seconds;
    }
}

impl Meters {
    pub fn new(seed: u64) -> Meters {
        Meters { chance: Chance(seed), ..Meters::default() }
    }

    fn factor(&self, region: RegionId) -> f64 {
        self.deviations.get(&region).map_or(1.0, |deviation| deviation.exp())
    }

    /// Adds the traffic to a heartbeat of the leader. A new leader has counted nothing yet, and reports that
    /// for the whole time since its store started.
    pub fn report(&mut self, load: SimLoad, report: &mut RegionReport, percent: u64, now: Time) {
        let (region, leader) = (report.meta.id, report.leader.store);
        report.interval_s = match self.reported.insert(region, (leader, now)) {
            Some((store, at)) if store == leader => now.0 / 1_000 - at.0 / 1_000,
            Some(_) => return report.interval_s = 3_600,
            None => report.interval_s,
        };
        let seconds = (report.interval_s * percent) as f64 / 100.0 * self.factor(region);
        let readers = if load.has_follower_reads { report.meta.peers.len() as f64 } else { 1.0 };
        let reads = traffic(load.read as f64 * seconds / readers);
        let writes = traffic(load.written as f64 * seconds);
        (report.flow.bytes_read, report.flow.keys_read) = (reads.bytes, reads.keys);
        (report.flow.bytes_written, report.flow.keys_written) = (writes.bytes, writes.keys);
        (report.queries.read, report.queries.written) = (reads.queries, writes.queries);
    }
}

/// A number of percent near 100. It depends only on the time and the reporter.
pub fn noise(percent: u64, now: Time, reporter: u64) -> u64 {
    let chance = (now.0 / 100).wrapping_mul(7_919).wrapping_add(reporter.wrapping_mul(104_729)) >> 3;
    100 - percent + chance % (2 * percent + 1)
}

fn traffic(bytes: f64) -> Traffic {
    let bytes = bytes.round() as u64;
    Traffic { bytes, keys: bytes / KEY_BYTES, queries: bytes / QUERY_BYTES, cpu_percent: 0 }
}

impl SimCluster {
    /// The mean load of each store in bytes per second.
    pub fn store_loads(&self, kind: LoadKind) -> Vec<u64> {
        let rates = self.rates(|_| 1.0);
        let load = |work: &Work| match kind {
            LoadKind::Read => work.reads.values().map(|(bytes, _)| bytes).sum(),
            LoadKind::Write => work.written,
        };
        self.stores.keys().map(|store| rates.get(store).map_or(0.0, load).round() as u64).collect()
    }

    /// The cores that each store needs for its reads on average.
    pub fn read_cores(&self) -> Vec<f64> {
        let rates = self.rates(|_| 1.0);
        let cores = |work: &Work| work.reads.values().map(|(_, cpu_s)| cpu_s).sum();
        self.stores.keys().map(|store| rates.get(store).map_or(0.0, cores)).collect()
    }

    /// Lets the load wander, and follow the Regions that have changed.
    pub(super) fn follow_loads(&mut self) {
        let wanders = self.wander > 0.0 && self.now.0.is_multiple_of(WANDER_MS);
        let meters = &mut self.meters;
        if wanders {
            let kept = (-(WANDER_MS as f64) / MEMORY_MS).exp();
            for region in self.loads.keys() {
                let deviation = meters.deviations.entry(*region).or_default();
                *deviation =
                    kept * *deviation + (1.0 - kept * kept).sqrt() * self.wander * meters.chance.normal();
            }
        }
        if !wanders && meters.basis.0 == self.regions.version && meters.basis.1 == self.loads {
            return;
        }
        meters.basis = (self.regions.version, self.loads.clone());
        let mut rates = self.rates(|region| self.meters.factor(region));
        for store in self.stores.keys() {
            let meter = self.meters.stores.entry(*store).or_default();
            meter.count(self.now);
            meter.rates = rates.remove(store).unwrap_or_default();
        }
    }

    /// The work per second of all stores that have any.
    fn rates(&self, factor: impl Fn(RegionId) -> f64) -> BTreeMap<StoreId, Work> {
        let mut stores: BTreeMap<StoreId, Work> = BTreeMap::new();
        for (id, load) in &self.loads {
            let is_led = |region: &&SimRegion| self.alive(region.report.leader.store);
            let Some(SimRegion { report, catching_up, .. }) = self.regions.get(id).filter(is_led) else {
                continue;
            };
            let (read, written) = (load.read as f64 * factor(*id), load.written as f64 * factor(*id));
            let peers = report.meta.peers.iter();
            let peers =
                peers.filter(|p| !p.is_witness && self.alive(p.store) && !catching_up.contains_key(&p.id));
            let readers = peers.clone().filter(|p| {
                p.id == report.leader.id || load.has_follower_reads && p.role != PeerRole::Learner
            });
            let read = read / readers.clone().count() as f64;
            let cpu_s = read * load.query_cpu_us as f64 / QUERY_BYTES as f64 / 1e6;
            for peer in readers {
                stores.entry(peer.store).or_default().reads.insert(*id, (read, cpu_s));
            }
            for peer in peers {
                stores.entry(peer.store).or_default().written += written;
            }
            stores.entry(report.leader.store).or_default().written_as_leader += written;
        }
        stores
    }

    /// What the store has counted since its last heartbeat.
    pub(super) fn traffic(&mut self, store: StoreId) -> StoreTraffic {
        let (now, meter) = (self.now, self.meters.stores.entry(store).or_default());
        meter.count(now);
        let work = std::mem::take(&mut meter.counted);
        // The first heartbeat of a process covers no time.
        let is_recent = |at: &Time| *at >= self.stores[&store].died;
        let ms = meter.reported.replace(now).filter(is_recent).map_or(0, |at| now.ms_since(at));
        let (interval_s, percent) = (ms / 1_000, noise(self.noise_percent, now, store.0));
        let scale = (interval_s * percent * 10) as f64 / ms.max(1) as f64;
        let reads = |(bytes, cpu_s): (f64, f64)| Traffic {
            cpu_percent: (cpu_s * scale * 100.0 / interval_s.max(1) as f64) as u64,
            ..traffic(bytes * scale)
        };
        let mut regions: Vec<_> = work.reads.iter().map(|(region, read)| (*region, reads(*read))).collect();
        regions.retain(|(_, read)| read.bytes >= LISTED_BYTES_MIN * interval_s || read.cpu_percent > 0);
        regions.sort_by_key(|(_, read)| std::cmp::Reverse((read.cpu_percent, read.bytes)));
        regions.truncate(LISTED_MAX);
        let read = work.reads.values().fold((0.0, 0.0), |sum, read| (sum.0 + read.0, sum.1 + read.1));
        // Each replica stores what is written, and only the leader executes the queries.
        let queries = traffic(work.written_as_leader * scale).queries;
        let written = Traffic { queries, ..traffic(work.written * scale) };
        StoreTraffic { store, interval_s, read: reads(read), written, regions }
    }
}
