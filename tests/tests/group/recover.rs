//! A group that has lost its disks and has no snapshot is started again from what its stores know. Regions
//! that have lost most of their replicas go on with the ones that are left.

use std::path::Path;
use std::process::Output;

use anyhow::{Context, Result, ensure};
use hyper::Method;
use serde_json::{Value, json};
use testkit::cluster::binaries::{printed, run_pd_ctl};
use testkit::cluster::{Cluster, Setup, Store, TIMEOUT, eventually, http, ports};
use tests::writes::{Book, WritePlan, Writers, again, without_scheme};
use tikv_client::TransactionClient;

const STORES: usize = 3;
const HOUR_MS: i64 = 3_600_000;
/// Enough data for several Regions.
const LOAD: WritePlan = WritePlan { writers: 2, keys_each: 300, value_size: 512 };

/// Runs `pd-ctl recover`. `more` are further flags.
fn recover(file: &Path, stores: &[String], more: &[&str]) -> Result<Output> {
    let (file, stores) = (file.to_str().context("a path")?, stores.join(","));
    let mut words = vec!["recover", file, "--stores", stores.as_str()];
    words.extend(more);
    run_pd_ctl(&words)
}

/// Puts the file into the new data directory of the member.
fn restore(file: &Path, cluster: &Cluster) -> Result<()> {
    let (file, data) = (file.to_str().context("a path")?, cluster.members()[0].data());
    let done = run_pd_ctl(&["snapshot", "restore", file, "--data-dir", data.to_str().context("a path")?])?;
    ensure!(done.status.success(), "{}", printed(&done));
    Ok(())
}

/// A cluster whose Regions are known soon after a new member has started.
async fn start() -> Result<Cluster> {
    let mut setup = Setup::of_a_test(1, STORES);
    setup.store_toml.push_str("pd-heartbeat-tick-interval = \"1s\"\n");
    Cluster::start(setup).await
}

/// Moves timestamps an hour ahead of the clock, and lets a store see one, as garbage collection does.
pub async fn move_timestamps_ahead(cluster: &Cluster) -> Result<()> {
    let url = cluster.members()[0].client_url();
    let ahead = (cluster.client().await?.get_timestamp().await?.physical_ms + HOUR_MS) << 18;
    let (status, _, body) = http::send(
        Method::POST,
        &format!("{url}/pd/api/v1/admin/reset-ts"),
        &json!({"tso": ahead.to_string()}).to_string(),
    )
    .await?;
    ensure!(status.is_success(), "{status} {}", String::from_utf8_lossy(&body));
    let collector = TransactionClient::new(vec![without_scheme(&url)]).await?;
    let timestamp = again(|| collector.current_timestamp()).await?;
    ensure!(again(|| collector.gc(timestamp.clone())).await?, "the safe point was not taken");
    Ok(())
}

async fn write_some(cluster: &Cluster) -> Result<Book> {
    let writers = Writers::start(&cluster.endpoints(), LOAD).await?;
    writers.go_on(u64::from(LOAD.writers * LOAD.keys_each)).await?;
    writers.stop().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_group_goes_on_from_its_stores() -> Result<()> {
    let mut cluster = start().await?;
    // This client cannot read the borders of Regions that were split between raw keys, so it comes first.
    move_timestamps_ahead(&cluster).await?;
    let book = write_some(&cluster).await?;
    let client = cluster.client().await?;
    eventually("Regions split", TIMEOUT, async || {
        let regions = client.scan_regions("", "", 0).await?.len();
        ensure!(regions > 1, "{regions} Regions");
        Ok(())
    })
    .await?;
    cluster.wait_for_voters(STORES).await?;
    let cluster_id = client.cluster_id();
    let (last_id, last_timestamp) = (client.alloc_id().await?, client.get_timestamp().await?);
    drop(client);

    cluster.member(0).kill()?;
    std::fs::remove_dir_all(cluster.members()[0].data())?;
    let file = cluster.directory().join("recovered");
    let stores: Vec<String> = cluster.stores().iter().map(Store::address).collect();
    let done = recover(&file, &stores, &["-o", "json"])?;
    ensure!(done.status.success(), "{}", printed(&done));
    let found: Value = serde_json::from_slice(&done.stdout).with_context(|| printed(&done))?;
    let id = cluster_id.to_string();
    ensure!(found["cluster_id"] == id.as_str() && found["max_replicas"] == STORES, "{found}");
    ensure!(found["regions"].as_u64() > Some(1) && found["missing_stores"] == json!([]), "{found}");
    let repeated = recover(&file, &stores, &[])?;
    ensure!(
        !repeated.status.success() && printed(&repeated).contains("exists already"),
        "{}",
        printed(&repeated)
    );

    restore(&file, &cluster)?;
    // The clock is an hour behind the timestamps that the stores have seen.
    cluster.member(0).start()?;
    let ended = cluster.member(0).process_mut().wait_end(TIMEOUT)?;
    let log = cluster.member(0).process().log_tail();
    ensure!(!ended.success() && log.contains("--accept-clock"), "{log}");
    cluster.member(0).process_mut().start_mut().arguments.push("--accept-clock".into());
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let client = cluster.client().await?;
    ensure!(client.cluster_id() == cluster_id, "another cluster: {}", client.cluster_id());
    ensure!(client.alloc_id().await? > last_id, "IDs repeat");
    ensure!(client.get_timestamp().await? > last_timestamp, "timestamps go back");
    // The stores were not restarted.
    cluster.wait_for_stores_up(STORES).await?;
    book.check_through_client(&cluster.endpoints()).await?;

    let url = cluster.members()[0].client_url();
    let done = run_pd_ctl(&["-u", &url, "config", "set", "halt-scheduling", "false"])?;
    ensure!(done.status.success(), "{}", printed(&done));
    cluster.stores_mut().iter_mut().try_for_each(Store::kill)?;
    cluster.start_stores()?;
    eventually("stores that register again", TIMEOUT, async || {
        let stores = client.get_all_stores(false).await?;
        ensure!(stores.iter().all(|store| !store.status_address.is_empty()), "{stores:?}");
        Ok(())
    })
    .await?;
    let book = write_some(&cluster).await?;
    cluster.wait_for_voters(STORES).await?;
    book.check_on_stores(cluster.stores(), TIMEOUT).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stores_that_wait_for_pd_need_only_the_id_of_their_cluster() -> Result<()> {
    let mut cluster = start().await?;
    let book = write_some(&cluster).await?;
    cluster.wait_for_voters(STORES).await?;
    let client = cluster.client().await?;
    let (cluster_id, last_id) = (client.cluster_id(), client.alloc_id().await?);
    drop(client);
    cluster.member(0).kill()?;
    cluster.stores_mut().iter_mut().try_for_each(Store::kill)?;
    std::fs::remove_dir_all(cluster.members()[0].data())?;
    cluster.start_stores()?;

    let file = cluster.directory().join("recovered");
    let path = file.to_str().context("a path")?;
    let done = run_pd_ctl(&["recover", path, "--cluster-id", &cluster_id.to_string()])?;
    ensure!(done.status.success(), "{}", printed(&done));
    restore(&file, &cluster)?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let client = cluster.client().await?;
    ensure!(client.cluster_id() == cluster_id, "another cluster: {}", client.cluster_id());
    ensure!(client.alloc_id().await? > last_id, "IDs repeat");
    cluster.wait_for_stores_up(STORES).await?;
    book.check_through_client(&cluster.endpoints()).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stores_that_do_not_make_up_a_cluster_are_refused() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, STORES)).await?;
    let other = Cluster::start(Setup::of_a_test(1, 1)).await?;
    cluster.wait_for_voters(STORES).await?;
    let file = cluster.directory().join("recovered");
    let all: Vec<String> = cluster.stores().iter().map(Store::address).collect();
    let with = |address: &str| [all.clone(), vec![address.to_owned()]].concat();
    let silent = format!("127.0.0.1:{}", ports::free()?);
    let member = without_scheme(&cluster.endpoints()[0]).to_owned();
    let client = cluster.client().await?;
    let known = client.get_all_stores(false).await?;
    let forgotten = known.iter().find(|store| store.address == all[2]).context("the third store")?.id;
    let cases = [
        (with(&silent), format!("{silent}: Connection refused")),
        (with(&member), format!("{member}: Unimplemented: unknown service debugpb.Debug")),
        (with(&other.stores()[0].address()), format!("to cluster {}", client.cluster_id())),
        (with(&all[0]), format!("{} and {} are both store", all[0], all[0])),
        (all[..2].to_vec(), format!("not all stores were named: store {forgotten} has replicas")),
    ];
    for (stores, why) in cases {
        let refused = recover(&file, &stores, &[])?;
        let said = printed(&refused);
        ensure!(!refused.status.success() && said.contains(&why), "{stores:?}: {said}");
        ensure!(said.contains("nothing was written"), "{said}");
        ensure!(!file.exists(), "{stores:?}: a refused file was written");
    }
    let done = recover(&file, &all[..2], &["--without", &forgotten.to_string()])?;
    let said = printed(&done);
    ensure!(done.status.success() && file.exists(), "{said}");
    ensure!(said.contains(&format!("replicas on store {forgotten}")), "{said}");
    ensure!(said.contains("next: pd-ctl snapshot restore"), "{said}");
    other.passed()?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn regions_go_on_after_most_of_their_replicas_are_lost() -> Result<()> {
    let mut setup = Setup::of_a_test(1, STORES + 2);
    setup.store_toml.push_str("pd-heartbeat-tick-interval = \"1s\"\n");
    let mut cluster = Cluster::start(setup).await?;
    let url = cluster.members()[0].client_url();
    let ctl = |words: &[&str]| run_pd_ctl(&[&["-u", url.as_str()][..], words].concat());
    let book = write_some(&cluster).await?;
    cluster.wait_for_voters(STORES).await?;
    // The replicas must not move before the stores are killed.
    let halted = ctl(&["config", "set", "halt-scheduling", "true"])?;
    ensure!(halted.status.success(), "{}", printed(&halted));
    cluster.wait_for_voters(STORES).await?;
    book.check_on_stores(cluster.stores(), TIMEOUT).await?;

    let client = cluster.client().await?;
    let routes = client.scan_regions("", "", 0).await?;
    let region = &routes.first().context("no Region")?.region;
    let lost: Vec<u64> = region.peers.iter().take(2).map(|peer| peer.store_id).collect();
    let ids = lost.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
    let refused = ctl(&["unsafe", "remove-failed-stores", &ids])?;
    ensure!(
        !refused.status.success() && printed(&refused).contains("is up and connected"),
        "{}",
        printed(&refused)
    );
    let known = client.get_all_stores(false).await?;
    for store in cluster.stores_mut() {
        let address = store.address();
        if known.iter().any(|known| known.address == address && lost.contains(&known.id)) {
            store.kill()?;
        }
    }

    eventually("the stores count as silent and are given up", TIMEOUT, async || {
        let accepted = ctl(&["unsafe", "remove-failed-stores", &ids])?;
        ensure!(accepted.status.success(), "{}", printed(&accepted));
        ensure!(String::from_utf8_lossy(&accepted.stderr).contains("quorum"), "{}", printed(&accepted));
        Ok(())
    })
    .await?;
    eventually("the recovery ends and names what may be lost", TIMEOUT, async || {
        let shown = ctl(&["unsafe", "remove-failed-stores", "show"])?;
        let stages: Value = serde_json::from_slice(&shown.stdout).with_context(|| printed(&shown))?;
        let last = stages.as_array().and_then(|stages| stages.last()).context("no stage")?;
        ensure!(last["info"] == "Unsafe recovery finished", "{stages}");
        let named = format!("the newest writes may be lost in region {} ", region.id);
        ensure!(last["details"].to_string().contains(&named), "{stages}");
        Ok(())
    })
    .await?;
    book.check_through_client(&cluster.endpoints()).await?;
    let resumed = ctl(&["config", "set", "halt-scheduling", "false"])?;
    ensure!(resumed.status.success(), "{}", printed(&resumed));
    write_some(&cluster).await?.check_through_client(&cluster.endpoints()).await?;
    cluster.wait_for_voters(STORES).await?;
    cluster.passed()
}
