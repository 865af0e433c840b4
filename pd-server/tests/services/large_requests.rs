//! Tests the largest requests that TiKV, TiDB and their tools send, and the log of requests that exceed a
//! limit.

use std::collections::BTreeSet;

use bytes::Bytes;
use pd_kv::keys::Keys;
use pd_kv::state::KeyRange;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use proto::{metapb, pdpb};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::etcd::watch;
use crate::heartbeats::{Heartbeats, region, wait_for_region};
use crate::server::{Deadline, Server, TIMEOUT};

/// Number of tables in a large change of rules. Its request has more than 2 MiB, and it needs about ten log
/// entries.
const TABLES: u64 = 600;
/// TiDB's limit for the partitions of a table.
const PARTITIONS: u64 = 8_192;
const BUNDLES: &str = "/pd/api/v1/config/placement-rule?partial=true";

/// An encoded key in hexadecimal, as long as the first key of a table.
fn key(table: u64) -> String {
    format!("74{table:014x}ff0000000000000000f7")
}

/// A group with two rules for each table. A long constraint makes the change large without making the test
/// slow.
fn bundles(followers: u64) -> Value {
    let constraints = json!([{"key": "zone", "op": "notIn", "values": vec!["z".repeat(60); 30]}]);
    let bundle = |table: u64| {
        let rule = |role: &str, count: u64| {
            json!({"id": role, "role": role, "count": count, "start_key": key(table), "end_key": key(table + 1),
                "label_constraints": constraints})
        };
        json!({"group_id": format!("TiDB_DDL_{table}"), "group_index": 40, "group_override": true,
            "rules": [rule("leader", 1), rule("follower", followers)]})
    };
    (0..TABLES).map(bundle).collect()
}

/// Reads a resource as soon as there is a leader.
async fn get(server: &Server, path: &str) -> Value {
    server.wait_for(path, |_| true).await
}

/// The number of followers that all tables have, or `None` if no table has rules. Fails if the tables differ.
async fn followers(server: &Server) -> Option<u64> {
    let rules = get(server, "/pd/api/v1/config/rules").await;
    let rules = rules.as_array().unwrap();
    let counts =
        rules.iter().filter(|rule| rule["role"] == "follower").map(|rule| rule["count"].as_u64().unwrap());
    let counts: Vec<u64> = counts.collect();
    let count = *counts.first()?;
    assert_eq!(counts, vec![count; TABLES as usize]);
    assert_eq!(rules.len() as u64, 2 * TABLES + 1);
    Some(count)
}

/// Sends a change of rules to the leader, and kills the leader as soon as it has written the staged record
/// with this name.
async fn interrupt(servers: &mut [Server], keys: &Keys, change: &Value, record: &str) {
    let name = get(&servers[0], "/pd/api/v1/leader").await["name"].clone();
    let leader = servers.iter_mut().find(|server| name == server.name).unwrap();
    let key = [&keys.staged_placement_rules()[..], record.as_bytes()].concat().into();
    let mut events = watch(leader.channel().await, WatchCreateRequest { key, ..Default::default() }).await;
    let body = change.to_string();
    let request = format!(
        "POST {BUNDLES} HTTP/1.1\r\nhost: {}\r\ncontent-length: {}\r\n\r\n{body}",
        leader.client,
        body.len()
    );
    let mut socket = TcpStream::connect(&leader.client).await.unwrap();
    socket.write_all(request.as_bytes()).await.unwrap();
    while timeout(TIMEOUT, events.message()).await.unwrap().unwrap().unwrap().events.is_empty() {}
    leader.restart();
    leader.connect().await;
}

async fn count_keys(server: &Server, prefix: Bytes) -> i64 {
    let KeyRange { start: key, end } = KeyRange::prefix(prefix);
    let request = RangeRequest { key, range_end: end.unwrap(), count_only: true, ..Default::default() };
    KvClient::new(server.channel().await).range(request).await.unwrap().into_inner().count
}

#[tokio::test]
async fn a_large_change_of_rules_is_complete_or_absent_after_a_failover() {
    let mut servers = Server::group(3);
    servers[0].connect().await;
    let name = get(&servers[0], "/pd/api/v1/leader").await["name"].clone();
    let pd = servers.iter().find(|server| name == server.name).unwrap().bootstrap().await;
    let keys = Keys::new(pd.cluster_id);

    // The leader almost always dies before the commit here, but a slow test can be too late for that.
    interrupt(&mut servers, &keys, &bundles(2), "part/00000001").await;
    assert!(matches!(followers(&servers[0]).await, None | Some(2)));
    assert_eq!(count_keys(&servers[0], keys.staged_placement_rules()).await, 0);

    interrupt(&mut servers, &keys, &bundles(4), "committed").await;
    assert_eq!(followers(&servers[0]).await, Some(4));
    assert_eq!(count_keys(&servers[0], keys.staged_placement_rules()).await, 0);
    assert_eq!(count_keys(&servers[0], keys.rule_groups()).await, TABLES.cast_signed());
}

#[tokio::test]
async fn large_changes_of_placement_rules_and_label_rules_are_stored() {
    let server = Server::start();
    let keys = Keys::new(server.bootstrap().await.cluster_id);
    let (status, body) = server.http_json("POST", BUNDLES, &bundles(2)).await;
    assert_eq!(status, 200, "{body}");

    let id = |table: u64| format!("schema/{}/{table}", "d".repeat(900));
    let range = |table: u64| json!({"start_key": key(table), "end_key": key(table + 1)});
    let rule = |table: u64| {
        json!({"id": id(table), "labels": [{"key": "merge_option", "value": "deny"}], "rule_type": "key-range",
            "data": [range(table)]})
    };
    let (labels, tables) = ("/pd/api/v1/config/region-label/rules", 2 * TABLES);
    let sets: Value = (0..tables).map(rule).collect();
    let (status, body) = server.http_json("PATCH", labels, &json!({"sets": sets})).await;
    assert_eq!(status, 200, "{body}");
    let ids: Value = (0..tables).map(id).collect();
    let (status, body) = server.http_json("GET", &format!("{labels}/ids"), &ids).await;
    assert_eq!((status, body.matches("merge_option").count() as u64), (200, tables));
    let deletes: Value = (1..tables).map(id).collect();
    let (status, body) = server.http_json("PATCH", labels, &json!({"deletes": deletes})).await;
    assert_eq!(status, 200, "{body}");

    let ranges: Value = (0..2 * PARTITIONS).map(range).collect();
    assert_eq!(
        server.http_json("POST", "/pd/api/v1/regions/accelerate-schedule/batch", &ranges).await.0,
        200
    );

    assert_eq!(count_keys(&server, keys.placement_rules()).await, 2 * TABLES.cast_signed() + 1);
    assert_eq!(count_keys(&server, keys.region_label("")).await, 1);
    assert_eq!(get(&server, labels).await.to_string().matches("merge_option").count(), 1);
}

#[tokio::test]
async fn a_split_into_65_536_regions_is_granted_and_rejections_are_logged_once() {
    let server = Server::with_log_file();
    let mut pd = server.bootstrap().await;
    let heartbeats = Heartbeats::open(&mut pd).await;
    heartbeats.send(&region(7, "", "", 1)).await;
    let mut region = wait_for_region(&mut pd, 7, 1).await;
    // The leader has a peer that it has not reported yet.
    region.peers.push(metapb::Peer { id: 71, store_id: 4, ..Default::default() });
    let header = pd.header();
    let request = |split_count| pdpb::AskBatchSplitRequest {
        header: header.clone(),
        region: Some(region.clone()),
        split_count,
        ..Default::default()
    };
    let granted = pd.client.ask_batch_split(request(65_536)).await.unwrap().into_inner();
    assert_eq!(granted.header.unwrap().error, None);
    let ids = granted.ids.iter().flat_map(|ids| ids.new_peer_ids.iter().chain([&ids.new_region_id]));
    assert_eq!(ids.collect::<BTreeSet<_>>().len(), 3 * 65_536);

    for split_count in [65_537, 65_538] {
        let rejected = pd.client.ask_batch_split(request(split_count)).await.unwrap().into_inner();
        assert!(rejected.header.unwrap().error.is_some());
    }
    assert_eq!(server.http_json("POST", "/pd/api/v1/config", &json!("x".repeat(1 << 20))).await.0, 413);
    let large = metapb::Store { address: "x".repeat(16 << 20), ..Default::default() };
    let request = pdpb::PutStoreRequest { header: pd.header(), store: Some(large) };
    pd.client.put_store(request).await.unwrap_err();

    let expected = [
        ("AskBatchSplit", "65537"),
        ("/pd/api/v1/config", "1 MiB"),
        ("/pdpb.PD/PutStore", "message length too large"),
    ];
    let deadline = Deadline::start();
    for (request, reason) in expected {
        let lines = loop {
            let log = std::fs::read_to_string(server.log_file()).unwrap();
            let lines =
                log.lines().filter(|line| line.contains("request rejected") && line.contains(request));
            let lines: Vec<String> = lines.map(|line| line.replace(',', "")).collect();
            if !lines.is_empty() {
                break lines;
            }
            deadline.pause(&format!("{request} is not in the log: {log}")).await;
        };
        assert!(lines.len() == 1 && lines[0].contains(reason), "{lines:?}");
    }
}

#[tokio::test]
async fn a_store_heartbeat_may_be_larger_during_a_recovery() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let region = metapb::Region { start_key: vec![1; 1 << 20].into(), ..Default::default() };
    let state = proto::raft_serverpb::RegionLocalState { region: Some(region), ..Default::default() };
    let peer = pdpb::PeerReport { region_state: Some(state), ..Default::default() };
    let request = pdpb::StoreHeartbeatRequest {
        header: pd.header(),
        stats: Some(pdpb::StoreStats { store_id: 1, ..Default::default() }),
        store_report: Some(pdpb::StoreReport { peer_reports: vec![peer; 40], ..Default::default() }),
        ..Default::default()
    };
    pd.client.store_heartbeat(request.clone()).await.unwrap_err();
    let plain = pdpb::StoreHeartbeatRequest { store_report: None, ..request.clone() };
    pd.client.store_heartbeat(plain).await.unwrap();
    let recover = "/pd/api/v1/admin/unsafe/remove-failed-stores";
    let (status, body) = server.http_json("POST", recover, &json!({"auto-detect": true})).await;
    assert_eq!(status, 200, "{body}");
    let response = pd.client.store_heartbeat(request).await.unwrap().into_inner();
    assert_eq!(response.header.unwrap().error, None);
}

#[tokio::test]
async fn a_range_of_regions_without_a_limit_is_not_cut() {
    const REGIONS: u64 = 10_250;
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let heartbeats = Heartbeats::open(&mut pd).await;
    for id in 1..=REGIONS {
        let [start_key, end_key] = [id, id + 1].map(|number| Bytes::from(format!("{number:05}")));
        heartbeats.send(&metapb::Region { start_key, end_key, ..region(100 + id, "", "", 2) }).await;
    }
    let deadline = Deadline::start();
    while get(&server, "/pd/api/v1/regions/count").await["count"] != REGIONS {
        deadline.pause("some Regions do not appear").await;
    }
    let listed = get(&server, "/pd/api/v1/regions/key?key=00002&end_key=10249&limit=-1").await;
    let regions = listed["regions"].as_array().unwrap();
    assert_eq!((&listed["count"], regions.len(), &regions[0]["id"]), (&json!(10_247), 10_247, &json!(102)));
    let everything = json!({"start_key": "", "end_key": "", "retry_limit": 0});
    let (status, body) = server.http_json("POST", "/pd/api/v1/regions/scatter", &everything).await;
    assert_eq!(status, 200, "{body}");
}

#[tokio::test]
async fn a_statement_may_have_a_million_ranges_and_a_scan_returns_a_whole_large_table() {
    const REGIONS: u64 = 100_100;
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let heartbeats = Heartbeats::open(&mut pd).await;
    let key = |number: u64| Bytes::from(format!("{number:09}"));
    for id in 0..REGIONS {
        let (start_key, end_key) = (key(1_000 * id), key(1_000 * (id + 1)));
        heartbeats.send(&metapb::Region { start_key, end_key, ..region(100 + id, "", "", 2) }).await;
    }
    let deadline = Deadline::start();
    while get(&server, "/pd/api/v1/regions/count").await["count"] != REGIONS {
        deadline.pause("some Regions do not appear").await;
    }
    let mut client = pd.client.clone().max_decoding_message_size(usize::MAX);
    let range = |start, end| pdpb::KeyRange { start_key: key(start), end_key: key(end) };
    let statement = (0..1_000_000).map(|row| range(2 * row, 2 * row + 1)).collect();
    for (ranges, limit, found) in [(statement, 128, 128), (vec![range(0, 1_000 * REGIONS)], -1, REGIONS)] {
        let request =
            pdpb::BatchScanRegionsRequest { header: pd.header(), ranges, limit, ..Default::default() };
        let response = client.batch_scan_regions(request).await.unwrap().into_inner();
        assert_eq!((response.header.unwrap().error, response.regions.len() as u64), (None, found));
    }
    // This second huge response needs the permit of the first.
    let request = pdpb::ScanRegionsRequest { header: pd.header(), ..Default::default() };
    assert_eq!(client.scan_regions(request).await.unwrap().into_inner().regions.len() as u64, REGIONS);
}

#[tokio::test]
async fn partial_false_keeps_the_other_groups_as_in_tikv_pd() {
    let server = Server::start();
    server.bootstrap().await;
    let bundle = json!([{"group_id": "mine", "rules": [{"id": "all", "role": "voter", "count": 1}]}]);
    for (query, rules) in [("?partial=false", 2), ("", 1)] {
        let path = format!("/pd/api/v1/config/placement-rule{query}");
        let (status, body) = server.http_json("POST", &path, &bundle).await;
        assert_eq!(status, 200, "{body}");
        assert_eq!(get(&server, "/pd/api/v1/config/rules").await.as_array().unwrap().len(), rules, "{query}");
    }
}

#[tokio::test]
async fn a_job_of_balance_range_may_have_a_range_for_each_partition() {
    let server = Server::start();
    server.bootstrap().await;
    let keys =
        |first: u64| (0..PARTITIONS).map(|n| format!("t{:017}", 2 * n + first)).collect::<Vec<_>>().join(",");
    let job = json!({"name": "balance-range-scheduler", "engine": "tikv", "rule": "leader-scatter",
        "alias": format!("{}.{}.partition(p0,p1)", "d".repeat(64), "t".repeat(64)), "start-key": keys(0), "end-key": keys(1)});
    let (status, body) = server.http_json("POST", "/pd/api/v1/schedulers", &job).await;
    assert_eq!(status, 200, "{body}");
    let jobs = get(&server, "/pd/api/v1/scheduler-config/balance-range-scheduler/list").await;
    assert_eq!(jobs[0]["ranges"].as_array().unwrap().len() as u64, PARTITIONS);
}
