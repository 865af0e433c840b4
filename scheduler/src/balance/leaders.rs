//! Balances leaders. A leader is transferred as long as the source would still have more leaders for its
//! weight than the target afterwards. With equal weights, that is as long as they differ by two or more. If
//! no Region has voters on both stores, a chain of transfers passes through other stores.
//!
//! While replicas are moving, leaders are only transferred directly from a store above its share to one below
//! it, because any other transfer would have to be undone once the replicas arrive. The same applies while a
//! store may be restarting, and that store keeps its share meanwhile.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use super::{TableSpread, Targets};
use crate::cluster::{Cluster, Counted, Merit, Store, check_has_leaders, may_give_leader, may_lead};
use crate::index::{ListRole, Slot, flag};
use crate::model::{RegionId, RegionView, StoreHealth, StoreId, StoreState, Time, Weight};
use crate::operator::TargetRole;
use crate::store_map::StoreMap;

/// Transfers in one chain.
const CHAIN_MAX: usize = 16;

/// A Region whose load matters moves for the counts alone only to a store with at most this percent of the
/// leaders of its own. Evening out the last few would disturb more clients than it is worth.
const LOADED_PERCENT_MAX: u128 = 90;

/// A planned transfer of one leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Transfer {
    pub region: RegionId,
    pub from: StoreId,
    pub to: StoreId,
}

/// Replicas that another plan will move.
pub(crate) struct Planned<'a> {
    pub regions: &'a BTreeSet<RegionId>,
    /// How many leaderships each store will gain together with their replicas, or lose. One that does not
    /// follow its replica goes to the store that has the fewest leaders when its move starts, so it counts
    /// for no store yet.
    pub leaders: &'a BTreeMap<StoreId, i64>,
    /// True while replicas are moving.
    pub is_moving: bool,
    pub targets: &'a Targets,
}

/// Plans the next chain of transfers, which is usually a single one. None when the leaders are balanced or no
/// chain exists.
pub(crate) fn plan_leaders(cluster: &Cluster, planned: &Planned<'_>, now: Time) -> Option<Vec<Transfer>> {
    let takes_part = |s: &&Store| may_lead(cluster, s, now).is_ok() && may_give_leader(cluster, s).is_ok();
    let lead = |store: &Store| {
        let id = store.meta.id;
        let leaders =
            cluster.virtual_leaders(id).saturating_add_signed(planned.leaders.get(&id).copied().unwrap_or(0));
        (id, LeaderLoad::of(leaders, store.weights.leader, planned.targets.leader_pool(id)))
    };
    let mut leads: StoreMap<LeaderLoad> = cluster.stores.iter().filter(takes_part).map(lead).collect();
    let is_away = |store: &&Store| {
        let health = store.health(now, &cluster.config);
        store.state() == StoreState::Up
            && matches!(health, StoreHealth::StreamClosed | StoreHealth::Disconnected)
            && store.may_be_restarting(now)
            && leads.get(store.meta.id).is_none()
            && check_has_leaders(cluster, store).is_ok()
            && cluster.check_rules(store, &[TargetRole::Leader, TargetRole::Voter]).is_ok()
    };
    let away: Vec<LeaderLoad> = cluster.stores.iter().filter(is_away).map(|store| lead(store).1).collect();
    let planned = &Planned { is_moving: planned.is_moving || !away.is_empty(), ..*planned };
    let mean = mean_level(leads.values().chain(&away), planned.leaders.values().sum::<i64>().unsigned_abs());
    let mut pools: BTreeMap<Option<usize>, LeaderPool> = BTreeMap::new();
    for (store, lead) in leads.iter_mut() {
        // Shares only count while replicas move.
        if planned.is_moving {
            lead.share = planned.targets.leaders(store).map_or(mean, |leaders| level(leaders, lead.weight));
        }
        let pool = pools.entry(lead.pool).or_insert(LeaderPool { stores: 0, least: u128::MAX, best: store });
        pool.stores += 1;
        if lead.with_one_more < pool.least {
            (pool.least, pool.best) = (lead.with_one_more, store);
        }
    }
    let has_too_many = |(_, lead): &(StoreId, &LeaderLoad)| {
        lead.now > pools[&lead.pool].least && (!planned.is_moving || lead.with_one_less() >= lead.share)
    };
    // Usually the first source has a chain, so the others are not sorted.
    let mut sources: BinaryHeap<_> = leads
        .iter()
        .filter(has_too_many)
        .map(|(store, lead)| (lead.now, Reverse(store), lead.pool))
        .collect();
    let mut search = Search { cluster, planned, leads: &leads, now, closed: BTreeSet::new() };
    std::iter::from_fn(|| sources.pop())
        .find_map(|(level, Reverse(source), pool)| search.chain_from(source, level, pools[&pool]))
}

/// Plans pairs of transfers that spread the leaders of a skewed table. The second one brings back a leader of
/// another table, so [`plan_leaders`] has nothing to undo.
pub(crate) fn plan_table_leaders(
    cluster: &Cluster,
    targets: &Targets,
    spread: &mut TableSpread,
    now: Time,
) -> Vec<[Transfer; 2]> {
    let mut pairs: Vec<[Transfer; 2]> = Vec::new();
    let index = &cluster.index;
    let transfer = |slot: Slot, from, to, pairs: &[[Transfer; 2]]| {
        let (region, of_load) = (index.counters(slot).id(), merits(cluster, slot, from, to, true).0);
        let is_possible = index.role_on(slot, to) == Some(ListRole::Follower)
            && is_free(cluster, slot, now)
            && cluster.stores.get(from).is_some_and(|store| may_give_leader(cluster, store).is_ok())
            && (!cluster.rules.limit_leaders() || fits(cluster, &index.view(slot), to, now))
            && pairs.as_flattened().iter().all(|planned| planned.region != region)
            // A transfer changes the load at once, so only the first pair of a plan may matter for it.
            && (of_load == Merit::Neutral || of_load == Merit::Helps && pairs.is_empty());
        is_possible.then_some(Transfer { region, from, to })
    };
    spread.plan(cluster, targets, Counted::Leaders, now, |slots, from, to| {
        let table = cluster.large_table(*slots.first()?)?.0;
        let is_other = |slot: &Slot| {
            index.role_on(*slot, from).is_some()
                && cluster.large_table(*slot).is_none_or(|(other, _)| other != table)
                && merits(cluster, *slot, to, from, true).1 != Merit::Harms
        };
        let mut others = index.store(to)?.role(ListRole::Leader).sample(cluster.rotation).filter(is_other);
        let back = others.find_map(|slot| transfer(slot, to, from, &pairs))?;
        let mut led = slots.iter().filter(|slot| index.role_on(**slot, from) == Some(ListRole::Leader));
        let (slot, given) = led.find_map(|slot| Some((*slot, transfer(*slot, from, to, &pairs)?)))?;
        pairs.push([given, back]);
        Some(slot)
    });
    pairs
}

/// The stores between which leaderships can move. A search that visits all their Regions takes long, so it
/// ends as soon as these numbers show that it can find nothing better.
#[derive(Clone, Copy)]
struct LeaderPool {
    stores: usize,
    /// The lowest level that one of the stores has after one more transfer to it.
    least: u128,
    /// The first store with this level. No chain has a better end.
    best: StoreId,
}

/// Leaders of a store in relation to its weight, so that stores with different weights can be compared.
#[derive(Clone, Copy)]
struct LeaderLoad {
    leaders: u64,
    weight: Weight,
    now: u128,
    /// The level after one more transfer to this store.
    with_one_more: u128,
    /// The level that the store should have. It is the same for all stores, unless the rules limit the
    /// leaders.
    share: u128,
    /// See [`Targets::leader_pool`].
    pool: Option<usize>,
}

impl LeaderLoad {
    fn of(leaders: u64, weight: Weight, pool: Option<usize>) -> LeaderLoad {
        let (now, with_one_more) = (level(leaders, weight), level(leaders + 1, weight));
        LeaderLoad { leaders, weight, now, with_one_more, share: now, pool }
    }

    fn with_one_less(&self) -> u128 {
        level(self.leaders.saturating_sub(1), self.weight)
    }
}

/// The level that each store would have if all had the same. `leaving` are leaderships that count for no
/// store yet.
fn mean_level<'a>(leads: impl Iterator<Item = &'a LeaderLoad>, leaving: u64) -> u128 {
    let (leaders, weight) =
        leads.fold((leaving, 0), |(leaders, weight), lead| (leaders + lead.leaders, weight + lead.weight.0));
    level(leaders, Weight(weight))
}

/// Number of leaders divided by the weight, with enough digits to tell any two values apart. Without leaders
/// it is 0. With leaders and weight 0 it is the maximum.
fn level(leaders: u64, weight: Weight) -> u128 {
    const FINE: u128 = 1_000_000_000_000;
    match (leaders, weight) {
        (0, _) => 0,
        (_, Weight(0)) => u128::MAX,
        (leaders, Weight(weight)) => u128::from(leaders) * FINE / u128::from(weight),
    }
}

struct Search<'a> {
    cluster: &'a Cluster,
    planned: &'a Planned<'a>,
    leads: &'a StoreMap<LeaderLoad>,
    now: Time,
    /// Stores from which a search found nothing. They are not searched again: they reach no more stores than
    /// that search did, and later sources have no more leaders than its source.
    closed: BTreeSet<StoreId>,
}

impl Search<'_> {
    /// Finds the shortest chain to a store that will have fewer leaders for its weight than `source`, whose
    /// level is `bound`. Among chains of equal length, it ends at the store with the lowest level.
    fn chain_from(&mut self, source: StoreId, bound: u128, pool: LeaderPool) -> Option<Vec<Transfer>> {
        if self.closed.contains(&source) {
            return None;
        }
        let mut came_by: BTreeMap<StoreId, Transfer> = BTreeMap::new();
        let mut ring = VecDeque::from([source]);
        let (is_moving, mut is_held_by_load) = (self.planned.is_moving, false);
        let after = |s: &StoreId| self.leads.get(*s).map_or(u128::MAX, |lead| lead.with_one_more);
        for _ in 0..if is_moving { 1 } else { CHAIN_MAX } {
            let mut next_ring = VecDeque::new();
            let mut has_lowest = false;
            while let Some(from) = ring.pop_front().filter(|_| !has_lowest && came_by.len() + 1 < pool.stores)
            {
                for (to, region) in self.arcs(from, pool, &mut is_held_by_load) {
                    if to != source && !came_by.contains_key(&to) {
                        came_by.insert(to, Transfer { region, from, to });
                        next_ring.push_back(to);
                        has_lowest |= after(&to) <= pool.least;
                    }
                }
            }
            let ends = next_ring.iter().filter(|s| {
                after(s) < bound && self.leads.get(**s).is_some_and(|lead| self.may_end_at(lead))
            });
            let end = ends.min_by_key(|s| (after(s), **s));
            if let Some(end) = end {
                return Some(chain_to(*end, source, &came_by));
            }
            // A detour around the load would cost several transfers for a count that matters less.
            if is_held_by_load {
                return None;
            }
            if next_ring.is_empty() {
                break;
            }
            ring = next_ring;
        }
        self.closed.extend(came_by.into_keys());
        None
    }

    /// While replicas move, only a store below its share gets leaders.
    fn may_end_at(&self, lead: &LeaderLoad) -> bool {
        !self.planned.is_moving || lead.now < lead.share
    }

    /// For each store that can take a leadership from `from`, the first suitable Region that harms neither
    /// load nor table, or else the first suitable one. The search ends early at the best store of the pool.
    fn arcs(
        &self,
        from: StoreId,
        pool: LeaderPool,
        is_held_by_load: &mut bool,
    ) -> BTreeMap<StoreId, RegionId> {
        let mut found: BTreeMap<StoreId, RegionId> = BTreeMap::new();
        let index = &self.cluster.index;
        let Some(lists) = index.store(from) else { return BTreeMap::new() };
        let rules = &self.cluster.rules;
        let limits_leaders = rules.limit_leaders();
        let (own, mut has_best) = (self.leads.get(from).map_or(0, |lead| lead.now), false);
        let mut makeshifts: BTreeMap<StoreId, RegionId> = BTreeMap::new();
        for slot in lists.role(ListRole::Leader).sample(self.cluster.rotation) {
            let region = index.counters(slot).id();
            if self.planned.regions.contains(&region) || !is_free(self.cluster, slot, self.now) {
                continue;
            }
            let is_limited = limits_leaders && rules.list_at(&index.start_key(slot)).limits_leaders;
            let limited = is_limited.then(|| index.view(slot));
            for (store, role) in index.replicas(slot) {
                let store = index.store_id(store);
                let Some(lead) = self.leads.get(store).filter(|_| role == ListRole::Follower) else {
                    continue;
                };
                if found.contains_key(&store)
                    || limited.as_ref().is_some_and(|region| !fits(self.cluster, region, store, self.now))
                {
                    continue;
                }
                let is_far = lead.with_one_more.saturating_mul(100) <= own.saturating_mul(LOADED_PERCENT_MAX);
                match merits(self.cluster, slot, from, store, is_far) {
                    // The balance of load would undo it.
                    (Merit::Harms, _) => *is_held_by_load = true,
                    (Merit::Neutral, Merit::Harms) => {
                        makeshifts.entry(store).or_insert(region);
                    }
                    (_, _) => {
                        found.insert(store, region);
                        has_best |= store == pool.best && self.may_end_at(lead);
                    }
                }
            }
            if has_best || found.len() + 1 >= pool.stores {
                break;
            }
        }
        makeshifts.append(&mut found);
        makeshifts
    }
}

/// True when the rules allow the peer on this store to lead.
fn fits(cluster: &Cluster, region: &RegionView, store: StoreId, now: Time) -> bool {
    region.meta.peer_on(store).is_some_and(|peer| cluster.leader_fits(region, peer.id, now))
}

fn is_free(cluster: &Cluster, slot: Slot, now: Time) -> bool {
    let counters = cluster.index.counters(slot);
    let id = counters.id();
    !counters.has(flag::UNHEALTHY_PEERS | flag::OPERATOR)
        && !cluster.awaits_repair(id)
        && !cluster.scattered.holds(id, now)
        && cluster.check_balance(slot).is_ok()
        && !cluster.is_in_spread_range(slot)
}

/// The merits of a transfer for the load and for the Region's table. A hot Region must help the load, and so
/// must any whose load matters, unless the counts `are_far` apart.
fn merits(cluster: &Cluster, slot: Slot, from: StoreId, to: StoreId, are_far: bool) -> (Merit, Merit) {
    let load = cluster.heat.footprint(slot, &cluster.index).and_then(|it| cluster.transfer_of(&it, to));
    let of_load =
        match load.map_or(Merit::Neutral, |load| cluster.merit_for_load(&load, |_| Default::default())) {
            Merit::Neutral if cluster.is_placed_by_load(slot) => Merit::Harms,
            Merit::Neutral if !are_far && load.is_some_and(|load| cluster.is_pressing(&load)) => Merit::Harms,
            merit => merit,
        };
    let of_table = |(_, counts)| cluster.merit_for_table(counts, Counted::Leaders, (from, 0.0), (to, 0.0));
    (of_load, cluster.large_table(slot).map_or(Merit::Neutral, of_table))
}

fn chain_to(end: StoreId, source: StoreId, came_by: &BTreeMap<StoreId, Transfer>) -> Vec<Transfer> {
    let mut chain = Vec::new();
    let mut at = end;
    while at != source {
        let Some(step) = came_by.get(&at) else { break };
        chain.push(*step);
        at = step.from;
    }
    chain.reverse();
    chain
}
