//! A store whose load is uneven, and the changes that could even it out. A move starts only if it pays, and
//! the cheapest kinds come first: leader transfers, then splits, and then moves of replicas.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use super::change::{HotAction, HotChange};
use super::search::{self, Choice, Sides};
use crate::balance::Targets;
use crate::cluster::{Cluster, LoadMove, Payoff};
use crate::explain::{LoadVerdict, Subject};
use crate::heat::WorkKind;
use crate::model::{RegionId, StoreId, Time};
use crate::operator::OperatorController;
use crate::refusal::Refusal;

/// A case stays open for this time in ms after its imbalance has last stood out from the noise, unless the
/// store is even.
const OPEN_MS: u64 = 120_000;
/// A store gets at most this part of its share of the reads before its reports confirm them, or else one
/// Region, or as much as they have just confirmed.
const STEP_PART: f64 = 0.2;
/// The choices are searched again after a time between these in ms, which grows while nothing helps.
const SEARCH_MS: (u64, u64) = (5_000, 60_000);
/// Choices that are checked against the rules and the stores for one change.
const CHECKS_MAX: usize = 128;
/// The best choices of each kind that a waiting case keeps, because it prices them again in each run.
const WAITING_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct Case {
    store: StoreId,
    sides: Sides,
    pub urgency: f64,
    /// When its imbalance has last stood out from the noise.
    evident: Time,
    /// When the case has opened or last started a change.
    changed: Time,
    /// When it has opened, or a transfer or split has last changed its store. Only the imbalance of reads
    /// that has outlasted those is a reason for a copy.
    pub relieved: Time,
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

/// One attempt to start a change, and why none has started so far.
#[derive(Default)]
struct Attempt {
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
    /// The gain and the target of the best choice that waits until its target has confirmed earlier reads.
    confirming: Option<(f64, StoreId)>,
    /// A choice would help, but does not pay yet.
    is_too_early: bool,
}

impl Case {
    /// The case of a store by its present load. None if the store needs none.
    pub fn evaluate(cluster: &Cluster, store: StoreId, known: Option<Case>, now: Time) -> Option<Case> {
        let even = cluster.config.scheduler_settings.hot_balance.even_level();
        let recent = known.as_ref().filter(|case| now.ms_since(case.evident) < OPEN_MS);
        let (mut sides, mut urgency) = (Sides::default(), 0.0_f64);
        for (at, level) in cluster.standing(store).into_iter().enumerate() {
            let Some(level) = level.filter(|level| level.pressure() > 0.0) else { continue };
            let is_off = |is_busy: &bool| if *is_busy { level.now > even } else { level.now < 1.0 / even };
            let imbalance = level.record.imbalance;
            sides[at] =
                imbalance.map(|it| it > 0.0).or(recent.and_then(|case| case.sides[at])).filter(is_off);
            urgency = urgency.max(imbalance.unwrap_or_default().abs());
        }
        if sides == Sides::default() {
            return None;
        }
        let mut case = known.unwrap_or_else(|| Case {
            store,
            sides,
            urgency,
            evident: now,
            changed: now,
            relieved: now,
            choices: Vec::new(),
            search_at: now,
            verdict: None,
        });
        if sides.iter().zip(case.sides).any(|(new, old)| new.is_some() && *new != old) {
            case.search_at = case.search_at.min(now.after_ms(SEARCH_MS.0));
        }
        let evident = if urgency > 0.0 { now } else { case.evident };
        Some(Case { sides, urgency, evident, ..case })
    }

    pub fn is_due(&self, now: Time) -> bool {
        !self.choices.is_empty() || now >= self.search_at
    }

    pub fn is_undecided(&self) -> bool {
        matches!(self.verdict, None | Some(LoadVerdict::Moving))
    }

    pub fn verdict(&self) -> LoadVerdict {
        self.verdict.clone().unwrap_or(LoadVerdict::Watching)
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
        self.search_at = now.after_ms((now.ms_since(self.changed) / 4).clamp(SEARCH_MS.0, SEARCH_MS.1));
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
        let (mut attempt, mut best) = (Attempt::default(), BTreeSet::new());
        for action in [HotAction::TransferLeader, HotAction::Split, HotAction::MoveReplica] {
            let cluster = &control.cluster;
            let of_action = self.choices.iter().filter(|choice| choice.change.action == action);
            let rank =
                |choice| attempt.rank(cluster, choice, self.priced(cluster, targets, choice, others), now);
            let mut ranked: Vec<(f64, HotChange)> = of_action.filter_map(rank).collect();
            // It is cheaper to wait for reports than to make many changes that gain much less.
            ranked.retain(|(gain, _)| attempt.confirming.is_none_or(|(best, _)| *gain >= best / 4.0));
            ranked.sort_by(|a, b| b.0.total_cmp(&a.0));

            if let Some(change) = attempt.start_first(control, targets, resting, &ranked, now) {
                self.choices.retain(|choice| control.kind(choice.change.region).is_none());
                (self.changed, self.verdict) = (now, Some(LoadVerdict::Moving));
                self.search_at = self.search_at.min(now.after_ms(SEARCH_MS.0));
                return Outcome::Started(change);
            }
            best.extend(ranked.iter().take(WAITING_MAX).map(|(_, change)| (change.region, change.to)));
            if attempt.awaits_transfer {
                break;
            }
        }
        self.choices.retain(|choice| best.contains(&(choice.change.region, choice.change.to)));
        self.conclude(attempt, now)
    }

    /// The move of a choice, with the cost and the evidence that count now.
    fn priced(
        &self,
        cluster: &Cluster,
        targets: &Targets,
        choice: &Choice,
        others: &BTreeMap<StoreId, Case>,
    ) -> LoadMove {
        let mut load = choice.load;
        load.copy_kib.take_if(|_| targets.needs_move(cluster, load.from, load.to));
        if load.copy_kib.is_some() && !cluster.is_saturated(load.from) {
            let other = others.get(&choice.change.other_than(self.store)).map_or(Time(0), |it| it.relieved);
            load.evidence.read_since = load.evidence.read_since.max(self.relieved).max(other);
        }
        load
    }

    /// Notes why no change has started, and when to try again.
    fn conclude(&mut self, attempt: Attempt, now: Time) -> Outcome {
        let had_success = self.verdict == Some(LoadVerdict::Moving);
        let waits = attempt.waiting.is_some();
        self.verdict = Some(match (attempt.first.or(attempt.throttled), attempt.confirming) {
            (Some(refusal), _) if waits => LoadVerdict::Waiting(refusal),
            (_, Some((_, store))) => LoadVerdict::Confirming(store),
            (Some(refusal), None) => LoadVerdict::Blocked(refusal),
            (None, None) if attempt.is_too_early => LoadVerdict::Watching,
            (None, None) => LoadVerdict::NothingHelps,
        });

        if waits || attempt.confirming.is_some() {
            self.changed = now;
        }
        if !waits {
            self.choices.clear();
            // The other Regions of the store may help more than those that are left from this search.
            if had_success && attempt.confirming.is_none() {
                (self.search_at, self.verdict) = (now, None);
            }
        }
        // While only the limit of operators is used up, the balance of sizes may as well use the stores.
        let stores = attempt.waiting.map(|(_, stores)| stores);
        stores
            .filter(|stores| stores.iter().any(|it| attempt.exhausted.contains(it)))
            .map_or(Outcome::Nothing, Outcome::WaitsFor)
    }
}

impl Attempt {
    /// The net gain of a choice, and its change with the kind of load that it helps with. None if it does not
    /// pay, or has to wait for reports.
    fn rank(
        &mut self,
        cluster: &Cluster,
        choice: &Choice,
        load: LoadMove,
        now: Time,
    ) -> Option<(f64, HotChange)> {
        if choice.change.action == HotAction::Split {
            return Some((load.work.0.iter().sum(), choice.change));
        }
        let Payoff { net: gain, kind } = cluster.payoff(&load, now)?;
        if gain <= 0.0 {
            self.is_too_early = true;
            return None;
        }
        if !fits_step(cluster, &load) {
            self.confirming = self.confirming.filter(|(best, _)| *best >= gain).or(Some((gain, load.to)));
            self.awaits_transfer |= choice.change.action == HotAction::TransferLeader;
            return None;
        }
        Some((gain, HotChange { kind: kind.load_kind(), ..choice.change }))
    }

    /// Starts the first of the changes that can start, and notes why the better ones cannot.
    fn start_first(
        &mut self,
        control: &mut OperatorController,
        targets: &Targets,
        resting: &BTreeMap<RegionId, Time>,
        ranked: &[(f64, HotChange)],
        now: Time,
    ) -> Option<HotChange> {
        let mut checks = 0;
        for (gain, change) in ranked {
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
                    Ok(()) => return Some(*change),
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

/// True if the target of the move may get its reads now. See [`STEP_PART`].
fn fits_step(cluster: &Cluster, load: &LoadMove) -> bool {
    let (reads, heat) = (load.work[WorkKind::Reads], &cluster.heat);
    let level =
        cluster.standing(load.to)[WorkKind::Reads as usize].filter(|_| reads > 0.0 && !heat.is_forecast);
    level.zip(heat.gauge(load.to)).is_none_or(|(level, gauge)| {
        let (got, rise) = gauge.filling();
        let running = heat.work(cluster.influence_on(load.to).load)[WorkKind::Reads];
        let (unconfirmed, step) =
            ((got - rise).max(0.0) + running, (level.record.fair * STEP_PART).max(got.min(rise)));
        unconfirmed + reads <= step || unconfirmed < step / 4.0
    })
}
