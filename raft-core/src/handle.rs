//! The interface of this crate: a [`Runtime`] owns the threads, and callers use it through a [`Handle`].

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use disk::Space;
use parking_lot::{Mutex, RwLock};
use proto::eraftpb::{ConfChangeV2, ConfState};
use proto::raftcore::Envelope;
use tokio::sync::{oneshot, watch};

use crate::apply::Apply;
use crate::delays::Delays;
use crate::driver::{self, Driver};
use crate::env::Env;
use crate::fatal::Supervisor;
use crate::flushes::Flushes;
use crate::group::Published;
use crate::inbox::{Control, Create, Inbox, Input, Payload, Proposal};
use crate::log::{Log, LogWriter, WriteBatch};
use crate::snapshots::{self, FileJob, Files};
use crate::stall::{ApplyProgress, StallDetector};
use crate::start;
use crate::{
    BootTime, Counters, Delay, Error, GroupConfig, GroupStatus, Lease, ProposeError, Result, RuntimeConfig,
    RuntimeOptions, StateMachine, SurvivorState, Timing, Transport,
};

/// Owns the threads of one Raft runtime. Dropping it stops them after the current round.
pub struct Runtime {
    handle: Handle,
    /// `None` only while the runtime is dropped.
    log: Option<Log>,
    supervisor: Supervisor,
    // In the order in which they end: the Raft thread, the log thread, the apply thread, the flush thread and
    // the file threads.
    threads: Vec<JoinHandle<()>>,
}

/// Sends requests to a runtime. It is cheap to clone, and works from any thread.
#[derive(Clone)]
pub struct Handle {
    shared: Arc<Shared>,
}

pub(crate) struct Shared {
    pub inbox: Arc<Inbox>,
    pub groups: RwLock<HashMap<u64, Arc<Published>>>,
    counters: Arc<Counters>,
    files: Mutex<mpsc::Sender<FileJob>>,
    snapshot_dir: PathBuf,
    space: Arc<Space>,
    apply_progress: Arc<ApplyProgress>,
    delays: Arc<Delays>,
}

/// How a group starts on this member.
#[derive(Clone, Debug)]
pub enum Start {
    /// With these first members of a new group. Each of them must start with the same set. If the log already
    /// has the group, this is the same as `Restart`. That happens when a split is applied again after a
    /// crash.
    Bootstrap(ConfState),
    /// As a peer without data. It waits for a snapshot or the log from its leader.
    Empty,
    /// From its log and its state machine on disk.
    Restart,
    /// From its state machine only, because its log is damaged. The rest of the log is removed, so this is
    /// only for a member that does not start otherwise. The member counts as one that has lost entries (rule
    /// 3), so it takes part only in a group without its majority ([`Handle::lead_without`]).
    WithoutLog,
}

/// A proposal that was applied on this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// Index of the entry.
    pub index: u64,
    /// Term of the entry.
    pub term: u64,
    /// Output of the state machine.
    pub output: Bytes,
}

impl Runtime {
    /// Opens the log and starts the threads.
    ///
    /// `orphan` gets the messages that no group here accepts. Either the group does not exist here, or its
    /// Raft ID differs from the message's `to`, or it has removed the member in `from`
    /// ([`Handle::set_removed`]). The Raft thread calls `orphan`, so it must not block. It may ask the owner
    /// to create the peer.
    pub fn start(
        config: RuntimeConfig,
        transport: Arc<dyn Transport>,
        orphan: Box<dyn FnMut(Envelope) + Send>,
    ) -> Result<Self> {
        Self::start_on(&Arc::default(), config, transport, orphan)
    }

    /// Like [`Runtime::start`], for a process that keeps a reserve for a full disk.
    pub fn start_on(
        space: &Arc<Space>,
        config: RuntimeConfig,
        transport: Arc<dyn Transport>,
        orphan: Box<dyn FnMut(Envelope) + Send>,
    ) -> Result<Self> {
        Self::start_with(config, transport, RuntimeOptions::default().space(space.clone()).on_orphan(orphan))
    }

    /// Opens the log and starts the threads, with a handler for fatal errors or other options.
    pub fn start_with(
        config: RuntimeConfig,
        transport: Arc<dyn Transport>,
        options: RuntimeOptions,
    ) -> Result<Self> {
        let RuntimeOptions { space, on_orphan, on_fatal } = options;
        let supervisor = Supervisor::new(on_fatal);
        let started = supervisor.run(|| Self::launch(&space, &config, transport, on_orphan, &supervisor));
        started.unwrap_or(Err(Error::Stopped))
    }

    fn launch(
        space: &Arc<Space>,
        config: &RuntimeConfig,
        transport: Arc<dyn Transport>,
        orphan: Box<dyn FnMut(Envelope) + Send>,
        supervisor: &Supervisor,
    ) -> Result<Self> {
        let log_dir = directory(config.dir.join("log"))?;
        let snapshot_dir = directory(config.dir.join("snap"))?;
        let counters = Arc::new(Counters::default());
        let log = Log::open(&log_dir, space, counters.clone())?;
        driver::clear_snapshots(&snapshot_dir, &log)?;

        let inbox = Arc::new(Inbox::new(config.inbox));
        let (apply_jobs, apply_queue) = mpsc::channel();
        let (file_jobs, file_queue) = mpsc::channel();
        let stalls = StallDetector::new(config.tick);
        let apply_progress = stalls.progress.clone();
        let shared = Arc::new(Shared {
            inbox: inbox.clone(),
            groups: RwLock::default(),
            counters: counters.clone(),
            files: Mutex::new(file_jobs.clone()),
            snapshot_dir: snapshot_dir.clone(),
            space: space.clone(),
            apply_progress: apply_progress.clone(),
            delays: Arc::default(),
        });

        let env = Env {
            now: BootTime::now(),
            tick: config.tick,
            log: log.clone(),
            batch: WriteBatch::default(),
            transport,
            apply: apply_jobs,
            stalls,
            delays: shared.delays.clone(),
            files: file_jobs.clone(),
            inbox: inbox.clone(),
            counters: counters.clone(),
            snapshot_dir: snapshot_dir.clone(),
            space: space.clone(),
        };
        let (flushes, flush) = Flushes::new();
        let apply = Apply::new(apply_queue, inbox.clone(), file_jobs, flushes, space.cipher().clone());
        let files = Files {
            jobs: Arc::new(Mutex::new(file_queue)),
            inbox,
            log: log.clone(),
            counters,
            dir: snapshot_dir,
            space: space.clone(),
        };

        let name = |role: &str| format!("raft-{}-{role}", config.name);
        let driver_shared = shared.clone();
        let (writer, write) = LogWriter::new(log.clone());
        let mut threads = vec![
            // raft-rs with our storage is not `Send`, so the driver is created on its own thread.
            supervisor.spawn(name("main"), move || Driver::new(env, driver_shared, writer, orphan).run())?,
            supervisor.spawn(name("log"), write)?,
            supervisor.spawn(name("apply"), move || apply.run(&apply_progress))?,
            supervisor.spawn(name("flush"), flush)?,
        ];
        for n in 0..snapshots::THREADS {
            let files = files.clone();
            threads.push(supervisor.spawn(name(&format!("files{n}")), move || files.run())?);
        }

        Ok(Self { handle: Handle { shared }, log: Some(log), supervisor: supervisor.clone(), threads })
    }

    /// The handle through which callers use this runtime.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Groups that have a log here. Their owner restarts them.
    pub fn groups_on_disk(&self) -> Vec<u64> {
        self.log.as_ref().map(Log::groups).unwrap_or_default()
    }

    /// Whether the log of a group is empty, except perhaps for a vote. If so, this member has acknowledged no
    /// entry, or has lost what it acknowledged (rule 3). Only the other members know which is true.
    ///
    /// # Errors
    /// The log of the group cannot be read.
    pub fn is_log_empty(&self, group: u64) -> Result<bool> {
        let log = self.log.as_ref().ok_or(Error::Stopped)?;
        Ok(log.find(group)?.is_none_or(|found| start::unused(&found)))
    }

    /// Stops after the current round, and waits for the threads. Afterwards, the log directory can be opened
    /// again.
    pub fn stop(self) {
        // `drop` does the work.
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        self.handle.shared.inbox.push_control(Control::Stop);
        // The file threads end when no sender is left. Handles also have one.
        let (nobody, _) = mpsc::channel();
        *self.handle.shared.files.lock() = nobody;
        for thread in self.threads.drain(..) {
            // A panic in the thread has already been handled as a fatal error.
            let _ = thread.join();
        }

        // Closing the log syncs it, which can fail too.
        let log = self.log.take();
        self.supervisor.run(|| drop(log));
    }
}

impl Handle {
    /// Creates a group. Returns once the group is on disk and runs. A state machine must not wait for this in
    /// `apply`. To create the group of a split, it uses [`Handle::create_soon`].
    pub async fn create(
        &self,
        group: u64,
        config: GroupConfig,
        start: Start,
        machine: Box<dyn StateMachine>,
    ) -> Result<()> {
        let response = self.begin(group, config, start, machine);
        response.await.map_err(|_| Error::Stopped)?
    }

    /// Like `create`, but does not wait, so that `apply` can use it. The group exists before anything is
    /// handled that is sent later through this handle.
    pub fn create_soon(&self, group: u64, config: GroupConfig, start: Start, machine: Box<dyn StateMachine>) {
        // The Raft thread logs an error.
        drop(self.begin(group, config, start, machine));
    }

    /// Ends a group and removes its log. Returns once the log is gone and the state machine is dropped. The
    /// owner writes its tombstone before this call, and removes the data in [`StateMachine::destroyed`] (rule
    /// 14).
    pub async fn destroy(&self, group: u64) -> Result<()> {
        let (done, response) = oneshot::channel();
        self.shared.inbox.push_control(Control::Destroy { group, done });
        response.await.map_err(|_| Error::Stopped)?
    }

    /// Campaigns at once, without waiting for the election timeout. This gives a new group its first leader
    /// quickly. Does nothing on a leader or a learner, nor in a group with a lease that has other
    /// voters.
    pub fn campaign(&self, group: u64) {
        self.shared.inbox.push_control(Control::Campaign { group });
    }

    /// Sets the members that were removed from the group for good. Their messages go to the orphan callback
    /// instead of raft-rs (rule 13). Replaces the former list.
    pub fn set_removed(&self, group: u64, ids: Vec<u64>) {
        self.shared.inbox.push_control(Control::SetRemoved { group, ids });
    }

    /// Keeps the election timeout of a group with a lease at or above `minimum` on this member. Unlike
    /// [`GroupConfig::election_tick`], it may differ between members.
    pub fn set_election_timeout(&self, group: u64, minimum: Duration) {
        self.shared.inbox.push_control(Control::SetElectionTimeout { group, minimum });
    }

    /// Campaigns and leads although these voters are lost for good. They do not count until a membership
    /// change has demoted or removed them, which is the next thing to do. With an empty list, all voters
    /// count again. A member that names only itself leads with all voters, also after it has lost entries.
    ///
    /// This breaks the guarantee that acknowledged entries survive: those that only lost voters had are gone.
    /// If a lost voter comes back, the group may have two leaders. Choose the member with the newest entry of
    /// all that are left, because the others do not vote for another one. Members that have lost entries
    /// (rule 3) take part again. Has no effect in a group with a lease.
    pub fn lead_without(&self, group: u64, lost: Vec<u64>) {
        self.shared.inbox.push_control(Control::LeadWithout { group, lost });
    }

    /// The state of a group's log on this member, for comparison with the other surviving members. `None` if
    /// the group does not exist here.
    pub async fn survivor_state(&self, group: u64) -> Option<SurvivorState> {
        let (done, response) = oneshot::channel();
        self.shared.inbox.push_control(Control::SurvivorState { group, done });
        response.await.ok()
    }

    /// Proposes data, and waits until this member has applied it. With `term`, the data is appended only if
    /// this member leads in exactly that term (rule 4).
    pub async fn propose(
        &self,
        group: u64,
        term: Option<u64>,
        data: Bytes,
    ) -> std::result::Result<Applied, ProposeError> {
        self.propose_payload(group, term, Payload::Data(data)).await
    }

    /// Proposes a membership change, simple or joint, and waits until this member has applied it. An empty
    /// change leaves a joint membership.
    pub async fn propose_conf_change(
        &self,
        group: u64,
        term: Option<u64>,
        change: ConfChangeV2,
    ) -> std::result::Result<Applied, ProposeError> {
        self.propose_payload(group, term, Payload::Change(change)).await
    }

    /// Returns once this leader has confirmed its leadership with a quorum and has applied everything that
    /// was committed then. A read of the state machine after that is linearizable.
    pub async fn read_index(&self, group: u64) -> std::result::Result<(), ProposeError> {
        let (done, response) = oneshot::channel();
        self.shared.inbox.push(Input::ReadIndex { group, done }).map_err(driver::refusal)?;
        response.await.unwrap_or(Err(ProposeError::NoGroup))
    }

    /// Transfers leadership to a voter (rule 11). Returns once that voter leads, or the reason why the
    /// transfer failed.
    pub async fn transfer_leader(&self, group: u64, to: u64) -> std::result::Result<(), ProposeError> {
        let (done, response) = oneshot::channel();
        self.shared.inbox.push_control(Control::Transfer { group, to, done });
        response.await.unwrap_or(Err(ProposeError::NoGroup))
    }

    /// Handles a message from the network. Never blocks. If the inbox is full, the message is dropped and
    /// counted.
    pub fn step(&self, envelope: Envelope) {
        self.count_dropped(Input::Message(Box::new(envelope)));
    }

    /// Handles a received snapshot: its message, and the file with its data in [`Handle::snapshot_dir`]. The
    /// runtime owns the file from now on. It checks the file against the descriptor in the message, syncs it,
    /// and removes it once it is installed or refused.
    pub fn step_snapshot(&self, envelope: Envelope, file: PathBuf) {
        // The file threads exist as long as the runtime.
        let _ = self.shared.files.lock().send(FileJob::Check { envelope: Box::new(envelope), file });
    }

    /// Reports that the transport has sent a snapshot, or that this failed.
    pub fn report_snapshot(&self, group: u64, to: u64, ok: bool) {
        self.shared.inbox.push_control(Control::SnapshotSent { group, to, ok });
    }

    /// Reports that a peer could not be reached.
    pub fn report_unreachable(&self, group: u64, to: u64) {
        self.count_dropped(Input::Unreachable { group, to });
    }

    /// The latest status of a group. `None` if the group does not exist here. In a group with a lease,
    /// `applied` can be one tick behind, and a change of the indexes alone wakes the receiver only after the
    /// next tick.
    pub fn status(&self, group: u64) -> Option<watch::Receiver<GroupStatus>> {
        self.shared.groups.read().get(&group).map(|group| group.status.subscribe())
    }

    /// The other members of a group whose disk is full, so that they should not lead. Only a leader knows
    /// them. `None` if the group does not exist here.
    pub fn full_disks(&self, group: u64) -> Option<watch::Receiver<Vec<u64>>> {
        self.shared.groups.read().get(&group).map(|group| group.full_disks.subscribe())
    }

    /// The other members of a group that report a stalled state machine ([`Handle::is_stalled`]). Only a
    /// leader knows them.
    pub fn stalled_members(&self, group: u64) -> Vec<u64> {
        self.shared.groups.read().get(&group).map(|group| group.stalled.lock().clone()).unwrap_or_default()
    }

    /// Those of [`Handle::stalled_members`] to which this leader rejects a transfer. A slow log is no obstacle
    /// if the leader has a lasting stall itself.
    pub fn stalled_transferees(&self, group: u64) -> Vec<u64> {
        let groups = self.shared.groups.read();
        groups.get(&group).map(|group| group.stalled_transferees.lock().clone()).unwrap_or_default()
    }

    /// The other members of a group that are waiting for a snapshot, receiving it or installing it. Only a
    /// leader knows them.
    pub fn members_in_snapshot(&self, group: u64) -> Vec<u64> {
        let groups = self.shared.groups.read();
        groups.get(&group).map(|group| group.in_snapshot.lock().clone()).unwrap_or_default()
    }

    /// Says that the application is loading what it needs to serve as leader. Meanwhile its leader names this
    /// member in [`Handle::loading_members`]. If that leader fails, it lets others campaign first.
    pub fn set_loading(&self, is_loading: bool) {
        self.shared.apply_progress.is_loading.store(is_loading, Ordering::Relaxed);
    }

    /// The other members of a group that have called [`Handle::set_loading`]. Only a leader knows them.
    pub fn loading_members(&self, group: u64) -> Vec<u64> {
        let groups = self.shared.groups.read();
        groups.get(&group).map(|group| group.loading.lock().clone()).unwrap_or_default()
    }

    /// Whether this member is installing a snapshot, or applying the entries that arrived meanwhile. That
    /// stalls it without any fault of its disk. False while a write to the log hangs.
    pub fn installs_snapshot(&self) -> bool {
        self.shared.apply_progress.installs()
    }

    /// Whether the thread that applies the entries of all groups hangs or is far behind: by 1 s with a tick
    /// of 10 ms, and by 5 s with one of 100 ms. With a lease, a slow log counts too. This member
    /// then avoids leadership (rule 2).
    pub fn is_stalled(&self) -> bool {
        self.shared.apply_progress.is_stalled()
    }

    /// How long the oldest entry has been waiting to be written or applied. Unlike [`Handle::is_stalled`], it
    /// tells a disk that hangs from one that is slow and keeps up.
    pub fn backlog(&self) -> Duration {
        self.shared.apply_progress.backlog()
    }

    /// The lease of a group. `None` if the group does not exist here or keeps no lease.
    pub fn lease(&self, group: u64) -> Option<Arc<Lease>> {
        self.shared.groups.read().get(&group).and_then(|group| group.lease.clone())
    }

    /// The current timeouts of a group on this member. All are zero if the group does not exist here.
    pub fn timing(&self, group: u64) -> Timing {
        self.shared.groups.read().get(&group).map(|group| *group.timing.lock()).unwrap_or_default()
    }

    /// Whether this member campaigned for `term` because its leader transferred leadership to it.
    pub fn was_transferred(&self, group: u64, term: u64) -> bool {
        let groups = self.shared.groups.read();
        groups.get(&group).is_some_and(|group| group.transferred_term.load(Ordering::Relaxed) == term)
    }

    /// What has held up this runtime within the last `age`.
    pub fn delays(&self, age: Duration) -> Vec<Delay> {
        self.shared.delays.within(age, BootTime::now())
    }

    /// Counters of this runtime.
    pub fn counters(&self) -> &Arc<Counters> {
        &self.shared.counters
    }

    /// Number of inputs that wait for the Raft thread, and the limit for it. Above the limit, proposals are
    /// refused and messages are dropped.
    pub fn inbox_depth(&self) -> (usize, usize) {
        self.shared.inbox.depth()
    }

    /// Directory for received snapshot files, on the same file system as the log.
    pub fn snapshot_dir(&self) -> PathBuf {
        self.shared.snapshot_dir.clone()
    }

    /// Whether the disk of the runtime's directory is full. No snapshots are received then.
    pub fn disk_full(&self) -> bool {
        self.shared.space.is_full()
    }

    /// The cipher of the files in [`Handle::snapshot_dir`], which a transport must read and write through it.
    pub fn cipher(&self) -> disk::Cipher {
        self.shared.space.cipher().clone()
    }

    /// When this member last received a message from its leader. On the leader itself, this is the current
    /// time. `None` if the group does not exist here, or if no leader has sent a message yet.
    pub fn leader_heard(&self, group: u64) -> Option<BootTime> {
        let group = self.shared.groups.read().get(&group).cloned()?;
        if group.status.borrow().role == crate::Role::Leader {
            return Some(BootTime::now());
        }
        let last_message = group.leader_message_ns.load(Ordering::Relaxed);
        (last_message != 0).then_some(BootTime(last_message))
    }

    fn begin(
        &self,
        group: u64,
        config: GroupConfig,
        start: Start,
        machine: Box<dyn StateMachine>,
    ) -> oneshot::Receiver<Result<()>> {
        let (done, response) = oneshot::channel();
        self.shared.inbox.push_control(Control::Create(Box::new(Create {
            group,
            config,
            start,
            machine,
            done,
        })));
        response
    }

    async fn propose_payload(
        &self,
        group: u64,
        term: Option<u64>,
        payload: Payload,
    ) -> std::result::Result<Applied, ProposeError> {
        let (reply, response) = oneshot::channel();
        let proposal = Proposal { term, payload, reply };
        self.shared.inbox.push(Input::Propose { group, proposal }).map_err(driver::refusal)?;
        // Without a response, the runtime stopped in the meantime.
        response.await.unwrap_or(Err(ProposeError::Unknown))
    }

    fn count_dropped(&self, input: Input) {
        if self.shared.inbox.push(input).is_err() {
            self.shared.counters.messages_dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Shared {
    /// Rejects all further requests, and ends all leases. The Raft thread calls this when it stops.
    pub fn close(&self) {
        self.inbox.close();
        let mut groups = self.groups.write();
        for lease in groups.values().filter_map(|group| group.lease.as_ref()) {
            lease.void();
        }
        groups.clear();
    }
}

/// Creates a directory of the runtime, unless it exists.
fn directory(dir: PathBuf) -> Result<PathBuf> {
    match disk::create_directory(&dir) {
        Ok(()) => Ok(dir),
        Err(error) => Err(Error::Folder { dir: dir.display().to_string(), reason: error.to_string() }),
    }
}
