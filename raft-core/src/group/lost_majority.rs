//! Leads a group whose majority of voters is lost for good.
//!
//! The lost voters do not count for elections and commits any more, until the group's own log demotes or
//! removes them. Only this member knows that, only in memory, and only while it leads or campaigns. The other
//! members vote and acknowledge as always.
//!
//! Each member that is left may be needed, also one that has lost entries (rule 3). Its silence protects
//! acknowledged entries, but unsafe recovery gives up those that only lost voters had. So such a member takes
//! part again when it has to lead, or when the next leader asks for its vote.

use super::Group;
use crate::SurvivorState;
use crate::env::Env;

impl Group {
    /// See [`crate::Handle::lead_without`].
    pub fn lead_without(&mut self, lost: Vec<u64>, env: &mut Env) {
        if self.lease.is_some() {
            tracing::warn!(group = self.id, "a group with a lease cannot go on without its majority");
            return;
        }
        if lost.is_empty() {
            self.membership.count_all(&mut self.raw.raft);
            return;
        }
        tracing::warn!(group = self.id, id = self.config.id, ?lost, "lost voters do not count any more");
        self.end_silence(env);
        self.membership.ignore(lost, &mut self.raw.raft);
        self.campaign();
    }

    /// If this member has lost entries, it takes part again.
    pub(super) fn end_silence(&mut self, env: &mut Env) {
        if self.lost_entries {
            let (group, id) = (self.id, self.config.id);
            tracing::warn!(
                group,
                id,
                "this member has lost entries, but a group without its majority needs it"
            );
            self.lost_entries = false;
            env.batch.forget_loss(self.id);
        }
    }

    /// See [`crate::Handle::survivor_state`].
    pub fn survivor_state(&self) -> SurvivorState {
        let log = &self.raw.raft.raft_log;
        let last_index = log.last_index();
        SurvivorState {
            last_index,
            // The newest entry can always be read, otherwise the group would not run.
            last_term: log.term(last_index).unwrap_or_default(),
            committed: log.committed,
            leads_without_majority: self.leads() && self.membership.ignores_voters(),
            lost_entries: self.lost_entries,
        }
    }
}
