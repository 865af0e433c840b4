//! The history of leaders, as this member saw it. Each change has the time without a leader before it.

use std::collections::VecDeque;
use std::sync::Arc;

use formats::LeaderChange;
use parking_lot::Mutex;
use pd_kv::PD_GROUP;
use pd_kv::wall_clock::now_ms;
use pd_member::pd::Pd;
use raft_core::BootTime;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Most changes in memory. The oldest one is dropped for a new one.
const KEPT: usize = 64;

/// Changes of the leader since this process started.
#[derive(Default)]
pub struct Leaders {
    history: Mutex<History>,
    /// Number of changes.
    changed: watch::Sender<u64>,
}

#[derive(Default)]
struct History {
    leader: Option<String>,
    is_own: bool,
    /// When the leader started to lead. `None` if there is no leader, or if it already led when this process
    /// started.
    since_ms: Option<u64>,
    /// The last leader, while there is none.
    before: Option<String>,
    /// Time of the last message from the last leader.
    lost_ms: Option<u64>,
    changes: VecDeque<LeaderChange>,
}

impl Leaders {
    pub fn follow(pd: &Arc<Pd>, stop: CancellationToken) -> Arc<Self> {
        let leaders = Arc::new(Self::default());
        let (reported, pd) = (Arc::clone(&leaders), Arc::clone(pd));
        tokio::spawn(async move {
            let mut changes = pd.leadership.subscribe();
            let own = pd.members.own().name.clone();
            loop {
                let state = changes.borrow_and_update().clone();
                let name = state.leader.map(|leader| leader.name);
                let is_own = name.as_ref() == Some(&own);
                // A leader counts as lost from its last message, not from the time when this was noticed.
                let last_message = pd.raft.leader_heard(PD_GROUP);
                let silent_ns = last_message.map_or(0, |at| BootTime::now().0.saturating_sub(at.0));
                if reported.history.lock().see(name, is_own, state.term.0, now_ms(), silent_ns / 1_000_000) {
                    reported.changed.send_modify(|changes| *changes += 1);
                }
                tokio::select! {
                    () = stop.cancelled() => break,
                    changed = changes.changed() => if changed.is_err() { break },
                }
            }
        });
        leaders
    }

    /// Changes whenever a leader is lost or found.
    pub fn changed(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// When the leader started to lead, if this process saw it.
    pub fn since_ms(&self) -> Option<u64> {
        self.history.lock().since_ms
    }

    /// The changes, newest first.
    pub fn changes(&self) -> Vec<LeaderChange> {
        self.history.lock().changes.iter().rev().cloned().collect()
    }
}

impl History {
    /// Notes the leader at `now_ms` in `term`. `is_own` means that it is this member. The last message of the
    /// previous leader arrived `silent_ms` ago. Returns true if the leader changed.
    fn see(&mut self, leader: Option<String>, is_own: bool, term: u64, now_ms: u64, silent_ms: u64) -> bool {
        if self.leader == leader {
            return false;
        }
        // A member that led has last heard a leader before its own term.
        let silent_ms = if std::mem::replace(&mut self.is_own, is_own) { 0 } else { silent_ms };
        if let Some(gone) = std::mem::replace(&mut self.leader, leader.clone()) {
            self.before = Some(gone);
            self.lost_ms = Some(now_ms.saturating_sub(silent_ms));
            self.since_ms = None;
        }
        let Some(to) = leader else { return true };
        // A leader that exists when this process starts may have led for days, so this is not a change. Only
        // this member itself cannot have led before.
        if self.before.is_none() && !is_own {
            return true;
        }
        self.since_ms = Some(now_ms);
        // Before the first leader, the gap is unknown.
        let gap_ms = self.lost_ms.take().map(|lost| now_ms.saturating_sub(lost));
        if self.changes.len() == KEPT {
            self.changes.pop_front();
        }
        self.changes.push_back(LeaderChange { at_ms: now_ms, from: self.before.take(), to, term, gap_ms });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_begins_at_the_last_message_of_another_leader_or_at_the_end_of_the_own_term() {
        let mut history = History::default();
        let one = || Some("pd-1".to_owned());
        history.see(one(), true, 1, 1_000, 0);
        history.see(one(), true, 1, 2_000, 0);
        history.see(None, false, 2, 5_000, 400);
        assert_eq!(history.since_ms, None);
        history.see(Some("pd-2".into()), false, 2, 5_300, 0);
        assert_eq!(history.since_ms, Some(5_300));
        history.see(one(), true, 3, 9_000, 20);
        let reported: Vec<_> =
            history.changes.iter().map(|c| (c.from.as_deref(), c.to.as_str(), c.gap_ms)).collect();
        let expected =
            [(None, "pd-1", None), (Some("pd-1"), "pd-2", Some(300)), (Some("pd-2"), "pd-1", Some(20))];
        assert_eq!(reported, expected);
        for term in 0..100 {
            history.see(Some(term.to_string()), false, term, term, 0);
        }
        assert_eq!(history.changes.len(), KEPT);
    }

    #[test]
    fn whom_a_process_finds_leading_has_not_begun_then() {
        let mut history = History::default();
        assert!(history.see(Some("pd-2".into()), false, 3, 1_000, 0), "it is news all the same");
        assert_eq!((history.since_ms, history.changes.len()), (None, 0));
        history.see(Some("pd-3".into()), false, 4, 2_000, 50);
        assert_eq!(history.since_ms, Some(2_000));
        assert_eq!(history.changes[0].from.as_deref(), Some("pd-2"));
    }
}
