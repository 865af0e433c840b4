//! Translates revisions between etcd and PD. PD also writes records of its own, so its revisions are higher.

use proto::etcdserverpb::compare::TargetUnion;
use proto::etcdserverpb::{
    RangeRequest, RangeResponse, ResponseHeader, TxnRequest, TxnResponse, request_op, response_op,
};
use proto::mvccpb;

use super::{Operation, Reply};

/// Added to revisions that do not exist yet. PD does not reach them during a test.
const FUTURE: i64 = 1 << 40;

/// For each revision of etcd that has a write, the revision of PD with the same write.
#[derive(Clone, Debug, Default)]
pub struct Revisions(Vec<(i64, i64)>);

impl Revisions {
    /// Takes the revisions of both servers before the first write.
    pub fn start(etcd: i64, pd: i64) -> Self {
        Self(vec![(etcd, pd)])
    }

    /// The newest revision of etcd.
    pub fn newest(&self) -> i64 {
        self.0.last().map_or(0, |(etcd, _)| *etcd)
    }

    /// Records the revisions after an operation. If etcd's revision is the same as before, the operation has
    /// written nothing.
    pub fn note(&mut self, etcd: i64, pd: i64) {
        if etcd > self.newest() {
            self.0.push((etcd, pd));
        }
    }

    /// PD's revision for one of etcd.
    pub fn to_pd(&self, etcd: i64) -> i64 {
        match self.0.binary_search_by_key(&etcd, |(etcd, _)| *etcd) {
            Ok(at) => self.0[at].1,
            Err(_) if etcd > self.newest() => etcd + FUTURE,
            // etcd treats 0 and negative numbers as "no revision".
            Err(_) => etcd.min(0),
        }
    }

    /// etcd's revision for one of PD. A revision of PD's own writes belongs to the write before it.
    fn to_etcd(&self, pd: i64) -> i64 {
        let at = self.0.partition_point(|(_, known)| *known <= pd);
        at.checked_sub(1).map_or(0, |at| self.0[at].0)
    }

    /// Translates the revisions in an operation from etcd to PD.
    pub fn operation(&self, mut operation: Operation) -> Operation {
        match &mut operation {
            Operation::Range(range) => self.range(range),
            Operation::Txn(txn) => self.txn(txn),
            Operation::Compact(compact) => compact.revision = self.to_pd(compact.revision),
            _ => {}
        }
        operation
    }

    fn range(&self, range: &mut RangeRequest) {
        for revision in [
            &mut range.revision,
            &mut range.min_mod_revision,
            &mut range.max_mod_revision,
            &mut range.min_create_revision,
            &mut range.max_create_revision,
        ] {
            *revision = self.to_pd(*revision);
        }
    }

    fn txn(&self, txn: &mut TxnRequest) {
        for compare in &mut txn.compare {
            if let Some(TargetUnion::CreateRevision(revision) | TargetUnion::ModRevision(revision)) =
                &mut compare.target_union
            {
                *revision = self.to_pd(*revision);
            }
        }
        for operation in txn.success.iter_mut().chain(&mut txn.failure) {
            match &mut operation.request {
                Some(request_op::Request::RequestRange(range)) => self.range(range),
                Some(request_op::Request::RequestTxn(txn)) => self.txn(txn),
                _ => {}
            }
        }
    }

    /// Translates the revisions in a response from PD to etcd.
    pub fn respond(&self, mut response: Reply) -> Reply {
        match &mut response {
            Reply::Range(range) => self.found(range),
            Reply::Put(put) => {
                self.header(&mut put.header);
                put.prev_kv.iter_mut().for_each(|kv| self.key_value(kv));
            }
            Reply::Delete(delete) => {
                self.header(&mut delete.header);
                delete.prev_kvs.iter_mut().for_each(|kv| self.key_value(kv));
            }
            Reply::Txn(txn) => self.done(txn),
            Reply::Compact(compact) => self.header(&mut compact.header),
            Reply::Grant(grant) => self.header(&mut grant.header),
            Reply::Revoke(revoke) => self.header(&mut revoke.header),
            Reply::KeepAlive(renewed) => self.header(&mut renewed.header),
            Reply::TimeToLive(time) => self.header(&mut time.header),
            Reply::Leases(leases) => self.header(&mut leases.header),
            Reply::Refused(..) => {}
        }
        response
    }

    fn found(&self, range: &mut RangeResponse) {
        self.header(&mut range.header);
        range.kvs.iter_mut().for_each(|kv| self.key_value(kv));
    }

    fn done(&self, txn: &mut TxnResponse) {
        self.header(&mut txn.header);
        for response in txn.responses.iter_mut().filter_map(|response| response.response.as_mut()) {
            match response {
                response_op::Response::ResponseRange(range) => self.found(range),
                response_op::Response::ResponsePut(put) => {
                    self.header(&mut put.header);
                    put.prev_kv.iter_mut().for_each(|kv| self.key_value(kv));
                }
                response_op::Response::ResponseDeleteRange(delete) => {
                    self.header(&mut delete.header);
                    delete.prev_kvs.iter_mut().for_each(|kv| self.key_value(kv));
                }
                response_op::Response::ResponseTxn(txn) => self.done(txn),
            }
        }
    }

    fn header(&self, header: &mut Option<ResponseHeader>) {
        if let Some(header) = header {
            header.revision = self.to_etcd(header.revision);
        }
    }

    pub fn key_value(&self, kv: &mut mvccpb::KeyValue) {
        kv.create_revision = self.exact(kv.create_revision);
        kv.mod_revision = self.exact(kv.mod_revision);
    }

    /// The revision of a key must be that of a known write. Returns -1 if it is not, so that the comparison
    /// fails.
    fn exact(&self, pd: i64) -> i64 {
        let etcd = self.to_etcd(pd);
        if pd == 0 || self.to_pd(etcd) == pd { etcd } else { -1 }
    }
}
