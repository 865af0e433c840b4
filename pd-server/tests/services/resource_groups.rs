//! Tests how clients of a resource group share its tokens.

use futures::stream;
use proto::etcdserverpb::WatchCreateRequest;
use proto::resource_manager::resource_manager_client::ResourceManagerClient;
use proto::resource_manager::token_bucket_request::{Request, RequestRu};
use proto::resource_manager::{self as wire, GroupMode};
use serde_json::{Value, json};
use tonic::Code;
use tonic::transport::Channel;

use crate::etcd::{next, watch};
use crate::server::Server;

type Client = ResourceManagerClient<Channel>;

/// A group that refills so slowly that a test can count its tokens.
fn group(name: &str, burst_limit: i64) -> wire::ResourceGroup {
    let settings = wire::TokenLimitSettings { fill_rate: 1, burst_limit, ..Default::default() };
    let bucket = wire::TokenBucket { settings: Some(settings), ..Default::default() };
    wire::ResourceGroup {
        name: name.to_owned(),
        mode: GroupMode::RuMode.into(),
        r_u_settings: Some(wire::GroupRequestUnitSettings { r_u: Some(bucket) }),
        ..Default::default()
    }
}

async fn add(client: &mut Client, group: wire::ResourceGroup) -> Result<(), tonic::Status> {
    client.add_resource_group(wire::PutResourceGroupRequest { group: Some(group) }).await.map(drop)
}

/// Reports 7 spent units and asks for tokens. Returns the granted ones and their trickle time in ms.
async fn acquire(client: &mut Client, group: &str, client_unique_id: u64, value: f64) -> (f64, i64) {
    let item = wire::RequestUnitItem { r#type: wire::RequestUnitType::Ru.into(), value };
    let request = wire::TokenBucketRequest {
        resource_group_name: group.to_owned(),
        request: Some(Request::RuItems(RequestRu { request_r_u: vec![item] })),
        consumption_since_last_request: Some(wire::Consumption { r_r_u: 7.0, ..Default::default() }),
        ..Default::default()
    };
    let request = wire::TokenBucketsRequest {
        requests: vec![request],
        target_request_period_ms: 10_000,
        client_unique_id,
    };
    let mut responses = client.acquire_token_buckets(stream::iter([request])).await.unwrap().into_inner();
    let response = responses.message().await.unwrap().unwrap().responses.remove(0);
    assert_eq!(response.resource_group_name, group);
    let granted = response.granted_r_u_tokens[0];
    (granted.granted_tokens.unwrap().tokens, granted.trickle_time_ms)
}

#[tokio::test]
async fn clients_share_the_tokens_of_their_group() {
    let mut server = Server::start();
    server.connect().await;
    let mut client = Client::connect(server.url()).await.unwrap();
    add(&mut client, group("batch", 1_000)).await.unwrap();
    add(&mut client, group("free", -1)).await.unwrap();

    assert_eq!(acquire(&mut client, "batch", 1, 600.0).await, (600.0, 0), "saved tokens come at once");
    // The 400 that are left are spread over two periods.
    let (tokens, trickle_ms) = acquire(&mut client, "batch", 2, 600.0).await;
    assert!((200.0..240.0).contains(&tokens) && trickle_ms == 10_000, "{tokens} over {trickle_ms} ms");
    // The first client reports that it has spent only 7, so the bucket has the rest again.
    assert_eq!(acquire(&mut client, "batch", 1, 990.0).await, (990.0, 0));
    assert_eq!(acquire(&mut client, "free", 1, 1e9).await, (1e9, 0), "no limit");

    add(&mut client, group("moderated", -2)).await.unwrap();
    assert_eq!(acquire(&mut client, "moderated", 1, 10_001.0).await, (10_001.0, 0), "the rate plus 10,000");
    let (limited, _) = acquire(&mut client, "moderated", 1, 1e9).await;
    assert!(limited < 1e6, "{limited}");

    let (_, metrics) = server.http("GET", "/metrics").await;
    let spent = "resource_manager_resource_unit_read_request_unit_sum{name=\"batch\",resource_group=\"batch\",type=\"tp\",keyspace_id=\"\"} 21";
    assert!(metrics.contains(spent), "{metrics}");
    let peak = "read_request_unit_max_per_sec{resource_group=\"moderated\",keyspace_id=\"\"} ";
    assert!([7, 14].iter().any(|units| metrics.contains(&format!("{peak}{units}\n"))), "{metrics}");

    // Groups survive a restart. Tokens do not: a new leader starts with full buckets.
    server.restart();
    server.connect().await;
    let mut client = Client::connect(server.url()).await.unwrap();
    assert_eq!(acquire(&mut client, "batch", 2, 900.0).await, (900.0, 0));
}

/// TiFlash sends such reports while its grant trickles.
#[tokio::test]
async fn a_report_without_a_request_for_tokens_counts_as_spent() {
    let server = Server::start();
    server.connect().await;
    let mut client = Client::connect(server.url()).await.unwrap();
    add(&mut client, group("batch", 1_000)).await.unwrap();
    assert_eq!(acquire(&mut client, "batch", 1, 600.0).await, (600.0, 0));

    let report = wire::TokenBucketRequest {
        resource_group_name: "batch".to_owned(),
        consumption_since_last_request: Some(wire::Consumption { r_r_u: 590.0, ..Default::default() }),
        ..Default::default()
    };
    let report = wire::TokenBucketsRequest {
        requests: vec![report],
        target_request_period_ms: 10_000,
        client_unique_id: 1,
    };
    let mut responses = client.acquire_token_buckets(stream::iter([report])).await.unwrap().into_inner();
    responses.message().await.unwrap().unwrap();

    let (tokens, trickle_ms) = acquire(&mut client, "batch", 1, 990.0).await;
    assert!(tokens < 500.0 && trickle_ms > 0, "{tokens} over {trickle_ms} ms");
}

#[tokio::test]
async fn consumption_survives_a_restart() {
    let mut server = Server::start();
    server.connect().await;
    let connection = server.channel().await;
    let mut client = Client::new(connection.clone());
    add(&mut client, group("batch", -1)).await.unwrap();
    let key = "resource_group/states/batch".into();
    let mut saves = watch(connection, WatchCreateRequest { key, ..Default::default() }).await;
    acquire(&mut client, "batch", 1, 1.0).await;
    next(&mut saves).await;

    server.restart();
    server.connect().await;
    acquire(&mut Client::new(server.channel().await), "batch", 1, 1.0).await;
    let (_, body) = server.http("GET", "/resource-manager/api/v1/config/group/batch?with_stats=true").await;
    let shown: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(shown["ru_consumption"]["r_r_u"].as_f64(), Some(14.0), "{body}");
}

fn in_keyspace(id: u32) -> Option<wire::KeyspaceIdValue> {
    Some(wire::KeyspaceIdValue { keyspace: Some(wire::keyspace_id_value::Keyspace::Value(id)) })
}

/// Reports 7 spent units for the default group of each keyspace. Returns the keyspaces in the response.
async fn report(client: &mut Client, keyspaces: &[u32]) -> Vec<Option<wire::KeyspaceIdValue>> {
    let report = |id: &u32| wire::TokenBucketRequest {
        resource_group_name: "default".to_owned(),
        keyspace_id: in_keyspace(*id),
        consumption_since_last_request: Some(wire::Consumption { r_r_u: 7.0, ..Default::default() }),
        ..Default::default()
    };
    let request =
        wire::TokenBucketsRequest { requests: keyspaces.iter().map(report).collect(), ..Default::default() };
    let mut responses = client.acquire_token_buckets(stream::iter([request])).await.unwrap().into_inner();
    responses.message().await.unwrap().unwrap().responses.iter().map(|it| it.keyspace_id).collect()
}

#[tokio::test]
async fn a_keyspace_is_read_at_its_first_request_and_has_metrics_only_for_what_it_uses() {
    let mut server = Server::start();
    server.bootstrap().await;
    server.post("config", json!({"keyspace.wait-region-split": false})).await;
    for id in [1, 2, 10] {
        let keyspace = json!({"id": id, "name": format!("tenant{id}")});
        assert_eq!(server.http_json("POST", "/pd/api/v2/keyspaces/id", &keyspace).await.0, 200);
    }
    let connection = server.channel().await;
    let mut client = Client::new(connection.clone());
    add(&mut client, group("unused", 1)).await.unwrap();
    for (id, name) in [(2, "kept"), (10, "dropped")] {
        add(&mut client, wire::ResourceGroup { keyspace_id: in_keyspace(id), ..group(name, 1) })
            .await
            .unwrap();
    }
    let key = "resource_group/keyspace/states/1/default".into();
    let mut saves = watch(connection, WatchCreateRequest { key, ..Default::default() }).await;
    assert_eq!(report(&mut client, &[0xbad, 1]).await, [in_keyspace(1)]);
    next(&mut saves).await;
    let series = async |server: &Server, labels: [&str; 4]| {
        let (_, metrics) = server.http("GET", "/metrics").await;
        labels.map(|label| metrics.lines().filter(|line| line.contains(label)).count())
    };
    let labels = [r#""unused""#, r#"keyspace_id="1""#, r#"keyspace_id="2""#, r#"keyspace_id="10""#];
    assert_eq!(series(&server, labels).await, [3, 13, 3, 3]);

    server.restart();
    let mut client = Client::new(server.channel().await);
    let list = async |client: &mut Client, keyspace_id| {
        let request = wire::ListResourceGroupsRequest { keyspace_id, with_ru_stats: true };
        let groups = client.list_resource_groups(request).await.unwrap().into_inner().groups;
        Vec::from_iter(groups.iter().map(|it| format!("{} {}", it.name, it.ru_stats.unwrap().r_r_u)))
    };
    assert_eq!(list(&mut client, None).await, ["default 0", "unused 0"]);
    assert_eq!(series(&server, labels).await, [3, 0, 0, 0]);
    report(&mut client, &[1]).await;
    assert_eq!(list(&mut client, in_keyspace(1)).await, ["default 14"]);
    assert_eq!(list(&mut client, in_keyspace(2)).await, ["default 0", "kept 0"]);
    for id in [10, 0xbad] {
        let resource_group_name = "dropped".to_owned();
        let request = wire::DeleteResourceGroupRequest { resource_group_name, keyspace_id: in_keyspace(id) };
        client.delete_resource_group(request).await.unwrap();
    }
    assert_eq!(list(&mut client, in_keyspace(10)).await, ["default 0"]);
    assert_eq!(series(&server, labels).await, [3, 13, 3, 0]);
}

#[tokio::test]
async fn a_keyspace_limits_all_its_groups_together() {
    let mut server = Server::start();
    server.connect().await;
    let mut client = Client::connect(server.url()).await.unwrap();
    add(&mut client, group("free", -1)).await.unwrap();
    let route = "/resource-manager/api/v1/config/keyspace/service-limit";
    let shown = |limit: u64| (200, format!("{{\n    \"service_limit\": {limit}\n}}"));
    assert_eq!(server.http("GET", route).await, shown(0));
    for (path, limit, status) in [
        (route.to_owned(), json!(-1), 400),
        (route.to_owned(), json!("many"), 400),
        (format!("{route}/nobody"), json!(5), 404),
        (format!("{route}/DEFAULT"), json!(5), 200),
        (route.to_owned(), json!(100), 200),
    ] {
        let (found, body) = server.http_json("POST", &path, &json!({ "service_limit": limit })).await;
        assert_eq!(found, status, "{path} {limit}: {body}");
    }
    server.restart();
    server.connect().await;
    assert_eq!(server.http("GET", route).await, shown(100));
    assert_eq!(server.http("GET", &format!("{route}/DEFAULT")).await, shown(5));
    let mut client = Client::connect(server.url()).await.unwrap();
    // The client gets the tokens of the next ten seconds, and some of the saved ones.
    let (tokens, trickle_ms) = acquire(&mut client, "free", 1, 1e9).await;
    assert!((100.0..1_101.0).contains(&tokens) && trickle_ms > 0, "{tokens} over {trickle_ms} ms");
    // A group with a higher priority does not inherit the debts of that one.
    add(&mut client, wire::ResourceGroup { priority: 16, ..group("urgent", -1) }).await.unwrap();
    assert_eq!(acquire(&mut client, "urgent", 1, 90.0).await, (90.0, 0));
    assert_eq!(server.http_json("POST", route, &json!({"service_limit": 0})).await.0, 200);
    assert_eq!(acquire(&mut client, "free", 1, 1e9).await, (1e9, 0));
}

#[tokio::test]
async fn wrong_groups_are_rejected_and_change_nothing() {
    let server = Server::start();
    server.connect().await;
    let mut client = Client::connect(server.url()).await.unwrap();
    let wrong = [
        // This input crashes tikv/pd.
        (wire::ResourceGroup { mode: GroupMode::Unknown.into(), ..group("rg", 1) }, "mode is 0"),
        (wire::ResourceGroup { mode: 99, ..group("rg", 1) }, "mode is 99"),
        (wire::ResourceGroup { priority: 17, ..group("rg", 1) }, "priority is 17"),
        (group("", 1), "name has 0 bytes"),
        (group(&"x".repeat(33), 1), "name has 33 bytes"),
        (wire::ResourceGroup::default(), "name has 0 bytes"),
    ];
    for (group, text) in wrong {
        let status = add(&mut client, group).await.unwrap_err();
        assert!(status.code() == Code::Unknown && status.message().contains(text), "{status:?}");
    }
    assert_eq!(
        client.add_resource_group(wire::PutResourceGroupRequest::default()).await.unwrap_err().code(),
        Code::Unknown
    );
    let delete =
        wire::DeleteResourceGroupRequest { resource_group_name: "default".into(), ..Default::default() };
    let status = client.delete_resource_group(delete).await.unwrap_err();
    assert!(status.message().contains("cannot delete reserved group"), "{status:?}");
    let groups = client.list_resource_groups(wire::ListResourceGroupsRequest::default()).await.unwrap();
    let names: Vec<String> = groups.into_inner().groups.into_iter().map(|group| group.name).collect();
    assert_eq!(names, ["default"]);
    let controller = "/resource-manager/api/v1/config/controller";
    let change = async |value: Value| server.http_json("POST", controller, &value).await.0;
    assert_eq!(
        (change(json!({"nope": 1})).await, change(json!({"ltb-max-wait-duration": "9s"})).await),
        (400, 200)
    );
    assert!(server.http("GET", controller).await.1.contains("\"9s\""));
}
