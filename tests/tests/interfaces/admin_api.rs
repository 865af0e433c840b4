//! The admin API on the recorded cluster: the life cycle of a store, random requests, and long lists of
//! Regions.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use hyper::Request;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestRng, TestRunner};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::pdpb::{RegionHeartbeatRequest, RequestHeader, pd_client::PdClient};
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http, ports};
use tests::replay::dynamic::{Connection, Wire};
use tests::replay::feed::Feed;
use tests::replay::ids::Raise;
use tests::replay::record;
use tests::replay::server::{HALTED, Server};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_stream::StreamExt;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_is_taken_out_taken_back_labelled_and_forgotten() -> Result<()> {
    let (mut server, feed) = Server::recorded().await?;
    // The stores needed a while to become Serving, so they send new heartbeats.
    feed.stores().await?;
    let base = server.client_url();
    let store = |rest: &str| format!("{base}/pd/api/v1/store/{rest}");
    let expect = async |method: &str, url: String, body: &str, status: u16, text: &str| {
        http::expect(method, &url, body, status, text).await
    };
    expect("POST", store("6/state?state=Offline"), "", 200, "state is updated").await?;
    expect("GET", store("6"), "", 200, "\"state_name\": \"Offline\"").await?;
    expect("GET", format!("{base}/pd/api/v1/regions/check/offline-peer"), "", 200, "{\"count\":30,").await?;
    expect("POST", store("6/state?state=Up"), "", 200, "state is updated").await?;
    expect("POST", store("6/state?state=Up"), "", 200, "state is updated").await?;
    expect("GET", store("6"), "", 200, "\"state_name\": \"Up\"").await?;
    expect("POST", store("6/state?state=up"), "", 200, "state is updated").await?;
    expect("POST", store("6/state?state=down"), "", 400, "invalid state down").await?;
    expect("DELETE", store("6?force=false"), "", 200, "set as Offline").await?;
    expect("POST", store("6/state?state=Up"), "", 200, "state is updated").await?;
    for word in ["no", "2"] {
        expect("DELETE", store(&format!("6?force={word}")), "", 400, "is not valid").await?;
        expect("POST", store(&format!("6/label?force={word}")), "{}", 400, "is not valid").await?;
    }
    expect("GET", store("6"), "", 200, "\"state_name\": \"Up\"").await?;
    expect("DELETE", store("6?force"), "", 200, "set as Offline").await?;
    expect("POST", store("6/state?state=Up"), "", 400, "has been physically destroyed").await?;
    expect("POST", store("99/state?state=Up"), "", 404, "store 99 not found").await?;

    expect("POST", store("1/label"), "{\"zone\": \"\", \"disk\": \"ssd\"}", 200, "label is updated").await?;
    let labels = http::get_json(&store("1")).await?["store"]["labels"].clone();
    let wanted = json!([{"key": "host", "value": "h1"}, {"key": "disk", "value": "ssd"}]);
    ensure!(labels == wanted, "{labels}");
    expect("POST", store("1/label?force"), "{\"zone\": \"z1\"}", 200, "label is updated").await?;
    let labels = http::get_json(&store("1")).await?["store"]["labels"].clone();
    ensure!(labels == json!([{"key": "zone", "value": "z1"}]), "{labels}");
    expect("DELETE", store("1/label"), "\"nope\"", 400, "label key nope does not exist").await?;
    expect("POST", store("1/label"), "{\"a b\": \"x\"}", 400, "a b does not match format").await?;
    expect("POST", store("1/label"), "{\"a\": 7}", 400, "label a: the value must be a string").await?;
    expect("POST", store("1/label"), "{\"a\": ", 400, "unexpected end of JSON input").await?;

    // The limit applies to all labels of a store together, even if they come in several requests.
    let numbered = |from: usize, to: usize| {
        let labels = (from..to).map(|n| (format!("k{n}"), json!("v")));
        Value::Object(labels.collect()).to_string()
    };
    expect("POST", store("1/label"), &numbered(0, 60), 200, "label is updated").await?;
    expect("POST", store("1/label"), &numbered(60, 70), 400, "store 1 would have 71 labels").await?;
    expect("POST", store("1/label"), &numbered(100, 165), 400, "at most 64 are taken").await?;
    let limits = format!("{base}/pd/api/v1/stores/limit");
    let nobody = "{\"rate\": 5, \"labels\": {\"zone\": \"nope\"}}";
    expect("POST", limits, nobody, 400, "no store has the labels zone=nope: no limit is set").await?;

    // A store without Regions is removed quickly. Its record can be deleted, too, and does not return.
    let connection = server.connect(&Wire::compiled()?).await?;
    let header = json!({"cluster_id": server.cluster_id().await?});
    let seventh = json!({"id": 7, "address": ports::store_address(7)?, "version": "8.5.0"});
    connection.ask_json("pdpb.PD/PutStore", &json!({"header": header, "store": seventh})).await?;
    expect("DELETE", store("7"), "", 200, "set as Offline").await?;
    let is_tombstone = async || expect("GET", store("7"), "", 200, "\"state_name\": \"Tombstone\"").await;
    eventually("store 7 is a tombstone", TIMEOUT, is_tombstone).await?;
    expect("POST", store("7/state?state=Up"), "", 410, "store 7 has been removed").await?;
    let forget = format!("{base}/pd/api/v1/stores/remove-tombstone");
    expect("DELETE", forget.clone(), "", 200, "Remove tombstone successfully.").await?;
    expect("GET", store("7"), "", 404, "store 7 not found").await?;
    expect("DELETE", forget, "", 200, "Remove tombstone successfully.").await?;
    server.restart(HALTED).await?;
    expect("GET", store("7"), "", 404, "store 7 not found").await?;
    expect("GET", store("6"), "", 200, "\"physically_destroyed\": true").await?;
    server.passed()
}

/// Paths with placeholders. The inserted text may have further slashes.
const PATHS: &[&str] = &[
    "/pd/api/v1/store/{}",
    "/pd/api/v1/store/1/state?state={}",
    "/pd/api/v1/store/{}/label",
    "/pd/api/v1/stores/check?state={}",
    "/pd/api/v1/stores/{}",
    "/pd/api/v1/labels/stores?name={}&value={}",
    "/pd/api/v1/region/id/{}",
    "/pd/api/v1/region/id/{}/label/{}",
    "/pd/api/v1/region/key/{}?format=hex",
    "/pd/api/v1/region/key/{}",
    "/pd/api/v1/regions/key?key={}&end_key={}&limit={}",
    "/pd/api/v1/regions/key?key={}&format=hex",
    "/pd/api/v1/regions/store/{}?type=leader",
    "/pd/api/v1/regions/store/1?type={}&limit={}",
    "/pd/api/v1/regions/keyspace/id/{}?limit={}",
    "/pd/api/v1/regions/sibling/{}",
    "/pd/api/v1/regions/check/{}",
    "/pd/api/v1/regions/check/hist-keys?bound={}",
    "/pd/api/v1/regions/size?limit={}",
    "/pd/api/v1/regions/replicated?startKey={}&endKey={}",
    "/pd/api/v1/stats/region?start_key={}&end_key={}&{}",
    "/pd/api/v1/config/rules/{}/{}",
    "/pd/api/v1/config/rule/{}/{}",
    "/pd/api/v1/config/placement-rule/{}",
    "/pd/api/v1/config/region-label/rule/{}",
    "/pd/api/v1/config/region-label/rules/ids?{}",
    "/pd/api/v1/min-resolved-ts?scope={}",
    "/pd/api/v1/min-resolved-ts/{}",
    "/pd/api/v1/admin/{}",
    "/pd/api/v1/admin/log",
    "/pd/api/v1/admin/reset-ts",
    "/pd/api/v1/gc/safepoint/{}",
    "/pd/api/v2/gc/safepoint/{}",
    "/pd/api/v2/affinity-groups?ids={}&delete={}",
    "/pd/api/v2/affinity-groups/{}",
    "/pd/api/v2/keyspaces?page_token={}&limit={}",
    "/pd/api/v2/keyspaces/{}",
    "/pd/api/v2/keyspaces/{}/state",
    "/pd/api/v2/keyspaces/id/{}",
    "/resource-manager/api/v1/config/controller",
    "/resource-manager/api/v1/config/group?{}",
    "/resource-manager/api/v1/config/group/{}",
    "/{}/{}",
];

/// Parts of URLs: numbers near limits, keys, valid and invalid escapes, and words from other routes.
fn piece() -> impl Strategy<Value = String> {
    prop_oneof![
        any::<i128>().prop_map(|n| n.to_string()),
        (0_u64..200).prop_map(|n| n.to_string()),
        prop::collection::vec(any::<u8>(), 0..12)
            .prop_map(|bytes| bytes.iter().map(|byte| format!("%{byte:02x}")).collect()),
        prop::collection::vec(any::<u8>(), 0..12).prop_map(hex::encode),
        "[a-zA-Z0-9._~+%:@!$'()*,;=/&?-]{0,16}",
        Just("18446744073709551615".to_owned()),
        Just("leader".to_owned()),
        Just("(((((".to_owned()),
        Just("a{999}{999}{999}".replace(['{', '}'], "%7b")),
    ]
}

/// Bodies: valid JSON of all kinds, invalid JSON, and random bytes.
fn body() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        Just(Vec::new()),
        Just(b"\"zone\"".to_vec()),
        Just(b"{\"zone\": \"z1\"}".to_vec()),
        Just(b"{\"name\": \"rg\", \"mode\": 0, \"state\": \"x\", \"tso\": \"9\"}".to_vec()),
        Just(b"{\"zone\": {\"a\": [1, null]}}".to_vec()),
        Just("[".repeat(50_000).into_bytes()),
        Just(b"{\"a\":1e999}".to_vec()),
        Just(b"[\"keyspaces/0\", \"x\"]".to_vec()),
        prop::collection::vec(any::<u8>(), 0..64),
        "[\\[\\]{}\":,0-9a-z\\\\ ]{0,40}".prop_map(String::into_bytes),
    ]
}

/// Number of requests. The seed is fixed, so each run sends the same ones.
const CASES: u32 = 1_500;
/// Errors for which the recorded tikv/pd responds with status 500.
const RECORDED_500: [&str; 4] =
    ["strconv.Atoi", "ErrInvalidStoreID", "ErrKeyspaceNotFound", "illegal keyspace name"];

#[test]
fn no_input_gives_an_error_of_the_server() -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let (server, feed) = runtime.block_on(Server::recorded())?;
    let base = server.client_url();
    let method = prop::sample::select(vec!["GET", "GET", "POST", "DELETE", "PUT", "PATCH", "HEAD"]);
    let case = (method, prop::sample::select(PATHS), prop::collection::vec(piece(), 3), body());
    let config = Config { cases: CASES, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let outcome = runner.run(&case, |(method, path, pieces, body)| {
        let mut pieces = pieces.into_iter();
        let mut parts = path.split("{}");
        let mut url = format!("{base}{}", parts.next().unwrap_or_default());
        for part in parts {
            url.push_str(&pieces.next().unwrap_or_default());
            url.push_str(part);
        }
        if url.parse::<hyper::Uri>().is_err() {
            return Ok(());
        }
        let ask = |method: &str| -> Result<(u16, String), TestCaseError> {
            let request = Request::builder().method(method).uri(&url).body(body.clone())?;
            let response = runtime.block_on(http::exchange(request));
            let response = response.map_err(|error| TestCaseError::fail(format!("{error:#}")))?;
            Ok((response.status().as_u16(), String::from_utf8_lossy(response.body()).into_owned()))
        };
        let (status, text) = match ask(method)? {
            // Only GET shows the text of the error.
            (500, _) if method == "HEAD" => ask("GET")?,
            response => response,
        };
        let is_recorded = status == 500 && RECORDED_500.iter().any(|recorded| text.contains(recorded));
        prop_assert!(status < 500 || is_recorded, "{method} {url}: {status} {text}");
        Ok(())
    });
    outcome.map_err(|error| anyhow::anyhow!("{error}"))?;
    // The sixty Regions and six stores still exist.
    let regions = runtime.block_on(http::get_json(&format!("{base}/pd/api/v1/regions/count")))?;
    ensure!(regions["count"] == 60, "{regions}");
    drop(feed);
    server.passed()
}

/// Most additional memory that the server may use for a list.
const EXTRA_KIB_MAX: u64 = 16 << 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_list_costs_no_memory() -> Result<()> {
    let (cluster, _feed) = with_first_region_in(60_000).await?;
    let member = &cluster.members()[0];
    let (base, process) = (member.client_url(), member.process());
    // No list was requested before, because memory that the allocator keeps from an earlier list would hide
    // the cost of this one.
    let before_kib = process.reset_peak_memory()?;
    ensure!(
        read_slowly(base.trim_start_matches("http://")).await? > 20 << 20,
        "the list is too short to tell"
    );
    let most_kib = process.peak_memory_kib()?;
    ensure!(most_kib <= before_kib + EXTRA_KIB_MAX, "from {before_kib} to {most_kib} KiB");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_of_many_pages_are_complete() -> Result<()> {
    let (cluster, _feed) = with_first_region_in(5_000).await?;
    let (base, total) = (cluster.members()[0].client_url(), 5_000 + 59);
    let list = async |path: &str| -> Result<Vec<u64>> {
        let response = http::get_json(&format!("{base}/pd/api/v1/regions{path}")).await?;
        let listed = response["regions"].as_array().context("regions")?;
        ensure!(response["count"] == listed.len(), "{path}: {} and {}", response["count"], listed.len());
        Ok(listed.iter().filter_map(|region| region["id"].as_u64()).collect())
    };
    let all = list("").await?;
    ensure!(all.len() == total && all.iter().collect::<BTreeSet<_>>().len() == total, "{}", all.len());
    // Store 1 has a peer of every part and of 29 other Regions. It leads all parts and 9 others.
    ensure!(list("/store/1").await?.len() == total - 30);
    ensure!(list("/store/1?type=leader").await?.len() == total - 50);
    ensure!(list("/store/1?limit=700").await?.len() == 700);
    ensure!(list("/readflow?limit=3").await? == [159, 158, 157]);
    ensure!(list("/check/learner-peer").await? == [107]);
    let stats = http::get_json(&format!("{base}/pd/api/v1/stats/region")).await?;
    ensure!(stats["count"] == total && stats["store_peer_count"]["1"] == total - 30, "{stats}");
    let holes = http::get_json(&format!("{base}/pd/api/v1/regions/range-holes")).await?;
    ensure!(holes == json!([]), "{holes}");
    cluster.passed()
}

/// Starts a member with the recorded cluster, whose first Region is split into this many parts.
async fn with_first_region_in(parts: u64) -> Result<(Cluster, Feed)> {
    let cluster = Cluster::start(Setup { pd_toml: HALTED.to_owned(), ..Setup::of_a_test(1, 0) }).await?;
    let (base, cluster_id) = (cluster.members()[0].client_url(), cluster.client().await?.cluster_id());
    let connection = Connection::open(&Wire::compiled()?, base.trim_start_matches("http://")).await?;
    let mut feed = Feed::new(record::state()?, connection, cluster_id, Raise(0));
    feed.bootstrap().await?;
    feed.all().await?;
    let heartbeats = tokio_stream::iter((0..parts).map(move |n| piece_of_first(n, parts, cluster_id)));
    // The stream stays open, as that of a store.
    let heartbeats = heartbeats.chain(tokio_stream::pending());
    let mut store = PdClient::connect(base.clone()).await?;
    let _responses = store.region_heartbeat(heartbeats).await?;
    eventually("all parts known", TIMEOUT, async || {
        let count = http::get_json(&format!("{base}/pd/api/v1/regions/count")).await?;
        ensure!(count["count"] == parts + 59, "{count}");
        Ok(())
    })
    .await?;
    Ok((cluster, feed))
}

/// Returns the heartbeat of part `n` of Region 100, which ends at "t00001".
fn piece_of_first(n: u64, parts: u64, cluster_id: u64) -> RegionHeartbeatRequest {
    let key = |n: u64| match n {
        0 => Bytes::new(),
        n if n == parts => Bytes::from_static(b"t00001\0\0\xfd"),
        n => format!("s{n:06}").into(),
    };
    let id = if n == 0 { 100 } else { 10_000 + n };
    let peer = |at: u64| Peer { id: id * 10 + at - 1, store_id: at, ..Default::default() };
    let region = Region {
        id,
        start_key: key(n),
        end_key: key(n + 1),
        region_epoch: Some(RegionEpoch { conf_ver: 5, version: 61 }),
        peers: vec![peer(1), peer(2), peer(3)],
        ..Default::default()
    };
    RegionHeartbeatRequest {
        header: Some(RequestHeader { cluster_id, ..Default::default() }),
        region: Some(region),
        leader: Some(peer(1)),
        term: 7,
        approximate_size: (n % 90) << 20,
        approximate_keys: n,
        ..Default::default()
    }
}

/// Reads the list of all Regions slowly. A server that does not wait for its reader would keep the rest in
/// memory.
async fn read_slowly(address: &str) -> Result<usize> {
    let mut socket = TcpStream::connect(address).await?;
    let request = format!("GET /pd/api/v1/regions HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).await?;
    let (mut part, mut total) = (vec![0; 64 << 10], 0);
    loop {
        match socket.read(&mut part).await? {
            0 => return Ok(total),
            read => total += read,
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
