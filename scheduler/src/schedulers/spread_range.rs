//! Spreads the Regions of key ranges evenly over the stores, either continuously (`scatter-range-scheduler`)
//! or once per job (`balance-range-scheduler`). A pass first counts how much of the range each store has, and
//! then evens that out. Size and leader balancing leave these Regions alone, because they would undo the
//! spread.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::cluster::{Cluster, GroupShare, SchedulerName, SchedulerState, may_give_leader, may_take};
use crate::config::{KeyRange, Spread};
use crate::effect::Effect;
use crate::explain::Subject;
use crate::index::{Slot, flag};
use crate::model::{Peer, PeerId, PeerRole, RegionView, StoreId, Time, is_tiflash_label};
use crate::operator::{
    Cause, OperatorController, OperatorKind, OperatorPlan, Scatter, Step, outcome, scatter_steps,
};
use crate::refusal::Refusal;

/// Regions that one run looks at, for all ranges together.
const REGIONS_PER_RUN: usize = 2_048;
/// Pause after a pass that found nothing to move, in ms.
const IDLE_MS: u64 = 30_000;
/// Pause after a pass that found something. Its moves then are done or on their way. In ms.
const AGAIN_MS: u64 = 2_000;
/// An event of a job that the caller has not stored yet is sent again after this time in ms.
const REPORT_AGAIN_MS: u64 = 10_000;

/// Key ranges whose Regions are spread.
struct Target {
    /// The name of the range, or the ID of the job.
    name: String,
    ranges: Vec<KeyRange>,
    spread: Spread,
    cause: Cause,
}

/// What the stores have of the ranges, and how far the pass is.
#[derive(Debug, Default)]
struct Pass {
    shares: BTreeMap<StoreId, GroupShare>,
    /// False while the pass still counts.
    moves: bool,
    /// Index of the range, and the key in it at which the pass continues. None: at its start.
    nth: usize,
    next_key: Option<Bytes>,
    /// A Region was moved, or could not be moved yet.
    has_found: bool,
    run_at: Time,
}

#[derive(Debug, Default)]
pub(super) struct SpreadRange {
    passes: BTreeMap<String, Pass>,
    /// The running job and when it began.
    job: Option<(u64, Time)>,
    /// The last event of a job, and when it was sent.
    reported: Option<(u64, bool, Time)>,
}

impl SpreadRange {
    /// True in the middle of a pass over a range.
    pub fn is_under_way(&self) -> bool {
        self.passes.values().any(|pass| pass.moves || pass.nth > 0 || pass.next_key.is_some())
    }

    /// Counts the timeout of a job from its start under an earlier planner.
    pub fn resume_job(&mut self, job: u64, began: Time) {
        self.job = Some((job, began));
    }

    /// Looks at the next Regions of each range, and starts moves within the limits.
    pub fn run(&mut self, control: &mut OperatorController, now: Time) {
        let settings = &control.cluster.config.scheduler_settings;
        let mut targets = Vec::new();
        for (name, range) in &settings.scatter_ranges {
            if control.cluster.range_state(name, now) == SchedulerState::Runs {
                targets.push(Target {
                    name: format!("range {name}"),
                    ranges: vec![range.clone()],
                    spread: Spread::All,
                    cause: Cause::ScatterRange,
                });
            }
        }
        let job = settings.range_jobs.first().cloned();
        if job.is_none() {
            // Once a user has removed the scheduler with its jobs, the next job gets the ID of the first one.
            (self.job, self.reported) = (None, None);
        }
        let job = job.filter(|_| control.cluster.check_scheduler(SchedulerName::BalanceRange, now).is_ok());
        match &job {
            Some(job) if self.has_ended(job.id) => self.report(control, job.id, true, now),
            Some(job) => targets.push(Target {
                name: format!("job {}", job.id),
                ranges: job.ranges.clone(),
                spread: job.spread,
                cause: Cause::BalanceRange,
            }),
            None => {}
        }
        self.passes.retain(|name, _| targets.iter().any(|target| target.name == *name));
        let looked_at = REGIONS_PER_RUN / targets.len().max(1);
        for (nth, target) in targets.iter().enumerate() {
            let pass = self.passes.entry(target.name.clone()).or_default();
            let is_even = pass.advance(control, target, &targets[..nth], looked_at.max(1), now);
            if let Some(job) = job.as_ref().filter(|_| target.cause == Cause::BalanceRange) {
                let began = match self.job {
                    Some((id, began)) if id == job.id => began,
                    _ => now,
                };
                self.job = Some((job.id, began));
                let is_over = is_even || now.ms_since(began) >= job.timeout_ms;
                self.report(control, job.id, is_over, now);
            }
        }
    }

    /// True when the planner has reported the end of the job.
    fn has_ended(&self, job: u64) -> bool {
        self.reported.is_some_and(|(id, is_over, _)| is_over && id == job)
    }

    /// Tells the caller that a job has begun or is over, until the configuration shows it.
    fn report(&mut self, control: &mut OperatorController, job: u64, is_over: bool, now: Time) {
        let is_known = self.reported.is_some_and(|(id, over, at)| {
            (id, over) == (job, is_over) && (!is_over || now.ms_since(at) < REPORT_AGAIN_MS)
        });
        if !is_known {
            self.reported = Some((job, is_over, now));
            control.send(Effect::RangeJob { job, is_over });
        }
    }
}

impl Pass {
    /// Looks at the next Regions. Returns true when a whole pass has found the Regions spread evenly. Regions
    /// in the range of an earlier target do not move for this one. Otherwise, the two passes could undo each
    /// other's moves.
    fn advance(
        &mut self,
        control: &mut OperatorController,
        target: &Target,
        earlier: &[Target],
        regions_max: usize,
        now: Time,
    ) -> bool {
        let mut looked_at = 0;
        while now >= self.run_at && looked_at < regions_max {
            let Some(range) = target.ranges.get(self.nth) else {
                if self.finish(now) {
                    return true;
                }
                continue;
            };

            let key = self.next_key.as_ref().unwrap_or(&range.start_key);
            let (slots, next) = control.cluster.index.page_from(key);
            looked_at += slots.len().max(1);
            for slot in slots {
                let view = control.cluster.index.view(slot);
                // Labels can keep Regions where they are. They count, but do not move.
                let is_kept = || {
                    control.cluster.check_balance(slot).is_err()
                        || earlier.iter().flat_map(|other| &other.ranges).any(|other| other.holds(&view.meta))
                };
                if !range.holds(&view.meta) || self.moves && is_kept() {
                    continue;
                }

                if !self.moves {
                    let placed = places(control, &view, slot);
                    self.count(&control.cluster, target.spread, &placed, 1);
                } else if control.cluster.index.counters(slot).has(flag::OPERATOR) {
                    self.has_found = true;
                } else if let Err(refusal) = self.spread(control, target, &view, slot, now) {
                    let is_limit =
                        matches!(refusal, Refusal::OperatorLimit { .. } | Refusal::IdsLacking { .. });
                    // A Region that can never move does not keep a job from its end.
                    self.has_found |=
                        is_limit || refusal.may_pass() || control.cluster.awaits_repair(view.meta.id);
                    control.notes.refused(Subject::Region(view.meta.id), refusal, now);
                    if is_limit {
                        // The next run continues with this page. Regions that have moved meanwhile have an
                        // operator.
                        return false;
                    }
                }
            }

            let is_inside = |next: &Bytes| range.end_key.is_empty() || *next < range.end_key;
            self.next_key = next.filter(is_inside);
            self.nth += usize::from(self.next_key.is_none());
        }
        false
    }

    /// Goes on from counting to moving, or from moving to a pause before the next pass. Returns true if the
    /// pass has found the Regions spread evenly.
    fn finish(&mut self, now: Time) -> bool {
        let is_even = self.moves && !self.has_found;
        let pause_ms = match (self.moves, self.has_found) {
            (false, _) => 0,
            (true, false) => IDLE_MS,
            (true, true) => AGAIN_MS,
        };

        let run_at = now.after_ms(pause_ms);
        *self = if self.moves {
            Pass { run_at, ..Pass::default() }
        } else {
            Pass { shares: std::mem::take(&mut self.shares), moves: true, run_at, ..Pass::default() }
        };
        is_even
    }

    /// Moves replicas and the leadership of a Region to stores that have fewer of its range.
    fn spread(
        &mut self,
        control: &mut OperatorController,
        target: &Target,
        view: &RegionView,
        slot: Slot,
        now: Time,
    ) -> Result<(), Refusal> {
        let present = (view.meta.peers.clone(), view.leader.id);
        self.count(&control.cluster, target.spread, &present, -1);
        let steps = self.steps(&control.cluster, target.spread, view, slot, now);
        let started = steps.and_then(|steps| {
            if steps.is_empty() {
                return Ok(None);
            }
            control.may_start(OperatorKind::Region)?;
            let placed = outcome(view, &steps);
            control.start(now, slot, view, OperatorPlan::new(target.cause, steps))?;
            Ok(Some(placed))
        });
        self.has_found |= matches!(started, Ok(Some(_)));
        let placed = started.as_ref().ok().and_then(Option::as_ref).unwrap_or(&present);
        self.count(&control.cluster, target.spread, placed, 1);
        started.map(|_| ())
    }

    /// The steps that spread a Region. Unlike for a client that scatters new Regions, the limits of the
    /// stores apply.
    fn steps(
        &self,
        cluster: &Cluster,
        spread: Spread,
        view: &RegionView,
        slot: Slot,
        now: Time,
    ) -> Result<Vec<Step>, Refusal> {
        let share = |store: StoreId| self.shares.get(&store).copied().unwrap_or_default();
        // `grant-leader-scheduler` would move the leadership back.
        let leader_store = cluster.stores.get(view.leader.store);
        let keeps_leader = leader_store.is_some_and(|store| may_give_leader(cluster, store).is_err());
        let moves = |peer: &Peer| {
            let is_kept = keeps_leader && peer.id == view.leader.id;
            spread != Spread::Leaders && !is_kept && is_spread(cluster, spread, peer)
        };
        let moves_leader = !keeps_leader && matches!(spread, Spread::All | Spread::Leaders);
        let steps =
            scatter_steps(cluster, view, &Scatter { share: &share, moves: &moves, moves_leader }, now)?;
        let weight = cluster.weight_kib(slot);
        for step in &steps {
            if let Step::AddLearner(new) = step {
                let store = cluster.stores.get(new.store).ok_or(Refusal::UnknownStore(new.store))?;
                may_take(cluster, store, weight, now)?;
            }
        }
        Ok(steps)
    }

    /// Adds a Region to the shares of its stores, or takes it out again.
    fn count(&mut self, cluster: &Cluster, spread: Spread, placed: &(Vec<Peer>, PeerId), by: i64) {
        let (peers, leader) = placed;
        let mut counted = BTreeSet::new();
        // While an operator runs, a store can occur twice.
        for peer in peers.iter().filter(|peer| is_spread(cluster, spread, peer) && counted.insert(peer.store))
        {
            let share = self.shares.entry(peer.store).or_default();
            share.replicas = share.replicas.saturating_add_signed(by);
            share.leaders = share.leaders.saturating_add_signed(if peer.id == *leader { by } else { 0 });
        }
    }
}

/// The peers and the leader of a Region once its operator is done.
fn places(control: &OperatorController, view: &RegionView, slot: Slot) -> (Vec<Peer>, PeerId) {
    let is_moving = control.cluster.index.counters(slot).has(flag::OPERATOR);
    let operator = control.operator(view.meta.id).filter(|_| is_moving);
    operator
        .map_or_else(|| (view.meta.peers.clone(), view.leader.id), |operator| outcome(view, &operator.steps))
}

/// True when the peer is among those that are spread evenly.
fn is_spread(cluster: &Cluster, spread: Spread, peer: &Peer) -> bool {
    let on_tiflash = || {
        let labels = cluster.stores.get(peer.store).map_or(&[][..], |store| &store.meta.labels);
        labels.iter().any(|label| is_tiflash_label(&label.key, &label.value))
    };
    match spread {
        Spread::All => true,
        Spread::Leaders => peer.role != PeerRole::Learner,
        Spread::Replicas { on_tiflash: wanted } => on_tiflash() == wanted,
        Spread::Learners { on_tiflash: wanted } => peer.role == PeerRole::Learner && on_tiflash() == wanted,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_cluster;
    use crate::model::{StoreLabel, StoreMeta};

    #[test]
    fn only_stores_of_tiflash_count_as_tiflash() {
        let mut cluster = test_cluster(&[1, 2, 3], &[]);
        for (id, engine) in [(2, "tiflash"), (3, "tiflash_compute")] {
            let labels = vec![StoreLabel { key: "engine".to_owned(), value: engine.to_owned() }];
            cluster.stores.put(StoreMeta { id: StoreId(id), labels, ..StoreMeta::default() }, Time(0));
        }
        let spread = |on_tiflash| {
            let learner = |store: &u64| Peer::learner(PeerId(*store), StoreId(*store));
            let counts = |store: &u64| is_spread(&cluster, Spread::Learners { on_tiflash }, &learner(store));
            [1, 2, 3].into_iter().filter(counts).collect::<Vec<_>>()
        };
        assert_eq!((spread(true), spread(false)), (vec![2], vec![1, 3]));
    }
}
