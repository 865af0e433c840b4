//! A store is ready once its Regions have caught up. A store that was removed for good exits and does not
//! return.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use http::StatusCode;
use hyper::Method;
use proto::metapb::StoreState;
use serde_json::Value;
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http as web};
use tests::writes::{WritePlan, Writers};

const PLAN: WritePlan = WritePlan { writers: 4, keys_each: 50, value_size: 100 };
/// Far more writes than the logs keep in the test that needs a snapshot.
const WRITES: u64 = 1_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_is_ready_once_its_regions_follow_a_leader() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 3)).await?;
    cluster.wait_for_voters(3).await?;
    for index in 0..3 {
        cluster.store(index).kill()?;
    }

    // A single store serves its status pages, but its Regions cannot elect leaders.
    cluster.store(0).start()?;
    let first = format!("{}/ready", cluster.store(0).status_url());
    eventually("a store that waits", TIMEOUT, async || {
        let (status, reported) = ready(&first).await?;
        ensure!(status == StatusCode::SERVICE_UNAVAILABLE, "{status} {reported}");
        ensure!(reported["ready"] == false && reported["regions_behind"].as_u64() > Some(0), "{reported}");
        Ok(())
    })
    .await?;
    cluster.store(1).start()?;
    for index in 0..2 {
        let url = format!("{}/ready", cluster.store(index).status_url());
        eventually("ready with a majority", TIMEOUT, async || {
            let (status, reported) = ready(&url).await?;
            ensure!(status == StatusCode::OK && reported["ready"] == true, "{status} {reported}");
            Ok(())
        })
        .await?;
    }
    cluster.passed()
}

/// PD may not know yet which peers need a snapshot, because their leaders report it only in the next regular
/// heartbeat.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_needs_snapshots_is_ready_once_it_has_them() -> Result<()> {
    let mut setup = Setup::of_a_test(1, 3);
    setup.store_toml.push_str("raft-log-gc-count-limit = 20\n");
    let mut cluster = Cluster::start(setup).await?;
    let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
    writers.go_on(WRITES).await?;
    // Before that, the first store may be the only voter of a Region.
    cluster.wait_for_voters(3).await?;
    cluster.store(0).kill()?;
    writers.go_on(WRITES).await?;
    drop(writers.stop().await?);
    let others = applied(&cluster, 1).await?;

    cluster.store(0).start()?;
    let url = format!("{}/ready", cluster.store(0).status_url());
    eventually("ready", TIMEOUT, async || {
        let (status, reported) = ready(&url).await?;
        ensure!(status == StatusCode::OK, "{status} {reported}");
        Ok(())
    })
    .await?;
    for (region, index) in applied(&cluster, 0).await? {
        let other = others.get(&region).copied().unwrap_or(0);
        ensure!(index >= other, "ready, but region {region} is at {index} of {other}");
    }
    let received = cluster.stores()[0].metric("store_snapshots_received_total").await?;
    ensure!(received > 0.0, "it needed no snapshot, so this shows nothing");
    cluster.passed()
}

/// Returns the last applied index of each Region on a store.
async fn applied(cluster: &Cluster, store: usize) -> Result<BTreeMap<u64, u64>> {
    let held = cluster.stores()[store].held_regions().await?;
    Ok(held.into_iter().map(|region| (region.id, region.applied)).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_was_removed_for_good_ends_and_is_not_taken_in_again() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 4)).await?;
    let pd = cluster.client().await?;
    let address = cluster.store(3).address();
    let all = async || pd.get_all_stores(false).await.map_err(anyhow::Error::from);
    let id = eventually("the fourth store", TIMEOUT, async || {
        Ok(all().await?.iter().find(|store| store.address == address).context("not yet")?.id)
    })
    .await?;
    let base = cluster.endpoints()[0].clone();
    eventually("it may go", TIMEOUT, async || web::delete(&format!("{base}/pd/api/v1/store/{id}")).await)
        .await?;
    let ended = cluster.store(3).process_mut().wait_end(TIMEOUT)?;
    ensure!(ended.success(), "{ended}");
    let (record, _) = pd.get_store(id).await?;
    ensure!(record.state() == StoreState::Tombstone, "it ended before it was removed: {record:?}");

    // The store must be refused even if PD has deleted its record.
    web::delete(&format!("{base}/pd/api/v1/stores/remove-tombstone")).await?;
    for _ in 0..2 {
        cluster.store(3).start()?;
        let ended = cluster.store(3).process_mut().wait_end(TIMEOUT)?;
        let said = cluster.store(3).process().log_text()?;
        ensure!(ended.success(), "{ended}: {said}");
        ensure!(
            said.contains(&format!("belongs to store {id}, which was permanently removed from the cluster")),
            "{said}"
        );
    }
    ensure!(all().await?.iter().all(|store| store.id != id), "it was taken in again");
    cluster.passed()
}

async fn ready(url: &str) -> Result<(StatusCode, Value)> {
    let (status, body) = web::request(Method::GET, url).await?;
    Ok((status, serde_json::from_slice(&body)?))
}
