//! The replicated state: a multi-version key-value machine with etcd's data model.
//!
//! Writes go through Raft as transactions and carry the proposer's term. A write of a former leader that is
//! applied in a later term is rejected. Reads return what this member has applied and published. A reader
//! that needs up-to-date data must check leadership and call [`Kv::catch_up`] first. A watch is a position in
//! the history, so a slow watcher costs no memory here.

mod attachments;
mod audited;
mod cache;
mod cached_ranges;
mod command;
mod evaluate;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod generation;
mod hash;
mod history;
mod layout;
mod machine;
mod model;
mod snapshot;
mod staged;
mod tables;
mod txn;
mod usage;
mod view;
mod watchers;
mod wire;
mod writer;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

pub use audited::{readable as readable_name, record_changes};
use bytes::Bytes;
pub use command::TimestampBound;
pub use hash::StateHash;
pub use machine::{BOUND_AHEAD_NS, BOUND_ROOM_NS, Machine};
pub use model::{Event, EventKind, KeyRange, KeyValue, PageLimit, RangeResult, Revision};
use pd_limits::DISPLAY_READS_MAX;
use raft_core::{Busy, Durations, ProposeError, Tally};
pub use staged::StagedWrites;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::time::timeout;
pub use txn::{
    Compare, Op, OpResult, Relation, TXN_BYTES_MAX, TXN_OPERATIONS_MAX, Target, Txn, TxnResult, in_parts,
};
pub use usage::Quota;
pub use view::{Announced, Phase, StateView, Watch};
pub use watchers::WatchPosition;
pub use writer::{Writer, run_to_completion};

use crate::PD_GROUP;
use crate::redaction::user_data;

/// Most events per call of [`Watch::next`], unless a single revision has more.
pub(crate) const WATCH_EVENTS_MAX: usize = 1_000;

/// Most bytes of keys and values per call of [`Watch::next`], unless a single revision has more. One value
/// may have [`TXN_BYTES_MAX`] bytes, and a batch stays in memory until its reader has taken it.
pub const WATCH_BYTES_MAX: usize = 2 << 20;

/// Longest wait of a read for committed entries. A leader that needs longer is stalled, and is about to be
/// replaced.
const CATCH_UP_MAX: Duration = raft_core::STALL_LIMIT;

/// Read access to the key-value machine, and the source of [`Writer`]s. Dereferences to [`StateView`]. Cheap
/// to clone, and usable from any thread.
#[derive(Clone)]
pub struct Kv {
    view: StateView,
    raft: raft_core::Handle,
    times: Arc<Times>,
    display_reads: Arc<Semaphore>,
}

#[derive(Default)]
struct Times {
    applied: Durations,
    failed: Durations,
}

/// All events of one or more revisions, in order. Never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchBatch {
    /// The last revision that the batch covers.
    pub revision: Revision,
    pub events: Vec<Event>,
}

/// Why a read or write failed. Nothing was changed, except perhaps after [`ProposeError::Unknown`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KvError {
    /// The write could not be replicated.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The write was applied in a later term than its proposer's, and therefore rejected.
    #[error("refused: proposed in term {asked}, applied in term {term}")]
    Fenced { asked: u64, term: u64 },
    /// This leader's disk is slow or hangs, so a read could miss changes that its followers show.
    #[error("the leader has not applied its committed changes in time; try again")]
    Behind,
    /// The history before `compacted` was removed, or a watch with previous values cannot return all of it.
    #[error("revision {} is compacted, history starts at {}", asked.0, compacted.0)]
    Compacted {
        asked: Revision,
        /// The first revision that is still readable.
        compacted: Revision,
    },
    #[error("revision {} does not exist yet, the newest is {}", asked.0, newest.0)]
    Future { asked: Revision, newest: Revision },
    /// More than [`TXN_OPERATIONS_MAX`] conditions or operations.
    #[error("too many operations in a transaction: {found}, at most {TXN_OPERATIONS_MAX}")]
    TooManyOperations { found: usize },
    /// More than [`TXN_BYTES_MAX`] bytes.
    #[error("transaction of {found} bytes is too large, at most {TXN_BYTES_MAX}")]
    TooManyBytes { found: usize },
    #[error("key is not provided")]
    EmptyKey,
    #[error("duplicate key {} in a transaction", user_data(&String::from_utf8_lossy(key)))]
    DuplicateKey { key: Bytes },
    /// The text is etcd's.
    #[error("mvcc: database space exceeded")]
    QuotaExceeded,
    /// The files of the state cannot be read, or contain invalid data.
    #[error("state on disk: {0}")]
    Storage(String),
}

impl KvError {
    /// Leadership was lost, or is about to move, before anything was written. The caller can send the same
    /// request to the new leader.
    pub fn is_leadership_lost(&self) -> bool {
        use ProposeError::{NotLeader, StaleTerm};
        matches!(
            self,
            Self::Fenced { .. }
                | Self::Behind
                | Self::Propose(NotLeader { .. } | StaleTerm { .. } | ProposeError::Busy(Busy::Transferring))
        )
    }

    /// The request itself is invalid, so that a retry does not help.
    pub fn is_callers_mistake(&self) -> bool {
        match self {
            Self::TooManyOperations { .. }
            | Self::TooManyBytes { .. }
            | Self::EmptyKey
            | Self::DuplicateKey { .. } => true,
            Self::Propose(_)
            | Self::Fenced { .. }
            | Self::Behind
            | Self::Compacted { .. }
            | Self::Future { .. }
            | Self::QuotaExceeded
            | Self::Storage(_) => false,
        }
    }
}

impl Deref for Kv {
    type Target = StateView;

    fn deref(&self) -> &StateView {
        &self.view
    }
}

impl Kv {
    pub fn new(view: StateView, raft: raft_core::Handle, quota_bytes: u64) -> Self {
        view.set_quota(quota_bytes);
        Self { view, raft, times: Arc::default(), display_reads: Arc::new(Semaphore::new(DISPLAY_READS_MAX)) }
    }

    /// Call it before another program adds data. Deletions and PD's own records are exempt.
    pub fn check_quota(&self) -> Result<(), KvError> {
        if self.quota().is_exceeded() { Err(KvError::QuotaExceeded) } else { Ok(()) }
    }

    /// Whether this member holds the leader's lease, and may therefore respond to clients.
    pub(crate) fn may_respond(&self) -> bool {
        self.raft.lease(PD_GROUP).is_some_and(|lease| lease.check(raft_core::BootTime::now()).is_some())
    }

    /// Waits until this leader has applied every entry that a follower can have applied by now (rule 1, item
    /// 11).
    ///
    /// # Errors
    /// [`KvError::Behind`] if that takes too long.
    pub async fn catch_up(&self) -> Result<(), KvError> {
        let index = self.raft.lease(PD_GROUP).map_or(0, |lease| lease.read_index());
        let mut announced = self.announced();
        match timeout(CATCH_UP_MAX, announced.wait_for(|applied| applied.index >= index)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(KvError::Behind),
        }
    }

    /// Runs a read on a thread that may block. A read can wait for the disk, and the caller's async threads
    /// also serve timestamps.
    pub async fn off_thread<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Self) -> Result<T, KvError> + Send + 'static,
    ) -> Result<T, KvError> {
        let kv = self.clone();
        off_thread(move || read(&kv)).await
    }

    /// Like [`Kv::off_thread`], for data that is only displayed. Waits for at most `max_wait`.
    ///
    /// # Errors
    /// [`KvError::Storage`] also after that time, or if too many such reads are already running.
    pub async fn read_for_display<T: Send + 'static>(
        &self,
        max_wait: Duration,
        read: impl FnOnce(&Self) -> Result<T, KvError> + Send + 'static,
    ) -> Result<T, KvError> {
        let late = || KvError::Storage("the disk did not respond in time".into());
        let place = Arc::clone(&self.display_reads).try_acquire_owned().map_err(|_| late())?;
        let read = self.off_thread(move |kv| {
            // Held until the disk has responded, even if the caller no longer waits.
            let _place = place;
            read(kv)
        });
        timeout(max_wait, read).await.unwrap_or_else(|_| Err(late()))
    }

    /// Time from proposal to response, for applied transactions and for failed ones.
    pub fn write_times(&self) -> (Tally, Tally) {
        (self.times.applied.tally(), self.times.failed.tally())
    }
}

/// Runs a long computation on borrowed data. Another thread takes over the other tasks of this one meanwhile,
/// because they include timestamps.
pub fn compute_in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        Ok(_) | Err(_) => work(),
    }
}

async fn off_thread<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, KvError> + Send + 'static,
) -> Result<T, KvError> {
    let done = tokio::task::spawn_blocking(read).await;
    done.unwrap_or_else(|error| Err(KvError::Storage(format!("a read ended early: {error}"))))
}

#[cfg(any(test, feature = "testing"))]
pub mod testing {
    //! Log entries for tests of other modules.

    use super::command::{StateAction, StateCommand};
    use super::{Bytes, Op, Txn};

    pub fn puts(term: u64, records: impl IntoIterator<Item = (Bytes, Bytes)>) -> Bytes {
        let ops = records.into_iter().map(|(key, value)| Op::put(key, value)).collect();
        txn(term, Txn::of(ops))
    }

    pub fn txn(term: u64, txn: Txn) -> Bytes {
        StateCommand { term, action: StateAction::Txn(txn) }.encode()
    }
}

#[cfg(test)]
mod tests {
    use super::{Busy, KvError, ProposeError};

    /// A request that is sent again to another leader must not be applied twice.
    #[test]
    fn leadership_counts_as_lost_only_if_nothing_was_written() {
        let not_written = [
            KvError::Fenced { asked: 1, term: 2 },
            ProposeError::NotLeader { leader: 3 }.into(),
            ProposeError::StaleTerm { asked: 1, term: 2 }.into(),
            ProposeError::Busy(Busy::Transferring).into(),
        ];
        for error in not_written {
            assert!(error.is_leadership_lost(), "{error}");
        }
        for error in [ProposeError::Unknown, ProposeError::Busy(Busy::Unapplied), ProposeError::NoGroup] {
            assert!(!KvError::from(error.clone()).is_leadership_lost(), "{error}");
        }
    }
}
