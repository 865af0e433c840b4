//! The load of the Regions over time, and the true mean load of the stores, which the planner never sees.

use std::collections::BTreeMap;
use std::ops::Range;

use scheduler::{LoadKind, RegionId, StoreId};

use super::super::layout::RegionPlan;
use super::draw::Surge;
use crate::simulated::load::QUERY_BYTES;
use crate::simulated::{SimCluster, SimLoad, SimStore};

/// A cluster whose stores all need this part of their capacity has no room for a cure.
const FULL_PART: f64 = 0.9;

pub struct Workload {
    pub steady: Vec<RegionPlan>,
    pub surges: Vec<Surge>,
    pub tide: f64,
    pub has_follower_reads: bool,
    /// For each Region with load, the index of the one that it was split from, and its part of that one's
    /// load.
    pub parts: BTreeMap<RegionId, (usize, f64)>,
    pub pinned: Range<usize>,
    pub has_leading_zone: bool,
}

struct Share {
    store: StoreId,
    load: f64,
    share: f64,
    /// What the store can serve.
    most: f64,
}

impl Workload {
    pub fn apply(&self, cluster: &mut SimCluster, second: u64) {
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
    pub fn split(&mut self, cluster: &mut SimCluster, reads_max: f64) {
        let is_hot = |(id, load): &(&RegionId, &SimLoad)| {
            (load.read / QUERY_BYTES) as f64 > reads_max
                && self.parts.get(id).is_some_and(|(_, part)| *part > 0.125)
                && cluster.regions.contains_key(id)
        };
        let hot: Vec<RegionId> = cluster.loads.iter().filter(is_hot).map(|(id, _)| *id).collect();
        for id in hot {
            let (at, part) = self.parts[&id];
            if let Some(new) = cluster.halve(id) {
                self.parts.extend([(id, (at, part / 2.0)), (new, (at, part / 2.0))]);
            }
        }
    }

    /// The load of each store that should have some, as a multiple of its share.
    pub fn levels(&self, cluster: &SimCluster, kind: LoadKind) -> Vec<f64> {
        self.shares(cluster, kind).into_iter().map(|it| it.load / it.share).collect()
    }

    /// The largest load on a store that no planner can divide, as a multiple of its share. Infinite if the
    /// whole cluster is overloaded.
    pub fn largest_lump(&self, cluster: &SimCluster, kind: LoadKind) -> f64 {
        let shares = self.shares(cluster, kind);
        if shares.iter().all(|it| it.share > it.most * FULL_PART) {
            return f64::INFINITY;
        }
        shares.iter().map(|it| self.lump(cluster, kind, it.store) / it.share).fold(0.0, f64::max)
    }

    /// Shares the load out by the weights of the stores that may have it. None gets more than it can serve,
    /// unless all do.
    fn shares(&self, cluster: &SimCluster, kind: LoadKind) -> Vec<Share> {
        let loads = match kind {
            LoadKind::Read => cluster.read_cores(),
            LoadKind::Write => cluster.store_loads(kind).into_iter().map(|bytes| bytes as f64).collect(),
        };
        let is_tikv = |id: &StoreId| cluster.stores[id].labels.iter().all(|label| label.key != "engine");
        let of_store = |id: &StoreId| loads[id.0 as usize - 1];
        let share = |store: StoreId| Share {
            store,
            load: of_store(&store),
            share: self.weight(cluster, kind, &cluster.stores[&store]),
            most: if kind == LoadKind::Read { cluster.stores[&store].cpu.cores } else { f64::INFINITY },
        };
        let mut shares: Vec<Share> =
            cluster.up_stores().filter(is_tikv).map(share).filter(|it| it.share > 0.0).collect();
        shares.sort_by(|a, b| (a.most / a.share).total_cmp(&(b.most / b.share)));

        let mut left: f64 = cluster.stores.keys().copied().filter(is_tikv).map(|id| of_store(&id)).sum();
        let mut weights: f64 = shares.iter().map(|it| it.share).sum();
        let overload = (left / shares.iter().map(|it| it.most).sum::<f64>()).max(1.0);
        for it in &mut shares {
            let weight = it.share;
            it.share = (it.most * overload).min(left * weight / weights);
            (left, weights) = (left - it.share, weights - weight);
        }
        shares
    }

    /// Reads follow the leaders, unless all voters serve them. Any other load stays in its zone.
    fn weight(&self, cluster: &SimCluster, kind: LoadKind, store: &SimStore) -> f64 {
        if kind == LoadKind::Read && !self.has_follower_reads {
            let may_lead = !self.has_leading_zone || store.labels.iter().any(|label| label.value == "z0");
            return if may_lead { store.weights.leader.as_f64() } else { 0.0 };
        }
        let zone = cluster.up_stores().map(|id| &cluster.stores[&id]).filter(|it| it.labels == store.labels);
        let clients = if kind == LoadKind::Read { store.nearby_clients } else { 1.0 };
        clients * store.weights.region.as_f64() / zone.map(|it| it.weights.region.as_f64()).sum::<f64>()
    }

    /// The largest Region of a store, or all the load that cannot leave it if that is more.
    fn lump(&self, cluster: &SimCluster, kind: LoadKind, store: StoreId) -> f64 {
        let cpu = cluster.stores[&store].cpu;
        let (mut largest, mut fixed) = (0.0_f64, if kind == LoadKind::Read { cpu.other_cores } else { 0.0 });
        for (id, load) in &cluster.loads {
            let Some(report) = cluster.regions.get(id).map(|region| &region.report) else { continue };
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
