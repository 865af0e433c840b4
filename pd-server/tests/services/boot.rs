//! Tests the steps of a store's first start, and what the store finds after a restart of the server.

use std::time::{Duration, Instant};

use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::meta_storagepb::{self};
use proto::{metapb, pdpb};
use serde_json::{Value, json};
use testkit::cluster::ports;
use tonic::Code;

use crate::heartbeats::Heartbeats;
use crate::server::{Deadline, PdConnection, Server, TIMEOUT};

/// A store whose address is reserved for this test process.
pub fn store(id: u64, labels: &[(&str, &str)]) -> metapb::Store {
    let address = ports::store_address(id).unwrap();
    let label = |&(key, value): &(&str, &str)| metapb::StoreLabel { key: key.into(), value: value.into() };
    let (labels, version) = (labels.iter().map(label).collect(), "8.5.0".to_owned());
    metapb::Store { id, peer_address: address.clone(), address, labels, version, ..Default::default() }
}

/// The heartbeat of a store with an empty disk.
pub fn empty_store(store_id: u64) -> pdpb::StoreStats {
    pdpb::StoreStats { store_id, capacity: 1 << 40, available: 1 << 40, ..Default::default() }
}

/// The first store with its first Region.
pub fn first_store() -> (metapb::Store, metapb::Region) {
    let region = metapb::Region {
        id: 2,
        region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version: 1 }),
        peers: vec![metapb::Peer { id: 3, store_id: 1, ..Default::default() }],
        ..Default::default()
    };
    (store(1, &[]), region)
}

/// Bootstraps the cluster and registers its first store.
pub async fn bootstrap(pd: &mut PdConnection) {
    let (store, region) = first_store();
    let request =
        pdpb::BootstrapRequest { header: pd.header(), store: Some(store.clone()), region: Some(region) };
    let response = pd.client.bootstrap(request).await.unwrap().into_inner();
    assert_eq!(response.header.unwrap().error, None);
    pd.put_store(store).await;
}

#[tokio::test]
async fn tools_mark_a_restore_and_raise_ids() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let raise = async |id: Value| {
        server.http_json("POST", "/pd/api/v1/admin/base-alloc-id", &json!({ "id": id })).await
    };
    assert_eq!(raise(json!("5000")).await.0, 403, "no restore is running");
    for mark in ["snapshot-recovering", "pitr-restore-mode"] {
        let path = format!("/pd/api/v1/admin/cluster/markers/{mark}");
        for (method, marked) in
            [("GET", false), ("POST", true), ("POST", true), ("DELETE", false), ("POST", true)]
        {
            assert_eq!(server.http(method, &path).await.0, 200);
            let shown = format!("{{\n  \"marked\": {marked}\n}}\n");
            assert_eq!(server.http("GET", &path).await, (200, shown), "{mark} after {method}");
        }
    }
    assert_eq!(server.http("POST", "/pd/api/v1/admin/cluster/markers/other").await.0, 404);

    assert_eq!(raise(json!("5000")).await, (200, String::new()));
    for reached in ["5000", "4000"] {
        assert_eq!(raise(json!(reached)).await.0, 200, "BR repeats the step");
    }
    let alloc = pdpb::AllocIdRequest { header: pd.header(), count: 1 };
    let id = pd.client.alloc_id(alloc).await.unwrap().into_inner().id;
    assert!(id > 5000, "{id}");
    for (id, words) in [
        (json!(u64::MAX.to_string()), "too few IDs"),
        (json!("many"), "not a number"),
        (json!(6000), "as text"),
    ] {
        let (status, body) = raise(id).await;
        assert!(status == 400 && body.contains(words), "{status} {body}");
    }
}

#[tokio::test]
async fn the_record_of_the_cluster_can_be_replaced() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let (own, header) = (pd.cluster_id, pd.header());
    for (id, max_peer_count, refusal) in [
        (own, 5, None),
        (7, 1, Some(format!("invalid cluster id:7 max_peer_count:1 , mismatch cluster id {own}"))),
    ] {
        let cluster = Some(metapb::Cluster { id, max_peer_count });
        let put = pdpb::PutClusterConfigRequest { header: header.clone(), cluster };
        let response = pd.client.put_cluster_config(put).await.unwrap().into_inner();
        assert_eq!(response.header.unwrap().error.map(|error| error.message), refusal);
        let get = pdpb::GetClusterConfigRequest { header: header.clone() };
        let found = pd.client.get_cluster_config(get).await.unwrap().into_inner();
        assert_eq!(found.cluster, Some(metapb::Cluster { id: own, max_peer_count: 5 }));
    }
}

/// Finds the first Region in every way of lookup. It has no leader yet.
async fn finds_the_first_region(pd: &mut PdConnection) {
    let (_, region) = first_store();
    for region_key in ["", "any"] {
        let request = pdpb::GetRegionRequest {
            header: pd.header(),
            region_key: region_key.into(),
            ..Default::default()
        };
        let found = pd.client.get_region(request.clone()).await.unwrap().into_inner();
        assert_eq!((found.region.as_ref(), found.leader), (Some(&region), None));
        assert_eq!(pd.client.get_prev_region(request).await.unwrap().into_inner().region, None);
    }
    for (region_id, known) in [(region.id, Some(&region)), (region.id + 1, None)] {
        let request = pdpb::GetRegionByIdRequest { header: pd.header(), region_id, ..Default::default() };
        let found = pd.client.get_region_by_id(request).await.unwrap().into_inner();
        assert_eq!(found.region.as_ref(), known);
    }
    #[allow(deprecated, reason = "stock clients of several versions ask so")]
    let request = pdpb::ScanRegionsRequest { header: pd.header(), ..Default::default() };
    let found = pd.client.scan_regions(request).await.unwrap().into_inner();
    assert_eq!(found.regions.len(), 1);
    assert_eq!(found.regions[0].region.as_ref(), Some(&region));
}

#[tokio::test]
async fn the_first_region_is_known_before_its_first_heartbeat() {
    let mut server = Server::start();
    let mut pd = server.bootstrap().await;
    finds_the_first_region(&mut pd).await;
    server.restart();
    let mut pd = server.connect().await;
    finds_the_first_region(&mut pd).await;
    // After a heartbeat of the store, PD no longer returns the bootstrapped Region, which may be outdated.
    let request = pdpb::StoreHeartbeatRequest {
        header: pd.header(),
        stats: Some(pdpb::StoreStats { store_id: 1, ..Default::default() }),
        ..Default::default()
    };
    let until = Instant::now() + TIMEOUT;
    loop {
        // The server may be killed before it has stored the heartbeat, so the test sends it again.
        pd.client.store_heartbeat(request.clone()).await.unwrap();
        server.restart();
        pd = server.connect().await;
        let request = pdpb::GetRegionRequest { header: pd.header(), ..Default::default() };
        if pd.client.get_region(request).await.unwrap().into_inner().region.is_none() {
            break;
        }
        assert!(Instant::now() < until, "the heartbeat is not kept");
    }
}

/// BR would skip a store whose last heartbeat looks old.
#[tokio::test]
async fn a_new_leader_omits_a_stored_heartbeat_time_that_may_be_outdated() {
    let mut server = Server::start();
    let mut pd = server.bootstrap().await;
    pd.store_heartbeat(empty_store(1)).await;
    tokio::time::sleep(Duration::from_millis(scheduler::DISCONNECTED_MS + 2_000)).await;
    server.restart();
    let mut pd = server.connect().await;
    let request = pdpb::GetAllStoresRequest { header: pd.header(), ..Default::default() };
    assert_eq!(pd.client.get_all_stores(request).await.unwrap().into_inner().stores[0].last_heartbeat, 0);
    let (_, shown) = server.http("GET", "/pd/api/v1/store/1").await;
    assert!(shown.contains("last_heartbeat_ts"), "the time was not stored: {shown}");
}

#[tokio::test]
async fn a_store_boots_step_by_step() {
    let mut server = Server::start();
    let mut pd = server.connect().await;

    // The list of members accepts an empty header and any cluster ID, and always returns the same bytes.
    let ask = |header| pdpb::GetMembersRequest { header };
    let first = pd.client.get_members(ask(None)).await.unwrap().into_inner();
    let wrong = Some(pdpb::RequestHeader { cluster_id: 1, ..Default::default() });
    assert_eq!(pd.client.get_members(ask(wrong)).await.unwrap().into_inner(), first);
    assert_ne!(first.header.as_ref().unwrap().cluster_id, 0);
    let leader = first.leader.clone().unwrap();
    assert_eq!((leader.name.as_str(), &leader.client_urls), ("pd1", &vec![server.url()]));
    assert_eq!((first.etcd_leader, first.members), (first.leader, vec![leader]));
    let info = pd.client.get_cluster_info(pdpb::GetClusterInfoRequest::default()).await.unwrap().into_inner();
    assert_eq!(info.service_modes, [i32::from(pdpb::ServiceMode::PdSvcMode)]);

    let recovering =
        pd.client.is_snapshot_recovering(pdpb::IsSnapshotRecoveringRequest { header: None }).await;
    assert!(!recovering.unwrap().into_inner().marked);

    // Resource control: settings and controller exist, and a watch from the revision in the header repeats
    // them.
    let mut meta = MetaStorageClient::connect(server.url()).await.unwrap();
    let get = |key: &str, end: &str| meta_storagepb::GetRequest {
        header: None,
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        ..Default::default()
    };
    let settings =
        meta.get(get("resource_group/settings", "resource_group/settingt")).await.unwrap().into_inner();
    assert_eq!((settings.kvs.len(), settings.count), (1, 1));
    assert_eq!(settings.kvs[0].key, "resource_group/settings/default");
    assert_eq!(settings.kvs[0].mod_revision, 0, "reads carry keys and values only");
    let controller = meta.get(get("resource_group/controller", "")).await.unwrap().into_inner();
    let json: serde_json::Value = serde_json::from_slice(&controller.kvs[0].value).unwrap();
    assert_eq!(json["request-unit"]["read-base-cost"], 0.125);
    let watch = meta_storagepb::WatchRequest {
        key: "resource_group/settings".into(),
        range_end: "resource_group/settingt".into(),
        start_revision: 1,
        prev_kv: true,
        ..Default::default()
    };
    let mut events = meta.watch(watch).await.unwrap().into_inner();
    let event = events.message().await.unwrap().unwrap().events.remove(0).kv.unwrap();
    assert_eq!((event.key.as_ref(), event.version), (&b"resource_group/settings/default"[..], 1));

    // IDs: one, then five consecutive ones. The response has the last of them.
    let alloc = |count| pdpb::AllocIdRequest { header: pd.header(), count };
    let (one, five) = (alloc(0), alloc(5));
    let first = pd.client.alloc_id(one).await.unwrap().into_inner();
    assert_ne!((first.id, first.count), (0, 1));
    let block = pd.client.alloc_id(five).await.unwrap().into_inner();
    assert_eq!((block.id, block.count), (first.id + 5, 5));

    let asked = pdpb::IsBootstrappedRequest { header: pd.header() };
    assert!(!pd.client.is_bootstrapped(asked.clone()).await.unwrap().into_inner().bootstrapped);
    bootstrap(&mut pd).await;
    assert!(pd.client.is_bootstrapped(asked.clone()).await.unwrap().into_inner().bootstrapped);
    let (store, region) = first_store();
    let again = pdpb::BootstrapRequest { header: pd.header(), store: Some(store), region: Some(region) };
    let error = pd.client.bootstrap(again).await.unwrap().into_inner().header.unwrap().error.unwrap();
    assert_eq!(error.r#type(), pdpb::ErrorType::AlreadyBootstrapped);
    assert_eq!(error.message, "cluster is already bootstrapped");

    let stores = pdpb::GetAllStoresRequest { header: pd.header(), exclude_tombstone_stores: false };
    let stores = pd.client.get_all_stores(stores).await.unwrap().into_inner().stores;
    assert_eq!(stores.iter().map(|store| store.id).collect::<Vec<_>>(), [1]);
    let safe_point = pdpb::GetGcSafePointRequest { header: pd.header() };
    assert_eq!(pd.client.get_gc_safe_point(safe_point).await.unwrap().into_inner().safe_point, 0);

    let heartbeat = |store_id| pdpb::StoreHeartbeatRequest {
        header: pd.header(),
        stats: Some(pdpb::StoreStats {
            store_id,
            capacity: 1 << 30,
            available: 1 << 29,
            ..Default::default()
        }),
        ..Default::default()
    };
    let (known, unknown) = (heartbeat(1), heartbeat(99));
    let response = pd.client.store_heartbeat(known).await.unwrap().into_inner();
    assert_eq!((response.cluster_version.as_str(), response.replication_status.is_some()), ("8.5.0", true));
    let error = pd.client.store_heartbeat(unknown).await.unwrap().into_inner().header.unwrap().error.unwrap();
    assert_eq!((error.r#type(), error.message.as_str()), (pdpb::ErrorType::Unknown, "store 99 not found"));

    // Only a store that leads a Region counts for the minimum resolved timestamp.
    let region_heartbeats = Heartbeats::open(&mut pd).await;
    region_heartbeats.send(&first_store().1).await;
    let resolved =
        |store_id| pdpb::ReportMinResolvedTsRequest { header: pd.header(), store_id, min_resolved_ts: 77 };
    let (known, unknown) = (resolved(1), resolved(99));
    pd.client.report_min_resolved_ts(known).await.unwrap();
    let kept = format!("/pd/{}/raft/min_resolved_ts", pd.cluster_id);
    let deadline = Deadline::start();
    while meta.get(get(&kept, "")).await.unwrap().into_inner().kvs.first().is_none_or(|kv| kv.value != "4d") {
        deadline.pause("the minimum of resolved timestamps is not kept").await;
    }
    let status = pd.client.report_min_resolved_ts(unknown).await.unwrap_err();
    assert_eq!(
        (status.code(), status.message()),
        (Code::Unknown, "[PD:core:ErrStoreNotFound]store 99 not found")
    );

    // After a kill and a restart, the cluster and the store are the same, and no ID repeats.
    server.restart();
    let mut again = server.connect().await;
    assert_eq!(again.cluster_id, pd.cluster_id);
    let stores = pdpb::GetAllStoresRequest { header: again.header(), exclude_tombstone_stores: false };
    assert_eq!(again.client.get_all_stores(stores).await.unwrap().into_inner().stores.len(), 1);
    let next = pdpb::AllocIdRequest { header: again.header(), count: 1 };
    assert!(again.client.alloc_id(next).await.unwrap().into_inner().id > block.id);
}

#[tokio::test]
async fn a_member_alone_names_its_dead_url_until_a_store_reaches_it() {
    // The shell adds a flag. Nothing listens on port 1.
    let server = Server::within("set -- \"$@\" --advertise-client-urls http://127.0.0.1:1");
    let mut pd = server.connect().await;
    let until_named = async |is_named: bool| {
        let deadline = Deadline::start();
        loop {
            let (_, health) = server.http("GET", "/pd/api/v2/health").await;
            if health.contains("MEMBER_WRONG_URL") == is_named {
                return health;
            }
            deadline.pause(&health).await;
        }
    };
    let health = until_named(true).await;
    assert!(health.contains("http://127.0.0.1:1, where no member responds"), "{health}");

    // Behind some routers only the member itself does not reach its URL.
    bootstrap(&mut pd).await;
    let request = pdpb::StoreHeartbeatRequest {
        header: pd.header(),
        stats: Some(pdpb::StoreStats { store_id: 1, ..Default::default() }),
        ..Default::default()
    };
    pd.client.store_heartbeat(request).await.unwrap();
    until_named(false).await;
}
