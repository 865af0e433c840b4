//! The replicated state: a multi-version key-value machine with etcd's data model.
//!
//! Writes go through Raft as transactions and carry the proposer's term. A write of a former leader that is applied in
//! a later term is refused. Reads return what this member has applied and published. A reader that needs up-to-date
//! data must check leadership first ([`pd_member::leadership`]). A watch is a position in the history, so a slow
//! watcher costs no memory here.

mod attachments;
mod audited;
mod cache;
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
mod records;
mod snapshot;
mod staged;
mod tables;
mod txn;
mod view;
mod watchers;
mod wire;

use std::ops::Deref;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
pub use command::TimestampBound;
use futures::FutureExt;
pub use hash::StateHash;
pub use machine::Machine;
pub use model::{Event, EventKind, KeyRange, KeyValue, PageLimit, RangeResult, Revision};
use pd_limits::DISPLAY_READS_MAX;
use proto::eraftpb::{ConfChangeSingle, ConfChangeV2};
use raft_core::{Busy, Durations, ProposeError, Tally};
pub use records::RecordRevisions;
pub use staged::{StagedWrites, Written};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::time::timeout;
pub use txn::{Compare, Op, OpResult, Relation, TXN_BYTES_MAX, TXN_OPERATIONS_MAX, Target, Txn, TxnResult};
pub use view::{Announced, StateView, Watch};
pub use watchers::WatchPosition;

use self::audited::AuditedWrites;
use self::command::{CommandResult, StateAction, StateCommand};
use crate::PD_GROUP;
use crate::audit_record::Trail;
use crate::redaction::user_data;
use crate::term::Term;

/// Most events per call of [`Watch::next`], unless a single revision has more.
pub const WATCH_EVENTS_MAX: usize = 1_000;

/// Most bytes of keys and values per call of [`Watch::next`], unless a single revision has more. One value may have
/// [`TXN_BYTES_MAX`] bytes, and a batch stays in memory until its reader has taken it.
pub const WATCH_BYTES_MAX: usize = 2 << 20;

/// Access to the key-value machine. Dereferences to [`StateView`] for reads. Cheap to clone, and usable from any thread.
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
    /// The write was applied in a later term than its proposer's, and therefore refused.
    #[error("refused: proposed in term {asked}, applied in term {term}")]
    Fenced { asked: u64, term: u64 },
    /// The history before `compacted` was removed, or a watch with previous values cannot return all of it.
    #[error("revision {} is compacted, history starts at {}", asked.0, compacted.0)]
    Compacted {
        asked: Revision,
        /// The first revision that is still readable.
        compacted: Revision,
    },
    /// The requested revision does not exist yet.
    #[error("revision {} is not there yet, the newest is {}", asked.0, newest.0)]
    Future { asked: Revision, newest: Revision },
    /// More than [`TXN_OPERATIONS_MAX`] conditions or operations.
    #[error("too many operations in a transaction: {found}, at most {TXN_OPERATIONS_MAX}")]
    TooManyOperations { found: usize },
    /// More than [`TXN_BYTES_MAX`] bytes.
    #[error("transaction of {found} bytes is too large, at most {TXN_BYTES_MAX}")]
    TooManyBytes { found: usize },
    #[error("key is not provided")]
    EmptyKey,
    /// A transaction writes one key twice.
    #[error("duplicate key {} in a transaction", user_data(&String::from_utf8_lossy(key)))]
    DuplicateKey { key: Bytes },
    /// The files of the state cannot be read, or contain invalid data.
    #[error("state on disk: {0}")]
    Storage(String),
}

impl KvError {
    /// Leadership was lost, or is being transferred, before anything was written. The caller can send the same request
    /// to the new leader.
    pub fn is_leadership_lost(&self) -> bool {
        use ProposeError::{NotLeader, StaleTerm};
        matches!(
            self,
            Self::Fenced { .. }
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
            | Self::Compacted { .. }
            | Self::Future { .. }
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
    pub fn new(view: StateView, raft: raft_core::Handle) -> Self {
        Self { view, raft, times: Arc::default(), display_reads: Arc::new(Semaphore::new(DISPLAY_READS_MAX)) }
    }

    /// Runs a read on a thread that may block. A read can wait for the disk, and the caller's async threads also serve
    /// timestamps.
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
        let late = || KvError::Storage("the disk did not answer in time".into());
        let place = Arc::clone(&self.display_reads).try_acquire_owned().map_err(|_| late())?;
        let read = self.off_thread(move |kv| {
            // Held until the disk has answered, even if the caller no longer waits.
            let _place = place;
            read(kv)
        });
        timeout(max_wait, read).await.unwrap_or_else(|_| Err(late()))
    }

    /// Proposes a transaction as leader of `term` and waits until this member has applied it.
    ///
    /// # Errors
    /// The transaction is invalid, leadership was lost, or `term` is over. The transaction may still be applied after
    /// [`ProposeError::Unknown`], and only then.
    pub async fn txn(&self, term: Term, txn: Txn) -> Result<TxnResult, KvError> {
        txn.check()?;
        self.transact(term, txn).await
    }

    /// Executes operations that the leader itself has put together, at one revision. Unlike [`Kv::txn`], it does not
    /// limit their number and size, so the caller must do that.
    pub async fn run(&self, term: Term, ops: Vec<Op>) -> Result<TxnResult, KvError> {
        self.transact(term, Txn::of(ops)).await
    }

    /// Like [`Kv::txn`], but with any number of conditions and operations. Their size is limited all the same. The caller
    /// must not write a key twice.
    pub async fn long_txn(&self, term: Term, txn: Txn) -> Result<TxnResult, KvError> {
        let bytes = txn.bytes();
        if bytes > TXN_BYTES_MAX {
            return Err(KvError::TooManyBytes { found: bytes });
        }
        self.transact(term, txn).await
    }

    async fn transact(&self, term: Term, txn: Txn) -> Result<TxnResult, KvError> {
        let trail = Trail::current();
        let audited = match trail.is_on() {
            true => Some(self.audited_writes(&txn).await?),
            false => None,
        };
        let began = Instant::now();
        let answer = self.propose(term, StateAction::Txn(txn)).await;
        let times = if answer.is_ok() { &self.times.applied } else { &self.times.failed };
        times.record_time(began.elapsed(), 1);
        match answer? {
            CommandResult::Txn(result) => {
                if let Some(audited) = audited {
                    audited.note(self, &trail, &result);
                }
                Ok(result)
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn audited_writes(&self, txn: &Txn) -> Result<AuditedWrites, KvError> {
        if let Some(cached) = AuditedWrites::cached(self, txn) {
            return Ok(cached);
        }
        let txn = txn.clone();
        self.off_thread(move |kv| Ok(AuditedWrites::read(kv, &txn))).await
    }

    /// Time from proposal to answer, for applied transactions and for failed ones.
    pub fn write_times(&self) -> (Tally, Tally) {
        (self.times.applied.tally(), self.times.failed.tally())
    }

    /// Writes one key without a condition.
    pub async fn put(
        &self,
        term: Term,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<TxnResult, KvError> {
        self.txn(term, Txn::of(vec![Op::put(key, value)])).await
    }

    /// Removes the history before `revision`. Reads at `revision` and watches after it stay possible. Returns the new
    /// start of the history, which is never after the newest revision and never before the old start.
    pub async fn compact(&self, term: Term, revision: Revision) -> Result<Revision, KvError> {
        match self.propose(term, StateAction::Compact(revision)).await? {
            CommandResult::Compacted(start) => Ok(start),
            other => Err(unexpected(&other)),
        }
    }

    /// Raises the newest revision to `revision`, if it is lower. Watches that start earlier end with an error, as after
    /// [`Kv::compact`].
    pub async fn raise_revision(&self, term: Term, revision: Revision) -> Result<(), KvError> {
        match self.propose(term, StateAction::RaiseRevision(revision)).await? {
            CommandResult::Compacted(_) => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    /// Raises the bound of timestamps that is stored at `key` (rule 6).
    pub async fn raise_bound(&self, term: Term, key: Bytes, now_ns: u64) -> Result<TimestampBound, KvError> {
        match self.propose(term, StateAction::Bound { key, now_ns }).await? {
            CommandResult::Bound(bound) => Ok(bound),
            other => Err(unexpected(&other)),
        }
    }

    /// Changes the membership of the group and the member records as leader of `term`, either both or neither. Waits
    /// until this member has applied it. More than one change starts a joint membership, and an empty list leaves it.
    ///
    /// # Errors
    /// As [`Kv::txn`], and [`ProposeError::Refused`] if a condition of the transaction does not hold.
    pub async fn change_members(
        &self,
        term: Term,
        changes: Vec<ConfChangeSingle>,
        records: Option<Txn>,
    ) -> Result<(), KvError> {
        let context = match records {
            Some(txn) => {
                txn.check()?;
                StateCommand { term: term.0, action: StateAction::Txn(txn) }.encode()
            }
            None => Bytes::new(),
        };
        let change = ConfChangeV2 { changes, context, ..ConfChangeV2::default() };
        self.raft.propose_conf_change(PD_GROUP, Some(term.0), change).await?;
        Ok(())
    }

    async fn propose(&self, term: Term, action: StateAction) -> Result<CommandResult, KvError> {
        let data = StateCommand { term: term.0, action }.encode();
        // Boxed for the compiler, as in `Leadership::serve`.
        let applied = self.raft.propose(PD_GROUP, Some(term.0), data).boxed().await?;
        match CommandResult::decode(&applied.output).map_err(KvError::Storage)? {
            CommandResult::Fenced { asked, term } => Err(KvError::Fenced { asked, term }),
            answer => Ok(answer),
        }
    }
}

/// Runs a write in a task of its own, so that it goes on if the client disconnects. A dropped write
/// would release its locks before it is applied. It belongs to the same request.
pub async fn run_to_completion<T: Send + 'static>(
    change: impl Future<Output = T> + Send + 'static,
) -> Result<T, KvError> {
    let change = Trail::current().follow(change);
    tokio::spawn(change).await.map_err(|error| KvError::Storage(format!("a write ended early: {error}")))
}

/// Runs a long computation on borrowed data. Another thread takes over the other tasks of this one meanwhile, because they
/// include timestamps.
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

/// The error for an answer that does not fit its command. Only a member of another version could cause it.
fn unexpected(answer: &CommandResult) -> KvError {
    KvError::Storage(format!("unexpected answer {answer:?}"))
}

#[cfg(any(test, feature = "testing"))]
pub mod testing {
    //! Log entries for tests of other modules.

    use super::{Bytes, Op, StateAction, StateCommand, Txn};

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
