//! Tests the life of keyspaces, with a store that splits its Regions when PD asks it to.

use std::time::{Duration, Instant};

use proto::keyspacepb::keyspace_client::KeyspaceClient;
use proto::keyspacepb::{self as wire};
use proto::{metapb, pdpb};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::boot::{bootstrap, first_store};
use crate::heartbeats::Heartbeats;
use crate::server::{Deadline, PdConnection, Server, TIMEOUT};

/// Splits the only Region of a store wherever PD asks for it.
async fn split_on_request(mut pd: PdConnection) {
    let mut heartbeats = Heartbeats::open(&mut pd).await;
    let peers = vec![metapb::Peer { id: 3, store_id: 1, ..Default::default() }];
    let epoch = |version| Some(metapb::RegionEpoch { conf_ver: 1, version });
    let mut regions = vec![metapb::Region { id: 2, region_epoch: epoch(1), peers, ..Default::default() }];
    loop {
        for region in &regions {
            heartbeats.send(region).await;
        }
        // PD repeats the command until the Region is split.
        let Ok(response) = timeout(Duration::from_millis(100), heartbeats.responses.message()).await else {
            continue;
        };
        let Ok(Some(response)) = response else { return };
        let Some(split) = response.split_region else { continue };
        assert_eq!(split.policy(), pdpb::CheckPolicy::Usekey);
        for key in split.keys {
            let inside = |region: &metapb::Region| {
                region.start_key < key && (region.end_key.is_empty() || key < region.end_key)
            };
            let Some(at) = regions.iter().position(inside) else { continue };
            let version = regions[at].region_epoch.unwrap().version + 1;
            let id = 1_000 + regions.len() as u64 * 10;
            let right = metapb::Region {
                id,
                start_key: key.clone(),
                end_key: regions[at].end_key.clone(),
                region_epoch: epoch(version),
                peers: vec![metapb::Peer { id: id + 1, store_id: 1, ..Default::default() }],
                ..Default::default()
            };
            regions[at].end_key = key;
            regions[at].region_epoch = epoch(version);
            regions.push(right);
        }
    }
}

async fn ask(server: &Server, method: &str, path: &str, body: Value) -> (u16, Value) {
    let (status, response) = server.http_json(method, &format!("/pd/api/v2/keyspaces{path}"), &body).await;
    (status, serde_json::from_str(&response).unwrap())
}

#[tokio::test]
async fn many_keyspaces_are_created_concurrently() {
    let server = Server::start();
    server.bootstrap().await;
    server.post("config", json!({"keyspace.wait-region-split": false})).await;
    let create = |n: u64| ask(&server, "POST", "", json!({"name": format!("tenant{n}")}));
    let created = futures::future::join_all((1..=40).map(create)).await;
    let mut ids: Vec<_> = created.iter().map(|(_, keyspace)| keyspace["id"].as_u64()).collect();
    ids.sort_unstable();
    assert!(ids.into_iter().eq((1..=40).map(Some)), "{created:?}");
}

#[tokio::test]
async fn the_gc_states_list_each_enabled_keyspace_once() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    server.post("config", json!({"keyspace.wait-region-split": false})).await;
    for id in 1..=130 {
        let keyspace =
            json!({"name": format!("tenant{id}"), "config": {"gc_management_type": "keyspace_level"}});
        assert_eq!(ask(&server, "POST", "", keyspace).await.1["id"], id);
    }
    // The leader reads 64 at a time, so this one ends the first page.
    assert_eq!(ask(&server, "PUT", "/tenant63/state", json!({"state": "disabled"})).await.0, 200);
    let request = pdpb::GetAllGcSafePointV2Request { header: pd.header() };
    let all = pd.client.get_all_gc_safe_point_v2(request).await.unwrap().into_inner().gc_safe_points;
    let expected = (1..=130).filter(|id| *id != 63).map(pdpb::gc_safe_point_v2::Keyspace::KeyspaceId);
    assert!(all.iter().map(|one| one.keyspace).eq(expected.map(Some)), "{all:?}");
}

#[tokio::test]
async fn a_new_keyspace_gets_regions_of_its_own() {
    let server = Server::start();
    let pd = server.bootstrap().await;
    let mut keyspaces = KeyspaceClient::connect(server.url()).await.unwrap();
    let header = pd.header();
    let watch = wire::WatchKeyspacesRequest { header: header.clone() };
    let mut changes = keyspaces.watch_keyspaces(watch).await.unwrap().into_inner();
    let first = changes.message().await.unwrap().unwrap().keyspaces;
    assert_eq!(first.iter().map(|keyspace| keyspace.name.as_str()).collect::<Vec<_>>(), ["DEFAULT"]);

    // Without a store that splits Regions, the creation ends, and nothing is left of it.
    let config = json!({"keyspace.wait-region-split-timeout": "100ms"});
    assert_eq!(server.http_json("POST", "/pd/api/v1/config", &config).await.0, 200);
    let (status, refused) = ask(&server, "POST", "", json!({"name": "tenant"})).await;
    assert!(status == 500 && refused.as_str().unwrap().contains("region split timeout"), "{refused}");
    assert_eq!(ask(&server, "GET", "/tenant", Value::Null).await.0, 500);

    let store = tokio::spawn(split_on_request(server.connect().await));
    let config = json!({"keyspace.wait-region-split-timeout": "2m"});
    assert_eq!(server.http_json("POST", "/pd/api/v1/config", &config).await.0, 200);
    let (status, created) = ask(&server, "POST", "", json!({"name": "tenant", "config": {"a": "1"}})).await;
    assert_eq!((status, &created["state"], &created["config"]), (200, &json!("ENABLED"), &json!({"a": "1"})));
    let id = u32::try_from(created["id"].as_u64().unwrap()).unwrap();
    let (_, found) = server.http("GET", &format!("/pd/api/v1/regions/keyspace/id/{id}")).await;
    let found: Value = serde_json::from_str(&found).unwrap();
    let key = |id: u32| format!("78{id:06X}00000000FB");
    let region = &found["regions"][found["count"].as_u64().unwrap() as usize - 1];
    assert_eq!((&region["start_key"], &region["end_key"]), (&json!(key(id)), &json!(key(id + 1))), "{found}");

    let until = Instant::now() + TIMEOUT;
    loop {
        let seen = timeout(TIMEOUT, changes.message()).await.unwrap().unwrap().unwrap().keyspaces;
        if seen
            .iter()
            .any(|keyspace| keyspace.name == "tenant" && keyspace.state() == wire::KeyspaceState::Enabled)
        {
            break;
        }
        assert!(Instant::now() < until, "the watch does not report the keyspace");
    }
    let load = |name: &str| wire::LoadKeyspaceRequest {
        header: header.clone(),
        name: name.into(),
        ..Default::default()
    };
    let loaded = keyspaces.load_keyspace(load("tenant")).await.unwrap().into_inner();
    assert_eq!(loaded.keyspace.unwrap().keyspace, Some(wire::keyspace_meta::Keyspace::Id(id)));
    store.abort();
}

#[tokio::test]
async fn a_cancelled_bootstrap_still_creates_the_configured_keyspaces() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let config = json!({"keyspace.pre-alloc": ["first"]});
    assert_eq!(server.http_json("POST", "/pd/api/v1/config", &config).await.0, 200);
    let (store, region) = first_store();
    let request = pdpb::BootstrapRequest { header: pd.header(), store: Some(store), region: Some(region) };
    // Each call is cancelled a little later than the one before, so that one is cancelled during its write.
    let mut patience = Duration::from_millis(1);
    while timeout(patience, pd.client.bootstrap(request.clone())).await.is_err() {
        patience += Duration::from_millis(1);
    }
    let deadline = Deadline::start();
    while ask(&server, "GET", "/first", Value::Null).await.0 != 200 {
        deadline.pause("the keyspace was not created").await;
    }
}

#[tokio::test]
async fn keyspaces_can_have_configured_names_and_chosen_ids() {
    let server = Server::start();
    let mut pd = server.connect().await;
    let config = json!({"keyspace.pre-alloc": ["first", "second"], "keyspace.wait-region-split": false});
    assert_eq!(server.http_json("POST", "/pd/api/v1/config", &config).await.0, 200);
    bootstrap(&mut pd).await;
    for (name, id) in [("first", 1), ("second", 2)] {
        let (status, found) = ask(&server, "GET", &format!("/{name}"), Value::Null).await;
        assert_eq!((status, &found["id"], &found["state"]), (200, &json!(id), &json!("ENABLED")), "{found}");
    }

    let (status, chosen) = ask(&server, "POST", "/id", json!({"id": 3, "name": "id"})).await;
    assert_eq!((status, &chosen["id"]), (200, &json!(3)), "{chosen}");
    assert_eq!(ask(&server, "GET", "/id", Value::Null).await, (200, chosen));
    // PD skips IDs that were chosen.
    let (status, next) = ask(&server, "POST", "", json!({"id": 9, "name": "next"})).await;
    assert_eq!((status, &next["id"]), (200, &json!(4)), "{next}");
    for (body, status, text) in [
        (json!({"id": 3, "name": "other"}), 500, "keyspace already exists"),
        (json!({"id": 7, "name": "next"}), 500, "keyspace already exists"),
        (json!({"id": 1 << 24, "name": "other"}), 400, "illegal keyspace id 16777216"),
        (json!({"name": "other"}), 400, "keyspace id is empty"),
    ] {
        let (found, refused) = ask(&server, "POST", "/id", body).await;
        assert!(found == status && refused.as_str().unwrap().contains(text), "{found} {refused}");
    }
}

#[tokio::test]
async fn keyspaces_change_only_in_order() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    let config = json!({"keyspace.wait-region-split": false});
    assert_eq!(server.http_json("POST", "/pd/api/v1/config", &config).await.0, 200);
    for (name, text) in [
        ("tenant/1", "illegal keyspace name tenant/1"),
        ("", "illegal keyspace name"),
        ("DEFAULT", "keyspace already exists"),
    ] {
        let (status, refused) = ask(&server, "POST", "", json!({"name": name})).await;
        assert!(status == 500 && refused.as_str().unwrap().contains(text), "{status} {refused}");
    }
    let own = json!({"name": "own", "config": {"gc_management_type": "keyspace_level"}});
    assert_eq!(ask(&server, "POST", "", own).await.0, 200);
    let patch = json!({"config": {"a": "2"}, "preconditions": {"a": "1"}});
    assert_eq!(ask(&server, "PATCH", "/own/config", patch).await.0, 409);
    let (status, refused) =
        ask(&server, "PATCH", "/own/config", json!({"config": {"gc_management_type": null}})).await;
    assert!(status == 400 && refused.as_str().unwrap().contains("gc_management_type"), "{refused}");
    assert_eq!(ask(&server, "PUT", "/DEFAULT/state", json!({"state": "disabled"})).await.0, 400);
    assert_eq!(ask(&server, "PUT", "/own/state", json!({"state": "off"})).await.0, 400);
    let mut keyspaces = KeyspaceClient::connect(server.url()).await.unwrap();
    for state in [wire::KeyspaceState::Disabled, wire::KeyspaceState::Enabled] {
        let header = pd.header();
        let keyspace = Some(wire::update_keyspace_state_request::Keyspace::Id(1));
        let request = wire::UpdateKeyspaceStateRequest { header, keyspace, state: state.into() };
        let moved = keyspaces.update_keyspace_state(request).await.unwrap().into_inner();
        assert_eq!(moved.keyspace.unwrap().state(), state);
    }

    // This keyspace has safe points of its own.
    let scope =
        |id| Some(pdpb::KeyspaceScope { keyspace: Some(pdpb::keyspace_scope::Keyspace::KeyspaceId(id)) });
    let advance =
        pdpb::AdvanceTxnSafePointRequest { header: pd.header(), keyspace_scope: scope(1), target: 500 };
    let advanced = pd.client.advance_txn_safe_point(advance).await.unwrap().into_inner();
    assert_eq!((advanced.header.unwrap().error, advanced.new_txn_safe_point), (None, 500));
    let all = pdpb::GetAllKeyspacesGcStatesRequest { header: pd.header(), ..Default::default() };
    let all = pd.client.get_all_keyspaces_gc_states(all).await.unwrap().into_inner().gc_states;
    let states: Vec<_> = all.iter().map(|state| (state.is_keyspace_level_gc, state.txn_safe_point)).collect();
    assert_eq!(states, [(false, 0), (false, 0), (true, 500)], "all others, DEFAULT, and this one");
}
