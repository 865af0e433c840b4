//! The requests with which tiup and tidb-operator restart stores one after another, on a real group with real
//! stores. The leaders of a store must leave before it stops, stay away, and return afterwards.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};

/// Enough for elections and leader transfers on a busy machine.
const LONG: Duration = TIMEOUT.saturating_mul(2);
const EVICT: &str = "evict-leader-scheduler";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tiup_restarts_all_members_and_stores() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    let api = format!("{}/pd/api/v1", cluster.members()[0].client_url());
    spread_regions(&api).await?;
    for member in 0..3 {
        // tiup lets a leader resign before it stops it.
        if cluster.wait_for_pd_leader().await? == member {
            let resign = format!("{}/pd/api/v1/leader/resign", cluster.members()[member].client_url());
            expect(Method::POST, &resign, &Value::Null, StatusCode::OK).await?;
            eventually("another leader", LONG, async || {
                ensure!(cluster.wait_for_pd_leader().await? != member, "it still leads");
                Ok(())
            })
            .await?;
        }
        restart_member(&mut cluster, member).await?;
    }
    // With this request, tiup tries to let more leaders move while it restarts stores. Like tikv/pd, PD
    // accepts it and changes nothing, because the route has no such item.
    let limits = async |leaders: u64| {
        let limits = json!({"set": {"leader-schedule-limit": leaders}});
        expect(Method::POST, &format!("{api}/config/replication-mode"), &limits, StatusCode::OK).await
    };
    limits(64).await?;
    for index in 0..3 {
        let address = cluster.store(index).address();
        let (id, leaders) = store_at(&api, &address).await?;
        ensure!(leaders > 0, "store {id} leads nothing that could leave");
        let wanted = json!({"name": EVICT, "store_id": id});
        expect(Method::POST, &format!("{api}/schedulers"), &wanted, StatusCode::OK).await?;
        leads_nothing(&api, &address).await?;
        cluster.store(index).process_mut().stop(LONG)?;
        cluster.store(index).start()?;
        cluster.wait_for_stores_up(3).await?;
        ensure!(store_at(&api, &address).await? == (id, 0), "a leader came back too early");
        let one = format!("{api}/schedulers/{EVICT}-{id}");
        expect(Method::DELETE, &one, &Value::Null, StatusCode::OK).await?;
        // If tiup is not sure of the result, it repeats the request, and treats this status as success.
        expect(Method::DELETE, &one, &Value::Null, StatusCode::NOT_FOUND).await?;
        leads_again(&api, &address).await?;
    }
    limits(4).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tidb_operator_upgrades_all_members_and_stores_while_pd_fails_over() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    let api = format!("{}/pd/api/v1", cluster.members()[0].client_url());
    spread_regions(&api).await?;
    // tidb-operator begins with the last pod. It transfers leadership away from a pod before it stops that
    // pod.
    for member in (0..3).rev() {
        if cluster.wait_for_pd_leader().await? == member {
            let transferee = if member == 2 { 0 } else { 2 };
            let transfer = format!("{api}/leader/transfer/{}", cluster.members()[transferee].name());
            // tidb-operator repeats the request until the leader has changed.
            eventually("another leader", LONG, async || {
                http::by_leader(Method::POST, &transfer, "").await?;
                ensure!(cluster.wait_for_pd_leader().await? != member, "it still leads");
                Ok(())
            })
            .await?;
        }
        restart_member(&mut cluster, member).await?;
    }

    let leader = cluster.wait_for_pd_leader().await?;
    let api = format!("{}/pd/api/v1", cluster.members()[(leader + 1) % 3].client_url());
    for index in (0..3).rev() {
        let address = cluster.store(index).address();
        let (id, _) = store_at(&api, &address).await?;
        // tidb-operator starts the upgrade, and repeats the request if it is restarted itself.
        let wanted = json!({"name": EVICT, "store_id": id});
        for _ in 0..2 {
            expect(Method::POST, &format!("{api}/schedulers"), &wanted, StatusCode::OK).await?;
            ensure!(evicted(&api).await? == [id], "it looks there for the stores that it has begun with");
        }
        leads_nothing(&api, &address).await?;
        if index == 0 {
            cluster.member(leader).kill()?;
            cluster.wait_for_pd_leader().await?;
            ensure!(evicted(&api).await? == [id], "a new leader knows of it");
        }
        cluster.store(index).kill()?;
        cluster.store(index).start()?;
        cluster.wait_for_stores_up(3).await?;
        leads_nothing(&api, &address).await?;

        let one = format!("{api}/schedulers/{EVICT}-{id}");
        // If the leader changes meanwhile, the repeated request finds nothing to delete. So only the result
        // is checked.
        http::by_leader(Method::DELETE, &one, "").await?;
        let schedulers = http::get_json(&format!("{api}/schedulers")).await?;
        ensure!(!schedulers.to_string().contains(EVICT), "{schedulers}");
        leads_again(&api, &address).await?;
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_is_taken_out_shows_how_far_it_is() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 3)).await?;
    let api = format!("{}/pd/api/v1", cluster.members()[0].client_url());
    spread_regions(&api).await?;
    // No other store can take the replicas yet.
    let index = cluster.prepare_store()?;
    let (id, _) = store_at(&api, &cluster.store(0).address()).await?;
    let progress = format!("{api}/stores/progress");
    for (asked, status) in [("", 400), ("?id=x", 400), ("?action=removing", 404), (&format!("?id={id}"), 404)]
    {
        let (found, text) = http::request(Method::GET, &format!("{progress}{asked}")).await?;
        ensure!(found.as_u16() == status, "{asked}: {found} {}", String::from_utf8_lossy(&text));
    }
    cluster.store(index).start()?;
    cluster.wait_for_stores_up(4).await?;
    expect(Method::POST, &format!("{api}/stores/limit"), &json!({"rate": 1}), StatusCode::OK).await?;
    expect(Method::DELETE, &format!("{api}/store/{id}"), &Value::Null, StatusCode::OK).await?;
    eventually("the progress of the drain", LONG, async || {
        let shown = http::get_json(&format!("{progress}?id={id}")).await?;
        ensure!(shown["action"] == "removing" && shown["store_id"] == id, "{shown}");
        for action in ["removing", "Removing"] {
            let of_all = http::get_json(&format!("{progress}?action={action}")).await?;
            ensure!(of_all["left_seconds"].is_f64() && of_all["store_id"].is_null(), "{of_all}");
        }
        Ok(())
    })
    .await?;
    cluster.passed()
}

/// Stops and starts a member, and waits until it reports all members as healthy.
async fn restart_member(cluster: &mut Cluster, member: usize) -> Result<()> {
    cluster.member(member).process_mut().stop(LONG)?;
    cluster.member(member).start()?;
    let health = format!("{}/pd/api/v1/health", cluster.members()[member].client_url());
    eventually("all members are healthy", LONG, async || {
        let health = http::get_json(&health).await?;
        let members = health.as_array().context("members")?;
        ensure!(members.len() == 3 && members.iter().all(|member| member["health"] == true), "{health}");
        Ok(())
    })
    .await
}

/// Creates some Regions, and waits until every store has leaders.
async fn spread_regions(api: &str) -> Result<()> {
    let region = eventually("a region with three voters", LONG, async || {
        let regions = http::get_json(&format!("{api}/regions")).await?;
        let region = regions["regions"][0].clone();
        let running = http::get_json(&format!("{api}/operators")).await?;
        let peers = region["peers"].as_array().map_or(0, Vec::len);
        ensure!(
            peers == 3 && region["pending_peers"].is_null() && running == json!([]),
            "{region} {running}"
        );
        Ok(region)
    })
    .await?;
    let keys: Vec<String> = (0x61..0x61 + 15).map(|key| format!("{key:02X}")).collect();
    let cut = json!({"name": "split-region", "region_id": region["id"], "policy": "usekey", "keys": keys});
    http::add_operator(api.trim_end_matches("/pd/api/v1"), &cut).await?;
    eventually("each store leads", LONG, async || {
        let stores = http::get_json(&format!("{api}/stores")).await?;
        let stores = stores["stores"].as_array().context("stores")?.clone();
        ensure!(stores.iter().all(|store| store["status"]["leader_count"].as_u64() > Some(0)), "{stores:?}");
        Ok(())
    })
    .await
}

/// Returns the ID and the number of leaders of the store with this address.
async fn store_at(api: &str, address: &str) -> Result<(u64, u64)> {
    let stores = http::get_json(&format!("{api}/stores")).await?;
    let stores = stores["stores"].as_array().context("stores")?;
    let store = stores.iter().find(|store| store["store"]["address"] == address).context("the store")?;
    let id = store["store"]["id"].as_u64().context("an id")?;
    Ok((id, store["status"]["leader_count"].as_u64().unwrap_or_default()))
}

async fn leads_nothing(api: &str, address: &str) -> Result<()> {
    eventually("its leaders have left", LONG, async || {
        let (id, leaders) = store_at(api, address).await?;
        ensure!(leaders == 0, "store {id} leads {leaders}");
        Ok(())
    })
    .await
}

async fn leads_again(api: &str, address: &str) -> Result<()> {
    eventually("leaders are back", LONG, async || {
        let (id, leaders) = store_at(api, address).await?;
        ensure!(leaders > 0, "store {id} leads nothing");
        Ok(())
    })
    .await
}

/// Returns the stores for which tidb-operator finds the scheduler.
async fn evicted(api: &str) -> Result<Vec<u64>> {
    let schedulers = http::get_json(&format!("{api}/schedulers")).await?;
    ensure!(schedulers.as_array().is_some_and(|names| names.contains(&json!(EVICT))), "{schedulers}");
    let settings = http::get_json(&format!("{api}/scheduler-config/{EVICT}/list")).await?;
    let ranges = settings["store-id-ranges"].as_object().context("stores and their ranges")?;
    ranges.keys().map(|id| Ok(id.parse()?)).collect()
}

async fn expect(method: Method, url: &str, body: &Value, status: StatusCode) -> Result<()> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (found, text) = http::by_leader(method, url, &body).await?;
    ensure!(found == status, "{url} {body}: {found} {text}");
    Ok(())
}
