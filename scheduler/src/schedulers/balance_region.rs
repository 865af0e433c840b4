//! Balances sizes, and then spreads skewed tables. It makes a new plan when the previous one is used up, and
//! starts its moves as limits allow.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::balance_hot_region::BalanceHotRegion;
use super::is_quiet;
use super::start::start_move;
use crate::balance::{Move, PlanSize, TableSpread, Targets, leads, plan_sizes, plan_tables};
use crate::cluster::{Cluster, SchedulerName};
use crate::explain::Subject;
use crate::model::{RegionId, StoreId, Time};
use crate::operator::{Cause, OperatorController, OperatorKind};
use crate::refusal::Refusal;

/// Time between two plans in ms, and the longer pause after an empty plan.
const PLAN_MS: u64 = 1_000;
const PLAN_IDLE_MS: u64 = 5_000;
/// A plan that still waits for limits after this time in ms is replaced. Regions grow meanwhile, so its moves
/// could overshoot.
const PLAN_AGE_MS: u64 = 60_000;
/// For this time in ms after a plan was made or one of its moves has started, its replicas count as moving.
const MOVING_MS: u64 = 15_000;
/// The same while one of its moves runs, because a slow store can need longer for a snapshot.
const SLOW_MOVE_MS: u64 = 45_000;

#[derive(Debug)]
pub(super) struct BalanceRegion {
    /// Moves of the current plan that have not started.
    moves: VecDeque<Move>,
    cause: Cause,
    tables: TableSpread,
    /// Regions that the leader balance must leave alone, because they will move soon.
    planned: BTreeSet<RegionId>,
    planned_at: Time,
    /// When the current plan was made, or when its last move has started. Moves that had to wait for a store
    /// limit do not count, because they may take hours.
    progress_at: Time,
    /// When the next plan may be made.
    plan_at: Time,
    /// See [`plan_sizes`].
    unfinished: BTreeSet<StoreId>,
    /// True in a forecast, which takes the moves and carries them out without operators.
    is_forecast: bool,
}

impl BalanceRegion {
    pub fn new(now: Time) -> BalanceRegion {
        BalanceRegion {
            moves: VecDeque::new(),
            cause: Cause::BalanceSize,
            tables: TableSpread::default(),
            planned: BTreeSet::new(),
            planned_at: now,
            progress_at: now,
            plan_at: now,
            unfinished: BTreeSet::new(),
            is_forecast: false,
        }
    }

    /// From now on, moves wait for [`BalanceRegion::take_moves`] instead of starting.
    pub fn keep_moves(&mut self) {
        self.is_forecast = true;
    }

    /// Returns the cause and the moves of the current plan, which ends.
    pub fn take_moves(&mut self) -> (Cause, Vec<Move>) {
        self.planned.clear();
        (self.cause, std::mem::take(&mut self.moves).into())
    }

    /// Makes a new plan if one is due, and starts moves.
    pub fn run(
        &mut self,
        control: &mut OperatorController,
        now: Time,
        targets: &Targets,
        load: &BalanceHotRegion,
    ) {
        if self.waits_for_load(control, now, load) {
            return;
        }
        let is_quiet = control.count(OperatorKind::Region) == 0 && is_quiet(control, load);
        // Repairs change the sizes of the stores, so plans stay small until they have ended.
        let is_large = self.is_forecast && control.count(OperatorKind::Replica) == 0;
        let size = if is_large { PlanSize::Large } else { PlanSize::Small };
        let cluster = &mut control.cluster;
        let may_plan = cluster.check_scheduler(SchedulerName::BalanceRegion, now).is_ok();
        if !may_plan || now.ms_since(self.planned_at) >= PLAN_AGE_MS {
            // Running moves continue. The others are planned again when the scheduler may run.
            self.moves.clear();
            self.planned.clear();
        }
        if may_plan && self.moves.is_empty() && now >= self.plan_at {
            let mut moves = plan_sizes(cluster, targets, size, &mut self.unfinished, now);
            self.cause = Cause::BalanceSize;
            if moves.is_empty() && is_quiet {
                (self.cause, moves) =
                    (Cause::BalanceTable, plan_tables(cluster, targets, &mut self.tables, now));
            }
            self.plan_at = now.after_ms(if moves.is_empty() { PLAN_IDLE_MS } else { PLAN_MS });
            cluster.rotation = cluster.rotation.wrapping_add(moves.len());
            (self.planned_at, self.progress_at) = (now, now);
            self.planned = moves.iter().map(|m| m.region).collect();
            self.moves = moves.into();
        }
        self.start_moves(control, now, load);
    }

    /// A forecast carries out a whole plan in no time, so sizes and leaders wait until the moves for load,
    /// which go first, are done.
    pub fn waits_for_load(&self, control: &OperatorController, now: Time, load: &BalanceHotRegion) -> bool {
        self.is_forecast && load.is_deciding(control, now)
    }

    /// Drops the current plan, because the cluster has changed. Running moves continue.
    pub fn drop_plan(&mut self) {
        self.moves.clear();
        self.planned.clear();
        self.plan_at = Time(0);
    }

    /// Regions that will move soon.
    pub fn planned(&self) -> &BTreeSet<RegionId> {
        &self.planned
    }

    /// True while replicas are moving. Moves that wait for limits do not count for long.
    pub fn is_moving(&self, control: &OperatorController, now: Time) -> bool {
        // In a forecast, no operator runs between two plans.
        let continues = self.is_forecast && !self.unfinished.is_empty();
        let age_ms = now.ms_since(self.progress_at);
        let may_start = control.cluster.config.region_schedule_limit > 0;
        age_ms < MOVING_MS && (continues || may_start && !self.moves.is_empty())
            || age_ms < SLOW_MOVE_MS && control.count(OperatorKind::Region) > 0
    }

    /// See [`Planned::leaders`](crate::balance::Planned::leaders).
    pub fn planned_leaders(&self, cluster: &Cluster) -> BTreeMap<StoreId, i64> {
        let mut leaders = BTreeMap::new();
        for planned in self.moves.iter().filter(|planned| leads(cluster, planned)) {
            *leaders.entry(planned.from).or_default() -= 1;
            *leaders.entry(planned.to).or_default() += i64::from(planned.with_leader);
        }
        leaders
    }

    /// Starts the moves for which both stores have capacity that the balance of load is not waiting for.
    pub fn start_moves(&mut self, control: &mut OperatorController, now: Time, load: &BalanceHotRegion) {
        let scheduler = SchedulerName::BalanceRegion;
        if self.is_forecast
            || self.moves.is_empty()
            || control.cluster.check_scheduler(scheduler, now).is_err()
        {
            return;
        }
        let mut kept = VecDeque::new();
        while let Some(next) = self.moves.pop_front() {
            if control.may_start(OperatorKind::Region).is_err() {
                kept.push_back(next);
                break;
            }
            if load.reserved().contains(&next.from) || load.reserved().contains(&next.to) {
                self.planned.remove(&next.region);
                kept.push_back(next);
                continue;
            }
            match start_move(control, now, &next, self.cause) {
                Ok(()) => {
                    control.cluster.departures.note(next.region, next.from, self.cause, now);
                    if self.planned.remove(&next.region) {
                        self.progress_at = now;
                    }
                }
                Err(refusal @ (Refusal::MovesInFlight { .. } | Refusal::IdsLacking { .. })) => {
                    control.notes.count(&refusal, now);
                    kept.push_back(next);
                }
                Err(refusal @ Refusal::StoreLimit { .. }) => {
                    // The move may have to wait for minutes. Until then, the leader balance may use the
                    // Region.
                    self.planned.remove(&next.region);
                    control.notes.count(&refusal, now);
                    kept.push_back(next);
                }
                Err(refusal) => {
                    // The cluster has changed since the plan was made. The next plan takes this into account.
                    self.planned.remove(&next.region);
                    control.notes.refused(Subject::Region(next.region), refusal, now);
                }
            }
        }
        kept.append(&mut self.moves);
        self.moves = kept;
    }
}
