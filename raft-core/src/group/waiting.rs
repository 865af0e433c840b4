//! What a member of a group with a lease does while its log is being written (rule 2).
//!
//! raft-rs is in the middle of a Ready, so it must get no message and no tick. The member only keeps the
//! lease alive, with heartbeats and responses that say nothing about the log.

use std::time::Duration;

use proto::eraftpb::MessageType as WireType;
use proto::raftcore::Envelope;
use raft::eraftpb::{Message, MessageType};

use super::Group;
use super::stepping::Received;
use crate::env::Env;
use crate::lease_calculator::is_quorum;
use crate::{BootTime, STALL_LIMIT};

/// A follower that has been silent for this long cannot be expected to vote.
const FOLLOWER_SILENCE_MAX: Duration = Duration::from_secs(1);

/// Whether a member that waits for its disk needs to see this message.
pub(crate) fn is_sign_of_life(envelope: &Envelope) -> bool {
    let kind = envelope.message.as_ref().map(proto::eraftpb::Message::msg_type);
    matches!(kind, Some(WireType::MsgHeartbeat | WireType::MsgHeartbeatResponse))
        || envelope.ping_ns != 0
        || envelope.pong_ns != 0
}

impl Group {
    /// Called on each tick while a write has taken `waited`. `arrived` has copies of the new signs of life of
    /// all groups.
    pub fn wait_for_disk(&mut self, waited: Duration, arrived: &[Envelope], env: &Env) {
        if self.lost_entries || self.stored_term != self.raw.raft.term || self.is_stuck(waited, env) {
            return;
        }
        let id = self.id;
        for envelope in arrived.iter().filter(|envelope| envelope.group_id == id) {
            self.overhear(envelope, env);
        }
        if self.leads() && env.now >= self.next_spare_heartbeat {
            self.next_spare_heartbeat = env.now + self.config.heartbeat_interval(env.tick);
            let members: Vec<u64> = self.raw.raft.prs().iter().map(|(id, _)| *id).collect();
            for member in members {
                self.send_sign_of_life(MessageType::MsgHeartbeat, member, env);
            }
        }
        self.ping_if_due(env);
        self.renew_lease(env);
    }

    /// An entry may wait for several slow writes, so a leader can lose its lease before any of them reaches
    /// the limit. Its heartbeats would then only keep fitter members from electing another one.
    fn is_stuck(&self, waited: Duration, env: &Env) -> bool {
        let overdue = self.lease.as_ref().and_then(|lease| lease.overdue_since(env.now));
        waited >= STALL_LIMIT || overdue.is_some_and(|since| self.was_replaceable(since))
    }

    /// Whether fitter members formed a quorum at `at`. Their silence since then does not count, because a
    /// silent leader gets no responses.
    fn was_replaceable(&self, at: BootTime) -> bool {
        is_quorum(self.membership.conf(), |id| {
            let runs =
                self.followers.silence(id, at) < FOLLOWER_SILENCE_MAX && !self.followers.has_lost_entries(id);
            id != self.config.id && runs && self.followers.get(id).is_some_and(|it| it.stall.is_none())
        })
    }

    fn overhear(&mut self, envelope: &Envelope, env: &Env) {
        let Some(message) = &envelope.message else { return };
        let (from, raft) = (message.from, &self.raw.raft);
        if message.to != raft.id || self.membership.is_removed(from) {
            return;
        }
        let is_current = message.term == raft.term;
        match message.msg_type() {
            WireType::MsgHeartbeat if is_current && from == raft.leader_id && !self.leads() => {
                self.raw.raft.election_elapsed = 0;
                self.note_received(&Received::of(envelope, MessageType::MsgHeartbeat), env);
                self.send_sign_of_life(MessageType::MsgHeartbeatResponse, from, env);
            }
            WireType::MsgHeartbeatResponse if is_current && !self.followers.has_lost_entries(from) => {
                self.note_received(&Received::of(envelope, MessageType::MsgHeartbeatResponse), env);
            }
            _ => self.note_ping(from, envelope, env),
        }
    }

    /// The commit index stays 0, which raft-rs ignores in both directions.
    fn send_sign_of_life(&mut self, kind: MessageType, to: u64, env: &Env) {
        let mut message =
            Message { from: self.config.id, to, term: self.raw.raft.term, ..Message::default() };
        message.set_msg_type(kind);
        if to != self.config.id {
            self.send_one(message, BootTime::now(), env);
        }
    }
}
