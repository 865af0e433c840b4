//! The durable log of all groups of a runtime. They share one raft-engine, and normally one write per round.
//!
//! For each group, the engine holds the entries and these keys:
//!
//! | key | value |
//! |---|---|
//! | `hard` | hard state |
//! | `member` | Raft ID of the member that wrote this log. Older logs lack it. |
//! | `start` | position before the first entry (`raftcore.LogStart`) |
//! | `origin` | the snapshot from which the state comes, if any (`raftcore.Origin`) |
//! | `lost` | empty once the member has found that it lost entries, `no` once unsafe recovery has needed it since |
//!
//! The longest promise of each group with a lease (rule 1, item 8) is under [`PROMISES`], because a snapshot
//! clears all keys of its group.

mod cache;
mod encryption;
mod files;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) mod fuzz;
mod storage;
mod tail;
mod writer;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use disk::{Cipher, Space, Threshold, end_process, sync_directory};
use parking_lot::Mutex;
use prost::Message as _;
use proto::eraftpb as wire;
use proto::raftcore::{LogStart, Origin};
use raft::eraftpb::{Entry, HardState};
use raft_engine::{Command, Config, Engine, LogBatch, MessageExt, ReadableSize, RecoveryMode};

use crate::{Counters, Error, Result, fatal};
use files::{LogFiles, exit_on_failed_sync};

pub(crate) use encryption::encrypted;
pub use encryption::rewrite;
pub(crate) use storage::{GroupLog, MadeSnapshot, SnapshotSlot};
pub(crate) use writer::LogWriter;

const HARD_STATE: &[u8] = b"hard";
const MEMBER: &[u8] = b"member";
const START: &[u8] = b"start";
const ORIGIN: &[u8] = b"origin";
const LOST: &[u8] = b"lost";
/// In the engine, this ID has no log. Its keys are `promise/GROUP`, with milliseconds in four bytes.
const PROMISES: u64 = u64::MAX;

/// Log files grow up to this size. It is small enough for a purge to free space soon.
const FILE_SIZE: Threshold = Threshold { name: "log file bytes", usual: 32 << 20, smallest: 4 << 10 };
/// With more files than this, the engine copies the entries that are still needed and deletes old files. More
/// files would only make a restart longer.
const PURGE_ABOVE_FILES: u64 = 8;
/// Above this size, the engine also purges the files that hold those copies.
const COPIES_SIZE: Threshold = Threshold { name: "log bytes of copies", usual: 32 << 20, smallest: 4 << 10 };

/// Gives raft-engine the index of an entry.
pub(crate) struct Entries;

impl MessageExt for Entries {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

type LogEngine = Engine<LogFiles>;

/// The log engine. The Raft thread makes all writes, itself or through a [`LogWriter`], and a file thread
/// purges.
#[derive(Clone)]
pub(crate) struct Log {
    engine: Arc<LogEngine>,
    cipher: Cipher,
    dir: PathBuf,
    counters: Arc<Counters>,
    /// The engine's own lock is free again after a failed sync, and a second purge would retry that before
    /// the process exits.
    purging: Arc<Mutex<()>>,
}

/// The state of a group in the log, as found when the log is opened.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Found {
    pub hard_state: HardState,
    pub start: LogStart,
    /// Index of the last entry. `start.index` if there is none.
    pub last: u64,
    pub origin: Option<Origin>,
    /// The member has found that it lacks entries which it had acknowledged (rule 3).
    pub lost: bool,
    /// The Raft ID of the member to which this log belongs, if that is recorded.
    pub member: Option<u64>,
}

impl Log {
    /// Opens or creates the log in the existing directory `dir`. Refuses a directory that another runtime has
    /// open, and one with damaged files.
    pub fn open(dir: &Path, space: &Arc<Space>, counters: Arc<Counters>) -> Result<Self> {
        let directory = |reason: String| Error::Folder { dir: dir.display().to_string(), reason };
        let path = dir.to_str().ok_or_else(|| directory("its name is not UTF-8".into()))?;
        let config = Config {
            dir: path.into(),
            target_file_size: ReadableSize(FILE_SIZE.get()),
            purge_threshold: ReadableSize(PURGE_ABOVE_FILES * FILE_SIZE.get()),
            purge_rewrite_threshold: Some(ReadableSize(COPIES_SIZE.get())),
            // Compression does not make small entries smaller, and recycling would fill the disk in advance.
            batch_compression_threshold: ReadableSize(0),
            enable_log_recycle: false,
            // `tail` decides what may be cut. In other modes, the engine would silently cut acknowledged
            // records.
            recovery_mode: RecoveryMode::AbsoluteConsistency,
            ..Config::default()
        };
        tail::repair(dir)?;
        let files = Arc::new(LogFiles { space: space.clone() });
        let engine = Engine::open_with_file_system(config, files).map_err(|e| directory(e.to_string()))?;
        // The engine syncs the names of later files, but not that of the first one.
        sync_directory(dir)?;
        let log = Self {
            engine: Arc::new(engine),
            cipher: space.cipher().clone(),
            dir: dir.to_path_buf(),
            counters,
            purging: Arc::default(),
        };
        log.repeat_lost_cuts()?;
        Ok(log)
    }

    /// Removes entries that were cut and have come back (rule 15). The engine copies the entries of quiet
    /// groups out of files that it wants to delete, but never copies a later cut. Once the file with the cut
    /// is deleted too, the copies reappear at each start, and the engine would panic on the gap between them
    /// and the group's next entry.
    fn repeat_lost_cuts(&self) -> Result<()> {
        let mut batch = WriteBatch::default();
        for group in self.engine.raft_groups() {
            // A group with a damaged log does not start.
            let Ok(Some(found)) = self.find(group) else { continue };
            if self.engine.first_index(group).is_none_or(|first| first > found.start.index) {
                continue;
            }
            let next = self.engine.get_entry::<Entries>(group, found.start.index + 1);
            // Terms never fall within a log, so such an entry and those after it were overwritten before the
            // cut.
            if next.map_err(std::io::Error::other)?.is_some_and(|next| next.term < found.start.term) {
                batch.begin_as(group, &found);
            } else {
                batch.cut(group, found.start);
                batch.must_sync();
            }
        }
        self.write(&mut batch);
        Ok(())
    }

    /// The groups that have a log here, damaged or not.
    pub fn groups(&self) -> Vec<u64> {
        let mut groups = self.engine.raft_groups();
        groups.retain(|group| !matches!(self.find(*group), Ok(None)));
        groups.sort_unstable();
        groups
    }

    /// Reads the state of a group from the log. `None` if the log has nothing about the group.
    pub fn find(&self, group: u64) -> Result<Option<Found>> {
        let (start, stored) = match (self.engine.get(group, START), self.engine.get(group, HARD_STATE)) {
            (Some(start), Some(hard_state)) => (start, hard_state),
            (None, None) if self.engine.last_index(group).is_none() => return Ok(None),
            // Both are written together. Without one of them, this member would forget that it voted.
            (Some(_), None) => return Err(missing(group, "hard state")),
            (None, _) => return Err(missing(group, "start of the log")),
        };
        let start = LogStart::decode(&*start).map_err(|e| broken(group, "start of the log", &e))?;
        let stored = wire::HardState::decode(&*stored).map_err(|e| broken(group, "hard state", &e))?;
        let hard_state =
            HardState { term: stored.term, vote: stored.vote, commit: stored.commit, ..HardState::default() };
        let origin = match self.engine.get(group, ORIGIN) {
            Some(stored) => Some(Origin::decode(&*stored).map_err(|e| broken(group, "origin", &e))?),
            None => None,
        };
        let last = self.engine.last_index(group).unwrap_or(start.index).max(start.index);
        let lost = self.engine.get(group, LOST).is_some_and(|stored| stored.is_empty());
        let member = self.engine.get(group, MEMBER).and_then(|stored| stored.try_into().ok());
        Ok(Some(Found { hard_state, start, last, origin, lost, member: member.map(u64::from_be_bytes) }))
    }

    /// The longest promise that this member may have given in a group, if one was ever stored.
    pub fn promise(&self, group: u64) -> Option<Duration> {
        let stored = self.engine.get(PROMISES, &promise_key(group))?;
        Some(Duration::from_millis(u32::from_be_bytes(stored.try_into().ok()?).into()))
    }

    /// Opens a group's log for raft-rs.
    pub fn group(&self, group: u64, found: &Found, conf_state: raft::eraftpb::ConfState) -> GroupLog {
        GroupLog::new(self.engine.clone(), self.cipher.clone(), group, found, conf_state)
    }

    /// Writes and syncs the batch of a round, for all groups at once. A failure is fatal, because
    /// memory and disk would differ from then on.
    ///
    /// A batch that needs no sync stays in memory, and is written with the next one that does. So the file
    /// never has more than one unsynced record. `tail` relies on that, and so does the engine: a purge
    /// removes old records because newer ones exist, and a power cut must not take those.
    pub fn write(&self, batch: &mut WriteBatch) {
        if !batch.sync {
            return;
        }
        let began = Instant::now();
        if let Err(error) = exit_on_failed_sync(&self.dir, || self.engine.write(&mut batch.engine, true)) {
            let error = match error {
                raft_engine::Error::Io(error) => error,
                // The engine has tried the write twice, and the disk was full.
                raft_engine::Error::TryAgain(text) => {
                    std::io::Error::new(std::io::ErrorKind::StorageFull, text)
                }
                error => std::io::Error::other(error),
            };
            end_process(&self.dir, "write to the Raft log", &error);
        }
        self.counters.log_syncs.fetch_add(1, Ordering::Relaxed);
        let spent = began.elapsed();
        let spent_ns = u64::try_from(spent.as_nanos()).unwrap_or(u64::MAX);
        self.counters.log_sync_ns.fetch_add(spent_ns, Ordering::Relaxed);
        self.counters.log_sync.record_time(spent, 1);
        self.counters.entries_appended.fetch_add(batch.entries, Ordering::Relaxed);
        *batch = WriteBatch::default();
    }

    /// Deletes files that hold nothing needed. Returns the groups whose old entries keep files alive. Their
    /// logs should be cut.
    pub fn purge(&self) -> Vec<u64> {
        let Some(_purging) = self.purging.try_lock() else { return Vec::new() };
        fatal::stop_if_failed();
        exit_on_failed_sync(&self.dir, || self.engine.purge_expired_files()).unwrap_or_else(|error| {
            tracing::warn!(%error, "purging the raft log failed; trying again later");
            Vec::new()
        })
    }
}

#[derive(Default)]
pub(crate) struct WriteBatch {
    engine: LogBatch,
    sync: bool,
    entries: u64,
}

impl WriteBatch {
    /// Starts the log of a group. This replaces whatever the log held under this ID.
    pub fn begin(&mut self, group: u64, start: LogStart, hard_state: &HardState, origin: Option<&Origin>) {
        // raft-engine panics on a gap in the index, and Clean also removes the hard state (rule 15). So all
        // of this is one batch.
        self.engine.add_command(group, Command::Clean);
        self.hard_state(group, hard_state);
        self.put(group, START, start.encode_to_vec());
        if let Some(origin) = origin {
            self.put(group, ORIGIN, origin.encode_to_vec());
        }
        self.sync = true;
    }

    /// Starts the log of a group with the keys of `log`, and without entries.
    pub fn begin_as(&mut self, group: u64, log: &Found) {
        self.begin(group, log.start, &log.hard_state, log.origin.as_ref());
        if log.lost {
            self.lost(group);
        }
        if let Some(member) = log.member {
            self.member(group, member);
        }
    }

    /// Records to which member the log belongs.
    pub fn member(&mut self, group: u64, member: u64) {
        self.put(group, MEMBER, member.to_be_bytes().to_vec());
    }

    /// Stores term, vote and commit. Only a new term or vote always needs [`WriteBatch::must_sync`].
    pub fn hard_state(&mut self, group: u64, hard_state: &HardState) {
        let stored =
            wire::HardState { term: hard_state.term, vote: hard_state.vote, commit: hard_state.commit };
        self.put(group, HARD_STATE, stored.encode_to_vec());
    }

    /// Records that this member lacks entries which it had acknowledged.
    pub fn lost(&mut self, group: u64) {
        self.put(group, LOST, Vec::new());
        self.sync = true;
    }

    /// Withdraws the record of [`WriteBatch::lost`]. A deletion would not last: when raft-engine removes old
    /// files, it can lose the deletion of a key and keep an earlier value.
    pub fn forget_loss(&mut self, group: u64) {
        self.put(group, LOST, b"no".to_vec());
        self.sync = true;
    }

    pub fn promise(&mut self, group: u64, promise: Duration) {
        self.put(PROMISES, &promise_key(group), crate::convert::millis(promise).to_be_bytes().to_vec());
        self.sync = true;
    }

    /// Appends entries. They replace entries with the same or a higher index.
    pub fn append(&mut self, group: u64, entries: &[Entry]) {
        // The engine refuses only batches above 2 GiB. `MAX_UNCOMMITTED_BYTES` and the inbox keep a round far
        // below that.
        self.engine.add_entries::<Entries>(group, entries).expect("a round's entries fit into one batch");
        self.entries += entries.len() as u64;
        self.sync = true;
    }

    /// Removes the entries up to and including `start`.
    pub fn cut(&mut self, group: u64, start: LogStart) {
        self.engine.add_command(group, Command::Compact { index: start.index + 1 });
        self.put(group, START, start.encode_to_vec());
    }

    /// Removes everything that the log holds of a group.
    pub fn end(&mut self, group: u64) {
        self.engine.add_command(group, Command::Clean);
        self.sync = true;
    }

    /// Makes the round write and sync this batch.
    pub fn must_sync(&mut self) {
        self.sync = true;
    }

    pub fn needs_sync(&self) -> bool {
        self.sync
    }

    fn put(&mut self, group: u64, key: &[u8], value: Vec<u8>) {
        self.engine
            .put(group, key.to_vec(), value)
            .expect("our keys are not among the engine's reserved ones");
    }
}

fn promise_key(group: u64) -> Vec<u8> {
    format!("promise/{group}").into_bytes()
}

fn missing(group: u64, what: &str) -> Error {
    let reason = format!("the log has lost the {what}: this member has to be replaced by a new one");
    Error::Inconsistent { group, reason }
}

fn broken(group: u64, what: &str, error: &dyn std::error::Error) -> Error {
    Error::Inconsistent { group, reason: format!("{what} in the log cannot be read: {error}") }
}

#[cfg(test)]
mod tests;
