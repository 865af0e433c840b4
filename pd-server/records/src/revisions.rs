//! Writes only the records that differ from a copy in memory, and only if nobody else has written them since.

use bytes::Bytes;
use imbl::OrdMap;
use pd_kv::state::{Compare, KeyValue, KvError, Op, Relation, Revision, Target, Txn};
use scheduler::differences;

/// The revision of each record in the copy, including corrupt ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecordRevisions(OrdMap<Bytes, Revision>);

impl RecordRevisions {
    pub fn note(&mut self, key: &[u8], record: Option<&KeyValue>) {
        match record {
            // The key is copied, because it may be a slice of a large transaction.
            Some(record) => self.0.insert(Bytes::copy_from_slice(key), record.mod_revision),
            None => self.0.remove(key),
        };
    }

    /// Adds to a transaction what turns the records of `old` into those of `new`.
    pub fn replace<K: Ord, V: PartialEq>(
        &self,
        mut txn: Txn,
        old: &OrdMap<K, V>,
        new: &OrdMap<K, V>,
        key_of: impl Fn(&K) -> Bytes,
        encode: impl Fn(&V) -> serde_json::Result<String>,
    ) -> Result<Txn, KvError> {
        for (name, _, record) in differences(old, new) {
            let key = key_of(name);
            let failed = |error| KvError::Storage(format!("{}: {error}", String::from_utf8_lossy(&key)));
            let op = match record {
                Some(record) => Op::put(key.clone(), encode(record).map_err(failed)?),
                None => Op::delete(key.clone()),
            };
            txn = txn.when(self.unchanged(key)).then(op);
        }
        Ok(txn)
    }

    fn unchanged(&self, key: Bytes) -> Compare {
        match self.0.get(&key) {
            Some(revision) => Compare { key, relation: Relation::Equal, target: Target::Mod(*revision) },
            None => Compare::absent(key),
        }
    }
}
