//! The load of Regions, as their leaders and stores report it.

use std::collections::BTreeMap;

use scheduler::{LoadKind, RegionId, RegionReport, StoreId, StoreTraffic, Time, Traffic};

use super::SimCluster;

/// Interval of the reports of stores in seconds.
const STORE_S: u64 = 5;
/// Bytes per key, and keys per query.
const KEY_BYTES: u64 = 100;
const QUERY_KEYS: u64 = 10;

/// Bytes per second that are read from a Region and written to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SimLoad {
    pub read: u64,
    pub written: u64,
}

impl SimLoad {
    /// Adds the writes to a heartbeat of the leader.
    pub fn report(self, report: &mut RegionReport, percent: u64) {
        let writes = traffic(self.written * report.interval_s * percent / 100);
        report.flow.bytes_written = writes.bytes;
        report.flow.keys_written = writes.keys;
        report.queries.written = writes.queries;
    }
}

/// A number of percent near 100. It depends only on the time and the reporter.
pub fn noise(percent: u64, now: Time, reporter: u64) -> u64 {
    let chance = (now.0 / 100).wrapping_mul(7_919).wrapping_add(reporter.wrapping_mul(104_729)) >> 3;
    100 - percent + chance % (2 * percent + 1)
}

fn traffic(bytes: u64) -> Traffic {
    let keys = bytes / KEY_BYTES;
    Traffic { bytes, keys, queries: keys / QUERY_KEYS, cpu_percent: 0 }
}

/// The load of a store in bytes per second.
#[derive(Default)]
struct SimStoreLoad {
    /// The reads of the Regions that it leads.
    reads: Vec<(RegionId, u64)>,
    /// The writes to all Regions that it holds, and to those that it leads.
    written: u64,
    written_as_leader: u64,
}

/// The loads of all stores, and what they were computed from. With a million Regions, this takes longer than the planner.
#[derive(Default)]
pub(super) struct KnownLoads {
    version: u64,
    of_regions: BTreeMap<RegionId, SimLoad>,
    of_stores: BTreeMap<StoreId, SimStoreLoad>,
}

impl SimStoreLoad {
    fn read(&self) -> u64 {
        self.reads.iter().map(|(_, read)| read).sum()
    }
}

impl SimCluster {
    /// The load of each store in bytes per second: the reads of its leaders, or the writes of its replicas.
    pub fn store_loads(&self, kind: LoadKind) -> Vec<u64> {
        let loads = self.loads_by_store();
        let load = |store: &StoreId| {
            loads.get(store).map_or(0, |load| match kind {
                LoadKind::Read => load.read(),
                LoadKind::Write => load.written,
            })
        };
        self.stores.keys().map(load).collect()
    }

    /// Computes the loads of the stores again if Regions or their loads have changed.
    pub(super) fn refresh_loads(&mut self) {
        let version = self.regions.version;
        if self.known_loads.version != version || self.known_loads.of_regions != self.loads {
            self.known_loads =
                KnownLoads { version, of_regions: self.loads.clone(), of_stores: self.loads_by_store() };
        }
    }

    /// The loads of all stores that have any.
    fn loads_by_store(&self) -> BTreeMap<StoreId, SimStoreLoad> {
        let mut stores: BTreeMap<StoreId, SimStoreLoad> = BTreeMap::new();
        for (id, load) in &self.loads {
            let Some(region) = self.regions.get(id) else { continue };
            for peer in region.report.meta.peers.iter().filter(|peer| !peer.is_witness) {
                stores.entry(peer.store).or_default().written += load.written;
            }
            let leader = stores.entry(region.report.leader.store).or_default();
            leader.reads.push((*id, load.read));
            leader.written_as_leader += load.written;
        }
        stores
    }

    pub(super) fn traffic(&self, store: StoreId) -> StoreTraffic {
        let idle = SimStoreLoad::default();
        let load = self.known_loads.of_stores.get(&store).unwrap_or(&idle);
        let percent = noise(self.noise_percent, self.now, store.0);
        let during = |rate: u64| traffic(rate * STORE_S * percent / 100);
        // Each replica stores what is written, and only the leader executes the queries.
        let queries = during(load.written_as_leader).queries;
        StoreTraffic {
            store,
            interval_s: STORE_S,
            read: during(load.read()),
            written: Traffic { queries, ..during(load.written) },
            regions: load.reads.iter().map(|(region, read)| (*region, during(*read))).collect(),
        }
    }
}
