//! Handles received messages.

use std::sync::atomic::Ordering;
use std::time::Duration;

use proto::raftcore::Envelope;
use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, StateRole};

use super::Group;
use super::elections::{has_granted_lease, is_campaign_cheap, is_outranked};
use super::listening::announcement;
use super::loss::shows_loss;
use super::message_filter::MessageFilter;
use crate::env::Env;
use crate::log::GroupLog;
use crate::snapshots::ReceivedFile;
use crate::stall::{STALLED_PRIORITY, Stall};
use crate::{BootTime, convert};

/// The result of handling a received message.
pub(crate) enum Stepped {
    Done,
    /// The message is not for this member. The orphan callback gets it.
    Orphan(Box<Envelope>),
}

impl Group {
    /// Handles a message. `file` comes with a snapshot, and is removed unless raft-rs accepts the snapshot.
    pub fn step(&mut self, envelope: Envelope, file: Option<ReceivedFile>, env: &mut Env) -> Stepped {
        let (to, from) = envelope.message.as_ref().map_or((0, 0), |m| (m.to, m.from));
        if to != self.config.id || self.membership.is_removed(from) {
            return Stepped::Orphan(Box::new(envelope));
        }
        if self.lost_entries {
            if !envelope.without_majority || self.lease.is_some() {
                return Stepped::Done;
            }
            self.end_silence(env);
        }

        if envelope.started_ns != 0 {
            self.start_announced(from, &envelope, env);
        } else if envelope.ping_ns != 0 || envelope.pong_ns != 0 {
            self.note_ping(from, &envelope, env);
        } else if envelope.answers_ns != 0 {
            self.note_leaderless(from, envelope.answers_ns);
        } else {
            self.receive_message(from, envelope, file, env);
        }
        Stepped::Done
    }

    /// Handles an envelope that carries a Raft message.
    fn receive_message(&mut self, from: u64, envelope: Envelope, file: Option<ReceivedFile>, env: &mut Env) {
        let mut received = Received::of(&envelope, MessageType::MsgHup);
        let Some(message) = envelope.message else { return };
        let message = match convert::message_in(message, envelope.commit_term) {
            Ok(message) => message,
            Err(error) => {
                tracing::warn!(group = self.id, from, %error, "a malformed message is dropped");
                return;
            }
        };
        received.kind = message.get_msg_type();

        if let Some(counts_on) = shows_loss(&self.raw.raft, &message, envelope.counts_on) {
            self.entries_lost(&message, counts_on, env);
            return;
        }
        self.note_acknowledgement(&message, envelope.echo_ns);
        if let Err(reason) = self.filter(from, file.is_some(), env).check(&message) {
            tracing::debug!(group = self.id, from, kind = ?received.kind, reason, "a message is dropped");
            return;
        }

        let before = self.raw.snap().map(|snapshot| snapshot.get_metadata().index);
        self.step_raft(message, envelope.counts_on);
        if let Some(snapshot) = self.raw.snap()
            && before != Some(snapshot.get_metadata().index)
        {
            // This may replace the file of a snapshot that was not stored yet.
            self.incoming_snapshot = file;
            let metadata = snapshot.get_metadata();
            self.membership.restore(convert::conf_state_out(metadata.get_conf_state()), metadata.index);
        }

        self.note_received(&received, env);
    }

    /// Gives raft-rs a message that has passed the filter.
    fn step_raft(&mut self, message: Message, counts_on: u64) {
        let kind = message.get_msg_type();
        let term = message.term;
        let is_without_entries = kind == MessageType::MsgAppend && message.entries.is_empty();
        let unsent = self.raw.raft.msgs.len();

        self.yield_to_rival(&message);
        // raft-rs returns an error for responses of unknown members. It can be ignored.
        let _ = self.raw.step(message);

        if kind == MessageType::MsgTimeoutNow && self.raw.raft.term == term + 1 {
            self.published.transferred_term.store(term + 1, Ordering::Relaxed);
        }
        if is_without_entries && self.raw.raft.msgs.len() > unsent {
            // After each commit, the leader sends an append without entries. Its response would cost a
            // quarter of all messages.
            self.raw.raft.msgs.pop_if(|response| is_known(response, term, counts_on));
        }
    }

    /// Another member responds to the announcement of this member's start, and knows no leader.
    fn note_leaderless(&mut self, from: u64, started_ns: u64) {
        let is_voter = self.membership.other_voters().any(|id| id == from);
        if let Some(listening) = self.listening.as_mut().filter(|_| is_voter) {
            listening.voter_is_leaderless(from, started_ns);
        }
    }

    /// Rule 17. Unlike `become_follower`, this lets the election timer run on.
    fn yield_to_rival(&mut self, m: &Message) {
        let raft = &mut self.raw.raft;
        if is_outranked(raft, m) && self.yielded_term.replace(raft.term) != Some(raft.term) {
            raft.state = StateRole::Follower;
        }
    }

    /// Another member has started and does not vote yet. A leader responds with a heartbeat, so that the
    /// member finds it. A member that knows no leader reports that.
    fn start_announced(&mut self, from: u64, envelope: &Envelope, env: &Env) {
        let started_ns = envelope.started_ns;
        env.transport.renew(self.id, from, started_ns);
        let is_voter = |id| self.membership.other_voters().any(|voter| voter == id);
        if is_voter(from) {
            let listens =
                self.config.election_timeout(env.tick).max(Duration::from_millis(envelope.promise_ms.into()));
            self.recent_starts.announced(from, started_ns, env.now, listens, is_voter);
        }
        let leader = self.raw.raft.leader_id;
        if self.leads() {
            self.raw.ping();
        } else if leader == INVALID_ID || leader == from {
            env.transport
                .send(Envelope { answers_ns: started_ns, ..announcement(self.id, &self.raw.raft, from) });
        }
    }

    /// This member has lost entries (rule 3). From now on it stays silent. With its vote, a member could be
    /// elected that lacks entries which this one has acknowledged, and would overwrite them. Sending the
    /// entries again does not help, because this member may also have forgotten votes. The log records the
    /// loss, so that it outlasts restarts.
    fn entries_lost(&mut self, m: &Message, counts_on: u64, env: &mut Env) {
        let (group, id) = (self.id, self.config.id);
        let last = self.raw.raft.raft_log.last_index();
        tracing::error!(
            group,
            id,
            leader = m.from,
            counts_on,
            last,
            "this member has lost entries that its leader counts on: it is silent from now on and must be replaced"
        );
        self.lost_entries = true;
        env.batch.lost(self.id);
        // The member adopts the leader's term. If unsafe recovery makes it leader, it needs a higher term
        // than that.
        self.raw.raft.become_follower(m.term, INVALID_ID);
    }

    /// A leader checks whether a response shows that the member has lost entries.
    fn note_acknowledgement(&mut self, m: &Message, echo_ns: u64) {
        let is_response = m.term == self.raw.raft.term && m.get_msg_type() == MessageType::MsgAppendResponse;
        if self.leads() && is_response && self.followers.proves_loss(m, echo_ns, self.raw.raft.mut_prs()) {
            tracing::error!(
                group = self.id,
                member = m.from,
                has = m.reject_hint,
                "a member rejects what it had acknowledged: it has lost entries and must be replaced"
            );
        }
    }

    fn filter(&self, from: u64, has_file: bool, env: &Env) -> MessageFilter<'_, GroupLog> {
        MessageFilter {
            raft: &self.raw.raft,
            listens: self.listens(env),
            has_granted_lease: has_granted_lease(&self.raw.raft),
            is_campaign_cheap: is_campaign_cheap(&self.raw.raft),
            is_stalled: env.stalls.stall() == Some(Stall::Apply),
            has_file,
            sender_lost_entries: self.leads() && self.followers.has_lost_entries(from),
        }
    }

    /// Records what an accepted message says about its sender.
    pub(super) fn note_received(&mut self, received: &Received, env: &Env) {
        let Received { from, kind, term, sent_at_ns, echo, promise, disk_full, stall, .. } = *received;
        let is_response = term == self.raw.raft.term
            && matches!(kind, MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse);
        if self.leads()
            && let Some(follower) = self.followers.get_mut(from)
        {
            follower.received(disk_full, env.now);
            if is_response {
                follower.responded(echo, env.now);
                follower.reported(stall, env.now);
                follower.installs_snapshot = received.installs_snapshot;
                follower.is_loading = received.is_loading;
            }
        }
        let raft = &self.raw.raft;
        match kind {
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
                if raft.term == term && raft.leader_id == from =>
            {
                self.published.leader_message_ns.store(env.now.0, Ordering::Relaxed);
                self.leader_clock.received(term, from, sent_at_ns, self.timeout.promise(env.now));
                if let Some(listening) = &mut self.listening {
                    listening.leader_found();
                }
            }
            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse if is_response => {
                if let Some(lease) = &mut self.lease {
                    lease.echoed(from, echo, promise, env.now);
                }
            }
            _ => {}
        }
    }
}

/// Whether a response only acknowledges entries that the leader of `term` already `counts_on`.
fn is_known(response: &Message, term: u64, counts_on: u64) -> bool {
    response.get_msg_type() == MessageType::MsgAppendResponse
        && !response.reject
        && response.term == term
        && (1..=counts_on).contains(&response.index)
}

/// The data of an accepted message that is recorded about its sender.
pub(super) struct Received {
    from: u64,
    kind: MessageType,
    term: u64,
    /// Send time by the sender's clock, if the sender is the leader.
    sent_at_ns: u64,
    /// Echoed time of this member's clock, if the message is a response.
    echo: BootTime,
    /// The promise that comes with the echo. Zero if the sender states none.
    promise: Duration,
    disk_full: bool,
    /// Only responses report these three.
    stall: Option<Stall>,
    installs_snapshot: bool,
    is_loading: bool,
}

impl Received {
    pub fn of(envelope: &Envelope, kind: MessageType) -> Self {
        let (from, term, priority) =
            envelope.message.as_ref().map_or((0, 0, 0), |m| (m.from, m.term, m.priority));
        Self {
            from,
            kind,
            term,
            sent_at_ns: envelope.sent_at_ns,
            echo: BootTime(envelope.echo_ns),
            promise: Duration::from_millis(envelope.promise_ms.into()),
            disk_full: envelope.disk_full,
            installs_snapshot: envelope.installs_snapshot,
            is_loading: envelope.is_loading,
            stall: (priority == STALLED_PRIORITY).then_some(if envelope.only_log_is_slow {
                Stall::Log
            } else {
                Stall::Apply
            }),
        }
    }
}
