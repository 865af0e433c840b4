//! Stores and whole clusters that crash, lose their directories or grow. Acknowledged data must not be lost.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use hyper::Method;
use pd_client::Client;
use proto::metapb::{Peer, PeerRole, StoreState};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tests::writes::{WritePlan, Writers};

const PLAN: WritePlan = WritePlan { writers: 4, keys_each: 100, value_size: 1 << 10 };
/// Writes after each fault before the next one.
const WRITES: u64 = 200;
/// Enough for removals and repairs to move whole Regions on a busy machine.
const REPAIR: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_killed_loses_nothing() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 3)).await?;
    cluster.wait_for_voters(3).await?;
    let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
    writers.go_on(WRITES).await?;
    cluster.store(0).kill()?;
    writers.go_on(WRITES).await?;
    cluster.start_stores()?;
    writers.go_on(WRITES).await?;
    // The restarted store is needed for a majority now, because one of the other two is killed.
    cluster.store(1).kill()?;
    writers.go_on(WRITES).await?;
    let book = writers.stop().await?;
    println!("{} writes acknowledged, longest gap {:?}", book.acknowledged, book.longest_gap);
    book.check_through_client(&cluster.endpoints()).await?;
    cluster.start_stores()?;
    book.check_on_stores(cluster.stores(), TIMEOUT).await?;
    cluster.passed()
}

/// The stores split Regions at 64 KiB, and PD merges them again. So each kill meets merges that have just
/// begun. The stores keep few log entries, so that a restarted one gets snapshots from after merges.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stores_killed_during_merges_lose_nothing() -> Result<()> {
    let mut setup = Setup::of_a_test(1, 3);
    setup.pd_toml = "[schedule]\nsplit-merge-interval = '1s'\nmerge-schedule-limit = 64\n".to_owned();
    setup.store_toml.push_str("pd-heartbeat-tick-interval = \"1s\"\nraft-log-gc-count-limit = 20\n");
    let mut cluster = Cluster::start(setup).await?;
    cluster.wait_for_voters(3).await?;
    let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
    for killed in [&[0][..], &[1], &[0, 1, 2]] {
        let before = merges(&cluster)?;
        eventually("a further merge", REPAIR, async || {
            ensure!(merges(&cluster)? > before, "still {before}");
            Ok(())
        })
        .await?;
        for store in killed {
            cluster.store(*store).kill()?;
        }
        if killed.len() == 1 {
            writers.go_on(WRITES).await?;
        }
        cluster.start_stores()?;
        writers.go_on(WRITES).await?;
    }
    let url = format!("{}/pd/api/v1/config", cluster.endpoints()[0]);
    let (status, _, text) =
        http::send(Method::POST, &url, r#"{"schedule.max-merge-region-size": 0}"#).await?;
    ensure!(status == 200, "{status} {text:?}");
    let book = writers.stop().await?;
    book.check_through_client(&cluster.endpoints()).await?;
    book.check_on_stores(cluster.stores(), REPAIR).await?;
    cluster.passed()
}

/// Number of operators in PD's log that have merged Regions.
fn merges(cluster: &Cluster) -> Result<usize> {
    let log = cluster.members()[0].process().log_text()?;
    Ok(log.lines().filter(|line| line.contains("operator finished") && line.contains("kind=Merge")).count())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_crash_of_everything_the_same_cluster_is_back() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    cluster.wait_for_voters(3).await?;
    let client = cluster.client().await?;
    let (id, stores, taken) = (client.cluster_id(), store_ids(&client).await?, client.alloc_id().await?);
    let before = client.get_timestamp().await?;
    let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
    writers.go_on(3 * WRITES).await?;
    let book = writers.stop().await?;

    for index in 0..3 {
        cluster.store(index).kill()?;
        cluster.member(index).kill()?;
    }
    cluster.start_members()?;
    cluster.start_stores()?;
    cluster.wait_for_pd_leader().await?;
    cluster.wait_for_stores_up(3).await?;

    let client = cluster.client().await?;
    ensure!(client.cluster_id() == id, "cluster {id} came back as {}", client.cluster_id());
    ensure!(store_ids(&client).await? == stores, "other stores came back");
    ensure!(client.alloc_id().await? > taken, "ids start again");
    ensure!(client.get_timestamp().await? > before, "timestamps start again");
    nothing_replaced(&cluster)?;
    book.check_on_stores(cluster.stores(), TIMEOUT).await?;
    book.check_through_client(&cluster.endpoints()).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_without_its_directory_is_refused_until_the_old_one_is_deleted() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 4)).await?;
    cluster.wait_for_voters(3).await?;
    let client = cluster.client().await?;
    let address = cluster.store(3).address();
    let old = store_at(&client, &address).await?.context("the fourth store is registered")?;
    let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
    writers.go_on(WRITES).await?;
    has_a_vote(&client, old).await?;

    cluster.store(3).kill()?;
    std::fs::remove_dir_all(cluster.store(3).data())?;
    writers.go_on(WRITES).await?;
    cluster.store(3).start()?;
    let ended = cluster.store(3).process_mut().wait_end(TIMEOUT)?;
    let said = cluster.store(3).process().log_text()?;
    ensure!(!ended.success(), "the store must not start over the old one's address: {ended}");
    let advice = format!("pd-ctl store delete {old} --lost");
    ensure!(said.contains(&format!("id:{old} ")), "the refusal names store {old}:\n{said}");
    ensure!(said.contains(&advice), "the refusal tells `{advice}`:\n{said}");
    ensure!(store_at(&client, &address).await? == Some(old), "the refused store changed something");

    http::delete(&format!("{}/pd/api/v1/store/{old}", cluster.endpoints()[0])).await?;
    eventually("the old store is a tombstone and its replicas are replaced", REPAIR, async || {
        let (store, _) = client.get_store(old).await?;
        ensure!(store.state() == StoreState::Tombstone, "store {old} is {:?}", store.state());
        Ok(())
    })
    .await?;
    cluster.wait_for_voters(3).await?;
    operators_replaced_by_joint_changes(&cluster)?;

    cluster.store(3).start()?;
    let new = eventually("the new store", TIMEOUT, async || {
        let found = store_at(&client, &address).await?.context("not yet")?;
        ensure!(found != old, "still the old one");
        Ok(found)
    })
    .await?;
    has_a_vote(&client, new).await?;
    let book = writers.stop().await?;
    book.check_through_client(&cluster.endpoints()).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_store_gets_its_peers_by_snapshot() -> Result<()> {
    let mut setup = Setup::of_a_test(1, 3);
    // The stores keep so few log entries that a new peer needs a snapshot.
    let kept = "[raftstore]\nraft-log-gc-count-limit = 20\n";
    ensure!(
        setup.store_toml.contains("[raftstore]\n"),
        "the quick settings have that section:\n{}",
        setup.store_toml
    );
    setup.store_toml = setup.store_toml.replace("[raftstore]\n", kept);
    let mut cluster = Cluster::start(setup).await?;
    cluster.wait_for_voters(3).await?;
    let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
    writers.go_on(4 * WRITES).await?;
    let late = cluster.prepare_store()?;
    cluster.store(late).start()?;
    cluster.wait_for_stores_up(4).await?;
    eventually("snapshots received by the new store", REPAIR, async || {
        let received = cluster.stores()[late].metric("store_snapshots_received_total").await?;
        ensure!(received > 0.0, "none yet");
        Ok(())
    })
    .await?;
    let book = writers.stop().await?;
    book.check_through_client(&cluster.endpoints()).await?;
    book.check_on_stores(cluster.stores(), TIMEOUT).await?;
    cluster.passed()
}

/// Waits until the balance has given the store a voter.
async fn has_a_vote(client: &Client, store: u64) -> Result<()> {
    eventually("a voter on the store", REPAIR, async || {
        let routes = client.scan_regions("", "", 0).await?;
        let mut peers = routes.iter().flat_map(|route| &route.region.peers);
        let votes = |peer: &Peer| peer.store_id == store && peer.role() == PeerRole::Voter;
        ensure!(peers.any(votes), "store {store} has none yet");
        Ok(())
    })
    .await
}

/// Checks that an operator has replaced a peer through a joint state, and has finished.
fn operators_replaced_by_joint_changes(cluster: &Cluster) -> Result<()> {
    let log = cluster.members()[0].process().log_text()?;
    ensure!(
        !log.contains("operator created") && !log.contains("operator step"),
        "an operator has several lines"
    );
    let replacing: Vec<&str> = log.lines().filter(|line| line.contains("reason=replace-")).collect();
    let is_joint =
        |line: &&str| ["operator finished", "enter-joint", "leave-joint"].iter().all(|s| line.contains(s));
    ensure!(
        replacing.iter().any(is_joint),
        "no replacement went through a joint state:\n{}",
        replacing.join("\n")
    );
    Ok(())
}

/// Checks that PD has replaced no peer. It had no reason, because no store was down for long or being
/// removed.
fn nothing_replaced(cluster: &Cluster) -> Result<()> {
    for member in cluster.members() {
        let log = member.process().log_text()?;
        let replaced: Vec<&str> = log.lines().filter(|line| line.contains("reason=replace-")).collect();
        ensure!(replaced.is_empty(), "{}:\n{}", member.name(), replaced.join("\n"));
    }
    Ok(())
}

async fn store_ids(client: &Client) -> Result<Vec<u64>> {
    let mut ids: Vec<u64> = client.get_all_stores(true).await?.iter().map(|store| store.id).collect();
    ids.sort_unstable();
    Ok(ids)
}

/// Returns the ID of the store that is registered at an address and is not a tombstone.
async fn store_at(client: &Client, address: &str) -> Result<Option<u64>> {
    let stores = client.get_all_stores(false).await?;
    let mut living = stores.iter().filter(|store| store.state() != StoreState::Tombstone);
    Ok(living.find(|store| store.address == address).map(|store| store.id))
}
