//! A store that sends heartbeats, but advertises an address at which nobody reaches it.

use anyhow::{Context, Result, ensure};
use proto::metapb::PeerRole;
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http, ports};

/// Returns the summary of the check for such stores.
async fn named(cluster: &Cluster) -> Result<Option<String>> {
    let health = http::get_json(&format!("{}/pd/api/v2/health", cluster.endpoints()[0])).await?;
    let checks = health["checks"].as_array().context("no checks")?;
    let found = checks.iter().find(|check| check["code"] == "STORE_UNREACHABLE");
    Ok(found.and_then(|check| check["summary"].as_str()).map(str::to_owned))
}

/// There are only two stores for three replicas, so PD would otherwise place the third replica of each Region
/// on the new store at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_nobody_reaches_is_named_and_gets_no_replicas() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 2)).await?;
    let pd = cluster.client().await?;
    let third = cluster.prepare_store()?;
    let right = cluster.store(third).process_mut().start_mut().arguments.clone();
    let nowhere = format!("127.0.0.1:{}", ports::free()?);
    let arguments = &mut cluster.store(third).process_mut().start_mut().arguments;
    arguments.extend(["--advertise-addr".to_owned(), nowhere.clone()]);
    cluster.store(third).start()?;
    eventually("the store to be named with its address", TIMEOUT, async || {
        let summary = named(&cluster).await?.context("nothing is named")?;
        ensure!(summary.contains(&nowhere), "{summary}");
        Ok(())
    })
    .await?;
    let stores = pd.get_all_stores(true).await?;
    let id = stores.iter().find(|store| store.address == nowhere).context("the store")?.id;
    let region = pd.get_region("").await?.context("a Region")?.region;
    ensure!(region.peers.iter().all(|peer| peer.store_id != id), "it got a replica: {region:?}");

    // The correction that the check suggests solves the problem.
    cluster.store(third).kill()?;
    cluster.store(third).process_mut().start_mut().arguments = right;
    cluster.store(third).start()?;
    eventually("a replica on the store", TIMEOUT, async || {
        let region = pd.get_region("").await?.context("a Region")?.region;
        let is_there = |peer: &proto::metapb::Peer| peer.store_id == id && peer.role() == PeerRole::Voter;
        ensure!(region.peers.iter().any(is_there), "{region:?}");
        let summary = named(&cluster).await?;
        ensure!(summary.is_none(), "{summary:?}");
        Ok(())
    })
    .await?;
    cluster.passed()
}
