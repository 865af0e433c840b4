//! Tells whether this member still gets the changes of a leader, for watches that require one. It is not
//! enough that Raft names a leader, because a Raft thread that hangs keeps its last status, and a state
//! machine can hang on its own. Heartbeats are not enough either, because a leader also sends them to a
//! follower that it cannot hear, or that waits for a snapshot.

use std::sync::Arc;
use std::time::Duration;

use pd_member::pd::Pd;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::FollowerReads;

/// How long a client that requires a leader keeps its stream without one. An election takes less.
const NO_LEADER_MAX: Duration = Duration::from_secs(3);
/// A slow disk that keeps up falls below this with each write.
const BACKLOG_MAX: Duration = Duration::from_secs(1);
/// Interval of the checks. They run on a timer, because a thread that hangs reports nothing.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The result of the last check. Cheap to clone.
#[derive(Clone)]
pub struct LeaderContact(watch::Receiver<bool>);

impl LeaderContact {
    /// Starts the task that checks for all streams. It ends with the last clone.
    pub fn start(pd: Arc<Pd>, reads: FollowerReads) -> Self {
        let (in_contact, receiver) = watch::channel(false);
        tokio::spawn(async move {
            let (leadership, mut revision) = (&pd.leadership, pd.kv.revision());
            while !in_contact.is_closed() {
                // One receiver belongs to the member, and the others to streams.
                let is_unused = in_contact.receiver_count() == 1;
                let has_advanced = std::mem::replace(&mut revision, pd.kv.revision()) < revision;
                let has_leader = match leadership.is_leading() {
                    true => leadership.check().is_ok(),
                    false => {
                        leadership.has_fresh_heartbeat()
                            && (is_unused || has_advanced || reads.is_up_to_date().await)
                    }
                };
                let now = has_leader && leadership.backlog() < BACKLOG_MAX;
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
