//! Handles reports of the apply thread and the transport: applied entries, membership changes, snapshots, and
//! a durable state. Once the state is durable, the log can be cut.

use std::sync::atomic::Ordering;

use proto::eraftpb::ConfChangeV2;
use raft::SnapshotStatus;

use super::Group;
use super::pending_proposals::append_change;
use crate::env::Env;
use crate::fatal;
use crate::inbox::AppliedReport;
use crate::log::MadeSnapshot;

impl Group {
    /// Whether a report about applied entries must be handled before the next tick: for the first lease of a
    /// term, for reads, or for entries that wait in the log. Groups without a lease have ticks that are too
    /// long to wait for.
    pub fn awaits_apply(&self) -> bool {
        self.lease.is_none()
            || self.apply_queue.applied().1 != self.raw.raft.term
            || self.reads.has_requested()
            || self.apply_queue.is_behind()
    }

    pub fn applied(&mut self, report: AppliedReport, env: &mut Env) {
        self.apply_queue.entries_applied(report.index, report.term, report.bytes);
        for outcome in report.changes {
            if let Some(change) = &outcome.accepted
                && self.membership.is_new(outcome.index)
            {
                self.enter_membership(change, env);
            }
            self.proposals.respond_to_change(outcome);
        }
        // raft-rs counts entries before a stored snapshot as applied. Reports about such entries can still
        // arrive.
        if report.index > self.raw.raft.raft_log.applied {
            self.raw.advance_apply_to(report.index);
        }
        let own = report.term == self.raw.raft.term;
        if let Some(lease) = &mut self.lease {
            lease.applied(report.index, own);
        }
        let must_leave_joint = own && self.leads() && self.membership.end_takeover();
        if must_leave_joint {
            tracing::info!(group = self.id, "this leader leaves the joint membership that it took over");
            if append_change(ConfChangeV2::default(), &mut self.raw.raft, &mut self.membership) {
                self.appended(env);
            }
        }
        self.apply_queue.refill(self.raw.store(), &mut self.proposals, env);
        let (applied, held) = (self.apply_queue.applied().0, self.held(env));
        self.compaction.applied(applied, report.bytes, held);
        self.compaction.flush_if_due(applied, held, self.raw.store(), env);
    }

    /// The index after which members need this leader's log to catch up from their snapshots. A full disk
    /// needs the space more urgently.
    fn held(&self, env: &Env) -> Option<u64> {
        let start = self.raw.store().start().index;
        self.followers.held(start, env.now).filter(|_| self.leads() && !env.space.is_full())
    }

    /// See [`crate::Handle::installs_snapshot`].
    pub fn installs_snapshot(&self) -> bool {
        self.raw.snap().is_some() || self.apply_queue.installs_snapshot()
    }

    fn enter_membership(&mut self, change: &ConfChangeV2, env: &Env) {
        if let Err(error) = self.membership.enter(change, &mut self.raw.raft) {
            // The apply thread computed it from the same membership with the same code, so this is a bug.
            fatal::internal(&format!("memberships of log and machine differ in group {}: {error}", self.id));
        }
        let (group, id, conf) = (self.id, self.config.id, self.membership.conf());
        tracing::info!(group, id, ?conf, "membership applied");
        self.followers.set_members(self.raw.raft.prs().iter().map(|(id, _)| *id), env.now);
        if let Some(lease) = &mut self.lease {
            lease.membership_changed();
        }
        if self.leads() && !self.raw.raft.promotable() {
            // This leader was removed or demoted. raft-rs would go on leading, and would panic without a
            // progress record of its own.
            self.step_down();
        }
    }

    /// The state machine has installed a received snapshot.
    pub fn installed(&mut self, index: u64, term: u64, env: &Env) {
        self.apply_queue.snapshot_installed(index, term);
        env.counters.snapshots_received.fetch_add(1, Ordering::Relaxed);
    }

    /// The log engine needs the space of this group's old entries.
    pub fn cut_soon(&mut self, env: &Env) {
        self.compaction.request();
        self.compaction.flush_if_due(self.apply_queue.applied().0, self.held(env), self.raw.store(), env);
    }

    /// The state machine holds everything up to `index` durably. Older entries can be cut from the log.
    pub fn flushed(&mut self, index: u64, env: &mut Env) {
        let held = self.held(env);
        self.compaction.cut(index, held, self.raw.mut_store(), env);
    }

    /// The snapshot for other members is ready, or could not be made. If it is ready, the member that waits
    /// for it gets it now. After a failure, a later message to that member requests another one.
    pub fn snapshot_made(&mut self, request: u64, made: Option<MadeSnapshot>, env: &Env) {
        if let Some(member) = self.outgoing_snapshot.made(self.raw.mut_store(), env.now, request, made)
            && self.leads()
            && self.raw.raft.prs().get(member).is_some()
        {
            self.raw.raft.send_append(member);
        }
    }

    /// The transport reports that a snapshot's file has arrived, or that it could not be sent.
    pub fn snapshot_sent(&mut self, to: u64, ok: bool) {
        let election_tick = self.config.election_tick as u64;
        let delivery = self.followers.get_mut(to).map(|follower| &mut follower.snapshot);
        if ok && delivery.is_some_and(|delivery| delivery.arrived(self.ticks, election_tick)) {
            return;
        }
        let status = if ok { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.raw.report_snapshot(to, status);
    }

    /// The transport could not reach a member.
    pub fn unreachable(&mut self, to: u64) {
        self.raw.report_unreachable(to);
    }
}
