//! Sums of operators: by cause for the events, and by store for the estimate of its growth.

use std::collections::BTreeMap;

use scheduler::{Cause, OperatorChange, OperatorView, Step, StoreId};

use crate::Cluster;

#[derive(Debug, Default)]
pub struct OperatorTally {
    /// Operators that have finished, and those that have ended early. The recorder of events takes them.
    pub ended: BTreeMap<Cause, [u64; 2]>,
    /// Since this leader began.
    pub moved: BTreeMap<StoreId, Moved>,
}

/// The sizes of the replicas that operators have added to a store and removed from it, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Moved {
    pub added: f64,
    pub removed: f64,
}

impl OperatorTally {
    /// `running` is the Region's operator before the change.
    pub fn add(&mut self, change: &OperatorChange, running: Option<&OperatorView>) {
        match (change, running) {
            // A replica takes space from the start of its snapshot, long before its step is done.
            (OperatorChange::Created(view), _) => self.count_added(view, 0, 1.0),
            (OperatorChange::StepDone { step: Step::RemovePeer(peer), .. }, Some(view)) => {
                self.moved.entry(peer.store).or_default().removed += bytes(view);
            }
            (OperatorChange::Finished, Some(view)) => self.ended.entry(view.cause).or_default()[0] += 1,
            (OperatorChange::Ended(_), Some(view)) => {
                self.ended.entry(view.cause).or_default()[1] += 1;
                self.count_added(view, view.current + 1, -1.0);
            }
            (OperatorChange::StepDone { .. }, _) | (_, None) => {}
        }
    }

    fn count_added(&mut self, view: &OperatorView, from_step: usize, sign: f64) {
        for step in view.steps.iter().skip(from_step) {
            if let Step::AddLearner(peer) = step {
                self.moved.entry(peer.store).or_default().added += sign * bytes(view);
            }
        }
    }
}

impl Cluster {
    /// For each cause, how many operators have finished and how many have ended early since the last call.
    pub fn take_ended_operators(&self) -> BTreeMap<Cause, [u64; 2]> {
        std::mem::take(&mut self.tally.lock().ended)
    }
}

fn bytes(view: &OperatorView) -> f64 {
    view.size_mib as f64 * f64::from(1 << 20)
}
