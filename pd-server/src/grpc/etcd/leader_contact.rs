//! Tells whether this member still gets the changes of a leader, for watches that require one. It is not enough that
//! Raft names a leader, because a Raft thread that hangs keeps its last status, and a state machine can hang on its own.

use std::time::Duration;

use raft_core::GroupStatus;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::PD_GROUP;
use crate::leadership::Leadership;

/// How long a client that requires a leader keeps its stream without one. An election takes less.
const NO_LEADER_MAX: Duration = Duration::from_secs(3);
/// Interval of the checks. They run on a timer, because a thread that hangs reports nothing.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The result of the last check. Cheap to clone.
#[derive(Clone)]
pub struct LeaderContact(watch::Receiver<bool>);

impl LeaderContact {
    /// Starts the task that checks for all streams. It ends with the last clone.
    pub fn start(leadership: Leadership, raft: raft_core::Handle) -> Self {
        let (in_contact, receiver) = watch::channel(false);
        tokio::spawn(async move {
            let mut applied = 0;
            while !in_contact.is_closed() {
                let has_leader = match leadership.is_leading() {
                    true => leadership.check().is_ok(),
                    false => leadership.has_fresh_heartbeat(),
                };
                let applies =
                    raft.status(PD_GROUP).is_some_and(|status| is_applying(&status.borrow(), &mut applied));
                let now = has_leader && applies;
                in_contact.send_if_modified(|before| std::mem::replace(before, now) != now);
                sleep(CHECK_INTERVAL).await;
            }
        });
        Self(receiver)
    }

    /// Resolves when all checks have failed for [`NO_LEADER_MAX`].
    pub async fn lost(mut self) {
        while self.0.wait_for(|in_contact| !in_contact).await.is_ok() {
            if timeout(NO_LEADER_MAX, self.0.wait_for(|in_contact| *in_contact)).await.is_err() {
                return;
            }
        }
    }
}

/// Whether the state machine has applied all committed entries, or at least one since the last check. `applied` is the
/// applied index at that check.
fn is_applying(status: &GroupStatus, applied: &mut u64) -> bool {
    std::mem::replace(applied, status.applied) < status.applied || status.applied >= status.committed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_machine_may_be_idle_or_slow_but_not_stuck() {
        let mut before = 0;
        let checks = [(5, 5), (5, 5), (9, 6), (9, 6), (12, 6), (12, 7)].map(|(committed, applied)| {
            is_applying(&GroupStatus { committed, applied, ..GroupStatus::default() }, &mut before)
        });
        assert_eq!(checks, [true, true, true, false, false, true]);
    }
}
