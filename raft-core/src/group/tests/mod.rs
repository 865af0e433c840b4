//! Tests of a whole group member with a real log. There are no other members. Each test sends their messages,
//! and checks what the member sends and what is on its disk at that moment.
//!
//! Each module has the tests of one duty.

mod leadership;
mod lease;
mod listening;
mod lost_entries;
mod membership;
mod promises;
mod ready;
mod snapshots;
mod stalls;
mod transfer;
mod waiting;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

use parking_lot::Mutex;
use proto::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry as WireEntry, Message as WireMessage,
    MessageType, Snapshot, SnapshotMetadata,
};
use proto::raftcore::Envelope;
use tempfile::TempDir;

use super::{Group, Stepped};
use crate::apply::Job;
use crate::env::Env;
use crate::inbox::{AppliedReport, Inbox, Payload, Proposal};
use crate::log::{Found, Log, WriteBatch};
use crate::snapshots::{FileJob, ReceivedFile};
use crate::stall::StallDetector;
use crate::{BootTime, Counters, GroupConfig, Mark, Role, Start, Transport};

const GROUP: u64 = 3;

/// Records each message that the member sends, with what the log holds at that moment.
struct Recorder {
    log: Log,
    sent: Mutex<Vec<(MessageType, Found)>>,
    last: Mutex<Envelope>,
}

impl Transport for Recorder {
    fn send(&self, envelope: Envelope) {
        if envelope.ping_ns != 0 {
            return;
        }
        *self.last.lock() = envelope.clone();
        let kind = MessageType::try_from(envelope.message.unwrap().msg_type).unwrap();
        let found = self.log.find(GROUP).unwrap().unwrap();
        self.sent.lock().push((kind, found));
    }

    fn send_snapshot(&self, envelope: Envelope, _file: PathBuf) {
        self.send(envelope);
    }
}

/// Member 1 of a group, with a real log.
struct Rig {
    env: Env,
    group: Group,
    recorder: Arc<Recorder>,
    jobs: Receiver<Job>,
    _files: Receiver<FileJob>,
    _dir: TempDir,
}

impl Rig {
    fn new(voters: &[u64], config: GroupConfig) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let counters = Arc::new(Counters::default());
        let log = Log::open(dir.path(), &Arc::default(), counters.clone()).unwrap();
        let recorder =
            Arc::new(Recorder { log: log.clone(), sent: Mutex::default(), last: Mutex::default() });
        let ((apply, jobs), (files, file_jobs)) = (channel(), channel());
        let tick = std::time::Duration::from_millis(10);
        let mut env = Env {
            now: BootTime::now(),
            tick,
            log,
            batch: WriteBatch::default(),
            transport: recorder.clone(),
            apply,
            stalls: StallDetector::new(tick),
            delays: Arc::default(),
            files,
            inbox: Arc::new(Inbox::new(16)),
            counters,
            snapshot_dir: dir.path().into(),
            space: Arc::default(),
        };
        let conf = ConfState { voters: voters.to_vec(), ..ConfState::default() };
        let start = Start::Bootstrap(conf);
        let plan = crate::start::plan(GROUP, &start, None, &Mark::default(), |_| None).unwrap();
        let group = Group::new(GROUP, config, &plan, &mut env).unwrap();
        env.batch.begin(GROUP, plan.log.start, &plan.log.hard_state, plan.log.origin.as_ref());
        env.log.write(&mut env.batch);
        Self { env, group, recorder, jobs, _files: file_jobs, _dir: dir }
    }

    /// Member 1 of three leads in term 2. Member 2 has acknowledged all entries. The election timeout is 50
    /// ticks.
    fn leader() -> Self {
        Self::leader_of(&[1, 2, 3])
    }

    /// Like [`Rig::leader`], with these voters. Members 1 and 2 must be a majority of them.
    fn leader_of(voters: &[u64]) -> Self {
        let mut rig = Self::new(voters, GroupConfig::region(1));
        rig.group.campaign();
        rig.settle();
        for kind in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
            rig.respond(kind, 0);
        }
        assert_eq!(rig.group.role(), Role::Leader);
        rig.respond(MessageType::MsgAppendResponse, 2);
        rig
    }

    /// Member 1 follows member 2 in term 5. The apply thread has received entries 2 to 4 and has not applied
    /// them yet.
    fn busy_follower(voters: &[u64], config: GroupConfig) -> Self {
        let mut rig = Self::new(voters, config);
        let entries = (2..5).map(|index| WireEntry { term: 5, index, ..WireEntry::default() }).collect();
        let append = WireMessage { log_term: 1, index: 1, commit: 4, entries, ..WireMessage::default() };
        rig.receive(MessageType::MsgAppend, 2, 5, append);
        rig.round();
        assert_eq!(rig.group.raw.raft.raft_log.committed, 4);
        assert!(!rig.group.has_more() && rig.group.apply_queue.left_in_log().is_none());
        rig
    }

    /// Runs rounds until there is nothing to do. Entries for the apply thread count as applied.
    fn settle(&mut self) {
        loop {
            self.round();
            let mut more = false;
            while let Ok(job) = self.jobs.try_recv() {
                if let Job::Entries { entries, .. } = job {
                    let last = entries.last().unwrap();
                    let (index, term) = (last.index, last.term);
                    let report = AppliedReport { group: GROUP, index, term, bytes: 0, changes: Vec::new() };
                    self.group.applied(report, &mut self.env);
                    more = true;
                }
            }
            if !more && !self.group.has_more() {
                break;
            }
        }
        self.env.log.write(&mut self.env.batch);
    }

    /// The process was killed and starts again. The state machine is at `mark`.
    fn restart(&mut self, mark: &Mark, config: GroupConfig) {
        let found = Some(self.on_disk());
        let plan = crate::start::plan(GROUP, &Start::Restart, found, mark, |_| Some(mark.term)).unwrap();
        self.group = Group::new(GROUP, config, &plan, &mut self.env).unwrap();
    }

    /// One round, as the driver runs it. The jobs for the apply thread stay in their queue.
    fn round(&mut self) {
        self.group.notice_role(&self.env);
        self.group.append_proposals(&self.env);
        let written = self.group.begin_ready(&mut self.env);
        self.env.log.write(&mut self.env.batch);
        if let Some(written) = written {
            self.group.finish_ready(written, &mut self.env);
        }
    }

    /// Lets the time of one tick pass, and ticks.
    fn tick(&mut self) {
        self.env.now = self.env.now + self.env.tick;
        self.group.tick(&mut self.env);
        self.settle();
    }

    /// Receives a message of this kind, sender and term. `message` has its other fields.
    fn receive(&mut self, kind: MessageType, from: u64, term: u64, message: WireMessage) {
        let message = WireMessage { msg_type: kind as i32, from, term, ..message };
        self.receive_envelope(message, Envelope::default(), None);
    }

    /// Receives a message in an envelope with these other fields. A snapshot comes with a file.
    fn receive_envelope(&mut self, message: WireMessage, envelope: Envelope, file: Option<PathBuf>) {
        let message = Some(WireMessage { to: 1, ..message });
        let envelope = Envelope { group_id: GROUP, message, ..envelope };
        let file = file.map(ReceivedFile::new);
        assert!(matches!(self.group.step(envelope, file, &mut self.env), Stepped::Done));
    }

    /// Receives a snapshot of member 2, which leads in term 5. Returns the path of its file.
    fn receive_snapshot(&mut self, index: u64, voters: &[u64]) -> PathBuf {
        let file = self.env.snapshot_dir.join(format!("{index}.taken"));
        std::fs::write(&file, "state").unwrap();
        let conf_state = Some(ConfState { voters: voters.to_vec(), ..ConfState::default() });
        let metadata = Some(SnapshotMetadata { conf_state, index, term: 5 });
        let snapshot = Some(Snapshot { metadata, ..Snapshot::default() });
        let msg_type = MessageType::MsgSnapshot as i32;
        let message = WireMessage { msg_type, from: 2, term: 5, snapshot, ..WireMessage::default() };
        self.receive_envelope(message, Envelope::default(), Some(file.clone()));
        file
    }

    /// Receives a response of member 2 in term 2.
    fn respond(&mut self, kind: MessageType, index: u64) {
        self.receive(kind, 2, 2, WireMessage { index, ..WireMessage::default() });
        self.settle();
    }

    /// Receives the response of member 2 to a heartbeat that was sent now.
    fn respond_now(&mut self, disk_full: bool) {
        let msg_type = MessageType::MsgHeartbeatResponse as i32;
        let message = WireMessage { msg_type, from: 2, term: 2, ..WireMessage::default() };
        let envelope = Envelope { echo_ns: self.env.now.0, disk_full, ..Envelope::default() };
        self.receive_envelope(message, envelope, None);
        self.settle();
    }

    /// Member 2 announces that it has started at this time of its clock.
    fn announce_start(&mut self, started_ns: u64) {
        let msg_type = MessageType::MsgHup as i32;
        let message = WireMessage { msg_type, from: 2, term: 2, ..WireMessage::default() };
        self.receive_envelope(message, Envelope { started_ns, ..Envelope::default() }, None);
        self.settle();
    }

    fn propose(&mut self, data: &'static str) {
        self.propose_payload(Payload::Data(data.into()));
    }

    fn propose_change(&mut self, change_type: ConfChangeType, node_id: u64) {
        let change = ConfChangeSingle { change_type: change_type as i32, node_id };
        let changes = vec![change];
        self.propose_payload(Payload::Change(ConfChangeV2 { changes, ..ConfChangeV2::default() }));
    }

    fn propose_payload(&mut self, payload: Payload) {
        let (reply, _) = tokio::sync::oneshot::channel();
        self.group.propose(Proposal { term: None, payload, reply });
    }

    fn on_disk(&self) -> Found {
        self.env.log.find(GROUP).unwrap().unwrap()
    }

    /// The kinds of all messages that the member has sent. A start is announced by a message of kind MsgHup.
    fn sent_kinds(&self) -> Vec<MessageType> {
        self.recorder.sent.lock().iter().map(|(kind, _)| *kind).collect()
    }

    /// The content of the log on disk when the member sent its first message of this kind.
    fn on_disk_at(&self, kind: MessageType) -> Option<Found> {
        self.recorder.sent.lock().iter().find(|(k, _)| *k == kind).map(|(_, found)| found.clone())
    }

    /// The last index that the state machine has applied.
    fn applied(&self) -> u64 {
        self.group.apply_queue.applied().0
    }

    fn syncs(&self) -> u64 {
        self.env.counters.log_syncs.load(std::sync::atomic::Ordering::Relaxed)
    }
}
