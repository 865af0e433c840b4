//! Executes operations of etcd's API in memory. The checks of a history compare the results with the
//! responses of a server.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    ResponseHeader, ResponseOp, TxnRequest, TxnResponse, request_op, response_op,
};
use proto::mvccpb::KeyValue;

use super::history::History;
use super::{Operation, Reply};

/// All keys at one revision.
pub type Keys = BTreeMap<Bytes, KeyValue>;

/// Whether a range of etcd's API contains a key.
pub fn is_within(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    match end {
        b"" => key == start,
        b"\0" => key >= start,
        end => key >= start && key < end,
    }
}

/// An operation that was executed on the keys of one revision.
pub struct Execution<'a> {
    history: &'a History,
    /// Conditions of transactions see these keys.
    before: &'a Keys,
    pub keys: Keys,
    /// The revision that the next part of the operation sees. The first write raises it.
    revision: i64,
    /// The revision of the writes.
    next: i64,
}

impl<'a> Execution<'a> {
    /// Executes an operation at a revision and returns the response. `None` if the operation does not read or
    /// write keys.
    pub fn of(history: &'a History, operation: &Operation, revision: i64) -> Option<(Self, Reply)> {
        let before = history.at(revision);
        let mut execution = Self { history, before, keys: before.clone(), revision, next: revision + 1 };
        let response = match operation {
            Operation::Range(asked) => Reply::Range(execution.range(asked)),
            Operation::Put(asked) => Reply::Put(execution.put(asked)),
            Operation::Delete(asked) => Reply::Delete(execution.delete(asked)),
            Operation::Txn(asked) => {
                let response = execution.txn(asked);
                Reply::Txn(TxnResponse { header: execution.header(), ..response })
            }
            Operation::Compact(_)
            | Operation::Grant(_)
            | Operation::Revoke(_)
            | Operation::KeepAlive(_)
            | Operation::TimeToLive(_)
            | Operation::Leases => return None,
        };
        Some((execution, response))
    }

    pub fn has_written(&self) -> bool {
        self.revision == self.next
    }

    fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader { revision: self.revision, ..ResponseHeader::default() })
    }

    fn range(&self, asked: &RangeRequest) -> RangeResponse {
        let keys = if asked.revision > 0 { self.history.at(asked.revision) } else { &self.keys };
        let found: Vec<&KeyValue> =
            keys.values().filter(|kv| is_within(&asked.key, &asked.range_end, &kv.key)).collect();
        let count = number(found.len());
        let is_between = |revision: i64, first: i64, last: i64| {
            (first == 0 || revision >= first) && (last == 0 || revision <= last)
        };
        let is_selected = |kv: &&KeyValue| {
            is_between(kv.mod_revision, asked.min_mod_revision, asked.max_mod_revision)
                && is_between(kv.create_revision, asked.min_create_revision, asked.max_create_revision)
        };
        let mut kvs: Vec<KeyValue> = found.into_iter().filter(is_selected).cloned().collect();
        let ascending = |a: &KeyValue, b: &KeyValue| match asked.sort_target() {
            SortTarget::Key => a.key.cmp(&b.key),
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Create => a.create_revision.cmp(&b.create_revision),
            SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(&b.value),
        };
        match asked.sort_order() {
            SortOrder::Descend => kvs.sort_by(|a, b| ascending(b, a)),
            SortOrder::None | SortOrder::Ascend => kvs.sort_by(ascending),
        }
        let limit = usize::try_from(asked.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let more = kvs.len() > limit && !asked.count_only;
        kvs.truncate(if asked.count_only { 0 } else { limit });
        if asked.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value.clear());
        }
        RangeResponse { header: self.header(), kvs, more, count }
    }

    fn put(&mut self, asked: &PutRequest) -> PutResponse {
        let previous = self.keys.get(&asked.key).cloned();
        let old = previous.clone().unwrap_or_default();
        self.revision = self.next;
        let kv = KeyValue {
            key: asked.key.clone(),
            value: if asked.ignore_value { old.value } else { asked.value.clone() },
            lease: if asked.ignore_lease { old.lease } else { asked.lease },
            version: old.version + 1,
            create_revision: if previous.is_some() { old.create_revision } else { self.next },
            mod_revision: self.next,
        };
        self.keys.insert(asked.key.clone(), kv);
        PutResponse { header: self.header(), prev_kv: previous.filter(|_| asked.prev_kv) }
    }

    fn delete(&mut self, asked: &DeleteRangeRequest) -> DeleteRangeResponse {
        let is_deleted = |key: &Bytes| is_within(&asked.key, &asked.range_end, key);
        let mut prev_kvs: Vec<KeyValue> =
            self.keys.iter().filter(|(key, _)| is_deleted(key)).map(|(_, kv)| kv.clone()).collect();
        self.keys.retain(|key, _| !is_deleted(key));
        let deleted = number(prev_kvs.len());
        if deleted > 0 {
            self.revision = self.next;
        }
        if !asked.prev_kv {
            prev_kvs.clear();
        }
        DeleteRangeResponse { header: self.header(), deleted, prev_kvs }
    }

    /// The response has the header of an inner transaction, which is empty.
    fn txn(&mut self, asked: &TxnRequest) -> TxnResponse {
        let succeeded = asked.compare.iter().all(|condition| self.holds(condition));
        let operations = if succeeded { &asked.success } else { &asked.failure };
        let mut responses = Vec::new();
        for request in operations.iter().filter_map(|operation| operation.request.as_ref()) {
            let response = match request {
                request_op::Request::RequestRange(asked) => {
                    response_op::Response::ResponseRange(self.range(asked))
                }
                request_op::Request::RequestPut(asked) => response_op::Response::ResponsePut(self.put(asked)),
                request_op::Request::RequestDeleteRange(asked) => {
                    response_op::Response::ResponseDeleteRange(self.delete(asked))
                }
                request_op::Request::RequestTxn(asked) => response_op::Response::ResponseTxn(self.txn(asked)),
            };
            responses.push(ResponseOp { response: Some(response) });
        }
        TxnResponse { header: Some(ResponseHeader::default()), succeeded, responses }
    }

    fn holds(&self, asked: &Compare) -> bool {
        let is_compared = |kv: &&KeyValue| is_within(&asked.key, &asked.range_end, &kv.key);
        let mut compared = self.before.values().filter(is_compared).peekable();
        if compared.peek().is_none() {
            // An absent key has no value, not even an empty one.
            let is_about_value = matches!(asked.target_union, Some(TargetUnion::Value(_)));
            return !is_about_value && holds_for(asked, &KeyValue::default());
        }
        compared.all(|kv| holds_for(asked, kv))
    }
}

fn holds_for(asked: &Compare, kv: &KeyValue) -> bool {
    let found = match &asked.target_union {
        Some(TargetUnion::Version(version)) => kv.version.cmp(version),
        Some(TargetUnion::CreateRevision(revision)) => kv.create_revision.cmp(revision),
        Some(TargetUnion::ModRevision(revision)) => kv.mod_revision.cmp(revision),
        Some(TargetUnion::Value(value)) => kv.value.cmp(value),
        Some(TargetUnion::Lease(lease)) => kv.lease.cmp(lease),
        None => return false,
    };
    match asked.result() {
        CompareResult::Equal => found == Ordering::Equal,
        CompareResult::Greater => found == Ordering::Greater,
        CompareResult::Less => found == Ordering::Less,
        CompareResult::NotEqual => found != Ordering::Equal,
    }
}

fn number(of: usize) -> i64 {
    i64::try_from(of).unwrap_or(i64::MAX)
}
