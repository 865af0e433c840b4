//! One group's log as raft-rs reads it.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::sync::Arc;

use disk::Cipher;
use prost::Message as _;
use proto::raftcore::{LogStart, SnapshotDescriptor};
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::cache::Cache;
use super::{Entries, Found, LogEngine};
use crate::{BootTime, snapshots};

/// About this many bytes of entries are read from the disk for followers in one round. raft-rs would fill a
/// follower's whole window at once, which takes longer than a lease lasts. It asks again at each response.
const SENT_FROM_DISK_MAX: u64 = 4 << 20;

/// State of a group's snapshot for other members.
#[derive(Default)]
pub(crate) enum SnapshotSlot {
    #[default]
    None,
    /// raft-rs has requested one for member `by`. The Raft thread has not seen the request yet.
    Wanted { by: u64 },
    /// The apply thread or a file thread is making it, for member `by`.
    Making { by: u64 },
    /// The snapshot can be sent.
    Ready(MadeSnapshot),
}

#[derive(Clone, Debug)]
pub(crate) struct MadeSnapshot {
    pub metadata: SnapshotMetadata,
    pub descriptor: SnapshotDescriptor,
    pub file: PathBuf,
    pub made_at: BootTime,
}

/// The log of one group. The engine has all entries, and the newest are also in memory.
pub(crate) struct GroupLog {
    engine: Arc<LogEngine>,
    cipher: Cipher,
    group: u64,
    initial: RaftState,
    start: LogStart,
    last: u64,
    cache: Cache,
    // raft-rs requests entries and snapshots through a shared reference.
    sent_from_disk: Cell<u64>,
    snapshot: RefCell<SnapshotSlot>,
}

impl GroupLog {
    pub(super) fn new(
        engine: Arc<LogEngine>,
        cipher: Cipher,
        group: u64,
        found: &Found,
        conf_state: ConfState,
    ) -> Self {
        Self {
            engine,
            cipher,
            group,
            initial: RaftState::new(found.hard_state.clone(), conf_state),
            start: found.start,
            last: found.last,
            cache: Cache::default(),
            sent_from_disk: Cell::new(0),
            snapshot: RefCell::default(),
        }
    }

    /// Allows further reads for followers.
    pub fn end_round(&mut self) {
        self.sent_from_disk.set(0);
    }

    /// Records entries that were just written.
    pub fn appended(&mut self, entries: Vec<Entry>) {
        if let Some(last) = entries.last() {
            self.last = last.index;
        }
        self.cache.append(entries);
    }

    /// A received snapshot was just stored. The log starts again after it.
    pub fn restart_at(&mut self, start: LogStart) {
        self.start = start;
        self.last = start.index;
        self.cache.clear();
    }

    /// The log was just cut up to `start`.
    pub fn cut(&mut self, start: LogStart) {
        self.start = start;
        self.cache.cut(start.index);
    }

    /// The position before the first entry.
    pub fn start(&self) -> LogStart {
        self.start
    }

    /// Sets the state of the snapshot for other members, and returns the former one.
    pub fn set_snapshot(&mut self, slot: SnapshotSlot) -> SnapshotSlot {
        self.snapshot.replace(slot)
    }

    /// Reads the state of the snapshot for other members.
    pub fn with_snapshot<T>(&self, look: impl FnOnce(&SnapshotSlot) -> T) -> T {
        look(&self.snapshot.borrow())
    }

    /// Entries `[low, high)`, up to about `max_bytes`, but at least one.
    pub fn read(&self, low: u64, high: u64, max_bytes: u64) -> raft::Result<Vec<Entry>> {
        if low <= self.start.index {
            return Err(StorageError::Compacted.into());
        }
        if high > self.last + 1 {
            return Err(StorageError::Unavailable.into());
        }
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for index in low..high {
            let entry =
                self.cache.get(index).map_or_else(|| self.stored(index), |entry| Ok(entry.clone()))?;
            bytes += size(&entry);
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    /// Reads from the engine. Only its read of a single entry keeps a purge from moving the entry and deleting
    /// its file meanwhile, so never use `fetch_entries_to` on a running log (rule 15).
    fn stored(&self, index: u64) -> raft::Result<Entry> {
        let entry = self.engine.get_entry::<Entries>(self.group, index).map_err(unreadable)?;
        let mut entry = entry.ok_or(StorageError::Unavailable)?;
        super::encryption::decrypt(&self.cipher, self.group, &mut entry).map_err(unreadable)?;
        Ok(entry)
    }

    fn hard_state(&self) -> &HardState {
        &self.initial.hard_state
    }
}

impl Storage for GroupLog {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state().clone(), self.initial.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let is_rationed = context.can_async()
            && low > self.start.index
            && self.cache.first().is_none_or(|first| low < first);
        if is_rationed && self.sent_from_disk.get() >= SENT_FROM_DISK_MAX {
            return Err(StorageError::LogTemporarilyUnavailable.into());
        }
        let entries = self.read(low, high, max_size.into().unwrap_or(u64::MAX))?;
        if is_rationed {
            let bytes: usize = entries.iter().map(crate::apply::entry_bytes).sum();
            self.sent_from_disk.set(self.sent_from_disk.get() + bytes as u64);
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.start.index {
            return Ok(self.start.term);
        }
        if index < self.start.index {
            return Err(StorageError::Compacted.into());
        }
        self.cache.get(index).map_or_else(|| Ok(self.stored(index)?.term), |entry| Ok(entry.term))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.start.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last)
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let mut slot = self.snapshot.borrow_mut();
        match &*slot {
            SnapshotSlot::Ready(made) if serves(made, request_index, to, self.start.index) => {
                let data = made.descriptor.encode_to_vec().into();
                let mut snapshot = Snapshot { data, ..Snapshot::default() };
                snapshot.set_metadata(made.metadata.clone());
                return Ok(snapshot);
            }
            SnapshotSlot::Wanted { .. } | SnapshotSlot::Making { .. } => {}
            SnapshotSlot::None => *slot = SnapshotSlot::Wanted { by: to },
            SnapshotSlot::Ready(old) => {
                // The file may still be on its way to a member. The sender has it open.
                snapshots::remove_file(&old.file);
                *slot = SnapshotSlot::Wanted { by: to };
            }
        }
        Err(StorageError::SnapshotTemporarilyUnavailable.into())
    }
}

/// Whether a snapshot helps this member. It must be new enough, our log must follow it without a gap, and its
/// membership must contain the member. Otherwise, raft-rs on that member would ignore it.
fn serves(made: &MadeSnapshot, request_index: u64, to: u64, log_start: u64) -> bool {
    let conf = made.metadata.get_conf_state();
    let known =
        [conf.get_voters(), conf.get_learners(), conf.get_voters_outgoing(), conf.get_learners_next()]
            .iter()
            .any(|ids| ids.contains(&to));
    made.metadata.index >= request_index.max(log_start) && known
}

fn unreadable(error: impl std::error::Error + Send + Sync + 'static) -> StorageError {
    StorageError::Other(Box::new(error))
}

fn size(entry: &Entry) -> u64 {
    // The encoded size in protobuf, give or take a few bytes of varints.
    (entry.data.len() + entry.context.len()) as u64 + 16
}
