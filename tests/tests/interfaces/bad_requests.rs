//! Invalid requests to PD. Each gets a clear error in the format that clients expect, and changes nothing.

use anyhow::{Context, Result, bail, ensure};
use hyper::Method;
use serde_json::{Value, json};
use tests::cluster::{Cluster, Setup, TIMEOUT, eventually, http, ports};
use tests::replay::dynamic::{Connection, StreamEvent, Wire, code_name, from_json, to_json};
use tests::replay::feed::Feed;
use tests::replay::ids::Raise;
use tests::replay::record;
use tests::replay::server::Server;
use tonic::Code;

/// Scheduling is halted, so that only the requests could change something.
const HALTED: &str = "[schedule]\nhalt-scheduling = true\n";

/// Expected form of an error: a gRPC status, or an error in the response header.
#[derive(Debug)]
enum ExpectedError {
    Status(&'static str),
    Header(&'static str),
    /// No error, but an answer without this field.
    Nothing(&'static str),
}

/// An invalid request: RPC, request without header, expected form of the error, and words that its text must have.
type WrongRequest = (&'static str, Value, ExpectedError, &'static [&'static str]);

fn before_bootstrap(address: &str) -> Vec<WrongRequest> {
    let refused = || ExpectedError::Header("NOT_BOOTSTRAPPED");
    let words: &[&str] = &["not bootstrapped"];
    vec![
        ("pdpb.PD/GetStore", json!({"store_id": 1}), refused(), words),
        ("pdpb.PD/PutStore", json!({"store": {"id": 1, "address": address}}), refused(), words),
        ("pdpb.PD/GetAllStores", json!({}), refused(), words),
        ("pdpb.PD/StoreHeartbeat", json!({"stats": {"store_id": 1}}), refused(), words),
        ("pdpb.PD/GetRegion", json!({"region_key": "YQ=="}), refused(), words),
        ("pdpb.PD/ScanRegions", json!({"limit": 1}), refused(), words),
        ("pdpb.PD/AskBatchSplit", json!({"region": {"id": 2}, "split_count": 1}), refused(), words),
        ("pdpb.PD/GetGCSafePoint", json!({}), refused(), words),
        (
            "pdpb.PD/Bootstrap",
            json!({"store": {"id": 1, "address": address}, "region": {"id": 2, "start_key": "YQ==",
                "region_epoch": {"conf_ver": 1, "version": 1}, "peers": [{"id": 3, "store_id": 1}]}}),
            ExpectedError::Header("UNKNOWN"),
            &["key range"],
        ),
    ]
}

/// `address` is that of store 1, and `other` belongs to no store.
fn after_bootstrap(address: &str, other: &str) -> Vec<WrongRequest> {
    let peers =
        json!([{"id": 1050, "store_id": 6}, {"id": 1051, "store_id": 1}, {"id": 1052, "store_id": 2}]);
    let region = |start: &str, end: &str, version: u32| {
        json!({"id": 105, "start_key": start, "end_key": end, "peers": peers.clone(),
            "region_epoch": {"conf_ver": 5, "version": version}})
    };
    let (start, end) = ("dDAwMDA1AAD9", "dDAwMDA2AAD9");
    let heartbeat =
        |region: Value| json!({"region": region, "leader": {"id": 1050, "store_id": 6}, "term": 6});
    vec![
        ("pdpb.PD/GetStore", json!({"store_id": 77}), ExpectedError::Header("UNKNOWN"), &["77", "not found"]),
        (
            "pdpb.PD/StoreHeartbeat",
            json!({"stats": {"store_id": 77}}),
            ExpectedError::Header("UNKNOWN"),
            &["77", "not found"],
        ),
        (
            "pdpb.PD/ReportMinResolvedTS",
            json!({"store_id": 77}),
            ExpectedError::Status("UNKNOWN"),
            &["77", "not found"],
        ),
        ("pdpb.PD/GetRegionByID", json!({"region_id": 7777}), ExpectedError::Nothing("region"), &[]),
        (
            "pdpb.PD/ScanRegions",
            json!({"start_key": end, "end_key": start}),
            ExpectedError::Nothing("regions"),
            &[],
        ),
        (
            "pdpb.PD/PutStore",
            json!({"store": {"id": 50, "address": address, "version": "8.5.0"}}),
            ExpectedError::Header("UNKNOWN"),
            &["duplicated store address", "50", "already registered by", "pd-ctl store delete 1 --lost"],
        ),
        (
            "pdpb.PD/PutStore",
            json!({"store": {"id": 51, "address": other, "version": "eight"}}),
            ExpectedError::Header("UNKNOWN"),
            &["eight"],
        ),
        (
            "pdpb.PD/RegionHeartbeat",
            heartbeat(region(start, end, 59)),
            ExpectedError::Header("UNKNOWN"),
            &["stale", "59", "60"],
        ),
        (
            "pdpb.PD/RegionHeartbeat",
            heartbeat(region(end, start, 61)),
            ExpectedError::Header("UNKNOWN"),
            &["105"],
        ),
        // Overlaps its neighbour 106, whose version 60 is newer.
        (
            "pdpb.PD/RegionHeartbeat",
            json!({"region": {"id": 500, "start_key": start, "end_key": "dDAwMDA3AAD9", "peers": [{"id": 5000, "store_id": 6}],
                "region_epoch": {"conf_ver": 5, "version": 59}}, "leader": {"id": 5000, "store_id": 6}, "term": 6}),
            ExpectedError::Header("UNKNOWN"),
            &["stale", "59", "60"],
        ),
        (
            "pdpb.PD/Bootstrap",
            json!({"store": {"id": 9, "address": other}, "region": {"id": 900,
                "region_epoch": {"conf_ver": 1, "version": 1}, "peers": [{"id": 901, "store_id": 9}]}}),
            ExpectedError::Header("ALREADY_BOOTSTRAPPED"),
            &["already bootstrapped"],
        ),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_requests_are_refused_by_name_and_change_nothing() -> Result<()> {
    let (address, other) = (record::first_store_address()?, ports::store_address(51)?);
    let server = Server::start(HALTED).await?;
    let id = server.cluster_id().await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    all_refused(&connection, id, before_bootstrap(&address)).await?;

    let mut feed = Feed::new(record::state()?, connection.clone(), id, Raise(0));
    feed.bootstrap().await?;
    feed.all().await?;
    let before = everything(&connection, id).await?;
    all_refused(&connection, id, after_bootstrap(&address, &other)).await?;
    for (rpc, request, _, _) in after_bootstrap(&address, &other) {
        let answered = ask(&connection, rpc, request, id + 1).await?;
        let text = format!("need {id} but got {}", id + 1);
        let refused = answered.code == "FAILED_PRECONDITION" && answered.text.contains(&text);
        ensure!(refused, "{rpc} for another cluster: {answered:?}");
    }
    let after = everything(&connection, id).await?;
    ensure!(before == after, "refused requests changed something:\n{before}\n{after}");
    server.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_of_a_stale_region_is_refused_with_both_epochs() -> Result<()> {
    // PD allocates IDs for splits here, but creates no operators for the Regions.
    let limits = "leader-schedule-limit = 0\nregion-schedule-limit = 0\nreplica-schedule-limit = 0\n";
    let server = Server::start(&format!("[schedule]\n{limits}")).await?;
    let id = server.cluster_id().await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    let mut feed = Feed::new(record::state()?, connection.clone(), id, Raise(0));
    feed.bootstrap().await?;
    feed.all().await?;
    let region = |conf_ver: u32, version: u32| json!({"region": {"id": 105, "region_epoch": {"conf_ver": conf_ver, "version": version}}, "split_count": 1});
    let refused = || ExpectedError::Header("UNKNOWN");
    let rpc = "pdpb.PD/AskBatchSplit";
    let unknown =
        json!({"region": {"id": 7777, "region_epoch": {"conf_ver": 5, "version": 60}}, "split_count": 1});
    let cases: Vec<WrongRequest> = vec![
        (rpc, region(5, 59), refused(), &["5", "59", "60"]),
        (rpc, region(4, 60), refused(), &["4", "5", "60"]),
        (rpc, unknown, refused(), &["7777"]),
        (rpc, json!({"split_count": 1}), ExpectedError::Header("REGION_NOT_FOUND"), &[]),
    ];
    all_refused(&connection, id, cases).await?;
    let granted = ask(&connection, rpc, region(5, 60), id).await?;
    ensure!(
        granted.answer["ids"].as_array().is_some_and(|ids| ids.len() == 1),
        "the present epoch: {granted:?}"
    );
    server.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_http_requests_are_refused_with_a_text() -> Result<()> {
    let server = Server::start(HALTED).await?;
    let id = server.cluster_id().await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    let mut feed = Feed::new(record::state()?, connection.clone(), id, Raise(0));
    feed.bootstrap().await?;
    feed.all().await?;
    let before = everything(&connection, id).await?;
    let cases = [
        (Method::DELETE, "/pd/api/v1/store/77", "77"),
        (Method::DELETE, "/pd/api/v1/store/one", "one"),
        (Method::GET, "/pd/api/v1/no-such-page", ""),
        (Method::POST, "/pd/api/v1/version", ""),
    ];
    for (method, path, word) in cases {
        let (status, body) = http::request(method.clone(), &format!("{}{path}", server.client_url())).await?;
        let text = String::from_utf8_lossy(&body);
        ensure!(status.is_client_error(), "{method} {path}: {status} {text}");
        ensure!(text.contains(word), "{method} {path} does not name {word}: {text}");
    }
    ensure!(everything(&connection, id).await? == before, "refused requests changed something");
    server.passed()
}

/// Sends a wrong cluster ID, or none, in the first message of a stream and in a later one. MetaStorage ignores the
/// cluster ID, as in the recording, and token buckets have none.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_stream_refuses_another_cluster_at_every_message() -> Result<()> {
    let server = Server::start(HALTED).await?;
    let id = server.cluster_id().await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    Feed::new(record::state()?, connection.clone(), id, Raise(0)).bootstrap().await?;
    let before = eventually("its store in service", TIMEOUT, async || {
        let all = everything(&connection, id).await?;
        ensure!(all[0]["stores"][0]["node_state"] == "Serving", "{all}");
        Ok(all)
    })
    .await?;
    // The numbers say how many correct messages come first. They change nothing.
    let streams = [
        ("pdpb.PD/Tso", json!({"count": 1}), &[0, 1][..]),
        ("pdpb.PD/ReportBuckets", json!({"buckets": {"region_id": 107, "version": 1}}), &[0, 1]),
        ("pdpb.PD/RegionHeartbeat", json!({"region": {"id": 107}}), &[0]),
    ];
    for (name, request, rights) in streams {
        let rpc = connection.wire().rpc(name)?;
        let message = |cluster_id: u64| {
            let mut request = request.clone();
            request["header"] = json!({"cluster_id": cluster_id.to_string()});
            from_json(&rpc.request, &request)
        };
        for (wrong, rights) in [id + 1, 0].into_iter().flat_map(|id| rights.iter().map(move |n| (id, *n))) {
            let mut stream = connection.stream(&rpc);
            for _ in 0..rights {
                stream.send(message(id)?).await?;
            }
            stream.send(message(wrong)?).await?;
            let mut answers = 0;
            let status = loop {
                match tokio::time::timeout(TIMEOUT, stream.next()).await.context(name)? {
                    Some(StreamEvent::Answer(_)) => answers += 1,
                    Some(StreamEvent::End(status)) => break status,
                    None => bail!("{name} ended without a status"),
                }
            };
            ensure!(answers <= rights, "{name} answers cluster {wrong}");
            let text = format!("need {id} but got {wrong}");
            let refused = status.code() == Code::FailedPrecondition && status.message().contains(&text);
            ensure!(refused, "{name} for cluster {wrong} after {rights} right messages: {status:?}");
        }
    }
    ensure!(everything(&connection, id).await? == before, "refused messages changed something");
    server.passed()
}

/// Sends reversed, empty and overlapping ranges to every RPC that takes a range.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reversed_and_overlapping_ranges_change_nothing() -> Result<()> {
    let server = Server::start(HALTED).await?;
    let id = server.cluster_id().await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    let mut feed = Feed::new(record::state()?, connection.clone(), id, Raise(0));
    feed.bootstrap().await?;
    feed.all().await?;
    let before = everything(&connection, id).await?;
    let heartbeat = |id: u64, start: &str, end: &str, version: u64| {
        json!({"region": {"id": id, "start_key": start, "end_key": end,
            "peers": [{"id": 5000, "store_id": 6}], "region_epoch": {"conf_ver": 5, "version": version}},
            "leader": {"id": 5000, "store_id": 6}, "term": 6})
    };
    // Region 105 has the keys from t00005 to t00006, and Region 106 those from t00006 to t00007.
    let (a, b, c) = ("dDAwMDA1AAD9", "dDAwMDA2AAD9", "dDAwMDA3AAD9");
    let rpc = "pdpb.PD/RegionHeartbeat";
    let unknown = || ExpectedError::Header("UNKNOWN");
    let cases: Vec<WrongRequest> = vec![
        // The version is newer than any other, so that only the range is wrong. It is reversed or empty.
        (rpc, heartbeat(500, b, a, 99), unknown(), &["500"]),
        (rpc, heartbeat(500, a, a, 99), unknown(), &["500"]),
        (rpc, heartbeat(105, c, a, 99), unknown(), &["105"]),
        // These ranges cover all Regions, two neighbours, or a part of one Region. Each has an older version than the
        // Regions that it overlaps.
        (rpc, heartbeat(500, "", "", 1), unknown(), &["stale", "500"]),
        (rpc, heartbeat(500, a, c, 2), unknown(), &["stale", "500"]),
        (rpc, heartbeat(500, "dDAwMDA1AAE=", "dDAwMDA1AAI=", 59), unknown(), &["stale", "500"]),
    ];
    all_refused(&connection, id, cases).await?;
    let scans = vec![
        (
            "pdpb.PD/ScanRegions",
            json!({"start_key": c, "end_key": a}),
            ExpectedError::Nothing("regions"),
            &[][..],
        ),
        (
            "pdpb.PD/ScanRegions",
            json!({"start_key": a, "end_key": a, "limit": 5}),
            ExpectedError::Nothing("regions"),
            &[],
        ),
    ];
    all_refused(&connection, id, scans).await?;
    // PD only logs a report of a split. It creates no Regions from it.
    let regions: Vec<Value> = [(b, a), (a, c)]
        .iter()
        .map(|(start, end)| heartbeat(700, start, end, 99)["region"].clone())
        .collect();
    ask(&connection, "pdpb.PD/ReportBatchSplit", json!({"regions": regions}), id).await?;
    let after = everything(&connection, id).await?;
    ensure!(before == after, "wrong ranges changed something:\n{before}\n{after}");
    server.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_refuses_with_the_words_that_clients_look_for() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let id = cluster.client().await?.cluster_id();
    let wire = Wire::compiled()?;
    let followers: Vec<String> = cluster
        .members()
        .iter()
        .enumerate()
        .filter(|(at, _)| *at != leader)
        .map(|(_, member)| member.client_url().replace("http://", ""))
        .collect();
    for address in followers {
        let connection = Connection::open(&wire, &address).await?;
        let calls = [
            ("pdpb.PD/AllocID", json!({})),
            ("pdpb.PD/Tso", json!({"count": 1})),
            ("pdpb.PD/IsBootstrapped", json!({})),
            ("pdpb.PD/GetAllStores", json!({})),
            ("meta_storagepb.MetaStorage/Get", json!({"key": "YQ=="})),
        ];
        for (rpc, request) in calls {
            let answered = ask(&connection, rpc, request, id).await?;
            let refused = answered.code == "UNAVAILABLE" && answered.text.contains("not leader");
            ensure!(refused, "{rpc} of a follower: {answered:?}");
        }
        // Every member answers `GetMembers`. A new follower may need a heartbeat to know its leader.
        eventually("the follower naming the leader", TIMEOUT, async || {
            let members = connection.ask_json("pdpb.PD/GetMembers", &json!({})).await?;
            ensure!(members["leader"]["name"] == cluster.members()[leader].name(), "{members}");
            Ok(())
        })
        .await?;
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_rpc_is_unimplemented_by_name() -> Result<()> {
    let server = Server::start(HALTED).await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    let answered = ask(&connection, "pdpb.PD/SyncMaxTS", json!({}), 1).await?;
    ensure!(answered.code == "UNIMPLEMENTED", "{answered:?}");
    let answered = ask(&connection, "keyspacepb.Namespace/LoadNamespace", json!({}), 1).await?;
    ensure!(
        answered.code == "UNIMPLEMENTED" && answered.text.contains("keyspacepb.Namespace"),
        "{answered:?}"
    );
    server.passed()
}

async fn all_refused(connection: &Connection, cluster_id: u64, cases: Vec<WrongRequest>) -> Result<()> {
    for (rpc, request, refusal, words) in cases {
        let answered = ask(connection, rpc, request.clone(), cluster_id).await?;
        let (as_expected, text) = match &refusal {
            ExpectedError::Status(code) => (answered.code == *code, answered.text.clone()),
            ExpectedError::Header(kind) => {
                let error = answered.answer.pointer("/header/error").cloned().unwrap_or_default();
                (error["type"] == *kind, error["message"].as_str().unwrap_or_default().to_string())
            }
            ExpectedError::Nothing(field) => {
                (answered.code == "OK" && answered.answer.get(*field).is_none(), String::new())
            }
        };
        ensure!(as_expected, "{rpc} with {request}: expected {refusal:?}, got {answered:?}");
        for word in words {
            ensure!(text.contains(word), "{rpc} with {request}: {text:?} does not say {word:?}");
        }
    }
    Ok(())
}

/// Result of a call: its first answer (null if there is none), or its status.
#[derive(Debug)]
struct Answered {
    code: &'static str,
    text: String,
    answer: Value,
}

async fn ask(connection: &Connection, name: &str, mut request: Value, cluster_id: u64) -> Result<Answered> {
    let rpc = connection.wire().rpc(name)?;
    if rpc.request.get_field_by_name("header").is_some() {
        request["header"] = json!({"cluster_id": cluster_id.to_string()});
    }
    let mut stream = connection.stream(&rpc);
    // Sending fails if the call was already refused. Its status is read below.
    let _ = stream.send(from_json(&rpc.request, &request)?).await;
    if !rpc.client_streams {
        stream.close();
    }
    match tokio::time::timeout(TIMEOUT, stream.next()).await.with_context(|| format!("{name} is silent"))? {
        Some(StreamEvent::Answer(answer)) => {
            Ok(Answered { code: "OK", text: String::new(), answer: to_json(&answer)? })
        }
        Some(StreamEvent::End(status)) => {
            let text = status.message().to_string();
            Ok(Answered { code: code_name(status.code()), text, answer: Value::Null })
        }
        None => bail!("{name} ended without a status"),
    }
}

/// Reads everything that the requests could have changed.
async fn everything(connection: &Connection, cluster_id: u64) -> Result<Value> {
    let header = json!({"cluster_id": cluster_id.to_string()});
    let mut stores = connection.ask_json("pdpb.PD/GetAllStores", &json!({"header": header})).await?;
    if let Some(stores) = stores["stores"].as_array_mut() {
        stores.sort_by_key(|store| store["id"].to_string());
    }
    let regions = connection.ask_json("pdpb.PD/ScanRegions", &json!({"header": header, "limit": -1})).await?;
    let members = connection.ask_json("pdpb.PD/GetMembers", &json!({})).await?;
    Ok(json!([stores, regions, members]))
}
