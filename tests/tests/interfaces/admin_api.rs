//! Tests of the admin API: any member answers, writes are visible at once, and no input causes a server error.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestRng, TestRunner};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::pdpb::{RegionHeartbeatRequest, RequestHeader, pd_client::PdClient};
use serde_json::{Value, json};
use tests::cluster::{Cluster, Setup, TIMEOUT, eventually, ports};
use tests::membership::under_one_leader;
use tests::replay::dynamic::{Connection, Wire};
use tests::replay::feed::Feed;
use tests::replay::ids::Raise;
use tests::replay::record;
use tests::replay::server::Server;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_stream::StreamExt;

/// Scheduling is halted, so that the recorded cluster does not change.
const HALTED: &str = "[schedule]\nhalt-scheduling = true\n";

#[derive(Debug)]
struct ReceivedAnswer {
    status: u16,
    kind: String,
    body: String,
}

impl ReceivedAnswer {
    fn json(&self) -> Result<Value> {
        serde_json::from_str(&self.body).with_context(|| format!("no JSON: {self:?}"))
    }
}

async fn ask_with(
    header: Option<(&str, &str)>,
    method: &str,
    url: &str,
    body: Vec<u8>,
) -> Result<ReceivedAnswer> {
    let mut request = Request::builder().method(method.parse::<Method>()?).uri(url);
    if let Some((name, value)) = header {
        request = request.header(name, value);
    }
    let client = Client::builder(TokioExecutor::new()).build_http::<Full<Bytes>>();
    let exchange = async {
        let answer = client.request(request.body(Full::new(Bytes::from(body)))?).await?;
        let (parts, body) = answer.into_parts();
        let kind =
            parts.headers.get("content-type").map(|kind| kind.to_str().map(str::to_owned)).transpose()?;
        let body = body.collect().await?.to_bytes();
        let body = String::from_utf8_lossy(&body).into_owned();
        Ok::<_, anyhow::Error>(ReceivedAnswer {
            status: parts.status.as_u16(),
            kind: kind.unwrap_or_default(),
            body,
        })
    };
    tokio::time::timeout(TIMEOUT, exchange).await?.with_context(|| format!("{method} {url}"))
}

async fn ask(method: &str, url: &str, body: &str) -> Result<ReceivedAnswer> {
    ask_with(None, method, url, body.as_bytes().to_vec()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_member_answers_by_the_leader_and_alone_what_it_knows_itself() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 1)).await?;
    let urls = cluster.endpoints();
    let leader = under_one_leader(&cluster, async |leader| {
        by_the_leader(&urls, (leader + 1) % 3, (leader + 2) % 3).await?;
        Ok(leader)
    })
    .await?;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let one = &urls[followers[0]];

    // Each member has its own log level.
    let level = ask("POST", &format!("{one}/pd/api/v1/admin/log"), "\"debug\"").await?;
    ensure!((level.status, level.body.as_str()) == (200, "\"The log level is updated.\"\n"), "{level:?}");
    let debugs = async |at: usize| -> Result<bool> {
        Ok(cluster.members()[at].process().log_text()?.contains(" DEBUG "))
    };
    eventually("a debug line of the one", TIMEOUT, async || {
        ensure!(debugs(followers[0]).await?, "none yet");
        Ok(())
    })
    .await?;
    ensure!(!debugs(followers[1]).await?, "the other was not asked");

    // A single member has no leader. It still answers requests for its own data, and refuses all others in the format
    // of their route.
    cluster.member(leader).kill()?;
    cluster.member(followers[1]).kill()?;
    let one = urls[followers[0]].clone();
    for path in ["ping", "status", "version", "health"] {
        let alone = ask("GET", &format!("{one}/pd/api/v1/{path}"), "").await?;
        ensure!(alone.status == 200, "{path}: {alone:?}");
    }
    eventually("the member knows no leader", TIMEOUT, async || {
        let refused = ask("GET", &format!("{one}/pd/api/v1/stores"), "").await?;
        ensure!(refused.status == 503 && refused.body.contains("redirect finds no leader"), "{refused:?}");
        let refused = ask("GET", &format!("{one}/pd/api/v2/why/store/1"), "").await?;
        ensure!(refused.status == 503 && refused.json()?["code"] == "NO_LEADER", "{refused:?}");
        Ok(())
    })
    .await?;
    cluster.passed()
}

/// Checks the answers of two followers that forward requests to the leader.
async fn by_the_leader(urls: &[String], one: usize, other: usize) -> Result<()> {
    let (one, other) = (&urls[one], &urls[other]);
    // All members give the same answer, even for a path with doubled slashes.
    let mut seen = BTreeSet::new();
    for url in urls {
        let stores = ask("GET", &format!("{url}//pd/api/v1/stores"), "").await?;
        ensure!(stores.status == 200 && stores.kind == "application/json; charset=UTF-8", "{stores:?}");
        seen.insert(stores.json()?["stores"][0]["store"]["id"].as_u64().context("a store id")?);
        let regions = ask("GET", &format!("{url}/pd/api/v1/regions"), "").await?;
        ensure!(regions.status == 200 && regions.kind == "application/octet-stream", "{regions:?}");
        let unknown = ask("GET", &format!("{url}/pd/api/v1/regions/check/bogus"), "").await?;
        ensure!((unknown.status, unknown.body.as_str()) == (404, "404 page not found\n"), "{unknown:?}");
    }
    ensure!(seen.len() == 1, "members disagree about the one store: {seen:?}");
    let store = seen.first().context("a store")?;

    // A write through one follower is visible through the other.
    let labels = format!("pd/api/v1/store/{store}/label");
    let written = ask("POST", &format!("{one}/{labels}"), "{\"zone\": \"z9\"}").await?;
    ensure!(
        (written.status, written.body.as_str()) == (200, "\"The store's label is updated.\"\n"),
        "{written:?}"
    );
    let read = ask("GET", &format!("{other}/pd/api/v1/store/{store}"), "").await?.json()?;
    ensure!(read["store"]["labels"] == json!([{"key": "zone", "value": "z9"}]), "{read}");

    // A request is forwarded only once.
    let hop = Some(("PD-Redirector", "pd-x"));
    let stores = format!("{one}/pd/api/v1/stores");
    let refused = ask_with(hop, "GET", &stores, Vec::new()).await?;
    ensure!(refused.status == 500 && refused.body.contains("redirect to not leader"), "{refused:?}");
    // A body that is too large is refused, and the client can read the reason.
    let huge = ask_with(None, "POST", &format!("{one}/{labels}"), vec![b' '; (16 << 20) + 1]).await?;
    ensure!(huge.status == 413, "{huge:?}");
    let large = ask_with(None, "POST", &format!("{one}/{labels}"), vec![b' '; (1 << 20) + 1]).await?;
    ensure!(large.status == 413, "{large:?}");
    Ok(())
}

/// Starts a member with the recorded cluster, which has six stores and sixty Regions.
async fn recorded() -> Result<(Server, Feed, Wire)> {
    let wire = Wire::compiled()?;
    let server = Server::start(HALTED).await?;
    let cluster_id = server.cluster_id().await?;
    let mut feed = Feed::new(record::state()?, server.connect(&wire).await?, cluster_id, Raise(0));
    feed.bootstrap().await?;
    feed.all().await.with_context(|| server.log_tail())?;
    Ok((server, feed, wire))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_is_taken_out_taken_back_labelled_and_forgotten() -> Result<()> {
    let (mut server, feed, wire) = recorded().await?;
    // The stores needed a while to become Serving, so they send new heartbeats.
    feed.stores().await?;
    let base = server.client_url();
    let store = |rest: &str| format!("{base}/pd/api/v1/store/{rest}");
    let expect = async |method: &str, url: String, body: &str, status: u16, text: &str| -> Result<()> {
        let answer = ask(method, &url, body).await?;
        let good = answer.status == status && answer.body.contains(text);
        ensure!(good, "{method} {url} {body}: wanted {status} {text}, got {answer:?}");
        Ok(())
    };
    expect("POST", store("6/state?state=Offline"), "", 200, "state is updated").await?;
    expect("GET", store("6"), "", 200, "\"state_name\": \"Offline\"").await?;
    expect("GET", format!("{base}/pd/api/v1/regions/check/offline-peer"), "", 200, "{\"count\":30,").await?;
    expect("POST", store("6/state?state=Up"), "", 200, "state is updated").await?;
    expect("POST", store("6/state?state=Up"), "", 200, "state is updated").await?;
    expect("GET", store("6"), "", 200, "\"state_name\": \"Up\"").await?;
    expect("POST", store("6/state?state=up"), "", 200, "state is updated").await?;
    expect("POST", store("6/state?state=down"), "", 400, "invalid state down").await?;
    for word in ["false", "0", "no"] {
        expect("DELETE", store(&format!("6?force={word}")), "", 400, "is not understood").await?;
        expect("POST", store(&format!("6/label?force={word}")), "{}", 400, "is not understood").await?;
    }
    expect("GET", store("6"), "", 200, "\"state_name\": \"Up\"").await?;
    expect("DELETE", store("6?force"), "", 200, "set as Offline").await?;
    expect("POST", store("6/state?state=Up"), "", 400, "has been physically destroyed").await?;
    expect("POST", store("99/state?state=Up"), "", 404, "store 99 not found").await?;

    expect("POST", store("1/label"), "{\"zone\": \"\", \"disk\": \"ssd\"}", 200, "label is updated").await?;
    let labels = ask("GET", &store("1"), "").await?.json()?["store"]["labels"].clone();
    let wanted = json!([{"key": "host", "value": "h1"}, {"key": "disk", "value": "ssd"}]);
    ensure!(labels == wanted, "{labels}");
    expect("POST", store("1/label?force"), "{\"zone\": \"z1\"}", 200, "label is updated").await?;
    let labels = ask("GET", &store("1"), "").await?.json()?["store"]["labels"].clone();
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
    let connection = server.connect(&wire).await?;
    let header = json!({"cluster_id": server.cluster_id().await?});
    let seventh = json!({"id": 7, "address": ports::store_address(7)?, "version": "8.5.0"});
    connection.ask_json("pdpb.PD/PutStore", &json!({"header": header, "store": seventh})).await?;
    expect("DELETE", store("7"), "", 200, "set as Offline").await?;
    eventually("store 7 is a tombstone", TIMEOUT, async || {
        let seen = ask("GET", &store("7"), "").await?;
        ensure!(seen.body.contains("\"state_name\": \"Tombstone\""), "{seen:?}");
        Ok(())
    })
    .await?;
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
/// Errors for which the recorded tikv/pd answers with status 500.
const RECORDED_500: [&str; 4] =
    ["strconv.Atoi", "ErrInvalidStoreID", "ErrKeyspaceNotFound", "illegal keyspace name"];

#[test]
fn no_input_gives_an_error_of_the_server() -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let (server, feed, _) = runtime.block_on(recorded())?;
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
        let ask = |method| {
            let answer = runtime.block_on(ask_with(None, method, &url, body.clone()));
            answer.map_err(|error| TestCaseError::fail(format!("{error:#}")))
        };
        let mut answer = ask(method)?;
        if method == "HEAD" && answer.status == 500 {
            // Only GET shows the text of the error.
            answer = ask("GET")?;
        }
        let is_recorded = answer.status == 500 && RECORDED_500.iter().any(|text| answer.body.contains(text));
        prop_assert!(answer.status < 500 || is_recorded, "{method} {url}: {answer:?}");
        Ok(())
    });
    outcome.map_err(|error| anyhow::anyhow!("{error}"))?;
    // The sixty Regions and six stores still exist.
    let regions = runtime.block_on(ask("GET", &format!("{base}/pd/api/v1/regions/count"), ""))?;
    ensure!(regions.json()?["count"] == 60, "{regions:?}");
    drop(feed);
    server.passed()
}

/// Most additional memory that the server may use for a list.
const EXTRA_KIB_MAX: u64 = 16 << 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_list_costs_no_memory() -> Result<()> {
    let (cluster, _feed) = with_first_region_in(60_000).await?;
    let member = &cluster.members()[0];
    let (base, pid) = (member.client_url(), member.process().pid().context("a process")?);
    // No list was requested before, because memory that the allocator keeps from an earlier list would hide the cost of
    // this one.
    std::fs::write(format!("/proc/{pid}/clear_refs"), "5")?;
    let before_kib = memory_kib(pid, "VmRSS")?;
    ensure!(
        read_slowly(base.trim_start_matches("http://")).await? > 20 << 20,
        "the list is too short to tell"
    );
    let most_kib = memory_kib(pid, "VmHWM")?;
    ensure!(most_kib <= before_kib + EXTRA_KIB_MAX, "from {before_kib} to {most_kib} KiB");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_of_many_pages_are_complete() -> Result<()> {
    let (cluster, _feed) = with_first_region_in(5_000).await?;
    let (base, total) = (cluster.members()[0].client_url(), 5_000 + 59);
    let list = async |path: &str| -> Result<Vec<u64>> {
        let answer = ask("GET", &format!("{base}/pd/api/v1/regions{path}"), "").await?.json()?;
        let listed = answer["regions"].as_array().context("regions")?;
        ensure!(answer["count"] == listed.len(), "{path}: {} and {}", answer["count"], listed.len());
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
    let stats = ask("GET", &format!("{base}/pd/api/v1/stats/region"), "").await?.json()?;
    ensure!(stats["count"] == total && stats["store_peer_count"]["1"] == total - 30, "{stats}");
    let holes = ask("GET", &format!("{base}/pd/api/v1/regions/range-holes"), "").await?.json()?;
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
    let _answers = store.region_heartbeat(heartbeats).await?;
    eventually("all parts known", TIMEOUT, async || {
        let count = ask("GET", &format!("{base}/pd/api/v1/regions/count"), "").await?.json()?;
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

/// Reads the list of all Regions slowly. A server that does not wait for its reader would keep the rest in memory.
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

/// Returns a value from `/proc/{pid}/status` in KiB.
fn memory_kib(pid: u32, name: &str) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find(|line| line.starts_with(name)).with_context(|| format!("no {name}"))?;
    let number: String = line.chars().filter(char::is_ascii_digit).collect();
    Ok(number.parse()?)
}
