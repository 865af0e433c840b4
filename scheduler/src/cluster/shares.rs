//! The model of a store's load that all decisions use: what the store carries once the running operators are
//! done, and its share of the load of the stores that could take its work. Their ratio is the store's *level*
//! in a measure, so 1 is even.

use std::collections::BTreeMap;

use super::{Cluster, SchedulerName};
use crate::config::HotBalance;
use crate::heat::{
    HOT_RATIO, MEASURES, Measures, REPORTS_MIN, STORE_PART_MIN, Shift, is_replicated, meaning,
};
use crate::index::{ListRole, Slot};
use crate::model::{Load, LoadKind, RegionId, StoreId};
use crate::store_map::StoreMap;

/// A store with weight 0 counts with this one, so that any load is too much for it.
const WEIGHT_MIN: f64 = 0.001;
/// Levels that differ by less than this count as equal when a store is chosen.
const LEVEL_STEP: f64 = 0.05;

/// Load goes before leader counts while one store has at least this many leaders for each of another one.
/// Beyond that, only hot Regions make the counts less even, because rolling restarts wait until a store has
/// most of its leaders again.
pub(crate) const LEADER_RATIO_MIN: f64 = 0.75;

/// A set of stores that can take each other's work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Peers {
    /// They exchange leaders.
    Leading(usize),
    /// They exchange replicas.
    Holding(usize),
}

/// With which stores a store is compared, and its capacity relative to them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    /// For reads, and for the queries that write. None while the store is to have no leaders.
    pub serving: Option<(Peers, f64)>,
    /// For the bytes and keys that every replica writes.
    pub storing: (Peers, f64),
}

#[derive(Clone, Debug)]
pub(crate) struct Share {
    capacity: Capacity,
    /// The load that the store has if all are even. 0 in measures that do not count.
    pub fair: Measures,
    /// How far noise may have taken the level from its true value.
    pub noise: Measures,
    /// The load of the mean Region of these stores.
    mean_region: Measures,
    /// The factor of each squared difference from `fair` in the strain.
    scale: Measures,
}

pub(crate) type Shares = StoreMap<Share>;

/// What a change does to the balance of load or of a table, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Merit {
    Helps,
    Neutral,
    Harms,
}

/// The stores that are compared with each other, together.
#[derive(Default)]
struct Total {
    load: Measures,
    highest: Measures,
    weight: f64,
    stores: f64,
    regions: f64,
}

impl Total {
    fn add(&mut self, load: Measures, weight: f64, regions: u64) {
        self.load += load;
        self.regions += regions as f64;
        self.highest = Measures::from_fn(|m| self.highest[m].max(load[m]));
        (self.weight, self.stores) = (self.weight + weight.max(WEIGHT_MIN), self.stores + 1.0);
    }
}

impl Capacity {
    const fn of(&self, measure: usize) -> Option<(Peers, f64)> {
        if is_replicated(measure) { Some(self.storing) } else { self.serving }
    }
}

impl Share {
    /// The stores with which this one is compared. None if the measure does not count for it.
    pub fn peers(&self, measure: usize) -> Option<Peers> {
        self.capacity.of(measure).filter(|_| self.fair[measure] > 0.0).map(|(peers, _)| peers)
    }

    pub fn exchanges_replicas(&self, other: &Share) -> bool {
        self.capacity.storing.0 == other.capacity.storing.0
    }

    pub fn level(&self, load: &Measures, measure: usize) -> Option<f64> {
        (self.fair[measure] > 0.0).then(|| load[measure] / self.fair[measure])
    }
}

impl HotBalance {
    /// The highest level of a store that counts as even. The lowest is its inverse.
    pub(crate) fn even_level(&self) -> f64 {
        self.source_tolerance_per_mille.max(1_000) as f64 / 1_000.0
    }

    /// The lowest level of a store that gives load to an idle one. A user who raises the tolerance wants such
    /// stores left alone.
    pub(crate) fn giving_level(&self) -> f64 {
        if self.source_tolerance_per_mille > Self::USUAL_TOLERANCE {
            self.source_tolerance_per_mille as f64 / Self::USUAL_TOLERANCE as f64
        } else {
            0.0
        }
    }

    /// A store that takes load counts as this many times as busy as it is.
    pub(crate) fn target_factor(&self) -> f64 {
        self.target_tolerance_per_mille.max(Self::USUAL_TOLERANCE) as f64 / Self::USUAL_TOLERANCE as f64
    }

    /// How much a measure counts, from 0 to 1.
    fn importance(&self, measure: usize) -> f64 {
        let (kind, unit) = meaning(measure);
        let priorities = match kind {
            _ if self.left_out == Some(kind) => return 0.0,
            LoadKind::Read => &self.read_priorities,
            LoadKind::Write if is_replicated(measure) => &self.write_peer_priorities,
            LoadKind::Write => &self.write_leader_priorities,
        };
        let rank = if priorities.is_empty() { Some(0) } else { priorities.iter().position(|it| *it == unit) };
        rank.map_or(0.0, |rank| 1.0 / (1 + rank) as f64)
    }
}

impl Cluster {
    /// Shares the load out among these stores, which are ordered by ID. Those whose load is not known yet are
    /// left out.
    pub fn share_load(&mut self, stores: impl Iterator<Item = (StoreId, Capacity)>) {
        let settings = &self.config.scheduler_settings.hot_balance;
        let known = |(store, capacity)| {
            let gauge = self.heat.gauge(store).filter(|it| it.reports >= REPORTS_MIN)?;
            Some((store, capacity, gauge.noise()))
        };
        let stores: Vec<(StoreId, Capacity, Measures)> = stores.filter_map(known).collect();
        let mut totals: [BTreeMap<Peers, Total>; 2] = Default::default();
        for (store, capacity, _) in &stores {
            let load = self.virtual_load(*store);
            let lists = self.index.store(*store);
            let (leaders, replicas) =
                lists.map_or((0, 0), |it| (it.role(ListRole::Leader).count, it.count()));
            if let Some((peers, weight)) = capacity.serving {
                let only_leaders =
                    matches!(peers, Peers::Leading(_)) && !self.heat.has_follower_reads(*store);
                totals[0].entry(peers).or_default().add(
                    load,
                    weight,
                    if only_leaders { leaders } else { replicas },
                );
            }
            totals[1].entry(capacity.storing.0).or_default().add(load, capacity.storing.1, replicas);
        }
        let least = Load::of(self.heat.rates_min(), 1);
        let (least, importance) = (Measures::of(least, least), Measures::from_fn(|m| settings.importance(m)));
        let share = |(store, capacity, noise): (StoreId, Capacity, Measures)| {
            let of = |nth: usize, (peers, weight): (Peers, f64)| Some((totals[nth].get(&peers)?, weight));
            let parts = [capacity.serving.and_then(|it| of(0, it)), of(1, capacity.storing)];
            let zero = Measures::default();
            let mut share = Share { capacity, fair: zero, noise: zero, mean_region: zero, scale: zero };
            for m in (0..MEASURES).filter(|m| importance[*m] > 0.0) {
                let part = parts[usize::from(is_replicated(m))];
                if let Some((total, weight)) = part.filter(|(total, _)| total.highest[m] >= least[m].max(1.0))
                {
                    let fair = total.load[m] * weight.max(WEIGHT_MIN) / total.weight;
                    (share.fair.0[m], share.noise.0[m]) = (fair, noise[m] / fair);
                    share.mean_region.0[m] = total.load[m] / total.regions.max(1.0);
                    share.scale.0[m] = importance[m] * total.stores / (fair * total.load[m]);
                }
            }
            (store, share)
        };
        self.shares = stores.into_iter().map(share).collect();
    }

    /// The load of the store after all running operators are done.
    pub fn virtual_load(&self, store: StoreId) -> Measures {
        let now = self.heat.gauge(store).map(crate::heat::Gauge::load).unwrap_or_default();
        now + self.influence_on(store).load
    }

    /// The levels of the store with this much more load, in the measures that count.
    pub fn levels(&self, store: StoreId, more: Measures) -> impl Iterator<Item = (usize, f64)> + '_ {
        let (share, load) = (self.shares.get(store), self.virtual_load(store) + more);
        (0..MEASURES).filter_map(move |m| Some((m, share?.level(&load, m)?)))
    }

    /// How much a store's strain grows if its load changes `by` this much, on top of what is `planned`. The
    /// strain is the sum of the squared differences between its levels and 1, so an idle store has as much as
    /// a busy one.
    pub fn added_strain(&self, store: StoreId, by: &Measures, planned: Measures) -> f64 {
        let Some(share) = self.shares.get(store) else { return 0.0 };
        let off = self.virtual_load(store) + planned - share.fair;
        (0..MEASURES).map(|m| by[m] * (2.0 * off[m] + by[m]) * share.scale[m]).sum()
    }

    /// The least load of a Region that is worth moving off a store for its load: half that of the mean
    /// Region. Counts and sizes are evened out with idler Regions, so that the two never undo each other's
    /// changes.
    pub fn notable_load(&self, store: StoreId) -> Measures {
        self.shares.get(store).map(|share| share.mean_region * 0.5).unwrap_or_default()
    }

    /// The leaders of one store compared with those of another, each for its weight.
    pub fn leader_ratio(&self, store: StoreId, other: StoreId) -> f64 {
        let level = |store| self.leader_weight(store).scale(self.virtual_leaders(store) + 1) as f64;
        level(store) / level(other).max(1.0)
    }

    /// Judges a change that is made for another reason than load. `planned` is the load that earlier changes
    /// of the same plan add to a store. The change harms only if the balance of load could undo it.
    pub fn merit_for_load(
        &self,
        from: StoreId,
        shift: &Shift,
        planned: impl Fn(StoreId) -> Measures,
    ) -> Merit {
        let (even, notable) =
            (self.config.scheduler_settings.hot_balance.even_level(), self.notable_load(from));
        let is_uneven = |(store, by): &(StoreId, Measures)| {
            let before = self.levels(*store, planned(*store));
            before.zip(self.levels(*store, planned(*store) + *by)).any(|((m, before), (_, after))| {
                by[m] != 0.0
                    && by[m].abs() >= notable[m]
                    && (before.max(after) > even || before.min(after) < 1.0 / even)
            })
        };
        let is_balanced = self.config.schedulers.contains(&SchedulerName::BalanceHotRegion)
            && self.config.hot_region_schedule_limit > 0;
        if !is_balanced || !shift.iter().any(is_uneven) {
            return Merit::Neutral;
        }
        let strain: f64 =
            shift.iter().map(|(store, by)| self.added_strain(*store, by, planned(*store))).sum();
        if strain > 0.0 { Merit::Harms } else { Merit::Helps }
    }

    /// Ranks a store for this much more load, the best with the lowest number. All stores rank alike unless
    /// it is that of a hot Region.
    pub fn load_rank(&self, store: StoreId, more: Measures) -> u64 {
        let Some(share) = self.shares.get(store).filter(|_| more != Measures::default()) else { return 0 };
        let is_hot =
            |m: usize| more[m] >= (share.fair[m] * STORE_PART_MIN).max(share.mean_region[m] * HOT_RATIO);
        let levels = self.levels(store, more).filter(|(m, _)| is_hot(*m));
        (levels.map(|(_, level)| level).fold(0.0, f64::max) / LEVEL_STEP) as u64
    }

    /// The load of a new replica of the Region that does not lead. It takes the reads of the replica that it
    /// replaces.
    pub fn new_replica_load(&self, region: RegionId, replaced: Option<StoreId>) -> Measures {
        let footprint = self.index.find(region).and_then(|slot| self.heat.footprint(slot, &self.index));
        footprint.map(|footprint| footprint.of_new_replica(replaced)).unwrap_or_default()
    }

    /// The load that a Region causes on a store.
    pub fn region_load(&self, slot: Slot, store: StoreId) -> Measures {
        self.heat.footprint(slot, &self.index).map(|footprint| footprint.on(store)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::LoadMeasure;

    #[test]
    fn measures_count_in_the_order_of_their_priorities() {
        let all = |hot: &HotBalance| Measures::from_fn(|m| hot.importance(m)).0;
        assert_eq!(all(&HotBalance::default()), [1.0; MEASURES]);
        let settings = HotBalance {
            read_priorities: vec![LoadMeasure::Queries, LoadMeasure::Bytes],
            write_peer_priorities: vec![LoadMeasure::Keys],
            ..HotBalance::default()
        };
        assert_eq!(all(&settings), [0.5, 0.0, 1.0, 0.0, 0.0, 1.0, 1.0, 1.0]);
    }
}
