//! Tests that the routes act on the parameters and fields that tikv/pd acts on, and reject those that it
//! rejects.

use bytes::Bytes;
use serde_json::Value;

use crate::boot::store;
use crate::scatter::table;
use crate::server::{Deadline, Server, send};

/// The method and the path below `/pd/api/v1/`, the body, the status, and a part of the response. JSON is
/// compared in its compact form.
type Case = (&'static str, &'static str, u16, &'static str);

const STORES: &[Case] = &[
    ("GET stores?state=7", "", 400, "unknown StoreState: 7"),
    ("GET stores?state=0&state=-1", "", 400, "unknown StoreState: -1"),
    ("GET stores/check?state=", "", 200, r#""count":4"#),
    ("POST store/1/label", r#"{"engine": "tikv"}"#, 200, ""),
    ("POST store/1/label?force=true", r#"{"engine": "other"}"#, 200, ""),
    ("GET store/1", "", 200, r#""labels":[{"key":"engine","value":"other"}]"#),
    ("DELETE store/1/label", r#""engine""#, 200, "deleted"),
    ("POST store/4/label?force=true", r#"{"zone": "z4"}"#, 200, ""),
    ("GET store/4", "", 200, r#"{"key":"engine","value":"tiflash"}"#),
    ("POST store/1/label", r#"{"disk": "ssd", "rack": "r1"}"#, 200, ""),
    ("POST store/1/label", r#"{"rack": null}"#, 200, ""),
    ("GET labels/stores?name=rack", "", 200, r#""count":0"#),
    ("POST store/1/weight", r#"{"Leader": 2, "REGION": 1}"#, 200, ""),
    ("GET store/1", "", 200, r#""leader_weight":2"#),
];

const STORE_LIMITS: &[Case] = &[
    ("POST stores/limit", r#"{"Rate": 20}"#, 200, ""),
    ("POST stores/limit", r#"{"rate": 5, "labels": {"engine": "tikv"}}"#, 200, ""),
    ("GET stores/limit", "", 200, r#""3":{"add-peer":5,"remove-peer":5},"4":{"add-peer":20,"#),
    // One matching label is enough.
    ("POST stores/limit", r#"{"rate": 6, "labels": {"disk": "ssd", "zone": "z4"}}"#, 200, ""),
    ("POST store/2/limit", r#"{"rate": 7, "type": ""}"#, 200, ""),
    ("POST stores/limit", r#"{"rate": 8, "labels": {}}"#, 400, "labels"),
    ("POST stores/limit", r#"{"rate": 8, "labels": null}"#, 400, "labels"),
    ("POST stores/limit", r#"{"rate": 8, "labels": {"disk": "ssd", "a b": "c"}}"#, 400, "a b"),
    ("POST stores/limit", r#"{"rate": 8, "type": null}"#, 400, "type"),
    ("GET stores/limit", "", 200, r#""1":{"add-peer":6,"remove-peer":6},"2":{"add-peer":7,"remove-peer":5}"#),
    ("GET stores/limit", "", 200, r#""4":{"add-peer":6,"#),
    ("POST config", r#"{"store-limit-version": "v2"}"#, 200, ""),
    ("GET stores/limit", "", 200, r#""4":{"add-peer":6,"#),
    ("POST config", r#"{"store-limit-version": "v1"}"#, 200, ""),
];

const REGIONS: &[Case] = &[
    ("GET region/id/0", "", 400, "invalid region id"),
    ("GET region/id/99", "", 404, "ErrRegionNotFound"),
    ("GET regions/keyspace/id/0?limit=0", "", 200, r#""id":13"#),
    ("GET regions/keyspace/id/0?limit=-1", "", 200, r#""count":1,"#),
    ("POST regions/accelerate-schedule?limit=x", r#"{"start_key": "", "end_key": ""}"#, 400, "Atoi"),
    ("POST regions/accelerate-schedule/batch?limit=x", "[]", 400, "Atoi"),
    // Region 99 does not exist, so the percentage shows whether the range or the IDs were used.
    ("POST regions/scatter", r#"{"regions_id": [99.0], "retry_limit": -1}"#, 200, r#"percentage":0"#),
    ("POST regions/scatter", r#"{"regions_id": [99], "start_key": "", "end_key": "62"}"#, 200, ":100"),
    ("POST operators", r#"{"name": "scatter-regions"}"#, 400, "region_ids"),
    ("POST operators", r#"{"name": "scatter-regions", "region_ids": [11]}"#, 200, ":100"),
    ("POST operators", r#"{"name": "scatter-regions", "region_ids": []}"#, 200, "is empty"),
    (
        "POST operators",
        r#"{"name": "scatter-regions", "region_ids": [99], "start_key": "63", "end_key": "64"}"#,
        200,
        ":100",
    ),
    (
        "POST operators",
        r#"{"name": "split-region", "region_id": 13, "policy": "scan", "keys": [1]}"#,
        400,
        "keys",
    ),
];

const SCHEDULERS: &[Case] = &[
    (
        "POST scheduler-config/balance-hot-region-scheduler/config",
        r#"{"max-zombie-rounds": 1.5}"#,
        400,
        "whole",
    ),
    ("POST checker/merge", r#"{"delay": 30.5}"#, 200, "Pause"),
    ("POST checker/merge", r#"{"Delay": 600}"#, 200, "Pause"),
    ("POST schedulers", r#"{"name": "evict-leader-scheduler", "store_id": null}"#, 400, "missing store id"),
    ("POST schedulers", r#"{"Name": "grant-leader-scheduler", "Store_ID": 1.0}"#, 200, "created"),
    ("POST scheduler-config/grant-leader-scheduler/config", "{}", 400, "store_id is missing"),
    ("POST scheduler-config/balance-leader-scheduler/config", "{}", 400, "names no setting"),
    ("POST schedulers", r#"{"name": "shuffle-hot-region-scheduler", "limit": 2.0}"#, 200, ""),
    (
        "POST scheduler-config/shuffle-hot-region-scheduler/config",
        r#"{"limit": null}"#,
        400,
        "limit is missing",
    ),
    ("GET scheduler-config/shuffle-hot-region-scheduler/list", "", 200, r#""limit":2"#),
    (
        "POST scheduler-config/balance-hot-region-scheduler/config",
        r#"{"pending-weight": 0.5}"#,
        400,
        "at least 1",
    ),
    (
        "POST scheduler-config/balance-hot-region-scheduler/config",
        r#"{"write-peer-priorities": ["query", "byte"]}"#,
        400,
        "only byte and key",
    ),
    (
        "POST schedulers",
        r#"{"name": "balance-range-scheduler", "engine": "tikv", "rule": "leader-scatter", "alias": "t",
            "start-key": "", "end-key": "", "timeout": "0s"}"#,
        400,
        "timeout must be positive",
    ),
    (
        "POST schedulers",
        r#"{"name": "scatter-range-scheduler", "range_name": "t", "start_key": "a", "end_key": "b"}"#,
        200,
        "",
    ),
    ("POST scheduler-config/scatter-range-scheduler-t/config", r#"{"end-key": "c"}"#, 200, ""),
    ("POST scheduler-config/scatter-range-scheduler-t/config", r#"{"start-key": "d"}"#, 400, "before"),
    ("POST scheduler-config/scatter-range-scheduler-t/config", r#"{"range-name": "u"}"#, 400, "range-name"),
    ("POST scheduler-config/scatter-range-scheduler-u/config", "{}", 404, ""),
    ("GET scheduler-config/scatter-range-scheduler-t/list", "", 200, r#""start-key":"61""#),
    ("GET scheduler-config/scatter-range-scheduler-t/list", "", 200, r#""end-key":"63""#),
];

const MEMBERS: &[Case] = &[
    ("DELETE members/id/+5", "", 400, "ParseUint"),
    ("POST members/name/pd1", r#"{"Leader-Priority": "high"}"#, 400, "leader priority"),
    ("POST admin/reset-ts", r#"{"tso": "+5"}"#, 400, "invalid tso value"),
    ("POST admin/reset-ts", r#"{"tso": "5", "force-use-larger": null}"#, 400, "force-use-larger"),
    ("POST admin/base-alloc-id", r#"{"id": "+5"}"#, 400, "not a number"),
    ("POST admin/unsafe/remove-failed-stores/abort", "", 400, "no unsafe recovery"),
    (
        "POST service-middleware/config/rate-limit",
        r#"{"type": "label", "label": "GetStore", "qps": 100}"#,
        200,
        "",
    ),
    (
        "POST service-middleware/config/rate-limit",
        r#"{"type": "path", "path": "/pd/api/v1/stores", "qps": 9}"#,
        400,
        "method",
    ),
    (
        "POST service-middleware/config/grpc-rate-limit",
        r#"{"label": "GetStore", "concurrency": 1e1}"#,
        200,
        "",
    ),
    ("POST service-middleware/config", r#"{"enable-audit": null}"#, 200, ""),
    ("GET service-middleware/config", "", 200, "GET /pd/api/v1/store/{id}"),
    ("GET /pd/api/v2/livez?verbose", "", 200, "[+]process ok\nok\n"),
    ("GET /pd/api/v2/readyz?verbose", "", 200, "[+]leader ok\n[+]member ok\nok\n"),
];

/// Sends the requests in order to a cluster with the Regions 10 to 13 on the stores 1 to 3, and with the
/// TiFlash store 4, which has never sent a heartbeat.
#[tokio::test]
async fn parameters_take_effect_or_are_rejected_as_in_tikv_pd() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;
    pd.put_store(store(4, &[("engine", "tiflash")])).await;

    let mut wrong = Vec::new();
    for (request, body, status, part) in
        [REGIONS, STORES, STORE_LIMITS, SCHEDULERS, MEMBERS].into_iter().flatten()
    {
        let (method, path) = request.split_once(' ').unwrap();
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/pd/api/v1/{path}") };
        let response = send(&server.client, method, &path, &[], Bytes::from(*body)).await;
        let text = serde_json::from_str::<Value>(response.body())
            .map_or_else(|_| response.body().clone(), |json| json.to_string());
        if response.status().as_u16() != *status || !text.contains(part) {
            wrong.push(format!("{request} {body}: {} {text}", response.status()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));

    // A store that is down has the state `Up` in its record, but does not count as up.
    let (_, up) = server.http("GET", "/pd/api/v1/stores/check?state=Up").await;
    let (_, down) = server.http("GET", "/pd/api/v1/stores/check?state=Down").await;
    assert_eq!((up.contains("tiflash"), down.contains("tiflash")), (false, true), "{up} {down}");
}

#[tokio::test]
async fn only_tidb_gets_an_unknown_region_as_an_empty_one() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;

    for (caller, status, part) in [
        ("tidb-store-helper", 200, r#""id":0"#),
        ("pd-http-client", 200, r#""id":0"#),
        ("pd-ctl", 404, "region 99 not found"),
        ("a-script", 404, "region 99 not found"),
    ] {
        let headers = [("x-caller-id", caller)];
        let response = send(&server.client, "GET", "/pd/api/v1/region/id/99", &headers, Bytes::new()).await;
        let text = serde_json::from_str::<Value>(response.body()).unwrap().to_string();
        assert!(response.status() == status && text.contains(part), "{caller}: {response:?}");
    }
}

#[tokio::test]
async fn probes_can_leave_out_the_check_for_a_leader() {
    let mut group = Server::group(2);
    group[0].connect().await;
    group.truncate(1);
    let deadline = Deadline::start();
    while group[0].http("GET", "/readyz").await.0 == 200 {
        deadline.pause("the member stays ready without a majority").await;
    }
    for path in [
        "/pd/api/v2/readyz?exclude=etcd-linearizable-read",
        "/readyz?exclude=leader",
        "/health?serializable=true",
    ] {
        let (status, text) = group[0].http("GET", path).await;
        assert_eq!(status, 200, "{path}: {text}");
    }
}
