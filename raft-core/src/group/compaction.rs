//! Decides when old entries are cut from a group's log, and up to where. The state machine must hold them
//! durably first.

use proto::raftcore::LogStart;
use raft::Storage as _;

use crate::apply::Job;
use crate::env::Env;
use crate::log::GroupLog;

/// While a snapshot is on its way to a member, the log keeps the entries after it, up to this many times
/// [`Compaction::keep`].
const HELD_FOR_SNAPSHOT: u64 = 8;

#[derive(Debug)]
pub(super) struct Compaction {
    group: u64,
    /// Applied entries that stay in the log for members that lag behind.
    keep: u64,
    /// The apply thread is making the state machine durable.
    flushing: bool,
    /// The log engine needs the space. So the next cut keeps no entries for members that lag behind.
    urgent: bool,
}

/// The part of the log that can be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cut {
    upto: u64,
    urgent: bool,
}

impl Compaction {
    pub fn new(group: u64, keep: u64) -> Self {
        Self { group, keep, flushing: false, urgent: false }
    }

    /// The log engine needs the space of this group's old entries.
    pub fn request(&mut self) {
        self.urgent = true;
    }

    /// Asks the apply thread to make the state durable, if the log should be cut. `applied` is the last
    /// applied entry.
    pub fn flush_if_due(&mut self, applied: u64, log: &GroupLog, env: &Env) {
        if self.begin_flush(applied, log.start().index) {
            env.apply(Job::Flush { group: self.group, index: applied });
        }
    }

    /// Cuts the log. The state machine holds everything up to `index` durably. `snapshot` is the index of the
    /// oldest snapshot on its way to a member.
    pub fn cut(&mut self, index: u64, snapshot: Option<u64>, log: &mut GroupLog, env: &mut Env) {
        let Cut { upto, urgent } = self.flushed(index, snapshot);
        if upto <= log.start().index {
            return;
        }
        // The term comes from the stored log. In raft-rs's own view a snapshot that is not stored yet may
        // have replaced it.
        let Ok(term) = log.term(upto) else { return };
        let start = LogStart { index: upto, term };
        env.batch.cut(self.group, start);
        if urgent {
            // An idle runtime might have no other reason to write.
            env.batch.must_sync();
        }
        log.cut(start);
    }

    /// Whether the state machine must be made durable now, so that the log can be cut. `applied` is its last
    /// applied entry. The log begins after `start`.
    fn begin_flush(&mut self, applied: u64, start: u64) -> bool {
        let is_due = self.urgent || applied.saturating_sub(start) >= 2 * self.keep.max(1);
        let begins = is_due && !self.flushing;
        self.flushing |= begins;
        begins
    }

    fn flushed(&mut self, index: u64, snapshot: Option<u64>) -> Cut {
        self.flushing = false;
        let urgent = std::mem::take(&mut self.urgent);
        let mut upto = index.saturating_sub(if urgent { 0 } else { self.keep });
        if let Some(snapshot) = snapshot {
            let longest = index.saturating_sub(self.keep.saturating_mul(HELD_FOR_SNAPSHOT));
            upto = upto.min(snapshot).max(longest);
        }
        Cut { upto, urgent }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_cut_when_it_holds_twice_what_it_keeps() {
        let mut compaction = Compaction::new(3, 100);
        assert!(!compaction.begin_flush(209, 10));
        assert!(compaction.begin_flush(210, 10));
        assert!(!compaction.begin_flush(500, 10), "a flush is under way");
        assert_eq!(compaction.flushed(210, None), Cut { upto: 110, urgent: false });
        assert!(compaction.begin_flush(500, 110));
    }

    #[test]
    fn an_urgent_cut_keeps_nothing_once() {
        let mut compaction = Compaction::new(3, 100);
        compaction.request();
        assert!(compaction.begin_flush(20, 10));
        assert_eq!(compaction.flushed(20, None), Cut { upto: 20, urgent: true });
        assert!(!compaction.begin_flush(21, 20));
    }

    #[test]
    fn a_snapshot_on_its_way_holds_the_cut_back_within_limits() {
        let mut compaction = Compaction::new(3, 100);
        assert_eq!(compaction.flushed(1_000, Some(300)).upto, 300);
        assert_eq!(compaction.flushed(1_000, Some(150)).upto, 200);
        compaction.request();
        assert_eq!(compaction.flushed(1_000, Some(300)), Cut { upto: 300, urgent: true });
    }
}
