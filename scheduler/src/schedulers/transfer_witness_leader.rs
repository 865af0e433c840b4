//! Moves leaders from witnesses to full replicas. A witness can win an election, but it has no data to
//! respond to reads. The rule checker does this immediately, so this scheduler matters only while repairs are
//! paused or have to wait.

use bytes::Bytes;

use super::evict_leader::evict;
use crate::cluster::SchedulerName;
use crate::explain::Subject;
use crate::index::flag;
use crate::model::Time;
use crate::operator::{Cause, OperatorController, OperatorKind};

/// Regions that are examined per run. With a million Regions, each has its turn within about a minute.
const LOOKED_AT_MAX: usize = 8_192;

/// Witnesses are rare, so no heartbeat pays for them. The scheduler looks for their leaders while it is
/// present.
#[derive(Debug, Default)]
pub(super) struct TransferWitnessLeader {
    /// Where the next run continues.
    next_key: Bytes,
}

impl TransferWitnessLeader {
    /// Examines the next Regions. `leader-schedule-limit` limits how many leaders move at a time.
    pub fn run(&mut self, control: &mut OperatorController, now: Time) {
        if control.cluster.check_scheduler(SchedulerName::TransferWitnessLeader, now).is_err() {
            return;
        }
        let mut looked_at = 0;
        while looked_at < LOOKED_AT_MAX {
            let (slots, next) = control.cluster.index.page_from(&self.next_key);
            looked_at += slots.len().max(1);
            for slot in slots {
                if control.cluster.index.counters(slot).has(flag::OPERATOR) {
                    continue;
                }
                let view = control.cluster.index.view(slot);
                if !view.leader.is_witness {
                    continue;
                }
                if control.may_start(OperatorKind::Leader).is_err() {
                    // The next run begins with the same page.
                    return;
                }
                if let Err(refusal) = evict(control, now, slot, &view, Cause::TransferWitnessLeader) {
                    control.notes.refused(Subject::Region(view.meta.id), refusal, now);
                }
            }
            let Some(next) = next else {
                self.next_key = Bytes::new();
                return;
            };
            self.next_key = next;
        }
    }
}
