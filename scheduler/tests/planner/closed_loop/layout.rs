//! The stores, tables and load with which a scenario begins.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use scheduler::{Config, Input, Peer, PeerId, RegionId, StoreId, StoreStats, Time};

use super::run::Run;
use crate::simulated::load::QUERY_BYTES;
use crate::simulated::{Chance, SimCluster, SimLoad, SimRegion, first_report};

pub const FIRST_TABLE: u64 = 100;

/// A Region before the cluster starts. Its load is in queries per second.
#[derive(Clone, Debug)]
pub struct RegionPlan {
    pub table: u64,
    row: u64,
    pub size_mib: u64,
    /// The stores of its voters, the leader's first. Empty until it is placed.
    pub on: Vec<u64>,
    pub learner: Option<u64>,
    pub reads: u64,
    pub writes: u64,
    pub query_cpu_us: u64,
}

pub struct Layout {
    pub cluster: SimCluster,
    pub chance: Chance,
    /// Multiplies the numbers of stores and Regions.
    pub scale: usize,
    /// In key order.
    pub regions: Vec<RegionPlan>,
    pub has_follower_reads: bool,
    /// With follower reads, the first zone serves this many times the reads of each other one.
    pub first_zone_clients: f64,
}

/// The first key of a table, or the key of one of its rows, as TiDB encodes it.
pub fn table_key(table: u64, row: Option<u64>) -> Bytes {
    let number = |n: u64| (n + (1 << 63)).to_be_bytes();
    let row = row.map_or_else(Vec::new, |row| [&b"_r"[..], &number(row)].concat());
    let raw = [&b"t"[..], &number(table), &row].concat();
    let group = |part: &[u8]| [part, &[0; 8][part.len()..], &[247 + part.len() as u8]].concat();
    raw.chunks(8).flat_map(group).collect()
}

/// Adds stores with disks of 2 TiB, in turn to three zones if the cluster has location labels. Returns their
/// IDs.
pub fn add_stores(cluster: &mut SimCluster, count: usize) -> Vec<u64> {
    let first = cluster.stores.len() as u64 + 1;
    let ids: Vec<u64> = (first..).take(count).collect();
    for id in ids.iter().copied() {
        cluster.add_store(id);
        (cluster.store(id).capacity_bytes, cluster.store(id).started_s) = (2 << 40, 1);
        if !cluster.planner.config().location_labels.is_empty() {
            cluster.label(id, &[("zone", &format!("z{}", (id - 1) % 3))]);
        }
    }
    ids
}

impl Layout {
    /// A cluster with the default settings and the intervals of TiKV.
    pub fn new(seed: u64, scale: usize) -> Layout {
        // The planner must not act on the part of the cluster that it has heard of.
        let mut cluster = SimCluster::new(Config { halt_scheduling: true, ..Config::default() }, seed, 0);
        (cluster.store_interval_ms, cluster.region_interval_ms, cluster.election_ms) =
            (10_000, 60_000, 10_000);
        (cluster.compression, cluster.bandwidth_mib, cluster.split_bytes) = (2, Some(200), 384 << 20);
        cluster.wander = 0.15;
        Layout {
            cluster,
            chance: Chance(!seed),
            scale,
            regions: Vec::new(),
            has_follower_reads: false,
            first_zone_clients: 1.0,
        }
    }

    pub fn stores(&mut self, count: usize) -> Vec<u64> {
        add_stores(&mut self.cluster, count * self.scale)
    }

    pub fn stores_in_zones(&mut self, count: usize) -> Vec<u64> {
        let config = self.cluster.planner.config().clone();
        self.cluster.send(Input::Config(Config { location_labels: vec!["zone".into()], ..config }));
        self.stores(count)
    }

    /// Adds tables with this number of Regions each. Returns the indexes of their Regions.
    pub fn tables(&mut self, count: usize, regions: usize) -> Range<usize> {
        let first = self.regions.len();
        let first_table = self.regions.last().map_or(FIRST_TABLE, |region| region.table + 1);
        for table in (first_table..).take(count) {
            self.regions.extend((0..(regions * self.scale) as u64).map(|row| RegionPlan {
                table,
                row,
                size_mib: 256,
                on: Vec::new(),
                learner: None,
                reads: 0,
                writes: 0,
                query_cpu_us: 100,
            }));
        }
        first..self.regions.len()
    }

    /// Shares `total` queries per second among all Regions by Zipf's law. TiKV would split a Region with more
    /// than `most`.
    pub fn zipf(&mut self, total: u64, most: u64, load: fn(&mut RegionPlan) -> &mut u64) {
        let count = self.regions.len();
        let weights: Vec<f64> = (1..=count).map(|rank| (rank as f64).powf(-0.9)).collect();
        let unit = (total * self.scale as u64) as f64 / weights.iter().sum::<f64>();
        for (at, weight) in self.chance.draw(0..count, count).into_iter().zip(weights) {
            *load(&mut self.regions[at]) = ((unit * weight) as u64).min(most);
        }
    }

    /// Gives the Regions this load, give or take 30 %.
    pub fn warm(&mut self, regions: impl IntoIterator<Item = usize>, reads: u64, writes: u64) {
        for at in regions {
            let mut about = |load: u64| load * (70 + self.chance.below(61)) / 100;
            (self.regions[at].reads, self.regions[at].writes) = (about(reads), about(writes));
        }
    }

    /// Places the Regions on the first third of nine stores.
    pub fn crowd(&mut self, regions: impl IntoIterator<Item = usize>) {
        for (nth, at) in regions.into_iter().enumerate() {
            let first = nth / 3 % self.scale * 3;
            self.regions[at].on = (0..3).map(|replica| (first + (nth + replica) % 3) as u64 + 1).collect();
        }
    }

    /// Places all other Regions at random, with even counts.
    pub fn deal(&mut self, stores: &[u64]) {
        self.deal_with(0..self.regions.len(), stores, stores, false);
    }

    /// Places them so that the load is even, too.
    pub fn deal_by_load(&mut self, stores: &[u64]) {
        self.deal_with(0..self.regions.len(), stores, stores, true);
    }

    pub fn deal_with(&mut self, regions: Range<usize>, stores: &[u64], leaders: &[u64], by_load: bool) {
        #[derive(Clone, Copy, Default)]
        struct Dealt {
            held: i64,
            led: i64,
            read: u64,
            written: u64,
        }
        let count = regions.len();
        let (most_held, most_led) = ((count * 3 / stores.len()) as i64, (count / leaders.len()) as i64);
        let has_zones = !self.cluster.planner.config().location_labels.is_empty();
        let mut dealt: BTreeMap<u64, Dealt> = stores.iter().map(|store| (*store, Dealt::default())).collect();
        let mut order = self.chance.draw(regions, count);
        order.sort_by_key(|at| {
            let region = &self.regions[*at];
            (region.on.is_empty(), std::cmp::Reverse((region.reads + region.writes) * u64::from(by_load)))
        });
        for at in order {
            let RegionPlan { on, reads, writes, .. } = &mut self.regions[at];
            let (by_reads, by_writes) = (u64::from(by_load && *reads > 0), u64::from(by_load && *writes > 0));
            if on.is_empty() {
                on.extend(leaders.iter().min_by_key(|store| {
                    let Dealt { led, read, written, .. } = dealt[store];
                    (led >= most_led, read * by_reads, written * by_writes, led, self.chance.below(1_000))
                }));
            }
            while on.len() < 3 {
                let is_near = |one: u64, other: u64| one == other || has_zones && one % 3 == other % 3;
                let free = stores.iter().filter(|store| !on.iter().any(|other| is_near(**store, *other)));
                let next = free.min_by_key(|store| {
                    let Dealt { held, led, written, .. } = dealt[store];
                    let room =
                        most_held - held - (most_led - led).max(0) * i64::from(leaders.contains(store));
                    (room <= 0, written * by_writes, (-room).div_euclid(3), self.chance.below(1_000))
                });
                on.push(*next.unwrap());
            }
            for (nth, store) in on.iter().enumerate() {
                let store = dealt.get_mut(store).unwrap();
                (store.held, store.written) = (store.held + 1, store.written + *writes);
                if nth == 0 {
                    (store.led, store.read) = (store.led + 1, store.read + *reads);
                }
            }
        }
    }

    /// Starts the cluster. Scheduling begins when the planner has heard from all stores and Regions.
    pub fn boot(self) -> Run {
        let Layout { mut cluster, mut chance, regions, has_follower_reads, first_zone_clients, scale } = self;
        cluster.stores.values_mut().step_by(3).for_each(|store| store.nearby_clients = first_zone_clients);
        let border = |at: usize| match regions.get(at).filter(|_| at > 0) {
            Some(region) => table_key(region.table, Some(region.row * 10_000).filter(|row| *row > 0)),
            None => Bytes::new(),
        };
        for (at, plan) in regions.iter().enumerate() {
            let mut report = first_report(at, regions.len(), &plan.on, plan.size_mib, cluster.next_id + 1);
            cluster.next_id += 4;
            (report.meta.start_key, report.meta.end_key) = (border(at), border(at + 1));
            report
                .meta
                .peers
                .extend(plan.learner.map(|on| Peer::learner(PeerId(cluster.next_id), StoreId(on))));
            report.interval_s = 0;
            let (id, heartbeat_at) = (report.meta.id, cluster.now);
            cluster
                .regions
                .insert(id, SimRegion { report, catching_up: BTreeMap::new(), sure_at: None, heartbeat_at });
            if plan.reads + plan.writes > 0 {
                let (read, written) = (plan.reads * QUERY_BYTES, plan.writes * QUERY_BYTES);
                cluster.loads.insert(
                    id,
                    SimLoad { read, written, query_cpu_us: plan.query_cpu_us, has_follower_reads },
                );
            }
        }
        // The planner has known the stores since they were empty, so it need not wait for their load.
        for store in cluster.stores.keys().copied().collect::<Vec<_>>() {
            cluster.send(Input::StoreHeartbeat(StoreStats { store, ..StoreStats::default() }));
        }
        cluster.step();
        let mut within = |ms: u64| Time(2_000 + chance.below(ms / 100) * 100);
        cluster.stores.values_mut().for_each(|store| store.heartbeat_at = within(9_000));
        cluster.regions.values_mut().for_each(|region| region.heartbeat_at = within(59_000));
        cluster.run(11_900);
        let tables = (1..).map(RegionId).zip(regions.iter().map(|region| region.table)).collect();
        let mut run = Run::new(cluster, chance, scale, tables);
        run.configure(|config| config.halt_scheduling = false);
        run
    }
}
