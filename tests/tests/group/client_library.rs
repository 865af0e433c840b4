//! The safe points and keyspaces of `pd-client`, with a real member and only the crate's own exports.

use std::time::Duration;

use anyhow::{Context, Result};
use pd_client::keyspacepb::KeyspaceState;
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, http};

#[tokio::test]
async fn the_client_moves_safe_points_and_loads_keyspaces() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    let client = cluster.client().await?;
    let old = client.get_timestamp().await?.version();
    let new = client.get_timestamp().await?.version();
    assert_eq!(client.get_gc_safe_point().await?, 0);

    // A service holds garbage collection back until it removes its safe point.
    assert!(client.update_service_gc_safe_point("backup", old, Duration::MAX).await? <= old);
    assert_eq!(client.update_gc_safe_point(new).await?, old);
    client.update_service_gc_safe_point("backup", old, Duration::ZERO).await?;
    assert_eq!(client.update_gc_safe_point(new).await?, new);

    // Neither the collector nor a service can go back.
    assert_eq!(client.update_gc_safe_point(old).await?, new);
    assert_eq!(client.update_service_gc_safe_point("late", old, Duration::from_secs(600)).await?, new);
    assert_eq!(client.get_gc_safe_point().await?, new);

    assert_eq!(client.load_keyspace("orders").await?, None);
    let api = format!("{}/pd/api", cluster.endpoints()[0]);
    let no_wait = json!({"keyspace.wait-region-split": false}).to_string();
    http::expect("POST", &format!("{api}/v1/config"), &no_wait, 200, "").await?;
    let url = format!("{api}/v2/keyspaces");
    let request = json!({"name": "orders", "config": {"owner": "shop"}}).to_string();
    http::expect("POST", &url, &request, 200, "orders").await?;
    let created: Value = http::get_json(&format!("{url}/orders")).await?;

    let keyspace = client.load_keyspace("orders").await?.context("no keyspace")?;
    assert_eq!(created["id"], keyspace.id);
    assert_eq!(keyspace.state, KeyspaceState::Enabled);
    assert_eq!(keyspace.config["owner"], "shop");
    cluster.passed()
}
