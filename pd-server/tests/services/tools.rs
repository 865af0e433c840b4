//! Tests what TiDB and the tools around it read from PD: versions, resolved timestamps, store limits and
//! member URLs.

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::{MemberListRequest, MemberUpdateRequest};
use proto::pdpb;
use serde_json::{Value, json};
use tonic::Code;

use crate::boot::store;
use crate::heartbeats::{Heartbeats, region};
use crate::server::Server;

/// Waits until the response to `GET path` has this value at a JSON pointer.
async fn until_shown(server: &Server, path: &str, pointer: &str, expected: Value) {
    server.wait_for(path, |json| json.pointer(pointer) == Some(&expected)).await;
}

#[tokio::test]
async fn tiflash_and_stores_without_leaders_do_not_hold_back_the_resolved_timestamp() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    pd.put_store(store(4, &[("engine", "tiflash")])).await;
    pd.put_store(store(5, &[("engine", "tikv")])).await;
    let heartbeats = Heartbeats::open(&mut pd).await;
    heartbeats.send(&region(2, "", "", 2)).await;
    let report = pdpb::ReportMinResolvedTsRequest { header: pd.header(), store_id: 1, min_resolved_ts: 77 };
    pd.client.report_min_resolved_ts(report).await.unwrap();
    let route = "/pd/api/v1/min-resolved-ts";
    until_shown(&server, route, "/min_resolved_ts", json!(77)).await;
    let all = format!("{route}?scope=cluster");
    until_shown(&server, &all, "/min_resolved_ts", json!(77)).await;
    until_shown(&server, &all, "/stores_min_resolved_ts", json!({"1": 77, "4": u64::MAX, "5": u64::MAX}))
        .await;
    until_shown(&server, &format!("{route}/4"), "/min_resolved_ts", json!(u64::MAX)).await;
}

#[tokio::test]
async fn clients_are_told_the_cluster_version_unless_it_is_overridden() {
    let server = Server::start();
    server.bootstrap().await;
    let set = async |version: &str| {
        server.http_json("POST", "/pd/api/v1/config", &json!({ "reported-version": version })).await.0
    };
    until_shown(&server, "/pd/api/v1/version", "/version", json!("v8.5.0")).await;
    assert_eq!(set("seven").await, 400);
    for (setting, reported) in [("v7.5.1", "v7.5.1"), ("", "v8.5.0")] {
        assert_eq!(set(setting).await, 200);
        for route in ["/pd/api/v1/version", "/pd/api/v1/status"] {
            until_shown(&server, route, "/version", json!(reported)).await;
        }
    }
}

#[tokio::test]
async fn a_new_tiflash_store_gets_a_higher_limit_unless_the_user_has_set_a_default() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let (route, limit) =
        ("/pd/api/v1/stores/limit", |rate: u64| json!({"add-peer": rate, "remove-peer": rate}));
    pd.put_store(store(4, &[("engine", "tiflash")])).await;
    until_shown(&server, route, "", json!({"1": limit(15), "4": limit(30)})).await;
    assert_eq!(server.http_json("POST", route, &json!({"rate": 200})).await.0, 200);
    pd.put_store(store(4, &[("engine", "tiflash")])).await;
    pd.put_store(store(5, &[("engine", "tiflash")])).await;
    until_shown(&server, route, "", json!({"1": limit(200), "4": limit(200), "5": limit(200)})).await;
}

#[tokio::test]
async fn a_member_update_confirms_the_announced_peer_urls() {
    let server = Server::start();
    let mut client = ClusterClient::new(server.channel().await);
    let members = client.member_list(MemberListRequest::default()).await.unwrap().into_inner().members;
    let same = MemberUpdateRequest { id: members[0].id, peer_ur_ls: members[0].peer_ur_ls.clone() };
    assert_eq!(client.member_update(same.clone()).await.unwrap().into_inner().members, members);
    let other = MemberUpdateRequest { peer_ur_ls: vec![same.peer_ur_ls[0].replace("http", "https")], ..same };
    let rejected = client.member_update(other).await.unwrap_err();
    assert_eq!(rejected.code(), Code::FailedPrecondition);
    assert!(rejected.message().contains("--advertise-peer-urls"), "{rejected}");
    assert_eq!(
        client.member_update(MemberUpdateRequest::default()).await.unwrap_err().code(),
        Code::NotFound
    );
}

#[tokio::test]
async fn an_empty_member_names_the_cluster_that_its_callers_expect() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let header = Some(pdpb::RequestHeader { cluster_id: 4711, ..Default::default() });
    pd.client
        .store_heartbeat(pdpb::StoreHeartbeatRequest { header, ..Default::default() })
        .await
        .unwrap_err();
    let advice = json!(["pd-ctl recover pd-recovered --cluster-id 4711"]);
    until_shown(&server, "/pd/api/v2/health", "/checks/0/next", advice).await;
}
