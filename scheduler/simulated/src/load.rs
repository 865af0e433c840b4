//! The load of Regions. It follows their replicas and leaders, and the planner learns of it only as it would
//! from TiKV: stores report their totals and the reads of their busiest replicas, and leaders report the
//! traffic of their Regions. A store reports only the reads that it has served, and moves cost it capacity.

use std::collections::BTreeMap;

use scheduler::{LoadKind, Peer, PeerRole, RegionId, RegionReport, StoreId, StoreTraffic, Time, Traffic};

use super::{Chance, SimCluster, SimRegion, SimStore};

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
/// The leader of a hibernating Region reports this seldom, in ms.
const HIBERNATING_MS: u64 = 300_000;
/// The CPU time in seconds that each of the two stores needs for a MiB of a snapshot.
const COPY_CPU_S_PER_MIB: f64 = 0.005;
/// A Region serves no reads for this many seconds while its leader is transferred.
const TRANSFER_S: f64 = 0.1;
/// With a cold cache, a read needs this many times the CPU time.
const COLD_FACTOR: f64 = 2.0;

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

    /// The cores that its reads need on a usual store.
    pub fn cores(&self) -> f64 {
        self.read as f64 / QUERY_BYTES as f64 * self.query_cpu_us as f64 / 1e6
    }
}

/// The CPU with which a store serves reads.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SimCpu {
    /// Reads that need more cores are not served.
    pub cores: f64,
    /// The time that it needs for a query, relative to other stores.
    pub slowness: f64,
    /// The cores that it uses for work that belongs to no Region, such as `ANALYZE`.
    pub other_cores: f64,
    pub is_reported: bool,
    /// TiKV reports the CPU time of each Region since version 8.5.7.
    pub is_reported_by_region: bool,
    /// The cache of a new leader is cold for this time in ms.
    pub cold_ms: u64,
}

impl Default for SimCpu {
    fn default() -> SimCpu {
        SimCpu {
            cores: f64::INFINITY,
            slowness: 1.0,
            other_cores: 0.0,
            is_reported: true,
            is_reported_by_region: true,
            cold_ms: 0,
        }
    }
}

/// The CPU time of reads in the whole cluster so far, in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct SimReads {
    pub wanted_s: f64,
    pub unserved_s: f64,
}

/// Bytes and CPU time of a store, either per second or since its last heartbeat.
#[derive(Clone, Default)]
struct Work {
    /// The bytes that are read from each replica, and the CPU time in seconds that this takes.
    reads: Vec<(RegionId, f64, f64)>,
    /// The CPU time of all its reads, and of its other work.
    cpu_s: f64,
    /// The writes to all its replicas, and to those that lead.
    written: f64,
    written_as_leader: f64,
}

#[derive(Default)]
struct StoreMeter {
    rates: Work,
    /// The seconds for which `rates` have applied and are not counted yet, and those of them that were
    /// served.
    seconds: f64,
    served_s: f64,
    counted: Work,
    /// The CPU time that its snapshots still need.
    copying_s: f64,
    reported: Option<Time>,
}

#[derive(Default)]
struct RegionMeter {
    /// The logarithm of the factor by which the Region is off its mean load now.
    deviation: f64,
    /// The bytes that were read from the leader and written since the last heartbeat.
    read: f64,
    written: f64,
    /// The store and the time of the last heartbeat.
    reported: Option<(StoreId, Time)>,
    is_hibernating: bool,
    cold_until: Time,
}

/// What the stores and leaders have counted.
#[derive(Default)]
pub(super) struct Meters {
    stores: BTreeMap<StoreId, StoreMeter>,
    regions: BTreeMap<RegionId, RegionMeter>,
    chance: Chance,
    /// What the rates were computed from. With a million Regions, that takes longer than the planner.
    basis: (u64, BTreeMap<RegionId, SimLoad>),
    /// The bytes per second that are read from the leader of each Region and written, and since when.
    rates: (Vec<(RegionId, f64, f64)>, Time),
}

impl StoreMeter {
    /// The part of its reads that a store with these cores cannot serve in the next second.
    fn unserved_part(&self, cores: f64) -> f64 {
        let wanted = self.rates.cpu_s;
        let unserved = (wanted + self.copying_s.min(1.0) - cores).clamp(0.0, wanted);
        if unserved > 0.0 { unserved / wanted } else { 0.0 }
    }

    fn count(&mut self) {
        let (seconds, served_s) = (std::mem::take(&mut self.seconds), std::mem::take(&mut self.served_s));
        let reads = self.rates.reads.iter();
        self.counted.reads.extend(reads.map(|(id, bytes, cpu_s)| (*id, bytes * served_s, cpu_s * served_s)));
        self.counted.cpu_s += self.rates.cpu_s * served_s;
        self.counted.written += self.rates.written * seconds;
        self.counted.written_as_leader += self.rates.written_as_leader * seconds;
    }
}

impl Meters {
    pub fn new(seed: u64) -> Meters {
        Meters { chance: Chance(seed), ..Meters::default() }
    }

    /// Adds the traffic to a heartbeat of the leader. A new leader has counted nothing yet, and reports that
    /// for the whole time since its store started.
    pub fn report(&mut self, report: &mut RegionReport, percent: u64, now: Time) {
        let (region, leader) = (report.meta.id, report.leader.store);
        let Some(meter) = self.regions.get_mut(&region) else { return };

        // The traffic since the rates last changed is counted later, so it is taken off in advance.
        let (rates, since) = &self.rates;
        let rates = rates.binary_search_by_key(&region, |(id, ..)| *id).map(|at| rates[at]);
        let (_, read, written) = rates.unwrap_or_default();
        let seconds = now.ms_since(*since) as f64 / 1_000.0;
        let read = std::mem::replace(&mut meter.read, -read * seconds) + read * seconds;
        let written = std::mem::replace(&mut meter.written, -written * seconds) + written * seconds;

        let Some((_, at)) = meter.reported.replace((leader, now)).filter(|(store, _)| *store == leader)
        else {
            return report.interval_s = 3_600;
        };
        report.interval_s = now.0 / 1_000 - at.0 / 1_000;
        let scale = (report.interval_s * percent * 10) as f64 / now.ms_since(at).max(1) as f64;
        let (reads, writes) = (traffic(read * scale), traffic(written * scale));
        (report.flow.bytes_read, report.flow.keys_read) = (reads.bytes, reads.keys);
        (report.flow.bytes_written, report.flow.keys_written) = (writes.bytes, writes.keys);
        (report.queries.read, report.queries.written) = (reads.queries, writes.queries);
    }

    /// Lets an idle Region hibernate. Returns the time until its next heartbeat in ms.
    pub fn hibernate(&mut self, report: &RegionReport, now: Time) -> u64 {
        let meter = self.regions.entry(report.meta.id).or_default();
        (meter.is_hibernating, meter.reported) = (true, Some((report.leader.store, now)));
        HIBERNATING_MS
    }

    /// Both stores spend CPU time on a snapshot.
    pub fn copy(&mut self, stores: [StoreId; 2], bytes: u64) {
        for store in stores {
            self.stores.entry(store).or_default().copying_s += (bytes >> 20) as f64 * COPY_CPU_S_PER_MIB;
        }
    }

    /// The cache of the Region's new leader is cold until then. Returns the CPU time of the reads that the
    /// transfer has cost.
    pub fn transfer(&mut self, region: RegionId, load: SimLoad, cold_until: Time) -> f64 {
        self.regions.entry(region).or_default().cold_until = cold_until;
        load.cores() * TRANSFER_S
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
        let load = |work: &Work| match kind {
            LoadKind::Read => work.reads.iter().map(|(_, bytes, _)| bytes).sum(),
            LoadKind::Write => work.written,
        };
        self.rates(|_| (1.0, 1.0)).values().map(|work| load(work).round() as u64).collect()
    }

    /// The cores that each store needs for its reads on average, with warm caches.
    pub fn read_cores(&self) -> Vec<f64> {
        self.rates(|_| (1.0, 1.0)).values().map(|work| work.cpu_s).collect()
    }

    /// Serves the reads of the last second, as far as the stores can.
    pub(super) fn serve(&mut self) {
        let lost = |(id, meter): (&StoreId, &StoreMeter)| meter.unserved_part(self.stores[id].cpu.cores);
        let of_slowest = self.clients_wait.then(|| self.meters.stores.iter().map(lost).fold(0.0, f64::max));
        for (id, meter) in &mut self.meters.stores {
            let unserved = of_slowest.unwrap_or_else(|| lost((id, meter)));
            meter.copying_s -= meter.copying_s.min(1.0);
            meter.seconds += 1.0;
            meter.served_s += 1.0 - unserved;
            self.reads.wanted_s += meter.rates.cpu_s;
            self.reads.unserved_s += meter.rates.cpu_s * unserved;
        }
    }

    /// Lets the load wander, and follow the Regions that have changed.
    pub(super) fn follow_loads(&mut self) {
        let (now, meters) = (self.now, &mut self.meters);
        let wanders = self.wander > 0.0 && now.0.is_multiple_of(WANDER_MS);
        if !wanders && meters.basis.0 == self.regions.version && meters.basis.1 == self.loads {
            return;
        }

        let seconds = now.ms_since(meters.rates.1) as f64 / 1_000.0;
        for (id, read, written) in meters.rates.0.drain(..) {
            let meter = meters.regions.entry(id).or_default();
            (meter.read, meter.written) = (meter.read + read * seconds, meter.written + written * seconds);
        }
        meters.rates.1 = now;

        let kept = (-(WANDER_MS as f64) / MEMORY_MS).exp();
        let mut factors = Vec::with_capacity(self.loads.len());
        for (id, load) in &self.loads {
            let meter = meters.regions.entry(*id).or_default();
            if wanders {
                let step = (1.0 - kept * kept).sqrt() * self.wander * meters.chance.normal();
                meter.deviation = kept * meter.deviation + step;
            }
            if std::mem::take(&mut meter.is_hibernating)
                && let Some(region) = self.regions.get_mut(id)
            {
                region.heartbeat_at = region.heartbeat_at.min(now.after_ms(self.region_interval_ms));
            }
            if meter.reported.is_none() {
                meter.reported = self.regions.get(id).map(|region| (region.report.leader.store, now));
            }
            let factor = meter.deviation.exp();
            let shared = self.regions.get(id).filter(|_| load.has_follower_reads);
            let of_leader = shared.map_or(1.0, |SimRegion { report, .. }| {
                let clients = |peer: &Peer| self.stores[&peer.store].nearby_clients;
                let voters = report.meta.peers.iter().filter(|peer| peer.role != PeerRole::Learner);
                clients(&report.leader) / voters.map(clients).sum::<f64>()
            });
            meters.rates.0.push((*id, load.read as f64 * factor * of_leader, load.written as f64 * factor));
            factors.push((factor, if now < meter.cold_until { COLD_FACTOR } else { 1.0 }));
        }
        meters.basis = (self.regions.version, self.loads.clone());

        for (store, rates) in self.rates(|nth| factors[nth]) {
            let meter = self.meters.stores.entry(store).or_default();
            meter.count();
            meter.rates = rates;
        }
    }

    /// The work per second of all stores. `factors` multiply the load and the CPU time of the nth Region with
    /// load.
    fn rates(&self, factors: impl Fn(usize) -> (f64, f64)) -> BTreeMap<StoreId, Work> {
        let idle = |store: &SimStore| Work {
            cpu_s: if store.alive { store.cpu.other_cores } else { 0.0 },
            ..Work::default()
        };
        let mut stores: BTreeMap<StoreId, Work> =
            self.stores.iter().map(|(id, it)| (*id, idle(it))).collect();
        for (nth, (id, load)) in self.loads.iter().enumerate() {
            let is_led = |region: &&SimRegion| self.alive(region.report.leader.store);
            let Some(SimRegion { report, catching_up, .. }) = self.regions.get(id).filter(is_led) else {
                continue;
            };
            let has_data =
                |p: &&Peer| !p.is_witness && self.alive(p.store) && !catching_up.contains_key(&p.id);
            let is_read = |p: &&Peer| {
                p.id == report.leader.id || load.has_follower_reads && p.role != PeerRole::Learner
            };
            let peers = report.meta.peers.iter().filter(has_data);
            let (factor, cpu_factor) = factors(nth);
            let clients = |peer: &Peer| self.stores[&peer.store].nearby_clients;
            let all_clients: f64 = peers.clone().filter(is_read).map(clients).sum();
            for peer in peers {
                let work = stores.entry(peer.store).or_default();
                work.written += load.written as f64 * factor;
                if peer.id == report.leader.id {
                    work.written_as_leader += load.written as f64 * factor;
                }
                if is_read(&peer) {
                    let part = factor * clients(peer) / all_clients;
                    let cpu_s = load.cores() * part * cpu_factor * self.stores[&peer.store].cpu.slowness;
                    work.reads.push((*id, load.read as f64 * part, cpu_s));
                    work.cpu_s += cpu_s;
                }
            }
        }
        stores
    }

    /// What the store has counted since its last heartbeat.
    pub(super) fn traffic(&mut self, store: StoreId) -> StoreTraffic {
        let (now, cpu) = (self.now, self.stores[&store].cpu);
        let meter = self.meters.stores.entry(store).or_default();
        meter.count();
        let mut work = std::mem::take(&mut meter.counted);

        // The first heartbeat of a process covers no time.
        let is_recent = |at: &Time| *at >= self.stores[&store].died;
        let since = meter.reported.replace(now).filter(is_recent);
        let interval_s = since.map_or(0, |at| now.0 / 1_000 - at.0 / 1_000);
        let scale = if interval_s > 0 { noise(self.noise_percent, now, store.0) as f64 / 100.0 } else { 0.0 };
        let reads = |bytes: f64, cpu_s: f64, has_cpu: bool| Traffic {
            cpu_percent: if has_cpu { (cpu_s * scale * 100.0 / interval_s.max(1) as f64) as u64 } else { 0 },
            ..traffic(bytes * scale)
        };

        work.reads.sort_by_key(|(region, ..)| *region);
        let of_region = |parts: &[(RegionId, f64, f64)]| {
            let (bytes, cpu_s) = parts.iter().fold((0.0, 0.0), |sum, it| (sum.0 + it.1, sum.1 + it.2));
            (parts[0].0, reads(bytes, cpu_s, cpu.is_reported && cpu.is_reported_by_region))
        };
        let mut regions: Vec<_> = work.reads.chunk_by(|a, b| a.0 == b.0).map(of_region).collect();
        regions.retain(|(_, read)| read.bytes >= LISTED_BYTES_MIN * interval_s || read.cpu_percent > 0);
        regions.sort_by_key(|(_, read)| std::cmp::Reverse((read.cpu_percent, read.bytes)));
        regions.truncate(LISTED_MAX);

        let read = reads(work.reads.iter().map(|(_, bytes, _)| bytes).sum(), work.cpu_s, cpu.is_reported);
        // Each replica stores what is written, and only the leader executes the queries.
        let queries = traffic(work.written_as_leader * scale).queries;
        let written = Traffic { queries, ..traffic(work.written * scale) };
        StoreTraffic { store, interval_s, read, written, regions }
    }
}
