//! Tests what TiDB reads for `SHOW PLACEMENT` and `SHOW TABLE ... DISTRIBUTIONS`.

use proto::{metapb, pdpb};
use serde_json::{Value, json};

use crate::boot::{empty_store, store};
use crate::heartbeats::Heartbeats;
use crate::scatter::{part, table};
use crate::server::{PdConnection, Server};

/// Waits for this state of the Region from `b` to `c`.
async fn wait_for_state(server: &Server, state: &str) {
    server
        .wait_for("/pd/api/v1/regions/replicated?startKey=62&endKey=63", |response| response == state)
        .await;
}

/// Replaces all rules. Each has a role, a count, and constraints.
async fn set_rules(server: &Server, rules: &[(&str, u64, Value)]) {
    let rule = |(id, (role, count, constraints)): (usize, &(&str, u64, Value))| json!({"group_id": "pd", "id": id.to_string(), "role": role, "count": count, "label_constraints": constraints});
    let rules: Vec<Value> = rules.iter().enumerate().map(rule).collect();
    let bundle = json!({"group_id": "pd", "rules": rules});
    server.post("config/placement-rule/pd", bundle).await;
}

fn zone(op: &str, value: &str) -> Value {
    json!([{"key": "zone", "op": op, "values": [value]}])
}

async fn put_store(pd: &mut PdConnection, id: u64, key: &str, value: &str) {
    pd.put_store(store(id, &[(key, value)])).await;
    pd.store_heartbeat(empty_store(id)).await;
}

#[tokio::test]
async fn a_range_is_replicated_only_when_its_rules_are_met() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;
    put_store(&mut pd, 3, "zone", "old").await;
    wait_for_state(&server, "REPLICATED").await;

    // The leader is on the wrong store.
    set_rules(&server, &[("leader", 1, zone("in", "old")), ("voter", 2, json!([]))]).await;
    wait_for_state(&server, "INPROGRESS").await;

    // A learner is missing, and every store has a replica already.
    set_rules(&server, &[("voter", 3, json!([])), ("learner", 1, json!([]))]).await;
    wait_for_state(&server, "PENDING").await;

    // A voter has to leave its zone, which it can once another store joins.
    set_rules(&server, &[("voter", 3, zone("notIn", "old"))]).await;
    wait_for_state(&server, "PENDING").await;
    put_store(&mut pd, 4, "zone", "new").await;
    wait_for_state(&server, "INPROGRESS").await;
    let mut moved = part(1);
    moved.peers[2] = metapb::Peer { id: 114, store_id: 4, ..Default::default() };
    moved.region_epoch.as_mut().unwrap().conf_ver += 4;
    let of_leader = Heartbeats::open(&mut pd).await;
    of_leader.send(&moved).await;
    wait_for_state(&server, "REPLICATED").await;
}

#[tokio::test]
async fn a_range_is_not_replicated_while_a_region_crosses_its_rules_or_is_unknown() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let heartbeats = table(&server, &mut pd).await;
    wait_for_state(&server, "REPLICATED").await;
    // Only the left half of a split has reported.
    let mut left = part(2);
    left.end_key = "cc".into();
    left.region_epoch.as_mut().unwrap().version += 1;
    heartbeats.send(&left).await;
    for range in ["startKey=63&endKey=64", "startKey=63&endKey="] {
        server
            .wait_for(&format!("/pd/api/v1/regions/replicated?{range}"), |state| state == "INPROGRESS")
            .await;
    }

    // The encoded form of the key `bb`.
    let rule =
        json!({"group_id": "t", "id": "1", "role": "voter", "count": 3, "start_key": "6262000000000000f9"});
    let (status, body) = server.http_json("POST", "/pd/api/v1/config/rule", &rule).await;
    assert_eq!(status, 200, "{body}");
    wait_for_state(&server, "INPROGRESS").await;
}

#[tokio::test]
async fn the_distribution_of_a_table_has_engines_and_traffic() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;
    put_store(&mut pd, 4, "engine", "tiflash").await;
    for report in 0..5 {
        let reads = pdpb::PeerStat { region_id: 11, read_bytes: 10_000_000, ..Default::default() };
        let stats = pdpb::StoreStats {
            store_id: 1,
            capacity: 1 << 40,
            available: 1 << 40,
            bytes_read: reads.read_bytes,
            interval: Some(pdpb::TimeInterval {
                start_timestamp: report * 10 + 10,
                end_timestamp: report * 10 + 20,
            }),
            peer_stats: vec![reads],
            ..Default::default()
        };
        pd.store_heartbeat(stats).await;
    }
    let reads = json!({"1": 1_000_000, "2": 0, "3": 0, "4": 0});
    let all = server
        .wait_for("/pd/api/v1/stats/region?use_hot", |all| all["store_leader_read_bytes"] == reads)
        .await;
    assert_eq!(all["store_engine"], json!({"1": "tikv", "2": "tikv", "3": "tikv", "4": "tiflash"}));
    assert_eq!(all["store_peer_count"], json!({"1": 4, "2": 4, "3": 4, "4": 0}));

    let cold = server.wait_for("/pd/api/v1/stats/region?start_key=c&use_hot&engine=tikv", |_| true).await;
    assert_eq!(cold["store_peer_read_bytes"], json!({"1": 0, "2": 0, "3": 0}));
    let plain = server.wait_for("/pd/api/v1/stats/region", |_| true).await;
    assert_eq!(plain.get("store_engine"), None);
}

#[tokio::test]
async fn rules_that_lack_a_store_name_its_labels_and_the_last_tiflash_store_can_be_removed() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;
    for (id, zone) in [(2, "a"), (3, "c")] {
        put_store(&mut pd, id, "zone", zone).await;
    }
    put_store(&mut pd, 4, "engine", "tiflash").await;
    let tiflash = json!({"group_id": "tiflash", "id": "table-45-r", "index": 120, "role": "learner", "count": 1,
        "start_key": "7480000000000000ff2d5f720000000000fa", "end_key": "7480000000000000ff2e00000000000000f8",
        "label_constraints": [{"key": "engine", "op": "in", "values": ["tiflash"]}]});
    let (status, body) = server.http_json("POST", "/pd/api/v1/config/rule", &tiflash).await;
    assert_eq!(status, 200, "{body}");

    let bundle = json!({"group_id": "pd", "rules": [
        {"id": "lead", "role": "leader", "count": 1, "label_constraints": zone("in", "a")},
        {"id": "follow-a", "role": "follower", "count": 1, "label_constraints": zone("in", "a")},
        {"id": "follow-c", "role": "follower", "count": 1, "label_constraints": zone("in", "c")}]});
    let (status, body) = server.http_json("POST", "/pd/api/v1/config/placement-rule/pd", &bundle).await;
    let warning = "Warning: placement rules pd/follow-a and pd/lead need 2 different stores together";
    assert!(status == 200 && body.contains(warning) && body.contains("a new store needs zone=a"), "{body}");

    let (status, body) = server.http("DELETE", "/pd/api/v1/store/3").await;
    assert!(status == 400 && body.contains("rule pd/follow-c") && body.contains("with zone=c"), "{body}");
    let (status, body) = server.http("DELETE", "/pd/api/v1/store/4").await;
    assert_eq!(status, 200, "{body}");
}

#[tokio::test]
async fn tiflash_is_rejected_while_placement_rules_are_off() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;
    server.post("config", json!({"enable-placement-rules": "false"})).await;
    let tiflash = store(4, &[("engine", "tiflash")]);
    let request = pdpb::PutStoreRequest { header: pd.header(), store: Some(tiflash.clone()) };
    let error = pd.client.put_store(request).await.unwrap().into_inner().header.unwrap().error.unwrap();
    assert!(error.message.starts_with("placement rules is disabled"), "{}", error.message);
    pd.put_store(store(5, &[])).await;

    server.post("config", json!({"enable-placement-rules": "true"})).await;
    pd.put_store(tiflash).await;
}
