//! Invalid gRPC requests. Each is rejected in the format that clients of its service expect, and changes
//! nothing.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestRng, TestRunner};
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http, ports};
use tests::coverage;
use tests::replay::dynamic::{Connection, StreamEvent, Wire, code_name, from_json, to_json};
use tests::replay::record;
use tests::replay::server::{HALTED, Server};
use tonic::Code;

/// Number of random messages for all RPCs together. The seed is fixed.
const CASES: u32 = 600;
/// Longest wait for the end of a response. A watch never ends, and its beginning is enough.
const REST: Duration = Duration::from_millis(50);

/// Region 105 has the keys from `A` to `B`, and Region 106 those from `B` to `C`. Both have the version 60.
const A: &str = "dDAwMDA1AAD9";
const B: &str = "dDAwMDA2AAD9";
const C: &str = "dDAwMDA3AAD9";

/// A method, a request, and the parts that the text of [`outcome`] must contain.
type Case = (&'static str, Value, &'static [&'static str]);

/// Makes a call and describes its result: `status CODE: text`, `header TYPE: text`, or `ok` with the
/// response.
async fn outcome(
    connection: &Connection,
    method: &str,
    mut request: Value,
    cluster_id: u64,
) -> Result<String> {
    let name = if method.contains('/') { method.to_owned() } else { format!("pdpb.PD/{method}") };
    let rpc = connection.wire().rpc(&name)?;
    if rpc.request.get_field_by_name("header").is_some() {
        request["header"] = json!({"cluster_id": cluster_id.to_string()});
    }
    let mut stream = connection.stream(&rpc);
    // Sending fails if the call was already rejected. Its status is read below.
    let _ = stream.send(from_json(&rpc.request, &request)?).await;
    if !rpc.client_streams {
        stream.close();
    }
    let event =
        tokio::time::timeout(TIMEOUT, stream.next()).await.with_context(|| format!("{name} is silent"))?;
    let mut response = match event.context("no status")? {
        StreamEvent::Response(response) => to_json(&response)?,
        StreamEvent::End(status) => {
            return Ok(format!("status {}: {}", code_name(status.code()), status.message()));
        }
    };
    let header = response.as_object_mut().and_then(|fields| fields.remove("header")).unwrap_or_default();
    let text = |field: &str| header["error"][field].as_str().unwrap_or_default();
    Ok(if header["error"].is_null() {
        format!("ok {response}")
    } else {
        format!("header {}: {}", text("type"), text("message"))
    })
}

async fn check(connection: &Connection, cluster_id: u64, cases: &[Case]) -> Result<()> {
    for (method, request, parts) in cases {
        let text = outcome(connection, method, request.clone(), cluster_id).await?;
        ensure!(
            parts.iter().all(|part| text.contains(part)),
            "{method} {request}: expected {parts:?}, got {text}"
        );
    }
    Ok(())
}

/// Reads everything that these RPCs could change.
async fn everything(connection: &Connection, id: u64) -> Result<Vec<Value>> {
    let header = json!({"cluster_id": id.to_string()});
    let mut all = Vec::new();
    for (name, mut request) in [
        ("pdpb.PD/GetAllStores", json!({})),
        ("pdpb.PD/ScanRegions", json!({"limit": -1})),
        ("pdpb.PD/GetGCSafePoint", json!({})),
        ("keyspacepb.Keyspace/LoadKeyspace", json!({"name": "DEFAULT"})),
        // The range of all keys.
        ("meta_storagepb.MetaStorage/Get", json!({"key": "AA==", "range_end": "AA=="})),
    ] {
        request["header"] = header.clone();
        let mut response = connection.ask_json(name, &request).await?;
        if let Some(stores) = response["stores"].as_array_mut() {
            stores.sort_by_key(|store| store["id"].to_string());
        }
        // PD raises the bound of timestamps all the time, and with it the revision.
        response["header"] = Value::Null;
        if let Some(kvs) = response["kvs"].as_array_mut() {
            let clock = |kv: &Value| kv["key"].as_str().is_some_and(|key| key.contains("dGltZXN0YW1w"));
            // Leases end, and take their keys along. The list of the served calls came from one request to
            // each, which left some leases. The leader records events, load and the growth of stores by
            // itself.
            let prefixes = ["lease/", "health/event", "health/heat/", "health/growth"].map(|name| {
                // Three bytes at a time have their own base64 digits.
                let prefix = format!("/pd/{id}/{name}");
                base64(&prefix.as_bytes()[..prefix.len() / 3 * 3])
            });
            let passes = |kv: &Value| {
                kv["key"].as_str().is_some_and(|key| prefixes.iter().any(|prefix| key.starts_with(prefix)))
                    || kv["lease"].as_str().is_some_and(|lease| lease != "0")
            };
            kvs.retain(|kv| !clock(kv) && !passes(kv));
            response["count"] = Value::Null;
        }
        all.push(response);
    }
    Ok(all)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_requests_are_rejected_with_a_reason_and_change_nothing() -> Result<()> {
    let server = Server::start(HALTED).await?;
    let (connection, id) = (server.connect(&Wire::compiled()?).await?, server.cluster_id().await?);
    check(&connection, id, &before_bootstrap()?).await?;
    let _feed = server.feed().await?;
    let before = everything(&connection, id).await?;
    let cases = after_bootstrap()?;
    check(&connection, id, &cases).await?;
    for (method, request, _) in cases {
        let text = outcome(&connection, method, request, id + 1).await?;
        let is_rejected =
            text.contains("FAILED_PRECONDITION") && text.contains(&format!("need {id} but got {}", id + 1));
        ensure!(is_rejected, "{method} for another cluster: {text}");
    }
    check(&connection, id, &of_other_services(id)).await?;
    streams_check_the_cluster_id_of_every_message(&connection, id).await?;
    ensure!(everything(&connection, id).await? == before, "rejected calls changed something");
    server.passed()
}

fn before_bootstrap() -> Result<Vec<Case>> {
    let store = json!({"id": 1, "address": record::first_store_address()?});
    let region = json!({"id": 2, "start_key": "YQ==", "region_epoch": {"conf_ver": 1, "version": 1},
        "peers": [{"id": 3, "store_id": 1}]});
    let too_early: &[&str] = &["header NOT_BOOTSTRAPPED", "not bootstrapped"];
    Ok(vec![
        ("GetStore", json!({"store_id": 1}), too_early),
        ("PutStore", json!({"store": store}), too_early),
        ("GetAllStores", json!({}), too_early),
        ("StoreHeartbeat", json!({"stats": {"store_id": 1}}), too_early),
        ("GetRegion", json!({"region_key": "YQ=="}), too_early),
        ("ScanRegions", json!({"limit": 1}), too_early),
        ("AskBatchSplit", json!({"region": {"id": 2}, "split_count": 1}), too_early),
        ("GetGCSafePoint", json!({}), too_early),
        ("Bootstrap", json!({"store": store, "region": region}), &["header UNKNOWN", "key range"]),
    ])
}

fn after_bootstrap() -> Result<Vec<Case>> {
    let (taken, free) = (record::first_store_address()?, ports::store_address(51)?);
    let store = |id: u64, address: &str, version: &str| json!({"store": {"id": id, "address": address, "version": version}});
    let peer = json!({"id": 5000, "store_id": 6});
    let region = |id: u64, start: &str, end: &str, version: u64| {
        json!({"id": id, "start_key": start, "end_key": end, "peers": [peer],
            "region_epoch": {"conf_ver": 5, "version": version}})
    };
    let report = |id, start, end, version| json!({"region": region(id, start, end, version), "leader": peer, "term": 6});
    let bootstrap = json!({"store": {"id": 9, "address": free}, "region": {"id": 900,
        "region_epoch": {"conf_ver": 1, "version": 1}, "peers": [{"id": 901, "store_id": 9}]}});
    let duplicate = &["header UNKNOWN", "duplicated store address", "50", "pd-ctl store delete 1 --lost"];
    Ok(vec![
        ("Bootstrap", bootstrap, &["header ALREADY_BOOTSTRAPPED", "already bootstrapped"]),
        ("GetStore", json!({"store_id": 77}), &["header UNKNOWN", "77", "not found"]),
        ("StoreHeartbeat", json!({"stats": {"store_id": 77}}), &["header UNKNOWN", "77", "not found"]),
        ("ReportMinResolvedTS", json!({"store_id": 77}), &["status UNKNOWN", "77", "not found"]),
        ("PutStore", store(50, &taken, "8.5.0"), duplicate),
        ("PutStore", store(51, &free, "eight"), &["header UNKNOWN", "eight"]),
        ("GetRegionByID", json!({"region_id": 7777}), &["ok {}"]),
        ("QueryRegion", json!({"ids": ["18446744073709551615"]}), &["ok "]),
        ("ScanRegions", json!({"start_key": C, "end_key": A}), &["ok {}"]),
        ("ScanRegions", json!({"start_key": A, "end_key": A, "limit": 5}), &["ok {}"]),
        ("BatchScanRegions", json!({"ranges": [{"start_key": C, "end_key": A}]}), &["header "]),
        ("UpdateGCSafePoint", json!({"safe_point": "0"}), &["ok "]),
        // These versions are newer than any other, but the range is reversed or empty.
        ("RegionHeartbeat", report(500, B, A, 99), &["header UNKNOWN", "500"]),
        ("RegionHeartbeat", report(500, A, A, 99), &["header UNKNOWN", "500"]),
        ("RegionHeartbeat", report(105, C, A, 99), &["header UNKNOWN", "105"]),
        // These versions are older than those of the Regions that they overlap.
        ("RegionHeartbeat", report(105, A, B, 59), &["header UNKNOWN", "stale", "59", "60"]),
        ("RegionHeartbeat", report(500, A, C, 59), &["header UNKNOWN", "stale", "59", "60"]),
        ("RegionHeartbeat", report(500, "", "", 1), &["header UNKNOWN", "stale", "500"]),
        (
            "RegionHeartbeat",
            report(500, "dDAwMDA1AAE=", "dDAwMDA1AAI=", 59),
            &["header UNKNOWN", "stale", "500"],
        ),
        // PD only logs the report of a split, and creates no Regions from it.
        ("ReportBatchSplit", json!({"regions": [region(700, B, A, 99), region(700, A, C, 99)]}), &[]),
    ])
}

fn of_other_services(cluster_id: u64) -> Vec<Case> {
    let (put, delete) = ("meta_storagepb.MetaStorage/Put", "meta_storagepb.MetaStorage/Delete");
    let own = base64(format!("/pd/{cluster_id}/alloc_id").as_bytes());
    vec![
        (put, json!({"key": "", "value": "YQ=="}), &["status INVALID_ARGUMENT", "key"]),
        (put, json!({"key": own, "value": "YQ=="}), &["status PERMISSION_DENIED", "/pd/"]),
        (put, json!({"key": "YQ==", "value": "YQ==", "lease": "77"}), &["status NOT_FOUND", "lease"]),
        (delete, json!({"key": ""}), &["status INVALID_ARGUMENT", "key"]),
        (delete, json!({"key": own}), &["status PERMISSION_DENIED", "/pd/"]),
        // The end of the range is ignored, so this deletes one key and not the whole state.
        (delete, json!({"key": "AA==", "range_end": "AA=="}), &["ok "]),
        (delete, json!({"key": "eg==", "range_end": "YQ=="}), &["ok "]),
        ("keyspacepb.Keyspace/LoadKeyspace", json!({"name": "nope"}), &["header ENTRY_NOT_FOUND"]),
        ("keyspacepb.Keyspace/LoadKeyspace", json!({"name": ""}), &["header ENTRY_NOT_FOUND"]),
        ("keyspacepb.Namespace/LoadNamespace", json!({}), &["status UNIMPLEMENTED", "keyspacepb.Namespace"]),
        ("SyncMaxTS", json!({}), &["status UNIMPLEMENTED"]),
    ]
}

/// Sends a wrong cluster ID, or none, in the first message of a stream and in a later one.
async fn streams_check_the_cluster_id_of_every_message(connection: &Connection, id: u64) -> Result<()> {
    // The numbers say how many correct messages come first. They change nothing.
    let streams = [
        ("pdpb.PD/Tso", json!({"count": 1}), &[0, 1][..]),
        ("pdpb.PD/ReportBuckets", json!({"buckets": {"region_id": 7777, "version": 1}}), &[0, 1]),
        ("pdpb.PD/RegionHeartbeat", json!({"region": {"id": 7777}}), &[0]),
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
            let mut responses = 0;
            let status = loop {
                match tokio::time::timeout(TIMEOUT, stream.next()).await.context(name)? {
                    Some(StreamEvent::Response(_)) => responses += 1,
                    Some(StreamEvent::End(status)) => break status,
                    None => bail!("{name} ended without a status"),
                }
            };
            ensure!(responses <= rights, "{name} responds with cluster {wrong}");
            let text = format!("need {id} but got {wrong}");
            let refused = status.code() == Code::FailedPrecondition && status.message().contains(&text);
            ensure!(refused, "{name} for cluster {wrong} after {rights} right messages: {status:?}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_of_a_stale_region_is_rejected_with_both_epochs() -> Result<()> {
    // PD allocates IDs for splits here, but creates no operators for the Regions.
    let limits = "leader-schedule-limit = 0\nregion-schedule-limit = 0\nreplica-schedule-limit = 0\n";
    let server = Server::start(&format!("[schedule]\n{limits}")).await?;
    let _feed = server.feed().await?;
    let split = |id: u64, conf_ver: u32, version: u32| json!({"region": {"id": id, "region_epoch": {"conf_ver": conf_ver, "version": version}}, "split_count": 1});
    let cases: [Case; 5] = [
        ("AskBatchSplit", split(105, 5, 59), &["header UNKNOWN", "5", "59", "60"]),
        ("AskBatchSplit", split(105, 4, 60), &["header UNKNOWN", "4", "5", "60"]),
        ("AskBatchSplit", split(7777, 5, 60), &["header UNKNOWN", "7777"]),
        ("AskBatchSplit", json!({"split_count": 1}), &["header REGION_NOT_FOUND"]),
        ("AskBatchSplit", split(105, 5, 60), &["ok ", "new_region_id"]),
    ];
    check(&server.connect(&Wire::compiled()?).await?, server.cluster_id().await?, &cases).await?;
    server.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_rejects_calls_with_the_words_that_clients_look_for() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    let url = cluster.members()[(leader + 1) % 3].client_url();
    let follower = Connection::open(&Wire::compiled()?, url.trim_start_matches("http://")).await?;
    let not_leader: &[&str] = &["status UNAVAILABLE", "not leader"];
    let cases = [
        ("AllocID", json!({}), not_leader),
        ("Tso", json!({"count": 1}), not_leader),
        ("IsBootstrapped", json!({}), not_leader),
        ("GetAllStores", json!({}), not_leader),
        ("meta_storagepb.MetaStorage/Get", json!({"key": "YQ=="}), not_leader),
    ];
    check(&follower, cluster.client().await?.cluster_id(), &cases).await?;
    // Every member serves `GetMembers`, but a new follower may need a heartbeat to know its leader.
    eventually("the follower to name the leader", TIMEOUT, async || {
        let members = follower.ask_json("pdpb.PD/GetMembers", &json!({})).await?;
        ensure!(members["leader"]["name"] == cluster.members()[leader].name(), "{members}");
        Ok(())
    })
    .await?;
    cluster.passed()
}

#[test]
fn bytes_that_are_no_message_are_refused_by_every_call() -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let (server, _feed) = runtime.block_on(Server::recorded())?;
    let connection = runtime.block_on(server.connect(&Wire::compiled()?))?;
    let (base, id) = (server.client_url(), runtime.block_on(server.cluster_id())?);
    let rpcs = runtime.block_on(coverage::rpcs(&base))?;
    let names: Vec<String> = rpcs.into_iter().filter_map(|(name, exists)| exists.then_some(name)).collect();
    ensure!(names.len() > 30, "{names:?}");
    let before = runtime.block_on(everything(&connection, id))?;
    let client = {
        let _inside = runtime.enter();
        Client::builder(TokioExecutor::new()).http2_only(true).build_http::<Full<Bytes>>()
    };
    let send = async |name: &str, bytes: Vec<u8>| -> Result<String> {
        let request = Request::post(format!("{base}/{name}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(Full::new(Bytes::from(bytes)))?;
        let exchange = async {
            let response = client.request(request).await?;
            let head = response.headers().get("grpc-status").cloned();
            let end = tokio::time::timeout(REST, response.into_body().collect());
            let trailers = end.await.ok().and_then(Result::ok).and_then(|body| body.trailers().cloned());
            let tail = trailers.and_then(|trailers| trailers.get("grpc-status").cloned());
            Ok::<_, anyhow::Error>(
                head.or(tail).map_or_else(String::new, |s| String::from_utf8_lossy(s.as_bytes()).into()),
            )
        };
        tokio::time::timeout(TIMEOUT, exchange).await?.with_context(|| name.to_owned())
    };
    // The message begins with an invalid wire type, so that it can never be valid.
    let broken =
        prop::collection::vec(any::<u8>(), 0..40).prop_map(|bytes| framed(&[&[0x0f], &bytes[..]].concat()));
    let loose = prop::collection::vec(any::<u8>(), 0..40);
    let short = Just(vec![0, 0, 0, 0, 200, 1, 2]);
    let huge = Just(vec![0, 0xff, 0xff, 0xff, 0xff, 1]);
    let case = (prop::sample::select(names), prop_oneof![4 => broken, 2 => loose, 1 => short, 1 => huge]);
    let config = Config { cases: CASES, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let outcome = runner.run(&case, |(name, bytes)| {
        let fail = |error: anyhow::Error| TestCaseError::fail(format!("{error:#}"));
        runtime.block_on(send(&name, bytes)).map_err(fail)?;
        Ok(())
    });
    outcome.map_err(|error| anyhow::anyhow!("{error}"))?;
    for name in ["pdpb.PD/GetStore", "pdpb.PD/Tso"] {
        for wrong in [framed(&[0x0f, 1, 2]), vec![0, 0, 0, 0, 200, 1, 2]] {
            let refused = runtime.block_on(send(name, wrong))?;
            ensure!(refused == "13" || refused == "3", "{name}, a message that is none: {refused:?}");
        }
    }
    let after = runtime.block_on(everything(&connection, id))?;
    ensure!(after == before, "bytes changed something:\n{}\n{}", json!(before), json!(after));
    server.passed()
}

/// A Region and two stores report the largest possible numbers. PD still repairs the Region like any other,
/// and metrics and pages show it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_greatest_numbers_end_nothing() -> Result<()> {
    let server = Server::start("").await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    let header = json!({"cluster_id": server.cluster_id().await?.to_string()});
    let greatest = u64::MAX.to_string();
    let (first, other) = (json!(greatest), json!((u64::MAX - 1).to_string()));
    let peer = json!({"id": greatest, "store_id": first});
    // A higher version is rejected.
    let epoch = json!({"conf_ver": "7", "version": (1_u64 << 40).to_string()});
    let region = json!({"id": greatest, "region_epoch": epoch, "peers": [peer]});
    let store = |id: &Value, address: String| json!({"id": id, "address": address});
    let ask = async |name: &str, mut request: Value| {
        request["header"] = header.clone();
        connection.ask_json(name, &request).await
    };
    ask("pdpb.PD/Bootstrap", json!({"store": store(&first, ports::store_address(1)?), "region": region}))
        .await?;
    ask("pdpb.PD/PutStore", json!({"store": store(&other, ports::store_address(2)?)})).await?;

    let rpc = connection.wire().rpc("pdpb.PD/RegionHeartbeat")?;
    let mut stream = connection.stream(&rpc);
    let heartbeat = json!({
        "header": header, "region": region, "leader": peer, "term": greatest,
        "approximate_size": greatest, "approximate_keys": greatest, "cpu_usage": greatest,
        "bytes_written": greatest, "bytes_read": greatest, "keys_written": greatest, "keys_read": greatest,
        "interval": {"start_timestamp": "0", "end_timestamp": greatest},
    });
    stream.send(from_json(&rpc.request, &heartbeat)?).await?;
    let each = |fields: &[&str]| Value::from_iter(fields.iter().map(|field| (*field, json!(greatest))));
    let queries = each(&[
        "GC",
        "Get",
        "Scan",
        "Coprocessor",
        "Put",
        "Delete",
        "DeleteRange",
        "AcquirePessimisticLock",
        "Commit",
        "Prewrite",
        "Rollback",
    ]);
    let thread = |key: &str| json!({"key": key, "value": greatest});
    let stats =
        each(&["used_size", "bytes_written", "bytes_read", "keys_written", "keys_read", "slow_score"]);
    for (id, capacity) in [(&first, json!(greatest)), (&other, json!("0"))] {
        let mut stats = stats.clone();
        stats["store_id"] = id.clone();
        // The other store reports no capacity, because a disk of this size would count as full.
        (stats["capacity"], stats["available"]) = (capacity.clone(), capacity);
        stats["query_stats"] = queries.clone();
        stats["cpu_usages"] = json!([thread("unified-read-pool"), thread("unified-read-low")]);
        stats["interval"] = json!({"start_timestamp": greatest, "end_timestamp": "0"});
        stats["region_count"] = json!(u32::MAX);
        stats["receiving_snap_count"] = json!(0);
        ask("pdpb.PD/StoreHeartbeat", json!({"stats": stats})).await?;
    }

    let repaired = async {
        loop {
            match stream.next().await.context("no end")? {
                StreamEvent::Response(response) => {
                    let response = to_json(&response)?;
                    if response["region_id"] == first && !response["change_peer_v2"].is_null() {
                        return anyhow::Ok(
                            response["change_peer_v2"]["changes"][0]["peer"]["store_id"].clone(),
                        );
                    }
                }
                StreamEvent::End(status) => anyhow::bail!("the stream of heartbeats ends: {status}"),
            }
        }
    };
    let repaired = tokio::time::timeout(TIMEOUT, repaired).await.with_context(|| server.log_tail())??;
    ensure!(repaired == other, "the new replica goes to {repaired}");
    let url = server.client_url();
    for path in ["/pd/api/v2/view", "/pd/api/v2/health", "/pd/api/v2/map?by=keys", "/pd/api/v1/stores"] {
        http::get(&format!("{url}{path}")).await?;
    }
    for path in ["/pd/api/v1/stats/region", "/pd/api/v1/regions", "/pd/api/v1/region/id/18446744073709551615"]
    {
        http::get(&format!("{url}{path}")).await?;
    }
    let metrics = String::from_utf8(http::get(&format!("{url}/metrics")).await?.to_vec())?;
    for line in ["pd_planner_deaths_total 0", "pd_dashboard_panics_total 0"] {
        ensure!(metrics.lines().any(|found| found == line), "no line {line}: {metrics}");
    }
    ensure!(!server.log_tail().contains("panicked"), "{}", server.log_tail());
    server.passed()
}

/// Adds the gRPC frame to a message.
fn framed(message: &[u8]) -> Vec<u8> {
    let mut framed = vec![0, 0, 0, 0, u8::try_from(message.len()).unwrap_or(u8::MAX)];
    framed.extend_from_slice(message);
    framed
}

fn base64(bytes: &[u8]) -> String {
    use base64::Engine;
    base64::engine::general_purpose::STANDARD.encode(bytes)
}
