//! Committed entries on their way to the apply thread. While that thread is busy, further entries wait in the
//! log.

use std::ops::Range;

use raft::eraftpb::Entry;

use super::pending_proposals::PendingProposals;
use crate::apply::{Job, entry_bytes};
use crate::env::Env;
use crate::fatal;
use crate::log::GroupLog;

/// Limit for the entries of one group that are queued for the apply thread, in bytes.
const MAX_BYTES: usize = 32 << 20;
/// Approximate size of the pieces in which entries are read back from the log, in bytes.
const READ_BACK_BYTES: u64 = 4 << 20;

/// Tracks which committed entries the apply thread has received, and which it has applied.
#[derive(Debug)]
pub(super) struct ApplyQueue {
    group: u64,
    /// Index and term of the last entry that the state machine has applied.
    applied: (u64, u64),
    committed: u64,
    /// Last index that the apply thread has received.
    queued: u64,
    queued_bytes: usize,
    /// The newest received snapshot, and once that is installed, the last entry that was committed by then.
    installs_upto: u64,
}

impl ApplyQueue {
    /// `applied` is the position of the state machine. `queued` is higher if a received snapshot is still to
    /// be installed.
    pub fn new(group: u64, applied: (u64, u64), queued: u64) -> Self {
        Self { group, applied, committed: queued, queued, queued_bytes: 0, installs_upto: queued }
    }

    /// Index and term of the last applied entry.
    pub fn applied(&self) -> (u64, u64) {
        self.applied
    }

    /// Hands committed entries to the apply thread, or leaves them in the log while it is busy.
    pub fn push(&mut self, entries: Vec<Entry>, proposals: &mut PendingProposals, env: &Env) {
        let Some(last) = entries.last() else { return };
        if self.offer_committed(last.index) {
            self.send_to_apply_thread(entries, proposals, env);
        }
    }

    /// Hands the entries that were left in the log to the apply thread, as far as its queue has space.
    pub fn refill(&mut self, log: &GroupLog, proposals: &mut PendingProposals, env: &Env) {
        while let Some(left) = self.left_in_log() {
            match log.read(left.start, left.end, READ_BACK_BYTES) {
                Ok(entries) if !entries.is_empty() => self.send_to_apply_thread(entries, proposals, env),
                Ok(_) | Err(_) => {
                    let (group, from, to) = (self.group, left.start, left.end - 1);
                    fatal::internal(&format!(
                        "committed entries {from} to {to} of group {group} cannot be read back"
                    ));
                }
            }
        }
    }

    fn send_to_apply_thread(&mut self, entries: Vec<Entry>, proposals: &mut PendingProposals, env: &Env) {
        let Some(last) = entries.last().map(|e| e.index) else { return };
        self.queued(last, entries.iter().map(entry_bytes).sum());
        let waiters = proposals.take_waiters(last);
        env.apply(Job::Entries { group: self.group, entries, waiters });
    }

    /// raft-rs reports entries up to `last` as committed. Returns whether they go to the apply thread at
    /// once. Otherwise, they are read back from the log later.
    fn offer_committed(&mut self, last: u64) -> bool {
        let in_order = self.committed == self.queued;
        self.committed = last;
        in_order && self.has_room()
    }

    /// Whether committed entries wait in the log.
    pub fn is_behind(&self) -> bool {
        self.queued < self.committed
    }

    /// The entries that must now be read back from the log for the apply thread.
    pub fn left_in_log(&self) -> Option<Range<u64>> {
        (self.is_behind() && self.has_room()).then_some(self.queued + 1..self.committed + 1)
    }

    /// Entries up to `last`, with this total size, go to the apply thread.
    fn queued(&mut self, last: u64, bytes: usize) {
        self.queued = last;
        self.queued_bytes += bytes;
    }

    /// The apply thread has applied entries up to `index`, with this total size.
    pub fn entries_applied(&mut self, index: u64, term: u64, bytes: usize) {
        self.queued_bytes = self.queued_bytes.saturating_sub(bytes);
        self.applied = self.applied.max((index, term));
    }

    /// A received snapshot of `index` goes to the apply thread.
    pub fn snapshot_queued(&mut self, index: u64) {
        (self.committed, self.queued, self.installs_upto) = (index, index, index);
    }

    /// The apply thread has installed a received snapshot.
    pub fn snapshot_installed(&mut self, index: u64, term: u64) {
        self.applied = self.applied.max((index, term));
        self.installs_upto = self.committed;
    }

    /// Whether a received snapshot, or an entry that had to wait for it, is not applied yet.
    pub fn installs_snapshot(&self) -> bool {
        self.applied.0 < self.installs_upto
    }

    fn has_room(&self) -> bool {
        self.queued_bytes < MAX_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_wait_in_the_log_while_the_apply_thread_is_busy_and_follow_in_order() {
        let mut queue = ApplyQueue::new(3, (1, 1), 1);
        assert!(queue.offer_committed(5));
        queue.queued(5, MAX_BYTES);
        assert!(!queue.offer_committed(7), "the apply thread has enough");
        assert_eq!(queue.left_in_log(), None);
        queue.entries_applied(5, 2, MAX_BYTES);
        assert_eq!((queue.applied(), queue.left_in_log()), ((5, 2), Some(6..8)));
        assert!(!queue.offer_committed(9), "entries 6 and 7 come first");
        queue.queued(7, 100);
        assert_eq!(queue.left_in_log(), Some(8..10));
        queue.queued(9, 100);
        assert_eq!(queue.left_in_log(), None);
        assert!(queue.offer_committed(10));
    }

    #[test]
    fn a_snapshot_takes_the_place_of_all_entries_before_it() {
        let mut queue = ApplyQueue::new(3, (1, 1), 1);
        queue.queued(3, MAX_BYTES);
        queue.offer_committed(5);
        queue.snapshot_queued(9);
        queue.entries_applied(3, 2, MAX_BYTES);
        assert_eq!(queue.left_in_log(), None);
        queue.snapshot_installed(9, 4);
        assert_eq!(queue.applied(), (9, 4));
    }

    #[test]
    fn an_installation_includes_the_entries_that_waited_for_it() {
        assert!(ApplyQueue::new(3, (0, 0), 9).installs_snapshot(), "it is repeated after a restart");
        let mut queue = ApplyQueue::new(3, (1, 1), 1);
        assert!(!queue.installs_snapshot());
        queue.snapshot_queued(9);
        queue.offer_committed(20);
        queue.snapshot_installed(9, 4);
        assert!(queue.installs_snapshot());
        queue.offer_committed(30);
        queue.entries_applied(20, 4, 0);
        assert!(!queue.installs_snapshot());
    }
}
