//! Proposals and reads. A member refuses them at once or gives them to raft-rs.

use super::Group;
use crate::env::Env;
use crate::inbox::{Done, Proposal};

impl Group {
    /// Queues a proposal for this round.
    pub fn propose(&mut self, proposal: Proposal) {
        self.proposals.push(proposal);
    }

    /// Queues a read for this round.
    pub fn read_index(&mut self, done: Done) {
        self.reads.push(done);
    }

    /// Appends the proposals that wait, unless it is better to collect more of them.
    pub fn append_proposals(&mut self, env: &Env) {
        if self.collects_proposals() {
            return;
        }
        let applied = self.apply_queue.applied().0;
        let is_transferring = self.transfer.holds_proposals();
        if self.proposals.append(&mut self.raw.raft, &mut self.membership, applied, is_transferring) {
            self.appended(env);
        }
    }

    /// While its last entries are not committed, a leader collects new proposals, at most until its next tick. They then
    /// share one sync on each member and one exchange of messages, which cost far more than an entry. Only a leader with a
    /// lease is visited at each tick.
    fn collects_proposals(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        let is_committing = log.committed < log.last_index() && self.appended_at_tick == Some(self.ticks);
        self.lease.is_some() && self.leads() && is_committing
    }

    /// This leader has appended entries. Its lease ends if they are not applied in time.
    pub(super) fn appended(&mut self, env: &Env) {
        self.appended_at_tick = Some(self.ticks);
        if let Some(lease) = &mut self.lease {
            lease.wrote(self.raw.raft.raft_log.last_index(), env.now);
        }
    }

    /// Requests this round's reads from raft-rs. On a member that does not lead, they fail at once.
    pub fn request_reads(&mut self) {
        if !self.reads.has_incoming() {
            return;
        }
        if !self.leads() {
            self.reads.fail(&self.not_leader());
        } else if self.raw.raft.commit_to_current_term() {
            // Before an entry of this term is committed, raft-rs silently drops such requests. So the reads wait for
            // that commit.
            self.raw.read_index(self.reads.request());
        }
    }
}
