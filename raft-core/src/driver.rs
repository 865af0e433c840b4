//! The Raft thread. In each round it drains the inbox, ticks at most once, and handles the Ready of every
//! group that has work. All groups of a round share one write. During that write, groups with a lease keep
//! exchanging heartbeats.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use disk::Threshold;
use proto::raftcore::Envelope;
use tokio::sync::oneshot;

use crate::apply::Job;
use crate::delays::{self, DiskTimer};
use crate::env::Env;
use crate::group::{Collecting, Group, Stepped, Written};
use crate::handle::Shared;
use crate::inbox::{Control, Create, Input, NotTaken, Wanted};
use crate::log::LogWriter;
use crate::snapshots::{self, FileJob, ReceivedFile};
use crate::start::{self, Redo};
use crate::{BootTime, Busy, DelayKind, Error, ProposeError, Result, fatal};

/// Interval between two searches for old log files. A search costs little when there are none.
const PURGE_EVERY_MS: Threshold = Threshold { name: "ms between log purges", usual: 10_000, smallest: 200 };

pub(crate) struct Driver {
    env: Env,
    shared: Arc<Shared>,
    orphan: Box<dyn FnMut(Envelope) + Send>,
    writer: LogWriter,
    groups: HashMap<u64, Group>,
    /// The groups with a lease.
    leased: Vec<u64>,
    disk: DiskTimer,
    /// Groups to visit in this round. Each is in the list once.
    due: Vec<u64>,
    /// Leaders that hold back proposals. They are visited in the next round.
    collecting: Vec<(u64, Collecting)>,
    /// Destroyed groups that are still on disk, and the callers that wait for their removal. Until its log is
    /// gone, a group cannot be created again, because it would continue its former log.
    ending: HashMap<u64, Vec<oneshot::Sender<Result<()>>>>,
    /// Groups of `ending` whose log is removed by this round's write.
    ended: Vec<u64>,
    /// Callers that get a response once this round's write is durable.
    after_write: Vec<oneshot::Sender<Result<()>>>,
    next_tick: Instant,
    next_purge: Instant,
}

impl Driver {
    pub fn new(
        env: Env,
        shared: Arc<Shared>,
        writer: LogWriter,
        orphan: Box<dyn FnMut(Envelope) + Send>,
    ) -> Self {
        let now = Instant::now();
        Self {
            next_tick: now + env.tick,
            next_purge: now + Duration::from_millis(PURGE_EVERY_MS.get()),
            disk: DiskTimer::start(env.now),
            env,
            shared,
            writer,
            leased: Vec::new(),
            orphan,
            groups: HashMap::new(),
            due: Vec::new(),
            collecting: Vec::new(),
            ending: HashMap::new(),
            ended: Vec::new(),
            after_write: Vec::new(),
        }
    }

    /// Runs until it receives [`Control::Stop`], or another thread has had a fatal error.
    pub fn run(mut self) {
        loop {
            let (control, inputs) = self.wait_for_work();
            fatal::stop_if_failed();
            self.read_clock();
            for call in control {
                if !self.control(call) {
                    self.stop();
                    return;
                }
            }
            for input in inputs {
                self.input(input);
            }
            self.tick();
            self.round();
        }
    }

    /// Returns for how long this thread did not run, if it has missed its ticks.
    fn read_clock(&mut self) -> Duration {
        let due = std::mem::replace(&mut self.env.now, BootTime::now()) + self.env.tick;
        let late = self.env.now.since(due);
        // Without a lease, this thread also waits for the disk.
        if self.leased.is_empty() || late < delays::SHORTEST {
            return Duration::ZERO;
        }
        self.env.delays.note(DelayKind::Process, due, late);
        self.disk.skip(late);
        late
    }

    /// Writes the batch of this round. Without a lease, nothing is worth the two context switches of another
    /// thread.
    fn write(&mut self) {
        if self.leased.is_empty() || !self.env.batch.needs_sync() {
            return self.env.log.write(&mut self.env.batch);
        }
        self.writer.begin(std::mem::take(&mut self.env.batch));
        let (began, mut frozen, mut seen) = (self.env.now, Duration::ZERO, 0);
        if self.env.stalls.keeps_up() {
            self.disk = DiskTimer::start(began);
        }
        while !self.writer.wait(self.env.tick) {
            // A promise counts from a time after the arrival of its message, so the clock comes second.
            let arrived = self.env.inbox.signs_of_life(&mut seen);
            frozen += self.read_clock();
            let waited = self.env.now.since(began).saturating_sub(frozen);
            self.env.stalls.writing(waited);
            self.disk.note(&self.env.delays, self.env.now);
            for id in &self.leased {
                if let Some(group) = self.groups.get_mut(id) {
                    group.wait_for_disk(waited, &arrived, &self.env);
                }
            }
        }
        self.env.stalls.written();
    }

    /// Empties the inbox as soon as a round has something to do.
    fn wait_for_work(&mut self) -> (Vec<Control>, Vec<Input>) {
        let now = Instant::now();
        let mut deadline = if self.due.is_empty() { self.next_tick } else { now };
        let mut proposals = 1;
        for (id, collecting) in std::mem::take(&mut self.collecting) {
            deadline = deadline.min(now + collecting.left);
            // With several groups, a proposal may be for one that does not collect.
            if self.groups.len() == 1 {
                proposals = collecting.missing;
            }
            self.visit(id);
        }
        let applied = self.groups.len() > 1 || self.groups.values().any(Group::awaits_apply);
        self.env.inbox.take(deadline, Wanted { proposals, applied })
    }

    fn stop(&mut self) {
        self.shared.close();
        for group in self.groups.values_mut() {
            group.end();
        }
    }

    /// Visits every group that is due, with one write and one sync for all of them.
    fn round(&mut self) {
        let due = std::mem::take(&mut self.due);
        let mut written: Vec<(u64, Written)> = Vec::new();
        for id in &due {
            let Some(group) = self.groups.get_mut(id) else { continue };
            group.is_due = false;
            group.notice_role(&self.env);
            group.drive_transfer(&self.env);
            self.collecting.extend(group.append_proposals(&self.env).map(|collecting| (*id, collecting)));
            group.request_reads();
            if let Some(gathered) = group.begin_ready(&mut self.env) {
                written.push((*id, gathered));
            }
        }
        self.write();
        for (id, gathered) in written {
            if let Some(group) = self.groups.get_mut(&id) {
                group.finish_ready(gathered, &mut self.env);
            }
        }
        let ended = self.ended.drain(..).filter_map(|group| self.ending.remove(&group)).flatten();
        for done in self.after_write.drain(..).chain(ended) {
            let _ = done.send(Ok(()));
        }
        for id in due {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            group.end_round(&self.env);
            if group.has_more() {
                self.visit(id);
            }
        }
    }

    /// Ticks at most once per wake-up, however late it is, and at least one whole tick after the last one.
    /// With a burst of ticks, or two ticks close together, followers would stop honouring their leader's
    /// lease too early (rule 1, item 1).
    fn tick(&mut self) {
        let now = Instant::now();
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + self.env.tick;
        let installs = self.groups.values().any(Group::installs_snapshot);
        self.env.stalls.set_installing(installs);
        self.env.stalls.tick();
        if installs || self.env.stalls.keeps_up() {
            self.disk = DiskTimer::start(self.env.now);
        } else if self.env.stalls.is_apply_slow() {
            self.disk.note(&self.env.delays, self.env.now);
        }
        let mut due = Vec::new();
        for (id, group) in &mut self.groups {
            if group.tick(&mut self.env) && !group.is_due {
                group.is_due = true;
                due.push(*id);
            }
        }
        self.due.extend(due);
        if now >= self.next_purge {
            self.next_purge = now + Duration::from_millis(PURGE_EVERY_MS.get());
            self.env.files(FileJob::Purge);
        }
    }

    /// Handles a control call. Returns false if the thread must stop.
    fn control(&mut self, call: Control) -> bool {
        match call {
            Control::Create(create) => self.create(*create),
            Control::Destroy { group, done } => self.destroy(group, done),
            Control::Campaign { group } => self.with(group, |g, _| g.campaign()),
            Control::SetRemoved { group, ids } => self.with(group, |g, _| g.set_removed(ids)),
            Control::SetElectionTimeout { group, minimum } => {
                self.with(group, |g, _| g.set_election_timeout(minimum));
            }
            Control::LeadWithout { group, lost } => self.with(group, |g, env| g.lead_without(lost, env)),
            Control::SurvivorState { group, done } => {
                // Without the group, `done` is dropped, and the caller learns that.
                if let Some(g) = self.groups.get(&group) {
                    let _ = done.send(g.survivor_state());
                }
            }
            Control::Transfer { group, to, done } => match self.groups.get_mut(&group) {
                Some(g) => {
                    g.transfer(to, done, &self.env);
                    self.visit(group);
                }
                None => {
                    let _ = done.send(Err(ProposeError::NoGroup));
                }
            },
            Control::SnapshotTaken { envelope, file } => self.step(*envelope, Some(file)),
            Control::SnapshotSent { group, to, ok } => self.with(group, |g, _| g.snapshot_sent(to, ok)),
            Control::SnapshotMade { group, request, made } => {
                if let Some(made) = made.as_ref().filter(|_| !self.groups.contains_key(&group)) {
                    snapshots::remove_file(&made.file);
                }
                self.with(group, |g, env| g.snapshot_made(request, made, env));
            }
            Control::Applied(report) => self.with(report.group, |g, env| g.applied(report, env)),
            Control::Installed { group, index, term } => {
                self.with(group, |g, env| g.installed(index, term, env));
            }
            Control::Flushed { group, index } => self.with(group, |g, env| g.flushed(index, env)),
            Control::Ended { group } => {
                self.env.batch.end(group);
                self.ended.push(group);
            }
            Control::Purged(groups) => {
                for group in groups {
                    self.with(group, |g, env| g.cut_soon(env));
                }
            }
            Control::Stop => return false,
        }
        true
    }

    fn input(&mut self, input: Input) {
        match input {
            Input::Message(envelope) => self.step(*envelope, None),
            Input::Propose { group, proposal } => match self.groups.get_mut(&group) {
                Some(g) => {
                    g.propose(proposal);
                    self.visit(group);
                }
                None => {
                    let _ = proposal.reply.send(Err(ProposeError::NoGroup));
                }
            },
            Input::ReadIndex { group, done } => match self.groups.get_mut(&group) {
                Some(g) => {
                    g.read_index(done);
                    self.visit(group);
                }
                None => {
                    let _ = done.send(Err(ProposeError::NoGroup));
                }
            },
            Input::Unreachable { group, to } => self.with(group, |g, _| g.unreachable(to)),
        }
    }

    fn step(&mut self, envelope: Envelope, file: Option<ReceivedFile>) {
        let id = envelope.group_id;
        let Some(group) = self.groups.get_mut(&id) else {
            (self.orphan)(envelope);
            return;
        };
        match group.step(envelope, file, &mut self.env) {
            Stepped::Done => self.visit(id),
            Stepped::Orphan(envelope) => (self.orphan)(*envelope),
        }
    }

    /// Calls `act` for a group, if it exists here, and visits the group in this round.
    fn with(&mut self, id: u64, act: impl FnOnce(&mut Group, &mut Env)) {
        if let Some(group) = self.groups.get_mut(&id) {
            act(group, &mut self.env);
            self.visit(id);
        }
    }

    fn visit(&mut self, id: u64) {
        if let Some(group) = self.groups.get_mut(&id)
            && !group.is_due
        {
            group.is_due = true;
            self.due.push(id);
        }
    }

    fn create(&mut self, create: Create) {
        let id = create.group;
        match self.begin_group(create.group, create.config, &create.start, create.machine) {
            Ok(()) => {
                self.after_write.push(create.done);
                self.visit(id);
            }
            Err(error) => {
                tracing::warn!(group = id, %error, "a group cannot begin");
                let _ = create.done.send(Err(error));
            }
        }
    }

    fn begin_group(
        &mut self,
        id: u64,
        config: crate::GroupConfig,
        start: &crate::Start,
        machine: Box<dyn crate::StateMachine>,
    ) -> Result<()> {
        if self.groups.contains_key(&id) || self.ending.contains_key(&id) {
            return Err(Error::GroupExists(id));
        }
        let found = match self.env.log.find(id) {
            Err(error) if matches!(start, crate::Start::WithoutLog) => {
                tracing::warn!(group = id, %error, "an empty log replaces the damaged one");
                None
            }
            found => found?,
        };
        let member = config.id;
        found.iter().try_for_each(|found| start::check_member(id, member, found))?;

        let log = found.as_ref().map(|f| self.env.log.group(id, f, raft::eraftpb::ConfState::default()));
        let term_at = |index| log.as_ref().and_then(|log| raft::Storage::term(log, index).ok());
        let plan = start::plan(id, start, found.clone(), &machine.mark(), term_at)?;
        let received = plan.log.origin.as_ref().filter(|origin| !origin.file.is_empty());
        let received = received.map(|origin| self.env.snapshot_dir.join(&origin.file)).filter(|f| f.exists());
        if let Redo::Install(name) = &plan.redo
            && received.is_none()
        {
            let reason = format!("the snapshot {name} that its state comes from is gone: the state was lost");
            return Err(Error::Inconsistent { group: id, reason });
        }

        let group = Group::new(id, config, &plan, &mut self.env)?;
        if plan.write {
            self.env.batch.begin_as(id, &plan.log);
        }
        if plan.log.member != Some(member) {
            self.env.batch.member(id, member);
        }

        let bootstrap = (plan.redo == Redo::Bootstrap).then(|| plan.mark.clone());
        let conf_state = plan.mark.conf_state.clone();
        self.env.apply(Job::Begin { group: id, machine, conf_state, bootstrap });
        if let Some(file) = received {
            self.env.apply(match plan.redo {
                Redo::Install(_) => Job::Install { group: id, mark: plan.mark, file },
                Redo::Nothing | Redo::Bootstrap => Job::RemoveInstalled { group: id, file },
            });
        }
        self.shared.groups.write().insert(id, group.published().clone());
        self.leased.extend(group.published().lease.as_ref().map(|_| id));
        self.groups.insert(id, group);
        Ok(())
    }

    fn destroy(&mut self, id: u64, done: oneshot::Sender<Result<()>>) {
        if let Some(mut group) = self.groups.remove(&id) {
            group.end();
            self.shared.groups.write().remove(&id);
            self.leased.retain(|leased| *leased != id);
            self.ending.insert(id, vec![done]);
            self.env.apply(Job::End { group: id });
        } else if let Some(waiting) = self.ending.get_mut(&id) {
            waiting.push(done);
        } else {
            match self.env.log.find(id) {
                Ok(None) => {
                    let _ = done.send(Err(Error::NoGroup(id)));
                }
                // Only a log from an earlier run is left. A damaged log is removed, too. Otherwise, the group
                // could never be created again.
                Ok(Some(_)) | Err(_) => {
                    self.env.batch.end(id);
                    self.ending.insert(id, vec![done]);
                    self.ended.push(id);
                }
            }
        }
    }
}

impl Drop for Driver {
    /// After a fatal error, the Raft thread unwinds without [`Driver::stop`].
    fn drop(&mut self) {
        self.shared.close();
    }
}

/// Empties the snapshot directory. Two kinds of files stay: those that a log still needs for an installation,
/// and those of groups whose log is damaged. A damaged group does not start, but the others do.
pub(crate) fn clear_snapshots(dir: &Path, log: &crate::log::Log) -> Result<()> {
    let (mut kept, mut damaged) = (HashSet::new(), HashSet::new());
    for group in log.groups() {
        match log.find(group) {
            Ok(found) => kept.extend(found.and_then(|f| f.origin).map(|origin| origin.file)),
            Err(error) => {
                tracing::error!(group, %error, "the log of a group is damaged: the group cannot start");
                damaged.insert(group);
            }
        }
    }
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let is_of_damaged = snapshots::group_of(&name).is_some_and(|group| damaged.contains(&group));
        if !kept.contains(&*name) && !is_of_damaged {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// The error for a proposal that a full or stopped inbox did not take.
pub(crate) fn refusal(not_taken: NotTaken) -> ProposeError {
    match not_taken {
        NotTaken::Full => ProposeError::Busy(Busy::InboxFull),
        NotTaken::Stopped => ProposeError::NoGroup,
    }
}
