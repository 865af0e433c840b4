//! `MetaStorage`, through which stores and clients read, write and watch replicated keys. Only the leader answers, and
//! the cluster ID is not checked. PD's own records can be read and watched here, but not written. A wrong byte in them
//! could stop timestamps or make IDs repeat.

use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use pd_cluster::LeaderSession;
use pd_kv::etcd::{Operation, Put, Transaction, TransactionError};
use pd_kv::state::{Event, EventKind, KeyRange, KeyValue, KvError, OpResult, Revision, WatchBatch};
use pd_member::rpcs;
use proto::meta_storagepb::meta_storage_server::MetaStorage;
use proto::meta_storagepb::{self as wire};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::confirmed_sessions::ConfirmedSessions;
use super::header::CallRefusal;
use super::ranges::{self, CarriesKeys, RangeQuery, Ranges, ReadError};
use super::watches::{self, WatchAnswer};

pub struct MetaStorageService {
    pub sessions: ConfirmedSessions,
    pub ranges: Ranges,
}

rpcs! { impl MetaStorage for MetaStorageService;
    async fn get(&self, request: Request<wire::GetRequest>) -> Result<Response<wire::GetResponse>, Status> {
        self.sessions.answer(|session| get(session, &self.ranges, request.into_inner())).await
    }

    async fn put(&self, request: Request<wire::PutRequest>) -> Result<Response<wire::PutResponse>, Status> {
        self.sessions.answer(|session| put(session, request.into_inner())).await
    }

    async fn delete(
        &self,
        request: Request<wire::DeleteRequest>,
    ) -> Result<Response<wire::DeleteResponse>, Status> {
        self.sessions.answer(|session| delete(session, request.into_inner())).await
    }

    async fn watch(
        &self,
        request: Request<wire::WatchRequest>,
    ) -> Result<Response<BoxStream<wire::WatchResponse>>, Status> {
        let asked = request.into_inner();
        let (range, from) = (range(asked.key, asked.range_end)?, ranges::revision(asked.start_revision));
        self.sessions.open(|session| ready(watches::open(session, range, from, asked.prev_kv))).await
    }
}

async fn get(
    session: Arc<LeaderSession>,
    ranges: &Ranges,
    asked: wire::GetRequest,
) -> Result<Response<wire::GetResponse>, Status> {
    let wanted = RangeQuery {
        range: range(asked.key, asked.range_end)?,
        limit: ranges::limit(asked.limit),
        revision: ranges::revision(asked.revision),
        keys_only: false,
    };
    match session.during(ranges.read::<wire::GetResponse>(wanted)).await? {
        Ok(found) => {
            let head = wire::GetResponse {
                header: Some(header_at(&session, found.revision)),
                kvs: Vec::new(),
                count: signed(found.count),
                more: found.more,
            };
            found.answer(head)
        }
        Err(ReadError::Refused(status)) => Err(status),
        Err(ReadError::State(error @ KvError::Compacted { .. })) => {
            let header = Some(compacted(&session, &error));
            Ok(Response::new(wire::GetResponse { header, ..Default::default() }))
        }
        Err(ReadError::State(error)) => Err(Status::unknown(error.to_string())),
    }
}

async fn put(
    session: Arc<LeaderSession>,
    asked: wire::PutRequest,
) -> Result<Response<wire::PutResponse>, Status> {
    let put = Put {
        key: asked.key,
        value: Some(asked.value),
        lease: Some(asked.lease.cast_unsigned()),
        prev_kv: asked.prev_kv,
    };
    let (revision, result) = write(&session, Operation::Put(put)).await?;
    let previous = match result {
        Some(OpResult::Put { previous }) => previous,
        Some(OpResult::Delete { .. } | OpResult::Range(_)) | None => None,
    };
    let header = Some(header_at(&session, revision));
    Ok(Response::new(wire::PutResponse { header, prev_kv: previous.map(plain) }))
}

/// Deletes exactly one key. The end of a range is ignored.
async fn delete(
    session: Arc<LeaderSession>,
    asked: wire::DeleteRequest,
) -> Result<Response<wire::DeleteResponse>, Status> {
    if asked.key.is_empty() {
        return Err(Status::invalid_argument("key is not provided"));
    }
    let delete = Operation::Delete { range: KeyRange::single(asked.key), prev_kv: asked.prev_kv };
    let (revision, result) = write(&session, delete).await?;
    let previous = match result {
        Some(OpResult::Delete { previous, .. }) => previous,
        Some(OpResult::Put { .. } | OpResult::Range(_)) | None => Vec::new(),
    };
    Ok(Response::new(wire::DeleteResponse {
        header: Some(header_at(&session, revision)),
        // tikv/pd does not set it. Clients know that and count the returned keys.
        deleted: 0,
        prev_kvs: previous.into_iter().map(plain).collect(),
    }))
}

impl CarriesKeys for wire::GetResponse {
    fn carry(&mut self, kvs: Vec<KeyValue>) {
        self.kvs.extend(kvs.into_iter().map(plain));
    }
}

impl WatchAnswer for wire::WatchResponse {
    fn events(session: &LeaderSession, batch: WatchBatch) -> Option<Self> {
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
            header: Some(header_at(session, batch.revision)),
            compact_revision: 0,
            events: batch.events.into_iter().map(event).collect(),
        })
    }

    fn compacted(session: &LeaderSession, error: &KvError, start: Revision) -> Self {
        let header = Some(compacted(session, error));
        Self { header, compact_revision: signed(start.0), events: Vec::new() }
    }
}

/// Executes one operation and returns the revision after it.
async fn write(
    session: &LeaderSession,
    operation: Operation,
) -> Result<(Revision, Option<OpResult>), Status> {
    let text = |error: &TransactionError| error.to_string();
    match session.etcd.txn(Transaction::of(vec![operation])).await {
        Ok(mut done) => Ok((done.revision, done.take_last())),
        Err(TransactionError::State(error)) => match CallRefusal::from(error) {
            CallRefusal::Status(status) => Err(status),
            CallRefusal::Header(_, text) => Err(Status::unknown(text)),
        },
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

fn header_at(session: &LeaderSession, revision: Revision) -> wire::ResponseHeader {
    wire::ResponseHeader { cluster_id: session.cluster_id, error: None, revision: signed(revision.0) }
}

/// The header for a revision whose history was compacted. Clients then start again from the current state.
fn compacted(session: &LeaderSession, error: &KvError) -> wire::ResponseHeader {
    let kind = wire::ErrorType::DataCompacted.into();
    let error = Some(wire::Error { r#type: kind, message: error.to_string() });
    wire::ResponseHeader { error, ..header_at(session, Revision(0)) }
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

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
