//! Evaluates transactions against the newest state. It collects their writes, and does not change the map
//! itself.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use super::KvError;
use super::layout::{KeyVersion, Position};
use super::model::{KeyRange, KeyValue, RangeResult, Revision};
use super::tables::Tables;
use super::txn::{Op, OpResult, Txn, TxnResult};

/// One new version of a key, and its position in the history.
pub(super) struct Write {
    pub at: Position,
    pub key: Bytes,
    pub version: KeyVersion,
    /// The lease that the key was attached to before, or 0.
    pub lease_before: u64,
}

/// The writes of transactions that are evaluated and not in the map yet. They all go into one batch, because
/// a batch costs several times as much as a write.
#[derive(Default)]
pub(super) struct Unwritten {
    /// In the order of the history.
    pub writes: Vec<Write>,
    /// Size of their keys and values in bytes.
    pub bytes: usize,
    /// The results of the writes, which later operations see. `None` is a deleted key.
    keys: BTreeMap<Bytes, Option<KeyValue>>,
}

impl Unwritten {
    /// The revision after these writes.
    pub(super) fn revision(&self, tables: &Tables) -> Revision {
        self.writes.last().map_or_else(|| tables.revision(), |write| write.at.revision)
    }
}

/// Evaluates a transaction on top of the map and `unwritten`. Its writes, if there are any, get the next
/// revision and are added to `unwritten`.
pub(super) fn evaluate(tables: &Tables, unwritten: &mut Unwritten, txn: &Txn) -> Result<TxnResult, KvError> {
    let base = unwritten.revision(tables);
    let mut evaluation = Evaluation { tables, unwritten, base, next_sub: 0 };
    let mut succeeded = true;
    for compare in &txn.compares {
        let found = evaluation.get(&compare.key)?;
        succeeded &= compare.holds(found.as_ref());
    }
    let ops = if succeeded { &txn.then } else { &txn.otherwise };
    let mut results = Vec::with_capacity(ops.len());
    for op in ops {
        results.push(evaluation.run(op)?);
    }
    let revision = unwritten.revision(tables);
    for result in &mut results {
        if let OpResult::Range(range) = result {
            range.revision = revision;
        }
    }
    Ok(TxnResult { succeeded, revision, results })
}

struct Evaluation<'a> {
    tables: &'a Tables,
    unwritten: &'a mut Unwritten,
    /// The revision before the transaction.
    base: Revision,
    /// The number of its next write.
    next_sub: u32,
}

impl Evaluation<'_> {
    fn run(&mut self, op: &Op) -> Result<OpResult, KvError> {
        match op {
            Op::Put { key, value, lease, prev_kv } => {
                let previous = self.get(key)?;
                self.put(key, value, *lease, previous.as_ref());
                Ok(OpResult::Put { previous: previous.filter(|_| *prev_kv) })
            }
            Op::Import(kv) => {
                let lease_before = self.get(&kv.key)?.map_or(0, |kv| kv.lease);
                // Version 0 would mark a deletion.
                let kv =
                    KeyValue { mod_revision: self.base.next(), version: kv.version.max(1), ..kv.clone() };
                self.write(&kv.key, KeyVersion::of(&kv), lease_before);
                self.unwritten.keys.insert(kv.key.clone(), Some(kv));
                Ok(OpResult::Put { previous: None })
            }
            Op::Delete { range, prev_kv } => {
                let found = self.range(range, *prev_kv)?;
                for kv in &found {
                    self.delete(kv);
                }
                let deleted = found.len() as u64;
                Ok(OpResult::Delete { deleted, previous: if *prev_kv { found } else { Vec::new() } })
            }
            Op::Range { range, limit } => {
                let mut kvs = self.range(range, true)?;
                let count = kvs.len() as u64;
                let more = *limit > 0 && count > *limit;
                if let (true, Ok(limit)) = (more, usize::try_from(*limit)) {
                    kvs.truncate(limit);
                }
                Ok(OpResult::Range(RangeResult { revision: self.base, kvs, count, more }))
            }
        }
    }

    fn get(&self, key: &Bytes) -> Result<Option<KeyValue>, KvError> {
        match self.unwritten.keys.get(key) {
            Some(touched) => Ok(touched.clone()),
            None => self.tables.get_at(key, self.tables.revision()),
        }
    }

    /// The keys of a range. Without `with_values`, it does not keep values in memory.
    fn range(&self, range: &KeyRange, with_values: bool) -> Result<Vec<KeyValue>, KvError> {
        let mut found = BTreeMap::new();
        self.tables.visit(range, self.tables.revision(), |there| {
            let mut kv = there.decode()?;
            if !with_values {
                kv.value.clear();
            }
            found.insert(kv.key.clone(), kv);
            Ok(ControlFlow::Continue(()))
        })?;
        let touched =
            self.unwritten.keys.range::<Bytes, _>((Bound::Included(&range.start), Bound::Unbounded));
        for (key, touched) in touched.take_while(|(key, _)| range.contains(key)) {
            match touched {
                Some(kv) => found.insert(key.clone(), kv.clone()),
                None => found.remove(key),
            };
        }
        Ok(found.into_values().collect())
    }

    fn put(&mut self, key: &Bytes, value: &Bytes, lease: u64, previous: Option<&KeyValue>) {
        let mod_revision = self.base.next();
        let kv = KeyValue {
            key: key.clone(),
            value: value.clone(),
            create_revision: previous.map_or(mod_revision, |kv| kv.create_revision),
            mod_revision,
            version: previous.map_or(1, |kv| kv.version + 1),
            lease,
        };
        self.write(key, KeyVersion::of(&kv), previous.map_or(0, |kv| kv.lease));
        self.unwritten.keys.insert(key.clone(), Some(kv));
    }

    fn delete(&mut self, kv: &KeyValue) {
        self.write(&kv.key, KeyVersion::default(), kv.lease);
        self.unwritten.keys.insert(kv.key.clone(), None);
    }

    fn write(&mut self, key: &Bytes, version: KeyVersion, lease_before: u64) {
        let at = Position { revision: self.base.next(), sub: self.next_sub };
        self.next_sub = self.next_sub.saturating_add(1);
        self.unwritten.bytes += key.len() + version.value.len();
        self.unwritten.writes.push(Write { at, key: key.clone(), version, lease_before });
    }
}
