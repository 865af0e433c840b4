//! Serves the keys of other programs from the etcd of a tikv/pd, while that still owns them during a switch.
//! This is for the calls of PD that reach those keys. etcd's own calls are forwarded unchanged.

use std::sync::Arc;

use futures::{StreamExt, stream};
use pd_client::old_group::{OldGroup, for_tikv_pd};
use pd_cluster::LeaderSession;
use pd_kv::keys;
use pd_kv::state::{Event, EventKind, KeyRange, KvError, Op, RangeResult, Revision, WatchBatch};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use proto::mvccpb::event::EventType;
use tonic::Status;
use tonic::codegen::BoxStream;

use crate::dispatch::access::check_read;
use crate::dispatch::call::Call;
use crate::dispatch::header;
use crate::dispatch::rpcs::RpcResult;
use crate::etcd::errors;
use crate::ranges::{RangeQuery, signed};
use crate::watches::{self, WatchMessage};

/// Most bytes of a response of the old etcd.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

pub struct OldEtcd<'a> {
    call: &'a Call,
    old: OldGroup,
}

impl<'a> OldEtcd<'a> {
    /// The old etcd, if it owns keys of this range.
    pub async fn owning(call: &'a Call, range: &KeyRange) -> Result<Option<Self>, Status> {
        if keys::is_own(range) {
            return Ok(None);
        }
        let old = call.pd().migration.old_etcd().await.map_err(errors::no_leader)?;
        Ok(old.map(|old| Self { call, old }))
    }

    pub async fn read(&self, wanted: RangeQuery) -> Result<RangeResult, Status> {
        check_read(self.call, &wanted.range)?;
        let (key, range_end) = to_wire(wanted.range);
        let (limit, revision) =
            (i64::try_from(wanted.limit).unwrap_or(0), wanted.revision.map_or(0, |it| signed(it.0)));
        let request = RangeRequest { key, range_end, limit, revision, ..Default::default() };
        let found = self.kv().range(for_tikv_pd(request)).await?.into_inner();
        let kvs = found.kvs.into_iter().map(Into::into).collect();
        Ok(RangeResult {
            revision: revision_in(found.header),
            kvs,
            count: found.count.unsigned_abs(),
            more: found.more,
        })
    }

    /// Executes puts and deletions at one revision. Returns that, and the previous values that they have
    /// asked for.
    pub async fn write(&self, ops: Vec<Op>) -> Result<(Revision, Vec<pd_kv::state::KeyValue>), Status> {
        let request = |op| match op {
            Op::Put { key, value, lease, prev_kv } => Some(Request::RequestPut(PutRequest {
                key,
                value,
                lease: lease.cast_signed(),
                prev_kv,
                ..Default::default()
            })),
            Op::Delete { range, prev_kv } => {
                let (key, range_end) = to_wire(range);
                Some(Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv }))
            }
            Op::Range { .. } | Op::Import(_) => None,
        };
        let success = ops.into_iter().map(|op| RequestOp { request: request(op) }).collect();
        let done =
            self.kv().txn(for_tikv_pd(TxnRequest { success, ..Default::default() })).await?.into_inner();
        let previous = done.responses.into_iter().flat_map(|op| match op.response {
            Some(Response::ResponsePut(put)) => Vec::from_iter(put.prev_kv),
            Some(Response::ResponseDeleteRange(delete)) => delete.prev_kvs,
            Some(_) | None => Vec::new(),
        });
        Ok((revision_in(done.header), previous.map(Into::into).collect()))
    }

    /// Like [`watches::open`]. The watch ends with the term, and when the keys move.
    pub async fn watch<A: WatchMessage>(
        &self,
        session: Arc<LeaderSession>,
        range: KeyRange,
        from: Option<Revision>,
        prev_kv: bool,
    ) -> RpcResult<BoxStream<A>> {
        let permit = watches::admit(self.call, &range)?;
        let ((key, range_end), start_revision) = (to_wire(range), from.map_or(0, |from| signed(from.0)));
        let create = WatchCreateRequest { key, range_end, start_revision, prev_kv, ..Default::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = for_tikv_pd(stream::iter([create]).chain(stream::pending()));
        let mut client = WatchClient::new(self.old.channel()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let responses = client.watch(requests).await?.into_inner();
        let (moved, over) = (self.call.pd().migration.keys_moved(), session.over());
        let ended = async move {
            over.run_until_cancelled(moved).await;
            drop(permit);
        };
        let messages = responses.take_until(ended).filter_map(move |response| {
            std::future::ready(response.and_then(|response| message(&session, response)).transpose())
        });
        Ok(tonic::Response::new(Box::pin(messages.chain(stream::iter([Err(header::not_leader())])))))
    }

    fn kv(&self) -> KvClient<tonic::transport::Channel> {
        KvClient::new(self.old.channel()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }
}

fn message<A: WatchMessage>(session: &LeaderSession, response: WatchResponse) -> Result<Option<A>, Status> {
    if response.compact_revision != 0 {
        let compacted = Revision(response.compact_revision.unsigned_abs());
        let error = KvError::Compacted { asked: Revision(0), compacted };
        return Ok(Some(A::compacted(session.cluster_id, &error, compacted)));
    }
    if response.canceled {
        return Err(Status::unknown(response.cancel_reason));
    }
    let event = |event: proto::mvccpb::Event| Event {
        kind: if event.r#type() == EventType::Delete { EventKind::Delete } else { EventKind::Put },
        kv: event.kv.unwrap_or_default().into(),
        prev_kv: event.prev_kv.map(Into::into),
    };
    let events: Vec<Event> = response.events.into_iter().map(event).collect();
    let revision = events.last().map(|last| last.kv.mod_revision);
    Ok(revision.and_then(|revision| A::events(session.cluster_id, WatchBatch { revision, events })))
}

/// A range in etcd's notation.
fn to_wire(range: KeyRange) -> (bytes::Bytes, bytes::Bytes) {
    let zero = || bytes::Bytes::from_static(&[0]);
    (if range.start.is_empty() { zero() } else { range.start }, range.end.unwrap_or_else(zero))
}

fn revision_in(header: Option<ResponseHeader>) -> Revision {
    Revision(header.map_or(0, |header| header.revision.unsigned_abs()))
}
