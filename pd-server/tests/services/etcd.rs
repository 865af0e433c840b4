//! Tests clients that use PD as an etcd server. `tests/tests/interfaces/etcd_compare.rs` compares it with a
//! real one.

use std::time::Duration;

use pd_kv::keys::{CLUSTER_ID, Keys, encode_be};
use pd_kv::state::TXN_OPERATIONS_MAX;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseTimeToLiveRequest, RangeRequest,
    RangeResponse, RequestOp, StatusRequest, TxnRequest, WatchCancelRequest, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use proto::meta_storagepb::PutRequest;
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::pdpb;
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};
use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::server::{Server, TIMEOUT};

/// Keys and values as `key=value`, in order.
fn shown(response: &RangeResponse) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let pairs = response.kvs.iter().map(|kv| format!("{}={}", text(&kv.key), text(&kv.value)));
    pairs.collect::<Vec<_>>().join(" ")
}

async fn range(kv: &mut KvClient<Channel>, asked: RangeRequest) -> Result<RangeResponse, Status> {
    kv.range(asked).await.map(tonic::Response::into_inner)
}

#[tokio::test]
async fn ranges_have_all_options_of_etcd() {
    let server = Server::start();
    server.connect().await;
    let url = server.url();
    let mut meta = MetaStorageClient::connect(url.clone()).await.unwrap();
    let mut revisions = Vec::new();
    for (key, value) in [("/t/a", "3"), ("/t/b", "1"), ("/t/c", "2"), ("/t/a", "4")] {
        let put = PutRequest { key: key.into(), value: value.into(), ..Default::default() };
        revisions.push(meta.put(put).await.unwrap().into_inner().header.unwrap().revision);
    }
    let mut kv = KvClient::connect(url).await.unwrap();
    let all = || RangeRequest { key: "/t/".into(), range_end: "/t0".into(), ..Default::default() };
    let cases = [
        (all(), "/t/a=4 /t/b=1 /t/c=2", 3, false),
        (RangeRequest { limit: 2, ..all() }, "/t/a=4 /t/b=1", 3, true),
        (RangeRequest { revision: revisions[2], ..all() }, "/t/a=3 /t/b=1 /t/c=2", 3, false),
        (RangeRequest { keys_only: true, serializable: true, ..all() }, "/t/a= /t/b= /t/c=", 3, false),
        (RangeRequest { count_only: true, ..all() }, "", 3, false),
        (RangeRequest { min_mod_revision: revisions[2], ..all() }, "/t/a=4 /t/c=2", 3, false),
        (RangeRequest { max_create_revision: revisions[1], limit: 1, ..all() }, "/t/a=4", 3, true),
        (RangeRequest { key: "/t/c".into(), ..Default::default() }, "/t/c=2", 1, false),
        (RangeRequest { key: "/t/none".into(), ..Default::default() }, "", 0, false),
        (RangeRequest { key: "/t/c".into(), range_end: "/t/a".into(), ..Default::default() }, "", 0, false),
        (
            RangeRequest {
                sort_target: SortTarget::Value.into(),
                sort_order: SortOrder::Descend.into(),
                limit: 2,
                ..all()
            },
            "/t/a=4 /t/c=2",
            3,
            true,
        ),
    ];
    for (asked, keys, count, more) in cases {
        let response = range(&mut kv, asked.clone()).await.unwrap();
        assert_eq!(
            (shown(&response).as_str(), response.count, response.more),
            (keys, count, more),
            "{asked:?}"
        );
        assert!(response.header.unwrap().revision >= revisions[3]);
    }
    let first = range(&mut kv, all()).await.unwrap().kvs.remove(0);
    assert_eq!((first.create_revision, first.mod_revision, first.version), (revisions[0], revisions[3], 2));

    let refusals = [
        (RangeRequest::default(), Code::InvalidArgument, "etcdserver: key is not provided"),
        (RangeRequest { sort_order: 7, ..all() }, Code::InvalidArgument, "etcdserver: invalid sort option"),
        (
            RangeRequest { revision: i64::MAX, ..all() },
            Code::OutOfRange,
            "etcdserver: mvcc: required revision is a future revision",
        ),
    ];
    for (asked, code, text) in refusals {
        let refused = range(&mut kv, asked).await.unwrap_err();
        assert_eq!((refused.code(), refused.message()), (code, text));
    }
}

#[tokio::test]
async fn any_member_responds_as_an_etcd() {
    let servers = Server::group(3);
    let mut ids = Vec::new();
    for server in &servers {
        server.connect().await;
        let url = server.url();
        let mut maintenance = MaintenanceClient::connect(url.clone()).await.unwrap();
        let status = maintenance.status(StatusRequest {}).await.unwrap().into_inner();
        let header = status.header.unwrap();
        assert!(status.leader != 0 && status.db_size > 0 && status.errors.is_empty(), "{status:?}");
        assert!(status.raft_applied_index > 0 && header.revision > 0 && header.raft_term > 0);
        ids.push(header.member_id);

        // TiKV's log backup reads at the revision that this member has returned.
        let mut kv = KvClient::connect(url).await.unwrap();
        let key = "/pd/cluster_id".into();
        let asked = RangeRequest { key, revision: header.revision, ..Default::default() };
        // A follower forwards the read while it lags, or has not heard from its leader lately.
        let responds_itself = async {
            loop {
                let response = range(&mut kv, asked.clone()).await.unwrap();
                assert_eq!(response.count, 1);
                if response.header.unwrap().member_id == header.member_id {
                    break;
                }
            }
        };
        timeout(TIMEOUT, responds_itself).await.expect("the member responds itself");
    }
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 3, "each tells of itself");
}

pub fn put(key: &str, value: impl Into<bytes::Bytes>) -> proto::etcdserverpb::PutRequest {
    proto::etcdserverpb::PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() }
}

#[tokio::test]
async fn a_lease_ends_with_its_keys_and_pds_own_keys_are_rejected() {
    let server = Server::start();
    let cluster_id = server.connect().await.cluster_id;
    let channel = server.channel().await;
    let (mut kv, mut leases) = (KvClient::new(channel.clone()), LeaseClient::new(channel.clone()));
    let granted = leases.lease_grant(LeaseGrantRequest { ttl: 1, id: 0 }).await.unwrap().into_inner();
    assert!(granted.id > 0 && granted.ttl == 2, "{granted:?}");
    let id = granted.id;
    let mut watch =
        watch(channel.clone(), WatchCreateRequest { key: "/l".into(), ..Default::default() }).await;
    kv.put(proto::etcdserverpb::PutRequest { lease: id, ..put("/l", "1") }).await.unwrap();
    // MetaStorage knows the same leases.
    let leased = PutRequest { key: "/m".into(), lease: id, ..Default::default() };
    let mut meta = MetaStorageClient::new(channel);
    meta.put(leased.clone()).await.unwrap();
    let asked = LeaseTimeToLiveRequest { id, keys: true };
    let time = leases.lease_time_to_live(asked).await.unwrap().into_inner();
    assert_eq!((time.granted_ttl, time.keys), (2, vec!["/l".into(), "/m".into()]));
    for deletes in [false, true] {
        let event = next(&mut watch).await.events.remove(0);
        assert_eq!(event.r#type == 1, deletes, "{event:?}");
    }
    let refused = meta.put(leased).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::NotFound, "requested lease not found"));
    assert_eq!(leases.lease_time_to_live(asked).await.unwrap().into_inner().ttl, -1);

    let own = format!("/pd/{cluster_id}/config");
    let refused = kv.put(put(&own, "1")).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert!(refused.message().contains(&own), "{refused:?}");
    let all = DeleteRangeRequest { key: b"\0"[..].into(), range_end: b"\0"[..].into(), prev_kv: false };
    assert_eq!(kv.delete_range(all).await.unwrap_err().code(), Code::PermissionDenied);
}

/// The leader resolves a transaction that contains another one. Its condition and its read must see the same
/// state.
#[tokio::test]
async fn a_transaction_sees_one_safe_point_while_pd_moves_it() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let mut kv = KvClient::new(server.channel().await);
    let moving = tokio::spawn(async move {
        for safe_point in 1..=300 {
            let request = pdpb::UpdateGcSafePointRequest { header: pd.header(), safe_point };
            pd.client.update_gc_safe_point(request).await.unwrap();
        }
    });
    let read = RangeRequest { key: "/tidb/store/gcworker/saved_safe_point".into(), ..Default::default() };
    let version = |found: &RangeResponse| found.kvs.first().map_or(0, |kv| kv.version);
    let operation = |request: Request| RequestOp { request: Some(request) };
    while !moving.is_finished() {
        let seen = version(&range(&mut kv, read.clone()).await.unwrap());
        let compare = Compare {
            key: read.key.clone(),
            result: CompareResult::Equal.into(),
            target: CompareTarget::Version.into(),
            target_union: Some(TargetUnion::Version(seen)),
            ..Default::default()
        };
        let write = operation(Request::RequestPut(put("/inner", "v")));
        let inner = TxnRequest { success: vec![write], ..Default::default() };
        let success =
            vec![operation(Request::RequestTxn(inner)), operation(Request::RequestRange(read.clone()))];
        let txn = TxnRequest { compare: vec![compare], success, ..Default::default() };
        let mut response = kv.txn(txn).await.unwrap().into_inner();
        if response.succeeded {
            let last = response.responses.pop().and_then(|last| last.response);
            let Some(Response::ResponseRange(found)) = last else { panic!("the response has no range") };
            assert_eq!(version(&found), seen, "the safe point moved within the transaction");
        }
    }
    moving.await.unwrap();
}

pub async fn watch(channel: Channel, asked: WatchCreateRequest) -> Streaming<WatchResponse> {
    watch_stream(channel, asked).await.1
}

/// Opens a stream with one watch.
pub async fn watch_stream(
    channel: Channel,
    asked: WatchCreateRequest,
) -> (mpsc::UnboundedSender<RequestUnion>, Streaming<WatchResponse>) {
    let (sender, requests) = mpsc::unbounded_channel();
    sender.send(RequestUnion::CreateRequest(asked)).unwrap();
    let requests = UnboundedReceiverStream::new(requests);
    let requests = requests.map(|request| WatchRequest { request_union: Some(request) });
    let mut responses = WatchClient::new(channel).watch(requests).await.unwrap().into_inner();
    assert!(next(&mut responses).await.created);
    (sender, responses)
}

/// Returns the ID of a new lease. `ttl` is in seconds.
pub async fn grant(channel: &Channel, ttl: i64) -> i64 {
    let granted = LeaseClient::new(channel.clone()).lease_grant(LeaseGrantRequest { ttl, id: 0 }).await;
    granted.unwrap().into_inner().id
}

/// Writes empty keys that are attached to a lease.
pub async fn attach(channel: &Channel, lease: i64, keys: impl Iterator<Item = String>) -> Result<(), Status> {
    let leased =
        |key: String| Request::RequestPut(proto::etcdserverpb::PutRequest { lease, ..put(&key, "") });
    let puts: Vec<_> = keys.map(|key| RequestOp { request: Some(leased(key)) }).collect();
    for success in puts.chunks(TXN_OPERATIONS_MAX) {
        KvClient::new(channel.clone())
            .txn(TxnRequest { success: success.to_vec(), ..Default::default() })
            .await?;
    }
    Ok(())
}

pub async fn next(responses: &mut Streaming<WatchResponse>) -> WatchResponse {
    timeout(TIMEOUT, responses.next()).await.unwrap().unwrap().unwrap()
}

#[tokio::test]
async fn a_watch_continues_after_the_last_request_of_its_client() {
    let server = Server::start();
    let channel = server.channel().await;
    let (requests, mut responses) =
        watch_stream(channel.clone(), WatchCreateRequest { key: "k".into(), ..Default::default() }).await;
    drop(requests);
    for value in ["1", "2"] {
        KvClient::new(channel.clone()).put(put("k", value)).await.unwrap();
        assert_eq!(next(&mut responses).await.events.len(), 1);
    }
}

#[tokio::test]
async fn a_large_revision_comes_in_fragments_if_the_client_asks_for_them() {
    let server = Server::start();
    let channel = server.channel().await;
    let mut kv = KvClient::new(channel.clone());
    let value = vec![b'v'; 1_000_000];
    kv.put(put("/f/1", value.clone())).await.unwrap();
    kv.put(put("/f/2", value)).await.unwrap();
    let both = DeleteRangeRequest { key: "/f/".into(), range_end: "/f0".into(), prev_kv: false };
    let start_revision = kv.delete_range(both).await.unwrap().into_inner().header.unwrap().revision;
    let asked = |fragment| WatchCreateRequest {
        key: "/f/".into(),
        range_end: "/f0".into(),
        start_revision,
        prev_kv: true,
        fragment,
        ..Default::default()
    };
    let parts = |response: &WatchResponse| (response.events.len(), response.fragment);
    let mut whole = watch(channel.clone(), asked(false)).await;
    assert_eq!(parts(&next(&mut whole).await), (2, false));
    let mut fragments = watch(channel, asked(true)).await;
    assert_eq!(parts(&next(&mut fragments).await), (1, true));
    assert_eq!(parts(&next(&mut fragments).await), (1, false));
}

#[tokio::test]
async fn a_watch_that_a_compaction_ends_keeps_its_id_until_the_client_cancels_it() {
    let server = Server::start();
    let channel = server.channel().await;
    let mut kv = KvClient::new(channel.clone());
    let revision = kv.put(put("/i", "1")).await.unwrap().into_inner().header.unwrap().revision;
    kv.compact(CompactionRequest { revision, physical: false }).await.unwrap();
    let create = |watch_id, start_revision| {
        let key = "/i".into();
        RequestUnion::CreateRequest(WatchCreateRequest {
            key,
            watch_id,
            start_revision,
            ..Default::default()
        })
    };
    let cancel = RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 1 });
    let requests = [create(1, 1), create(1, 0), create(0, 0), create(0, 0), cancel, create(1, 0)];
    let requests = requests.map(|request| WatchRequest { request_union: Some(request) });
    let requests = tokio_stream::iter(requests).chain(tokio_stream::pending());
    let mut responses = WatchClient::new(channel).watch(requests).await.unwrap().into_inner();
    for (watch_id, created, canceled, event) in [
        (1, true, false, "created"),
        (1, false, true, "ended by the compaction"),
        (-1, true, true, "refused, because the ID is in use"),
        (0, true, false, "the first free ID"),
        (2, true, false, "the next free ID"),
        (1, false, true, "cancelled"),
        (1, true, false, "created again"),
    ] {
        let response = next(&mut responses).await;
        assert_eq!(
            (response.watch_id, response.created, response.canceled),
            (watch_id, created, canceled),
            "{event}"
        );
    }
}

#[tokio::test]
async fn locks_and_elections_have_one_owner() {
    let server = Server::start();
    let channel = server.channel().await;
    let mut lease = LeaseClient::new(channel.clone());
    let ids = [7, 8];
    for id in ids {
        lease.lease_grant(LeaseGrantRequest { ttl: 600, id }).await.unwrap();
    }
    let mut locks = LockClient::new(channel.clone());
    let lock = |lease| LockRequest { name: "/lock".into(), lease };
    let key = locks.lock(lock(ids[0])).await.unwrap().into_inner().key;
    assert_eq!(locks.lock(lock(ids[0])).await.unwrap().into_inner().key, key, "it has it already");
    let mut other = locks.clone();
    let mut waiting = tokio::spawn(async move { other.lock(lock(ids[1])).await });
    assert!(timeout(Duration::from_millis(300), &mut waiting).await.is_err(), "two clients have the lock");
    locks.unlock(UnlockRequest { key: key.clone() }).await.unwrap();
    let second = timeout(TIMEOUT, waiting).await.unwrap().unwrap().unwrap().into_inner().key;
    assert_ne!(second, key);

    let mut election = ElectionClient::new(channel);
    let name = || bytes::Bytes::from("/election");
    let none = election.leader(LeaderRequest { name: name() }).await.unwrap_err();
    assert_eq!(none.message(), "election: no leader");
    let campaign =
        move |lease, value: &str| CampaignRequest { name: name(), lease, value: value.to_owned().into() };
    let won = election.campaign(campaign(ids[0], "a")).await.unwrap().into_inner().leader.unwrap();
    let mut seen = election.observe(LeaderRequest { name: name() }).await.unwrap().into_inner();
    let mut other = election.clone();
    let waiting = tokio::spawn(async move { other.campaign(campaign(ids[1], "b")).await });
    let proclaimed = ProclaimRequest { leader: Some(won.clone()), value: "a2".into() };
    election.proclaim(proclaimed.clone()).await.unwrap();
    election.resign(ResignRequest { leader: Some(won) }).await.unwrap();
    assert!(timeout(TIMEOUT, waiting).await.unwrap().unwrap().is_ok());
    let refused = election.proclaim(proclaimed).await.unwrap_err();
    assert_eq!(refused.message(), "election: not leader");
    for value in ["a", "a2", "b"] {
        let leader = timeout(TIMEOUT, seen.next()).await.unwrap().unwrap().unwrap();
        assert_eq!(leader.kv.unwrap().value, value);
    }
}

/// If the revision rose in a later log entry, a failover in between would leave it below those of the lost
/// group.
#[tokio::test]
async fn pd_recover_gets_its_cluster_id_at_a_revision_that_is_raised_already() {
    let server = Server::start();
    let mut kv = KvClient::new(server.channel().await);
    let keys = Keys::new(7);
    let is_new = Compare {
        key: keys.cluster(),
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        target_union: Some(TargetUnion::CreateRevision(0)),
        ..Default::default()
    };
    let records = [
        (CLUSTER_ID.into(), encode_be(7)),
        (keys.alloc_id(), encode_be(5_000)),
        (keys.cluster(), vec![8, 7].into()),
        (keys.bootstrap_time(), encode_be(1)),
    ];
    let success = records.map(|(key, value)| {
        let put = proto::etcdserverpb::PutRequest { key, value, ..Default::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    });
    let txn = TxnRequest { compare: vec![is_new], success: success.into(), ..Default::default() };
    let done = kv.txn(txn).await.unwrap().into_inner();
    let revision = done.header.unwrap().revision;
    assert!(done.succeeded && revision > 1_000_000_000, "the cluster ID changed at revision {revision}");

    // Without this record, the group would stop a returning old one before any store has reported.
    let read = proto::etcdserverpb::RangeRequest {
        key: keys.provisional(),
        serializable: true,
        ..Default::default()
    };
    assert_eq!(kv.range(read).await.unwrap().into_inner().count, 1);
}
