//! A full disk ends no process. Leadership moves to a member or store with free disk space.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use http::Method;
use proto::metapb::PeerRole;
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http as web};
use testkit::disk_image::DiskImage;
use testkit::external;
use tests::timestamp_clients::TimestampClients;
use tests::writes::{again, stock_raw_client};

/// Size of each disk in bytes. A member and its reserve use 60 MB of it.
pub(crate) const DISK_BYTES: u64 = 300 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_full_disk_gives_up_leadership_and_follows_again_once_there_is_room() -> Result<()> {
    if !external::has(&["sh", "-c", "test $(id -u) = 0 && mkfs.ext4 -V"], "e2fsprogs (and run as root)")? {
        return Ok(());
    }
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    let disks = cluster.members().iter().map(|member| DiskImage::mount(member.data(), DISK_BYTES));
    let disks = disks.collect::<Result<Vec<_>>>()?;
    cluster.start_members()?;
    let full = cluster.wait_for_pd_leader().await?;
    let full_name = cluster.members()[full].name().to_string();
    let mut clients = TimestampClients::start(&cluster, 4).await?;
    clients.further(100).await?;

    // A follower's disk is reported long before it is full.
    let (low, url) = ((full + 1) % 3, format!("{}/pd/api/v2/health", cluster.members()[full].client_url()));
    ensure!(!web::get_json(&url).await?.to_string().contains("MEMBER_LOW_SPACE"), "a small disk is not low");
    std::fs::write(cluster.members()[low].data().join("other"), vec![1; 120 << 20])?;
    let text = format!("the disk of {} has only", cluster.members()[low].name());
    crate::survivor::until(&cluster.members()[full], "status --all", &text).await?;

    disks[full].fill()?;
    let filled = Instant::now();
    let next = eventually("another member leads", TIMEOUT, async || {
        let leader = cluster.pd_leader().await?;
        ensure!(leader != full, "{full_name} still leads");
        Ok(leader)
    })
    .await?;
    println!("{} leads {:?} after the disk was full", cluster.members()[next].name(), filled.elapsed());

    // The member still writes to its reserve. The second call takes that space, too, and then its writes
    // wait.
    disks[full].fill()?;
    clients.further(1_000).await?;
    ensure!(cluster.members().iter().all(|member| member.process().is_running()), "a process has ended");
    for member in [full, next] {
        let url = format!("{}/pd/api/v2/health", cluster.members()[member].client_url());
        eventually("the full disk is reported", TIMEOUT, async || {
            let summary = disk_check(&url).await?.context("no MEMBER_DISK_FULL")?;
            ensure!(summary.contains(&full_name), "{summary}");
            Ok(())
        })
        .await?;
    }
    // The member still responds to reads of the replicated state.
    let members = format!("{}/pd/api/v1/members", cluster.members()[full].client_url());
    web::get(&members).await.context("the member with the full disk responds")?;

    disks[full].free()?;
    let url = format!("{}/pd/api/v2/health", cluster.members()[next].client_url());
    eventually("the disk has room again", TIMEOUT, async || {
        ensure!(disk_check(&url).await?.is_none(), "MEMBER_DISK_FULL");
        Ok(())
    })
    .await?;
    // The member can lead again only after it has received all entries that the others have committed.
    let resign = format!("{}/pd/api/v1/leader/transfer/{full_name}", cluster.members()[next].client_url());
    eventually("the member leads again", TIMEOUT, async || {
        web::request(Method::POST, &resign).await?;
        ensure!(cluster.pd_leader().await? == full, "another one leads");
        Ok(())
    })
    .await?;
    clients.further(100).await?;
    clients.judge().await?;
    ensure!(cluster.members().iter().all(|member| member.process().is_running()), "a process has ended");
    cluster.stop(TIMEOUT).await?;
    drop(disks);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_with_a_full_disk_goes_on_once_there_is_room() -> Result<()> {
    if !external::has(&["sh", "-c", "test $(id -u) = 0 && mkfs.ext4 -V"], "e2fsprogs (and run as root)")? {
        return Ok(());
    }
    let mut cluster = Cluster::prepare(Setup::of_a_test(1, 1))?;
    let disk = DiskImage::mount(cluster.stores()[0].data(), DISK_BYTES)?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    cluster.start_stores()?;
    cluster.wait_for_stores_up(1).await?;
    let client = stock_raw_client(&cluster.endpoints()).await?;
    again(|| client.put("key".to_string(), "before".to_string())).await?;
    // The first call leaves the reserve, which the store uses for this write. The second call takes that
    // space, too.
    disk.fill()?;
    again(|| client.put("key".to_string(), "on the reserve".to_string())).await?;
    // The write may have fitted into the log's file, and then the store frees its reserve a moment later.
    eventually("the reserve is freed", TIMEOUT, async || {
        ensure!(cluster.stores()[0].process().log_text()?.contains("the reserve is in use"));
        Ok(())
    })
    .await?;
    disk.fill()?;
    let waits = {
        let client = client.clone();
        // More than the space that the log has allocated in advance.
        let value = vec![7_u8; 4 << 20];
        tokio::spawn(async move { again(|| client.put("large".to_string(), value.clone())).await })
    };
    eventually("the write waits for room", TIMEOUT, async || {
        let log = cluster.stores()[0].process().log_text()?;
        ensure!(log.contains("the write waits for room"), "the log does not say so");
        Ok(())
    })
    .await?;
    ensure!(!waits.is_finished(), "a write on a full disk was acknowledged");
    disk.free()?;
    waits.await??;
    let found = again(|| client.get("key".to_string())).await?;
    ensure!(found.as_deref() == Some(b"on the reserve"), "{found:?}");
    ensure!(cluster.stores()[0].process().is_running(), "the store has ended");
    cluster.stop(TIMEOUT).await?;
    drop(disk);
    cluster.passed()
}

/// The store's Raft thread sends heartbeats while the state machine waits for room. So no other store would
/// campaign.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_gets_another_leader_when_the_disk_of_its_leader_is_full() -> Result<()> {
    if !external::has(&["sh", "-c", "test $(id -u) = 0 && mkfs.ext4 -V"], "e2fsprogs (and run as root)")? {
        return Ok(());
    }
    let mut cluster = Cluster::prepare(Setup::of_a_test(1, 3))?;
    let disks = cluster.stores().iter().map(|store| DiskImage::mount(store.data(), DISK_BYTES));
    let disks = disks.collect::<Result<Vec<_>>>()?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    cluster.start_stores()?;
    cluster.wait_for_stores_up(3).await?;
    let pd = cluster.client().await?;
    let full = eventually("a Region with three voters", TIMEOUT, async || {
        let route = pd.get_region("").await?.context("no Region yet")?;
        let voters = route.region.peers.iter().filter(|peer| peer.role() == PeerRole::Voter).count();
        ensure!(voters == 3 && route.pending_peers.is_empty(), "{voters} voters");
        Ok(route.leader.context("no leader")?.store_id)
    })
    .await?;
    let known = pd.get_all_stores(false).await?;
    let address = &known.iter().find(|store| store.id == full).context("the leader's store")?.address;
    let index = cluster.stores().iter().position(|store| store.address() == *address);
    let disk = &disks[index.context("the leader's address")?];
    // The second call takes the reserve.
    disk.fill()?;
    disk.fill()?;
    eventually("another store leads the Region", TIMEOUT, async || {
        let leader = pd.get_region("").await?.and_then(|route| route.leader).context("no leader")?;
        ensure!(leader.store_id != full, "store {full} still leads");
        Ok(())
    })
    .await?;
    let client = stock_raw_client(&cluster.endpoints()).await?;
    again(|| client.put("key".to_string(), "value".to_string())).await?;
    disk.free()?;
    ensure!(cluster.stores().iter().all(|store| store.process().is_running()), "a store has ended");
    cluster.stop(TIMEOUT).await?;
    drop(disks);
    cluster.passed()
}

/// Returns the summary of the check `MEMBER_DISK_FULL` if a member reports it.
async fn disk_check(url: &str) -> Result<Option<String>> {
    let health = web::get_json(url).await?;
    let checks = health["checks"].as_array().context("checks")?;
    let found = checks.iter().find(|check| check["code"] == "MEMBER_DISK_FULL");
    Ok(found.map(|check| check["summary"].to_string()))
}
