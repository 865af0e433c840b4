//! Paces scatters. A request that the store limits do not allow yet waits for them, because not every client
//! asks again. Its stores are chosen only when it starts, so a waiting Region reserves nothing and delays no
//! repair.
//!
//! A request also waits for an operator of the balance. Replacing that operator would waste its snapshot and
//! leave its learner or joint state to a repair, and a command that is still on its way would end the
//! scatter.
//!
//! A scatter whose operator fails returns to the queue, because its client does not look at the result.

use super::{Cause, OperatorController, OperatorRequest, start_requested};
use crate::cluster::ScatterRequest;
use crate::explain::Subject;
use crate::model::{OperatorId, Time};
use crate::refusal::Refusal;

/// Like [`start_requested`], but a scatter that only waits for the store limits or the balance is queued. The
/// error is then `ScatterQueued`, unless the queue is full.
pub(crate) fn start_or_queue(
    control: &mut OperatorController,
    now: Time,
    request: &OperatorRequest,
) -> Result<OperatorId, Refusal> {
    let started = start_requested(control, now, request);
    let region = request.region();
    let is_balanced = control.is_balancing(region);
    let queue = &mut control.cluster.scattered.queue;
    let may_wait = |refusal: &Refusal| match refusal {
        Refusal::StoreLimit { .. } | Refusal::MovesInFlight { .. } => true,
        Refusal::OperatorRuns(_) => is_balanced,
        _ => false,
    };
    let OperatorRequest::Scatter { group, skips_limits, .. } = request else {
        if started.is_ok() {
            // A later scatter would undo what the user has just asked for.
            queue.remove(region, now);
        }
        return started;
    };
    let request = ScatterRequest { group: group.clone(), skips_limits: *skips_limits, asked: now };
    match &started {
        Ok(_) => queue.operator_started(region, request, now),
        Err(Refusal::NothingToDo(_)) => _ = queue.remove(region, now),
        Err(refusal) => {
            if may_wait(refusal) && queue.insert(region, request, now) {
                control.notes.count(refusal, now);
                return Err(Refusal::ScatterQueued(region));
            }
        }
    }
    started
}

/// Tries to start the next `count` queued scatters, and those whose Region has just become free. A Region
/// that is being repaired keeps its place.
pub(crate) fn scatter_next(control: &mut OperatorController, now: Time, count: usize) {
    for region in control.cluster.scattered.queue.drop_if_stuck(now) {
        control.notes.ended(
            region,
            format!("{}: dropped, because no queued scatter could start", Cause::ScatterRegion),
            now,
        );
    }
    let turn = control.cluster.scattered.queue.turn(count);
    if control.cluster.config.halt_scheduling {
        return;
    }
    for (region, queued) in turn {
        let (group, skips_limits) = (queued.group.clone(), queued.skips_limits);
        match start_requested(control, now, &OperatorRequest::Scatter { region, group, skips_limits }) {
            Ok(_) => control.cluster.scattered.queue.operator_started(region, queued, now),
            Err(Refusal::NothingToDo(_) | Refusal::UnknownRegion(_)) => {
                control.cluster.scattered.queue.remove(region, now);
            }
            Err(refusal) => control.notes.refused(Subject::Region(region), refusal, now),
        }
    }
}
