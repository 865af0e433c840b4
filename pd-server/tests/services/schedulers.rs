//! Tests that settings of schedulers and reports of stores reach the planner. The mock stores carry out no
//! command.

use std::net::TcpListener;
use std::time::Duration;

use proto::{metapb, pdpb};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::boot::{empty_store, first_store};
use crate::heartbeats::{Heartbeats, region, wait_for_region};
use crate::server::{PdConnection, Server, TIMEOUT};

const STORES: [u64; 4] = [1, 2, 3, 4];
/// Time after which the mock stores report again.
const HEARTBEAT: Duration = Duration::from_millis(50);
/// The start and end keys of the Regions.
const KEYS: [&str; 13] = ["", "b", "d", "f", "h", "j", "l", "n", "p", "r", "t", "v", ""];
/// The ID of the first Region. PD does not give out such IDs during the test.
const FIRST_REGION: u64 = 900_000;

/// Four stores. The first three have the replicas of 12 Regions of 5 MiB, and store 1 leads these.
struct MockStores {
    server: Server,
    pd: PdConnection,
    heartbeats: Heartbeats,
    /// The next heartbeat of each store.
    stats: [pdpb::StoreStats; 4],
    /// The leader connects to the address of each store. A store that it cannot reach gets no leaders.
    _listeners: [TcpListener; 4],
}

impl MockStores {
    async fn start() -> MockStores {
        let server = Server::start();
        let mut pd = server.connect().await;
        let listeners = STORES.map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
        for (id, listener) in STORES.into_iter().zip(&listeners) {
            let (address, (first, region)) = (listener.local_addr().unwrap().to_string(), first_store());
            let store = metapb::Store { id, address: address.clone(), peer_address: address, ..first };
            if id == STORES[0] {
                let request = pdpb::BootstrapRequest {
                    header: pd.header(),
                    store: Some(store.clone()),
                    region: Some(region),
                };
                assert_eq!(
                    pd.client.bootstrap(request).await.unwrap().into_inner().header.unwrap().error,
                    None
                );
            }
            pd.put_store(store).await;
        }
        let heartbeats = Heartbeats::open(&mut pd).await;
        for (id, keys) in (FIRST_REGION..).zip(KEYS.windows(2)) {
            let peer = |store_id: &u64| metapb::Peer {
                id: id * 10 + store_id,
                store_id: *store_id,
                ..Default::default()
            };
            let peers = STORES[..3].iter().map(peer).collect();
            heartbeats.send(&metapb::Region { peers, ..region(id, keys[0], keys[1], 5) }).await;
            wait_for_region(&mut pd, id, 5).await;
        }
        let stats = STORES.map(empty_store);
        let stores = MockStores { server, pd, heartbeats, stats, _listeners: listeners };
        for balance in ["leader", "region", "hot-region"] {
            let path = format!("/pd/api/v1/schedulers/balance-{balance}-scheduler");
            assert_eq!(stores.server.http("DELETE", &path).await.0, 200);
        }
        stores
    }

    async fn report(&mut self) {
        for stats in &self.stats {
            self.pd.store_heartbeat(stats.clone()).await;
        }
    }

    /// Sends heartbeats until the response of this route contains the text at least `count` times. Returns
    /// the response.
    async fn report_until(&mut self, path: &str, text: &str, count: usize) -> String {
        let until = Instant::now() + TIMEOUT;
        loop {
            self.report().await;
            let (_, response) = self.server.http("GET", &format!("/pd/api/{path}")).await;
            if response.matches(text).count() >= count {
                return response;
            }
            assert!(Instant::now() < until, "{path} does not have {text} {count} times: {response}");
            sleep(HEARTBEAT).await;
        }
    }
}

#[tokio::test]
async fn the_batch_of_an_eviction_starts_more_transfers_than_the_limit() {
    let mut stores = MockStores::start().await;
    stores.server.post("scheduler-config/evict-stopping-store-scheduler/config", json!({"batch": 6})).await;
    stores.stats[0].is_stopping = true;
    stores.report_until("v1/operators", "evict-stopping-store {", 6).await;

    stores.stats[0].is_stopping = false;
    stores.report().await;
    stores
        .server
        .post("schedulers", json!({"name": "evict-leader-scheduler", "store_id": 1, "batch": 10}))
        .await;
    stores.report_until("v1/operators", "transfer leader: store 1", 10).await;
}

#[tokio::test]
async fn a_store_with_a_slow_network_is_listed_and_loses_its_leaders() {
    const SETTINGS: &str = "scheduler-config/evict-slow-store-scheduler";
    let mut stores = MockStores::start().await;
    stores
        .server
        .post(&format!("{SETTINGS}/config"), json!({"enable-network-slow-store": true, "batch": 7}))
        .await;
    let lists = async |stores: &MockStores| {
        let (_, text) = stores.server.http("GET", &format!("/pd/api/v1/{SETTINGS}/list")).await;
        let shown: Value = serde_json::from_str(&text).unwrap();
        let names = ["evict-stores", "paused-network-slow-stores", "evicted-network-slow-stores"];
        json!(names.map(|name| &shown[name]))
    };
    stores.stats[0].network_slow_scores = [(2, 100), (3, 20), (4, 20)].into();
    stores.report_until("v2/why/store/1", "store 1 has a slow network", 1).await;
    assert_eq!(lists(&stores).await, json!([[], [1], []]));

    stores.stats[0].network_slow_scores = [(2, 100), (3, 100), (4, 100)].into();
    stores.report_until("v1/operators", "evict-slow-store {", 7).await;
    assert_eq!(lists(&stores).await, json!([[], [1], [1]]));

    stores.stats[0].network_slow_scores.clear();
    stores.server.post(&format!("{SETTINGS}/config"), json!({"recovery-duration": 0})).await;
    stores.report().await;
    assert_eq!(lists(&stores).await, json!([[], [], []]));
}

#[tokio::test]
async fn stores_that_reach_pd_but_not_each_other_are_reported() {
    let mut stores = MockStores::start().await;
    stores.stats[0].network_slow_scores = [(2, 100), (3, 100)].into();
    stores.stats[1].network_slow_scores = [(3, 100)].into();
    stores.report_until("v2/health", "in 12 regions, no replica can reach a majority", 1).await;
    stores
        .report_until(
            &format!("v2/why/region/{FIRST_REGION}"),
            "store 2 gets no timely response from store 3",
            1,
        )
        .await;
}

#[tokio::test]
async fn ranges_are_paused_and_resumed_one_by_one() {
    let stores = MockStores::start().await;
    for (name, start, end) in [("one", "b", "d"), ("two", "d", "f")] {
        let range = json!({"name": "scatter-range-scheduler", "start_key": start, "end_key": end, "range_name": name});
        stores.server.post("schedulers", range).await;
    }
    let paused = async |stores: &MockStores| {
        let (_, text) = stores.server.http("GET", "/pd/api/v1/schedulers?status=paused").await;
        serde_json::from_str::<Value>(&text).unwrap()
    };
    stores.server.post("schedulers/scatter-range-scheduler-one", json!({"delay": 600})).await;
    assert_eq!(paused(&stores).await, json!(["scatter-range-scheduler-one"]));
    stores.server.post("schedulers/scatter-range-scheduler", json!({"delay": 600})).await;
    stores.server.post("schedulers/scatter-range-scheduler-one", json!({"delay": 0})).await;
    assert_eq!(paused(&stores).await, json!(["scatter-range-scheduler-two"]));
    let unknown = "/pd/api/v1/schedulers/scatter-range-scheduler-three";
    assert_eq!(stores.server.http_json("POST", unknown, &json!({"delay": 600})).await.0, 500);
}

#[tokio::test]
async fn the_hottest_bucket_of_a_large_hot_region_is_split_off() {
    let mut stores = MockStores::start().await;
    stores.server.post("config", json!({"max-movable-hot-peer-size": 4})).await;
    stores.server.post("schedulers", json!({"name": "split-bucket-scheduler"})).await;
    let region_id = FIRST_REGION + 1;
    let first = &mut stores.stats[0];
    first.interval = Some(pdpb::TimeInterval { start_timestamp: 0, end_timestamp: 10 });
    first.bytes_read = 1 << 30;
    first.peer_stats = vec![pdpb::PeerStat { region_id, read_bytes: 1 << 30, ..Default::default() }];
    let stats = metapb::BucketStats { read_bytes: vec![10, 900_000, 10], ..Default::default() };
    let keys = ["b", "c1", "c2", "d"].map(Into::into).to_vec();
    let buckets = Some(metapb::Buckets { region_id, keys, stats: Some(stats), ..Default::default() });
    let report = pdpb::ReportBucketsRequest { header: stores.pd.header(), buckets, ..Default::default() };
    let split = timeout(TIMEOUT, async {
        loop {
            stores.report().await;
            let end = stores.pd.client.report_buckets(tokio_stream::iter([report.clone()])).await;
            assert_eq!(end.unwrap_err().message(), "EOF");
            if let Ok(response) = timeout(HEARTBEAT, stores.heartbeats.responses.message()).await
                && let Some(split) = response.unwrap().unwrap().split_region
            {
                return split;
            }
        }
    });
    assert_eq!(split.await.unwrap().keys, ["c1", "c2"]);
    stores.report_until("v1/operators?kind=split", "split-bucket-scheduler {", 1).await;
    let listed =
        stores.report_until(&format!("v1/hotspot/buckets?region_id={region_id}"), "hot_degree", 1).await;
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let bucket = &listed[region_id.to_string()][0];
    assert!(bucket["start_key"] == "6331" && bucket["read_bytes"] == 90_000, "{listed}");
}

#[tokio::test]
async fn a_damaged_replica_is_removed_and_reported() {
    let mut stores = MockStores::start().await;
    stores.stats[1].damaged_regions_id = vec![FIRST_REGION];
    stores.report_until("v2/health", "store 2 reports damaged data in 1 replica", 1).await;
    let removed = timeout(TIMEOUT, async {
        loop {
            let response = stores.heartbeats.responses.message().await.unwrap().unwrap();
            if let Some(change) = response.change_peer_v2.and_then(|all| all.changes.into_iter().next()) {
                return (response.region_id, change.change_type(), change.peer.unwrap().store_id);
            }
        }
    });
    assert_eq!(removed.await.unwrap(), (FIRST_REGION, proto::eraftpb::ConfChangeType::RemoveNode, 2));
}

#[tokio::test]
async fn a_slow_store_is_reported_and_its_neighbours_wake_their_regions() {
    let mut stores = MockStores::start().await;
    stores.stats[0].slow_score = 100;
    let mut woken = Vec::new();
    for stats in &stores.stats[..2] {
        let (header, stats) = (stores.pd.header(), Some(stats.clone()));
        let request = pdpb::StoreHeartbeatRequest { header, stats, ..Default::default() };
        let response = stores.pd.client.store_heartbeat(request).await.unwrap().into_inner();
        woken.push(response.awaken_regions.map(|awaken| awaken.abnormal_stores));
    }
    assert_eq!(woken, [None, Some(vec![1])]);
    stores.report_until("v2/health", "STORE_SLOW", 1).await;
}

#[tokio::test]
async fn only_a_forced_removal_goes_below_max_replicas() {
    let mut stores = MockStores::start().await;
    stores.report().await;
    for (region_id, force) in [(FIRST_REGION, false), (FIRST_REGION + 1, true)] {
        let request = json!({"name": "remove-peer", "region_id": region_id, "store_id": 2, "force": force});
        stores.server.post("operators", request).await;
    }
    let first_command = timeout(TIMEOUT, async {
        loop {
            let response = stores.heartbeats.responses.message().await.unwrap().unwrap();
            if response.change_peer_v2.is_some() {
                return response.region_id;
            }
        }
    });
    assert_eq!(first_command.await.unwrap(), FIRST_REGION + 1);
}

#[tokio::test]
async fn a_label_that_denies_scheduling_for_a_limited_time_needs_no_attention() {
    let mut stores = MockStores::start().await;
    for (id, ttl) in [("an-import", "5m"), ("by-hand", "")] {
        let labels = json!([{"key": "schedule", "value": "deny", "ttl": ttl}]);
        let data = json!([{"start_key": "", "end_key": ""}]);
        let rule = json!({"id": id, "labels": labels, "rule_type": "key-range", "data": data});
        stores.server.post("config/region-label/rule", rule).await;
    }
    stores.report_until("v2/health", "label rule by-hand keeps its regions", 1).await;
}
