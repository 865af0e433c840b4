//! The transfers that a leader begins by itself. Each attempt holds back writes, so the pause after a failure
//! doubles.

use std::sync::Arc;
use std::time::Duration;

use proto::memberpb::TransferMotive;
use raft_core::Timing;
use tokio::time::Instant;
use tracing::{info, warn};

use super::Availability;
use crate::MemberId;
use crate::leadership::TransferError;

const FIRST_PAUSE: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(320);
/// The longest pause while the present leader serves its clients badly.
const URGENT_PAUSE_MAX: Duration = Duration::from_secs(40);
/// A duty that has not asked for its transfer for this long no longer wants it.
const WANTED_WITHIN: Duration = Duration::from_secs(15);

/// The failures in a row of the transfers with one motive and target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedTransfers {
    pub count: u32,
    pub reason: String,
    pub pause: Duration,
}

pub(super) struct BackOff {
    failed: FailedTransfers,
    failed_at: Instant,
    wanted_at: Instant,
}

impl BackOff {
    fn after(earlier: Option<Self>, motive: TransferMotive, reason: String, now: Instant) -> Self {
        let earlier = earlier.filter(|it| now - it.wanted_at < PAUSE_MAX).map_or(0, |it| it.failed.count);
        let longest = if motive == TransferMotive::Priority { PAUSE_MAX } else { URGENT_PAUSE_MAX };
        let pause = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(earlier)).min(longest);
        Self { failed: FailedTransfers { count: earlier + 1, reason, pause }, failed_at: now, wanted_at: now }
    }

    fn allows(&mut self, now: Instant) -> bool {
        if now - self.wanted_at < PAUSE_MAX {
            self.wanted_at = now;
        }
        now >= self.failed_at + self.failed.pause
    }
}

impl Availability {
    /// Tries a transfer unless the same one has just failed, and logs its cause. Returns whether it has
    /// succeeded.
    pub(crate) async fn transfer_for(
        self: &Arc<Self>,
        motive: TransferMotive,
        to: Option<MemberId>,
        cause: &str,
    ) -> bool {
        if self.back_offs.lock().get_mut(&(motive, to)).is_some_and(|it| !it.allows(Instant::now())) {
            return false;
        }
        let name = to.and_then(|to| self.members.get(to)).map(|member| member.name);
        info!(to = name, "transferring leadership, because {cause}");
        self.leadership.set_motive(motive);

        // The caller is dropped when this member steps down, which it may also do in a transfer that fails.
        let membership = Arc::clone(self);
        let attempt = tokio::spawn(async move {
            let result = membership.membership.transfer(to).await;
            let mut back_offs = membership.back_offs.lock();
            let earlier = back_offs.remove(&(motive, to));
            if let Err(TransferError::NotTaken(reason)) = &result {
                warn!(to = name, reason, "leadership was not transferred; trying again later");
                back_offs
                    .insert((motive, to), BackOff::after(earlier, motive, reason.clone(), Instant::now()));
            }
            result.is_ok()
        });
        attempt.await.unwrap_or(false)
    }

    /// The failures of a transfer that this leader still wants.
    pub fn failed_transfers(&self) -> Option<FailedTransfers> {
        // An unfit leader resigns in raft-core, which repeats the first attempt without a pause.
        let Timing { failed_resignations: count, resignation_pause: pause, .. } = self.leadership.timing();
        if !pause.is_zero() {
            let reason = "its disk is full or stalled, and no fitter member has taken over".to_owned();
            return Some(FailedTransfers { count, reason, pause });
        }

        let back_offs = self.back_offs.lock();
        back_offs.values().find(|it| it.wanted_at.elapsed() < WANTED_WITHIN).map(|it| it.failed.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_a_limit_and_is_forgotten_later() {
        let (start, mut back_off) = (Instant::now(), None::<BackOff>);
        let mut attempts = Vec::new();
        for second in (0..1_000).chain(2_000..2_010) {
            let now = start + Duration::from_secs(second);
            if back_off.as_mut().is_none_or(|it| it.allows(now)) {
                attempts.push(second);
                back_off = Some(BackOff::after(back_off, TransferMotive::Priority, String::new(), now));
            }
        }
        assert_eq!(attempts, [0, 5, 15, 35, 75, 155, 315, 635, 955, 2_000, 2_005]);
    }
}
