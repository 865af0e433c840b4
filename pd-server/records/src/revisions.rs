//! Writes only the records that differ from a copy in memory, and only if nobody else has written them since.

use bytes::Bytes;
use imbl::OrdMap;
use pd_kv::state::{Compare, KeyValue, KvError, Op, Relation, Revision, Target, Txn};
use scheduler::differences;

/// The revision of the newest record that the copy has seen, even if that was corrupt. A record with a later one was
/// written by somebody else. One that somebody else has deleted passes, as if the deletion had come first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct NewestRevision(Revision);

impl NewestRevision {
    pub fn note(&mut self, record: Option<&KeyValue>) {
        self.0 = record.map_or(self.0, |record| record.mod_revision.max(self.0));
    }

    /// Adds to a transaction what turns the records of `old` into those of `new`.
    pub fn replace<K: Ord, V: PartialEq>(
        self,
        mut txn: Txn,
        old: &OrdMap<K, V>,
        new: &OrdMap<K, V>,
        key_of: impl Fn(&K) -> Bytes,
        encode: impl Fn(&K, &V) -> serde_json::Result<String>,
    ) -> Result<Txn, KvError> {
        for (name, _, record) in differences(old, new) {
            let key = key_of(name);
            let failed = |error| KvError::Storage(format!("{}: {error}", String::from_utf8_lossy(&key)));
            let op = match record {
                Some(record) => Op::put(key.clone(), encode(name, record).map_err(failed)?),
                None => Op::delete(key.clone()),
            };
            let unchanged = Compare { key, relation: Relation::Less, target: Target::Mod(self.0.next()) };
            txn = txn.when(unchanged).then(op);
        }
        Ok(txn)
    }
}
