//! Balances leaders, with one chain of transfers after another, and then spreads those of skewed tables.

use std::collections::BTreeMap;

use super::balance_region::BalanceRegion;
use super::start::start_transfer;
use crate::balance::{Planned, TableSpread, Targets, Transfer, plan_leaders, plan_table_leaders};
use crate::cluster::SchedulerName;
use crate::explain::Subject;
use crate::model::Time;
use crate::operator::{Cause, Gain, Measure, OperatorController, OperatorKind};

/// Pause after a search that found no transfer, in ms.
const PLAN_IDLE_MS: u64 = 2_000;
/// Pause after a new store, in ms. Stores often start together, and then each gets its share of the leaders
/// at once. Otherwise some leaders would move twice.
const NEW_STORE_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct BalanceLeader {
    /// When the next search may start.
    plan_at: Time,
    /// When the first search after a new store may start.
    stores_known_at: Time,
    tables: TableSpread,
}

impl BalanceLeader {
    pub fn new(now: Time) -> BalanceLeader {
        BalanceLeader { plan_at: now, stores_known_at: now, tables: TableSpread::default() }
    }

    /// Searches again at once, because the cluster has changed.
    pub fn drop_plan(&mut self) {
        self.plan_at = Time(0);
    }

    /// Waits for stores that start together with this one.
    pub fn wait_for_more_stores(&mut self, now: Time) {
        self.stores_known_at = now.after_ms(NEW_STORE_MS);
    }

    /// Starts leader transfers until the batch or the limit of operators is full, or the leaders are
    /// balanced. While replicas move, leaders move only where they can stay afterwards.
    pub fn run(
        &mut self,
        control: &mut OperatorController,
        now: Time,
        regions: &BalanceRegion,
        targets: &Targets,
        is_quiet: bool,
    ) {
        let waits = now < self.stores_known_at;
        if waits || control.cluster.check_scheduler(SchedulerName::BalanceLeader, now).is_err() {
            return;
        }
        let is_moving = regions.is_moving(control, now);
        let batch = control.cluster.config.scheduler_settings.leader_batch.max(1);
        let mut started = 0;
        // Each chain reduces the remaining work. The batch and the limit of operators end the loop.
        while now >= self.plan_at && started < batch && control.may_start(OperatorKind::Leader).is_ok() {
            let cluster = &mut control.cluster;
            let leaders = if is_moving { regions.planned_leaders(cluster) } else { BTreeMap::new() };
            let planned = Planned { regions: regions.planned(), leaders: &leaders, is_moving, targets };
            let chain = plan_leaders(cluster, &planned, now);
            // The next search examines other Regions. Otherwise, only the unsuitable ones would be left among
            // them.
            cluster.rotation = cluster.rotation.wrapping_add(1);
            let Some(chain) = chain else {
                let has_spread = is_quiet && !is_moving && self.spread_table(control, now, targets);
                self.plan_at = now.after_ms(if has_spread { 0 } else { PLAN_IDLE_MS });
                return;
            };
            if !has_room(control, &chain) {
                return;
            }
            // A chain changes the number of leaders only at its two ends. The stores between them pass one
            // leadership on.
            let (Some(first), Some(last)) = (chain.first(), chain.last()) else { return };
            let score = |store| (store, control.cluster.virtual_leaders(store));
            let gain = Gain::of(Measure::Leaders, score(first.from), score(last.to), 1);
            started += chain.len();
            for transfer in chain {
                if let Err(refusal) =
                    start_transfer(control, now, &transfer, Cause::BalanceLeader, Some(gain))
                {
                    control.notes.refused(Subject::Region(transfer.region), refusal, now);
                    self.plan_at = now.after_ms(PLAN_IDLE_MS);
                    return;
                }
            }
        }
    }

    /// Starts transfers for a skewed table within the limit. Returns true if any has started.
    fn spread_table(&mut self, control: &mut OperatorController, now: Time, targets: &Targets) -> bool {
        let mut has_started = false;
        for pair in plan_table_leaders(&control.cluster, targets, &mut self.tables, now) {
            if !has_room(control, &pair) {
                break;
            }
            let start = |transfer| start_transfer(control, now, transfer, Cause::BalanceLeader, None);
            has_started |= pair.iter().try_for_each(start).is_ok();
        }
        has_started
    }
}

/// True if the limit of operators allows these transfers together. More than the limit may start while
/// nothing else runs.
fn has_room(control: &OperatorController, transfers: &[Transfer]) -> bool {
    let running = control.count(OperatorKind::Leader);
    running == 0 || running + transfers.len() <= control.cluster.config.leader_schedule_limit
}
