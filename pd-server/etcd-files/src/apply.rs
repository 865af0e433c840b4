//! Applies log entries to the keys and leases, as etcd would at its next start.

use std::ops::Bound;

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, TxnRequest,
};
use proto::mvccpb::KeyValue;

use crate::Contents;

/// The requests in etcd's log that change keys or leases.
#[derive(Clone, PartialEq, Message)]
struct LogRequest {
    #[prost(message, optional, tag = "4")]
    put: Option<PutRequest>,
    #[prost(message, optional, tag = "5")]
    delete: Option<DeleteRangeRequest>,
    #[prost(message, optional, tag = "6")]
    txn: Option<TxnRequest>,
    #[prost(message, optional, tag = "8")]
    grant: Option<LeaseGrantRequest>,
    #[prost(message, optional, tag = "9")]
    revoke: Option<LeaseRevokeRequest>,
}

impl Contents {
    pub(crate) fn apply(&mut self, entry: Bytes) {
        // Entries in another format are about members.
        let Ok(LogRequest { put, delete, txn, grant, revoke }) = LogRequest::decode(entry) else { return };
        let mut writes =
            Vec::from_iter(put.map(Request::RequestPut).or(delete.map(Request::RequestDeleteRange)));
        if let Some(txn) = txn {
            self.choose(txn, &mut writes);
        }
        if let Some(LeaseGrantRequest { id, ttl }) = grant {
            self.leases.entry(id).or_insert(ttl);
        }
        if let Some(LeaseRevokeRequest { id }) = revoke.filter(|it| self.leases.remove(&it.id).is_some()) {
            let attached = self.records.values().filter(|record| record.lease == id);
            let delete =
                |record: &KeyValue| DeleteRangeRequest { key: record.key.clone(), ..Default::default() };
            writes.extend(attached.map(delete).map(Request::RequestDeleteRange));
        }
        if writes.iter().all(|write| self.is_valid(write)) {
            self.write(writes);
        }
    }

    /// Collects the operations that a transaction executes. All conditions see the state before it, even
    /// nested ones.
    fn choose(&self, txn: TxnRequest, chosen: &mut Vec<Request>) {
        let holds = txn.compare.iter().all(|compare| self.holds(compare));
        for request in (if holds { txn.success } else { txn.failure }).into_iter().filter_map(|op| op.request)
        {
            match request {
                Request::RequestTxn(nested) => self.choose(nested, chosen),
                request => chosen.push(request),
            }
        }
    }

    fn holds(&self, compare: &Compare) -> bool {
        let (number, value) = match compare.target_union.clone() {
            Some(TargetUnion::Value(value)) => (0, value),
            Some(
                TargetUnion::Version(number)
                | TargetUnion::CreateRevision(number)
                | TargetUnion::ModRevision(number)
                | TargetUnion::Lease(number),
            ) => (number, Bytes::new()),
            None => (0, Bytes::new()),
        };
        let holds_for = |record: &KeyValue| {
            let order = match compare.target() {
                CompareTarget::Value => record.value.cmp(&value),
                CompareTarget::Version => record.version.cmp(&number),
                CompareTarget::Create => record.create_revision.cmp(&number),
                CompareTarget::Mod => record.mod_revision.cmp(&number),
                CompareTarget::Lease => record.lease.cmp(&number),
            };
            match compare.result() {
                CompareResult::Equal => order.is_eq(),
                CompareResult::NotEqual => order.is_ne(),
                CompareResult::Greater => order.is_gt(),
                CompareResult::Less => order.is_lt(),
            }
        };
        match self.between(&compare.key, &compare.range_end).as_slice() {
            [] => compare.target() != CompareTarget::Value && holds_for(&KeyValue::default()),
            found => found.iter().copied().all(holds_for),
        }
    }

    /// One invalid put fails its whole transaction.
    fn is_valid(&self, request: &Request) -> bool {
        let Request::RequestPut(put) = request else { return true };
        (put.lease == 0 || self.leases.contains_key(&put.lease))
            && (!put.ignore_value && !put.ignore_lease || self.records.contains_key(&put.key))
    }

    fn write(&mut self, writes: Vec<Request>) {
        let revision = self.revision.saturating_add(1);
        for write in writes {
            match write {
                Request::RequestPut(put) => {
                    let new =
                        KeyValue { key: put.key.clone(), create_revision: revision, ..Default::default() };
                    let record = self.records.entry(put.key).or_insert(new);
                    (record.mod_revision, record.version) = (revision, record.version.saturating_add(1));
                    if !put.ignore_value {
                        record.value = put.value;
                    }
                    if !put.ignore_lease {
                        record.lease = put.lease;
                    }
                    self.revision = revision;
                }
                Request::RequestDeleteRange(delete) => {
                    let found = self.between(&delete.key, &delete.range_end).into_iter();
                    for key in found.map(|record| record.key.clone()).collect::<Vec<_>>() {
                        self.records.remove(&key);
                        self.revision = revision;
                    }
                }
                Request::RequestRange(_) | Request::RequestTxn(_) => {}
            }
        }
    }

    /// The records of a range in etcd's notation.
    fn between(&self, key: &Bytes, end: &Bytes) -> Vec<&KeyValue> {
        let end = match end.as_ref() {
            b"" => Bound::Included(key),
            b"\0" => Bound::Unbounded,
            _ => Bound::Excluded(end.max(key)),
        };
        self.records.range::<Bytes, _>((Bound::Included(key), end)).map(|(_, record)| record).collect()
    }
}
