//! Transactions of etcd's API. They can do more than the plain transactions in the log: contain other
//! transactions, compare all keys of a range, keep a key's value or lease, and read earlier revisions.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::state::{
    Compare, KeyRange, KeyValue, Kv, KvError, Op, OpResult, RangeResult, Revision, TXN_BYTES_MAX,
    TXN_OPERATIONS_MAX, Txn, TxnResult,
};

/// Most conditions and operations of a transaction, with all transactions in it. [`TXN_OPERATIONS_MAX`] is
/// the limit of each branch.
const ALL_OPERATIONS_MAX: usize = 1_024;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transaction {
    pub conditions: Vec<Condition>,
    pub then: Vec<Operation>,
    pub otherwise: Vec<Operation>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    pub compare: Compare,
    /// The condition must hold for each key of this range. If the range is empty, it must hold for an absent
    /// key. Without a range, it must hold for the key in `compare`.
    pub range: Option<KeyRange>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    Put(Put),
    Delete {
        range: KeyRange,
        /// Return the deleted keys and values.
        prev_kv: bool,
    },
    Range(RangeRead),
    Txn(Transaction),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Put {
    pub key: Bytes,
    /// `None` keeps the value of the key.
    pub value: Option<Bytes>,
    /// 0 is no lease. `None` keeps the lease of the key.
    pub lease: Option<u64>,
    pub prev_kv: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct RangeRead {
    pub range: KeyRange,
    /// Most keys to return, or 0 for all.
    pub limit: u64,
    /// The revision to read at. `None` is the state within the transaction.
    pub revision: Option<Revision>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct TransactionResult {
    pub revision: Revision,
    pub branch: BranchResult,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct BranchResult {
    pub succeeded: bool,
    /// One result per executed operation.
    pub results: Vec<OperationResult>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum OperationResult {
    Plain(OpResult),
    Txn(BranchResult),
}

/// Why a transaction was not executed. Nothing was changed, except perhaps after a [`KvError`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    #[error("key is not provided")]
    EmptyKey,
    #[error("too many operations in txn request")]
    TooManyOperations,
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// A key whose value or lease shall be kept does not exist.
    #[error("key not found")]
    KeyNotFound,
    #[error("requested lease not found")]
    LeaseNotFound,
    #[error("the keys attached to this lease exceed its size limit; attach further keys to another lease")]
    LeaseIsFull,
    #[error(
        "{} cannot be written: the keys below /pd/ and resource_group/ are reserved for the placement driver",
        String::from_utf8_lossy(.0)
    )]
    OwnRecord(Bytes),
    #[error(transparent)]
    State(#[from] KvError),
}

impl Transaction {
    pub fn of(then: Vec<Operation>) -> Self {
        Self { then, ..Self::default() }
    }

    /// Rejects an invalid transaction, by the rules of etcd.
    pub fn check(&self) -> Result<(), TransactionError> {
        self.check_size(TXN_OPERATIONS_MAX, &mut 0)?;
        written_once(&self.then)?;
        written_once(&self.otherwise)?;
        Ok(())
    }

    /// Checks numbers and keys. Each level of transactions leaves fewer operations for the next one.
    fn check_size(&self, most: usize, all: &mut usize) -> Result<(), TransactionError> {
        let largest = self.conditions.len().max(self.then.len()).max(self.otherwise.len());
        *all += self.conditions.len() + self.then.len() + self.otherwise.len();
        if largest > most || *all > ALL_OPERATIONS_MAX {
            return Err(TransactionError::TooManyOperations);
        }
        if self.conditions.iter().any(|condition| condition.compare.key.is_empty()) {
            return Err(TransactionError::EmptyKey);
        }
        for operation in self.then.iter().chain(&self.otherwise) {
            match operation {
                Operation::Put(Put { key, .. }) if key.is_empty() => return Err(TransactionError::EmptyKey),
                Operation::Txn(txn) => txn.check_size(most - largest, all)?,
                Operation::Put(_) | Operation::Delete { .. } | Operation::Range(_) => {}
            }
        }
        Ok(())
    }

    fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.then.iter().chain(&self.otherwise)
    }

    /// The ranges that conditions compare, in all transactions.
    pub fn compared(&self) -> Vec<KeyRange> {
        let of = |condition: &Condition| {
            condition.range.clone().unwrap_or_else(|| KeyRange::single(condition.compare.key.clone()))
        };
        let inner = self.operations().flat_map(|operation| match operation {
            Operation::Txn(txn) => txn.compared(),
            Operation::Put(_) | Operation::Delete { .. } | Operation::Range(_) => Vec::new(),
        });
        self.conditions.iter().map(of).chain(inner).collect()
    }

    /// The ranges that the transaction may write, in all its branches.
    pub fn written(&self) -> Vec<KeyRange> {
        let of = |operation: &Operation| match operation {
            Operation::Put(put) => vec![KeyRange::single(put.key.clone())],
            Operation::Delete { range, .. } => vec![range.clone()],
            Operation::Range(_) => Vec::new(),
            Operation::Txn(txn) => txn.written(),
        };
        self.operations().flat_map(of).collect()
    }

    /// Whether any of its branches puts such a key.
    pub(super) fn puts(&self, is_meant: &impl Fn(&[u8]) -> bool) -> bool {
        self.operations().any(|operation| match operation {
            Operation::Put(put) => is_meant(&put.key),
            Operation::Txn(txn) => txn.puts(is_meant),
            Operation::Delete { .. } | Operation::Range(_) => false,
        })
    }

    /// The ranges whose keys the transaction may return, in all its branches, and the revisions that it reads
    /// them at.
    pub fn returned(&self) -> Vec<(KeyRange, Option<Revision>)> {
        let of = |operation: &Operation| match operation {
            Operation::Put(put) if put.prev_kv => vec![(KeyRange::single(put.key.clone()), None)],
            Operation::Delete { range, prev_kv: true } => vec![(range.clone(), None)],
            Operation::Range(RangeRead { range, revision, .. }) => vec![(range.clone(), *revision)],
            Operation::Put(_) | Operation::Delete { .. } => Vec::new(),
            Operation::Txn(txn) => txn.returned(),
        };
        self.operations().flat_map(of).collect()
    }

    /// Size of the keys and values that it may write, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let of = |operation: &Operation| match operation {
            Operation::Put(put) => put.key.len() + put.value.as_ref().map_or(0, Bytes::len),
            Operation::Delete { range, .. } => range.start.len(),
            Operation::Range(_) => 0,
            Operation::Txn(txn) => txn.bytes(),
        };
        self.operations().map(of).sum()
    }

    /// The leases that a plain transaction may attach keys to.
    pub(super) fn attached(&self) -> impl Iterator<Item = (u64, &Bytes)> {
        let otherwise = if self.conditions.is_empty() { &[][..] } else { &self.otherwise };
        self.then.iter().chain(otherwise).filter_map(|operation| match operation {
            Operation::Put(put) => Some((put.lease?, &put.key)),
            Operation::Delete { .. } | Operation::Range(_) | Operation::Txn(_) => None,
        })
    }

    /// The same transaction as the log can have it, if that is possible.
    pub(super) fn to_plain(&self) -> Option<Txn> {
        let compare = |condition: &Condition| condition.range.is_none().then(|| condition.compare.clone());
        let op = |operation: &Operation| match operation.clone() {
            Operation::Put(Put { key, value, lease, prev_kv }) => {
                Some(Op::Put { key, value: value?, lease: lease?, prev_kv })
            }
            Operation::Delete { range, prev_kv } => Some(Op::Delete { range, prev_kv }),
            Operation::Range(RangeRead { range, limit, revision: None }) => Some(Op::Range { range, limit }),
            Operation::Range(_) | Operation::Txn(_) => None,
        };
        Some(Txn {
            compares: self.conditions.iter().map(compare).collect::<Option<_>>()?,
            then: self.then.iter().map(op).collect::<Option<_>>()?,
            otherwise: self.otherwise.iter().map(op).collect::<Option<_>>()?,
        })
    }
}

impl BranchResult {
    /// Whether an operation has changed a key.
    pub fn has_written(&self) -> bool {
        self.results.iter().any(|result| match result {
            OperationResult::Plain(OpResult::Put { .. }) => true,
            OperationResult::Plain(OpResult::Delete { deleted, .. }) => *deleted > 0,
            OperationResult::Plain(OpResult::Range(_)) => false,
            OperationResult::Txn(branch) => branch.has_written(),
        })
    }
}

impl TransactionResult {
    /// Takes the result of the last operation, unless that was a transaction.
    pub fn take_last(&mut self) -> Option<OpResult> {
        match self.branch.results.pop()? {
            OperationResult::Plain(result) => Some(result),
            OperationResult::Txn(_) => None,
        }
    }
}

impl From<TxnResult> for TransactionResult {
    fn from(done: TxnResult) -> Self {
        let results = done.results.into_iter().map(OperationResult::Plain).collect();
        Self { revision: done.revision, branch: BranchResult { succeeded: done.succeeded, results } }
    }
}

/// Keys that are put, and ranges that are deleted.
#[derive(Default)]
struct Written {
    puts: BTreeSet<Bytes>,
    deletes: Vec<KeyRange>,
}

impl Written {
    fn has(&self, key: &[u8]) -> bool {
        self.puts.contains(key) || self.deletes.iter().any(|range| range.contains(key))
    }
}

/// Rejects a transaction that may write a key twice. The branches of an inner transaction may write the same
/// keys, because only one of them is executed.
fn written_once(operations: &[Operation]) -> Result<Written, TransactionError> {
    let mut written = Written::default();
    for operation in operations {
        // As in etcd, a deletion without an end does not count.
        if let Operation::Delete { range, .. } = operation
            && range.end.is_some()
        {
            written.deletes.push(range.clone());
        }
    }
    for operation in operations {
        let Operation::Txn(txn) = operation else { continue };
        let (then, otherwise) = (written_once(&txn.then)?, written_once(&txn.otherwise)?);
        if then.puts.iter().chain(&otherwise.puts).any(|key| written.has(key)) {
            return Err(TransactionError::DuplicateKey);
        }
        for branch in [then, otherwise] {
            written.puts.extend(branch.puts);
            written.deletes.extend(branch.deletes);
        }
    }
    for operation in operations {
        if let Operation::Put(put) = operation {
            if written.has(&put.key) {
                return Err(TransactionError::DuplicateKey);
            }
            written.puts.insert(put.key.clone());
        }
    }
    Ok(written)
}

/// What remains to be done after a transaction was resolved.
pub(super) enum TransactionStep {
    Done(TransactionResult),
    /// Execute these operations, and then complete the response.
    Write {
        ops: Vec<Op>,
        response: UnfinishedResult,
    },
}

/// The response of a transaction, without the results of its operations.
pub(super) struct UnfinishedResult {
    succeeded: bool,
    parts: Vec<Part>,
}

enum Part {
    /// The result of the next operation.
    Next,
    /// A read of an earlier revision, which is not done yet.
    Earlier(RangeRead),
    Known(RangeResult),
    Txn(UnfinishedResult),
}

/// Decides at a revision which operations are executed. If none of them writes, it executes them as well.
///
/// As in etcd, conditions of inner transactions do not see the writes of outer ones.
pub(super) fn resolve(
    kv: &Kv,
    at: Revision,
    txn: &Transaction,
    check_lease: &dyn Fn(u64, &Bytes) -> Result<(), TransactionError>,
) -> Result<TransactionStep, TransactionError> {
    let mut resolver = Resolver { kv, at, check_lease, ops: Vec::new(), bytes: 0 };
    let mut response = resolver.choose(txn)?;
    let ops = resolver.ops;
    // Last, because etcd reports what is wrong with a write before what is wrong with a read.
    response.read_earlier(kv, at)?;
    if ops.iter().any(|op| !matches!(op, Op::Range { .. })) {
        return Ok(TransactionStep::Write { ops, response });
    }
    let read = |op: &Op| match op {
        Op::Range { range, limit } => {
            let limit = usize::try_from(*limit).unwrap_or(usize::MAX);
            Some(kv.range(range, limit, Some(at)).map(OpResult::Range))
        }
        Op::Put { .. } | Op::Delete { .. } | Op::Import(_) => None,
    };
    let results = ops.iter().filter_map(read).collect::<Result<_, _>>()?;
    Ok(TransactionStep::Done(response.with(TxnResult { succeeded: true, revision: at, results })))
}

struct Resolver<'a> {
    kv: &'a Kv,
    at: Revision,
    check_lease: &'a dyn Fn(u64, &Bytes) -> Result<(), TransactionError>,
    /// The operations that are executed.
    ops: Vec<Op>,
    /// Size of the keys and values in `ops`. Values that are kept are in there, too.
    bytes: usize,
}

impl Resolver<'_> {
    /// Adds the operations of the branch that is executed.
    fn choose(&mut self, txn: &Transaction) -> Result<UnfinishedResult, TransactionError> {
        let mut succeeded = true;
        for condition in &txn.conditions {
            succeeded &= self.holds(condition)?;
        }
        let mut parts = Vec::new();
        for operation in if succeeded { &txn.then } else { &txn.otherwise } {
            parts.push(match operation {
                Operation::Put(put) => {
                    let put = self.put(put)?;
                    self.ops.push(put);
                    Part::Next
                }
                Operation::Delete { range, prev_kv } => {
                    self.ops.push(Op::Delete { range: range.clone(), prev_kv: *prev_kv });
                    Part::Next
                }
                Operation::Range(RangeRead { range, limit, revision: None }) => {
                    self.ops.push(Op::Range { range: range.clone(), limit: *limit });
                    Part::Next
                }
                Operation::Range(read) => Part::Earlier(read.clone()),
                Operation::Txn(txn) => Part::Txn(self.choose(txn)?),
            });
        }
        Ok(UnfinishedResult { succeeded, parts })
    }

    fn holds(&self, Condition { compare, range }: &Condition) -> Result<bool, TransactionError> {
        let Some(range) = range else { return Ok(compare.holds(self.get(&compare.key)?.as_ref())) };
        // One key at a time, because the range can be the whole state.
        let mut holds = None;
        self.kv.visit(range, self.at, |kv| {
            let holds_here = compare.holds(Some(&kv));
            holds = Some(holds_here);
            if holds_here { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(holds.unwrap_or_else(|| compare.holds(None)))
    }

    fn put(&mut self, put: &Put) -> Result<Op, TransactionError> {
        let mut kept = None;
        if put.value.is_none() || put.lease.is_none() {
            kept = Some(self.get(&put.key)?.ok_or(TransactionError::KeyNotFound)?);
        }
        let kept = kept.unwrap_or_default();
        let lease = put.lease.unwrap_or(kept.lease);
        (self.check_lease)(lease, &put.key)?;
        let value = put.value.clone().unwrap_or(kept.value);
        self.bytes += put.key.len() + value.len();
        if self.bytes > TXN_BYTES_MAX {
            return Err(KvError::TooManyBytes { found: self.bytes }.into());
        }
        Ok(Op::Put { key: put.key.clone(), value, lease, prev_kv: put.prev_kv })
    }

    fn get(&self, key: &Bytes) -> Result<Option<KeyValue>, KvError> {
        Ok(self.kv.range(&KeyRange::single(key.clone()), 1, Some(self.at))?.kvs.pop())
    }
}

impl UnfinishedResult {
    fn read_earlier(&mut self, kv: &Kv, newest: Revision) -> Result<(), KvError> {
        for part in &mut self.parts {
            match part {
                Part::Earlier(RangeRead { range, limit, revision }) => {
                    let asked = revision.unwrap_or(newest);
                    if asked > newest {
                        return Err(KvError::Future { asked, newest });
                    }
                    let limit = usize::try_from(*limit).unwrap_or(usize::MAX);
                    *part = Part::Known(kv.range(range, limit, Some(asked))?);
                }
                Part::Txn(response) => response.read_earlier(kv, newest)?,
                Part::Next | Part::Known(_) => {}
            }
        }
        Ok(())
    }

    /// Completes the response with the results of the operations, which are in the order of their execution.
    pub(super) fn with(self, done: TxnResult) -> TransactionResult {
        let branch = self.fill(&mut done.results.into_iter());
        TransactionResult { revision: done.revision, branch }
    }

    fn fill(self, results: &mut impl Iterator<Item = OpResult>) -> BranchResult {
        let succeeded = self.succeeded;
        let result = |part| match part {
            Part::Next => results.next().map(OperationResult::Plain),
            Part::Known(range) => Some(OperationResult::Plain(OpResult::Range(range))),
            Part::Earlier(_) => None,
            Part::Txn(response) => Some(OperationResult::Txn(response.fill(results))),
        };
        BranchResult { succeeded, results: self.parts.into_iter().filter_map(result).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str) -> Operation {
        Operation::Put(Put {
            key: key.to_owned().into(),
            value: Some("v".into()),
            lease: Some(0),
            prev_kv: false,
        })
    }

    fn delete(start: &str, end: Option<&str>) -> Operation {
        let range = KeyRange { start: start.to_owned().into(), end: end.map(|end| end.to_owned().into()) };
        Operation::Delete { range, prev_kv: false }
    }

    fn inner(then: Vec<Operation>, otherwise: Vec<Operation>) -> Operation {
        Operation::Txn(Transaction { conditions: Vec::new(), then, otherwise })
    }

    #[test]
    fn a_key_is_written_once_whichever_branches_are_executed() {
        let allowed = [
            vec![put("a"), delete("b", Some("c"))],
            vec![inner(vec![put("a")], vec![put("a")]), put("b")],
            // Only one of the two branches is executed.
            vec![inner(vec![put("a")], vec![delete("a", Some("b"))])],
            vec![put("b"), delete("a", None)],
        ];
        for operations in allowed {
            assert_eq!(Transaction::of(operations.clone()).check(), Ok(()), "{operations:?}");
        }
        let refused = [
            vec![put("a"), put("a")],
            vec![put("b"), delete("a", Some("c"))],
            vec![put("a"), inner(vec![], vec![put("a")])],
            vec![inner(vec![put("a")], vec![]), inner(vec![put("a")], vec![])],
            vec![inner(vec![delete("a", Some("c"))], vec![]), put("b")],
            vec![inner(vec![put("b")], vec![]), delete("a", Some("c"))],
        ];
        for operations in refused {
            let checked = Transaction { otherwise: operations.clone(), ..Transaction::default() }.check();
            assert_eq!(checked, Err(TransactionError::DuplicateKey), "{operations:?}");
        }
    }

    #[test]
    fn inner_transactions_share_the_limit_of_the_outer_ones() {
        let puts = |count: usize| (0..count).map(|number| put(&number.to_string())).collect::<Vec<_>>();
        assert_eq!(Transaction::of(puts(TXN_OPERATIONS_MAX)).check(), Ok(()));
        let nested = |count| Transaction::of(vec![inner(puts(count), vec![])]).check();
        assert_eq!(nested(TXN_OPERATIONS_MAX - 1), Ok(()));
        assert_eq!(nested(TXN_OPERATIONS_MAX), Err(TransactionError::TooManyOperations));
        // Each branch is small, and all of them together are not.
        let many = (0..60).map(|_| inner(puts(60), vec![])).collect();
        assert_eq!(Transaction::of(many).check(), Err(TransactionError::TooManyOperations));
        assert_eq!(Transaction::of(vec![put("")]).check(), Err(TransactionError::EmptyKey));
    }
}
