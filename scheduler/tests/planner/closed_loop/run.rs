//! Runs a scenario, and measures the true mean load of the stores, without the noise that the planner sees.

use std::collections::{BTreeMap, BTreeSet};

use scheduler::{
    Action, Config, Effect, Input, KeyRange, LoadKind, NodeState, PeerChangeKind, PeerId, RegionId,
    SchedulerName, StoreId, Time,
};

use crate::simulated::{Chance, SimCluster};

/// The load counts as even while no store has more than this times the mean.
pub const EVEN: f64 = 1.15;

/// The busiest and the idlest store, compared with the mean.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extremes {
    pub peak: f64,
    pub low: f64,
}

#[derive(Clone, Copy)]
struct Sample {
    at_s: u64,
    read: Extremes,
    written: Extremes,
    fullest_disk: f64,
}

/// What has happened since [`Run::begin`].
#[derive(Debug, Default)]
pub struct Outcome {
    /// The means of the last minute.
    pub read: Extremes,
    pub written: Extremes,
    /// The mean of the whole run.
    pub read_peak_mean: f64,
    /// Seconds from the last event until the reads were even. `u64::MAX`: never.
    pub read_settled_s: u64,
    pub transfers: u64,
    pub elections: u64,
    /// New replicas, those among them that were removed again, and those whose Region had left the store
    /// before.
    pub replicas: u64,
    pub wasted: u64,
    pub returned: u64,
    pub cross_zone_percent: u64,
    /// The used part of the fullest disk, at its highest and at the end.
    pub disk_peak: f64,
    pub disk_end: f64,
}

pub struct Run {
    pub cluster: SimCluster,
    pub chance: Chance,
    pub scale: usize,
    /// The read capacity of stores that differ from the others. 0 for a store that is not meant to serve
    /// reads.
    pub cores: BTreeMap<u64, f64>,
    tables: BTreeMap<RegionId, u64>,
    began: Time,
    event_s: u64,
    samples: Vec<Sample>,
}

impl Run {
    pub fn new(cluster: SimCluster, chance: Chance, scale: usize, tables: BTreeMap<RegionId, u64>) -> Run {
        let began = cluster.now;
        Run { cluster, chance, scale, cores: BTreeMap::new(), tables, began, event_s: 0, samples: Vec::new() }
    }

    pub fn configure(&mut self, change: impl FnOnce(&mut Config)) {
        let mut config = self.cluster.planner.config().clone();
        change(&mut config);
        self.cluster.send(Input::Config(config));
    }

    /// Measuring starts anew.
    pub fn begin(&mut self) {
        let cluster = &mut self.cluster;
        (cluster.transfers, cluster.moved_bytes, cluster.cross_zone_bytes) = (0, 0, 0);
        cluster.effects.clear();
        self.samples.clear();
        self.began = cluster.now;
    }

    /// The time to settle counts from here.
    pub fn event(&mut self) {
        self.event_s = self.seconds();
    }

    pub fn seconds(&self) -> u64 {
        self.cluster.now.ms_since(self.began) / 1_000
    }

    pub fn until(&mut self, second: u64) {
        self.wait(second.saturating_sub(self.seconds()), |_| false);
    }

    /// Runs until `is_done`, but at most for this many seconds.
    pub fn wait(&mut self, seconds: u64, is_done: impl Fn(&SimCluster) -> bool) {
        for _ in 0..seconds {
            if is_done(&self.cluster) {
                return;
            }
            self.cluster.run(1_000);
            if self.seconds() % 5 == 1 {
                self.sample();
            }
        }
    }

    fn sample(&mut self) {
        let serving: BTreeSet<StoreId> = self.cluster.up_stores().collect();
        let extremes = |loads: Vec<f64>, capacity: &dyn Fn(u64) -> f64| {
            let stores = self.cluster.stores.keys().zip(&loads).filter(|(id, _)| serving.contains(id));
            let stores =
                stores.map(|(id, load)| (*load, capacity(id.0))).filter(|(_, capacity)| *capacity > 0.0);
            let mean = loads.iter().sum::<f64>() / stores.clone().map(|(_, capacity)| capacity).sum::<f64>();
            let ratios = stores.map(|(load, capacity)| load / capacity / mean);
            Extremes { peak: ratios.clone().fold(0.0, f64::max), low: ratios.fold(1.0, f64::min) }
        };
        let read = extremes(self.cluster.read_cores(), &|id| self.cores.get(&id).copied().unwrap_or(1.0));
        let written = self.cluster.store_loads(LoadKind::Write).into_iter().map(|bytes| bytes as f64);
        let written = extremes(written.collect(), &|_| 1.0);
        let cluster = &mut self.cluster;
        let used = serving
            .iter()
            .map(|id| cluster.used_bytes(*id) as f64 / cluster.stores[id].capacity_bytes as f64);
        let fullest_disk = used.fold(0.0, f64::max);
        self.samples.push(Sample { at_s: self.seconds(), read, written, fullest_disk });
    }

    /// Runs to this second. No Region may have lost a replica or a zone by then, and no replica may have
    /// returned.
    pub fn finish(&mut self, second: u64) -> Outcome {
        self.until(second);
        let mean = |samples: &[Sample], value: &dyn Fn(&Sample) -> f64| {
            samples.iter().map(value).sum::<f64>() / samples.len() as f64
        };
        let last = &self.samples[self.samples.len().saturating_sub(12)..];
        let extremes = |of: fn(&Sample) -> Extremes| Extremes {
            peak: mean(last, &|sample| of(sample).peak),
            low: mean(last, &|sample| of(sample).low),
        };
        let even = self.samples.iter().find(|sample| sample.at_s > self.event_s && sample.read.peak <= EVEN);
        let cluster = &self.cluster;
        let mut outcome = Outcome {
            read: extremes(|sample| sample.read),
            written: extremes(|sample| sample.written),
            read_peak_mean: mean(&self.samples, &|sample| sample.read.peak),
            read_settled_s: even.map_or(u64::MAX, |sample| sample.at_s - self.event_s),
            transfers: cluster.transfers,
            elections: cluster.elections,
            cross_zone_percent: cluster.cross_zone_bytes * 100 / cluster.moved_bytes.max(1),
            disk_peak: self.samples.iter().map(|sample| sample.fullest_disk).fold(0.0, f64::max),
            disk_end: last[last.len() - 1].fullest_disk,
            ..Outcome::default()
        };
        self.count_replicas(&mut outcome);
        let is_healthy = |id: &RegionId| {
            let why = cluster.planner.explain_region(cluster.now, *id);
            why.is_none_or(|why| why.is_healthy || why.operator.is_some())
        };
        assert!(cluster.regions.keys().all(is_healthy) && outcome.returned == 0, "{outcome:?}");
        outcome
    }

    fn count_replicas(&self, outcome: &mut Outcome) {
        let (mut seen, mut made) = (BTreeSet::<PeerId>::new(), BTreeSet::new());
        let mut left = BTreeSet::new();
        for effect in &self.cluster.effects {
            let Effect::Command(command) = effect else { continue };
            let Action::ChangePeers(changes) = &command.action else { continue };
            let [change] = &changes[..] else { continue };
            let replica = (command.region, change.peer.store);
            match change.kind {
                PeerChangeKind::AddLearnerNode if seen.insert(change.peer.id) => {
                    outcome.replicas += 1;
                    outcome.returned += u64::from(left.contains(&replica));
                    made.insert(replica);
                }
                PeerChangeKind::RemoveNode => {
                    outcome.wasted += u64::from(made.remove(&replica));
                    left.insert(replica);
                }
                PeerChangeKind::AddLearnerNode | PeerChangeKind::AddNode => {}
            }
        }
    }

    /// The replicas or leaders of a table on the fullest of these stores, compared with their mean.
    pub fn table_skew(&self, table: u64, stores: &[u64], counts_leaders: bool) -> f64 {
        let regions = self.cluster.regions.iter().filter(|(id, _)| self.tables.get(id) == Some(&table));
        let count = |store: &u64| {
            let peers =
                regions.clone().filter_map(|(_, r)| Some((r.report.meta.peer_on(StoreId(*store))?, r)));
            peers.filter(|(peer, region)| !counts_leaders || peer.id == region.report.leader.id).count()
        };
        let counts: Vec<usize> = stores.iter().map(count).collect();
        (counts.iter().max().unwrap() * counts.len()) as f64 / counts.iter().sum::<usize>() as f64
    }

    /// Evicts the leaders of this store, or ends the eviction.
    pub fn evict(&mut self, store: Option<u64>) {
        self.configure(|config| {
            config.schedulers.insert(SchedulerName::EvictLeader);
            config.evict_leaders =
                store.map(|store| (StoreId(store), vec![KeyRange::default()])).into_iter().collect();
        });
    }

    pub fn remove(&mut self, stores: &[u64]) {
        stores.iter().for_each(|store| self.cluster.set_state(*store, NodeState::Removing));
    }

    pub fn led_by(&self, stores: &[u64]) -> Vec<RegionId> {
        let regions = self.cluster.regions.iter();
        regions
            .filter(|(_, region)| stores.contains(&region.report.leader.store.0))
            .map(|(id, _)| *id)
            .collect()
    }
}
