//! Plays a history, and measures the true mean load of the stores, which the planner never sees.

use std::collections::BTreeMap;
use std::ops::Range;

use scheduler::{LoadKind, RegionId, SchedulerName, StoreId};

use super::super::layout::{RegionPlan, add_stores};
use super::draw::{CHANGES_S, Event, History, Surge};
use crate::simulated::load::QUERY_BYTES;
use crate::simulated::{SimCluster, SimLoad};

/// The workload has been steady for ten minutes when an imbalance must be cured, and for fifteen when the
/// planner must rest.
const CURED_S: u64 = CHANGES_S.end + 600;
const RESTING_S: u64 = CHANGES_S.end + 900;
const END_S: u64 = RESTING_S + 300;
/// A cluster whose stores all need this part of their capacity has no room for a cure.
const FULL_PART: f64 = 0.9;
const SAMPLE_S: u64 = 10;
const KINDS: [LoadKind; 2] = [LoadKind::Read, LoadKind::Write];

#[derive(Clone, Copy, Debug, Default)]
pub struct Moves {
    pub copies: u64,
    pub transfers: u64,
}

/// How even one kind of load was. Loads are multiples of a store's share.
#[derive(Clone, Copy, Debug, Default)]
pub struct Evenness {
    /// The load of the busiest store, on average.
    pub mean_peak: f64,
    /// The load that stores had above their shares, times the minutes for which they had it.
    pub excess_minutes: f64,
    /// The load of the busiest store when an imbalance must be cured.
    pub cured_peak: f64,
    /// The largest load on a store that no planner can divide at that time. Infinite if the whole cluster is
    /// overloaded.
    pub lump: f64,
}

#[derive(Debug, Default)]
pub struct Played {
    pub stores: u64,
    pub moves: Moves,
    /// The moves of the last five minutes.
    pub late: Moves,
    pub unserved_percent: f64,
    /// Of reads, and of writes.
    pub evenness: [Evenness; 2],
}

/// The load of the Regions over time.
struct Workload {
    steady: Vec<RegionPlan>,
    surges: Vec<Surge>,
    tide: f64,
    has_follower_reads: bool,
    /// For each Region, the index of the one that it was split from, and its part of that one's load.
    parts: BTreeMap<RegionId, (usize, f64)>,
    pinned: Range<usize>,
    has_leading_zone: bool,
}

pub fn play(history: History, balances_load: bool) -> Played {
    let History { layout, surges, events, cpu, split_reads, pinned, has_leading_zone, .. } = history;
    let (steady, has_follower_reads) = (layout.regions.clone(), layout.has_follower_reads);
    let parts = (0..steady.len()).map(|at| (RegionId(at as u64 + 1), (at, 1.0))).collect();
    let mut workload =
        Workload { steady, surges, tide: 1.0, has_follower_reads, parts, pinned, has_leading_zone };
    let mut run = layout.boot();
    run.configure(|config| {
        config.schedulers.retain(|name| balances_load || *name != SchedulerName::BalanceHotRegion);
    });

    let (cluster, mut played) = (&mut run.cluster, Played::default());
    for second in 0..END_S {
        for (_, event) in events.iter().filter(|(at, _)| *at == second) {
            match *event {
                Event::Tide(tide) => workload.tide = tide,
                Event::Cpu(store, cpu) => cluster.store(store).cpu = cpu,
                Event::Join(count) => {
                    add_stores(cluster, count).into_iter().for_each(|store| cluster.store(store).cpu = cpu);
                }
                Event::Kill(store) => cluster.kill(store),
                Event::Revive(store) => cluster.revive(store),
                Event::Failover => cluster.fail_over(second),
            }
        }
        if second.is_multiple_of(SAMPLE_S) {
            workload.split(cluster, split_reads);
        }
        if second <= CHANGES_S.end {
            workload.apply(cluster, second);
        }
        cluster.run(1_000);
        cluster.effects.clear();

        if second.is_multiple_of(SAMPLE_S) {
            for (kind, evenness) in KINDS.into_iter().zip(&mut played.evenness) {
                workload.sample(cluster, kind, second, evenness);
            }
        }
        if second == RESTING_S {
            played.late = Moves { copies: cluster.copies, transfers: cluster.transfers };
        }
    }

    let (copies, transfers) = (cluster.copies, cluster.transfers);
    Played {
        stores: cluster.stores.len() as u64,
        moves: Moves { copies, transfers },
        late: Moves { copies: copies - played.late.copies, transfers: transfers - played.late.transfers },
        unserved_percent: 100.0 * cluster.reads.unserved_s / cluster.reads.wanted_s,
        ..played
    }
}

impl Workload {
    fn apply(&self, cluster: &mut SimCluster, second: u64) {
        let mut loads: Vec<(f64, f64)> =
            self.steady.iter().map(|region| (region.reads as f64, region.writes as f64)).collect();
        for surge in self.surges.iter().filter(|surge| surge.seconds.contains(&second)) {
            loads[surge.region].0 += surge.reads;
            loads[surge.region].1 += surge.writes;
        }
        let load = |(id, (at, part)): (&RegionId, &(usize, f64))| {
            let bytes = |queries: f64| (queries * part * self.tide * QUERY_BYTES as f64) as u64;
            let load = SimLoad {
                read: bytes(loads[*at].0),
                written: bytes(loads[*at].1),
                query_cpu_us: self.steady[*at].query_cpu_us,
                has_follower_reads: self.has_follower_reads,
            };
            (load.read + load.written > 0).then_some((*id, load))
        };
        cluster.loads = self.parts.iter().filter_map(load).collect();
    }

    /// Halves the Regions that have too many reads, down to an eighth of their first size.
    fn split(&mut self, cluster: &mut SimCluster, reads_max: f64) {
        let is_hot = |(id, load): &(&RegionId, &SimLoad)| {
            (load.read / QUERY_BYTES) as f64 > reads_max && self.parts[id].1 > 0.125
        };
        let hot: Vec<RegionId> = cluster.loads.iter().filter(is_hot).map(|(id, _)| *id).collect();
        for id in hot {
            let (at, part) = self.parts[&id];
            if let Some(new) = cluster.halve(id) {
                self.parts.extend([(id, (at, part / 2.0)), (new, (at, part / 2.0))]);
            }
        }
    }

    fn sample(&self, cluster: &SimCluster, kind: LoadKind, second: u64, evenness: &mut Evenness) {
        let loads = match kind {
            LoadKind::Read => cluster.read_cores(),
            LoadKind::Write => cluster.store_loads(kind).into_iter().map(|bytes| bytes as f64).collect(),
        };
        let shares = self.shares(cluster, kind, loads.iter().sum());
        let of_store = |store: &StoreId| loads[store.0 as usize - 1];
        let levels = shares.iter().map(|(store, share)| of_store(store) / share);
        let peak = levels.clone().fold(1.0, f64::max);
        evenness.mean_peak += peak * SAMPLE_S as f64 / END_S as f64;
        evenness.excess_minutes += levels.map(|it| (it - 1.0).max(0.0)).sum::<f64>() * SAMPLE_S as f64 / 60.0;
        if second == CURED_S {
            evenness.cured_peak = peak;
            let lumps = shares.iter().map(|(store, share)| self.lump(cluster, kind, *store) / share);
            let is_full =
                |(store, share): &(StoreId, f64)| *share > cluster.stores[store].cpu.cores * FULL_PART;
            let is_overloaded = kind == LoadKind::Read && shares.iter().all(is_full);
            evenness.lump = if is_overloaded { f64::INFINITY } else { lumps.fold(0.0, f64::max) };
        }
    }

    /// Shares the load out equally among the stores that may have it. None gets more than it can serve,
    /// unless all do.
    fn shares(&self, cluster: &SimCluster, kind: LoadKind, total: f64) -> Vec<(StoreId, f64)> {
        let may_serve = |id: &StoreId| kind == LoadKind::Write || !self.has_leading_zone || id.0 % 3 == 1;
        let most = |id| if kind == LoadKind::Read { cluster.stores[&id].cpu.cores } else { f64::INFINITY };
        let mut shares: Vec<_> = cluster.up_stores().filter(may_serve).map(|id| (id, most(id))).collect();
        shares.sort_by(|a, b| a.1.total_cmp(&b.1));
        let overload = (total / shares.iter().map(|(_, most)| most).sum::<f64>()).max(1.0);
        let (count, mut left) = (shares.len(), total);
        for (nth, (_, share)) in shares.iter_mut().enumerate() {
            *share = (*share * overload).min(left / (count - nth) as f64);
            left -= *share;
        }
        shares
    }

    /// The largest Region of a store, or all the load that cannot leave it if that is more.
    fn lump(&self, cluster: &SimCluster, kind: LoadKind, store: StoreId) -> f64 {
        let cpu = cluster.stores[&store].cpu;
        let (mut largest, mut fixed) = (0.0_f64, if kind == LoadKind::Read { cpu.other_cores } else { 0.0 });
        for (id, load) in &cluster.loads {
            let report = cluster.region(id.0);
            let load = match kind {
                _ if report.meta.peer_on(store).is_none() => 0.0,
                LoadKind::Write => load.written as f64,
                LoadKind::Read if load.has_follower_reads => load.cores() * cpu.slowness / 3.0,
                LoadKind::Read if report.leader.store == store => load.cores() * cpu.slowness,
                LoadKind::Read => 0.0,
            };
            largest = largest.max(load);
            fixed += if self.pinned.contains(&self.parts[id].0) { load } else { 0.0 };
        }
        largest.max(fixed)
    }
}
