//! Balances the load of reads and writes. It plans for the whole cluster, starts the changes as limits allow, and plans
//! again when the stores have reported their new loads.

mod change;
mod relief;

use std::collections::{BTreeSet, VecDeque};

use crate::cluster::SchedulerName;
use crate::explain::Subject;
use crate::model::{StoreId, Time};
use crate::operator::{OperatorController, OperatorKind, OperatorPlan};
use crate::refusal::Refusal;
use change::{HotAction, HotChange, has_to_wait};

/// Time between two plans in ms.
const PLAN_MS: u64 = 1_000;
/// Changes that still wait for limits after this time in ms are dropped. The loads may have changed meanwhile.
const PLAN_AGE_MS: u64 = 60_000;

#[derive(Debug)]
pub(super) struct BalanceHotRegion {
    /// Planned changes that have not started.
    changes: VecDeque<HotChange>,
    planned_at: Time,
    /// See [`relief::plan`].
    unfinished: BTreeSet<StoreId>,
}

impl BalanceHotRegion {
    pub fn new(now: Time) -> BalanceHotRegion {
        BalanceHotRegion { changes: VecDeque::new(), planned_at: now, unfinished: BTreeSet::new() }
    }

    /// Plans if the last plan is done and its effect is known, and starts changes.
    pub fn run(&mut self, control: &mut OperatorController, now: Time) {
        let is_changing = control.count(OperatorKind::HotRegion) > 0;
        if is_changing {
            control.cluster.heat.set_changed(now);
        }
        // A user who names the stores of hot Regions does not want them spread, even while that scheduler is paused.
        let is_granted = control.cluster.config.schedulers.contains(&SchedulerName::GrantHotRegion);
        let may_plan =
            !is_granted && control.cluster.check_scheduler(SchedulerName::BalanceHotRegion, now).is_ok();
        let age_ms = now.ms_since(self.planned_at);
        if !may_plan || age_ms >= PLAN_AGE_MS {
            self.changes.clear();
        }
        let may_start = control.may_start(OperatorKind::HotRegion).is_ok();
        if may_plan && may_start && !is_changing && self.changes.is_empty() && age_ms >= PLAN_MS {
            self.changes = relief::plan(&control.cluster, &mut self.unfinished, now).into();
            self.planned_at = now;
        }
        self.start_changes(control, now);
    }

    /// Drops the current plan, because the cluster has changed. Running operators continue.
    pub fn drop_plan(&mut self) {
        self.changes.clear();
    }

    /// Starts planned changes within the limits.
    pub fn start_changes(&mut self, control: &mut OperatorController, now: Time) {
        let scheduler = SchedulerName::BalanceHotRegion;
        if self.changes.is_empty() || control.cluster.check_scheduler(scheduler, now).is_err() {
            return;
        }
        let mut kept = VecDeque::new();
        while let Some(next) = self.changes.pop_front() {
            if control.may_start(OperatorKind::HotRegion).is_err() {
                kept.push_back(next);
                break;
            }
            match start_change(control, now, &next) {
                Ok(()) => control.cluster.heat.set_changed(now),
                Err(refusal) if has_to_wait(&refusal) => {
                    control.notes.count(&refusal, now);
                    kept.push_back(next);
                }
                Err(refusal) => control.notes.refused(Subject::Region(next.region), refusal, now),
            }
        }
        kept.append(&mut self.changes);
        self.changes = kept;
    }
}

fn start_change(control: &mut OperatorController, now: Time, change: &HotChange) -> Result<(), Refusal> {
    let (slot, view, steps) = change.steps(&control.cluster, now)?;
    control.start(now, slot, &view, OperatorPlan::new(change.cause(), steps))?;
    if change.action == HotAction::Split {
        control.cluster.heat.set_split_tried(change.region);
    } else {
        control.cluster.heat.set_moved(change.region, now);
    }
    Ok(())
}
