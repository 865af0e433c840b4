//! Proposals and reads. A member refuses them at once or gives them to raft-rs.

use super::{Collecting, Group, GroupCommit};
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

    /// Appends the proposals that wait, unless it is better to collect more of them. If this leader collects,
    /// the driver must visit it again in time.
    pub fn append_proposals(&mut self, env: &Env) -> Option<Collecting> {
        if let Some(collecting) = self.collecting(env) {
            return Some(collecting);
        }
        let (applied, waiting) = (self.apply_queue.applied().0, self.proposals.waiting());
        let is_transferring = self.transfer.holds_proposals();
        if self.proposals.append(&mut self.raw.raft, &mut self.membership, applied, is_transferring) {
            self.appended(env);
            let last_index = self.raw.raft.raft_log.last_index();
            self.group_commit = GroupCommit::appended(last_index, waiting, env.now, env.tick);
        }
        self.collecting(env)
    }

    /// Only a leader with a lease collects proposals. The groups of a store already share their syncs with
    /// each other. A sole voter commits within the round, and the proposals that arrive during its sync form
    /// the next batch.
    fn collecting(&mut self, env: &Env) -> Option<Collecting> {
        if self.lease.is_none() || !self.leads() || self.membership.is_sole_voter() {
            return None;
        }
        self.group_commit.collecting(self.raw.raft.raft_log.committed, self.proposals.waiting(), env.now)
    }

    /// This leader has appended entries. Its lease ends if they are not applied in time.
    pub(super) fn appended(&mut self, env: &Env) {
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
            // Before an entry of this term is committed, raft-rs silently drops such requests. So the reads
            // wait for that commit.
            self.raw.read_index(self.reads.request());
        }
    }
}
