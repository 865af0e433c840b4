//! Proposes writes to the replicated state.

use std::ops::Deref;
use std::time::Instant;

use bytes::Bytes;
use futures::FutureExt;
use proto::eraftpb::{ConfChangeSingle, ConfChangeV2};

use super::audited::AuditedWrites;
use super::command::{CommandResult, StateAction, StateCommand};
use super::{Kv, KvError, Op, Revision, TXN_BYTES_MAX, TimestampBound, Txn, TxnResult};
use crate::PD_GROUP;
use crate::audit_record::AuditRecord;
use crate::term::Term;

/// The only way to change the state. Each write is fenced by the leader's term and noted in the audit record
/// of the request that it belongs to. Dereferences to [`Kv`] for reads, and is cheap to clone.
#[derive(Clone)]
pub struct Writer {
    kv: Kv,
    term: Term,
    audit: AuditRecord,
}

impl Deref for Writer {
    type Target = Kv;

    fn deref(&self) -> &Kv {
        &self.kv
    }
}

impl Kv {
    /// A writer for the leader of `term`. Its changes are not audited.
    pub fn writer(&self, term: Term) -> Writer {
        Writer { kv: self.clone(), term, audit: AuditRecord::default() }
    }
}

impl Writer {
    /// A copy of this writer that notes its changes in `audit`.
    #[must_use]
    pub fn audited(&self, audit: &AuditRecord) -> Self {
        Self { kv: self.kv.clone(), term: self.term, audit: audit.clone() }
    }

    pub fn term(&self) -> Term {
        self.term
    }

    /// Proposes a transaction and waits until this member has applied it.
    ///
    /// # Errors
    /// The transaction is invalid, leadership was lost, or the term is over. The transaction may still be
    /// applied after [`raft_core::ProposeError::Unknown`], and only then.
    pub async fn txn(&self, txn: Txn) -> Result<TxnResult, KvError> {
        txn.check()?;
        self.transact(txn).await
    }

    /// Executes operations that the leader itself has put together, at one revision. Unlike [`Self::txn`], it
    /// does not limit their number and size, so the caller must do that.
    pub async fn run(&self, ops: Vec<Op>) -> Result<TxnResult, KvError> {
        self.transact(Txn::of(ops)).await
    }

    /// Like [`Self::txn`], but with any number of conditions and operations. Their size is limited all the
    /// same. The caller must not write a key twice.
    pub async fn long_txn(&self, txn: Txn) -> Result<TxnResult, KvError> {
        let bytes = txn.bytes();
        if bytes > TXN_BYTES_MAX {
            return Err(KvError::TooManyBytes { found: bytes });
        }
        self.transact(txn).await
    }

    pub(super) async fn transact(&self, mut txn: Txn) -> Result<TxnResult, KvError> {
        let audited = self.audit.is_on().then(|| AuditedWrites::prepare(self, &mut txn));
        let began = Instant::now();
        let outcome = self.propose(StateAction::Txn(txn)).await;
        let times = if outcome.is_ok() { &self.kv.times.applied } else { &self.kv.times.failed };
        times.record_time(began.elapsed(), 1);
        match outcome? {
            CommandResult::Txn(mut result) => {
                if let Some(audited) = audited {
                    audited.note(&self.audit, &mut result);
                }
                Ok(result)
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Writes one key without a condition.
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<TxnResult, KvError> {
        self.txn(Txn::of(vec![Op::put(key, value)])).await
    }

    /// Removes the history before `revision`. Reads at `revision` and watches after it stay possible. Returns
    /// the new start of the history, which is never after the newest revision and never before the old start.
    pub async fn compact(&self, revision: Revision) -> Result<Revision, KvError> {
        match self.propose(StateAction::Compact(revision)).await? {
            CommandResult::Compacted(start) => Ok(start),
            other => Err(unexpected(&other)),
        }
    }

    /// Raises the newest revision to `revision`, if it is lower. Watches that start earlier end with an
    /// error, as after [`Self::compact`].
    pub async fn raise_revision(&self, revision: Revision) -> Result<(), KvError> {
        match self.propose(StateAction::RaiseRevision(revision)).await? {
            CommandResult::Compacted(_) => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    /// Raises the bound of timestamps that is stored at `key` (rule 6).
    pub async fn raise_bound(&self, key: Bytes, now_ns: u64) -> Result<TimestampBound, KvError> {
        match self.propose(StateAction::Bound { key, now_ns }).await? {
            CommandResult::Bound(bound) => Ok(bound),
            other => Err(unexpected(&other)),
        }
    }

    /// Changes the membership of the group and the member records, either both or neither, and waits until
    /// this member has applied that. More than one change starts a joint membership, and an empty list leaves
    /// it.
    ///
    /// # Errors
    /// As [`Self::txn`], and [`raft_core::ProposeError::Refused`] if a condition of the transaction does not
    /// hold.
    pub async fn change_members(
        &self,
        changes: Vec<ConfChangeSingle>,
        records: Option<Txn>,
    ) -> Result<(), KvError> {
        let context = match records {
            Some(txn) => {
                txn.check()?;
                StateCommand { term: self.term.0, action: StateAction::Txn(txn) }.encode()
            }
            None => Bytes::new(),
        };
        let change = ConfChangeV2 { changes, context, ..ConfChangeV2::default() };
        self.kv.raft.propose_conf_change(PD_GROUP, Some(self.term.0), change).await?;
        Ok(())
    }

    async fn propose(&self, action: StateAction) -> Result<CommandResult, KvError> {
        let data = StateCommand { term: self.term.0, action }.encode();
        // Boxed for the compiler, as in `Leadership::serve`.
        let applied = self.kv.raft.propose(PD_GROUP, Some(self.term.0), data).boxed().await?;
        match CommandResult::decode(&applied.output).map_err(KvError::Storage)? {
            CommandResult::Fenced { asked, term } => Err(KvError::Fenced { asked, term }),
            outcome => Ok(outcome),
        }
    }
}

/// Runs a write in its own task, so that it completes even if the client disconnects. A write that is dropped
/// would release its locks before it is applied. Wait for those locks before this call, or else the writes of
/// clients that have given up pile up on a slow disk.
pub async fn run_to_completion<T: Send + 'static>(
    change: impl Future<Output = T> + Send + 'static,
) -> Result<T, KvError> {
    tokio::spawn(change).await.map_err(|error| KvError::Storage(format!("a write ended early: {error}")))
}

/// The error for a result that does not fit its command. Only a member of another version could cause it.
fn unexpected(result: &CommandResult) -> KvError {
    KvError::Storage(format!("unexpected result {result:?}"))
}
