//! Balances the load of reads and writes. A store that has been busier or idler than its share for a while
//! gets a [`Case`], which starts the changes that pay. Running operators already count for the load of their
//! stores, so no change waits for the effect of another one, unless a store has to confirm that it keeps up.

mod case;
mod change;
mod search;

use std::collections::{BTreeMap, BTreeSet};

use crate::balance::Targets;
use crate::cluster::{Cluster, SchedulerName};
use crate::explain::{LoadVerdict, calm_verdict};
use crate::model::{RegionId, StoreId, Time};
use crate::operator::{OperatorController, OperatorKind};
use crate::refusal::Refusal;
use case::{Case, Outcome};

/// Time between two evaluations of all stores in ms.
const EVALUATE_MS: u64 = 2_000;
/// The searches of one run look at about this many Regions, because heartbeats wait meanwhile.
const REGIONS_PER_RUN: usize = 32_768;
/// Time between two heartbeats of a store in ms.
const REPORT_MS: u64 = 10_000;
/// The first report after a change still covers the time before it, and a Region's load needs two.
const RESTING_REPORTS_MIN: u64 = 3;

#[derive(Debug, Default)]
pub(super) struct BalanceHotRegion {
    cases: BTreeMap<StoreId, Case>,
    /// The stores whose cases may still start changes in this run, the least even first.
    active: Vec<StoreId>,
    /// Regions that were changed, and until when they rest.
    resting: BTreeMap<RegionId, Time>,
    /// The stores for whose limits a change waits.
    reserved: BTreeSet<StoreId>,
    evaluate_at: Time,
}

impl BalanceHotRegion {
    /// Brings the shares of all stores up to date. Other decisions use them too, so this does not depend on
    /// the scheduler.
    pub fn evaluate(&mut self, cluster: &mut Cluster, now: Time, targets: &Targets) {
        if now < self.evaluate_at {
            return;
        }
        self.evaluate_at = now.after_ms(EVALUATE_MS);
        cluster.share_load(&targets.capacities(cluster, now), now);
        self.resting.retain(|_, until| now < *until);
        let mut known = std::mem::take(&mut self.cases);
        let case = |(store, _)| Some((store, Case::evaluate(cluster, store, known.remove(&store), now)?));
        self.cases = cluster.shares.iter().filter_map(case).collect();
    }

    /// Searches changes for the stores that are due, and starts them. Returns true if a replica has begun to
    /// move.
    pub fn run(&mut self, control: &mut OperatorController, now: Time, targets: &Targets) -> bool {
        self.active.clear();
        self.reserved.clear();
        if check_runs(control, now).is_err() {
            return false;
        }
        let due = self.cases.iter_mut().filter(|(_, case)| case.is_due(now));
        let mut due: Vec<(&StoreId, &mut Case)> = due.collect();
        due.sort_by(|a, b| b.1.urgency.total_cmp(&a.1.urgency));
        let mut budget = REGIONS_PER_RUN;
        for (store, case) in due {
            if case.search(&control.cluster, &mut budget, now) {
                self.active.push(*store);
            }
        }
        control.cluster.rotation =
            control.cluster.rotation.wrapping_add(usize::from(budget < REGIONS_PER_RUN));
        self.start_changes(control, now, targets)
    }

    /// Lets the cases take turns in starting a change, within the limits. Returns true if a replica has begun
    /// to move.
    pub fn start_changes(&mut self, control: &mut OperatorController, now: Time, targets: &Targets) -> bool {
        let mut has_moved = false;
        while !self.active.is_empty()
            && check_runs(control, now).and_then(|()| control.may_start(OperatorKind::HotRegion)).is_ok()
        {
            let store = self.active.remove(0);
            let Some(mut case) = self.cases.remove(&store) else { continue };
            match case.advance(control, targets, &self.resting, &self.cases, now) {
                Outcome::Started(change) => {
                    let reports = control.cluster.config.scheduler_settings.hot_balance.reports_after_change;
                    self.resting.insert(
                        change.region,
                        now.after_ms(reports.max(RESTING_REPORTS_MIN).saturating_mul(REPORT_MS)),
                    );
                    has_moved |= change.moves_replica();
                    if !change.moves_replica() {
                        case.relieved = now;
                        self.cases.entry(change.other_than(store)).and_modify(|other| other.relieved = now);
                    }
                    self.active.push(store);
                }
                Outcome::WaitsFor(stores) => self.reserved.extend(stores),
                Outcome::Nothing => {}
            }
            self.cases.insert(store, case);
        }
        has_moved
    }

    /// The stores whose limits the balance of sizes must leave to the balance of load for now.
    pub fn reserved(&self) -> &BTreeSet<StoreId> {
        &self.reserved
    }

    /// True while a change may start without any news from the stores.
    pub fn is_deciding(&self, control: &OperatorController, now: Time) -> bool {
        check_runs(control, now).is_ok() && self.cases.values().any(Case::is_undecided)
    }

    /// Evaluates and searches again immediately, because the cluster has changed. Running operators continue.
    pub fn drop_plan(&mut self) {
        self.evaluate_at = Time(0);
        self.cases.values_mut().for_each(Case::search_again);
    }

    /// What the scheduler does about the load of a store that has a share.
    pub fn verdict(&self, control: &OperatorController, now: Time, store: StoreId) -> LoadVerdict {
        match self.cases.get(&store).map_or_else(|| calm_verdict(&control.cluster, store), Case::verdict) {
            verdict @ (LoadVerdict::Even | LoadVerdict::Idle) => verdict,
            verdict => check_runs(control, now).map_or_else(LoadVerdict::Blocked, |()| verdict),
        }
    }
}

/// Checks that the scheduler may start operators at all.
fn check_runs(control: &OperatorController, now: Time) -> Result<(), Refusal> {
    let cluster = &control.cluster;
    cluster.check_scheduler(SchedulerName::BalanceHotRegion, now)?;
    // A user who names the stores of hot Regions does not want them spread, even while that scheduler is
    // paused.
    if cluster.config.schedulers.contains(&SchedulerName::GrantHotRegion) {
        return Err(Refusal::BadRequest("grant-hot-region-scheduler places the hot regions".into()));
    }
    match control.may_start(OperatorKind::HotRegion) {
        Err(refusal @ Refusal::OperatorLimit { limit: 0, .. }) => Err(refusal),
        Ok(()) | Err(_) => Ok(()),
    }
}
