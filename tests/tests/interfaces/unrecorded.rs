//! Commands of `pd-ctl`, probes, routes and streams for which no recording has a successful response. They
//! are compared with the recorded routes.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use hyper::Method;
use serde_json::{Value, json};
use testkit::cluster::{TIMEOUT, binaries, eventually, http};
use tests::replay::dynamic::{Connection, StreamEvent, Wire, from_json, to_json};
use tests::replay::feed::Feed;
use tests::replay::ids::Raise;
use tests::replay::record::{self, StateRegion};
use tests::replay::server::Server;
use tokio::time::timeout;

/// Runs `pd-ctl`. Returns its exit code and standard output.
fn typed(base: &str, words: &[&str], input: &str) -> Result<(Option<i32>, String)> {
    let mut tool = Command::new(binaries::pd_ctl()?);
    let tool = tool.args(["-u", base]).args(words).env_remove("PD_ADDR");
    let mut child = tool.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    // If the tool does not read its input, it may end before everything is written. Its output shows the
    // result.
    let _ = child.stdin.take().context("its input")?.write_all(input.as_bytes());
    let output = child.wait_with_output()?;
    Ok((output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_show_what_their_routes_return() -> Result<()> {
    let (server, _feed) = Server::recorded().await?;
    let base = server.client_url();
    let pairs: [(&[&str], &str); 15] = [
        (&["hot", "write"], "/pd/api/v1/hotspot/regions/write"),
        (&["min-resolved-ts"], "/pd/api/v1/min-resolved-ts"),
        (&["config", "show", "all"], "/pd/api/v1/config"),
        (&["config", "show", "replication-mode"], "/pd/api/v1/config/replication-mode"),
        (&["config", "show", "service-middleware"], "/pd/api/v1/service-middleware/config"),
        (&["region", "range-holes"], "/pd/api/v1/regions/range-holes"),
        (&["region", "topconfver", "3"], "/pd/api/v1/regions/confver?limit=3"),
        (&["region", "topversion", "3"], "/pd/api/v1/regions/version?limit=3"),
        (&["region", "topsize", "3"], "/pd/api/v1/regions/size?limit=3"),
        (&["region", "keyspace", "id", "0", "5"], "/pd/api/v1/regions/keyspace/id/0?limit=5"),
        (&["member"], "/pd/api/v1/members"),
        (&["region", "scan"], "/pd/api/v1/regions/key?limit=1000"),
        (&["config", "placement-rules", "show"], "/pd/api/v1/config/rules"),
        (&["config", "placement-rules", "rule-bundle", "get", "pd"], "/pd/api/v1/config/placement-rule/pd"),
        (&["config", "region-label", "show"], "/pd/api/v1/config/region-label/rules"),
    ];
    let mut wrong = Vec::new();
    for (words, path) in pairs {
        let (code, printed) = typed(&base, words, "")?;
        let shown: Value = serde_json::from_str(&printed).unwrap_or_default();
        let responded = http::get_json(&format!("{base}{path}")).await?;
        if code != Some(0) || shown != responded {
            wrong.push(format!(
                "{words:?} ended with {code:?} and prints {printed}\nbut {path} responds with {responded}"
            ));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    server.passed()
}

/// The recorded cluster with other loads: only Regions that store 1 leads are read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_with_hot_reads_gives_leaders_away() -> Result<()> {
    const READ: u64 = 600_000_000;
    let limits = "leader-schedule-limit = 0\nregion-schedule-limit = 0\nreplica-schedule-limit = 0";
    // Only the scheduler for hot Regions can create operators.
    let recorded = "hot-regions-write-interval = \"1s\"";
    let server = Server::start(&format!("[schedule]\n{limits}\n{recorded}\n")).await?;
    let base = server.client_url();
    let mut state = record::state()?;
    let leads = |region: &&StateRegion| {
        region.peers.iter().any(|peer| peer.id == region.leader && peer.store_id == 1)
    };
    let led: Vec<u64> = state.regions.iter().filter(leads).map(|region| region.id).collect();
    for store in &mut state.stores {
        let read: &[u64] = if store["id"] == "1" { &led } else { &[] };
        let peers = read.iter().map(|region| json!({"region_id": region, "read_bytes": READ}));
        store["stats"]["peer_stats"] = peers.collect();
        store["stats"]["bytes_read"] = json!(READ * read.len() as u64);
        store["stats"]["keys_read"] = json!(0);
        store["stats"]["query_stats"] = json!({});
    }
    let connection = server.connect(&Wire::compiled()?).await?;
    let mut feed = Feed::new(state, connection, server.cluster_id().await?, Raise(0));
    feed.bootstrap().await?;
    feed.all().await.with_context(|| server.log_tail())?;
    // A store gets no second leader until its reports show the first, which these stores never do.
    eventually("a transfer to each of the two followers", TIMEOUT, async || {
        feed.stores().await?;
        let operators = http::get_json(&format!("{base}/pd/api/v1/operators")).await?;
        let lines = operators.as_array().into_iter().flatten().filter_map(Value::as_str);
        let transfers = lines.filter(|line| line.starts_with("transfer-hot-read-leader"));
        ensure!(transfers.count() == 2, "{operators}");
        Ok(())
    })
    .await?;
    // Three reports in a row list the Regions.
    feed.stores().await?;
    let (code, printed) = typed(&base, &["hot", "read", "1"], "")?;
    let shown: Value = serde_json::from_str(&printed).with_context(|| printed.clone())?;
    let store = &shown["as_leader"]["1"];
    ensure!(code == Some(0) && store["regions_count"] == led.len(), "{printed}");
    ensure!(store["statistics"][0]["flow_bytes"] == READ / 10, "{printed}");
    eventually("a history of the hot Regions", TIMEOUT, async || {
        let words = ["hot", "history", "0", "9999999999999", "is_leader", "true", "hot_region_type", "read"];
        let (code, printed) = typed(&base, &words, "")?;
        let shown: Value = serde_json::from_str(&printed).with_context(|| printed.clone())?;
        let newest = &shown["history_hot_region"][0];
        ensure!(code == Some(0) && newest["store_id"] == 1 && newest["flow_bytes"] == READ / 10, "{printed}");
        Ok(())
    })
    .await?;
    server.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_do_what_they_say_and_refuse_in_words() -> Result<()> {
    let (server, _feed) = Server::recorded().await?;
    let base = server.client_url();
    let directory = tempfile::tempdir()?;
    let (rules, bundles) = (directory.path().join("rules.json"), directory.path().join("bundles.json"));
    let (rules, bundles) = (rules.to_string_lossy().into_owned(), bundles.to_string_lossy().into_owned());
    let roles = ["operator", "add", "transfer-region", "105", "2", "leader", "3", "voter", "4", "voter"];
    let evict = "evict-leader-scheduler";
    let stopping = "evict-stopping-store-scheduler";
    let trend = "evict-slow-trend-scheduler";
    let job = [
        "scheduler",
        "add",
        "balance-range-scheduler",
        "--format=raw",
        "tikv",
        "peer-scatter",
        "t",
        "a",
        "m",
    ];
    let bundle = directory.path().join("group.json").to_string_lossy().into_owned();
    std::fs::write(&bundle, r#"{"group_id": "t", "group_index": 1, "rules": []}"#)?;
    let saved = "Success! Update rules and groups successfully.";
    let hot = "balance-hot-region-scheduler";
    let witnesses = "balance-witness-scheduler";
    let buckets = "split-bucket-scheduler";
    let (granted, shuffled) = ("grant-hot-region-scheduler", "shuffle-hot-region-scheduler");
    let keys = json!({"start_key": "dDAAAAAAAAD5", "end_key": "dDEAAAAAAAD5"});
    let group = json!({"affinity_groups": {"_tidb_t_7": {"ranges": [keys]}}}).to_string();
    http::expect("POST", &format!("{base}/pd/api/v2/affinity-groups"), &group, 200, "").await?;
    let placed = ["affinity", "update", "--table-id=7", "--leader=2", "--voters=1,2,3"];
    let misplaced = ["affinity", "update", "--table-id=7", "--leader=2", "--voters=2,77"];
    let cases: [(&[&str], i32, &str); _] = [
        (&["--version"], 0, "Release Version: "),
        (&["ping"], 0, "time: "),
        (&["config", "placement-rules", "load", "--out", &rules], 0, "rules saved to file"),
        (&["config", "placement-rules", "rule-bundle", "load", "--out", &bundles], 0, "rules saved to file"),
        (
            &["config", "placement-rules", "save", "--in", &rules],
            0,
            "Success! Batch operations successfully.",
        ),
        (&["config", "placement-rules", "rule-bundle", "save", "--partial", "--in", &bundles], 0, saved),
        (&["config", "placement-rules", "rule-bundle", "set", "--in", &bundle], 0, "Success! Update group"),
        (&["config", "placement-rules", "rule-bundle", "delete", "t"], 0, "Delete group and rules"),
        (&["region", "keyspace", "id", "0", "table-id", "1"], 0, "{\"count\":1,\"regions\":[{\"id\":159,"),
        (&["region", "invalid-tiflash-key", "--limit=2"], 0, "\"results\": []"),
        (&["stores", "show", "limit"], 0, "use store limit instead"),
        (&["stores", "set", "limit", "12", "add-peer"], 0, "Success!"),
        (&["stores", "remove-tombstone"], 0, "Success!"),
        (&["scheduler", "add", "balance-region-scheduler"], 1, "scheduler existed"),
        (&["scheduler", "remove", "balance-region-scheduler"], 0, "Success!"),
        (&["scheduler", "add", "balance-region-scheduler"], 0, "Success!"),
        (&["scheduler", "remove", "balance-leader-scheduler"], 0, "Success!"),
        (&["scheduler", "remove", stopping], 0, "Success!"),
        (&["scheduler", "config", hot, "set", "split-thresholds", "0.3"], 0, "Success!"),
        (&["scheduler", "config", hot, "set", "read-priorities", "size"], 1, "read-priorities: a list of"),
        (&["scheduler", "config", hot, "set", "forbid-rw-type", "read"], 0, "Success!"),
        (&["scheduler", "config", hot, "set", "great-dec-ratio", "0.9"], 0, "great-dec-ratio has no effect"),
        (&["scheduler", "config", hot, "list"], 0, "\"split-thresholds\": 0.3"),
        (&["scheduler", "pause", hot, "0"], 0, "Success!"),
        (&["scheduler", "pause", hot, "60"], 0, "Success!"),
        (&["scheduler", "remove", hot], 0, "Success!"),
        (&["scheduler", "remove", "evict-slow-store-scheduler"], 0, "Success!"),
        (&["scheduler", "show"], 0, "[\n  \"balance-region-scheduler\"\n]"),
        (&["scheduler", "add", hot], 0, "Success!"),
        (&["scheduler", "add", stopping], 0, "Success!"),
        (&["scheduler", "add", "evict-slow-store-scheduler"], 0, "Success!"),
        (
            &["scheduler", "add", "scatter-range", "--format=raw", "a", "m", "t1"],
            0,
            "The scheduler is created.",
        ),
        (&["scheduler", "remove", "scatter-range-scheduler-t1"], 0, "Success!"),
        (&job, 0, "The scheduler is created."),
        (&["scheduler", "config", "balance-range-scheduler", "show"], 0, "\"status\": \"pending\""),
        (&["scheduler", "config", "balance-range-scheduler", "set", "timeout", "1m"], 1, "not supported"),
        (&["scheduler", "add", "transfer-witness-leader-scheduler"], 0, "Success!"),
        (&["scheduler", "remove", "transfer-witness-leader-scheduler"], 0, "Success!"),
        (&["scheduler", "add", witnesses], 0, "Success!"),
        (&["scheduler", "config", witnesses, "set", "batch", "11"], 1, "between 1 and 10"),
        (&["scheduler", "config", witnesses], 0, "\"batch\": 4"),
        (&["scheduler", "pause", witnesses, "60"], 0, "Success!"),
        (&["scheduler", "remove", witnesses], 0, "Success!"),
        (&["scheduler", "add", buckets], 0, "Success!"),
        (&["scheduler", "config", buckets, "set", "split-limit", "2"], 0, "Success!"),
        (&["scheduler", "config", buckets], 0, "{\n  \"degree\": 3,\n  \"split-limit\": 2\n}"),
        (&["scheduler", "add", trend], 0, "Success!"),
        (&["scheduler", "config", trend, "set", "recovery-duration", "60"], 0, "Config updated."),
        (&["scheduler", "config", trend, "show"], 0, "\"recovery-duration\": 60"),
        (&["scheduler", "add", granted, "1", "1,2,3"], 0, "The scheduler is created."),
        (&["scheduler", "config", granted, "set", "2", "1,2,3"], 0, "Success!"),
        (&["scheduler", "config", granted], 0, "\"store-leader-id\": 2"),
        (&["scheduler", "remove", granted], 0, "Success!"),
        (&["scheduler", "add", shuffled], 0, "The scheduler is created."),
        (&["scheduler", "config", shuffled, "set", "limit", "3"], 0, "Success!"),
        (&["scheduler", "remove", shuffled], 0, "Success!"),
        (&["scheduler", "add", "grant-leader-scheduler", "2"], 0, "The scheduler is created."),
        (&["scheduler", "config", "grant-leader-scheduler"], 0, "\"2\": ["),
        (&["scheduler", "config", stopping, "set", "batch", "5"], 0, "Config is updated."),
        (&["scheduler", "config", stopping, "show"], 0, "{\n  \"evicted-stores\": [],\n  \"batch\": 5\n}"),
        (&["scheduler", "add", evict], 1, "Usage:"),
        (&["scheduler", "add", evict, "2"], 0, "The scheduler is created."),
        (&["scheduler", "config", evict, "add-store", "3"], 0, "applied to the store"),
        (&["scheduler", "config", evict, "set", "batch", "11"], 1, "[1, 10]"),
        (&["scheduler", "config", evict, "set", "batch", "9"], 0, "Success!"),
        (&["scheduler", "pause", evict, "60"], 0, "Success!"),
        (&["scheduler", "config", evict, "delete-store", "2"], 0, "Success!"),
        (&["scheduler", "config", evict, "show"], 0, "\"batch\": 9"),
        (&["scheduler", "remove", "evict-leader-scheduler-3"], 0, "Success!"),
        (&["scheduler", "add", "balance-leader-scheduler"], 0, "Success!"),
        (&roles, 0, "Success!"),
        (&["operator", "remove", "105"], 0, "Success!"),
        (&["operator", "history", "0"], 0, "region:105("),
        (&["service-gc-safepoint", "delete", "br"], 0, "Delete service GC safepoint successfully."),
        (&["service-gc-safepoint", "delete", "gc_worker"], 1, "reserved"),
        (&["gc-state", "keyspace", "0"], 0, "\"effective_keyspace_id\": 4294967295"),
        (&["gc-state", "keyspace", "77"], 1, "keyspace does not exist"),
        (&["keyspace", "create", "tenant"], 1, ""),
        (&["config", "set", "keyspace.wait-region-split", "false"], 0, "Success!"),
        (&["keyspace", "create", "tenant", "--config", "a=1"], 0, "\"state\": \"ENABLED\""),
        (&["keyspace", "update-config", "tenant", "--update", "a=2", "--expect", "a=3"], 1, ""),
        (&["keyspace", "update-config", "tenant", "--remove", "a"], 0, "\"name\": \"tenant\""),
        (&["keyspace", "update-state", "tenant", "disabled"], 0, "\"state\": \"DISABLED\""),
        (&["keyspace", "range", "name", "tenant", "--raw"], 0, "\"start_key\": \"720000"),
        (&["maintenance", "set", "upgrade", "tc-1", "--desc", "to 9.0"], 0, "Success!"),
        (&["maintenance", "set", "scale", "tc-2"], 1, "\"id\": \"tc-1\""),
        (&["maintenance", "show"], 0, "\"description\": \"to 9.0\""),
        (&["maintenance", "show", "scale"], 1, "No maintenance task is running"),
        (&["maintenance", "delete", "upgrade", "tc-2"], 1, "another maintenance task is running"),
        (&["maintenance", "delete", "upgrade", "tc-1"], 0, "Success!"),
        (&["maintenance", "delete", "upgrade", "tc-1"], 1, "No maintenance task is running"),
        (&["keyspace", "set-placement", "0", "zone=z1"], 0, "Success! Update rules and groups"),
        (&["keyspace", "revert-placement", "0"], 0, "Success!"),
        (&["config", "region-label", "delete", "nope"], 1, "region label rule not found for id nope"),
        (&["affinity", "show"], 0, "{\n  \"_tidb_t_7\": {"),
        (&placed, 0, "\"leader_store_id\": 2"),
        (&misplaced, 1, "store 77 does not exist"),
        (&["affinity", "show", "--table-id=7"], 0, "\"phase\": \"pending\""),
        (&["affinity", "delete", "--table-id=7"], 1, "force=true"),
        (&["affinity", "delete", "--table-id=7", "--force"], 0, "Success! Affinity group deleted"),
        (&["config", "affinity", "show"], 0, "{}"),
        (&["config", "show", "max-store-down-time"], 0, "m0s\"\n"),
        (&["config", "show", "nope"], 1, "not the name of exactly one setting"),
        (&["member", "leader", "resign"], 0, "Success!"),
        (&["member", "leader", "transfer", "pd9"], 1, "Failed"),
        (&["member", "delete", "name", "pd9"], 0, "not found, pd: pd9"),
    ];
    let mut wrong = Vec::new();
    for (words, wanted, text) in cases {
        let (code, printed) = typed(&base, words, "")?;
        if code != Some(wanted) || !printed.contains(text) {
            wrong.push(format!("{words:?} ended with {code:?} and prints {printed}"));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    let limits = http::get_json(&format!("{base}/pd/api/v1/stores/limit")).await?;
    ensure!(limits["1"]["add-peer"] == 12, "{limits}");
    let saved: Value = serde_json::from_str(&std::fs::read_to_string(rules)?)?;
    ensure!(saved == http::get_json(&format!("{base}/pd/api/v1/config/rules")).await?, "{saved}");
    let saved: Value = serde_json::from_str(&std::fs::read_to_string(bundles)?)?;
    ensure!(saved == http::get_json(&format!("{base}/pd/api/v1/config/placement-rule")).await?, "{saved}");
    // If the shell reads from a pipe, it ends at `exit`.
    let (code, printed) = typed(&base, &["-i"], "store\nexit\nstore\n")?;
    ensure!(code == Some(0) && printed.matches("\"count\": 6").count() == 1, "{code:?} {printed}");
    server.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn probes_and_the_page_respond() -> Result<()> {
    let (server, _feed) = Server::recorded().await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    let base = server.client_url();
    for (path, text) in [
        ("/health", "{\"health\":\"true\",\"reason\":\"\"}"),
        ("/pd/ping", ""),
        ("/pd/api/v2/livez", "ok"),
        ("/pd/api/v2/readyz", "ok"),
        ("/livez", "ok"),
        ("/readyz", "ok"),
        ("/metrics", "# TYPE "),
        ("/dashboard/", "<!doctype html>"),
    ] {
        let body = http::get(&format!("{base}{path}")).await?;
        let body = String::from_utf8_lossy(&body);
        ensure!(body.contains(text), "{path}: {body}");
    }
    let header = json!({"cluster_id": server.cluster_id().await?});
    let point = connection.ask_json("pdpb.PD/GetGCSafePoint", &json!({"header": header})).await?;
    ensure!(point["header"].get("error").is_none(), "{point}");
    server.passed()
}

/// An expected value in a JSON response, with its JSON pointer.
type ExpectedValue = (&'static str, Value);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_show_the_cluster_that_they_are_asked_of() -> Result<()> {
    let (server, _feed) = Server::recorded().await?;
    let base = server.client_url();
    let v1 = |path: &str| format!("{base}/pd/api/v1/{path}");
    let label =
        "{\"action\":\"set\",\"type\":\"reject-leader\",\"label-key\":\"zone\",\"label-value\":\"z1\"}";
    http::expect("POST", &v1("config/label-property"), label, 200, "The config is updated.").await?;
    let mode = "{\"replication-mode\":\"majority\"}";
    http::expect(
        "POST",
        &v1("config/replication-mode"),
        mode,
        200,
        "The replication mode config is updated.",
    )
    .await?;
    let plain = |expected: Vec<ExpectedValue>| -> Vec<(String, Value)> {
        expected.into_iter().map(|(at, value)| (at.to_owned(), value)).collect()
    };
    let listed = |ids: &[u64]| {
        let mut all = vec![("/count".to_owned(), json!(ids.len()))];
        all.extend(ids.iter().enumerate().map(|(at, id)| (format!("/regions/{at}/id"), json!(id))));
        all
    };
    let cases = [
        ("schedulers/diagnostic/balance-leader-scheduler", plain(vec![("/status", json!("halted"))])),
        ("scheduler-config", plain(vec![("/balance-leader-scheduler/batch", json!(4))])),
        ("scheduler-config/balance-leader-scheduler/list", plain(vec![("/batch", json!(4))])),
        ("cluster/status", plain(vec![("/is_initialized", json!(true))])),
        (
            "config",
            plain(vec![("/schedule/halt-scheduling", json!("true")), ("/cluster-version", json!("8.5.0"))]),
        ),
        ("config/pd-server", plain(vec![("/key-type", json!("table"))])),
        ("config/replicate", plain(vec![("/max-replicas", json!(3)), ("/isolation-level", json!(""))])),
        ("config/label-property", plain(vec![("/reject-leader/0/value", json!("z1"))])),
        ("config/cluster-version", plain(vec![("", json!("8.5.0"))])),
        ("config/replication-mode", plain(vec![("/replication-mode", json!("majority"))])),
        ("config/rules", plain(vec![("/0/count", json!(3)), ("/0/id", json!("default"))])),
        ("config/rules/group/pd", plain(vec![("/0/count", json!(3)), ("/0/role", json!("voter"))])),
        ("config/rules/key/61", plain(vec![("/0/count", json!(3)), ("/0/start_key", json!(""))])),
        ("config/rule_groups", plain(vec![("/0/id", json!("pd"))])),
        ("region/id/107/label/k", plain(vec![("", json!(""))])),
        ("stores/limit", plain(vec![("/6", json!({"add-peer": 15, "remove-peer": 15}))])),
        ("regions/writeflow?limit=2", listed(&[159, 158])),
        (
            "regions/confver?limit=2",
            plain(vec![("/count", json!(2)), ("/regions/0/epoch/conf_ver", json!(5))]),
        ),
        ("regions/keys?limit=2", listed(&[159, 158])),
        ("regions/sibling/107", listed(&[106, 108])),
        ("regions/check/miss-peer", listed(&[])),
        ("regions/check/pending-peer", listed(&[113])),
        ("regions/check/down-peer", listed(&[111])),
        ("regions/check/empty-region", listed(&[100])),
        ("regions/check/oversized-region", listed(&[])),
        ("regions/range-holes", plain(vec![("", json!([]))])),
        ("gc/safepoint", plain(vec![("/service_gc_safe_points/0/service_id", json!("gc_worker"))])),
        ("status", plain(vec![("/kernel_type", json!("Classic"))])),
        ("members", plain(vec![("/leader/name", json!("pd1")), ("/members/0/client_urls/0", json!(base))])),
        ("leader", plain(vec![("/name", json!("pd1")), ("/client_urls/0", json!(base))])),
    ];
    let mut wrong = Vec::new();
    for (path, expected) in cases {
        let response = http::get_json(&v1(path)).await?;
        for (at, value) in expected {
            if response.pointer(&at) != Some(&value) {
                wrong.push(format!("{path}: at {at:?} not {value}: {response}"));
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    let safe_point = http::get_json(&format!("{base}/pd/api/v2/gc/safepoint/0")).await?;
    ensure!(safe_point == json!({"keyspace_id": 0, "safe_point": 0}), "{safe_point}");
    server.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streamed_reports_of_stores_are_accepted_and_shown() -> Result<()> {
    let (server, _feed) = Server::recorded().await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    let header = json!({"cluster_id": server.cluster_id().await?.to_string()});
    let one = json!(["1"]);
    let stats = json!({"read_bytes": one, "write_bytes": one, "read_qps": one, "write_qps": one, "read_keys": one, "write_keys": one});
    let keys = json!(["dDAwMDA3AAD9", "dDAwMDA4AAD9"]);
    let buckets =
        json!({"region_id": "107", "version": "1", "keys": keys, "stats": stats, "period_in_ms": "1000"});
    let epoch = json!({"conf_ver": "5", "version": "60"});
    let report = json!({"header": header, "region_epoch": epoch, "buckets": buckets});
    let (responses, end) = streamed(&connection, "pdpb.PD/ReportBuckets", report).await?;
    // A store closes its side, and recognises the end of the stream by this text.
    ensure!(responses.is_empty() && end.message() == "EOF", "{responses:?} {end:?}");
    let asked = |wanted: bool| json!({"header": header, "region_id": "107", "need_buckets": wanted});
    let shown = connection.ask_json("pdpb.PD/GetRegionByID", &asked(true)).await?;
    ensure!(shown["buckets"]["keys"] == keys && shown["buckets"]["version"] == "1", "{shown}");
    let shown = connection.ask_json("pdpb.PD/GetRegionByID", &asked(false)).await?;
    ensure!(shown.get("buckets").is_none() && shown["region"]["id"] == "107", "{shown}");

    // Every store opens this stream when it starts. A group that does not exist gets no tokens.
    let tokens = json!({"type": "RU", "value": 100});
    let group = json!({"resource_group_name": "rg1", "ru_items": {"request_r_u": [tokens]}});
    let request = json!({"requests": [group], "target_request_period_ms": "5000", "client_unique_id": "7"});
    let name = "resource_manager.ResourceManager/AcquireTokenBuckets";
    let (responses, end) = streamed(&connection, name, request).await?;
    ensure!(responses == [json!({})] && end.code() == tonic::Code::Ok, "{responses:?} {end:?}");

    let ids = format!("{}/pd/api/v1/config/region-label/rules/ids", server.client_url());
    let (status, _, rules) = http::send(Method::GET, &ids, "[\"keyspaces/0\", \"nope\"]").await?;
    let rules: Value = serde_json::from_slice(&rules)?;
    ensure!(status == 200 && rules[0]["id"] == "keyspaces/0" && rules[1].is_null(), "{status} {rules}");
    ensure!(rules[0]["data"][0]["start_key"] == "7800000000000000fb", "{rules}");

    // The keys of keyspaces begin with another byte now.
    server.configure("{\"pd-server.key-type\": \"raw\"}").await?;
    let (_, _, rules) = http::send(Method::GET, &ids, "[\"keyspaces/0\"]").await?;
    let rules: Value = serde_json::from_slice(&rules)?;
    ensure!(rules[0]["data"][0]["start_key"] == "7200000000000000fb", "{rules}");
    server.passed()
}

/// Sends one message on a stream and closes the client's side. Returns all responses and the final status.
async fn streamed(
    connection: &Connection,
    name: &str,
    message: Value,
) -> Result<(Vec<Value>, tonic::Status)> {
    let rpc = connection.wire().rpc(name)?;
    let mut stream = connection.stream(&rpc);
    stream.send(from_json(&rpc.request, &message)?).await?;
    stream.close();
    let mut responses = Vec::new();
    loop {
        match timeout(TIMEOUT, stream.next()).await?.context("the end of the stream")? {
            StreamEvent::Response(response) => responses.push(to_json(&response)?),
            StreamEvent::End(status) => return Ok((responses, status)),
        }
    }
}
