//! Invalid requests to RPCs. Each is refused in the format of its service, and nothing changes. Every RPC refuses bytes
//! that are not a valid message.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestRng, TestRunner};
use serde_json::{Value, json};
use tests::cluster::{TIMEOUT, http, ports};
use tests::coverage::{ask as coverage, list};
use tests::replay::dynamic::{Connection, StreamEvent, Wire, code_name, from_json, to_json};
use tests::replay::feed::Feed;
use tests::replay::ids::Raise;
use tests::replay::record;
use tests::replay::server::Server;

/// Scheduling is halted, so that the recorded cluster does not change.
const HALTED: &str = "[schedule]\nhalt-scheduling = true\n";
/// Number of random messages for all RPCs together. The seed is fixed.
const CASES: u32 = 600;
/// Longest wait for the end of an answer. A watch never ends, and its beginning is enough.
const REST: Duration = Duration::from_millis(50);

async fn recorded() -> Result<(Server, Feed, Connection, u64)> {
    let server = Server::start(HALTED).await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    let id = server.cluster_id().await?;
    let mut feed = Feed::new(record::state()?, connection.clone(), id, Raise(0));
    feed.bootstrap().await?;
    feed.all().await.with_context(|| server.log_tail())?;
    Ok((server, feed, connection, id))
}

/// Returns the status of a call, with the text of the error or the answer.
async fn ask(connection: &Connection, name: &str, mut request: Value, id: u64) -> Result<(String, String)> {
    let rpc = connection.wire().rpc(name)?;
    let header = request.as_object().is_some_and(|fields| fields.contains_key("header"));
    if !header {
        request["header"] = json!({"cluster_id": id.to_string()});
    }
    let mut stream = connection.stream(&rpc);
    // Sending fails if the call was already refused. Its status is read below.
    let _ = stream.send(from_json(&rpc.request, &request)?).await;
    stream.close();
    let event =
        tokio::time::timeout(TIMEOUT, stream.next()).await.with_context(|| format!("{name} is silent"))?;
    Ok(match event.context("no end")? {
        StreamEvent::Answer(answer) => ("OK".to_owned(), to_json(&answer)?.to_string()),
        StreamEvent::End(status) => (code_name(status.code()).to_owned(), status.message().to_owned()),
    })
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
        let mut answer = connection.ask_json(name, &request).await?;
        if let Some(stores) = answer["stores"].as_array_mut() {
            stores.sort_by_key(|store| store["id"].to_string());
        }
        // PD raises the bound of timestamps all the time, and with it the revision.
        answer["header"] = Value::Null;
        if let Some(kvs) = answer["kvs"].as_array_mut() {
            let clock = |kv: &Value| kv["key"].as_str().is_some_and(|key| key.contains("dGltZXN0YW1w"));
            // Leases end, and take their keys along. The list of the served calls came from one request to each, which left
            // some leases.
            let leases = format!("/pd/{id}/lease/");
            // Three bytes at a time have their own base64 digits.
            let leases = base64(&leases.as_bytes()[..leases.len() / 3 * 3]);
            let passes = |kv: &Value| {
                kv["key"].as_str().is_some_and(|key| key.starts_with(&leases))
                    || kv["lease"].as_str().is_some_and(|lease| lease != "0")
            };
            kvs.retain(|kv| !clock(kv) && !passes(kv));
            answer["count"] = Value::Null;
        }
        all.push(answer);
    }
    Ok(all)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_have_the_form_of_their_service_and_change_nothing() -> Result<()> {
    let (server, _feed, connection, id) = recorded().await?;
    let put = "meta_storagepb.MetaStorage/Put";
    let delete = "meta_storagepb.MetaStorage/Delete";
    let own = base64(format!("/pd/{id}/alloc_id").as_bytes());
    let other = json!({"cluster_id": (id + 1).to_string()});
    let reversed = json!([{"start_key": "dDAwMDA3", "end_key": "dDAwMDA1"}]);
    let cases: Vec<(&str, Value, &str, &str)> = vec![
        (put, json!({"key": "", "value": "YQ=="}), "INVALID_ARGUMENT", "key"),
        (put, json!({"key": own, "value": "YQ=="}), "PERMISSION_DENIED", "/pd/"),
        (put, json!({"key": "YQ==", "value": "YQ==", "lease": "77"}), "NOT_FOUND", "lease"),
        (delete, json!({"key": ""}), "INVALID_ARGUMENT", "key"),
        (delete, json!({"key": own}), "PERMISSION_DENIED", "/pd/"),
        // The end of the range is ignored. So only one key is deleted, not the whole state.
        (delete, json!({"key": "AA==", "range_end": "AA=="}), "OK", ""),
        (delete, json!({"key": "eg==", "range_end": "YQ=="}), "OK", ""),
        ("pdpb.PD/QueryRegion", json!({"header": other, "keys": ["YQ=="]}), "FAILED_PRECONDITION", "need"),
        ("pdpb.PD/QueryRegion", json!({"ids": ["18446744073709551615"]}), "OK", ""),
        ("pdpb.PD/BatchScanRegions", json!({"header": other}), "FAILED_PRECONDITION", "need"),
        ("pdpb.PD/BatchScanRegions", json!({"ranges": reversed}), "OK", "error"),
        ("keyspacepb.Keyspace/LoadKeyspace", json!({"name": "nope"}), "OK", "ENTRY_NOT_FOUND"),
        ("keyspacepb.Keyspace/LoadKeyspace", json!({"name": ""}), "OK", "ENTRY_NOT_FOUND"),
        (
            "pdpb.PD/UpdateGCSafePoint",
            json!({"header": other, "safe_point": "9"}),
            "FAILED_PRECONDITION",
            "need",
        ),
        ("pdpb.PD/UpdateGCSafePoint", json!({"safe_point": "0"}), "OK", ""),
    ];
    let before = everything(&connection, id).await?;
    let mut wrong = Vec::new();
    for (name, request, code, words) in cases {
        let (found, text) = ask(&connection, name, request.clone(), id).await?;
        if found != code || !text.contains(words) {
            wrong.push(format!("{name} {request}: {found} {text}"));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    ensure!(everything(&connection, id).await? == before, "refused calls changed something");
    server.passed()
}

#[test]
fn bytes_that_are_no_message_are_refused_by_every_call() -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let (server, _feed, connection, id) = runtime.block_on(recorded())?;
    let base = server.client_url();
    let all = list::grpc()?;
    let present = runtime.block_on(coverage::grpc(&base, &all))?;
    let there = all.entries.iter().zip(present).filter(|(_, present)| *present);
    let names: Vec<String> = there.map(|(entry, _)| entry.name.clone()).collect();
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
            let answer = client.request(request).await?;
            let head = answer.headers().get("grpc-status").cloned();
            let end = tokio::time::timeout(REST, answer.into_body().collect());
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
    ensure!(runtime.block_on(everything(&connection, id))? == before, "bytes changed something");
    server.passed()
}

/// A Region and two stores report the largest possible numbers. PD still repairs the Region like any other, and metrics
/// and pages show it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_greatest_numbers_end_nothing() -> Result<()> {
    let server = Server::start("").await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    let header = json!({"cluster_id": server.cluster_id().await?.to_string()});
    let greatest = u64::MAX.to_string();
    let (first, other) = (json!(greatest), json!((u64::MAX - 1).to_string()));
    let peer = json!({"id": greatest, "store_id": first});
    let epoch = json!({"conf_ver": "7", "version": greatest});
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
                StreamEvent::Answer(answer) => {
                    let answer = to_json(&answer)?;
                    if answer["region_id"] == first && !answer["change_peer_v2"].is_null() {
                        return anyhow::Ok(
                            answer["change_peer_v2"]["changes"][0]["peer"]["store_id"].clone(),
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
