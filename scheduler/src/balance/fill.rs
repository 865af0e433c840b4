//! Plans the moves that balance sizes. In the first phase, the fill, stores above their target give Regions
//! to stores below theirs. No move overshoots a target, so each one reduces the remaining work by its full
//! size.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;

use smallvec::SmallVec;

use super::Targets;
use super::bins::{Bin, Bins, Scales};
use super::merit::PlannedEffects;
use super::worth::{SizeChange, beyond_band, is_worth};
use crate::cluster::{Cluster, Merit, check_move, comes_nearer};
use crate::index::{ListRole, RoleList, Slot, StoreSlot, flag, scattered};
use crate::model::{RegionId, StoreId, Time};
use crate::operator::Cause;
use crate::rules::{ResolvedList, ResolvedRule};

/// Moves per plan. This limits the time to compute a plan. A larger change takes several plans.
pub(super) const PLAN_MOVES_MAX: usize = 512;
/// Moves per plan with [`PlanSize::Large`].
const LARGE_PLAN_MOVES_MAX: usize = 64 * PLAN_MOVES_MAX;
/// A large plan takes about one in this many bytes from a store, at most. A plan moves each Region only once,
/// so it would run out of Regions otherwise.
const LARGE_PLAN_PART: i64 = 8;
/// Candidates that are compared per role and size limit.
const CANDIDATES: usize = 2;
/// Regions that are examined to find these candidates.
const LOOKED_AT: usize = 32;
/// Regions that are examined per role when no candidate fits.
pub(super) const CANDIDATES_MAX: usize = 512;
/// Regions of about the same size that are tried in place of one that does not improve its table, or harms
/// the load.
const ALTERNATIVES: usize = 8;
/// Weight of the number of Regions when it is compared with their bytes.
const COUNT_WEIGHT: f64 = 0.3;
/// Maximum number of moves that are checked against the rules for one plan, or for as many moves of a large
/// one. Without this limit, the search takes seconds if the rules refuse nearly all moves.
const CHECKED_MAX: usize = 2_000_000;
/// Waiting repairs that are examined to find the stores that they relieve.
const REPAIRS_LOOKED_AT: usize = 4_096;

/// A planned move of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Move {
    pub region: RegionId,
    pub from: StoreId,
    pub to: StoreId,
    pub weight_kib: u64,
    /// The replica leads its Region, and the new one takes over. The snapshot then stays within their zone.
    pub with_leader: bool,
}

impl Move {
    pub fn new(region: RegionId, from: StoreId, to: StoreId, weight_kib: u64) -> Move {
        Move { region, from, to, weight_kib, with_leader: false }
    }
}

/// A move, with the slot of its Region.
pub(super) type Chosen = (Slot, Move);

/// How many moves a plan may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlanSize {
    /// The plan takes a few ms, because heartbeats wait meanwhile.
    Small,
    /// The plan stands for several small ones in a row. A forecast then carries out many moves together.
    Large,
}

/// Plans moves that balance sizes. Empty when all stores are close enough to their targets, no allowed move
/// helps, or the plan gains too little.
///
/// `unfinished` has the first store of each pool whose last plan reached the limit of moves. The next plan
/// brings such a pool as close to its targets as a single plan would have done.
pub(crate) fn plan_sizes(
    cluster: &Cluster,
    targets: &Targets,
    size: PlanSize,
    unfinished: &mut BTreeSet<StoreId>,
    now: Time,
) -> Vec<Move> {
    let bin = |(store, target): (StoreId, u64)| {
        // A slow store gets no replicas.
        let most =
            if cluster.slow.check(store).is_ok() { u64::MAX } else { cluster.virtual_weight_kib(store) };
        Bin::of(cluster, store, target.min(most), targets.leader_share(store).unwrap_or(0))
    };
    let pools = targets.by_pool(cluster, &relieved_stores(cluster), now).into_iter();
    let bins: Vec<Vec<Bin>> = pools.map(|pool| pool.into_iter().map(bin).collect()).collect();
    let mut fill = Fill::new(cluster, targets, Cause::BalanceSize, now);
    let continued = std::mem::take(unfinished);
    let mut moves = Vec::new();
    for bins in bins {
        let Some(first) = bins.first().map(|bin| bin.store) else { continue };
        let (planned, is_full) = plan_pool(&mut fill, bins.clone(), size, continued.contains(&first));
        if is_full {
            unfinished.insert(first);
        }
        moves.extend(if planned.is_empty() { fill.spread_tiny(&bins) } else { planned });
    }
    moves
}

/// Stores that repairs will relieve, because they hold replicas that the rules do not allow there. They take
/// part in the balance after that. Other replicas that the balance took from them now would have to come back
/// later.
fn relieved_stores(cluster: &Cluster) -> BTreeSet<StoreId> {
    let (index, rules, unhealthy) = (&cluster.index, &cluster.rules, &cluster.unhealthy);
    let mut stores = BTreeSet::new();
    if !rules.are_written() {
        return stores;
    }
    let waiting = unhealthy.turn().take(REPAIRS_LOOKED_AT).filter(|region| !unhealthy.is_stuck(*region));
    for slot in waiting.filter_map(|region| index.find(region)) {
        let list = rules.list_at(&index.start_key(slot));
        let is_misplaced = |store: &StoreSlot| !list.rules.iter().any(|rule| list.keeps(rule, Some(*store)));
        let replicas = index.replicas(slot).into_iter().map(|(store, _)| store);
        stores.extend(replicas.filter(is_misplaced).map(|store| index.store_id(store)));
    }
    stores
}

/// Plans the moves between stores that exchange replicas. `continues` is true if the last plan reached the
/// limit of moves. Also returns whether this plan has reached it.
fn plan_pool(fill: &mut Fill<'_>, bins: Vec<Bin>, size: PlanSize, continues: bool) -> (Vec<Move>, bool) {
    let cluster = fill.cluster;
    if bins.len() < 2 || !continues && bins.iter().all(|b| beyond_band(b.load, b.target) == 0) {
        return (Vec::new(), false);
    }
    let mut bins = Bins::new(bins);
    let mut moves = Vec::new();
    let mut is_full = false;
    fill.spares_lone_voters = cluster.rules.in_use().iter().any(ResolvedList::tolerates_crowding);
    while !is_full {
        // Neighbours often have replicas and leaders on the same stores, so a plan that took them in order
        // could move the Regions of only a few leaders.
        let rotation = scattered(cluster.rotation + moves.len());
        let checked = fill.checked.get();
        let mut filled = fill.next_move(&bins, rotation);
        if filled.is_none() && std::mem::take(&mut fill.spares_lone_voters) {
            // Otherwise, the moves that were refused only for that could use up all checks.
            fill.checked.set(checked);
            filled = fill.next_move(&bins, rotation);
        }
        let Some((slot, next)) = filled.or_else(|| fill.polish_move(bins.all(), rotation)) else { break };
        let (weight, leaders) = (signed(next.weight_kib), i64::from(next.with_leader));
        let left = bins.add(next.from, -weight, -1, -leaders).map_or(0, Bin::excess);
        debug_assert!(filled.is_none() || left >= 0, "the fill takes no more than there is");
        let over = bins.add(next.to, weight, 1, leaders).map_or(0, Bin::excess);
        debug_assert!(filled.is_none() || over <= 0, "the fill gives no more than is lacking");
        fill.note_moved(slot, &next);
        moves.push(next);
        if moves.len().is_multiple_of(PLAN_MOVES_MAX) {
            let gave_much = |b: &Bin| (b.before - b.load) * LARGE_PLAN_PART > b.before;
            is_full = size == PlanSize::Small
                || moves.len() == LARGE_PLAN_MOVES_MAX
                || fill.checked.get() > CHECKED_MAX / 2
                || bins.all().iter().any(gave_much);
            if !is_full {
                fill.checked.set(0);
            }
        }
    }
    let changes: Vec<SizeChange> = bins
        .all()
        .iter()
        .map(|b| SizeChange { target_kib: b.target, before_kib: b.before, after_kib: b.load })
        .collect();
    let moved_kib = moves.iter().map(|m| signed(m.weight_kib)).sum();
    // A plan that reached the limit is part of a larger one, and so is the next plan. Their moves lead
    // towards the targets, so they are worth it.
    let is_part = continues || moves.len() >= PLAN_MOVES_MAX;
    if is_part {
        return (moves, is_full);
    }
    if !is_worth(&changes, moved_kib) {
        return (Vec::new(), is_full);
    }

    // Moves for load keep shifting sizes a little, so a copy between two busy stores that are both within
    // their band would gain nothing for long.
    let is_content = |bin: &&Bin| beyond_band(bin.before, bin.target) == 0 && cluster.is_pressed(bin.store);
    let content: BTreeSet<StoreId> = bins.all().iter().filter(is_content).map(|bin| bin.store).collect();
    moves.retain(|planned| !(content.contains(&planned.from) && content.contains(&planned.to)));
    (moves, is_full)
}

/// True when the replica to move is the leader of its Region.
pub(crate) fn leads(cluster: &Cluster, planned: &Move) -> bool {
    let slot = cluster.index.find(planned.region);
    slot.and_then(|slot| cluster.index.role_on(slot, planned.from)) == Some(ListRole::Leader)
}

pub(super) struct Fill<'a> {
    pub cluster: &'a Cluster,
    targets: &'a Targets,
    cause: Cause,
    now: Time,
    effects: PlannedEffects,
    /// One bit per slot, for the Regions that the plan moves.
    moved: Vec<u64>,
    /// By page number, for the pages that were looked at: the rules of all its Regions, or none if they
    /// differ. Reading the key of a Region costs more than the rest of its move.
    lists: RefCell<Vec<OnceCell<Option<&'a ResolvedList>>>>,
    /// Number of moves that were checked.
    checked: Cell<usize>,
    /// If some voters of a Region share a zone, only those change zones. Nothing else parts them if their rule
    /// tolerates that, so a plan makes such moves first.
    spares_lone_voters: bool,
}

impl<'a> Fill<'a> {
    pub(super) fn new(cluster: &'a Cluster, targets: &'a Targets, cause: Cause, now: Time) -> Fill<'a> {
        let (effects, moved, lists, checked) = Default::default();
        Fill { cluster, targets, cause, now, effects, moved, lists, checked, spares_lone_voters: false }
    }

    fn next_move(&self, bins: &Bins, rotation: usize) -> Option<Chosen> {
        let deepest = -bins.sinks().next()?.excess();
        let scales = &bins.scales;
        let are_sinks_close = bins.sinks().all(Bin::is_close);
        bins.sources().filter(|source| !(are_sinks_close && source.is_close())).find_map(|source| {
            let bound = source.excess().min(deepest);
            let best = |role| self.best_from(source, &bins.sinks(), scales, role, bound, rotation);
            // A leader has to transfer its leadership when it moves, so it only moves if that is due anyway,
            // or no follower fits.
            self.leader_from(source, bins, rotation).or_else(|| {
                [ListRole::Follower, ListRole::Leader, ListRole::Learner].into_iter().find_map(best)
            })
        })
    }

    /// Moves a leader to a store that lacks leaders, if that is better than a later transfer: the leader can
    /// send the snapshot within its zone, and where rules keep leaders in a zone with one replica, no
    /// transfer could reach the new store.
    fn leader_from(&self, source: &Bin, bins: &Bins, rotation: usize) -> Option<Chosen> {
        let cluster = self.cluster;
        let is_bound = cluster.rules.limit_leaders();
        if source.spare_leaders <= 0 || !is_bound && cluster.config.location_labels.is_empty() {
            return None;
        }
        let takes_leader = |sink: &&Bin| {
            sink.spare_leaders < 0 && (is_bound || cluster.share_zone(source.store, sink.store))
        };
        let sinks = bins.sinks().filter(takes_leader);
        let bound = source.excess().min(-sinks.clone().next()?.excess());
        let (slot, chosen) =
            self.best_from(source, &sinks, &bins.scales, ListRole::Leader, bound, rotation)?;
        Some((slot, Move { with_leader: true, ..chosen }))
    }

    pub(super) fn best_from<'b>(
        &self,
        source: &Bin,
        sinks: &(impl Iterator<Item = &'b Bin> + Clone),
        scales: &Scales,
        role: ListRole,
        bound: i64,
        rotation: usize,
    ) -> Option<Chosen> {
        let list = self.cluster.index.store(source.store)?.role(role);
        let surplus_count = (source.count * source.excess() / source.load.max(1)).max(1);
        let typical = source.excess() / surplus_count;
        let mut few: SmallVec<[Slot; 4 * CANDIDATES]> = SmallVec::new();
        for size in [bound, 3 * typical, typical, typical / 3].map(|s| s.min(bound)) {
            let looked_at = self.unmoved(list, size, rotation).take(LOOKED_AT);
            let known = few.clone();
            let fits = |s: &Slot| {
                if known.contains(s) {
                    signed(self.cluster.weight_kib(*s)) <= size
                } else {
                    self.fits(*s, size)
                }
            };
            few.extend(looked_at.filter(fits).take(CANDIDATES).filter(|s| !known.contains(s)));
        }
        let best = |slots: &mut dyn Iterator<Item = Slot>, checks_rules: bool| {
            let scored = slots.filter_map(|slot| {
                let rules = checks_rules.then(|| self.rules_of(slot));
                Some((slot, self.score(slot, rules, source, sinks.clone(), scales)?))
            });
            scored.min_by(|(_, a), (_, b)| {
                // Among equal candidates, choose the store that needs most. Stores that join together then
                // fill up together.
                let order = |(_, need, chosen): &(f64, i64, Move)| (*need, chosen.region);
                a.0.total_cmp(&b.0).then_with(|| order(a).cmp(&order(b)))
            })
        };
        // Finding the rules of a Region costs more than all the rest, and they allow most moves.
        let is_allowed = |(slot, (.., chosen)): &(Slot, (f64, i64, Move))| {
            self.keeps_apart(*slot, self.rules_of(*slot), chosen.from, chosen.to)
        };
        let found = best(&mut few.iter().copied(), false).filter(is_allowed);
        let found = found.or_else(|| best(&mut few.into_iter(), true)).or_else(|| {
            let looked_at = self.unmoved(list, bound, rotation).take(CANDIDATES_MAX);
            best(&mut looked_at.filter(|s| self.fits(*s, bound)), true)
        });
        // The heaviest Regions may all be held in place, and hide the others.
        let found = found.or_else(|| {
            let sample = list.exceeds_sample().then(|| list.sample(rotation))?;
            best(&mut sample.filter(|s| !self.is_moved(*s) && self.fits(*s, bound)), true)
        });
        found.and_then(|(slot, (.., chosen))| self.best_alternative(list, (slot, chosen), rotation))
    }

    /// The best for the load and for its table among a move and some others of about the same size between
    /// the same stores. None if none of them may be made.
    fn best_alternative(&self, list: &RoleList, (slot, first): Chosen, rotation: usize) -> Option<Chosen> {
        let index = &self.cluster.index;
        let wanted = if self.cluster.tables.is_empty() { Merit::Neutral } else { Merit::Helps };
        let mut best = self.merits(slot, &first).map(|merits| (merits, (slot, first)));
        for nth in 1..=ALTERNATIVES {
            if best.is_some_and(|((load, table), _)| load != Merit::Harms && table <= wanted) {
                break;
            }
            // Neighbours in the list usually belong to the same table.
            let mut others =
                self.unmoved(list, signed(first.weight_kib), scattered(rotation + nth)).take(LOOKED_AT);
            let fits = |other: &Slot| {
                index.role_on(*other, first.to).is_none()
                    && index.weight_kib(*other) * 2 > first.weight_kib
                    && self.fits(*other, signed(first.weight_kib))
                    && self.keeps_apart(*other, self.rules_of(*other), first.from, first.to)
            };
            let Some(other) = others.find(fits) else { continue };
            let chosen =
                Move { region: index.counters(other).id(), weight_kib: index.weight_kib(other), ..first };
            let merits =
                self.merits(other, &chosen).filter(|merits| best.is_none_or(|(best, _)| *merits < best));
            best = merits.map(|merits| (merits, (other, chosen))).or(best);
        }
        best.map(|(_, chosen)| chosen)
    }

    /// The merits of a move for the load and for its table. None if it must not be made, because the Region
    /// has just left the store, or because the balance of load would undo it.
    pub(super) fn merits(&self, slot: Slot, wanted: &Move) -> Option<(Merit, Merit)> {
        let cluster = self.cluster;
        cluster.departures.check(wanted.region, wanted.to, self.cause, self.now).ok()?;
        let merits = self.effects.merits(cluster, slot, wanted);
        let is_forced = || self.targets.is_overfilled(cluster, wanted.from, wanted.weight_kib);
        (merits.0 != Merit::Harms || self.cause == Cause::BalanceSize && is_forced()).then_some(merits)
    }

    /// The Regions of the list that may have up to `kib`, without those that the plan already moves.
    pub(super) fn unmoved(&self, list: &RoleList, kib: i64, rotation: usize) -> impl Iterator<Item = Slot> {
        list.up_to(unsigned(kib), rotation).filter(|slot| !self.is_moved(*slot))
    }

    pub(super) fn note_moved(&mut self, slot: Slot, planned: &Move) {
        self.effects.add(self.cluster, slot, planned);
        debug_assert!(!self.is_moved(slot), "no Region is moved twice in a plan");
        let word = slot.0 as usize / 64;
        self.moved.resize(self.moved.len().max(word + 1), 0);
        self.moved[word] |= 1 << (slot.0 % 64);
    }

    pub(super) fn is_moved(&self, slot: Slot) -> bool {
        self.moved.get(slot.0 as usize / 64).is_some_and(|word| word & 1 << (slot.0 % 64) != 0)
    }

    /// True when the Region may move and is not larger than `bound`.
    pub(super) fn fits(&self, slot: Slot, bound: i64) -> bool {
        let index = &self.cluster.index;
        let counters = index.counters(slot);
        let busy = counters.has(flag::UNHEALTHY_PEERS | flag::OPERATOR);
        !busy && signed(index.weight_kib(slot)) <= bound && {
            let id = counters.id();
            // An unhealthy Region is repaired first.
            !self.cluster.awaits_repair(id)
                && !self.cluster.scattered.holds(id, self.now)
                && self.cluster.check_balance(slot).is_ok()
                && !self.cluster.is_placed_by_load(slot)
                && !self.cluster.is_in_spread_range(slot)
        }
    }

    /// Moves the Region to the allowed store that is furthest below its target. Returns the cost of the move,
    /// how far the store is off its target, and the move. Without `rules`, they are not checked.
    fn score<'b>(
        &self,
        slot: Slot,
        rules: Option<&ResolvedList>,
        source: &Bin,
        mut sinks: impl Iterator<Item = &'b Bin>,
        scales: &Scales,
    ) -> Option<(f64, i64, Move)> {
        let index = &self.cluster.index;
        let weight = signed(index.weight_kib(slot));
        let sink = sinks.find(|sink| {
            -sink.excess() >= weight
                && !(source.is_close() && sink.is_close())
                && index.role_on(slot, sink.store).is_none()
                && rules.is_none_or(|rules| self.keeps_apart(slot, rules, source.store, sink.store))
        })?;
        let change = 1.0 / scales.count - real(weight) / scales.load;
        let off = |b: &Bin| (real(b.count) - scales.count) / scales.count - real(b.excess()) / scales.load;
        let from = change * change - 2.0 * off(source) * change;
        let to = change * change + 2.0 * off(sink) * change;
        let chosen = Move::new(index.counters(slot).id(), source.store, sink.store, unsigned(weight));
        Some((COUNT_WEIGHT * (from + to), sink.excess(), chosen))
    }

    /// True when the rules allow the move, and it brings the replica no closer to another replica of its
    /// Region. `list` has the rules of the Region.
    pub(super) fn keeps_apart(&self, slot: Slot, list: &ResolvedList, from: StoreId, to: StoreId) -> bool {
        self.checked.set(self.checked.get() + 1);
        let index = &self.cluster.index;
        let (Some(old), Some(new)) = (index.slot_of(from), index.slot_of(to)) else { return false };
        let holders = || index.replicas(slot).into_iter().map(|(store, _)| store);
        let stays_apart = |rule: &ResolvedRule| {
            !rule.has_locations() || comes_nearer(rule, holders(), (old, new)).is_none()
        };
        if !self.cluster.rules.are_written() {
            return stays_apart(&list.rules[0]);
        }
        // Most refused moves fail the first check, which is cheap.
        if self.checked.get() > CHECKED_MAX || !list.rules.iter().any(|r| r.allows(old) && r.allows(new)) {
            return false;
        }
        if self.spares_lone_voters && list.tolerates_crowding() && self.leaves_crowded(slot, from, to) {
            return false;
        }
        let mut of_old = list.rules.iter().filter(|rule| rule.allows(old));
        // If no repair is possible, a replica may stand in for another rule that no store matches. It cannot
        // move then.
        let has_place = |rule: &ResolvedRule| {
            !self.cluster.unhealthy.is_stuck(index.counters(slot).id())
                || holders().filter(|store| rule.allows(*store)).count() <= rule.count
        };
        if let (Some(rule), None, false) = (of_old.next(), of_old.next(), list.mixes_locations)
            && has_place(rule)
        {
            // The replica can only belong to this rule, as with TiKV and TiFlash. This needs no fit of the
            // Region.
            let votes = index.role_on(slot, from) != Some(ListRole::Learner);
            return rule.votes() == votes && stays_apart(rule);
        }
        check_move(self.cluster, &index.view(slot), from, to, self.now).is_ok()
    }

    /// True if a voter that is alone in its zone moves to another one, while others share theirs.
    fn leaves_crowded(&self, slot: Slot, from: StoreId, to: StoreId) -> bool {
        let (cluster, index) = (self.cluster, &self.cluster.index);
        let voters = index.replicas(slot).into_iter().filter(|(_, role)| *role != ListRole::Learner);
        let voters: SmallVec<[StoreId; 5]> = voters.map(|(store, _)| index.store_id(store)).collect();
        let shares = |one: &StoreId| voters.iter().any(|it| it != one && cluster.share_zone(*one, *it));
        voters.contains(&from) && !cluster.share_zone(from, to) && !shares(&from) && voters.iter().any(shares)
    }

    /// The rules of the Region.
    pub(super) fn rules_of(&self, slot: Slot) -> &ResolvedList {
        let (index, rules) = (&self.cluster.index, &*self.cluster.rules);
        if !rules.are_written() {
            return rules.configured();
        }
        let (no, mut lists) = (index.counters(slot).page(), self.lists.borrow_mut());
        if lists.len() <= no.0 as usize {
            lists.resize(no.0 as usize + 1, OnceCell::new());
        }
        let of_page = lists[no.0 as usize].get_or_init(|| {
            let (start_key, end_key) = index.page_range(no);
            (!rules.written().crosses(&start_key, end_key)).then(|| rules.list_at(&start_key))
        });
        of_page.unwrap_or_else(|| rules.list_at(&index.start_key(slot)))
    }

    /// True when some rule allows both stores, so that they can exchange replicas.
    pub(super) fn share_rule(&self, one: StoreId, other: StoreId) -> bool {
        let (index, rules) = (&self.cluster.index, &self.cluster.rules);
        let (Some(one), Some(other)) = (index.slot_of(one), index.slot_of(other)) else { return false };
        let mut all = rules.in_use().iter().flat_map(|list| &list.rules);
        all.any(|rule| rule.allows(one) && rule.allows(other))
    }
}

/// Mean size of the replicas on these stores.
pub(super) fn mean_region_kib(bins: &[Bin]) -> i64 {
    let load: i64 = bins.iter().map(|bin| bin.load).sum();
    let count: i64 = bins.iter().map(|bin| bin.count).sum();
    load / count.max(1)
}

pub(super) fn signed(kib: u64) -> i64 {
    i64::try_from(kib).unwrap_or(i64::MAX)
}

pub(super) fn unsigned(kib: i64) -> u64 {
    u64::try_from(kib).unwrap_or(0)
}

pub(super) fn real(kib: i64) -> f64 {
    kib as f64
}
