//! `pd-recover -cluster-id ID -alloc-id ID` of tikv/pd, for clusters that have lost all their PD members. It
//! gives a new group the ID of the lost one, so that the stores accept it.
//!
//! The group keeps its own records below its cluster ID, such as its members and its configuration. The
//! transaction that changes the ID also copies them. The leader then starts its term again
//! ([`pd_member::leadership`]).

use bytes::Bytes;
use pd_kv::etcd::{
    BranchResult, Condition, Operation, Put, Transaction, TransactionError, TransactionResult,
};
use pd_kv::keys::{self, Keys};
use pd_kv::restore::{Recovery, first_revision, halted};
use pd_kv::state::{Compare, KeyRange, KeyValue, Kv, Op, Relation, Target, Txn};
use pd_records::ids;
use tracing::{info, warn};

use super::ClientTxnError;
use crate::LeaderSession;

/// Number of attempts to copy the records. An attempt fails if one of them changes meanwhile. The bound of
/// timestamps does so once per second.
const ATTEMPTS_MAX: usize = 10;

/// The data about the lost group in the transaction of `pd-recover`.
#[derive(Debug, PartialEq)]
pub(super) struct LostGroup {
    cluster_id: u64,
    keys: Keys,
    /// No higher ID is in use.
    last_id: u64,
    /// The records that the tool writes.
    puts: Vec<(Bytes, Bytes)>,
}

impl LostGroup {
    /// `None` unless this is the transaction of the tool.
    pub(super) fn of(txn: &Transaction) -> Option<Self> {
        let put = |operation: &Operation| match operation {
            Operation::Put(Put { key, value: Some(value), lease: Some(0), .. }) => {
                Some((key.clone(), value.clone()))
            }
            _ => None,
        };
        let puts: Vec<(Bytes, Bytes)> = txn.then.iter().map(put).collect::<Option<_>>()?;
        let [(_, cluster_id), (_, last_id), ..] = puts.as_slice() else { return None };
        let (cluster_id, last_id) = (keys::decode_be(cluster_id).ok()?, keys::decode_be(last_id).ok()?);
        let keys = Keys::new(cluster_id);
        let written =
            [Bytes::from_static(keys::CLUSTER_ID), keys.alloc_id(), keys.cluster(), keys.bootstrap_time()];
        let is_new = Condition { compare: Compare::absent(keys.cluster()), range: None };
        let is_of_the_tool = cluster_id != 0
            && txn.conditions == [is_new]
            && txn.otherwise.is_empty()
            && puts.iter().map(|(key, _)| key).eq(&written);
        is_of_the_tool.then_some(Self { cluster_id, keys, last_id, puts })
    }

    pub(super) async fn take_id(&self, session: &LeaderSession) -> Result<TransactionResult, ClientTxnError> {
        ids::check_last_id(self.last_id).map_err(|error| ClientTxnError::Rejected(error.to_string()))?;
        let kv = session.kv();
        for attempt in 0..ATTEMPTS_MAX {
            let (own, lost) = (session.keys.clone(), self.keys.clone());
            let read = move |kv: &Kv| {
                let has_lost = kv.get(&lost.cluster())?.is_some();
                Ok((has_lost, kv.range(&KeyRange::prefix(own.root()), 0, None)?.kvs))
            };
            let (has_lost, mut records) = kv.off_thread(read).await?;
            // The history of an empty group says nothing about the lost one, and may not fit into a
            // transaction.
            records.retain(|record| !record.key.starts_with(&session.keys.health("event")));
            if has_lost {
                // The tool then says that the cluster is already bootstrapped.
                return Ok(TransactionResult { revision: kv.revision(), branch: BranchResult::default() });
            }
            if records.iter().any(|record| record.key == session.keys.cluster()) {
                return Err(TransactionError::OwnRecord(Bytes::from_static(keys::CLUSTER_ID)).into());
            }
            if self.keys == session.keys {
                let id = self.cluster_id;
                return Err(ClientTxnError::Rejected(format!(
                    "{id} is the ID of this new group; use the ID that the stores have"
                )));
            }
            if attempt == 0 {
                // Clients that watch from a revision of the lost group would miss changes at lower revisions.
                // This comes first, because nothing would repeat it after a failover that follows the
                // transaction.
                let first = first_revision(kv.revision(), 0);
                session.writer.raise_revision(first).await?;
            }
            // Another tool may have changed the ID since this session began. The group can have stores by
            // now.
            let has_own_id = Compare::value(keys::CLUSTER_ID, keys::encode_be(session.cluster_id));
            let txn = self.transaction(&session.keys, &records).when(has_own_id);
            let txn = txn.then(Op::put(self.keys.recovery(), Recovery::now().encode()));
            let txn = txn.then(Op::put(self.keys.provisional(), ""));
            let done = session.writer.long_txn(txn).await?;
            if done.succeeded {
                info!(
                    cluster_id = self.cluster_id,
                    last_id = self.last_id,
                    "a tool has given this group the ID of a lost one; scheduling is halted"
                );
                remove_former_records(session).await;
                let mut done = TransactionResult::from(done);
                done.branch.results.truncate(self.puts.len());
                return Ok(done);
            }
        }
        Err(ClientTxnError::Contended)
    }

    /// Writes the records of the tool, and copies those of this group, which are below the root of `own`.
    fn transaction(&self, own: &Keys, records: &[KeyValue]) -> Txn {
        let puts = self.puts.iter().map(|(key, value)| Op::put(key.clone(), value.clone()));
        let mut txn = Txn::of(puts.collect())
            .when(Compare::absent(self.keys.cluster()))
            .when(Compare::absent(own.cluster()));
        let (from, to) = (own.root(), self.keys.root());
        for KeyValue { key, value, mod_revision, .. } in records {
            let target = Target::Mod(*mod_revision);
            txn.compares.push(Compare { key: key.clone(), relation: Relation::Equal, target });
            let Some(path) = key.strip_prefix(&from[..]) else { continue };
            // The tool has written the last ID.
            if *key != own.alloc_id() {
                // The stores have not registered yet, so the planner would replace their replicas.
                let value = if *key == own.config() { halted(Some(value)) } else { value.clone() };
                txn.then.push(Op::put([&to[..], path].concat(), value));
            }
        }
        txn
    }
}

/// Removes the records below the former cluster ID. The group also works if they stay.
async fn remove_former_records(session: &LeaderSession) {
    let former = Op::Delete { range: KeyRange::prefix(session.keys.root()), prev_kv: false };
    if let Err(error) = session.writer.run(vec![former]).await {
        warn!(%error, "the records below the former cluster ID were not removed; they do no harm");
    }
}

#[cfg(test)]
mod tests {
    use pd_kv::state::Revision;

    use super::*;

    /// The transaction of the tool.
    fn recover(cluster_id: u64) -> Transaction {
        let keys = Keys::new(cluster_id);
        let put = |key: Bytes, value: Bytes| {
            Operation::Put(Put { key, value: Some(value), lease: Some(0), prev_kv: false })
        };
        Transaction {
            conditions: vec![Condition { compare: Compare::absent(keys.cluster()), range: None }],
            then: vec![
                put(Bytes::from_static(keys::CLUSTER_ID), keys::encode_be(cluster_id)),
                put(keys.alloc_id(), keys::encode_be(500)),
                put(keys.cluster(), Bytes::from_static(&[8, 7])),
                put(keys.bootstrap_time(), keys::encode_be(1)),
            ],
            otherwise: Vec::new(),
        }
    }

    #[test]
    fn only_the_transaction_of_the_tool_is_recognized() {
        let lost = LostGroup::of(&recover(7)).unwrap();
        assert_eq!((lost.cluster_id, lost.last_id, lost.puts.len()), (7, 500, 4));
        assert_eq!(LostGroup::of(&recover(0)), None);
        assert_eq!(LostGroup::of(&Transaction::default()), None);
        let unconditional = Transaction { conditions: Vec::new(), ..recover(7) };
        assert_eq!(LostGroup::of(&unconditional), None);
        let mut mixed = recover(7);
        mixed.then[2] = recover(8).then.remove(2);
        assert_eq!(LostGroup::of(&mixed), None);
        let mut short = recover(7);
        short.then.truncate(3);
        assert_eq!(LostGroup::of(&short), None);
    }

    #[test]
    fn the_records_of_the_group_move_below_its_new_id() {
        let (lost, own) = (LostGroup::of(&recover(7)).unwrap(), Keys::new(9));
        let record = |key: Bytes, value: &'static str| KeyValue {
            key,
            value: value.into(),
            mod_revision: Revision(3),
            ..KeyValue::default()
        };
        let records = [
            record(own.alloc_id(), "old"),
            record(own.config(), r#"{"schedule":{"halt-scheduling":"false"}}"#),
            record(own.member(1), "pd-1"),
        ];
        let txn = lost.transaction(&own, &records);
        assert_eq!(txn.compares.len(), 2 + records.len());
        assert_eq!(
            txn.then[lost.puts.len()..],
            [
                Op::put(lost.keys.config(), r#"{"schedule":{"halt-scheduling":"true"}}"#),
                Op::put(lost.keys.member(1), "pd-1"),
            ]
        );
    }
}
