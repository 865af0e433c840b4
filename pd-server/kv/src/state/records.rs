//! Records that their owner also keeps in memory, such as rules. A change writes only the records that differ, and only if
//! nobody else has written them.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Compare, KeyValue, KvError, Op, Relation, Revision, Target, Txn};

/// The revisions of the records when they were read or written.
#[derive(Debug, Default)]
pub struct RecordRevisions(BTreeMap<Bytes, Revision>);

impl RecordRevisions {
    pub fn was_read(&mut self, record: KeyValue) {
        self.0.insert(record.key, record.mod_revision);
    }

    /// Notes that `txn` was written at `revision`.
    pub fn were_written(&mut self, txn: &Txn, revision: Revision) {
        for op in &txn.then {
            match op {
                Op::Put { key, .. } => {
                    self.0.insert(key.clone(), revision);
                }
                Op::Delete { range, .. } => {
                    self.0.remove(&range.start);
                }
                Op::Range { .. } => {}
            }
        }
    }

    /// The revision of a record. `None` if there is none.
    #[must_use]
    pub fn get(&self, key: &Bytes) -> Option<Revision> {
        self.0.get(key).copied()
    }

    /// Adds to a transaction what turns the records of `old` into those of `new`.
    pub fn replace<K: Ord, V: PartialEq>(
        &self,
        mut txn: Txn,
        old: &BTreeMap<K, V>,
        new: &BTreeMap<K, V>,
        key_of: impl Fn(&K) -> Bytes,
        encode: impl Fn(&V) -> serde_json::Result<String>,
    ) -> Result<Txn, KvError> {
        for (name, record) in new.iter().filter(|(name, record)| old.get(*name) != Some(*record)) {
            let key = key_of(name);
            let value = encode(record)
                .map_err(|error| KvError::Storage(format!("{}: {error}", String::from_utf8_lossy(&key))))?;
            txn = txn.when(self.unchanged(&key)).then(Op::put(key, value));
        }
        for name in old.keys().filter(|name| !new.contains_key(*name)) {
            let key = key_of(name);
            txn = txn.when(self.unchanged(&key)).then(Op::delete(key));
        }
        Ok(txn)
    }

    fn unchanged(&self, key: &Bytes) -> Compare {
        match self.get(key) {
            Some(revision) => {
                Compare { key: key.clone(), relation: Relation::Equal, target: Target::Mod(revision) }
            }
            None => Compare::absent(key.clone()),
        }
    }
}
