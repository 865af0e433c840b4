//! Lets a candidate wait for voters with slow disks (rule 9). Each new term would make them write another
//! vote, so no election could end.

use std::time::Duration;

use crate::{BootTime, STALL_LIMIT};

/// Each election without a response adds this to the wait in the next one.
const STEP: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Candidacy {
    /// Elections since the last leader that passed the pre-vote, and then timed out without a rejection.
    pub unanswered: u32,
    /// The term of the latest campaign, and its start.
    began: (u64, BootTime),
}

impl Candidacy {
    /// Whether the election timer of a candidate that nobody has rejected stands still. The voters may
    /// have to finish one write before that of their vote, each as slow as `own_write`.
    pub fn waits(&mut self, term: u64, own_write: Duration, now: BootTime) -> bool {
        if self.began.0 != term {
            self.began = (term, now);
        }
        now < self.began.1 + STEP.saturating_mul(self.unanswered).max(2 * own_write).min(STALL_LIMIT)
    }
}
