//! Tests which services hold back garbage collection, and how far it can go.

use bytes::Bytes;
use proto::etcdserverpb::kv_client::KvClient;
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::meta_storagepb::{GetRequest, PutRequest};
use proto::pdpb;
use serde_json::json;
use tonic::{Code, Status};

use crate::boot::bootstrap;
use crate::etcd::put;
use crate::heartbeats::{Heartbeats, region};
use crate::server::{Deadline, PdConnection, Server};
use crate::skewed_group::SkewedGroup;
use crate::timestamps::now;

/// How far a slow clock is behind. It is longer than [`TTL_S`].
const SKEW_MS: i64 = 3_600_000;
const TTL_S: i64 = 1_200;
/// Differences of timestamps.
const SECOND: u64 = 1_000 << 18;
const HOUR: u64 = 3_600 * SECOND;
const TXN_SAFE_POINT: &str = "/tidb/store/gcworker/saved_safe_point";
const MIN_START_TS: &str = "/tidb/server/minstartts/";

/// Sends the request of a service. Returns the service with the smallest safe point, and that safe point.
async fn ask(
    pd: &mut PdConnection,
    service_id: &str,
    ttl: i64,
    safe_point: u64,
) -> Result<(String, u64), Status> {
    let service_id = service_id.as_bytes().to_vec().into();
    let request = pdpb::UpdateServiceGcSafePointRequest { header: pd.header(), service_id, ttl, safe_point };
    let response = pd.client.update_service_gc_safe_point(request).await?.into_inner();
    assert_eq!(response.header.unwrap().error, None);
    assert!(response.ttl >= 0, "{} s", response.ttl);
    Ok((String::from_utf8(response.service_id.to_vec()).unwrap(), response.min_safe_point))
}

async fn collect(pd: &mut PdConnection, safe_point: u64) -> Result<u64, Status> {
    let request = pdpb::UpdateGcSafePointRequest { header: pd.header(), safe_point };
    Ok(pd.client.update_gc_safe_point(request).await?.into_inner().new_safe_point)
}

#[tokio::test]
async fn services_hold_garbage_collection_back_until_they_expire() {
    let mut server = Server::start();
    let mut pd = server.bootstrap().await;
    let is = |service: &str, safe_point| (service.to_owned(), safe_point);
    assert_eq!(ask(&mut pd, "br", 3_600, 10).await.unwrap(), is("gc_worker", 0));
    assert_eq!(ask(&mut pd, "short", 1, 20).await.unwrap(), is("gc_worker", 0));
    assert_eq!(ask(&mut pd, "gc_worker", i64::MAX, 300).await.unwrap(), is("br", 10));
    assert_eq!(ask(&mut pd, "late", 3_600, 9).await.unwrap(), is("gc_worker", 10), "not kept");
    assert_eq!(ask(&mut pd, "gc_worker", i64::MAX, 5).await.unwrap(), is("gc_worker", 10), "never back");
    let refused = ask(&mut pd, "gc_worker", 60, 400).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::Unknown, "TTL of gc_worker's service safe point must be infinity")
    );

    // After a restart the next leader knows all safe points.
    server.restart();
    let mut pd = server.connect().await;
    assert_eq!(ask(&mut pd, "", 0, 0).await.unwrap(), is("gc_worker", 10));
    assert_eq!(ask(&mut pd, "gc_worker", i64::MAX, 300).await.unwrap(), is("br", 10));
    ask(&mut pd, "br", 0, 0).await.unwrap();
    let deadline = Deadline::start();
    while ask(&mut pd, "gc_worker", i64::MAX, 300).await.unwrap() != is("gc_worker", 300) {
        deadline.pause("a service of one second does not expire").await;
    }
}

#[tokio::test]
async fn the_health_status_names_what_holds_garbage_collection_back() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let reports = async |text: &str| {
        let deadline = Deadline::start();
        while !server.http("GET", "/pd/api/v2/health").await.1.contains(text) {
            deadline.pause(&format!("the health status does not say {text:?}")).await;
        }
    };
    ask(&mut pd, "br", 3_600, 10).await.unwrap();
    reports("service br is blocking garbage collection").await;
    let mut meta = MetaStorageClient::connect(server.url()).await.unwrap();
    meta.put(PutRequest { key: TXN_SAFE_POINT.into(), value: "junk".into(), ..Default::default() })
        .await
        .unwrap();
    reports(&format!("a record is broken: {TXN_SAFE_POINT}")).await;
}

/// A TiDB from v9 on moves the transaction safe point first. Barriers of any kind hold it back.
#[tokio::test]
async fn a_barrier_is_reported_with_its_scope_and_deleted_only_there() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    server.post("config", json!({"keyspace.wait-region-split": false})).await;
    let keyspace = json!({"name": "tenant", "config": {"gc_management_type": "keyspace_level"}});
    assert_eq!(server.http_json("POST", "/pd/api/v2/keyspaces", &keyspace).await.0, 200);
    let (header, barrier_id) = (pd.header(), "cdc".to_owned());
    let all = pdpb::SetGlobalGcBarrierRequest { header, barrier_id, barrier_ts: 20, ttl_seconds: 3_600 };
    pd.client.set_global_gc_barrier(all).await.unwrap();
    let own = pdpb::SetGcBarrierRequest {
        header: pd.header(),
        keyspace_scope: Some(pdpb::KeyspaceScope {
            keyspace: Some(pdpb::keyspace_scope::Keyspace::KeyspaceId(1)),
        }),
        barrier_id: "cdc".into(),
        barrier_ts: 30,
        ttl_seconds: 3_600,
    };
    pd.client.set_gc_barrier(own).await.unwrap();
    let reports = async |scope: &str, command: &str| {
        let has_both =
            |health: &serde_json::Value| [scope, command].iter().all(|it| health.to_string().contains(it));
        server.wait_for("/pd/api/v2/health", has_both).await;
    };
    let delete = async |path: &str| server.http("DELETE", &format!("/pd/api/{path}")).await;

    reports("in all keyspaces with a global barrier", "service-gc-safepoint delete cdc\"").await;
    assert_eq!(delete("v1/gc/safepoint/cdc").await.0, 200);
    reports("in keyspace 1 (tenant)", "service-gc-safepoint delete cdc --keyspace-id 1").await;
    let (status, text) = delete("v1/gc/safepoint/cdc").await;
    assert!(status == 409 && text.contains("--keyspace-id 1"), "{status} {text}");
    for (keyspace, status) in [("x", 400), ("0", 400), ("7", 400), ("1", 200)] {
        assert_eq!(delete(&format!("v2/gc/safepoint/{keyspace}/cdc")).await.0, status, "{keyspace}");
    }
    assert_eq!(delete("v1/gc/safepoint/cdc").await.0, 200, "it exists nowhere");
}

#[tokio::test]
async fn a_transaction_is_reported_with_its_keyspace() {
    let server = Server::start();
    server.bootstrap().await;
    server.post("config", json!({"keyspace.wait-region-split": false})).await;
    for name in ["idle", "running"] {
        let keyspace = json!({"name": name, "config": {"gc_management_type": "keyspace_level"}});
        assert_eq!(server.http_json("POST", "/pd/api/v2/keyspaces", &keyspace).await.0, 200);
    }
    let mut etcd = KvClient::new(server.channel().await);
    // The first keyspace does not exist. A record without a lease matters most, because it never expires.
    for keyspace_id in [99, 2] {
        let key = format!("/keyspaces/tidb/{keyspace_id}{MIN_START_TS}a");
        etcd.put(put(&key, HOUR.to_string())).await.unwrap();
    }
    let text = "TiDB server a is blocking garbage collection in keyspace 2 (running)";
    server.wait_for("/pd/api/v2/health", |health| health.to_string().contains(text)).await;
}

#[tokio::test]
async fn barriers_and_transactions_hold_the_transaction_safe_point_back() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let advance = async |pd: &mut PdConnection, target| {
        let request = pdpb::AdvanceTxnSafePointRequest { header: pd.header(), keyspace_scope: None, target };
        let response = pd.client.advance_txn_safe_point(request).await.unwrap().into_inner();
        match response.header.unwrap().error {
            None => {
                Ok((response.old_txn_safe_point, response.new_txn_safe_point, response.blocker_description))
            }
            Some(error) => Err(error.message),
        }
    };
    let own = pdpb::SetGcBarrierRequest {
        header: pd.header(),
        keyspace_scope: Some(pdpb::KeyspaceScope::default()),
        barrier_id: "cdc".into(),
        barrier_ts: 30,
        ttl_seconds: i64::MAX,
    };
    let info = pd.client.set_gc_barrier(own.clone()).await.unwrap().into_inner().new_barrier_info.unwrap();
    assert_eq!((info.barrier_ts, info.ttl_seconds), (30, i64::MAX));
    let all = pdpb::SetGlobalGcBarrierRequest {
        header: pd.header(),
        barrier_id: "backup".into(),
        barrier_ts: 20,
        ttl_seconds: 3_600,
    };
    pd.client.set_global_gc_barrier(all.clone()).await.unwrap().into_inner().new_barrier_info.unwrap();
    let transaction = format!("{MIN_START_TS}tidb-1");
    let mut meta = MetaStorageClient::connect(server.url()).await.unwrap();
    let put = PutRequest { key: transaction.into(), value: "40".into(), ..Default::default() };
    meta.put(put).await.unwrap();

    let (old, new, blocker) = advance(&mut pd, 100).await.unwrap();
    assert!(
        (old, new) == (0, 20) && blocker.starts_with("GlobalGCBarrier { BarrierID: \"backup\""),
        "{blocker}"
    );
    let delete = pdpb::DeleteGlobalGcBarrierRequest { header: pd.header(), barrier_id: "backup".into() };
    let deleted = pd.client.delete_global_gc_barrier(delete).await.unwrap().into_inner();
    assert_eq!(deleted.deleted_barrier_info.unwrap().barrier_ts, 20);
    let (_, new, blocker) = advance(&mut pd, 100).await.unwrap();
    assert!(new == 30 && blocker.starts_with("GCBarrier { BarrierID: \"cdc\""), "{blocker}");
    let delete =
        pdpb::DeleteGcBarrierRequest { header: pd.header(), keyspace_scope: None, barrier_id: "cdc".into() };
    let deleted = pd.client.delete_gc_barrier(delete).await.unwrap().into_inner();
    assert_eq!(deleted.deleted_barrier_info.unwrap().barrier_ts, 30, "DEFAULT shares its safe points");
    let (_, new, blocker) = advance(&mut pd, 100).await.unwrap();
    assert!(new == 40 && blocker == "TiDBMinStartTS { Key: \"tidb-1\", MinStartTS: 40 }", "{blocker}");
    assert!(advance(&mut pd, 39).await.unwrap_err().contains("ErrDecreasingTxnSafePoint"));
    let late = pd.client.set_global_gc_barrier(all).await.unwrap().into_inner().header.unwrap().error;
    assert!(late.unwrap().message.contains("ErrGlobalGCBarrierTSBehindTxnSafePoint"));
    let late = pd.client.set_gc_barrier(own).await.unwrap().into_inner().header.unwrap().error;
    assert!(late.unwrap().message.contains("ErrGCBarrierTSBehindTxnSafePoint"));

    // A client that collects garbage itself goes no further than the oldest transaction either.
    assert_eq!(collect(&mut pd, 90).await.unwrap(), 40);
    let request = pdpb::GetGcStateRequest { header: pd.header(), ..Default::default() };
    let state = pd.client.get_gc_state(request).await.unwrap().into_inner().gc_state.unwrap();
    assert_eq!((state.txn_safe_point, state.gc_safe_point, state.gc_barriers.len()), (40, 40, 0));
    let unknown = pdpb::GetGcSafePointV2Request {
        header: pd.header(),
        keyspace: Some(pdpb::get_gc_safe_point_v2_request::Keyspace::KeyspaceId(77)),
    };
    let unknown = pd.client.get_gc_safe_point_v2(unknown).await.unwrap_err();
    assert!(unknown.message().contains("keyspace does not exist"), "{unknown:?}");
}

#[tokio::test]
async fn the_gc_safe_point_moves_forward_only_and_readers_learn_of_it() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let mut meta = MetaStorageClient::connect(server.url()).await.unwrap();
    let mut readable_from = async || {
        let get = GetRequest { key: TXN_SAFE_POINT.into(), ..Default::default() };
        meta.get(get).await.unwrap().into_inner().kvs.pop().map(|kv| kv.value)
    };
    assert_eq!(readable_from().await, None);
    assert_eq!(collect(&mut pd, 100).await.unwrap(), 100);
    assert_eq!(collect(&mut pd, 50).await.unwrap(), 100);
    assert_eq!(readable_from().await.unwrap(), "100");

    // A transaction safe point that another client wrote stays if it is ahead. An invalid one gives an error
    // that names its key.
    let mut meta = MetaStorageClient::connect(server.url()).await.unwrap();
    let write = |value: &'static str| PutRequest {
        key: TXN_SAFE_POINT.into(),
        value: value.into(),
        ..Default::default()
    };
    meta.put(write("900")).await.unwrap();
    assert_eq!(collect(&mut pd, 500).await.unwrap(), 500);
    assert_eq!(readable_from().await.unwrap(), "900");
    meta.put(write("soon")).await.unwrap();
    let refused = collect(&mut pd, 600).await.unwrap_err();
    assert!(refused.message().contains(TXN_SAFE_POINT), "{}", refused.message());
    let asked = pdpb::GetGcSafePointRequest { header: pd.header() };
    assert_eq!(pd.client.get_gc_safe_point(asked).await.unwrap().into_inner().safe_point, 500);
}

/// Writes the transaction safe point as TiDB up to v8.5 does, without asking PD.
async fn put_txn_safe_point(server: &Server, value: impl Into<Bytes>) {
    let mut meta = MetaStorageClient::connect(server.url()).await.unwrap();
    let put = PutRequest { key: TXN_SAFE_POINT.into(), value: value.into(), ..Default::default() };
    meta.put(put).await.unwrap();
}

#[tokio::test]
async fn a_lowered_transaction_safe_point_admits_no_barrier_below_the_gc_safe_point() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    assert_eq!(collect(&mut pd, 1_000).await.unwrap(), 1_000);
    put_txn_safe_point(&server, "500").await;
    assert_eq!(ask(&mut pd, "br", TTL_S, 700).await.unwrap(), ("gc_worker".to_owned(), 1_000));
}

#[tokio::test]
async fn a_raised_transaction_safe_point_does_not_take_the_gc_safe_point_past_a_barrier() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    put_txn_safe_point(&server, "500").await;
    assert_eq!(ask(&mut pd, "br", TTL_S, 600).await.unwrap().1, 500);
    put_txn_safe_point(&server, "1000").await;
    assert_eq!(collect(&mut pd, 1_000).await.unwrap(), 600);
    let request =
        pdpb::AdvanceGcSafePointRequest { header: pd.header(), keyspace_scope: None, target: 1_000 };
    assert_eq!(pd.client.advance_gc_safe_point(request).await.unwrap().into_inner().new_gc_safe_point, 600);
    ask(&mut pd, "br", 0, 0).await.unwrap();
    assert_eq!(collect(&mut pd, 1_000).await.unwrap(), 1_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn barriers_from_a_leader_with_a_slow_clock_outlast_a_failover() {
    let group = SkewedGroup::start(&[-SKEW_MS, 0, 0]).await;
    let mut pd = group.lead(0).await;
    bootstrap(&mut pd).await;
    ask(&mut pd, "br", TTL_S, 600).await.unwrap();
    let global = pdpb::SetGlobalGcBarrierRequest {
        header: pd.header(),
        barrier_id: "backup".into(),
        barrier_ts: 700,
        ttl_seconds: TTL_S,
    };
    let granted = pd.client.set_global_gc_barrier(global).await.unwrap().into_inner();
    assert_eq!(granted.new_barrier_info.unwrap().ttl_seconds, TTL_S);

    let mut pd = group.lead(1).await;
    assert_eq!(collect(&mut pd, 1_000).await.unwrap(), 600);
    ask(&mut pd, "br", 0, 0).await.unwrap();
    assert_eq!(collect(&mut pd, 1_000).await.unwrap(), 700);
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_barrier_holds_although_the_only_voter_that_its_leader_reached_was_behind() {
    let mut group = SkewedGroup::start(&[0, -SKEW_MS, 0]).await;
    bootstrap(&mut group.lead(1).await).await;
    // After its restart, the first member knows only the slow clock, so it takes its own clock to be ahead.
    group.members[2].stop().await;
    group.members[0].stop().await;
    group.members[0].start().await;
    ask(&mut group.lead(0).await, "br", TTL_S, 600).await.unwrap();

    group.members[2].start().await;
    let mut pd = group.lead(2).await;
    let clock = |index: usize| group.members[index].pd().clock.now_ms();
    let deadline = Deadline::start();
    while clock(2) - clock(1) < SKEW_MS / 2 {
        deadline.pause("the leader does not learn the other correct clock").await;
    }
    assert_eq!(collect(&mut pd, 1_000).await.unwrap(), 600);
    group.stop().await;
}

/// Every call that moves a safe point, in an order in which each can succeed. The last three are for keyspace
/// 1.
const MOVES: [&str; 7] =
    ["gc_worker", "txn", "gc", "collect", "keyspace gc_worker", "keyspace txn", "keyspace collect"];

/// Makes one of [`MOVES`], and returns the new safe point or the error.
async fn move_to(pd: &mut PdConnection, call: &str, target: u64) -> Result<u64, String> {
    let (header, text) = (pd.header(), |status: Status| status.message().to_owned());
    let unless_failed = |header: Option<pdpb::ResponseHeader>, reached: u64| {
        header.unwrap().error.map_or(Ok(reached), |error| Err(error.message))
    };
    match call {
        "gc_worker" => ask(pd, call, i64::MAX, target).await.map(|(_, reached)| reached).map_err(text),
        "collect" => collect(pd, target).await.map_err(text),
        "txn" | "keyspace txn" => {
            let keyspace = Some(pdpb::keyspace_scope::Keyspace::KeyspaceId(1));
            let keyspace_scope = (call != "txn").then_some(pdpb::KeyspaceScope { keyspace });
            let request = pdpb::AdvanceTxnSafePointRequest { header, keyspace_scope, target };
            let response = pd.client.advance_txn_safe_point(request).await.unwrap().into_inner();
            unless_failed(response.header, response.new_txn_safe_point)
        }
        "gc" => {
            let request = pdpb::AdvanceGcSafePointRequest { header, keyspace_scope: None, target };
            let response = pd.client.advance_gc_safe_point(request).await.unwrap().into_inner();
            unless_failed(response.header, response.new_gc_safe_point)
        }
        "keyspace gc_worker" => {
            let request = pdpb::UpdateServiceSafePointV2Request {
                header,
                keyspace: Some(pdpb::update_service_safe_point_v2_request::Keyspace::KeyspaceId(1)),
                service_id: "gc_worker".into(),
                safe_point: target,
                ttl: i64::MAX,
            };
            let response = pd.client.update_service_safe_point_v2(request).await;
            Ok(response.map_err(text)?.into_inner().min_safe_point)
        }
        _ => {
            let keyspace = Some(pdpb::update_gc_safe_point_v2_request::Keyspace::KeyspaceId(1));
            let request = pdpb::UpdateGcSafePointV2Request { header, keyspace, safe_point: target };
            Ok(pd.client.update_gc_safe_point_v2(request).await.map_err(text)?.into_inner().new_safe_point)
        }
    }
}

#[tokio::test]
async fn a_safe_point_far_ahead_is_rejected_and_one_slightly_ahead_is_capped() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    server.post("config", json!({"keyspace.wait-region-split": false})).await;
    let keyspace = json!({"name": "own", "config": {"gc_management_type": "keyspace_level"}});
    assert_eq!(server.http_json("POST", "/pd/api/v2/keyspaces", &keyspace).await.0, 200);
    for call in MOVES {
        for target in [now(&mut pd).await + HOUR, u64::MAX] {
            let error = move_to(&mut pd, call, target).await.unwrap_err();
            assert!(error.contains("s in the future"), "{call}: {error}");
        }
    }
    for call in MOVES {
        assert_eq!(move_to(&mut pd, call, 500).await, Ok(500), "{call}: nothing has changed");
    }
    // The GC safe point of v9 follows the transaction safe point that was granted, not a clock.
    for call in MOVES.into_iter().filter(|call| *call != "gc") {
        let before = now(&mut pd).await;
        let reached = move_to(&mut pd, call, before + 50 * SECOND).await.unwrap();
        assert!(before < reached && reached < now(&mut pd).await, "{call}: {before} {reached}");
    }
}

#[tokio::test]
async fn safe_points_follow_timestamps_that_a_restore_has_moved_ahead_of_the_clock() {
    let mut server = Server::start();
    let mut pd = server.bootstrap().await;
    let restored = now(&mut pd).await + 2 * HOUR;
    server.post("admin/reset-ts", json!({"tso": restored.to_string()})).await;
    server.restart();
    let mut pd = server.connect().await;
    assert_eq!(collect(&mut pd, restored - HOUR).await.unwrap(), restored - HOUR);
}

#[tokio::test]
async fn the_gc_safe_point_does_not_follow_a_written_transaction_safe_point_into_the_future() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let future = now(&mut pd).await + HOUR;
    put_txn_safe_point(&server, future.to_string()).await;
    for call in ["gc", "collect"] {
        assert!(move_to(&mut pd, call, future).await.unwrap_err().contains("in the future"), "{call}");
        assert_eq!(move_to(&mut pd, call, 500).await, Ok(500));
    }
    assert_eq!(move_to(&mut pd, "gc_worker", 600).await, Ok(future));
    put_txn_safe_point(&server, "600").await;
    assert_eq!(move_to(&mut pd, "gc_worker", 700).await, Ok(700), "the mistake is corrected");
}

#[tokio::test]
async fn tools_remove_their_barriers_with_the_largest_timestamp() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    // Early versions of TiCDC send a TTL of 1 s.
    for (ttl, ts) in [(0, 100), (1, 200)] {
        ask(&mut pd, "ticdc", TTL_S, ts).await.unwrap();
        assert_eq!(collect(&mut pd, ts + 50).await.unwrap(), ts);
        ask(&mut pd, "ticdc", ttl, u64::MAX).await.unwrap();
        assert_eq!(collect(&mut pd, ts + 50).await.unwrap(), ts + 50);
    }
}

#[tokio::test]
async fn a_resolved_timestamp_in_the_future_does_not_become_the_minimum() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let heartbeats = Heartbeats::open(&mut pd).await;
    heartbeats.send(&region(2, "", "", 2)).await;
    let (header, present) = (pd.header(), now(&mut pd).await);
    let report = |min_resolved_ts| pdpb::ReportMinResolvedTsRequest {
        header: header.clone(),
        store_id: 1,
        min_resolved_ts,
    };
    let rejected = pd.client.report_min_resolved_ts(report(present + HOUR)).await.unwrap_err();
    assert!(rejected.message().contains("in the future"), "{rejected:?}");
    pd.client.report_min_resolved_ts(report(present)).await.unwrap();
    server.wait_for("/pd/api/v1/min-resolved-ts", |shown| shown["min_resolved_ts"] == present).await;
}
