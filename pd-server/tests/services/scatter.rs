//! Tests the calls with which TiDB scatters the Regions of a new table, and waits until that is done.

use bytes::Bytes;
use proto::{metapb, pdpb};
use serde_json::json;

use crate::boot::{bootstrap, empty_store, store};
use crate::heartbeats::{Heartbeats, region, wait_for_region};
use crate::server::{Deadline, PdConnection, Server};

const KEYS: [&str; 5] = ["", "b", "c", "d", ""];

/// A table of four Regions on three stores, all led by store 1. Only a scatter moves them.
pub async fn table(server: &Server, pd: &mut PdConnection) -> Heartbeats {
    bootstrap(pd).await;
    let limits = json!({"leader-schedule-limit": 0, "region-schedule-limit": 0, "replica-schedule-limit": 0});
    server.post("config", limits).await;
    for id in [2, 3] {
        pd.put_store(store(id, &[])).await;
    }
    for store_id in [1, 2, 3] {
        pd.store_heartbeat(empty_store(store_id)).await;
    }
    let heartbeats = Heartbeats::open(pd).await;
    for nth in 0..4 {
        heartbeats.send(&part(nth)).await;
    }
    wait_for_region(pd, 13, 3).await;
    heartbeats
}

/// A Region of the table. Its first peer leads.
pub fn part(nth: usize) -> metapb::Region {
    let id = 10 + nth as u64;
    let mut region = region(id, KEYS[nth], KEYS[nth + 1], 3);
    let peer = |store_id| metapb::Peer { id: id * 10 + store_id, store_id, ..Default::default() };
    region.peers = [1, 2, 3].map(peer).to_vec();
    region
}

fn scatter(pd: &PdConnection, regions_id: &[u64]) -> pdpb::ScatterRegionRequest {
    pdpb::ScatterRegionRequest {
        header: pd.header(),
        group: "112".to_owned(),
        regions_id: regions_id.to_vec(),
        ..Default::default()
    }
}

async fn operator(pd: &mut PdConnection, region_id: u64) -> pdpb::GetOperatorResponse {
    let request = pdpb::GetOperatorRequest { header: pd.header(), region_id };
    pd.client.get_operator(request).await.unwrap().into_inner()
}

#[tokio::test]
async fn a_table_is_scattered_as_tidb_does_it() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;
    for id in 10..14 {
        let request = scatter(&pd, &[id]);
        let response = pd.client.scatter_region(request).await.unwrap().into_inner();
        assert_eq!(response.header.unwrap().error, None);
        assert_eq!((response.finished_percentage, response.failed_regions_id), (100, Vec::new()));
    }
    // The first Region stays where it is. The second one gets another leader.
    let none = operator(&mut pd, 10).await.header.unwrap().error.unwrap();
    assert_eq!((none.r#type(), none.message.as_str()), (pdpb::ErrorType::RegionNotFound, "Not Found"));
    let running = operator(&mut pd, 11).await;
    assert_eq!((running.region_id, running.status()), (11, pdpb::OperatorStatus::Running));
    assert_eq!((&running.desc[..], &running.kind[..]), (&b"scatter-region"[..], &b"admin,leader"[..]));

    // The operator ends when a heartbeat shows the new leader.
    let mut moved = part(1);
    moved.peers.swap(0, 1);
    let of_leader = Heartbeats::open(&mut pd).await;
    of_leader.send(&moved).await;
    let deadline = Deadline::start();
    while operator(&mut pd, 11).await.status() == pdpb::OperatorStatus::Running {
        deadline.pause("the operator does not end").await;
    }
    let ended = operator(&mut pd, 11).await;
    assert_eq!((ended.status(), &ended.desc[..]), (pdpb::OperatorStatus::Success, &b"scatter-region"[..]));
}

#[tokio::test]
async fn regions_that_cannot_be_scattered_are_named() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;
    // TiDB repeats the call after this status.
    let (unknown, both) = (scatter(&pd, &[99]), scatter(&pd, &[10, 99]));
    let status = pd.client.scatter_region(unknown).await.unwrap_err();
    assert_eq!(status.message(), "[PD:region:ErrRegionNotFound]region 99 not found");
    let response = pd.client.scatter_region(both).await.unwrap().into_inner();
    assert_eq!((response.finished_percentage, response.failed_regions_id), (50, vec![99]));
    let single = |region_id| pdpb::ScatterRegionRequest { region_id, ..scatter(&pd, &[]) };
    let (known, unknown) = (single(10), single(99));
    let response = pd.client.scatter_region(known).await.unwrap().into_inner();
    assert_eq!((response.header.unwrap().error, response.finished_percentage), (None, 100));
    let response = pd.client.scatter_region(unknown).await.unwrap().into_inner();
    assert_eq!(response.header.unwrap().error.unwrap().r#type(), pdpb::ErrorType::RegionNotFound);

    let body = json!({"regions_id": [10, 11], "group": "112"});
    let (status, body) = server.http_json("POST", "/pd/api/v1/regions/scatter", &body).await;
    assert_eq!((status, body.as_str()), (200, "{\n  \"processed-percentage\": 100\n}\n"));
}

#[tokio::test]
async fn a_scatter_operator_of_an_administrator_is_counted() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;
    server.post("operators", json!({"name": "scatter-region", "region_id": 10})).await;
    let metrics = server.http("GET", "/metrics").await.1;
    let counted = r#"pd_schedule_scatter_operators_count{event="",type="unnecessary"} 1"#;
    assert!(metrics.contains(counted), "{metrics}");
}

/// With this limit, repetitions would take 20 minutes.
#[tokio::test]
async fn requests_that_can_never_succeed_are_rejected_immediately() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;
    let group = "x".repeat(1_025);
    let request =
        pdpb::ScatterRegionRequest { group: group.clone(), retry_limit: 30, ..scatter(&pd, &[10, 11]) };
    let response = pd.client.scatter_region(request).await.unwrap().into_inner();
    let text = "group: the name has 1025 bytes, at most 1024 are allowed";
    assert_eq!(response.header.unwrap().error.unwrap().message, text);
    let body = json!({"regions_id": [10, 11], "group": group, "retry_limit": 30});
    let (status, body) = server.http_json("POST", "/pd/api/v1/regions/scatter", &body).await;
    assert_eq!((status, body.contains(text)), (400, true), "{body}");
    let body = json!({"start_key": "64", "end_key": "63"});
    let (status, body) = server.http_json("POST", "/pd/api/v1/regions/scatter", &body).await;
    assert_eq!((status, body.contains("start_key")), (400, true), "{body}");

    let split_keys = vec![Bytes::from(vec![b'k'; 65_537])];
    let request = pdpb::SplitRegionsRequest { header: pd.header(), split_keys, retry_limit: 1 };
    let response = pd.client.split_regions(request).await.unwrap().into_inner();
    let text = "split_keys: a key has 65537 bytes, at most 65536 are allowed";
    assert_eq!(response.header.unwrap().error.unwrap().message, text);
}

#[tokio::test]
async fn regions_are_split_and_scattered_in_one_call() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;
    // Regions start at these keys already.
    let split_keys = vec![Bytes::from("b"), Bytes::from("c")];
    let request =
        pdpb::SplitRegionsRequest { header: pd.header(), split_keys: split_keys.clone(), retry_limit: 1 };
    let response = pd.client.split_regions(request).await.unwrap().into_inner();
    assert_eq!((response.finished_percentage, response.regions_id), (100, vec![11, 12]));
    let group = "112".to_owned();
    let request =
        pdpb::SplitAndScatterRegionsRequest { header: pd.header(), split_keys, group, retry_limit: 1 };
    let response = pd.client.split_and_scatter_regions(request).await.unwrap().into_inner();
    assert_eq!((response.split_finished_percentage, response.scatter_finished_percentage), (100, 100));
    assert_eq!(response.regions_id, [11, 12]);
}

#[tokio::test]
async fn regions_are_split_and_checked_on_demand() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let _heartbeats = table(&server, &mut pd).await;
    let range = |start: &str, end: &str| json!({"start_key": start, "end_key": end});
    let (split, check) = ("split", "accelerate-schedule");
    let batch = "accelerate-schedule/batch";
    for (route, body, status, response) in [
        // Regions start at these keys already.
        (
            split,
            json!({"split_keys": ["62", "63"]}),
            200,
            "{\n  \"processed-percentage\": 100,\n  \"regions-id\": [\n    11,\n    12\n  ]\n}\n",
        ),
        (split, json!({}), 400, "\"split_keys should be provided.\"\n"),
        (split, json!({"split_keys": ["x"]}), 400, "split_keys: "),
        (split, json!({"split_keys": ["6b".repeat(65_537)]}), 400, "at most 65536 are allowed"),
        (check, range("62", "63"), 200, "Accelerate regions scheduling in a given range [62,63)"),
        (check, range("62", ""), 200, "Accelerate regions scheduling in a given range [62,)"),
        (check, range("63", "62"), 400, "end_key should be greater"),
        (check, range("62", "x"), 400, "end_key: "),
        (check, json!({"start_key": "62"}), 400, "end_key"),
        (
            batch,
            json!([range("62", "63"), range("64", "")]),
            200,
            "Accelerate regions scheduling in given ranges: [62,63), [64,), ",
        ),
        (batch, json!([range("62", "63"), range("x", "")]), 400, "start_key: "),
    ] {
        let found = server.http_json("POST", &format!("/pd/api/v1/regions/{route}"), &body).await;
        assert!(found.0 == status && found.1.contains(response), "{route} {body}: {found:?}");
    }
}
