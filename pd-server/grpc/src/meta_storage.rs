//! `MetaStorage`, through which stores and clients read, write and watch replicated keys. The cluster ID is
//! not checked. PD's own records can be read and watched here but not written, because a wrong byte in them
//! could stop timestamps or make IDs repeat.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use pd_cluster::LeaderSession;
use pd_front::Policy;
use pd_kv::etcd::{Operation, Put, Transaction, TransactionError};
use pd_kv::keys::{self, RESOURCE_GROUPS};
use pd_kv::state::{
    Event, EventKind, KeyRange, KeyValue, KvError, Op, OpResult, RangeResult, Revision, WatchBatch,
};
use pd_member::leadership::NotLeader;
use proto::meta_storagepb as wire;
use proto::methods::metastorage as method;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use crate::dispatch::call::Call;
use crate::dispatch::header::PdError;
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{KeyChanges, NamedLeader, Never, Normal, Operate, Read};
use crate::old_etcd::OldEtcd;
use crate::ranges::{self, CarriesKeys, RangeQuery, ReadError, signed};
use crate::watches::{self, WatchMessage};

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.unary(method::Get, Policy::new(Read, NamedLeader, Never, Normal).of_meta_storage(), get);
    rpcs.unary(method::Put, Policy::new(Operate, NamedLeader, KeyChanges, Normal).of_meta_storage(), put);
    rpcs.unary(method::Delete, Policy::new(Operate, NamedLeader, KeyChanges, Normal).of_meta_storage(), delete);
    rpcs.server_stream(method::Watch, Policy::new(Read, NamedLeader, Never, Normal).of_meta_storage(), watch);
}

async fn watch(
    call: Call,
    request: Request<wire::WatchRequest>,
) -> RpcResult<BoxStream<wire::WatchResponse>> {
    let asked = request.into_inner();
    let (range, from) = (range(asked.key, asked.range_end)?, ranges::revision(asked.start_revision));
    let session = call.leader().open_stream().await?;
    if let Some(old) = OldEtcd::owning(&call, &range).await? {
        return old.watch(session, range, from, asked.prev_kv).await;
    }
    let is_of_groups = range.start.starts_with(RESOURCE_GROUPS.as_bytes()) && keys::is_own(&range);
    match from.filter(|from| is_of_groups && *from < session.kv().compacted()) {
        Some(from) => resume(call, range, from, asked.prev_kv).await,
        None => watches::open(call, range, from, asked.prev_kv),
    }
}

/// Reports a compaction, and then continues with all changes that are still known. TiKV reads the resource
/// groups again after that error, but TiDB ignores it, and would ask for the same revision for ever.
async fn resume(
    call: Call,
    range: KeyRange,
    asked: Revision,
    prev_kv: bool,
) -> RpcResult<BoxStream<wire::WatchResponse>> {
    let (cluster_id, compacted) = (call.pd().cluster_id(), call.pd().kv.compacted());
    let later = watches::open(call.clone(), range.clone(), Some(compacted), prev_kv)?;
    let read = ranges::bulk_read(&call, move |kv| kv.range(&range, 0, Some(compacted))).await;
    let mut missed = read.map_err(PdError::from)?.kvs;
    missed.retain(|kv| (asked..compacted).contains(&kv.mod_revision));
    missed.sort_by_key(|kv| kv.mod_revision);

    let notice =
        wire::WatchResponse::compacted(cluster_id, &KvError::Compacted { asked, compacted }, compacted);
    let missed = missed.into_iter().filter_map(move |kv| {
        let (revision, events) = (kv.mod_revision, vec![Event { kind: EventKind::Put, kv, prev_kv: None }]);
        wire::WatchResponse::events(cluster_id, WatchBatch { revision, events })
    });
    Ok(later.map(|later| stream::iter([notice].into_iter().chain(missed).map(Ok)).chain(later).boxed()))
}

async fn get(call: Call, request: Request<wire::GetRequest>) -> RpcResult<wire::GetResponse> {
    let (call, asked) = (&call, request.into_inner());
    let work = |session: Arc<LeaderSession>| async move {
        let wanted = RangeQuery {
            range: range(asked.key, asked.range_end)?,
            limit: ranges::limit(asked.limit),
            revision: ranges::revision(asked.revision),
            keys_only: false,
        };
        if let Some(old) = OldEtcd::owning(call, &wanted.range).await? {
            let RangeResult { revision, kvs, count, more } = old.read(wanted).await?;
            let (header, kvs) =
                (Some(header_at(session.cluster_id, revision)), kvs.into_iter().map(plain).collect());
            return Ok(Response::new(wire::GetResponse { header, kvs, count: signed(count), more }));
        }
        session.kv().catch_up().await.map_err(|_| NotLeader)?;
        match session.during(ranges::read::<wire::GetResponse>(call, wanted)).await? {
            Ok(found) => {
                let head = wire::GetResponse {
                    header: Some(header_at(session.cluster_id, found.revision)),
                    kvs: Vec::new(),
                    count: signed(found.count),
                    more: found.more,
                };
                found.into_response(head)
            }
            Err(ReadError::Rejected(status)) => Err(status),
            Err(ReadError::State(error @ KvError::Compacted { .. })) => {
                let header = Some(compacted(session.cluster_id, &error));
                Ok(Response::new(wire::GetResponse { header, ..Default::default() }))
            }
            Err(ReadError::State(error)) => Err(Status::unknown(error.to_string())),
        }
    };
    call.leader().respond(work).await
}

async fn put(call: Call, request: Request<wire::PutRequest>) -> RpcResult<wire::PutResponse> {
    let (call, wire::PutRequest { key, value, lease, prev_kv, .. }) = (&call, request.into_inner());
    let work = |session: Arc<LeaderSession>| async move {
        let lease = lease.cast_unsigned();
        let (revision, mut previous) = match OldEtcd::owning(call, &KeyRange::single(key.clone())).await? {
            Some(old) => old.write(vec![Op::Put { key, value, lease, prev_kv }]).await?,
            None => {
                write(&session, Operation::Put(Put { key, value: Some(value), lease: Some(lease), prev_kv }))
                    .await?
            }
        };
        let header = Some(header_at(session.cluster_id, revision));
        Ok(Response::new(wire::PutResponse { header, prev_kv: previous.pop().map(plain) }))
    };
    call.leader().respond(work).await
}

/// Deletes exactly one key. The end of a range is ignored.
async fn delete(call: Call, request: Request<wire::DeleteRequest>) -> RpcResult<wire::DeleteResponse> {
    let (call, wire::DeleteRequest { key, prev_kv, .. }) = (&call, request.into_inner());
    let work = |session: Arc<LeaderSession>| async move {
        if key.is_empty() {
            return Err(Status::invalid_argument("key is not provided"));
        }
        let range = KeyRange::single(key);
        let (revision, previous) = match OldEtcd::owning(call, &range).await? {
            Some(old) => old.write(vec![Op::Delete { range, prev_kv }]).await?,
            None => write(&session, Operation::Delete { range, prev_kv }).await?,
        };
        Ok(Response::new(wire::DeleteResponse {
            header: Some(header_at(session.cluster_id, revision)),
            // tikv/pd does not set it. Clients know that and count the returned keys.
            deleted: 0,
            prev_kvs: previous.into_iter().map(plain).collect(),
        }))
    };
    call.leader().respond(work).await
}

impl CarriesKeys for wire::GetResponse {
    fn carry(&mut self, kvs: Vec<KeyValue>) {
        self.kvs.extend(kvs.into_iter().map(plain));
    }
}

impl WatchMessage for wire::WatchResponse {
    fn events(cluster_id: u64, batch: WatchBatch) -> Option<Self> {
        let event = |event: Event| wire::Event {
            r#type: match event.kind {
                EventKind::Put => wire::event::EventType::Put,
                EventKind::Delete => wire::event::EventType::Delete,
            }
            .into(),
            kv: Some(full(event.kv)),
            prev_kv: event.prev_kv.map(plain),
        };
        Some(Self {
            header: Some(header_at(cluster_id, batch.revision)),
            compact_revision: 0,
            events: batch.events.into_iter().map(event).collect(),
        })
    }

    fn compacted(cluster_id: u64, error: &KvError, start: Revision) -> Self {
        let header = Some(compacted(cluster_id, error));
        Self { header, compact_revision: signed(start.0), events: Vec::new() }
    }
}

/// Executes one operation and returns the revision after it, and the previous values that it has asked for.
async fn write(session: &LeaderSession, operation: Operation) -> Result<(Revision, Vec<KeyValue>), Status> {
    let text = |error: &TransactionError| error.to_string();
    match session.etcd.txn(Transaction::of(vec![operation])).await {
        Ok(mut done) => Ok(match done.take_last() {
            Some(OpResult::Put { previous }) => (done.revision, Vec::from_iter(previous)),
            Some(OpResult::Delete { previous, .. }) => (done.revision, previous),
            Some(OpResult::Range(_)) | None => (done.revision, Vec::new()),
        }),
        Err(TransactionError::State(error)) => Err(PdError::from(error).into()),
        Err(error @ TransactionError::OwnRecord(_)) => Err(Status::permission_denied(text(&error))),
        Err(error @ TransactionError::LeaseNotFound) => Err(Status::not_found(text(&error))),
        Err(error @ TransactionError::LeaseIsFull) => Err(Status::resource_exhausted(text(&error))),
        Err(error) => Err(Status::invalid_argument(text(&error))),
    }
}

fn range(key: Bytes, end: Bytes) -> Result<KeyRange, Status> {
    if key.is_empty() && end.is_empty() {
        return Err(Status::invalid_argument("key is not provided"));
    }
    Ok(KeyRange::from_etcd(key, end))
}

fn header_at(cluster_id: u64, revision: Revision) -> wire::ResponseHeader {
    wire::ResponseHeader { cluster_id, error: None, revision: signed(revision.0) }
}

/// The header for a revision whose history was compacted. Clients then start again from the current state.
fn compacted(cluster_id: u64, error: &KvError) -> wire::ResponseHeader {
    let kind = wire::ErrorType::DataCompacted.into();
    let error = Some(wire::Error { r#type: kind, message: error.to_string() });
    wire::ResponseHeader { error, ..header_at(cluster_id, Revision(0)) }
}

/// Reads return only keys and values.
fn plain(kv: KeyValue) -> wire::KeyValue {
    wire::KeyValue { key: kv.key, value: kv.value, ..Default::default() }
}

fn full(kv: KeyValue) -> wire::KeyValue {
    wire::KeyValue {
        create_revision: signed(kv.create_revision.0),
        mod_revision: signed(kv.mod_revision.0),
        version: signed(kv.version),
        lease: signed(kv.lease),
        key: kv.key,
        value: kv.value,
    }
}
