//! A store whose load is uneven, and the changes that could even it out. The cheapest come first: leader
//! transfers and exchanges, then splits, and then moves of replicas.
//!
//! A case opens only when the store is further from its share than noise explains, and stays open until the
//! store is even. A change must lower the strain of its two stores by more than their noise, so no later
//! change undoes it.

use std::collections::BTreeMap;

use smallvec::SmallVec;

use super::change::{HotAction, HotChange};
use super::search::{self, Choice, Sides};
use crate::balance::Targets;
use crate::cluster::Cluster;
use crate::explain::{LoadVerdict, Subject};
use crate::heat::{MEASURES, Measures, is_replicated, meaning};
use crate::model::{LoadKind, RegionId, StoreId, Time};
use crate::operator::{OperatorController, OperatorKind};
use crate::refusal::Refusal;

/// A case opens this far outside the even levels, plus the noise.
const OPENING_MARGIN: f64 = 0.03;
/// The same for its first copy.
const COPY_MARGIN: f64 = 0.05;
/// A store with one report needs to be this much further outside. The margin shrinks with each report.
const FIRST_REPORT_MARGIN: f64 = 0.3;
/// The levels of two stores must differ by this part of the higher one plus their noise, and by the second
/// number plus half their noise more than a change shifts.
const GAP_PART_MIN: f64 = 0.04;
const GAIN_MIN: f64 = 0.025;
/// A replica with less than this part of a store's share does little for its copy. It moves only for a store
/// that is still off by the second number once all Regions have reported their load, which takes this long in
/// ms.
const SMALL_PART: f64 = 0.01;
const SMALL_COPY_MARGIN: f64 = 0.1;
const SMALL_PATIENCE_MS: u64 = 70_000;
/// Moving a leader's replica also interrupts its clients, so it has to gain this many times as much as that
/// of a follower.
const LEADER_MOVE_FACTOR: f64 = 1.5;
/// Replicas move only for an imbalance that has lasted this long, and for reads only if no transfer has
/// helped for as long, unless their target needs more data anyway. In ms.
const PATIENCE_MS: u64 = 20_000;
/// A case stays open for this time in ms after its last change, in which reports confirm the effect. After
/// that, it stays open only if it could also open again.
const STALLED_MS: u64 = 60_000;
/// The choices are searched again after this time in ms. The pause doubles while nothing helps, up to
/// `STALLED_MS`.
const SEARCH_MS: u64 = 5_000;
/// Choices that are checked against the rules and the stores for one change.
const CHECKS_MAX: usize = 128;

#[derive(Debug)]
pub(super) struct Case {
    store: StoreId,
    sides: Sides,
    /// How far the least even measure is off. 0 while the store seems even.
    pub urgency: f64,
    opened: Time,
    changed: Time,
    /// When the last leader was transferred.
    transferred: Time,
    /// A replica has moved in this case, so further ones may until the store is even.
    has_copied: bool,
    choices: Vec<Choice>,
    search_at: Time,
    /// What the last attempt has found. None before the first one.
    verdict: Option<LoadVerdict>,
}

pub(super) enum Outcome {
    Started(HotChange),
    /// The best change waits for the limits of these stores.
    WaitsFor([StoreId; 2]),
    Nothing,
}

/// A choice that helps with the present loads.
struct Ranked {
    /// It has the kind of load that it helps with.
    change: HotChange,
    in_return: Option<HotChange>,
    gain: f64,
    /// See [`SMALL_PART`].
    is_small: bool,
}

/// Why none of the helpful choices has started so far.
#[derive(Default)]
struct Obstacles {
    /// The refusal of the best choice.
    first: Option<Refusal>,
    /// The gain and the stores of the best choice that only has to wait.
    waiting: Option<(f64, [StoreId; 2])>,
    /// The stores whose limits are used up.
    exhausted: SmallVec<[StoreId; 4]>,
    /// The first of their limits that is too low to wait for.
    throttled: Option<Refusal>,
    /// A leader transfer is possible soon, so a copy would be wasted.
    awaits_transfer: bool,
}

impl Case {
    fn new(store: StoreId, now: Time) -> Case {
        let (sides, choices) = (Sides::default(), Vec::new());
        Case {
            store,
            sides,
            urgency: 0.0,
            opened: now,
            changed: now,
            transferred: now,
            has_copied: false,
            choices,
            search_at: now,
            verdict: None,
        }
    }

    /// The case of a store by its present load. None if the store needs none.
    pub fn evaluate(cluster: &Cluster, store: StoreId, known: Option<Case>, now: Time) -> Option<Case> {
        let (share, gauge) = (cluster.shares.get(store)?, cluster.heat.gauge(store)?);
        let recent = known.as_ref().filter(|case| now.ms_since(case.changed) < STALLED_MS);
        let (mut sides, mut urgency) = (Sides::default(), 0.0_f64);
        for (m, level) in cluster.levels(store, Measures::default()) {
            let (is_busy, off) = excess(cluster, level);
            let margin = OPENING_MARGIN + share.noise[m] + FIRST_REPORT_MARGIN / gauge.weight(m);
            sides[m] = if off > margin { Some(is_busy) } else { recent.and_then(|case| case.sides[m]) };
            if sides[m] == Some(is_busy) {
                urgency = urgency.max(off);
            }
        }
        if sides == Sides::default() {
            return None;
        }
        let mut case = known.unwrap_or_else(|| Case::new(store, now));
        if urgency == 0.0 {
            (case.choices, case.verdict, case.search_at) = (Vec::new(), None, now);
        } else if sides.iter().zip(case.sides).any(|(new, old)| new.is_some() && *new != old) {
            case.search_at = case.search_at.min(now.after_ms(SEARCH_MS));
        }
        Some(Case { sides, urgency, ..case })
    }

    /// A store has given or taken load for a case with these sides. It passes on what that makes uneven,
    /// because it could otherwise end just short of a case of its own.
    pub fn involve(cases: &mut BTreeMap<StoreId, Case>, store: StoreId, cause: Sides, now: Time) {
        let case = cases.entry(store).or_insert_with(|| Case::new(store, now));
        // A store that takes load because it is idle itself stays a taker.
        let is_own = case.urgency > 0.0;
        for (side, cause) in case.sides.iter_mut().zip(cause) {
            *side = if is_own { side.or(cause) } else { cause.or(*side) };
        }
        case.changed = now;
    }

    pub fn sides(&self) -> Sides {
        self.sides
    }

    pub fn is_due(&self, now: Time) -> bool {
        self.urgency > 0.0 && (!self.choices.is_empty() || now >= self.search_at)
    }

    pub fn is_undecided(&self) -> bool {
        self.urgency > 0.0 && matches!(self.verdict, None | Some(LoadVerdict::Moving | LoadVerdict::Watching))
    }

    pub fn verdict(&self) -> LoadVerdict {
        if self.urgency > 0.0 {
            self.verdict.clone().unwrap_or(LoadVerdict::Watching)
        } else {
            LoadVerdict::Even
        }
    }

    pub fn search_again(&mut self) {
        self.search_at = Time(0);
    }

    /// Searches the choices again if that is due and the budget of Regions allows it. Returns false if the
    /// case has to wait.
    pub fn search(&mut self, cluster: &Cluster, budget: &mut usize, now: Time) -> bool {
        if now < self.search_at || *budget == 0 {
            return !self.choices.is_empty();
        }
        self.choices = search::choices(cluster, self.store, &self.sides, budget);
        self.search_at = now.after_ms(now.ms_since(self.changed).clamp(SEARCH_MS, STALLED_MS));
        true
    }

    /// Starts the best change that is possible now.
    pub fn advance(
        &mut self,
        control: &mut OperatorController,
        targets: &Targets,
        resting: &BTreeMap<RegionId, Time>,
        others: &BTreeMap<StoreId, Case>,
        now: Time,
    ) -> Outcome {
        let mut obstacles = Obstacles::default();
        let mut is_watching = false;
        for action in [HotAction::TransferLeader, HotAction::Split, HotAction::MoveReplica] {
            let mut ranked = self.ranked(&control.cluster, action);
            if action == HotAction::MoveReplica {
                let helpful = ranked.len();
                ranked.retain(|it| {
                    let other =
                        others.get(&it.change.other_than(self.store)).filter(|other| other.urgency > 0.0);
                    targets.lacks_data(&control.cluster, it.change.to)
                        || self.may_copy(it, now) && other.is_none_or(|other| other.may_copy(it, now))
                });
                is_watching = ranked.len() < helpful;
            }
            if let Some(change) = obstacles.start_first(control, targets, resting, &ranked, now) {
                let is_free =
                    |it: &HotChange| control.kind(it.region).is_none() && it.region != change.region;
                self.choices.retain(|choice| is_free(&choice.change) && choice.in_return.iter().all(is_free));
                (self.changed, self.verdict) = (now, Some(LoadVerdict::Moving));
                self.search_at = self.search_at.min(now.after_ms(SEARCH_MS));
                match action {
                    HotAction::TransferLeader => self.transferred = now,
                    // The parts may fit where the whole did not.
                    HotAction::Split => (self.opened, self.transferred, self.has_copied) = (now, now, false),
                    HotAction::MoveReplica => self.has_copied = true,
                }
                return Outcome::Started(change);
            }
            if obstacles.awaits_transfer {
                break;
            }
        }
        // The other Regions of the store may help more than those that are left from this search.
        let had_success = self.verdict == Some(LoadVerdict::Moving);
        let waits = obstacles.waiting.is_some();
        self.verdict = Some(match obstacles.first.or(obstacles.throttled) {
            Some(refusal) if waits => LoadVerdict::Waiting(refusal),
            _ if is_watching || had_success => LoadVerdict::Watching,
            Some(refusal) => LoadVerdict::Blocked(refusal),
            None => LoadVerdict::NothingHelps,
        });
        if waits {
            self.changed = now;
        } else {
            self.choices.clear();
            if had_success || is_watching {
                self.search_at = if had_success { now } else { now.after_ms(SEARCH_MS) };
            } else if let Some(LoadVerdict::Blocked(Refusal::Resting { left_ms, .. })) = self.verdict {
                self.search_at = self.search_at.min(now.after_ms(left_ms));
            }
        }
        // While only the limit of operators is used up, the balance of sizes may as well use the stores.
        let stores = obstacles.waiting.map(|(_, stores)| stores);
        stores
            .filter(|stores| stores.iter().any(|it| obstacles.exhausted.contains(it)))
            .map_or(Outcome::Nothing, Outcome::WaitsFor)
    }

    /// True once the case has waited long enough for cheaper changes than this copy.
    fn may_copy(&self, copy: &Ranked, now: Time) -> bool {
        let since = if copy.change.kind == LoadKind::Read && !self.has_copied {
            self.transferred
        } else {
            self.opened
        };
        now.ms_since(since) >= PATIENCE_MS
            && (!copy.is_small || now.ms_since(self.opened) >= SMALL_PATIENCE_MS)
    }

    /// The changes of this kind that help with the present loads, the best first.
    fn ranked(&self, cluster: &Cluster, action: HotAction) -> Vec<Ranked> {
        let of_kind = self.choices.iter().filter(|choice| choice.change.action == action);
        let mut ranked: Vec<_> = of_kind.filter_map(|choice| self.rank_choice(cluster, choice)).collect();
        ranked.sort_by(|a, b| b.gain.total_cmp(&a.gain));
        ranked
    }

    /// None if the choice does not help.
    fn rank_choice(&self, cluster: &Cluster, choice: &Choice) -> Option<Ranked> {
        let Choice { change, in_return, load, notable, moves_leader, .. } = choice;
        let (giver, taker) = (cluster.shares.get(change.from)?, cluster.shares.get(change.to)?);
        let (given, taken) = (cluster.virtual_load(change.from), cluster.virtual_load(change.to));
        let settings = &cluster.config.scheduler_settings.hot_balance;
        let is_small = |m: usize| load[m] < SMALL_PART * giver.fair[m].min(taker.fair[m]);
        let serves = |m: usize| -> Option<bool> {
            let is_busy =
                self.sides[m].filter(|is_busy| notable[m] && *is_busy == (change.from == self.store))?;
            let (high, low) = (giver.level(&given, m)?, taker.level(&taken, m)?);
            let (own, noise) = if is_busy { (high, giver.noise[m]) } else { (low, taker.noise[m]) };
            let margin = match change.action {
                HotAction::MoveReplica if is_small(m) => SMALL_COPY_MARGIN + noise,
                HotAction::MoveReplica if !self.has_copied => COPY_MARGIN + noise,
                HotAction::MoveReplica | HotAction::TransferLeader | HotAction::Split => 0.0,
            };
            let (side, off) = excess(cluster, own);
            let (lost, won) = (load[m] / giver.fair[m], load[m] / taker.fair[m]);
            // With a higher tolerance, a store counts as busier than it is, so it takes less.
            let (gap, noise) =
                (high - ((low + won) * settings.target_factor() - won), giver.noise[m].hypot(taker.noise[m]));
            let helps = giver.peers(m) == taker.peers(m)
                && high >= settings.giving_level()
                && gap - noise >= GAP_PART_MIN * high
                && gap - noise / 2.0 - f64::midpoint(lost, won) >= GAIN_MIN;
            Some(side == is_busy && off > margin && (helps || change.action == HotAction::Split))
        };
        let measure = (0..MEASURES).find(|m| serves(*m) == Some(true) && !choice.upsets_counts(cluster))?;
        // The queries that write follow the leader. A copy for their sake must not overload its store with
        // the written data.
        let overloads = |m: usize| {
            is_replicated(m)
                && taker
                    .level(&(taken + *load), m)
                    .is_some_and(|level| level > settings.even_level() + COPY_MARGIN)
        };
        let is_for_queries = meaning(measure).0 == LoadKind::Write && !is_replicated(measure);
        if change.moves_replica() && is_for_queries && (0..MEASURES).any(overloads) {
            return None;
        }
        let strain = |store, by: Measures| cluster.added_strain(store, &by, Measures::default());
        let gain = match change.action {
            HotAction::Split => load[measure],
            HotAction::TransferLeader | HotAction::MoveReplica => {
                -strain(change.from, *load * -1.0) - strain(change.to, *load)
            }
        };
        let cost = match in_return {
            Some(_) => 2.0,
            None if *moves_leader && change.moves_replica() => LEADER_MOVE_FACTOR,
            None => 1.0,
        };
        let of_kind = |change: HotChange| HotChange { kind: meaning(measure).0, ..change };
        let (change, in_return) = (of_kind(*change), in_return.map(of_kind));
        (gain > 0.0).then(|| Ranked { change, in_return, gain: gain / cost, is_small: is_small(measure) })
    }
}

impl Obstacles {
    /// Starts the first of the changes that can start, and notes why the better ones cannot.
    fn start_first(
        &mut self,
        control: &mut OperatorController,
        targets: &Targets,
        resting: &BTreeMap<RegionId, Time>,
        ranked: &[Ranked],
        now: Time,
    ) -> Option<HotChange> {
        let mut checks = 0;
        for Ranked { change, in_return, gain, .. } in ranked {
            // It is cheaper to wait for a good change than to make several that gain much less.
            if checks == CHECKS_MAX || self.waiting.is_some_and(|(best, _)| *gain < best / 2.0) {
                break;
            }
            if self.exhausted.contains(&change.from) || self.exhausted.contains(&change.to) {
                continue;
            }
            checks += 1;
            let is_transfer = change.action == HotAction::TransferLeader;
            // The replicas of a Region can move one after another.
            let rests = resting.get(&change.region).filter(|_| !change.moves_replica());
            let refusal = match rests {
                Some(until) => Refusal::Resting { region: change.region, left_ms: until.ms_since(now) },
                None => match change.start(control, targets, now) {
                    Ok(()) => {
                        // If this half cannot start, the other store becomes uneven, and its own case sees to
                        // that.
                        let may_start = |_: &HotChange| control.may_start(OperatorKind::HotRegion).is_ok();
                        let _ = in_return.filter(may_start).map(|back| back.start(control, targets, now));
                        return Some(*change);
                    }
                    Err(refusal) => refusal,
                },
            };
            match refusal {
                Refusal::StoreLimit { store, .. } | Refusal::MovesInFlight { store, .. } => {
                    self.exhausted.push(store);
                    if refusal.is_worth_waiting() {
                        self.wait(control, change, *gain, refusal, now);
                    } else {
                        self.throttled.get_or_insert(refusal);
                    }
                }
                Refusal::OperatorLimit { .. } | Refusal::IdsLacking { .. } => {
                    self.wait(control, change, *gain, refusal, now);
                    break;
                }
                Refusal::Resting { .. }
                | Refusal::PeerUnhealthy(_)
                | Refusal::StoreBusy(_)
                | Refusal::IgnoredTransfer { .. }
                    if is_transfer =>
                {
                    self.awaits_transfer = true;
                    self.wait(control, change, *gain, refusal, now);
                }
                refusal if self.first.is_none() => {
                    control.notes.refused(Subject::Region(change.region), refusal.clone(), now);
                    self.first = Some(refusal);
                }
                _ => {}
            }
        }
        None
    }

    fn wait(
        &mut self,
        control: &mut OperatorController,
        change: &HotChange,
        gain: f64,
        why: Refusal,
        now: Time,
    ) {
        if self.waiting.is_none() {
            control.notes.count(&why, now);
            (self.waiting, self.first) = (Some((gain, [change.from, change.to])), Some(why));
        }
    }
}

/// Whether a store with this level is busier than its share, and how far it is outside the even levels.
/// Negative inside.
fn excess(cluster: &Cluster, level: f64) -> (bool, f64) {
    let even = cluster.config.scheduler_settings.hot_balance.even_level();
    if level > 1.0 { (true, level - even) } else { (false, 1.0 / even - level) }
}
