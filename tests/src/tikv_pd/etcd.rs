//! The part of etcd's API that a takeover uses: ranges, transactions that compare revisions, leases that
//! never expire, and the alarm that rejects all writes.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Instant;

use bytes::Bytes;
use etcd_files::Contents;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::lease_server::Lease;
use proto::etcdserverpb::maintenance_server::Maintenance;
use proto::etcdserverpb::request_op::Request as Operation;
use proto::etcdserverpb::{
    self as wire, Compare, PutRequest, RangeRequest, RangeResponse, ResponseHeader, TxnRequest, TxnResponse,
};
use proto::mvccpb::KeyValue;
use tonic::{Request, Response, Status};

use super::{LEADER_LEASE, LEASE_LEFT, Shared};

/// Older states that can still be read.
const PAST_MAX: usize = 64;
/// The default of etcd.
const OPERATIONS_MAX: usize = 128;
/// The time to live of a lease that was not granted before its first key.
const TTL_S: i64 = 3_600;

type Records = BTreeMap<Bytes, KeyValue>;

#[derive(Default)]
pub struct Etcd {
    records: Records,
    revision: i64,
    /// The term in the logs of its members.
    pub term: u64,
    leases: BTreeMap<i64, i64>,
    is_frozen: bool,
    /// Revisions with their records, the oldest first.
    past: VecDeque<(i64, Records)>,
}

impl Etcd {
    pub fn of(Contents { revision, records, leases }: Contents, term: u64) -> Etcd {
        Etcd { records, revision, term, leases, ..Etcd::default() }
    }

    pub fn contents(&self) -> (Contents, u64) {
        (
            Contents { revision: self.revision, records: self.records.clone(), leases: self.leases.clone() },
            self.term,
        )
    }

    pub fn get(&self, key: &[u8]) -> Option<&KeyValue> {
        self.records.get(key)
    }

    /// The records from `start` to `end`, which is exclusive.
    pub fn range(&self, start: &Bytes, end: &Bytes) -> impl Iterator<Item = &KeyValue> {
        between(&self.records, start, end)
    }

    /// The records at a revision. 0 stands for the newest one.
    fn at(&self, revision: i64) -> Result<&Records, Status> {
        if revision == 0 || revision == self.revision {
            return Ok(&self.records);
        }
        if revision > self.revision {
            return Err(Status::out_of_range("etcdserver: mvcc: required revision is a future revision"));
        }
        let found = self.past.iter().find(|(past, _)| *past == revision);
        let compacted = || Status::out_of_range("etcdserver: mvcc: required revision has been compacted");
        found.map(|(_, records)| records).ok_or_else(compacted)
    }

    fn next_revision(&mut self) {
        self.past.push_back((self.revision, self.records.clone()));
        if self.past.len() > PAST_MAX {
            self.past.pop_front();
        }
        self.revision += 1;
    }

    pub fn put(&mut self, key: Bytes, value: Bytes, lease: i64) {
        self.put_all(vec![PutRequest { key, value, lease, ..Default::default() }]);
    }

    /// Writes the records in one revision, as a transaction does.
    fn put_all(&mut self, puts: Vec<PutRequest>) {
        if !puts.is_empty() {
            self.next_revision();
        }
        puts.into_iter().for_each(|put| self.insert(put));
    }

    fn insert(&mut self, PutRequest { key, value, lease, .. }: PutRequest) {
        if lease != 0 {
            self.leases.entry(lease).or_insert(TTL_S);
        }
        let before = self.records.get(&key);
        let create_revision = before.map_or(self.revision, |before| before.create_revision);
        let version = before.map_or(1, |before| before.version + 1);
        let record = KeyValue {
            key: key.clone(),
            value,
            lease,
            create_revision,
            version,
            mod_revision: self.revision,
        };
        self.records.insert(key, record);
    }

    pub fn delete(&mut self, key: &[u8]) {
        self.next_revision();
        self.records.remove(key);
    }

    /// Ends a lease and removes its records. False if it does not exist.
    fn revoke(&mut self, lease: i64) -> bool {
        let of_lease = |record: &&KeyValue| record.lease == lease;
        let keys: Vec<Bytes> =
            self.records.values().filter(of_lease).map(|record| record.key.clone()).collect();
        keys.iter().for_each(|key| self.delete(key));
        self.leases.remove(&lease).is_some()
    }

    /// As in etcd, the header has the newest revision, even in the response to a read of an older one.
    fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader { revision: self.revision, ..Default::default() })
    }

    fn holds(&self, compare: &Compare) -> Result<bool, Status> {
        match (compare.result(), &compare.target_union) {
            (CompareResult::Equal, Some(TargetUnion::ModRevision(revision))) => {
                Ok(self.get(&compare.key).map_or(0, |record| record.mod_revision) == *revision)
            }
            _ => Err(Status::unimplemented("only equal revisions are compared here")),
        }
    }
}

fn between<'a>(records: &'a Records, start: &Bytes, end: &Bytes) -> impl Iterator<Item = &'a KeyValue> {
    let end = if end.as_ref() == [0] { Bound::Unbounded } else { Bound::Excluded(end.clone()) };
    records.range((Bound::Included(start.clone()), end)).map(|(_, record)| record)
}

#[tonic::async_trait]
impl Kv for Shared {
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let request = request.into_inner();
        let mut state = self.state();
        if !state.leads && state.failing_reads > 0 {
            state.failing_reads -= 1;
            return Err(Status::unavailable("etcdserver: leader changed"));
        }
        if state.lacks_quorum && !request.serializable {
            return Err(no_leader());
        }
        let records = state.etcd.at(request.revision)?;
        let found: Vec<KeyValue> = match request.range_end.is_empty() {
            true => records.get(&request.key).cloned().into_iter().collect(),
            false => between(records, &request.key, &request.range_end).cloned().collect(),
        };
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let (header, more) = (state.etcd.header(), found.len() > limit);
        if more && !state.leads {
            let puts = std::mem::take(&mut state.puts_between_pages);
            state.etcd.put_all(puts);
        }
        if let Some((_, puts)) = state.puts_after_read.take_if(|(key, _)| *key == request.key) {
            state.etcd.put_all(puts);
        }
        Ok(Response::new(RangeResponse {
            header,
            more,
            count: i64::try_from(found.len()).unwrap_or(i64::MAX),
            kvs: found.into_iter().take(limit).collect(),
        }))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<wire::PutResponse>, Status> {
        let success = vec![wire::RequestOp { request: Some(Operation::RequestPut(request.into_inner())) }];
        let header =
            self.txn(Request::new(TxnRequest { success, ..Default::default() })).await?.into_inner().header;
        Ok(Response::new(wire::PutResponse { header, prev_kv: None }))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let request = request.into_inner();
        let mut state = self.state();
        if state.lacks_quorum {
            return Err(no_leader());
        }
        if state.etcd.is_frozen {
            return Err(Status::data_loss("etcdserver: corrupt cluster"));
        }
        if request.success.len() > OPERATIONS_MAX {
            return Err(Status::invalid_argument("etcdserver: too many operations in txn request"));
        }
        for compare in &request.compare {
            if !state.etcd.holds(compare)? {
                return Ok(Response::new(TxnResponse { header: state.etcd.header(), ..Default::default() }));
            }
        }
        let (mut puts, mut is_unfenced) = (Vec::new(), false);
        for operation in request.success {
            match operation.request {
                Some(Operation::RequestPut(put)) => puts.push(put),
                Some(Operation::RequestDeleteRange(delete)) if delete.range_end.is_empty() => {
                    is_unfenced |= delete.key == self.key("leader");
                    state.etcd.delete(&delete.key);
                }
                _ => return Err(Status::unimplemented("only single keys are written here")),
            }
        }
        state.etcd.put_all(puts);
        if is_unfenced {
            self.campaign(&mut state);
        }
        Ok(Response::new(TxnResponse { header: state.etcd.header(), succeeded: true, ..Default::default() }))
    }
}

#[tonic::async_trait]
impl Lease for Shared {
    /// The leader continues to lead for the time that its lease had left.
    async fn lease_revoke(
        &self,
        request: Request<wire::LeaseRevokeRequest>,
    ) -> Result<Response<wire::LeaseRevokeResponse>, Status> {
        let lease = request.into_inner().id;
        let mut state = self.state();
        if !state.etcd.revoke(lease) {
            return Err(Status::not_found("etcdserver: requested lease not found"));
        }
        if lease == LEADER_LEASE {
            state.stops = Some(Instant::now() + LEASE_LEFT);
        }
        Ok(Response::new(wire::LeaseRevokeResponse { header: state.etcd.header() }))
    }

    async fn lease_grant(
        &self,
        request: Request<wire::LeaseGrantRequest>,
    ) -> Result<Response<wire::LeaseGrantResponse>, Status> {
        let (id, ttl) = (rand::random_range(1_000..i64::MAX), request.into_inner().ttl);
        self.state().etcd.leases.insert(id, ttl);
        Ok(Response::new(wire::LeaseGrantResponse { id, ttl, ..Default::default() }))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<wire::LeaseTimeToLiveRequest>,
    ) -> Result<Response<wire::LeaseTimeToLiveResponse>, Status> {
        let id = request.into_inner().id;
        let ttl = self.state().etcd.leases.get(&id).copied().unwrap_or(-1);
        Ok(Response::new(wire::LeaseTimeToLiveResponse { id, ttl, granted_ttl: ttl, ..Default::default() }))
    }

    async fn lease_leases(
        &self,
        _: Request<wire::LeaseLeasesRequest>,
    ) -> Result<Response<wire::LeaseLeasesResponse>, Status> {
        let leases = self.state().etcd.leases.keys().map(|id| wire::LeaseStatus { id: *id }).collect();
        Ok(Response::new(wire::LeaseLeasesResponse { header: None, leases }))
    }
}

#[tonic::async_trait]
impl Maintenance for Shared {
    async fn alarm(
        &self,
        request: Request<wire::AlarmRequest>,
    ) -> Result<Response<wire::AlarmResponse>, Status> {
        self.state().etcd.is_frozen = request.into_inner().action() == AlarmAction::Activate;
        Ok(Response::new(wire::AlarmResponse::default()))
    }
}

fn no_leader() -> Status {
    Status::unavailable("etcdserver: no leader")
}
