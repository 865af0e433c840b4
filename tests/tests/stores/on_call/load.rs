//! Hot tables, and disks that fill up.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::get;
use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::kv_client::KvClient;
use serde_json::json;
use testkit::cluster::{eventually, http};
use tests::mock_stores::CAPACITY;

use super::{LONG, Scene};

/// The last Region of table 103.
const HOT: usize = 39;

/// Starts the status port of a TiDB that knows one table, whose name would clear a terminal.
async fn start_tidb(pd: &str) -> Result<()> {
    let table = || json!({"id": 103, "name": {"O": "orders\u{1b}[2J"}, "partition": null});
    let by_id = move |Path(id): Path<u64>| async move {
        let found = json!({"db_info": {"db_name": {"O": "shop"}}, "table_info": table()});
        (id == 103).then(|| found.to_string()).ok_or(StatusCode::BAD_REQUEST)
    };
    let by_name = move || async move { table().to_string() };
    let routes =
        axum::Router::new().route("/db-table/{id}", get(by_id)).route("/schema/shop/orders", get(by_name));
    let databases = json!([{"db_name": {"O": "test"}}, {"db_name": {"O": "shop"}}]).to_string();
    let routes = routes.route("/schema", get(move || async move { databases }));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let info = json!({"ip": "127.0.0.1", "status_port": listener.local_addr()?.port()});
    tokio::spawn(async move { axum::serve(listener, routes).await });
    let mut etcd = KvClient::connect(pd.to_owned()).await?;
    for (name, value) in [("info", info.to_string()), ("ttl", "1".to_owned())] {
        let key = format!("/topology/tidb/127.0.0.1:4000/{name}").into();
        etcd.put(PutRequest { key, value: value.into(), ..PutRequest::default() }).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hot_table_is_named_and_stays_in_the_heat_map_after_a_failover() -> Result<()> {
    let mut scene = Scene::start(3, 3, 100, "").await?;
    scene.expect("heat --table shop.orders", 1, "no TiDB responds").await?;
    start_tidb(&scene.cluster.endpoints()[0]).await?;
    scene.stores.change(|state| state.regions[HOT].written_per_s = 3 << 20);
    let named = "shop.orders\u{fffd}[2J, row 9000000 to the table's end";
    let why = scene.until("why region 1000039", 0, named).await?;
    for text in [
        "but it is hot",
        "3 MiB/s, while its neighbours are almost idle",
        "moving it would not help",
        "AUTO_RANDOM",
    ] {
        ensure!(why.contains(text), "{text}: {why}");
    }
    scene.expect("why region 1000038", 0, "nothing to do").await?;
    let table =
        scene.expect("why table orders", 0, "shop.orders\u{fffd}[2J has 960 MiB in 10 regions").await?;
    for text in ["it is on 3 stores", "3 MiB/s", "pd/default", "next: pd-ctl why region 1000039"] {
        ensure!(table.contains(text), "{text}: {table}");
    }
    scene.until("why table", 0, "shop.orders\u{fffd}[2J").await?;
    scene.expect("why table 104", 0, "table 104 has 960 MiB in 10 regions").await?;
    scene.until("heat", 0, "next: pd-ctl why region 1000039").await?;
    scene.stores.change(|state| state.regions[HOT].written_per_s = 0);
    scene.fail_over().await?;
    let heat = scene.until("heat --table shop.orders", 0, named).await?;
    ensure!(heat.contains("3 MiB/s"), "{heat}");
    scene.expect("heat --table orders", 0, named).await?;
    scene.expect("-o table region 1000039", 0, named).await?;
    scene.expect("heat --table shop.nothing", 1, "TiDB has no table").await?;
    ensure!(!scene.expect("heat --table t_104", 0, "").await?.contains("1000039"));
    scene.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes seven minutes"]
async fn full_in_ignores_moved_regions_and_survives_a_failover() -> Result<()> {
    const RATE: u64 = 20 << 20;
    let mut scene = Scene::start(3, 9, 900, "").await?;
    scene.stores.state().filling.insert(4, (Instant::now(), RATE));
    scene.expect("store delete 1", 0, "").await?;
    let before = scene.stores.state().replicas(7);
    let check = async |scene: &Scene| {
        let list = http::get_json(&format!(
            "{}/pd/api/v2/stores",
            tests::membership::leader_url(&scene.cluster).await?
        ))
        .await?;
        let rows = list["rows"].as_array().context("rows")?.iter();
        let found: Vec<(u64, u64)> =
            rows.filter_map(|row| row["id"].as_u64().zip(row["full_in_s"].as_u64())).collect();
        let expected = (CAPACITY - scene.stores.state().used(4)) / RATE;
        ensure!(
            matches!(found[..], [(4, seconds)] if seconds.abs_diff(expected) * 5 <= expected),
            "{found:?}, not {expected}"
        );
        eprintln!("store 4 is full in {} s, and PD says {} s", expected, found[0].1);
        Ok(())
    };
    eventually("an estimate", Duration::from_secs(480), async || check(&scene).await).await?;
    ensure!(scene.stores.state().replicas(7) > before + 20, "store 7 has received too few Regions");
    // The rates are written after they are shown.
    scene.expect("config set leader-schedule-limit 5", 0, "").await?;
    scene.fail_over().await?;
    eventually("the same estimate of the next leader", LONG / 3, async || check(&scene).await).await?;
    scene.cluster.passed()
}
