//! Balances leaders. A leadership moves from one store to another while the first would still have more leaders for its
//! weight after the transfer. With equal weights, that is while they differ by two or more. If no Region has voters on
//! both stores, a chain of transfers goes over other stores.
//!
//! While replicas are moving, a leadership only moves directly, from a store above its share to one below its share.
//! Any other transfer would have to be undone when the replicas have arrived.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Targets;
use crate::cluster::{Cluster, Store, may_give_leader, may_lead};
use crate::index::{ListRole, Slot, flag};
use crate::model::{RegionId, RegionView, StoreId, Time, Weight};

/// Regions of one store that are examined for a chain. The next search starts at other Regions.
const LOOKED_AT_MAX: usize = 256;
/// Transfers in one chain.
const CHAIN_MAX: usize = 16;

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
    /// How many leaderships will leave each store together with their replicas. Each of them goes to the store that has the
    /// fewest leaders when its move starts, so it counts for no store yet.
    pub leaving: &'a BTreeMap<StoreId, u64>,
    /// True while replicas are moving.
    pub is_moving: bool,
    pub targets: &'a Targets,
}

/// Plans the next chain of transfers, which is usually a single one. None when the leaders are balanced or no chain
/// exists.
pub(crate) fn plan_leaders(cluster: &Cluster, planned: &Planned<'_>, now: Time) -> Option<Vec<Transfer>> {
    let takes_part = |s: &&Store| may_lead(cluster, s, now).is_ok() && may_give_leader(cluster, s).is_ok();
    let stores: Vec<_> = cluster.stores.iter().filter(takes_part).collect();
    let mut leads: BTreeMap<StoreId, LeaderLoad> = stores
        .iter()
        .map(|s| {
            let leaving = planned.leaving.get(&s.meta.id).copied().unwrap_or(0);
            let leaders = cluster.virtual_leaders(s.meta.id).saturating_sub(leaving);
            (s.meta.id, LeaderLoad::of(leaders, s.weights.leader))
        })
        .collect();
    let mean = mean_level(leads.values(), planned.leaving.values().sum());
    for (store, lead) in &mut leads {
        lead.share = planned.targets.leaders(*store).map_or(mean, |leaders| level(leaders, lead.weight));
    }
    let mut pools: BTreeMap<Option<usize>, LeaderPool> = BTreeMap::new();
    for (store, lead) in &leads {
        let pool = pools.entry(planned.targets.leader_pool(*store));
        let pool = pool.or_insert(LeaderPool { stores: 0, least: u128::MAX });
        *pool = LeaderPool { stores: pool.stores + 1, least: pool.least.min(lead.with_one_more) };
    }
    let pool_of = |store: StoreId| pools[&planned.targets.leader_pool(store)];
    let has_too_many = |(store, lead): &(&StoreId, &LeaderLoad)| {
        lead.now > pool_of(**store).least && (!planned.is_moving || lead.with_one_less() >= lead.share)
    };
    let mut sources: Vec<(u128, StoreId)> =
        leads.iter().filter(has_too_many).map(|(s, lead)| (lead.now, *s)).collect();
    sources.sort_by_key(|(now, s)| (std::cmp::Reverse(*now), *s));
    let mut search = Search { cluster, planned, leads: &leads, now, closed: BTreeSet::new() };
    sources.into_iter().find_map(|(_, source)| search.chain_from(source, pool_of(source)))
}

/// The stores between which leaderships can move. A search that visits all their Regions takes long, so it ends as soon as
/// these numbers show that it can find nothing better.
#[derive(Clone, Copy)]
struct LeaderPool {
    stores: usize,
    /// The lowest level that one of the stores has after one more transfer to it.
    least: u128,
}

/// Leaders of a store in relation to its weight, so that stores with different weights can be compared.
#[derive(Clone, Copy)]
struct LeaderLoad {
    leaders: u64,
    weight: Weight,
    now: u128,
    /// The level after one more transfer to this store.
    with_one_more: u128,
    /// The level that the store should have. It is the same for all stores, unless the rules limit the leaders.
    share: u128,
}

impl LeaderLoad {
    fn of(leaders: u64, weight: Weight) -> LeaderLoad {
        let (now, with_one_more) = (level(leaders, weight), level(leaders + 1, weight));
        LeaderLoad { leaders, weight, now, with_one_more, share: now }
    }

    fn with_one_less(&self) -> u128 {
        level(self.leaders.saturating_sub(1), self.weight)
    }
}

/// The level that each store would have if all had the same. `leaving` are leaderships that count for no store yet.
fn mean_level<'a>(leads: impl Iterator<Item = &'a LeaderLoad>, leaving: u64) -> u128 {
    let (leaders, weight) =
        leads.fold((leaving, 0), |(leaders, weight), lead| (leaders + lead.leaders, weight + lead.weight.0));
    level(leaders, Weight(weight))
}

/// Number of leaders divided by the weight, with enough digits to tell any two values apart. Without leaders it is 0.
/// With leaders and weight 0 it is the maximum.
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
    leads: &'a BTreeMap<StoreId, LeaderLoad>,
    now: Time,
    /// Stores from which a search found nothing. They are not searched again: they reach no more stores than that
    /// search did, and later sources have no more leaders than its source.
    closed: BTreeSet<StoreId>,
}

impl Search<'_> {
    /// Finds the shortest chain to a store that will have fewer leaders for its weight than `source`. Among chains of
    /// equal length, it ends at the store with the lowest level.
    fn chain_from(&mut self, source: StoreId, pool: LeaderPool) -> Option<Vec<Transfer>> {
        if self.closed.contains(&source) {
            return None;
        }
        let bound = self.leads[&source].now;
        let mut came_by: BTreeMap<StoreId, Transfer> = BTreeMap::new();
        let mut ring = VecDeque::from([source]);
        let is_moving = self.planned.is_moving;
        let after = |s: &StoreId| self.leads[s].with_one_more;
        for _ in 0..if is_moving { 1 } else { CHAIN_MAX } {
            let mut next_ring = VecDeque::new();
            let mut has_lowest = false;
            while let Some(from) = ring.pop_front().filter(|_| !has_lowest && came_by.len() + 1 < pool.stores)
            {
                for (to, region) in self.arcs(from, pool) {
                    if to != source && !came_by.contains_key(&to) {
                        came_by.insert(to, Transfer { region, from, to });
                        next_ring.push_back(to);
                        has_lowest |= after(&to) <= pool.least;
                    }
                }
            }
            let lacks = |s: &StoreId| !is_moving || self.leads[s].now < self.leads[s].share;
            let ends = next_ring.iter().filter(|s| after(s) < bound && lacks(s));
            let end = ends.min_by_key(|s| (after(s), **s));
            if let Some(end) = end {
                return Some(chain_to(*end, source, &came_by));
            }
            if next_ring.is_empty() {
                break;
            }
            ring = next_ring;
        }
        self.closed.extend(came_by.into_keys());
        None
    }

    /// For each store that can take a leadership from `from`, the first suitable Region.
    fn arcs(&self, from: StoreId, pool: LeaderPool) -> BTreeMap<StoreId, RegionId> {
        let mut found: BTreeMap<StoreId, RegionId> = BTreeMap::new();
        let index = &self.cluster.index;
        let Some(lists) = index.store(from) else { return found };
        let rules = &self.cluster.rules;
        let limits_leaders = rules.limit_leaders();
        for slot in lists.role(ListRole::Leader).all(self.cluster.rotation).take(LOOKED_AT_MAX) {
            if !self.is_free(slot) {
                continue;
            }
            let region = index.line(slot).id();
            let is_limited = limits_leaders && rules.list_at(&index.start_key(slot)).limits_leaders;
            let limited = is_limited.then(|| index.view(slot));
            for (store, role) in index.replicas(slot) {
                let store = index.store_id(store);
                let is_free = role == ListRole::Follower && self.leads.contains_key(&store);
                if is_free && limited.as_ref().is_none_or(|region| self.fits(region, store)) {
                    found.entry(store).or_insert(region);
                }
            }
            if found.len() + 1 >= pool.stores {
                break;
            }
        }
        found
    }

    /// True when the rules allow the peer on this store to lead.
    fn fits(&self, region: &RegionView, store: StoreId) -> bool {
        region.meta.peer_on(store).is_some_and(|peer| self.cluster.leader_fits(region, peer.id, self.now))
    }

    fn is_free(&self, slot: Slot) -> bool {
        let line = self.cluster.index.line(slot);
        let id = line.id();
        !line.has(flag::UNHEALTHY_PEERS | flag::OPERATOR)
            && !self.cluster.awaits_repair(id)
            && !self.planned.regions.contains(&id)
            && !self.cluster.scattered.holds(id, self.now)
            && self.cluster.check_balance(slot).is_ok()
            && !self.cluster.is_placed_by_load(slot)
            && !self.cluster.is_in_spread_range(slot)
    }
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
