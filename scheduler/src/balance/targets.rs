//! Computes each store's balancing targets: the size of its data, the number of its leaders, and the stores
//! with which it exchanges them.
//!
//! The data of each rule is distributed over the stores that the rule allows, on top of the data of other
//! rules, so that the stores fill up evenly. A store is limited to one replica of each Region and to the
//! space on its disk, and a failure domain to its share of each Region's replicas.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::contents::contents;
use super::water_filling::{Demand, Recipient, share_out};
use super::worth::ENTER_PER_MILLE;
use crate::cluster::{Capacity, Cluster, Counted, Peers, Store, check_has_leaders, may_lead};
use crate::index::{ListRole, StoreSlot};
use crate::model::{OnRecord, StoreHealth, StoreId, StoreState, Time, Weight, is_tiflash_label};
use crate::operator::TargetRole;
use crate::refusal::Refusal;
use crate::rules::{ResolvedList, ResolvedRule, ResolvedRules};
use crate::store_map::StoreMap;

/// Rule lists that count for the targets. This limits the time to compute them. Further lists are left out,
/// those with the least data first.
const LISTS_MAX: usize = 256;

/// A store is overfilled beyond this ratio to its target size, plus this many Regions.
const OVERFILLED_RATIO: f64 = 1.1;
const OVERFILLED_REGIONS: f64 = 8.0;
/// See [`Targets::is_underfilled`].
const UNDERFILLED_RATIO: f64 = 0.75;

/// The targets of all stores. They are kept until the stores, the rule lists or the weights change, or more
/// than 1 % of the data changes or gets another list.
#[derive(Debug, Default)]
pub(crate) struct Targets {
    basis: Basis,
    /// Ordered by store ID.
    goals: Vec<Goal>,
    /// See [`Targets::leader_pool`].
    leader_pools: StoreMap<usize>,
}

/// What the targets were computed from.
#[derive(Debug, Default)]
struct Basis {
    rules: Arc<ResolvedRules>,
    /// Ordered by store ID.
    stores: Vec<Participant>,
    /// Replicas that share a location move apart (`enable-location-replacement`).
    spreads_replicas: bool,
    /// At most this many Regions have got another rule list since the targets were computed.
    reassigned: u64,
    regions: u64,
    kib: u64,
}

/// A store, as far as the targets depend on it.
#[derive(Clone, Copy, Debug)]
struct Participant {
    id: StoreId,
    slot: StoreSlot,
    /// False when the store gets no part of the data, because it is being removed or is set aside for hot
    /// Regions.
    stays: bool,
    region_weight: Weight,
    leader_weight: Weight,
    /// The amount of data that its disk has room for.
    disk_kib: u64,
}

/// The target of one store.
#[derive(Clone, Copy, Debug)]
struct Goal {
    store: StoreId,
    /// The same number for all stores that exchange replicas, directly or over others.
    pool: usize,
    kib: f64,
    most_kib: f64,
    /// Number of Regions that the store should lead.
    leaders: u64,
    /// The same number for all stores that exchange leaders. None if the rules want no leaders on the store.
    leading_pool: Option<usize>,
}

/// Stores that exchange replicas.
#[derive(Default)]
struct Pool {
    /// Size of their data after all running operators are done. Includes stores that are being removed,
    /// because their data will move to the others.
    held_kib: u64,
    goals: Vec<Goal>,
}

impl Targets {
    /// Computes the targets again if the cluster has changed enough.
    pub fn refresh(&mut self, cluster: &Cluster, now: Time) {
        self.basis.follow_rules(cluster);
        let basis = Basis::of(cluster, now);
        if !basis.is_like(&self.basis, |store| self.goal(store).map_or(0, |goal| goal.kib as u64)) {
            self.goals = goals(cluster, &basis);
            self.leader_pools = leader_pools(&basis);
            self.basis = basis;
        }
    }

    /// The target sizes in KiB of the stores that take part in the balance now. Each list has the stores that
    /// exchange replicas, ordered by ID.
    ///
    /// These are the stores that are Up, connected and not busy, without `excluded`. The others keep what
    /// they hold. So the targets are scaled to the data that is there to be shared.
    pub fn by_pool(
        &self,
        cluster: &Cluster,
        excluded: &BTreeSet<StoreId>,
        now: Time,
    ) -> Vec<Vec<(StoreId, u64)>> {
        let mut pools: BTreeMap<usize, Pool> = BTreeMap::new();
        for goal in &self.goals {
            let Some(store) = cluster.stores.get(goal.store).filter(|store| !is_set_aside(store)) else {
                continue;
            };
            let serves = store.check_serves(now, &cluster.config).is_ok() && !excluded.contains(&goal.store);
            let pool = pools.entry(goal.pool).or_default();
            if serves || store.state() != StoreState::Up {
                pool.held_kib += cluster.virtual_weight_kib(goal.store);
            }
            if serves {
                pool.goals.push(*goal);
            }
        }
        pools.values().map(Pool::targets_kib).collect()
    }

    /// The target size of a store in KiB. None when the store takes no part in the balance now.
    pub fn kib(&self, cluster: &Cluster, store: StoreId, now: Time) -> Option<u64> {
        let mut all = self.by_pool(cluster, &BTreeSet::new(), now).into_iter().flatten();
        all.find(|(id, _)| *id == store).map(|(_, kib)| kib)
    }

    /// Number of Regions that the store should lead. None when the rules do not limit the leaders, so that
    /// they are even by weight.
    pub fn leaders(&self, store: StoreId) -> Option<u64> {
        self.leader_share(store).filter(|_| self.basis.rules.limit_leaders())
    }

    /// Like [`Targets::leaders`], whether or not the rules limit the leaders.
    pub fn leader_share(&self, store: StoreId) -> Option<u64> {
        self.goal(store).map(|goal| goal.leaders)
    }

    /// True when one store is above its target size, and the other clearly below its own.
    pub fn needs_move(&self, cluster: &Cluster, from: StoreId, to: StoreId) -> bool {
        self.goal(from).is_some_and(|goal| cluster.virtual_weight_kib(from) > goal.kib as u64)
            && self.goal(to).is_some_and(|goal| cluster.virtual_weight_kib(to) < below_band(goal.kib as u64))
    }

    /// True when the store is so far below its target size that it gives no more replicas away for its load.
    pub fn is_underfilled(&self, cluster: &Cluster, store: StoreId) -> bool {
        self.goal(store)
            .is_some_and(|goal| (cluster.virtual_weight_kib(store) as f64) < goal.kib * UNDERFILLED_RATIO)
    }

    /// True when the store is so far above its target size that its size counts more than its load.
    /// `region_kib` is the size of the Region in question, because a small store cannot be balanced more
    /// finely.
    pub fn is_overfilled(&self, cluster: &Cluster, store: StoreId, region_kib: u64) -> bool {
        let is_above = |goal: &Goal| {
            let most = goal.kib * OVERFILLED_RATIO + region_kib as f64 * OVERFILLED_REGIONS;
            cluster.virtual_weight_kib(store) as f64 > most
        };
        let known = cluster.stores.get(store).filter(|store| !is_set_aside(store));
        let is_full =
            |known| cluster.lasting_cap_kib(known).is_some_and(|cap| cluster.virtual_weight_kib(store) > cap);
        known.is_some_and(|known| self.goal(store).is_some_and(is_above) || is_full(known))
    }

    /// The stores that share load, with their capacities. Load that follows the leaders is shared by the
    /// leader weights, and all other load like the data, so that the balance of load agrees with those of
    /// leaders and sizes.
    pub fn capacities(&self, cluster: &Cluster, now: Time) -> Vec<(StoreId, Capacity)> {
        let includes_tiflash = cluster.config.scheduler_settings.hot_balance.includes_tiflash;
        let mut of_pools: BTreeMap<usize, f64> = BTreeMap::new();
        let capacity = |goal: &Goal| {
            let store = cluster.stores.get(goal.store)?;
            store.check_connected(now, &cluster.config).ok()?;
            if !includes_tiflash && store.meta.labels.iter().any(|it| is_tiflash_label(&it.key, &it.value)) {
                return None;
            }
            // A store for hot Regions has no target size, and counts like the largest of its pool.
            let largest =
                || self.goals.iter().filter(|it| it.pool == goal.pool).map(|it| it.kib).fold(0.0, f64::max);
            let kib = if is_set_aside(store) {
                *of_pools.entry(goal.pool).or_insert_with(largest)
            } else {
                goal.kib
            };
            let storing = (Peers::Holding(goal.pool), kib);
            let leading = |pool| {
                let weight = store.weights.leader.as_f64();
                check_has_leaders(cluster, store).ok().map(|()| (Peers::Leading(pool), weight))
            };
            Some((
                goal.store,
                Capacity { serving: goal.leading_pool.map_or(Some(storing), leading), storing },
            ))
        };
        self.goals.iter().filter_map(capacity).collect()
    }

    /// The stores over which tables are spread now, each with its pool and its weight.
    pub(super) fn table_weights(
        &self,
        cluster: &Cluster,
        counted: Counted,
        now: Time,
    ) -> Vec<(StoreId, usize, f64)> {
        let weight = |goal: &Goal| {
            let store = cluster.stores.get(goal.store).filter(|store| !is_set_aside(store))?;
            match counted {
                Counted::Replicas => {
                    store
                        .check_serves(now, &cluster.config)
                        .and_then(|()| cluster.slow.check(goal.store))
                        .ok()?;
                    Some((goal.store, goal.pool, goal.kib))
                }
                Counted::Leaders => {
                    may_lead(cluster, store, now).ok()?;
                    Some((goal.store, goal.leading_pool?, store.weights.leader.as_f64()))
                }
            }
        };
        self.goals.iter().filter_map(weight).collect()
    }

    /// Why a store that serves has no target. None if it has one, or if the rules that allow it have no
    /// Regions.
    pub fn exclusion(&self, cluster: &Cluster, store: &Store) -> Option<Refusal> {
        let (id, slot) = (store.meta.id, cluster.index.slot_of(store.meta.id)?);
        let lacked = |rule: &ResolvedRule| {
            let lacks = rule.allows(slot) && rule.spreads && rule.location(slot).widest().is_empty();
            lacks.then(|| Refusal::LacksLabel { store: id, label: rule.label(0) })
        };
        let allowed = store.check_general_use().and_then(|()| cluster.check_rules(store, &TargetRole::ALL));
        let mut rules = cluster.rules.in_use().iter().flat_map(|list| &list.rules);
        allowed.err().or_else(|| rules.find_map(lacked).filter(|_| self.goal(id).is_none()))
    }

    fn goal(&self, store: StoreId) -> Option<&Goal> {
        Some(&self.goals[self.goals.binary_search_by_key(&store, |goal| goal.store).ok()?])
    }

    /// The same number for all stores between which the rules let leaderships move, directly or over other
    /// stores. None for a store that has no target yet.
    pub fn leader_pool(&self, store: StoreId) -> Option<usize> {
        self.leader_pools.get(store).copied()
    }
}

impl Pool {
    fn targets_kib(&self) -> Vec<(StoreId, u64)> {
        let wanted: f64 = self.goals.iter().map(|goal| goal.kib).sum();
        let target = |goal: &Goal| {
            let scaled = if wanted > 0.0 { goal.kib * self.held_kib as f64 / wanted } else { 0.0 };
            (goal.store, scaled.min(goal.most_kib).round() as u64)
        };
        self.goals.iter().map(target).collect()
    }
}

impl Basis {
    fn of(cluster: &Cluster, now: Time) -> Basis {
        let config = &cluster.config;
        let participants = cluster.stores.iter().filter_map(|store| {
            let id = store.meta.id;
            let stays = store.state() == StoreState::Up;
            // The data of a store that is down is replaced elsewhere. A new planner follows the record here.
            // Otherwise, it would move replicas until the store counts as down again, and then move them
            // back.
            let is_down = matches!(
                store.health(now, config),
                StoreHealth::Down | StoreHealth::DownOnRecord | StoreHealth::Awaited(OnRecord::Down)
            );
            if stays && (is_down || is_set_aside(store) && !store.is_for_hot_regions()) {
                return None;
            }
            let has_leaders = check_has_leaders(cluster, store).is_ok();
            Some(Participant {
                id,
                slot: cluster.index.slot_of(id)?,
                stays: stays && !is_set_aside(store),
                region_weight: store.weights.region,
                leader_weight: if has_leaders { store.weights.leader } else { Weight(0) },
                disk_kib: disk_kib(cluster, store),
            })
        });
        Basis {
            rules: Arc::clone(&cluster.rules),
            stores: participants.collect(),
            spreads_replicas: config.enable_location_replacement,
            reassigned: 0,
            regions: cluster.index.len() as u64,
            kib: cluster.index.total_weight_kib(),
        }
    }

    /// Takes over the cluster's rules if they differ for few Regions. Computing the targets reads all
    /// Regions, which is too much for each new table.
    fn follow_rules(&mut self, cluster: &Cluster) {
        if Arc::ptr_eq(&self.rules, &cluster.rules) {
            return;
        }
        let Some(ranges) = cluster.rules.reassigned_since(&self.rules) else { return };
        let limit = usize::try_from(self.regions / 100).unwrap_or(usize::MAX);
        self.reassigned += cluster.index.count_up_to(ranges, limit) as u64;
        if is_close(self.regions + self.reassigned, self.regions) {
            self.rules = Arc::clone(&cluster.rules);
        }
    }

    /// True when the targets of the other basis, which `target_kib` returns, still apply.
    fn is_like(&self, other: &Basis, target_kib: impl Fn(StoreId) -> u64) -> bool {
        // The room on a nearly full disk changes all the time. 1 % of what a store holds is too little to
        // matter.
        let crumb_kib = other.kib / 100 / other.stores.len().max(1) as u64;
        Arc::ptr_eq(&self.rules, &other.rules)
            && self.spreads_replicas == other.spreads_replicas
            && is_close(self.regions, other.regions)
            && is_close(self.kib, other.kib)
            && self.stores.len() == other.stores.len()
            && self
                .stores
                .iter()
                .zip(&other.stores)
                .all(|(one, other)| one.is_like(other, crumb_kib, target_kib(one.id)))
    }
}

impl Participant {
    fn is_like(&self, other: &Participant, crumb_kib: u64, target_kib: u64) -> bool {
        let key = |p: &Participant| (p.id, p.stays, p.region_weight, p.leader_weight);
        let is_same_room = self.disk_kib.abs_diff(other.disk_kib) <= crumb_kib;
        // Compactions change the room on every disk. That only matters where the room is about to limit the
        // target.
        let is_ample = below_band(self.disk_kib.min(other.disk_kib)) > target_kib;
        key(self) == key(other) && (is_ample || is_same_room || is_close(self.disk_kib, other.disk_kib))
    }
}

/// The most data that a store should hold. It gets more only if its last report has room, but keeps what it
/// has unless the lack of room has lasted.
fn disk_kib(cluster: &Cluster, store: &Store) -> u64 {
    // The balance tolerates a store above its target within the band. The disk must not be too full even then.
    let [present, lasting] = [cluster.disk_cap_kib(store), cluster.lasting_cap_kib(store)]
        .map(|cap| cap.map_or(u64::MAX, below_band));
    cluster.virtual_weight_kib(store.meta.id).clamp(present, lasting)
}

/// True for a store in service that the label `specialUse` keeps out of the balance of sizes.
fn is_set_aside(store: &Store) -> bool {
    store.state() == StoreState::Up && store.check_general_use().is_err()
}

/// True when the values differ by at most 1 %.
fn is_close(one: u64, other: u64) -> bool {
    one.abs_diff(other) <= other / 100
}

/// The target for which the upper end of the band is `kib`.
fn below_band(kib: u64) -> u64 {
    kib / (1000 + ENTER_PER_MILLE.unsigned_abs()) * 1000
}

fn goals(cluster: &Cluster, basis: &Basis) -> Vec<Goal> {
    let stores = &basis.stores;
    let mut lists = contents(cluster);
    lists.sort_by_key(|(_, content)| Reverse(content.kib));
    lists.truncate(LISTS_MAX);
    let mut pools: Vec<usize> = (0..stores.len()).collect();
    let mut leading_pools = pools.clone();
    let (mut is_allowed, mut leads) = (vec![false; stores.len()], vec![false; stores.len()]);
    let (mut sizes, mut leaders) = (Vec::new(), Vec::new());
    for (list, content) in lists.iter().filter(|(_, content)| content.regions > 0) {
        for rule in &list.rules {
            let mut domains = domains_of(list, rule, basis);
            let is_taking = |domain: &Vec<usize>| domain.iter().any(|at| stores[*at].stays);
            let taking = domains.iter().filter(|domain| is_taking(domain)).count();
            domains.iter().flatten().for_each(|at| is_allowed[*at] = true);
            // Voters that share a domain only move apart for the sizes, unless their rule spreads them.
            let held =
                |domain: &Vec<usize>| domain.iter().map(|at| content.voters_kib(stores[*at].slot)).sum();
            let held: Vec<(u64, bool)> = domains.iter().map(|it| (held(it), is_taking(it))).collect();
            let is_crowded = rule.has_locations() && !rule.spreads && is_crowded(&held, content.kib);
            if rule.count < taking || is_crowded {
                join(&mut pools, &domains.concat());
            } else {
                // Each domain has a replica of each Region. So no replica may move to another domain.
                domains.iter().for_each(|domain| join(&mut pools, domain));
            }
            domains.iter_mut().for_each(|domain| domain.retain(|at| stores[*at].stays));
            domains.retain(|domain| !domain.is_empty());
            let witnesses_kib = content.regions * ListRole::Witness.weight_kib(0);
            let kib = if rule.is_witness { witnesses_kib } else { content.kib };
            let demand = size_demand(rule, kib as f64, domains);
            let most = held.iter().map(|(kib, _)| *kib as f64).fold(demand.per_domain.1, f64::max);
            let per_domain = if is_crowded { (0.0, most) } else { demand.per_domain };
            sizes.push(Demand { per_domain, ..demand });
        }
        let mut leading: Vec<usize> =
            (0..stores.len()).filter(|at| list.lets_lead(stores[*at].slot)).collect();
        leading.iter().for_each(|at| leads[*at] = true);
        join(&mut leading_pools, &leading);
        leading.retain(|at| stores[*at].stays);
        let regions = content.regions as f64;
        let (most_per_store, per_domain) = (regions, (0.0, regions));
        leaders.push(Demand { amount: regions, most_per_store, per_domain, domains: vec![leading] });
    }
    let of_size = |p: &Participant| Recipient { weight: p.region_weight.as_f64(), most: p.disk_kib as f64 };
    let of_leaders = |p: &Participant| Recipient { weight: p.leader_weight.as_f64(), most: f64::INFINITY };
    let sizes = share_out_by_reach(stores.iter().map(of_size).collect(), sizes);
    let leaders = share_out_by_reach(stores.iter().map(of_leaders).collect(), leaders);
    let goal = |(at, store): (usize, &Participant)| Goal {
        store: store.id,
        pool: root(&pools, at),
        kib: sizes[at],
        most_kib: store.disk_kib.min(basis.kib) as f64,
        leaders: leaders[at].round() as u64,
        leading_pool: leads[at].then(|| root(&leading_pools, at)),
    };
    stores.iter().enumerate().filter(|(at, _)| is_allowed[*at]).map(goal).collect()
}

/// True if the voters of Regions with this size could be spread more evenly. Each domain has the size of its
/// voters, and whether it takes replicas.
fn is_crowded(domains: &[(u64, bool)], kib: u64) -> bool {
    let voters = (domains.iter().map(|(held, _)| held).sum::<u64>() + kib / 2) / kib.max(1);
    let taking = domains.iter().filter(|(_, takes)| *takes).count().max(1) as u64;
    let (least, most) = (voters / taking * kib, voters.div_ceil(taking) * kib);
    domains.iter().any(|&(held, takes)| !is_close(held, held.clamp(if takes { least } else { 0 }, most)))
}

/// Joins the stores that can hold voters of the same Regions. Returns the pool of each store.
fn leader_pools(basis: &Basis) -> StoreMap<usize> {
    let stores = &basis.stores;
    let mut pools: Vec<usize> = (0..stores.len()).collect();
    for list in basis.rules.in_use() {
        let holds_voters =
            |at: &usize| list.rules.iter().any(|rule| rule.votes() && rule.allows(stores[*at].slot));
        join(&mut pools, &(0..stores.len()).filter(holds_voters).collect::<Vec<_>>());
    }
    stores.iter().enumerate().map(|(at, store)| (store.id, root(&pools, at))).collect()
}

/// Distributes the demands, those with the fewest stores first.
fn share_out_by_reach(recipients: Vec<Recipient>, mut demands: Vec<Demand>) -> Vec<f64> {
    demands.sort_by_key(|demand| demand.domains.iter().map(Vec::len).sum::<usize>());
    share_out(&recipients, &demands)
}

/// The stores that the rule allows, by the widest location label that separates them. Each store is an index
/// in `basis.stores`.
///
/// A store that lacks the label counts as near to all others. If these have enough locations for all
/// replicas, its replicas move there, so it is left out. Otherwise, nothing separates the stores.
fn domains_of(list: &ResolvedList, rule: &ResolvedRule, basis: &Basis) -> Vec<Vec<usize>> {
    let (stores, replicas) = (&basis.stores, compared_replicas(list, rule));
    let allowed: Vec<usize> = (0..stores.len()).filter(|at| rule.allows(stores[*at].slot)).collect();
    let is_known = |location: &[String]| location.iter().all(|value| !value.is_empty());
    let by_labels = |labels: usize| -> Vec<Vec<usize>> {
        let mut domains: BTreeMap<&[String], Vec<usize>> = BTreeMap::new();
        for at in &allowed {
            domains.entry(rule.location(stores[*at].slot).prefix(labels)).or_default().push(*at);
        }
        // Stores without the widest label can still be apart by a narrower one.
        if labels == 1 && replicas > 1 && rule.spreads && basis.spreads_replicas {
            let stays = |domain: &[usize]| domain.iter().any(|at| stores[*at].stays);
            let known =
                domains.iter().filter(|(location, domain)| is_known(location) && stays(domain)).count();
            if known >= replicas {
                domains.retain(|location, _| is_known(location));
            }
        }
        let all_known = domains.keys().all(|location| is_known(location));
        if all_known { domains.into_values().collect() } else { Vec::new() }
    };
    let separated = (1..=rule.label_count()).map(by_labels).find(|domains| domains.len() > 1);
    separated.unwrap_or_else(|| vec![allowed])
}

/// Number of replicas of each Region that should be in different locations, including those of this rule. The
/// locations of TiKV and TiFlash are not compared with each other.
fn compared_replicas(list: &ResolvedList, rule: &ResolvedRule) -> usize {
    let is_compared = |other: &&ResolvedRule| {
        // The stores of a rule are usually all reserved in the same way, so one store of each rule is enough.
        let stores = rule.stores().next().zip(other.stores().next());
        rule.is_apart_from(other) && stores.is_some_and(|(one, other)| rule.compares(one, other))
    };
    list.rules.iter().filter(is_compared).fold(0, |sum: usize, other| sum.saturating_add(other.count))
}

/// The replicas of all Regions with this rule, which have this size. `domains` are the stores that can take
/// them.
fn size_demand(rule: &ResolvedRule, kib: f64, domains: Vec<Vec<usize>>) -> Demand {
    let count = domains.len().max(1);
    let (least, most) = (rule.count / count, rule.count.div_ceil(count));
    Demand {
        amount: rule.count as f64 * kib,
        most_per_store: kib,
        per_domain: (least as f64 * kib, most as f64 * kib),
        domains,
    }
}

/// Joins the pools of these stores. Each store refers to another one of its pool with a lower index, and the
/// first one to itself.
fn join(pools: &mut [usize], stores: &[usize]) {
    for pair in stores.windows(2) {
        let (one, other) = (root(pools, pair[0]), root(pools, pair[1]));
        pools[one.max(other)] = one.min(other);
    }
}

/// The first store of the pool.
fn root(pools: &[usize], mut store: usize) -> usize {
    while pools[store] != store {
        store = pools[store];
    }
    store
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_cluster;
    use crate::config::Config;
    use crate::index::report;
    use crate::model::{RegionReport, StoreLabel, StoreMeta};
    use crate::rules::{LabelConstraint, PlacementRule, PlacementRules, RuleGroup};

    /// Regions of 10 MiB, all on these stores.
    fn regions(count: u64, on: &[u64]) -> Vec<RegionReport> {
        let key = |n: u64| if n == 0 || n == count { String::new() } else { n.to_string() };
        (0..count).map(|n| report(n + 1, &key(n), &key(n + 1), (5, 5), on)).collect()
    }

    fn label(cluster: &mut Cluster, stores: &[u64], key: &str, value: &str) {
        for id in stores.iter().copied().map(StoreId) {
            let labels = vec![StoreLabel { key: key.to_owned(), value: value.to_owned() }];
            cluster.stores.put(StoreMeta { id, labels, ..StoreMeta::default() }, Time(0));
        }
    }

    /// Rules that replace the default one where they apply.
    fn set_rules(cluster: &mut Cluster, rules: &[PlacementRule]) {
        let default = PlacementRule::new("pd", "default", TargetRole::Voter, 1);
        let group = RuleGroup { id: "table".to_owned(), index: 1, is_override: true };
        let rules = PlacementRules::new([&[default][..], rules].concat(), vec![group]).unwrap();
        cluster.resolve_rules(Arc::new(rules));
    }

    fn rule(id: &str, role: TargetRole, label: (&str, &str)) -> PlacementRule {
        let label_constraints = vec![LabelConstraint::is(label.0, label.1)];
        PlacementRule { label_constraints, ..PlacementRule::new("table", id, role, 1) }
    }

    fn targets(cluster: &Cluster) -> Targets {
        let mut targets = Targets::default();
        targets.refresh(cluster, Time(0));
        targets
    }

    /// The targets of each pool in MiB.
    fn mib(cluster: &Cluster) -> Vec<Vec<(u64, u64)>> {
        let in_mib = |pool: Vec<(StoreId, u64)>| pool.iter().map(|(id, kib)| (id.0, kib >> 10)).collect();
        targets(cluster).by_pool(cluster, &BTreeSet::new(), Time(0)).into_iter().map(in_mib).collect()
    }

    #[test]
    fn the_targets_stay_until_a_hundredth_of_the_regions_have_other_rules() {
        let key = |n: u64| if n == 0 || n == 50_000 { String::new() } else { format!("{n:05}") };
        let all: Vec<_> = (0..50_000).map(|n| report(n + 1, &key(n), &key(n + 1), (5, 5), &[1])).collect();
        let mut cluster = test_cluster(&[1, 2], &all);
        label(&mut cluster, &[2], "disk", "ssd");
        let mut targets = Targets::default();
        let mut on_ssd_until = |end: u64| {
            let range =
                PlacementRule { end_key: key(end).into(), ..rule("a", TargetRole::Voter, ("disk", "ssd")) };
            set_rules(&mut cluster, &[range]);
            targets.refresh(&cluster, Time(0));
            targets.goals[1].kib as u64 / (10 << 10)
        };
        let first = on_ssd_until(30_000);
        assert_eq!([first, on_ssd_until(30_001), on_ssd_until(31_000)], [30_000, 30_000, 31_000]);
    }

    #[test]
    fn a_rule_for_some_stores_raises_only_their_targets() {
        let mut cluster = test_cluster(&[1, 2, 3, 4], &regions(8, &[1]));
        assert_eq!(mib(&cluster), [[(1, 20), (2, 20), (3, 20), (4, 20)]]);
        label(&mut cluster, &[1, 2], "disk", "ssd");
        let ssd = rule("ssd", TargetRole::Voter, ("disk", "ssd"));
        set_rules(&mut cluster, &[PlacementRule { end_key: "6".into(), ..ssd }]);
        assert_eq!(mib(&cluster), [[(1, 30), (2, 30), (3, 10), (4, 10)]]);
    }

    #[test]
    fn stores_that_exchange_nothing_have_targets_of_their_own() {
        let mut cluster = test_cluster(&[1, 2, 3, 4, 5], &regions(4, &[1, 3]));
        label(&mut cluster, &[1, 2], "dc", "near");
        label(&mut cluster, &[3, 4, 5], "dc", "far");
        let near = rule("near", TargetRole::Voter, ("dc", "near"));
        set_rules(&mut cluster, &[near, rule("far", TargetRole::Follower, ("dc", "far"))]);
        assert_eq!(mib(&cluster), [vec![(1, 20), (2, 20)], vec![(3, 13), (4, 13), (5, 13)]]);
        let targets = targets(&cluster);
        let leaders: Vec<_> = (1..=6).map(|store| targets.leaders(StoreId(store))).collect();
        assert_eq!(leaders, [Some(2), Some(2), Some(0), Some(0), Some(0), None]);
    }

    #[test]
    fn a_zone_keeps_its_replicas_if_each_zone_has_one() {
        let mut cluster = test_cluster(&[1, 2, 3, 4], &regions(4, &[1, 2, 4]));
        for (stores, zone) in [(vec![1], "z1"), (vec![2, 3], "z2"), (vec![4], "z3")] {
            label(&mut cluster, &stores, "zone", zone);
        }
        cluster.configure(Config { location_labels: vec!["zone".to_owned()], ..Config::default() });
        assert_eq!(mib(&cluster), [vec![(1, 40)], vec![(2, 20), (3, 20)], vec![(4, 40)]]);
        // Store 1 has no zone any more, so others can exchange replicas over it.
        label(&mut cluster, &[1], "host", "h1");
        cluster.resolve_rules(Arc::default());
        assert_eq!(mib(&cluster), [[(1, 30), (2, 30), (3, 30), (4, 30)]]);
    }

    #[test]
    fn a_store_without_a_location_has_no_target_if_the_others_have_enough() {
        let mut cluster = test_cluster(&[1, 2, 3, 4], &regions(4, &[1, 2, 3]));
        for store in 1..=3 {
            label(&mut cluster, &[store], "host", &format!("h{store}"));
        }
        let config = Config { location_labels: vec!["host".to_owned()], ..Config::default() };
        cluster.configure(config.clone());
        assert_eq!(mib(&cluster), [[(1, 40)], [(2, 40)], [(3, 40)]]);
        // Its replicas stay, so the balance must be able to relieve its disk.
        cluster.configure(Config { enable_location_replacement: false, ..config.clone() });
        assert_eq!(mib(&cluster), [[(1, 30), (2, 30), (3, 30), (4, 30)]]);
        cluster.configure(Config { max_replicas: 4, ..config });
        assert_eq!(mib(&cluster), [[(1, 30), (2, 30), (3, 30), (4, 30)]]);
    }

    /// Each Region has one replica on TiFlash, so nothing moves it off the store without a location.
    #[test]
    fn a_tiflash_store_without_a_location_has_a_target() {
        let mut cluster = test_cluster(&[1, 2, 3, 4], &regions(6, &[1, 2]));
        for (id, labels) in [
            (2, vec![("engine", "tiflash"), ("host", "h2")]),
            (3, vec![("engine", "tiflash"), ("host", "h3")]),
            (4, vec![("engine", "tiflash")]),
        ] {
            let label =
                |(key, value): (&str, &str)| StoreLabel { key: key.to_owned(), value: value.to_owned() };
            let labels = labels.into_iter().map(label).collect();
            cluster.stores.put(StoreMeta { id: StoreId(id), labels, ..StoreMeta::default() }, Time(0));
        }
        let by_host =
            |rule: PlacementRule| PlacementRule { location_labels: vec!["host".to_owned()], ..rule };
        let voter = PlacementRule::new("table", "voter", TargetRole::Voter, 1);
        let learner = rule("learner", TargetRole::Learner, ("engine", "tiflash"));
        set_rules(&mut cluster, &[by_host(voter), by_host(learner)]);
        assert_eq!(mib(&cluster), [vec![(1, 60)], vec![(2, 20), (3, 20), (4, 20)]]);
    }

    #[test]
    fn a_store_that_cannot_exchange_replicas_keeps_what_it_holds() {
        let mut cluster = test_cluster(&[1, 2, 3], &regions(6, &[1]));
        cluster.stores.get_mut(StoreId(3)).unwrap().stats.is_busy = true;
        assert_eq!(mib(&cluster), [[(1, 30), (2, 30)]]);
        assert_eq!(targets(&cluster).kib(&cluster, StoreId(3), Time(0)), None);
    }

    #[test]
    fn the_targets_stay_while_little_changes() {
        let cluster = test_cluster(&[1, 2, 3], &regions(6, &[1]));
        let basis = |kib| Basis { kib, ..Basis::of(&cluster, Time(0)) };
        assert!(
            basis(10_000).is_like(&basis(10_100), |_| 0) && !basis(10_000).is_like(&basis(10_200), |_| 0)
        );
        let mut other = basis(10_000);
        other.stores[0].region_weight = Weight(2_000);
        assert!(!other.is_like(&basis(10_000), |_| 0));
        let with_room = |disk_kib| {
            let mut basis = basis(10_000);
            basis.stores[0].disk_kib = disk_kib;
            basis
        };
        let stays = |target_kib| with_room(9_000).is_like(&with_room(8_000), |_| target_kib);
        assert!(stays(3_000) && !stays(8_000), "the room on a disk only counts near the target");
    }
}
