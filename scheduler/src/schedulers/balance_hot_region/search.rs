//! Finds the changes that could take load off a busy store, or bring load to an idle one. Hot Regions are all
//! looked at, and of the others a sample, so many lukewarm Regions count as much as a few hot ones.

use super::change::{HotAction, HotChange};
use crate::cluster::{Cluster, LoadMove, Share};
use crate::heat::{Footprint, WorkKind};
use crate::index::{ListRole, Slot, flag};
use crate::model::StoreId;

/// The busiest Regions of a store that are considered in each role.
const REGIONS_MAX: usize = 64;
/// The stores with which a store may exchange replicas: the idlest for a busy one, and the busiest for an
/// idle one.
const TAKERS_MAX: usize = 8;
const GIVERS_MAX: usize = 4;
/// A Region is split only for a load that has lasted this many seconds.
const SPLIT_AFTER_S: f64 = 20.0;

/// For each [`WorkKind`] in which a store is uneven, whether it is busy rather than idle.
pub(super) type Sides = [Option<bool>; 3];

/// A change, and the load that it would move.
#[derive(Debug)]
pub(super) struct Choice {
    pub change: HotChange,
    pub load: LoadMove,
}

/// The choices for a store. Each Region that is looked at is taken off the budget.
pub(super) fn choices(cluster: &Cluster, store: StoreId, sides: &Sides, budget: &mut usize) -> Vec<Choice> {
    let mut choices = Vec::new();
    for (kind, side) in WorkKind::ALL.into_iter().zip(sides) {
        let Some(is_busy) = *side else { continue };
        *budget = budget.saturating_sub(cluster.shares.iter().count());
        let partners = partners(cluster, store, kind, is_busy);
        let mut search = Search { cluster, kind, budget, choices: &mut choices };
        if is_busy {
            search.give(store, &partners, true);
        } else {
            for (slot, footprint) in search.busiest(store, ListRole::Follower, Footprint::leader) {
                search.add(slot, HotAction::TransferLeader, cluster.transfer_of(&footprint, store));
            }
            partners.into_iter().for_each(|giver| search.give(giver, &[store], false));
        }
    }
    choices
}

/// The stores that exchange replicas with this one and differ most from it in this kind of work. Those in its
/// zone come first, because the rules often allow no others.
fn partners(cluster: &Cluster, store: StoreId, kind: WorkKind, is_busy: bool) -> Vec<StoreId> {
    let level = |store| cluster.standing(store)[kind as usize];
    let Some((own, own_level)) = cluster.shares.get(store).zip(level(store)) else { return Vec::new() };
    let gap = |(other, share): (StoreId, &Share)| {
        let level = level(other)
            .filter(|it| it.record.peers == own_level.record.peers && share.exchanges_replicas(own))?;
        let gap = if is_busy { own_level.now - level.now } else { level.now - own_level.now };
        (gap > 0.0).then_some((gap, other))
    };
    let mut others: Vec<(f64, StoreId)> = cluster.shares.iter().filter_map(gap).collect();
    others.sort_by(|a, b| b.0.total_cmp(&a.0));

    let (others, most) =
        (others.iter().map(|(_, other)| *other), if is_busy { TAKERS_MAX } else { GIVERS_MAX });
    let near: Vec<StoreId> =
        others.clone().filter(|it| cluster.share_zone(store, *it)).take(most / 2).collect();
    near.iter().copied().chain(others.filter(|other| !near.contains(other))).take(most).collect()
}

struct Search<'a> {
    cluster: &'a Cluster,
    kind: WorkKind,
    budget: &'a mut usize,
    choices: &'a mut Vec<Choice>,
}

impl Search<'_> {
    /// Adds the moves of a store's busiest replicas to the takers. With `is_own`, also their transfers and
    /// splits.
    fn give(&mut self, from: StoreId, takers: &[StoreId], is_own: bool) {
        let cluster = self.cluster;
        for role in [ListRole::Leader, ListRole::Follower, ListRole::Learner] {
            for (slot, footprint) in self.busiest(from, role, |_| Some(from)) {
                if is_own && role == ListRole::Leader {
                    for (to, _) in footprint.places().filter(|(_, role)| *role == ListRole::Follower) {
                        self.add(slot, HotAction::TransferLeader, cluster.transfer_of(&footprint, to));
                    }
                }
                let in_place = cluster.copy_of(&footprint, slot, from, from);
                if is_own && self.needs_split(slot, &in_place) {
                    self.add(slot, HotAction::Split, Some(in_place));
                }
                for to in takers.iter().filter(|to| footprint.places().all(|(store, _)| store != **to)) {
                    self.add(slot, HotAction::MoveReplica, Some(LoadMove { to: *to, ..in_place }));
                }
            }
        }
    }

    /// The Regions of a store in a role that have the most work on the store that `giver` names.
    fn busiest(
        &mut self,
        store: StoreId,
        role: ListRole,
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
            let work = cluster.heat.work(footprint.on(giver(&footprint)?))[self.kind];
            (work > 0.0 && self.is_free(slot)).then_some((work, slot, footprint))
        };
        let mut busiest: Vec<(f64, Slot, Footprint)> = slots.filter_map(weighed).collect();
        busiest.sort_by(|a, b| b.0.total_cmp(&a.0));
        let most = cluster.config.scheduler_settings.hot_balance.regions_max.min(REGIONS_MAX);
        busiest.into_iter().take(most).map(|(_, slot, footprint)| (slot, footprint)).collect()
    }

    /// False if a repair, a client or another scheduler decides where the Region belongs.
    fn is_free(&self, slot: Slot) -> bool {
        let counters = self.cluster.index.counters(slot);
        !counters.has(flag::OPERATOR)
            && !self.cluster.awaits_repair(counters.id())
            && !self.cluster.is_in_spread_range(slot)
            && (counters.has(flag::HOT)
                || !self.cluster.scattered.holds(counters.id(), self.cluster.heat.now()))
    }

    /// True for a Region with so much lasting load that hardly a store can take it, if a key halves that
    /// load.
    fn needs_split(&self, slot: Slot, load: &LoadMove) -> bool {
        let (cluster, kind) = (self.cluster, self.kind);
        let most = cluster.config.scheduler_settings.split_hot_per_mille as f64 / 1_000.0;
        cluster.heat.split_key(cluster.index.counters(slot).id()).is_some()
            && cluster.standing(load.from)[kind as usize]
                .is_some_and(|level| level.part(load.work[kind]) > most)
            && load.evidence.lasts_s(kind, f64::MAX, cluster.heat.now()) >= SPLIT_AFTER_S
    }

    fn add(&mut self, slot: Slot, action: HotAction, load: Option<LoadMove>) {
        let (region, kind) = (self.cluster.index.counters(slot).id(), self.kind.load_kind());
        let choice = |load: LoadMove| Choice {
            change: HotChange { region, kind, from: load.from, to: load.to, action },
            load,
        };
        self.choices.extend(load.map(choice));
    }
}
