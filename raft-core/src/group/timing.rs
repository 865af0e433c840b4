//! The work of a member on each tick.

use std::sync::atomic::Ordering;

use proto::raftcore::Envelope;
use raft::eraftpb::Entry;
use raft::{INVALID_ID, ProgressState, SnapshotStatus, StateRole};

use super::Group;
use super::elections::{is_campaign_cheap, is_last_resort, tick_heartbeats_only, tick_without_campaign};
use super::listening::{Listening, announcement};
use super::outgoing_snapshot::OutgoingSnapshot;
use super::pending_proposals::append;
use crate::convert;
use crate::env::Env;

/// Interval, in ticks, at which a leader publishes how long its members have been silent. It also checks then
/// whether it is still fit to lead.
pub(super) const SILENCES_EVERY: u64 = 10;

impl Group {
    /// Handles one tick. Returns whether the group must be visited in this round.
    pub fn tick(&mut self, env: &mut Env) -> bool {
        self.ticks += 1;
        if self.lost_entries {
            return false;
        }
        let mut due = self.transfer.transferee().is_some() || self.lease.is_some() && self.leads();
        due |= self.unannounced_since.is_some();
        if self.lease.is_some() {
            self.ping_if_due(env);
            if let Some(promise) = self.timeout.promise_to_store(env.now) {
                env.batch.promise(self.id, promise);
                due = true;
            }
        }
        if !self.listens(env) {
            self.listening = None;
        }
        if let Some(listening) = &self.listening
            && self.ticks.is_multiple_of(self.config.heartbeat_tick.max(1) as u64)
            && listening.must_announce(env.now)
        {
            self.announce_start(env);
        }
        due |= self.tick_election(env);
        match self.raw.raft.state {
            StateRole::Leader => {
                if self.transfer.must_step_down(self.ticks) {
                    self.step_down();
                    due = true;
                }
                // An entry without data proves that this leader can still write. During a transfer, it would
                // keep a distant transferee from ever having the last entry.
                if self.lease.as_ref().is_some_and(|lease| lease.is_probe_due(env.now))
                    && !self.transfer.holds_proposals()
                    && append(vec![Entry::default()], &mut self.raw.raft)
                {
                    self.appended(env);
                }
                for member in self.followers.end_deliveries(self.raw.raft.prs(), self.ticks) {
                    self.raw.report_snapshot(member, SnapshotStatus::Finish);
                }
                // With a slow log, seconds may pass between two ticks.
                if self.ticks % SILENCES_EVERY == self.id % SILENCES_EVERY || env.stalls.is_log_slow() {
                    // Otherwise, the transport would close the file's last handle, and stall all connections.
                    if !self.raw.raft.prs().iter().any(|(_, p)| p.state == ProgressState::Snapshot) {
                        OutgoingSnapshot::remove_old(self.raw.mut_store(), env.now);
                    }
                    self.resign_if_unfit(env);
                    due = true;
                }
                self.step_down_if_out_of_reach(env);
            }
            StateRole::Follower => {
                if self.membership.is_sole_voter() {
                    self.campaign();
                    due = true;
                }
            }
            StateRole::Candidate | StateRole::PreCandidate => {}
        }
        due
    }

    /// Ticks raft-rs, unless this member waits for slow voters. Returns whether anything has changed.
    fn tick_election(&mut self, env: &Env) -> bool {
        let raft = &self.raw.raft;
        if raft.leader_id != INVALID_ID {
            self.candidacy.unanswered = 0;
        }
        let is_unanswered = self.lease.is_some()
            && raft.state == StateRole::Candidate
            && raft.prs().votes().values().all(|is_granted| *is_granted);
        if is_unanswered && self.candidacy.waits(raft.term, env.stalls.usual_write(), env.now) {
            return false;
        }

        let has_changed = self.tick_raft(env);
        self.candidacy.unanswered += u32::from(is_unanswered && self.raw.raft.state != StateRole::Candidate);
        has_changed
    }

    /// Ticks raft-rs, but holds back a campaign that this member must not begin. Returns whether anything has
    /// changed.
    fn tick_raft(&mut self, env: &Env) -> bool {
        let counts = self.timeout.counts_tick();
        if self.leads() {
            return if counts { self.raw.tick() } else { tick_heartbeats_only(&mut self.raw.raft) };
        }
        let raft = &mut self.raw.raft;
        // While this member listens or has promised, it must not vote or campaign, which raft-rs does from
        // `election_tick` on. Its random election timeout continues afterwards, so that not all members
        // campaign at once.
        let is_bound = self.listening.is_some() || self.lease.is_some() && self.timeout.has_promised(env.now);
        if !counts || is_bound && raft.election_elapsed + 1 >= self.config.election_tick {
            return false;
        }
        // After a start of the whole group, all members are loading, and none has had a leader.
        let has_had_leader = self.published.leader_message_ns.load(Ordering::Relaxed) != 0;
        let lets_others_go_first = env.stalls.is_stalled() || env.stalls.is_loading() && has_had_leader;
        if !is_campaign_cheap(raft) || lets_others_go_first && !is_last_resort(raft) {
            return tick_without_campaign(raft);
        }
        self.raw.tick()
    }

    /// Starts to listen after a restart. The first announcement is sent before any response. So a leader that
    /// has a response knows that this member does not accept leadership yet.
    pub(super) fn listen(&mut self, env: &Env) {
        self.listening =
            Some(Listening::begin(env.now, self.config.election_timeout(env.tick), self.timeout.stored()));
        self.announce_start(env);
    }

    pub(super) fn listens(&self, env: &Env) -> bool {
        let other_voters = self.membership.other_voters();
        self.listening.as_ref().is_some_and(|listening| listening.should_continue(env.now, other_voters))
    }

    fn announce_start(&self, env: &Env) {
        let Some(listening) = &self.listening else { return };
        for voter in self.membership.other_voters() {
            let (started_ns, promise_ms) = (listening.started_ns(), convert::millis(self.timeout.stored()));
            env.transport.send(Envelope {
                started_ns,
                promise_ms,
                ..announcement(self.id, &self.raw.raft, voter)
            });
        }
    }
}
