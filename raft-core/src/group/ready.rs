//! The Ready loop in its seven steps. Steps 1 to 4 run for all groups and gather the writes of the round.
//! Then one write with one sync stores them. Steps 5 to 7 follow for each group.

use prost::Message as _;
use proto::raftcore::{Envelope, LogStart, Origin, SnapshotDescriptor};
use raft::Ready;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::Group;
use super::outgoing_snapshot::OutgoingSnapshot;
use crate::apply::Job;
use crate::env::Env;
use crate::inbox::Control;
use crate::stall::{STALLED_PRIORITY, Stall};
use crate::{BootTime, Mark, convert};

/// A Ready whose writes are gathered and not yet on disk.
pub(crate) struct Written {
    ready: Ready,
    entries: Vec<Entry>,
    snapshot: Option<Install>,
}

struct Install {
    start: LogStart,
    mark: Mark,
    file: std::path::PathBuf,
}

impl Group {
    /// Steps 1 to 4, if there is a Ready.
    pub fn begin_ready(&mut self, env: &mut Env) -> Option<Written> {
        if !self.raw.has_ready() {
            return None;
        }
        let mut ready = self.raw.ready();
        self.persist_hard_state(&ready, env);
        if may_change_members(ready.committed_entries(), self.raw.raft.raft_log.committed) {
            self.persist_commit(env);
        } else {
            self.send_as_leader(&mut ready, env);
        }
        let snapshot = self.store_snapshot(&ready, env);
        let entries = self.append_entries(&mut ready, env);
        Some(Written { ready, entries, snapshot })
    }

    /// Steps 5 to 7, once the round's write is durable.
    pub fn finish_ready(&mut self, written: Written, env: &mut Env) {
        let Written { mut ready, entries, snapshot } = written;
        self.stored_term = self.raw.raft.term;
        self.send_after_persisting(&mut ready, env);
        self.apply_committed(&mut ready, entries, snapshot, env);
        self.advance(ready, env);
        if let Some(request) = self.outgoing_snapshot.request(self.raw.mut_store(), env.now) {
            let member = OutgoingSnapshot::wanted_by(self.raw.store());
            if let Some(follower) = member.and_then(|member| self.followers.get_mut(member)) {
                // The snapshot will be of this entry or a later one.
                follower.catches_up_from = Some(self.apply_queue.applied().0);
            }
            env.apply(Job::Snapshot { group: self.id, request });
        }
    }

    /// Step 1: persist hard state and vote.
    fn persist_hard_state(&mut self, ready: &Ready, env: &mut Env) {
        if let Some(hard_state) = ready.hs() {
            env.batch.hard_state(self.id, hard_state);
        }
        if ready.must_sync() {
            env.batch.must_sync();
        }
    }

    /// Stores that a membership change is committed. This member must know the commit, even after a power
    /// cut, before any member acts on the change. Otherwise, it could come back under the old membership and
    /// need the vote of a removed member, which never votes again. So the commit is synced, and it is
    /// announced only in step 5. Such changes are rare, so the extra sync does not matter.
    fn persist_commit(&self, env: &mut Env) {
        env.batch.hard_state(self.id, &self.raw.raft.hard_state());
        env.batch.must_sync();
    }

    /// Step 2: a leader sends its messages first, before its own disk has the entries.
    fn send_as_leader(&mut self, ready: &mut Ready, env: &Env) {
        let messages = ready.take_messages();
        self.send(messages, env);
    }

    /// Step 3: store a snapshot. The log starts again after it. The origin record in the log names the file,
    /// so that the state machine gets it even if the process ends before. The apply thread installs it in
    /// step 6.
    fn store_snapshot(&mut self, ready: &Ready, env: &mut Env) -> Option<Install> {
        let snapshot = ready.snapshot();
        if snapshot.is_empty() {
            return None;
        }
        let metadata = convert::metadata_out(snapshot.get_metadata());
        let file = self.incoming_snapshot.take().expect("a snapshot is stepped only with its file").keep();
        let start = LogStart { index: metadata.index, term: metadata.term };
        let origin = Origin {
            metadata: Some(metadata.clone()),
            file: file.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default(),
            descriptor: SnapshotDescriptor::decode(snapshot.data.clone()).ok(),
        };
        env.batch.begin(self.id, start, &self.raw.raft.hard_state(), Some(&origin));
        env.batch.member(self.id, self.raw.raft.id);
        if self.lost_entries {
            // The loss was found in this same round, after raft-rs accepted the snapshot. `begin` has just
            // removed the record of the loss.
            env.batch.lost(self.id);
        }
        let conf_state = metadata.conf_state.unwrap_or_default();
        Some(Install { start, mark: Mark { index: start.index, term: start.term, conf_state }, file })
    }

    /// Step 4: append entries to the log.
    fn append_entries(&mut self, ready: &mut Ready, env: &mut Env) -> Vec<Entry> {
        let entries = ready.take_entries();
        if !entries.is_empty() {
            env.batch.append(self.id, &crate::log::encrypted(env.space.cipher(), self.id, &entries));
        }
        entries
    }

    /// Step 5: send the messages that must wait for the write. They come from followers, from candidates, and
    /// from a leader that announces a membership change.
    fn send_after_persisting(&mut self, ready: &mut Ready, env: &Env) {
        self.send_as_leader(ready, env);
        let messages = ready.take_persisted_messages();
        self.send(messages, env);
    }

    /// Step 6: apply committed entries, and the snapshot before them, on the apply thread.
    fn apply_committed(
        &mut self,
        ready: &mut Ready,
        entries: Vec<Entry>,
        snapshot: Option<Install>,
        env: &mut Env,
    ) {
        if let Some(Install { start, mark, file }) = snapshot {
            let store = self.raw.mut_store();
            store.restart_at(start);
            OutgoingSnapshot::remove(store);
            self.apply_queue.snapshot_queued(start.index);
            env.apply(Job::Install { group: self.id, mark, file });
        }
        self.raw.mut_store().appended(entries);
        for read in ready.take_read_states() {
            self.reads.confirmed(&read.request_ctx, read.index);
        }
        let committed = ready.take_committed_entries();
        self.apply_queue.push(committed, &mut self.proposals, env);
    }

    /// Step 7: advance. This write may allow new commits and messages. They are handled at once.
    fn advance(&mut self, ready: Ready, env: &mut Env) {
        let snapshot = ready.snapshot();
        let restored = (!snapshot.is_empty()).then(|| snapshot.get_metadata().index);
        let mut light = self.raw.advance_append(ready);
        if let Some(index) = restored {
            // The snapshot replaces the entries up to this index, so raft-rs may count them as applied. It
            // must do so, because it reads all entries that are not applied before it campaigns. Reads still
            // wait for the state machine (`ApplyQueue::applied`).
            self.raw.advance_apply_to(index);
        }
        if light.commit_index().is_some() {
            // raft-rs counts this commit as stored from now on, and does not report it again. It is stored
            // with the next write.
            env.batch.hard_state(self.id, &self.raw.raft.hard_state());
        }
        if may_change_members(light.committed_entries(), self.raw.raft.raft_log.committed) {
            self.persist_commit(env);
            env.log.write(&mut env.batch);
        }
        let messages = light.take_messages();
        self.send(messages, env);
        let committed = light.take_committed_entries();
        self.apply_queue.push(committed, &mut self.proposals, env);
    }

    /// Puts messages into envelopes and sends them.
    fn send(&mut self, messages: Vec<Message>, env: &Env) {
        // After a loss, this member sends nothing, not even responses to earlier messages of the same round.
        if messages.is_empty() || self.lost_entries {
            return;
        }
        // Rule 1, item 7: the lease ends before the message that may elect another leader is sent.
        if messages.iter().any(|m| m.get_msg_type() == MessageType::MsgTimeoutNow) {
            self.transfer.sends_timeout_now(self.ticks);
            if let Some(lease) = &mut self.lease {
                lease.revoke();
            }
        }
        // Rule 1, item 11. The status is published too late for that, at the end of the round.
        if let Some(lease) = self.published.lease.as_ref().filter(|_| self.leads()) {
            lease.set_sent_commit(self.raw.raft.raft_log.committed);
        }
        // Rule 1, item 2: the leader's clock, read before sending.
        let now = BootTime::now();
        for message in messages {
            self.send_one(message, now, env);
        }
    }

    pub(super) fn send_one(&mut self, mut message: Message, now: BootTime, env: &Env) {
        let kind = message.get_msg_type();
        let counts_on = if self.leads() && message.term == self.raw.raft.term {
            self.followers.counts_on(message.to, self.raw.raft.prs())
        } else {
            0
        };
        let (sent_at_ns, counts_on) = match kind {
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot => {
                (now.0, counts_on)
            }
            _ => (0, 0),
        };
        let is_response = matches!(kind, MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse);
        let echo_ns = if is_response { self.leader_clock.echo(message.term, message.to) } else { 0 };
        let stall = env.stalls.stall().filter(|_| is_response);
        if stall.is_some() {
            message.priority = STALLED_PRIORITY;
        }
        let asks_vote = matches!(kind, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote);
        let (to, index) = (message.to, message.get_snapshot().get_metadata().index);
        let (message, commit_term) = convert::message_out(message);
        let envelope = Envelope {
            group_id: self.id,
            message: Some(message),
            sent_at_ns,
            echo_ns,
            promise_ms: if echo_ns == 0 { 0 } else { convert::millis(self.leader_clock.promise()) },
            context: bytes::Bytes::new(),
            commit_term,
            counts_on,
            disk_full: env.space.is_full(),
            only_log_is_slow: stall == Some(Stall::Log),
            installs_snapshot: is_response && self.installs_snapshot(),
            is_loading: is_response && env.stalls.is_loading(),
            without_majority: asks_vote && self.membership.ignores_voters(),
            ..Envelope::default()
        };
        if kind != MessageType::MsgSnapshot {
            env.transport.send(envelope);
            return;
        }
        match OutgoingSnapshot::file(self.raw.store(), index) {
            Some(file) => {
                if let Some(follower) = self.followers.get_mut(to) {
                    follower.snapshot.begin(self.ticks);
                    follower.catches_up_from = Some(index);
                }
                env.transport.send_snapshot(envelope, file);
            }
            // The snapshot was replaced in the meantime. raft-rs must not be stepped within a Ready, so it
            // gets the failure in the next round.
            None => env.inbox.push_control(Control::SnapshotSent { group: self.id, to, ok: false }),
        }
    }
}

/// Whether committed entries may change the membership. Messages announce the whole commit, but a Ready may
/// contain only a part of it. The rest is not searched and counts as a membership change.
fn may_change_members(committed: &[Entry], commit: u64) -> bool {
    committed.last().is_some_and(|last| last.index < commit)
        || committed.iter().any(|entry| entry.get_entry_type() != EntryType::EntryNormal)
}
