//! Transactions: conditions, operations for when all of them hold, and operations for when one does not.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::KvError;
use super::model::{KeyRange, KeyValue, RangeResult, Revision};

/// Most conditions of one transaction, and most operations in each of its two branches. This is etcd's
/// default, and it keeps log entries and their batches small.
pub const TXN_OPERATIONS_MAX: usize = 128;

/// Most bytes of keys and values in one transaction. This is etcd's default for a request. Raft heartbeats
/// and timestamps wait while an entry is written, and with entries of 8 MiB the leader lost its leadership.
pub const TXN_BYTES_MAX: usize = 3 << 19;

/// Conditions and operations that are evaluated and written atomically, at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    pub compares: Vec<Compare>,
    /// The operations if all conditions hold.
    pub then: Vec<Op>,
    /// The operations if a condition does not hold.
    pub otherwise: Vec<Op>,
}

/// A condition on one key. An absent key has create revision, mod revision, version and lease 0. A condition
/// on its value never holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    pub key: Bytes,
    /// How the stored attribute must relate to `target`.
    pub relation: Relation,
    pub target: Target,
}

/// How the stored attribute must relate to the given one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    Equal,
    NotEqual,
    /// The stored attribute is less than the given one.
    Less,
    /// The stored attribute is greater than the given one.
    Greater,
}

/// The attribute of a key that is compared, and the value to compare it with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Value(Bytes),
    /// `Equal` to 0 means that the key is absent.
    Create(Revision),
    Mod(Revision),
    Version(u64),
    Lease(u64),
}

/// One operation of a transaction. Later operations see the results of earlier ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Put {
        key: Bytes,
        value: Bytes,
        /// The lease that the key is attached to, or 0.
        lease: u64,
        prev_kv: bool,
    },
    Delete {
        range: KeyRange,
        /// Return the deleted keys and values.
        prev_kv: bool,
    },
    Range {
        range: KeyRange,
        /// Most keys to return, or 0 for all.
        limit: u64,
    },
    /// Writes a key of another etcd with its lease, its version and the revision that created it, by which
    /// elections are decided.
    Import(KeyValue),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnResult {
    pub succeeded: bool,
    pub revision: Revision,
    /// One result per executed operation.
    pub results: Vec<OpResult>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResult {
    Put { previous: Option<KeyValue> },
    Delete { deleted: u64, previous: Vec<KeyValue> },
    Range(RangeResult),
}

impl Txn {
    pub fn of(then: Vec<Op>) -> Self {
        Self { then, ..Self::default() }
    }

    #[must_use]
    pub fn when(mut self, compare: Compare) -> Self {
        self.compares.push(compare);
        self
    }

    /// Adds an operation for when all conditions hold.
    #[must_use]
    pub fn then(mut self, op: Op) -> Self {
        self.then.push(op);
        self
    }

    /// Adds an operation for when a condition does not hold.
    #[must_use]
    pub fn otherwise(mut self, op: Op) -> Self {
        self.otherwise.push(op);
        self
    }

    /// Rejects an invalid transaction before it is proposed.
    pub fn check(&self) -> Result<(), KvError> {
        let operations = self.compares.len().max(self.then.len()).max(self.otherwise.len());
        if operations > TXN_OPERATIONS_MAX {
            return Err(KvError::TooManyOperations { found: operations });
        }
        if self.compares.iter().any(|compare| compare.key.is_empty()) {
            return Err(KvError::EmptyKey);
        }
        check_branch(&self.then)?;
        check_branch(&self.otherwise)?;
        let bytes = self.bytes();
        if bytes > TXN_BYTES_MAX {
            return Err(KvError::TooManyBytes { found: bytes });
        }
        Ok(())
    }

    pub fn bytes(&self) -> usize {
        let compares = self.compares.iter().map(|compare| match &compare.target {
            Target::Value(value) => compare.key.len() + value.len(),
            Target::Create(_) | Target::Mod(_) | Target::Version(_) | Target::Lease(_) => compare.key.len(),
        });
        let ops = self.then.iter().chain(&self.otherwise).map(Op::bytes);
        compares.chain(ops).sum()
    }
}

impl Compare {
    /// Whether the condition holds for a key. `None` is an absent key.
    pub fn holds(&self, found: Option<&KeyValue>) -> bool {
        let ordering = match &self.target {
            Target::Value(value) => match found {
                Some(kv) => kv.value.cmp(value),
                // The value of an absent key cannot be compared.
                None => return false,
            },
            Target::Create(revision) => found.map_or(Revision(0), |kv| kv.create_revision).cmp(revision),
            Target::Mod(revision) => found.map_or(Revision(0), |kv| kv.mod_revision).cmp(revision),
            Target::Version(version) => found.map_or(0, |kv| kv.version).cmp(version),
            Target::Lease(lease) => found.map_or(0, |kv| kv.lease).cmp(lease),
        };
        match self.relation {
            Relation::Equal => ordering.is_eq(),
            Relation::NotEqual => ordering.is_ne(),
            Relation::Less => ordering.is_lt(),
            Relation::Greater => ordering.is_gt(),
        }
    }

    pub fn absent(key: impl Into<Bytes>) -> Self {
        Self { key: key.into(), relation: Relation::Equal, target: Target::Create(Revision(0)) }
    }

    pub fn present(key: impl Into<Bytes>) -> Self {
        Self { key: key.into(), relation: Relation::Greater, target: Target::Create(Revision(0)) }
    }

    pub fn value(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { key: key.into(), relation: Relation::Equal, target: Target::Value(value.into()) }
    }

    /// Holds if the key still has the value `seen`, or is still absent if `seen` is `None`.
    pub fn unchanged(key: impl Into<Bytes>, seen: Option<Bytes>) -> Self {
        match seen {
            Some(value) => Self::value(key, value),
            None => Self::absent(key),
        }
    }
}

impl Op {
    /// Writes a key without a lease. Does not return the previous value.
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self::Put { key: key.into(), value: value.into(), lease: 0, prev_kv: false }
    }

    /// Deletes one key. Does not return the previous value.
    pub fn delete(key: impl Into<Bytes>) -> Self {
        Self::Delete { range: KeyRange::single(key), prev_kv: false }
    }

    pub fn get(key: impl Into<Bytes>) -> Self {
        Self::Range { range: KeyRange::single(key), limit: 0 }
    }

    /// The key of the operation, or the first key of its range.
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Put { key, .. } | Self::Import(KeyValue { key, .. }) => key,
            Self::Delete { range, .. } | Self::Range { range, .. } => &range.start,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Put { key, value, .. } | Self::Import(KeyValue { key, value, .. }) => {
                key.len() + value.len()
            }
            Self::Delete { range, .. } | Self::Range { range, .. } => {
                range.start.len() + range.end.as_ref().map_or(0, Bytes::len)
            }
        }
    }
}

/// Divides operations into parts that each fit into one transaction.
pub fn in_parts(ops: impl IntoIterator<Item = Op>) -> Vec<Vec<Op>> {
    let (mut parts, mut bytes) = (Vec::<Vec<Op>>::new(), 0);
    for op in ops {
        bytes += op.bytes();
        match parts.last_mut() {
            Some(part) if part.len() < TXN_OPERATIONS_MAX / 2 && bytes <= TXN_BYTES_MAX / 2 => part.push(op),
            Some(_) | None => {
                bytes = op.bytes();
                parts.push(vec![op]);
            }
        }
    }
    parts
}

/// Rejects empty keys. As in etcd, a transaction may write a key only once, because otherwise the key's
/// counters would mean little. Deletions without an end do not count.
fn check_branch(ops: &[Op]) -> Result<(), KvError> {
    let mut written = BTreeSet::new();
    for op in ops {
        match op {
            Op::Put { key, .. } if key.is_empty() => return Err(KvError::EmptyKey),
            Op::Put { key, .. } | Op::Import(KeyValue { key, .. }) => {
                if !written.insert(key) {
                    return Err(KvError::DuplicateKey { key: key.clone() });
                }
            }
            Op::Delete { range, .. } | Op::Range { range, .. } => {
                if range.start.is_empty() && range.end.is_some() && range.end.as_deref() == Some(b"\0") {
                    return Err(KvError::EmptyKey);
                }
            }
        }
    }
    for op in ops {
        if let Op::Delete { range, .. } = op
            && range.end.is_some()
            && let Some(key) = written.iter().find(|key| range.contains(key))
        {
            return Err(KvError::DuplicateKey { key: (*key).clone() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_transactions_are_rejected_before_they_are_proposed() {
        assert_eq!(Txn::of(vec![Op::put("", "v")]).check(), Err(KvError::EmptyKey));
        assert_eq!(Txn::of(vec![Op::delete("")]).check(), Err(KvError::EmptyKey));
        assert_eq!(Txn::default().when(Compare::absent("")).check(), Err(KvError::EmptyKey));
        let twice = Txn::of(vec![Op::put("k", "1"), Op::put("k", "2")]);
        assert_eq!(twice.check(), Err(KvError::DuplicateKey { key: "k".into() }));
        let both = Txn::default().otherwise(Op::put("k", "1")).otherwise(Op::delete("k"));
        assert_eq!(both.check(), Err(KvError::DuplicateKey { key: "k".into() }));
        let many = |n: usize| Txn::of((0..n).map(|i| Op::put(format!("k{i}"), "v")).collect());
        assert_eq!(many(128).check(), Ok(()));
        assert_eq!(many(129).check(), Err(KvError::TooManyOperations { found: 129 }));
        let large = Txn::of(vec![Op::put("k", vec![0; TXN_BYTES_MAX])]);
        assert_eq!(large.check(), Err(KvError::TooManyBytes { found: TXN_BYTES_MAX + 1 }));
    }
}
