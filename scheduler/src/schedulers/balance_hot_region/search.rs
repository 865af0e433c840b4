//! Finds the changes that could take load off a busy store, or bring load to an idle one. Hot Regions are all
//! looked at, and of the others a sample, so many lukewarm Regions count as much as a few hot ones.

use std::collections::BTreeMap;

use super::change::{HotAction, HotChange};
use crate::cluster::{Cluster, LEADER_RATIO_MIN, SchedulerName, Share};
use crate::heat::{Footprint, Gauge, MEASURES, Measures};
use crate::index::{ListRole, Slot, flag};
use crate::model::{Load, LoadKind, StoreId};

/// The busiest Regions of a store that are considered in each role.
const REGIONS_MAX: usize = 64;
/// The stores with which a store may exchange replicas: the idlest for a busy one, and the busiest for an
/// idle one.
const TAKERS_MAX: usize = 8;
const GIVERS_MAX: usize = 4;
/// The busiest transfers of a store for which one in return is searched, and the Regions that are tried for
/// it.
const EXCHANGES_MAX: usize = 16;
const RETURNS_MAX: usize = 8;
/// Lukewarm Regions stop moving this far before the balance of leaders would bring them back.
const LEADER_RATIO_MARGIN: f64 = 0.05;
/// Moving a replica costs its size once. The Region must have as much traffic within this time, in seconds.
const PAYS_OFF_S: f64 = 86_400.0;
/// A Region dominates a store if it has at least this fraction of the load of its Regions.
const DOMINANT_PART: f64 = 0.3;
/// That is only checked if it has more than this fraction of the load that the store reports.
const CHECKED_PART: f64 = 0.1;

/// For each measure in which a store is uneven, whether it is busy rather than idle.
pub(super) type Sides = [Option<bool>; MEASURES];

/// A change, and what it would do.
#[derive(Debug)]
pub(super) struct Choice {
    pub change: HotChange,
    /// The transfer of an idler Region in the other direction, if the first one is too busy to go alone.
    pub in_return: Option<HotChange>,
    /// The load that goes from one store to the other.
    pub load: Measures,
    /// The measures in which that is worth a change.
    pub notable: [bool; MEASURES],
    pub moves_leader: bool,
    /// The balance of leaders may move the Region, too.
    is_lukewarm: bool,
}

impl Choice {
    /// True if the balance of leaders would soon undo the change.
    pub fn upsets_counts(&self, cluster: &Cluster) -> bool {
        let is_single_transfer = self.change.action == HotAction::TransferLeader && self.in_return.is_none();
        is_single_transfer
            && self.is_lukewarm
            && cluster.config.schedulers.contains(&SchedulerName::BalanceLeader)
            && cluster.leader_ratio(self.change.from, self.change.to) < LEADER_RATIO_MIN + LEADER_RATIO_MARGIN
    }
}

/// The choices for a store. Each Region that is looked at is taken off the budget.
pub(super) fn choices(cluster: &Cluster, store: StoreId, sides: &Sides, budget: &mut usize) -> Vec<Choice> {
    let mut search = Search { cluster, budget, choices: Vec::new(), sums: BTreeMap::new() };
    for is_busy in [true, false] {
        let measures: Vec<usize> = (0..MEASURES).filter(|m| sides[*m] == Some(is_busy)).collect();
        if measures.is_empty() {
            continue;
        }
        let partners = partners(cluster, store, &measures, is_busy);
        *search.budget = search.budget.saturating_sub(cluster.shares.iter().count());
        if is_busy {
            search.give(store, &partners, &measures, true);
            search.add_exchanges(store, &measures);
        } else {
            for (slot, footprint) in search.busiest(store, ListRole::Follower, &measures, Footprint::leader) {
                search.add_transfer(slot, &footprint, store);
            }
            partners.into_iter().for_each(|giver| search.give(giver, &[store], &measures, false));
        }
    }
    search.choices
}

/// The stores that exchange replicas with this one and differ most from it in these measures.
fn partners(cluster: &Cluster, store: StoreId, measures: &[usize], is_busy: bool) -> Vec<StoreId> {
    let Some(own) = cluster.shares.get(store) else { return Vec::new() };
    let others =
        cluster.shares.iter().filter(|(other, share)| *other != store && share.exchanges_replicas(own));
    let level = |(other, share): (StoreId, &Share)| {
        let load = cluster.virtual_load(other);
        let compared = measures.iter().filter(|m| share.peers(**m) == own.peers(**m));
        let levels = compared.filter_map(|m| share.level(&load, *m));
        Some((levels.map(|level| if is_busy { level } else { -level }).reduce(f64::min)?, other))
    };
    let mut others: Vec<(f64, StoreId)> = others.filter_map(level).collect();
    others.sort_by(|a, b| a.0.total_cmp(&b.0));
    others.into_iter().take(if is_busy { TAKERS_MAX } else { GIVERS_MAX }).map(|(_, other)| other).collect()
}

struct Search<'a> {
    cluster: &'a Cluster,
    budget: &'a mut usize,
    choices: Vec<Choice>,
    /// The results of [`sum_of_regions`].
    sums: BTreeMap<StoreId, Measures>,
}

impl Search<'_> {
    /// Adds the moves of a store's busiest replicas to the takers. With `is_own`, also their transfers and
    /// splits.
    fn give(&mut self, from: StoreId, takers: &[StoreId], measures: &[usize], is_own: bool) {
        let cluster = self.cluster;
        for role in [ListRole::Leader, ListRole::Follower, ListRole::Learner] {
            for (slot, footprint) in self.busiest(from, role, measures, |_| Some(from)) {
                let (load, leads) = (footprint.on(from), role == ListRole::Leader);
                if is_own && leads {
                    let followers = footprint.places().filter(|(_, role)| *role == ListRole::Follower);
                    followers.for_each(|(to, _)| self.add_transfer(slot, &footprint, to));
                }
                if is_own && self.needs_split(slot, from, &load, measures) {
                    self.add(slot, HotAction::Split, (from, from), load, false);
                }
                let is_free = |to: &&StoreId| footprint.places().all(|(store, _)| store != **to);
                for to in takers.iter().filter(is_free).filter(|_| pays_off(cluster, slot, &load)) {
                    self.add(slot, HotAction::MoveReplica, (from, *to), load, leads);
                }
            }
        }
    }

    /// Pairs the first transfers away from the store with transfers of idler Regions back to it.
    fn add_exchanges(&mut self, store: StoreId, measures: &[usize]) {
        let cluster = self.cluster;
        // The Region in return makes up for the measures that are even already, so it may be busy in any
        // measure.
        let followed =
            self.busiest(store, ListRole::Follower, &Vec::from_iter(0..MEASURES), Footprint::leader);
        let with_load = |(slot, footprint): (Slot, Footprint)| {
            let leader = footprint.leader()?;
            Some((slot, leader, self.in_proportion(leader, transferred(&footprint, store)?)))
        };
        let followed: Vec<_> = followed.into_iter().filter_map(with_load).collect();
        let is_transfer =
            |it: &&Choice| it.change.action == HotAction::TransferLeader && it.change.from == store;
        let mut exchanges = Vec::new();
        for given in self.choices.iter().filter(is_transfer).take(EXCHANGES_MAX) {
            let (from, to) = (given.change.to, store);
            let exchange = |(slot, _, returned): &(Slot, StoreId, Measures)| {
                let load = given.load - *returned;
                let (region, least) = (cluster.index.counters(*slot).id(), cluster.notable_load(store));
                let notable = std::array::from_fn(|m| given.notable[m] && load[m] >= least[m]);
                let in_return = Some(HotChange { region, from, to, ..given.change });
                measures.iter().any(|m| notable[*m]).then_some(Choice { in_return, load, notable, ..*given })
            };
            let led = followed.iter().filter(|(_, leader, _)| *leader == from);
            exchanges.extend(led.filter_map(exchange).take(RETURNS_MAX));
        }
        self.choices.append(&mut exchanges);
    }

    /// The Regions of a store in a role that have a notable load in these measures on the store that `giver`
    /// names.
    fn busiest(
        &mut self,
        store: StoreId,
        role: ListRole,
        measures: &[usize],
        giver: impl Fn(&Footprint) -> Option<StoreId>,
    ) -> Vec<(Slot, Footprint)> {
        let (cluster, index) = (self.cluster, &self.cluster.index);
        let Some(list) = index.store(store).map(|lists| lists.role(role)) else { return Vec::new() };
        *self.budget = self.budget.saturating_sub(list.count as usize);
        let is_hot = |slot: &Slot| index.counters(*slot).has(flag::HOT);
        let slots =
            list.all(0).filter(is_hot).chain(list.sample(cluster.rotation).filter(|slot| !is_hot(slot)));
        let weighed = |slot: Slot| {
            let footprint = cluster.heat.footprint(slot, index)?;
            let giver = giver(&footprint)?;
            let (load, notable, share) =
                (footprint.on(giver), cluster.notable_load(giver), cluster.shares.get(giver)?);
            let parts =
                measures.iter().filter(|m| load[**m] >= notable[**m]).filter_map(|m| share.level(&load, *m));
            let part = parts.reduce(f64::max).filter(|part| *part > 0.0 && self.is_free(slot))?;
            Some((part, slot, footprint))
        };
        let mut busiest: Vec<(f64, Slot, Footprint)> = slots.filter_map(weighed).collect();
        busiest.sort_by(|a, b| b.0.total_cmp(&a.0));
        let most = cluster.config.scheduler_settings.hot_balance.regions_max.min(REGIONS_MAX);
        busiest.into_iter().take(most).map(|(_, slot, footprint)| (slot, footprint)).collect()
    }

    /// False if a repair or another scheduler decides where the Region belongs.
    fn is_free(&self, slot: Slot) -> bool {
        let counters = self.cluster.index.counters(slot);
        !counters.has(flag::OPERATOR)
            && !self.cluster.awaits_repair(counters.id())
            && !self.cluster.is_in_spread_range(slot)
    }

    /// True for a Region with so much load that hardly a store can take it, if a key halves that load.
    fn needs_split(&self, slot: Slot, store: StoreId, load: &Measures, measures: &[usize]) -> bool {
        let cluster = self.cluster;
        let most = cluster.config.scheduler_settings.split_hot_per_mille as f64 / 1_000.0;
        let least = Load::of(cluster.heat.rates_min(), 1);
        let least = Measures::of(least, least);
        let is_large = |m: &usize| {
            load[*m] > least[*m] && cluster.shares.get(store).and_then(|it| it.level(load, *m)) > Some(most)
        };
        cluster.heat.split_key(cluster.index.counters(slot).id()).is_some() && measures.iter().any(is_large)
    }

    fn add_transfer(&mut self, slot: Slot, footprint: &Footprint, to: StoreId) {
        if let Some((from, load)) = footprint.leader().zip(transferred(footprint, to)) {
            self.add(slot, HotAction::TransferLeader, (from, to), load, true);
        }
    }

    fn add(
        &mut self,
        slot: Slot,
        action: HotAction,
        (from, to): (StoreId, StoreId),
        load: Measures,
        moves_leader: bool,
    ) {
        let (region, least) = (self.cluster.index.counters(slot).id(), self.cluster.notable_load(from));
        let notable = std::array::from_fn(|m| load[m] > 0.0 && load[m] >= least[m]);
        let change = HotChange { region, kind: LoadKind::Read, from, to, action };
        let load = self.in_proportion(from, load);
        let is_lukewarm = !self.cluster.is_placed_by_load(slot);
        self.choices.push(Choice { change, in_return: None, load, notable, moves_leader, is_lukewarm });
    }

    /// Raises the load of a dominant Region to its part of the store's own figure, which is a mean over
    /// another time. While its load wavers, the Region would otherwise seem to leave some behind, and move on
    /// and on without relieving anyone.
    fn in_proportion(&mut self, store: StoreId, load: Measures) -> Measures {
        let total = self.cluster.heat.gauge(store).map(Gauge::load).unwrap_or_default();
        Measures::from_fn(|m| {
            if load[m] <= CHECKED_PART * total[m] {
                return load[m];
            }
            let sum =
                self.sums.entry(store).or_insert_with(|| sum_of_regions(self.cluster, store, self.budget));
            let part = load[m] / sum[m].max(load[m]);
            if part < DOMINANT_PART { load[m] } else { load[m].max(part * total[m]) }
        })
    }
}

/// The load of all Regions of a store. A sample stands for those that are not hot.
fn sum_of_regions(cluster: &Cluster, store: StoreId, budget: &mut usize) -> Measures {
    let (index, mut sum) = (&cluster.index, Measures::default());
    let is_hot = |slot: &Slot| index.counters(*slot).has(flag::HOT);
    let load = |slot| Some(cluster.heat.footprint(slot, index)?.on(store));
    for list in ListRole::ALL.into_iter().filter_map(|role| Some(index.store(store)?.role(role))) {
        *budget = budget.saturating_sub(list.count as usize);
        let sample = || list.sample(cluster.rotation);
        let weight = list.count as f64 / sample().count().max(1) as f64;
        list.all(0).filter(is_hot).filter_map(load).for_each(|load| sum += load);
        sample().filter(|slot| !is_hot(slot)).filter_map(load).for_each(|load| sum += load * weight);
    }
    sum
}

/// The load that a follower's store gets together with the leadership.
fn transferred(footprint: &Footprint, to: StoreId) -> Option<Measures> {
    footprint.transfer(to).into_iter().find(|(store, _)| *store == to).map(|(_, load)| load)
}

/// True when the traffic of a replica is worth a copy.
fn pays_off(cluster: &Cluster, slot: Slot, load: &Measures) -> bool {
    let bytes_per_s = load.load(LoadKind::Read).bytes + load.load(LoadKind::Write).bytes;
    bytes_per_s * PAYS_OFF_S >= cluster.weight_kib(slot) as f64 * 1024.0
}
