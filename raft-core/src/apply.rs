//! The apply thread owns the state machines. It applies committed entries in the order of the log, and
//! reports the results to the proposers and to the Raft thread.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use std::time::Instant;

use bytes::Bytes;
use disk::Cipher;
use prost::Message as _;
use proto::eraftpb::{ConfChange, ConfChangeV2, ConfState};
use raft::eraftpb::{Entry, EntryType};

use crate::flushes::Flushes;
use crate::inbox::{AppliedReport, ChangeOutcome, Control, Inbox, Reply};
use crate::snapshots::{self, FileJob};
use crate::stall::ApplyProgress;
use crate::{
    Applied, Committed, FatalError, Mark, Outcome, ProposeError, StateMachine, UnknownEntry, convert, fatal,
    membership,
};

/// Work for the apply thread. The Raft thread limits how many bytes of entries it queues for each group.
pub(crate) enum Job {
    /// `conf_state` is the membership of the machine, after `bootstrap` if there is one.
    Begin {
        group: u64,
        machine: Box<dyn StateMachine>,
        conf_state: ConfState,
        bootstrap: Option<Mark>,
    },
    /// Committed entries, and the callers that wait for some of them.
    Entries {
        group: u64,
        entries: Vec<Entry>,
        waiters: Vec<Waiter>,
    },
    /// A received snapshot replaces the whole state.
    Install {
        group: u64,
        mark: Mark,
        file: PathBuf,
    },
    /// Removes a received file that the state machine installed before a restart.
    RemoveInstalled {
        group: u64,
        file: PathBuf,
    },
    /// A member needs a snapshot. The response repeats the number of the request.
    Snapshot {
        group: u64,
        request: u64,
    },
    /// Makes the state durable, so that the log can be cut.
    Flush {
        group: u64,
        index: u64,
    },
    End {
        group: u64,
    },
}

/// A caller that waits for the entry with this index and term.
pub(crate) struct Waiter {
    pub index: u64,
    pub term: u64,
    pub reply: Reply,
}

pub(crate) struct Apply {
    jobs: Receiver<Job>,
    /// Jobs that were taken from `jobs` in search of a newer snapshot.
    taken: VecDeque<Job>,
    flushes: Flushes,
    inbox: Arc<Inbox>,
    files: Sender<FileJob>,
    cipher: Cipher,
    groups: HashMap<u64, Machine>,
}

struct Machine {
    machine: Box<dyn StateMachine>,
    conf_state: ConfState,
    /// A snapshot was skipped for a newer one, so the entries between them do not fit the state.
    awaits_snapshot: bool,
}

impl Apply {
    pub fn new(
        jobs: Receiver<Job>,
        inbox: Arc<Inbox>,
        files: Sender<FileJob>,
        flushes: Flushes,
        cipher: Cipher,
    ) -> Self {
        Self { jobs, taken: VecDeque::new(), flushes, inbox, files, cipher, groups: HashMap::new() }
    }

    /// Returns when the Raft thread has ended.
    pub fn run(mut self, progress: &ApplyProgress) {
        while let Some(job) = self.taken.pop_front().or_else(|| self.jobs.recv().ok()) {
            self.flushes.wait_for_overdue(Instant::now());
            fatal::stop_if_failed();
            self.work(job);
            progress.job_finished();
        }
    }

    fn work(&mut self, job: Job) {
        match job {
            Job::Begin { group, mut machine, conf_state, bootstrap } => {
                if let Some(mark) = bootstrap {
                    or_end(group, "bootstrap", machine.bootstrap(mark));
                }
                self.groups.insert(group, Machine { machine, conf_state, awaits_snapshot: false });
            }
            Job::Entries { group, entries, waiters } => self.apply(group, entries, waiters),
            Job::Install { group, mark, file } => self.install(group, mark, file),
            Job::RemoveInstalled { group, file } => self.remove_installed(group, &file),
            Job::Snapshot { group, request } => self.begin_snapshot(group, request),
            Job::Flush { group, index } => self.flush(group, Some(index)),
            Job::End { group } => {
                self.flushes.wait_for_all();
                if let Some(machine) = self.groups.remove(&group) {
                    or_end(group, "destroyed", machine.machine.destroyed());
                }
                self.inbox.push_control(Control::Ended { group });
            }
        }
    }

    /// Applies the entries in runs. Each membership change ends a run, because the membership of the next run
    /// depends on whether the state machine accepted the change.
    fn apply(&mut self, group: u64, entries: Vec<Entry>, waiters: Vec<Waiter>) {
        let Some(machine) = self.groups.get_mut(&group) else { return };
        let Some(last) = entries.last() else { return };
        let mut report = AppliedReport {
            group,
            index: last.index,
            term: last.term,
            bytes: entries.iter().map(entry_bytes).sum(),
            changes: Vec::new(),
        };
        if machine.awaits_snapshot {
            for waiter in waiters {
                let _ = waiter.reply.send(Err(ProposeError::Unknown));
            }
            // The report only frees their room in the queue.
            return self.inbox.push_control(Control::Applied(AppliedReport { index: 0, term: 0, ..report }));
        }
        let mut waiters = waiters.into_iter().peekable();
        let mut run = Run::default();
        for entry in entries {
            let ends_run = or_end(group, "apply", run.push(entry, &machine.conf_state));
            if ends_run {
                machine.apply_run(group, std::mem::take(&mut run), &mut waiters, &mut report);
            }
        }
        machine.apply_run(group, run, &mut waiters, &mut report);
        self.inbox.push_control(Control::Applied(report));
        if machine.machine.wants_flush() {
            self.flush(group, None);
        }
    }

    /// Makes the state durable, on the flush thread if possible, and then reports `index`.
    fn flush(&mut self, group: u64, index: Option<u64>) {
        let Some(Machine { machine, .. }) = self.groups.get_mut(&group) else { return };
        let inbox = self.inbox.clone();
        let finish = move |flushed: io::Result<()>| {
            or_end(group, "flush", flushed);
            if let Some(index) = index {
                inbox.push_control(Control::Flushed { group, index });
            }
        };
        match machine.flusher() {
            Some(flusher) => self.flushes.begin(Box::new(move || finish(flusher())), Instant::now()),
            None => finish(machine.flush()),
        }
    }

    /// Whether another snapshot of this group is in the queue. The log then names only that one.
    fn has_newer_snapshot(&mut self, of: u64) -> bool {
        self.taken.extend(self.jobs.try_iter());
        let mut until_end =
            self.taken.iter().take_while(|job| !matches!(job, Job::End { group } if *group == of));
        until_end.any(|job| matches!(job, Job::Install { group, .. } if *group == of))
    }

    fn install(&mut self, group: u64, mark: Mark, file: PathBuf) {
        self.flushes.wait_for_all();
        let is_outdated = self.has_newer_snapshot(group);
        let Some(machine) = self.groups.get_mut(&group) else { return };
        let (index, term) = (mark.index, mark.term);
        machine.awaits_snapshot = is_outdated;
        if is_outdated {
            tracing::info!(group, index, "a snapshot is skipped, because a newer one has arrived");
            return snapshots::remove_file(&file);
        }
        let conf_state = mark.conf_state.clone();
        let installed = File::open(&file).and_then(|open| {
            machine.machine.install(mark, &mut BufReader::with_capacity(1 << 20, self.cipher.reader(open)))
        });
        or_end(group, "install", installed);
        machine.conf_state = conf_state;
        tracing::info!(group, index, "snapshot installed");
        // The state machine now holds the state durably.
        snapshots::remove_file(&file);
        self.inbox.push_control(Control::Installed { group, index, term });
    }

    /// Makes the state durable first. A process that was killed may have left it unsynced. A power cut could
    /// then undo it, and the file would be needed again.
    fn remove_installed(&mut self, group: u64, file: &Path) {
        let Some(machine) = self.groups.get_mut(&group) else { return };
        or_end(group, "flush", machine.machine.flush());
        snapshots::remove_file(file);
    }

    fn begin_snapshot(&mut self, group: u64, request: u64) {
        let Some(machine) = self.groups.get_mut(&group) else { return };
        match machine.machine.snapshot() {
            Ok(writer) => {
                // This cannot fail: the receiving thread ends after this one.
                let _ = self.files.send(FileJob::Make { group, request, writer });
            }
            Err(error) => {
                tracing::warn!(group, %error, "a snapshot could not be started");
                self.inbox.push_control(Control::SnapshotMade { group, request, made: None });
            }
        }
    }
}

/// Entries that are applied in one call.
#[derive(Default)]
struct Run {
    committed: Vec<Committed>,
    // Set if the last entry is a membership change.
    change: Option<Change>,
}

enum Change {
    Possible { change: ConfChangeV2, next: ConfState },
    Impossible(String),
}

impl Run {
    /// Adds an entry. Returns whether the run must end with it.
    fn push(&mut self, mut entry: Entry, conf_state: &ConfState) -> io::Result<bool> {
        let (index, term) = (entry.index, entry.term);
        // The change that leaves a joint membership also has EMPTY data. Only a Normal entry without data is
        // a no-op.
        let change = match entry.get_entry_type() {
            EntryType::EntryNormal => {
                self.committed.push(Committed::Normal { index, term, data: entry.take_data() });
                return Ok(false);
            }
            EntryType::EntryConfChange => ConfChange::decode(entry.take_data()).map(|v1| ConfChangeV2 {
                changes: vec![proto::eraftpb::ConfChangeSingle {
                    change_type: v1.change_type,
                    node_id: v1.node_id,
                }],
                context: v1.context,
                ..ConfChangeV2::default()
            }),
            EntryType::EntryConfChangeV2 => ConfChangeV2::decode(entry.take_data()),
        };
        let change = change.map_err(|error| UnknownEntry::error(index, error))?;
        convert::conf_change_in(&change).map_err(|error| UnknownEntry::error(index, error))?;
        match membership::next(conf_state, &change) {
            Ok(next) => {
                let committed =
                    Committed::ConfChange { index, term, change: change.clone(), next: next.clone() };
                self.committed.push(committed);
                self.change = Some(Change::Possible { change, next });
            }
            Err(reason) => {
                // All members get the same result here: the state machine only advances its applied index.
                self.committed.push(Committed::Normal { index, term, data: Bytes::new() });
                self.change = Some(Change::Impossible(reason));
            }
        }
        Ok(true)
    }
}

impl Machine {
    fn apply_run(
        &mut self,
        group: u64,
        run: Run,
        waiters: &mut std::iter::Peekable<std::vec::IntoIter<Waiter>>,
        report: &mut AppliedReport,
    ) {
        let positions: Vec<(u64, u64)> = run.committed.iter().map(position).collect();
        if positions.is_empty() {
            return;
        }
        let outcomes = or_end(group, "apply", self.machine.apply(run.committed));
        if outcomes.len() != positions.len() {
            // No I/O error causes this. It is a bug in the state machine.
            let (expected, got) = (positions.len(), outcomes.len());
            fatal::internal(&format!(
                "the state machine of group {group} returned {got} outcomes for {expected} entries"
            ));
        }
        let mut change = run.change;
        let last = positions.len() - 1;
        for (at, ((index, term), outcome)) in positions.into_iter().zip(outcomes).enumerate() {
            match change.take_if(|_| at == last) {
                Some(change) => report.changes.push(self.conclude(index, term, change, outcome)),
                None => respond(waiters, index, term, outcome.output),
            }
        }
    }

    /// Puts the next membership into force, unless the state machine refused the change or the change is
    /// impossible.
    fn conclude(&mut self, index: u64, term: u64, change: Change, outcome: Outcome) -> ChangeOutcome {
        match change {
            Change::Possible { change, next } if !outcome.refused => {
                self.conf_state = next;
                ChangeOutcome { index, term, accepted: Some(change), output: outcome.output }
            }
            Change::Possible { .. } => ChangeOutcome { index, term, accepted: None, output: outcome.output },
            Change::Impossible(reason) => {
                ChangeOutcome { index, term, accepted: None, output: reason.into() }
            }
        }
    }
}

fn position(committed: &Committed) -> (u64, u64) {
    match committed {
        Committed::Normal { index, term, .. } | Committed::ConfChange { index, term, .. } => (*index, *term),
    }
}

/// Responds to the caller that waits for this entry. A caller whose entry was overwritten gets `Unknown`.
fn respond(
    waiters: &mut std::iter::Peekable<std::vec::IntoIter<Waiter>>,
    index: u64,
    term: u64,
    output: Bytes,
) {
    while let Some(waiter) = waiters.next_if(|w| w.index <= index) {
        let result = if (waiter.index, waiter.term) == (index, term) {
            Ok(Applied { index, term, output: output.clone() })
        } else {
            Err(ProposeError::Unknown)
        };
        // The caller may have given up.
        let _ = waiter.reply.send(result);
    }
}

pub(crate) fn entry_bytes(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len() + std::mem::size_of::<Entry>()
}

/// Any error is fatal, because a member that skips an entry is worse than one that is down.
fn or_end<T>(group: u64, what: &str, result: io::Result<T>) -> T {
    result.unwrap_or_else(|error| match error.downcast::<UnknownEntry>() {
        Ok(error) => {
            fatal::divert(FatalError::UnknownEntry { group, entry: error.clone() });
            tracing::error!(
                group,
                %error,
                "the process exits, because it would differ from the other members if it skipped this entry. A newer \
                 version has probably written it: start the version that the others run on the same data directory"
            );
            std::process::exit(1)
        }
        Err(error) => disk::end_process(Path::new("state machine"), &format!("{what} of group {group}"), &error),
    })
}

#[cfg(test)]
mod tests {
    use proto::eraftpb::{ConfChangeSingle, ConfChangeType};

    use super::*;

    #[test]
    fn an_unknown_membership_change_is_an_error_but_an_impossible_one_is_skipped() {
        let push = |data: Vec<u8>| {
            let mut entry = Entry { index: 7, data: data.into(), ..Entry::default() };
            entry.set_entry_type(EntryType::EntryConfChangeV2);
            Run::default().push(entry, &ConfState { voters: vec![1], ..ConfState::default() })
        };
        let change = |change_type| {
            let changes = vec![ConfChangeSingle { change_type, node_id: 1 }];
            ConfChangeV2 { changes, ..ConfChangeV2::default() }.encode_to_vec()
        };
        for unknown in [vec![0xff; 3], change(99)] {
            let error = push(unknown).unwrap_err().to_string();
            assert!(error.starts_with("cannot decode committed entry 7"), "{error}");
        }
        assert!(push(change(ConfChangeType::RemoveNode as i32)).is_ok(), "it removes the only voter");
    }
}
