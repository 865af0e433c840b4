//! Decides when old entries are cut from a group's log, and up to where. The state machine must hold them
//! durably first.

use proto::raftcore::LogStart;
use raft::Storage as _;

use crate::apply::Job;
use crate::env::Env;
use crate::log::GroupLog;

/// For a member that catches up from a snapshot, the log grows to at most this many times
/// [`Compaction::keep`], and by at most this many bytes.
const HELD_KEEPS_MAX: u64 = 100;
const HELD_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug)]
pub(super) struct Compaction {
    group: u64,
    /// Applied entries that stay in the log for members that lag behind.
    keep: u64,
    /// The apply thread is making the state machine durable.
    flushing: bool,
    /// The log engine needs the space. So the next cut keeps no entries for members that lag behind.
    urgent: bool,
    /// Bytes of entries that were applied since the log had to keep more than `keep` for such a member.
    held_bytes: u64,
}

/// The part of the log that can be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cut {
    upto: u64,
    urgent: bool,
}

impl Compaction {
    pub fn new(group: u64, keep: u64) -> Self {
        Self { group, keep, flushing: false, urgent: false, held_bytes: 0 }
    }

    /// The log engine needs the space of this group's old entries.
    pub fn request(&mut self) {
        self.urgent = true;
    }

    /// Entries of this size were applied, up to `index`. Here and below, `held` is the index after which
    /// members need the log to catch up from their snapshots.
    pub fn applied(&mut self, index: u64, bytes: usize, held: Option<u64>) {
        let is_held = held.is_some_and(|held| held.saturating_add(self.keep) < index);
        self.held_bytes = if is_held { self.held_bytes + bytes as u64 } else { 0 };
    }

    /// Asks the apply thread to make the state durable, if the log should be cut. `applied` is the last
    /// applied entry.
    pub fn flush_if_due(&mut self, applied: u64, held: Option<u64>, log: &GroupLog, env: &Env) {
        if self.begin_flush(applied, log.start().index, held) {
            env.apply(Job::Flush { group: self.group, index: applied });
        }
    }

    /// Cuts the log. The state machine holds everything up to `index` durably.
    pub fn cut(&mut self, index: u64, held: Option<u64>, log: &mut GroupLog, env: &mut Env) {
        let Cut { upto, urgent } = self.flushed(index, held);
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
    fn begin_flush(&mut self, applied: u64, start: u64, held: Option<u64>) -> bool {
        let least = if self.urgent { 1 } else { self.keep.max(1) };
        let is_due = self.upto(applied, held).saturating_sub(start) >= least;
        let begins = is_due && !self.flushing;
        self.flushing |= begins;
        begins
    }

    fn flushed(&mut self, index: u64, held: Option<u64>) -> Cut {
        self.flushing = false;
        Cut { upto: self.upto(index, held), urgent: std::mem::take(&mut self.urgent) }
    }

    /// The last entry to cut from a log that is applied up to `index`. Beyond the limits, nothing is held,
    /// because a part of the entries would not save the member another snapshot.
    fn upto(&self, index: u64, held: Option<u64>) -> u64 {
        let upto = index.saturating_sub(if self.urgent { 0 } else { self.keep });
        let oldest = index.saturating_sub(self.keep.saturating_mul(HELD_KEEPS_MAX));
        held.filter(|held| *held >= oldest && self.held_bytes <= HELD_BYTES_MAX)
            .map_or(upto, |held| held.min(upto))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_cut_when_it_holds_twice_what_it_keeps() {
        let mut compaction = Compaction::new(3, 100);
        assert!(!compaction.begin_flush(209, 10, None));
        assert!(compaction.begin_flush(210, 10, None));
        assert!(!compaction.begin_flush(500, 10, None), "a flush is under way");
        assert_eq!(compaction.flushed(210, None), Cut { upto: 110, urgent: false });
        assert!(compaction.begin_flush(500, 110, None));
    }

    #[test]
    fn an_urgent_cut_keeps_nothing_once() {
        let mut compaction = Compaction::new(3, 100);
        compaction.request();
        assert!(compaction.begin_flush(20, 10, None));
        assert_eq!(compaction.flushed(20, None), Cut { upto: 20, urgent: true });
        assert!(!compaction.begin_flush(21, 20, None));
    }

    #[test]
    fn a_held_log_is_neither_cut_nor_flushed_again_and_again() {
        let mut compaction = Compaction::new(3, 100);
        assert!(compaction.begin_flush(1_000, 10, Some(300)));
        assert_eq!(compaction.flushed(1_000, Some(300)).upto, 300);
        compaction.request();
        assert!(!compaction.begin_flush(1_001, 300, Some(300)));
        assert_eq!(compaction.flushed(1_000, Some(350)), Cut { upto: 350, urgent: true });
    }

    #[test]
    fn the_log_is_held_only_within_its_limits() {
        let mut compaction = Compaction::new(3, 100);
        assert_eq!(compaction.flushed(10_300, Some(300)).upto, 300);
        assert_eq!(compaction.flushed(10_301, Some(300)).upto, 10_201);

        compaction.applied(999, HELD_BYTES_MAX as usize, Some(300));
        assert!(!compaction.begin_flush(999, 300, Some(300)));
        compaction.applied(1_000, 1, Some(300));
        assert!(compaction.begin_flush(1_000, 300, Some(300)));
        assert_eq!(compaction.flushed(1_000, Some(300)).upto, 900);
        compaction.applied(1_001, 1, Some(1_000));
        assert_eq!(compaction.flushed(2_000, Some(1_000)).upto, 1_000, "the next snapshot starts afresh");
    }
}
