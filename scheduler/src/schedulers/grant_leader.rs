//! Moves leaders to the stores that users name. The leaders stay there: `cluster/disposition.rs` keeps other
//! schedulers from moving them away.

use super::start::start_transfer;
use crate::balance::Transfer;
use crate::cluster::{SchedulerName, may_lead};
use crate::explain::Subject;
use crate::index::{ListRole, Slot, flag};
use crate::model::Time;
use crate::operator::{Cause, OperatorController, OperatorKind};

/// Moves leaders to their stores. `leader-schedule-limit` limits how many move at a time.
pub(super) fn grant_leaders(control: &mut OperatorController, now: Time) {
    if control.cluster.check_scheduler(SchedulerName::GrantLeader, now).is_err() {
        return;
    }
    for (to, ranges) in control.cluster.config.scheduler_settings.grant_leaders.clone() {
        let cluster = &control.cluster;
        let takes_leaders = cluster.stores.get(to).is_some_and(|store| may_lead(cluster, store, now).is_ok());
        let Some(lists) = cluster.index.store(to).filter(|_| takes_leaders) else { continue };
        let is_free =
            |slot: &Slot| !cluster.index.counters(*slot).has(flag::OPERATOR | flag::UNHEALTHY_PEERS);
        let followers = lists.role(ListRole::Follower);
        let looked_at: Vec<Slot> = followers.sample(cluster.rotation).filter(is_free).collect();
        let has_more = followers.exceeds_sample();
        for slot in &looked_at {
            if control.may_start(OperatorKind::Leader).is_err() {
                return;
            }
            let view = control.cluster.index.view(*slot);
            let transfer = Transfer { region: view.meta.id, from: view.leader.store, to };
            if ranges.iter().any(|range| range.holds(&view.meta))
                && !view.meta.is_joint()
                && let Err(refusal) = start_transfer(control, now, &transfer, Cause::GrantLeader, None)
            {
                control.notes.refused(Subject::Region(view.meta.id), refusal, now);
            }
        }
        if has_more {
            control.cluster.rotation = control.cluster.rotation.wrapping_add(1);
        }
    }
}
