//! The locations that can take a replica, and the replicas that could be farther apart there.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Cluster, Store, choose_next_leader};
use crate::index::StoreSlot;
use crate::model::{Peer, RegionView, StoreId, Time};
use crate::placement::{PeerFit, Place, RegionFit, Zones};
use crate::refusal::Refusal;
use crate::rules::{ListNo, Location, ResolvedList, ResolvedRule};

/// The locations of stores that can take replicas, for the rules that were asked for.
#[derive(Debug)]
pub(crate) struct FreeLocations {
    now: Time,
    of_rules: BTreeMap<(ListNo, usize), ByLabels>,
}

/// Locations by the number of labels: the first set has only the widest one.
type ByLabels = Vec<BTreeSet<Location>>;

/// A replica in a place of a rule.
struct Placed<'a> {
    peer: Peer,
    store: StoreSlot,
    nth: usize,
    rule: &'a ResolvedRule,
}

/// The zones of all stores for each rule list. They are left out where several rules place the voters,
/// because each rule has its own stores.
pub(super) fn zones(cluster: &Cluster, now: Time) -> Vec<Zones> {
    let of_list = |list: &ResolvedList| {
        let Some(rule) = list.plain_rule().filter(|rule| rule.has_locations()) else {
            return Zones::default();
        };
        let zone = |(slot, id): (u16, _)| {
            let slot = StoreSlot(slot);
            let is_free =
                cluster.stores.get(id).is_some_and(|store| is_free(cluster, rule, slot, store, now));
            (rule.location(slot).widest(), is_free)
        };
        Zones::new(&(0..).zip(cluster.index.store_ids().iter().copied()).map(zone).collect::<Vec<_>>())
    };
    cluster.rules.all().iter().map(of_list).collect()
}

/// True if the store can take replicas of the rule.
fn is_free(cluster: &Cluster, rule: &ResolvedRule, slot: StoreSlot, store: &Store, now: Time) -> bool {
    rule.allows(slot)
        && store.check_connected(now, &cluster.config).is_ok()
        && store.check_space(&cluster.config).is_ok()
        && cluster.slow.check(store.meta.id).is_ok()
}

impl FreeLocations {
    pub fn new(now: Time) -> FreeLocations {
        FreeLocations { now, of_rules: BTreeMap::new() }
    }

    /// A replica that shares a location with another one, although its rule allows a less crowded location
    /// that is free. Also returns the index of the rule, and how the replica shares its location.
    pub fn crowded_peer(&mut self, cluster: &Cluster, region: &RegionView) -> Option<(Peer, usize, Refusal)> {
        let no = cluster.rules.list_no(&region.meta.start_key);
        let list = cluster.rules.list(no);
        if !list.rules.iter().any(ResolvedRule::has_locations) {
            return None;
        }
        let now = self.now;
        let fit = cluster.fit(region, &[], now);
        let placed = placed(cluster, list, &fit);
        let crowded = placed.iter().filter_map(|one| {
            let rule = one.rule;
            let others = || {
                let others = cluster.neighbours(&fit, list, rule);
                others.filter(|other| *other != one.store && rule.compares(one.store, *other))
            };
            let nearest = others().max_by_key(|other| rule.shared(one.store, *other))?;
            let shared = rule.shared(one.store, nearest);
            let crowding =
                |location: &Location| location.crowding(others().map(|other| rule.location(other)));
            let present = crowding(rule.location(one.store));
            // Locations that differ only in narrower labels are equally crowded.
            let free = self.of_rule(cluster, (no, one.nth), rule).get(shared.checked_sub(1)?)?;
            let is_crowded = free.iter().any(|free| crowding(free) < present);
            let other = cluster.index.store_id(nearest);
            let refusal =
                Refusal::SharesLocation { store: one.peer.store, other, label: rule.label(shared - 1) };
            is_crowded.then_some((present, one.peer, one.nth, refusal))
        });
        let load = |store: StoreId| {
            let known = cluster.stores.get(store);
            known.map_or(0, |known| known.weights.region.scale(cluster.virtual_weight_kib(store)))
        };
        // Among equally crowded replicas, the one on the fullest store moves. Otherwise, the balance would
        // have to even out the stores afterwards. A leader moves last if no other replica may lead, because
        // its move could wait for ever.
        let order = |(crowding, peer, nth, _): &(u64, Peer, usize, Refusal)| {
            let is_stuck = choose_next_leader(cluster, region, peer.id, now).is_err();
            let is_leader = peer.id == region.leader.id;
            (
                !list.rules[*nth].spreads,
                is_stuck,
                Reverse(*crowding),
                Reverse(load(peer.store)),
                is_leader,
                peer.id,
            )
        };
        crowded.min_by_key(order).map(|(_, peer, nth, refusal)| (peer, nth, refusal))
    }

    fn of_rule(&mut self, cluster: &Cluster, key: (ListNo, usize), rule: &ResolvedRule) -> &ByLabels {
        let now = self.now;
        self.of_rules.entry(key).or_insert_with(|| {
            let slot = |store: &Store| cluster.index.slot_of(store.meta.id);
            let stores = cluster.stores.iter().filter_map(|store| Some((slot(store)?, store)));
            let free = stores.filter(|(slot, store)| is_free(cluster, rule, *slot, store, now));
            let free: Vec<StoreSlot> = free.map(|(slot, _)| slot).collect();
            let with_labels = |count| free.iter().map(|store| rule.location(*store).first(count)).collect();
            (1..=rule.label_count()).map(with_labels).collect()
        })
    }
}

/// The replicas that could move, with their rules.
fn placed<'a>(cluster: &Cluster, list: &'a ResolvedList, fit: &RegionFit) -> Vec<Placed<'a>> {
    let with_rule = |p: &PeerFit| {
        let nth = if list.is_configured { 0 } else { p.rule.filter(|_| p.place == Place::Kept)? };
        let (store, rule) = (cluster.index.slot_of(p.peer.store)?, list.rules.get(nth)?);
        Some(Placed { peer: p.peer, store, nth, rule })
    };
    fit.peers().iter().filter_map(with_rule).filter(|one| one.rule.allows(one.store)).collect()
}
