//! Chooses the store for a new replica of a Region.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{
    Cluster, Counted, LastResort, Side, Store, Table, Urgency, choose_leader, may_lead, may_take_as,
};
use crate::config::KeyRange;
use crate::index::{ListRole, StoreSlot};
use crate::model::{NodeState, PeerRole, RegionView, StoreId, StoreState, Time};
use crate::operator::Cause;
use crate::placement::{self, PeerFit, RegionFit};
use crate::refusal::{Refusal, RefusalKind};
use crate::rules::{ResolvedList, ResolvedRule, RuleName};

/// A store counts as larger by one Region for each replica of the Region's table that it has beyond the mean,
/// up to this many. So the table decides among stores of about the same size.
const TABLE_REGIONS_MAX: f64 = 2.0;

/// Why a Region needs a new replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Vacancy {
    /// The Region has too few replicas.
    Missing,
    /// The replica on this store does not work.
    Lost(StoreId),
    /// The replica on this store works, but has to leave.
    Leaving(StoreId),
    /// The replica on this store works, but shares its location with others.
    Crowded(StoreId),
}

impl Vacancy {
    fn store(self) -> Option<StoreId> {
        match self {
            Vacancy::Missing => None,
            Vacancy::Lost(store) | Vacancy::Leaving(store) | Vacancy::Crowded(store) => Some(store),
        }
    }
}

/// The place that a new replica will fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Opening {
    pub vacancy: Vacancy,
    /// Index of the rule in the Region's rule list.
    pub rule: usize,
}

/// A place of the first rule. Without placement rules, there is no other.
impl From<Vacancy> for Opening {
    fn from(vacancy: Vacancy) -> Opening {
        Opening { vacancy, rule: 0 }
    }
}

/// Checks whether a working replica may move from `old` to `new`. The rule of the replica must allow the new
/// store, and the replica must not come closer to another replica of its Region, by location labels. The
/// error is `BreaksRules`, `Exclusive`, `RuleForbids` or `SharesLocation`.
pub(crate) fn check_move(
    cluster: &Cluster,
    region: &RegionView,
    old: StoreId,
    new: StoreId,
    now: Time,
) -> Result<(), Refusal> {
    let list = cluster.rules_of(region);
    let fit = cluster.fit(region, &[], now);
    let placed = fit.peers().iter().find(|p| p.peer.store == old).ok_or(Refusal::HoldsNoReplica(old))?;
    // The new replica would be a voter, too, perhaps on a TiFlash.
    if placed.place == placement::Place::Demoting {
        let what = "get a voter where its placement rules want a learner";
        return Err(Refusal::BreaksRules { region: region.meta.id, what });
    }
    let nth = if list.is_configured { Some(0) } else { placed.rule };
    let Some(rule) = nth.and_then(|nth| list.rules.get(nth)) else {
        let what = "move a replica that has no place in its placement rules";
        return Err(Refusal::BreaksRules { region: region.meta.id, what });
    };
    let slot = |id| cluster.index.slot_of(id).ok_or(Refusal::UnknownStore(id));
    let (from, to) = (slot(old)?, slot(new)?);
    let labels = cluster.stores.get(new).map_or(&[][..], |store| &store.meta.labels);
    rule.check_store((new, to), labels)?;
    match comes_nearer(rule, cluster.neighbours(&fit, list, rule), (from, to)) {
        Some((other, level)) => Err(shares_location(cluster, rule, (to, other), level)),
        None => Ok(()),
    }
}

/// The first of `holders` to which a replica comes closer when it moves between two stores. Also returns the
/// index of the location label that differed before the move.
pub(crate) fn comes_nearer(
    rule: &ResolvedRule,
    mut holders: impl Iterator<Item = StoreSlot>,
    (old, new): (StoreSlot, StoreSlot),
) -> Option<(StoreSlot, usize)> {
    if !rule.has_locations() {
        return None;
    }
    holders.find_map(|holder| {
        let before = rule.shared(old, holder);
        (holder != old && rule.shared(new, holder) > before).then_some((holder, before))
    })
}

/// Like [`comes_nearer`], for a replica that has to leave. It may come nearer to some holders if working voters
/// crowd its old location just as much, as when two of five voters share another zone than before.
pub(crate) fn leaves_nearer(
    cluster: &Cluster,
    fit: &RegionFit,
    rule: &ResolvedRule,
    holders: impl Iterator<Item = StoreSlot> + Clone,
    (old, new): (StoreSlot, StoreSlot),
) -> Option<(StoreSlot, usize)> {
    let is_working_voter = |holder: &StoreSlot| {
        fit.peers().iter().any(|p| {
            p.peer.store == cluster.index.store_id(*holder)
                && p.peer.role == PeerRole::Voter
                && !p.health.state().is_lost()
                && p.health.store.health.problem_of_missed().is_none()
        })
    };
    let others = holders.clone().filter(|holder| *holder != old);
    comes_nearer(rule, holders, (old, new)).filter(|(_, level)| {
        *level < rule.isolation_levels
            || rule.crowding(new, others.clone()) > rule.crowding(old, others.filter(is_working_voter))
    })
}

fn shares_location(
    cluster: &Cluster,
    rule: &ResolvedRule,
    (store, other): (StoreSlot, StoreSlot),
    level: usize,
) -> Refusal {
    let id = |slot| cluster.index.store_id(slot);
    Refusal::SharesLocation { store: id(store), other: id(other), label: rule.label(level) }
}

/// Chooses the store for one more replica of the Region, among those that its rule allows. The least crowded
/// location comes first, then stores whose disks have room, then those of the Region's affinity group, then
/// idle ones for a hot Region, and then the smallest. The reasons of refused stores are added to `refused`.
/// Only with `NoTarget` does it name all stores. If no store may take the replica, even later, those of the
/// [`LastResort`] are tried.
///
/// # Errors
/// - `MovesInFlight` or `StoreLimit`, if a store may take the replica later. The error is that of the store
///   that is ready first.
/// - The reason of a store in a better location, if it may take the replica soon.
/// - `NoTarget` otherwise.
pub(crate) fn choose_store(
    cluster: &Cluster,
    region: &RegionView,
    opening: impl Into<Opening>,
    weight_kib: u64,
    now: Time,
    refused: &mut Vec<Refusal>,
) -> Result<StoreId, Refusal> {
    let opening: Opening = opening.into();
    let before = refused.len();
    let chosen = choose_as(LastResort::No, cluster, region, opening, weight_kib, now, refused);
    if !matches!(chosen, Err(Refusal::NoTarget { .. }))
        || !refused[before..].iter().any(LastResort::may_overrule)
    {
        return chosen;
    }

    match LastResort::after(&refused[before..], cluster, region, opening, now) {
        LastResort::No => chosen,
        resort @ (LastResort::Slow | LastResort::Rescue) => {
            refused.truncate(before);
            choose_as(resort, cluster, region, opening, weight_kib, now, refused)
        }
    }
}

/// The last resort on which [`choose_store`] falls back for this opening.
pub(crate) fn last_resort(
    cluster: &Cluster,
    region: &RegionView,
    opening: Opening,
    weight_kib: u64,
    now: Time,
) -> LastResort {
    let mut refused = Vec::new();
    match choose_as(LastResort::No, cluster, region, opening, weight_kib, now, &mut refused) {
        Err(Refusal::NoTarget { .. }) => LastResort::after(&refused, cluster, region, opening, now),
        Ok(_) | Err(_) => LastResort::No,
    }
}

/// How good a store is for a new replica. The fields are compared in this order, and the lowest rank is the
/// best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct StoreRank {
    /// How crowded the store's location is.
    crowding: u64,
    /// The disk has no room for the replica.
    is_full: bool,
    /// The store is outside the Region's affinity group, so the replica would move again later.
    is_outside_group: bool,
    /// The store's load with the replica.
    load: u64,
    /// The store's size with the replica, scaled by its weight.
    size: u64,
}

/// The part of a [`StoreRank`] for which a new replica waits instead of going to a worse store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct WaitRank {
    crowding: u64,
    load: u64,
}

impl StoreRank {
    fn for_waiting(self, vacancy: Vacancy) -> WaitRank {
        // A drain can wait for an idler store, which saves moving a hot replica twice.
        let load = if matches!(vacancy, Vacancy::Leaving(_)) { self.load } else { 0 };
        WaitRank { crowding: self.crowding, load }
    }
}

/// A store that may take the replica now. The lowest candidate is chosen, so the last two fields break ties.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    rank: StoreRank,
    replicas: u64,
    store: StoreId,
}

/// The refusals of stores that may take the replica later.
#[derive(Default)]
struct TemporaryRefusals {
    /// Among the stores that only a limit holds back, the refusal of the one that is ready first.
    first_ready: Option<Refusal>,
    /// The refusal of the store that is most worth waiting for.
    best_ranked: Option<RankedRefusal>,
}

struct RankedRefusal {
    rank: WaitRank,
    refusal: Refusal,
}

impl TemporaryRefusals {
    fn note(&mut self, refusal: &Refusal, rank: StoreRank, vacancy: Vacancy) {
        let is_limit = matches!(refusal, Refusal::MovesInFlight { .. } | Refusal::StoreLimit { .. });
        if is_limit && self.first_ready.as_ref().is_none_or(|known| refusal.refill_ms() <= known.refill_ms())
        {
            self.first_ready = Some(refusal.clone());
        }

        let rank = if refusal.is_worth_waiting() && !rank.is_full {
            rank.for_waiting(vacancy)
        } else {
            // Only a better location justifies the wait for such a store.
            WaitRank { crowding: rank.crowding, load: u64::MAX }
        };
        if refusal.may_pass() && self.best_ranked.as_ref().is_none_or(|known| rank < known.rank) {
            self.best_ranked = Some(RankedRefusal { rank, refusal: refusal.clone() });
        }
    }
}

/// One attempt of [`choose_store`], which accepts the stores that `resort` allows.
fn choose_as(
    resort: LastResort,
    cluster: &Cluster,
    region: &RegionView,
    Opening { vacancy, rule: nth }: Opening,
    weight_kib: u64,
    now: Time,
    refused: &mut Vec<Refusal>,
) -> Result<StoreId, Refusal> {
    let list = cluster.rules_of(region);
    let rule = list.rules.get(nth).unwrap_or(&list.rules[0]);
    let weight_kib = if rule.is_witness { ListRole::Witness.weight_kib(weight_kib) } else { weight_kib };
    let refused_before = refused.len();

    let fit = cluster.fit(region, &[], now);
    let others = others(cluster, &fit, vacancy);
    let compared: Vec<StoreSlot> = cluster.neighbours(&fit, list, rule).collect();
    let place = VacantPlace { rule, vacancy, fit: &fit, others: &others, compared: &compared };

    let range = KeyRange { start_key: region.meta.start_key.clone(), end_key: region.meta.end_key.clone() };
    let group = cluster.affinity_group(&range);
    let must_lead = must_lead(cluster, region, vacancy, now);
    let new_load = cluster.new_replica_load(region.meta.id, vacancy.store());
    let table_excess = table_excess(cluster, region, rule, vacancy);
    let urgency = Urgency::of(&fit);

    let rank_of = |slot: StoreSlot, id: StoreId, store: &Store| {
        let crowding = place.crowding(slot);
        let kib_after = cluster.virtual_weight_kib(id).saturating_add(weight_kib);
        let is_full = !cluster.has_room(store, weight_kib);
        let is_outside_group = group.is_some_and(|group| !group.stores.contains(&id));
        // Witnesses hardly change the size of a store, so the smallest store would get them all.
        let size = if rule.is_witness { cluster.virtual_count(id) } else { kib_after };
        let size =
            store.weights.region.scale(size).saturating_add((table_excess(id) * weight_kib as f64) as u64);
        StoreRank { crowding, is_full, is_outside_group, load: cluster.load_rank(id, new_load), size }
    };
    let check = |slot: StoreSlot, id: StoreId, store: &Store| -> Result<(), Refusal> {
        if region.meta.peer_on(id).is_some() {
            return Err(Refusal::HoldsReplica(id));
        }
        place.check_location(cluster, slot)?;
        if must_lead {
            may_lead(cluster, store, now)?;
        }
        may_take_as(resort, cluster, store, weight_kib, now)?;
        cluster.claims.check(id, Side::Receives, urgency, now)
    };

    let mut best: Option<Candidate> = None;
    let mut temporary = TemporaryRefusals::default();
    for slot in rule.stores() {
        let id = cluster.index.store_id(slot);
        let Some(store) = cluster.stores.get(id).filter(|s| s.meta.node_state != NodeState::Removed) else {
            continue;
        };

        // The checks cost more than the rank, and most stores rank behind an earlier one.
        let rank = rank_of(slot, id, store);
        if best.is_some_and(|best| best.rank < rank) {
            continue;
        }

        match check(slot, id, store) {
            Ok(()) => {
                let candidate = Candidate { rank, replicas: cluster.virtual_count(id), store: id };
                best = Some(best.map_or(candidate, |best| best.min(candidate)));
            }
            Err(refusal) => {
                temporary.note(&refusal, rank, vacancy);
                refused.push(refusal);
            }
        }
    }

    if let Some(best) = best {
        return match temporary.best_ranked {
            // Wait for the better location: a replica that is placed next to another one would stay there.
            Some(better) if better.rank < best.rank.for_waiting(vacancy) => Err(better.refusal),
            Some(_) | None => Ok(best.store),
        };
    }
    if let Some(refusal) = temporary.first_ready {
        return Err(refusal);
    }

    // The loop has seen only the stores that the rule allows.
    let name = rule_name(cluster, region, nth);
    refused.extend(
        existing_stores(cluster).filter_map(|store| forbidden(cluster, region, (rule, &name), store)),
    );
    Err(no_target(cluster, region, list, &place, &name, &refused[refused_before..], now))
}

/// The stores that are not tombstones.
fn existing_stores(cluster: &Cluster) -> impl Iterator<Item = &Store> {
    cluster.stores.iter().filter(|store| store.meta.node_state != NodeState::Removed)
}

/// Sums up why all stores have refused the replica, and says which store it needs.
fn no_target(
    cluster: &Cluster,
    region: &RegionView,
    list: &ResolvedList,
    place: &VacantPlace<'_>,
    rule_name: &RuleName,
    refused: &[Refusal],
    now: Time,
) -> Refusal {
    let because = most_frequent(refused);

    let is_up = |store: &&Store| {
        store.state() == StoreState::Up && store.health(now, &cluster.config).problem().is_none()
    };
    let stores = existing_stores(cluster).count();
    let up = existing_stores(cluster).filter(is_up).count();

    let location = place.needed_location(cluster);
    let is_any_store = list.is_configured && location.is_none();
    let needs = (!is_any_store).then(|| needed_store(place.rule, rule_name, location));

    Refusal::NoTarget {
        region: region.meta.id,
        stores,
        up,
        because,
        rule: Arc::new(rule_name.clone()),
        needs,
    }
}

/// By how many Regions each store counts as larger for the replicas that it has of the Region's table. Only
/// the differences between stores matter.
fn table_excess<'a>(
    cluster: &'a Cluster,
    region: &RegionView,
    rule: &ResolvedRule,
    vacancy: Vacancy,
) -> impl Fn(StoreId) -> f64 + use<'a> {
    let table = Table::of(&region.meta.start_key).filter(|_| !rule.is_witness);
    let counts = table.and_then(|table| cluster.tables.get(&table));
    let level = move |counts, store| cluster.table_level(counts, Counted::Replicas, store, 0.0);
    let mean = counts.map_or(0.0, |counts| {
        let stores = rule.stores().map(|slot| cluster.index.store_id(slot));
        let has_weight = |id: &StoreId| {
            cluster.stores.get(*id).is_some_and(|it| it.state() == StoreState::Up && it.weights.region.0 > 0)
        };
        let (sum, count) =
            stores.filter(has_weight).fold((0.0, 0.0), |sum, id| (sum.0 + level(counts, id), sum.1 + 1.0));
        sum / f64::max(count, 1.0)
    });
    // A table gets all its TiFlash replicas at once, so they would otherwise all go to the smallest store.
    let is_new_on_tiflash = vacancy == Vacancy::Missing && rule.is_for_tiflash();
    move |store| match counts {
        Some(counts) if is_new_on_tiflash => level(counts, store) * cluster.index.len() as f64,
        Some(counts) => {
            (level(counts, store) - mean).clamp(-TABLE_REGIONS_MAX, TABLE_REGIONS_MAX) + TABLE_REGIONS_MAX
        }
        None => 0.0,
    }
}

/// True when the new replica replaces the leader, and no other voter can take over. The move then finishes
/// only on a store that may lead.
fn must_lead(cluster: &Cluster, region: &RegionView, vacancy: Vacancy, now: Time) -> bool {
    vacancy.store() == Some(region.leader.store)
        && choose_leader(cluster, region, region.leader.id, now).is_err()
}

/// Checks that the rule of an opening allows the store and its location, as [`choose_store`] does.
pub(crate) fn check_opening(
    cluster: &Cluster,
    region: &RegionView,
    Opening { vacancy, rule: nth }: Opening,
    store: &Store,
    now: Time,
) -> Result<(), Refusal> {
    let list = cluster.rules_of(region);
    let rule = list.rules.get(nth).unwrap_or(&list.rules[0]);
    if let Some(refusal) = forbidden(cluster, region, (rule, &rule_name(cluster, region, nth)), store) {
        return Err(refusal);
    }
    let slot = cluster.index.slot_of(store.meta.id).ok_or(Refusal::UnknownStore(store.meta.id))?;
    let fit = cluster.fit(region, &[], now);
    let others = others(cluster, &fit, vacancy);
    let compared: Vec<StoreSlot> = cluster.neighbours(&fit, list, rule).collect();
    let place = VacantPlace { rule, vacancy, fit: &fit, others: &others, compared: &compared };
    place.check_location(cluster, slot)
}

/// The name of one of the Region's rules. Equal rules of different key ranges share a resolved rule, which
/// has the name of only the first one.
fn rule_name(cluster: &Cluster, region: &RegionView, nth: usize) -> Arc<RuleName> {
    Arc::new(cluster.rules.written().name_at(&region.meta.start_key, nth))
}

/// The refusal of a store that the rule does not allow. None for other stores.
fn forbidden(
    cluster: &Cluster,
    region: &RegionView,
    (rule, name): (&ResolvedRule, &Arc<RuleName>),
    store: &Store,
) -> Option<Refusal> {
    let id = store.meta.id;
    Some(match rule.check_store((id, cluster.index.slot_of(id)?), &store.meta.labels).err()? {
        _ if region.meta.peer_on(id).is_some() => Refusal::HoldsReplica(id),
        Refusal::RuleForbids { .. } => Refusal::RuleForbids { store: id, rule: Arc::clone(name) },
        refusal => refusal,
    })
}

/// Says which store a rule needs. `location` comes from [`VacantPlace::needed_location`].
fn needed_store(rule: &ResolvedRule, name: &RuleName, location: Option<String>) -> Box<str> {
    let labels = rule.needed_labels().map_or_else(String::new, |labels| format!(" with {labels}"));
    let location = location.unwrap_or_default();
    let otherwise = if rule.is_for_tiflash() {
        ", unless you remove the TiFlash replicas of the table (ALTER TABLE ... SET TIFLASH REPLICA 0) or the rule"
    } else {
        ""
    };
    format!("placement rule {name} needs another store{labels}{location}{otherwise}").into()
}

/// The stores of the replicas that stay. A store that is down for good does not count: its replica protects
/// nothing, so the new one may be in the same location. Neither does a replica that leaves because of its
/// rule.
fn others(cluster: &Cluster, fit: &RegionFit, vacancy: Vacancy) -> Vec<StoreSlot> {
    let leaves = placement::Place::ToReplace(Cause::ReplaceMisplacedPeer);
    let stays = |p: &&PeerFit| {
        Some(p.peer.store) != vacancy.store() && !p.health.store.health.is_dead() && p.place != leaves
    };
    fit.peers().iter().filter(stays).filter_map(|p| cluster.index.slot_of(p.peer.store)).collect()
}

/// The place for a new replica, with the stores of the other replicas.
struct VacantPlace<'a> {
    rule: &'a ResolvedRule,
    vacancy: Vacancy,
    fit: &'a RegionFit,
    /// The stores of the replicas that stay.
    others: &'a [StoreSlot],
    /// The stores of all replicas that should be in other locations, including the one that is replaced.
    compared: &'a [StoreSlot],
}

impl VacantPlace<'_> {
    /// How crowded the location of the store is.
    fn crowding(&self, store: StoreSlot) -> u64 {
        self.rule.crowding(store, self.neighbours())
    }

    fn neighbours(&self) -> impl Iterator<Item = StoreSlot> + '_ {
        self.others.iter().copied().filter(|other| self.compared.contains(other))
    }

    /// Checks whether the store's location is allowed for the new replica.
    fn check_location(&self, cluster: &Cluster, new: StoreSlot) -> Result<(), Refusal> {
        let old = self.vacancy.store().and_then(|old| cluster.index.slot_of(old));
        match (self.vacancy, old) {
            (Vacancy::Leaving(_), Some(old)) => {
                match leaves_nearer(cluster, self.fit, self.rule, self.compared.iter().copied(), (old, new)) {
                    Some((other, level)) => Err(shares_location(cluster, self.rule, (new, other), level)),
                    None => Ok(()),
                }
            }
            (Vacancy::Crowded(_), Some(old)) => self.check_less_crowded(cluster, (old, new)),
            (_, _) => self.check_isolation(cluster, new),
        }
    }

    /// Describes a location that passes `check_location`, as a clause that follows "a store". None when all
    /// locations pass.
    fn needed_location(&self, cluster: &Cluster) -> Option<String> {
        match self.vacancy {
            Vacancy::Leaving(store) => {
                let old = cluster.index.slot_of(store)?;
                let holders = self
                    .compared
                    .iter()
                    .filter(|holder| **holder != old && self.rule.compares(old, **holder));
                let level = holders.map(|holder| self.rule.shared(old, *holder)).min()?;
                (level < self.rule.label_count()).then(|| {
                    let label = self.rule.label(level);
                    format!(" with a {label} label that equals store {store}'s, or that no other replica of the region has")
                })
            }
            Vacancy::Missing | Vacancy::Lost(_) => {
                let label = self.rule.isolation_level()?;
                Some(format!(" whose {label} has no other replica of the region (isolation-level)"))
            }
            Vacancy::Crowded(_) => None,
        }
    }

    fn check_isolation(&self, cluster: &Cluster, new: StoreSlot) -> Result<(), Refusal> {
        let levels = self.rule.isolation_levels;
        match self.others.iter().find(|other| levels > 0 && self.rule.shared(new, **other) >= levels) {
            Some(other) => Err(shares_location(cluster, self.rule, (new, *other), levels - 1)),
            None => Ok(()),
        }
    }

    /// Checks that the location of `new` is less crowded than that of `old`.
    fn check_less_crowded(
        &self,
        cluster: &Cluster,
        (old, new): (StoreSlot, StoreSlot),
    ) -> Result<(), Refusal> {
        match self.neighbours().max_by_key(|other| self.rule.shared(new, *other)) {
            Some(other) if self.crowding(new) >= self.crowding(old) => {
                let level = self.rule.shared(new, other).saturating_sub(1);
                Err(shares_location(cluster, self.rule, (new, other), level))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Counts the refusals by kind, the most frequent first.
fn most_frequent(refused: &[Refusal]) -> Vec<(RefusalKind, usize)> {
    let mut counts: BTreeMap<RefusalKind, usize> = BTreeMap::new();
    for refusal in refused {
        *counts.entry(refusal.kind()).or_default() += 1;
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_cluster;
    use crate::index::report;

    #[test]
    fn the_emptiest_store_without_a_replica_is_chosen() {
        let regions = [report(1, "", "m", (5, 5), &[1, 2]), report(2, "m", "", (5, 5), &[2, 3])];
        let mut cluster = test_cluster(&[1, 2, 3, 4], &regions);
        let view = cluster.index.view(cluster.index.find(regions[0].meta.id).unwrap());
        let choose = |cluster: &Cluster| {
            let mut refused = Vec::new();
            let chosen = choose_store(cluster, &view, Vacancy::Missing, 1_024, Time(0), &mut refused);
            (chosen, refused.len())
        };
        assert_eq!(choose(&cluster), (Ok(StoreId(4)), 2));
        cluster.stores.get_mut(StoreId(4)).unwrap().stats.is_busy = true;
        assert_eq!(choose(&cluster), (Ok(StoreId(3)), 3));
        cluster.stores.get_mut(StoreId(3)).unwrap().stats.is_busy = true;
        let (none, refused) = choose(&cluster);
        assert!(matches!(none, Err(Refusal::NoTarget { stores: 4, up: 4, .. })), "{none:?}");
        assert_eq!(refused, 4);
        cluster.stores.get_mut(StoreId(1)).unwrap().meta.node_state = NodeState::Removing;
        let (none, _) = choose(&cluster);
        assert!(matches!(none, Err(Refusal::NoTarget { stores: 4, up: 3, .. })), "{none:?}");
    }
}
