//! Writes of tikv/pd's tools to numbers of PD itself, which may only rise. These tools write to etcd:
//!
//! - The simulator puts `alloc_id`, because it has chosen the IDs of its stores and Regions itself.
//! - `pd-recover -from-old-member` puts `alloc_id` and deletes the records of all stores in one transaction.
//!   Here the stores keep their records, because a running store does not register again.

use std::time::Duration;

use bytes::Bytes;
use pd_kv::etcd::{BranchResult, Operation, OperationResult, Put, Transaction, TransactionResult};
use pd_kv::keys::{self, Keys};
use pd_kv::state::{Compare, KeyRange, OpResult};
use pd_records::ids::IdError;
use pd_records::tso::{ResetError, Timestamp, TimestampReset};
use tracing::info;

use super::ClientTxnError;
use crate::LeaderSession;

/// Longest allowed jump of timestamps. They never go back, so a mistyped number could not be corrected.
const TIMESTAMP_JUMP_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// A transaction that only raises one number of PD.
#[derive(Debug, PartialEq)]
pub(super) struct Raise {
    number: Number,
    value: Bytes,
    conditions: Vec<Compare>,
    /// The transaction also deletes the records of the stores.
    deletes_stores: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Number {
    LastId,
    TimestampBound,
}

impl Raise {
    pub(super) fn of(txn: &Transaction, keys: &Keys) -> Option<Self> {
        let Operation::Put(Put { key, value: Some(value), lease: Some(0), .. }) = txn.then.first()? else {
            return None;
        };
        // The tool's path has no slash at its end.
        let stores = KeyRange::prefix(keys.stores().slice(..keys.stores().len() - 1));
        let deletes_stores = match &txn.then[1..] {
            [] => false,
            [Operation::Delete { range, .. }] if *range == stores => true,
            _ => return None,
        };
        let plain =
            |condition: &pd_kv::etcd::Condition| condition.range.is_none().then(|| condition.compare.clone());
        let conditions: Vec<Compare> = txn.conditions.iter().map(plain).collect::<Option<_>>()?;
        let number = if *key == keys.alloc_id() {
            Number::LastId
        } else if *key == keys.timestamp() && conditions.is_empty() && !deletes_stores {
            Number::TimestampBound
        } else {
            return None;
        };
        txn.otherwise.is_empty().then(|| Self { number, value: value.clone(), conditions, deletes_stores })
    }

    pub(super) async fn execute(self, session: &LeaderSession) -> Result<TransactionResult, ClientTxnError> {
        let to =
            keys::decode_be(&self.value).map_err(|error| ClientTxnError::Malformed(error.to_string()))?;
        match self.number {
            Number::LastId => self.last_id(session, to).await,
            Number::TimestampBound => self.timestamps(session, to).await,
        }
    }

    async fn last_id(self, session: &LeaderSession, to: u64) -> Result<TransactionResult, ClientTxnError> {
        let done = session.raise_ids(to, self.conditions).await.map_err(|error| match error {
            IdError::Reserve(error) => error.into(),
            rejected => ClientTxnError::Rejected(rejected.to_string()),
        })?;
        if !done.succeeded {
            return Ok(done.into());
        }
        let mut done = TransactionResult::from(done);
        if self.deletes_stores {
            let none = OpResult::Delete { deleted: 0, previous: Vec::new() };
            done.branch.results.push(OperationResult::Plain(none));
        }
        Ok(done)
    }

    async fn timestamps(
        self,
        session: &LeaderSession,
        to_ns: u64,
    ) -> Result<TransactionResult, ClientTxnError> {
        let physical_ms = i64::try_from(to_ns.div_ceil(1_000_000)).unwrap_or(i64::MAX);
        let target = Timestamp { physical_ms, logical: 0 };
        let reset = TimestampReset { target, gap_max: TIMESTAMP_JUMP_MAX, forced: false };
        session.tso().reset(&session.writer, &session.keys, reset).await.map_err(|error| match error {
            ResetError::Kv(error) => error.into(),
            ResetError::Tso(_) => ClientTxnError::NotLeader,
            rejected => ClientTxnError::Rejected(rejected.to_string()),
        })?;
        info!(bound_ns = to_ns, "a tool has raised the bound of timestamps");
        let results = vec![OperationResult::Plain(OpResult::Put { previous: None })];
        Ok(TransactionResult {
            revision: session.kv().revision(),
            branch: BranchResult { succeeded: true, results },
        })
    }
}

#[cfg(test)]
mod tests {
    use pd_kv::etcd::Condition;

    use super::*;

    fn put(key: Bytes) -> Operation {
        Operation::Put(Put { key, value: Some(keys::encode_be(5)), lease: Some(0), prev_kv: false })
    }

    fn delete(prefix: &'static str) -> Operation {
        Operation::Delete { range: KeyRange::prefix(prefix), prev_kv: false }
    }

    #[test]
    fn only_the_transactions_of_the_tools_are_recognized() {
        let keys = Keys::new(7);
        let of = |then: Vec<Operation>| Raise::of(&Transaction::of(then), &keys);
        let simulator = of(vec![put(keys.alloc_id())]).unwrap();
        assert_eq!((simulator.number, simulator.deletes_stores), (Number::LastId, false));
        assert_eq!(of(vec![put(keys.timestamp())]).unwrap().number, Number::TimestampBound);
        let compare = Compare::absent(keys.cluster());
        let recover = Transaction {
            conditions: vec![Condition { compare: compare.clone(), range: None }],
            then: vec![put(keys.alloc_id()), delete("/pd/7/raft/s")],
            otherwise: Vec::new(),
        };
        let raise = Raise::of(&recover, &keys).unwrap();
        assert_eq!((raise.conditions, raise.deletes_stores), (vec![compare], true));
        for other in [
            vec![],
            vec![put(keys.config())],
            vec![put(Bytes::from_static(b"/pd/8/alloc_id"))],
            vec![put(keys.alloc_id()), delete("/pd/7/raft/")],
            vec![put(keys.alloc_id()), put(keys.timestamp())],
            vec![put(keys.timestamp()), delete("/pd/7/raft/s")],
            vec![delete("/pd/7/raft/s")],
        ] {
            assert_eq!(of(other.clone()), None, "{other:?}");
        }
    }
}
