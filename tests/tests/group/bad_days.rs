//! Faults of a cloud, with real processes. The drills of the simulation check for how long each may pause the
//! service.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use testkit::bad_days::{NameServer, PauseMeter, Relay, cancel_calls, connect_together};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use testkit::etcd::EtcdClient;
use testkit::external;
use testkit::target::BenchedServer;

/// Waits until a response of the leader contains a text.
async fn leader_says(cluster: &Cluster, path: &str, text: &str) -> Result<()> {
    eventually(text, TIMEOUT, async || {
        let url = cluster.members()[cluster.pd_leader().await?].client_url();
        let found = http::get_json(&format!("{url}/pd/api/v2/{path}")).await?.to_string();
        ensure!(found.contains(text), "{found}");
        Ok(())
    })
    .await
}

/// Waits until all members are ready and the first leader is on record. Returns the name of the killed one.
async fn kill_the_leader(cluster: &mut Cluster) -> Result<String> {
    cluster.start_members()?;
    for url in cluster.endpoints() {
        eventually("a ready member", TIMEOUT, async || http::get(&format!("{url}/readyz")).await).await?;
    }
    leader_says(cluster, "events", "leads in term").await?;
    let leader = cluster.wait_for_pd_leader().await?;
    cluster.member(leader).kill()?;
    Ok(cluster.members()[leader].name().to_owned())
}

#[tokio::test]
async fn a_thousand_clients_connect_while_the_member_is_busy() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let waiting = connect_together(&cluster.members()[0], 1_000, Duration::from_secs(20)).await?;
    ensure!(waiting == 0, "{waiting} clients wait. Is net.core.somaxconn below 1,000?");
    cluster.passed()
}

#[tokio::test]
async fn cancelled_calls_do_not_end_their_connection() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    ensure!(cancel_calls(&cluster.members()[0], 30).await?, "the stream of timestamps has ended");
    cluster.passed()
}

#[tokio::test]
async fn a_leader_whose_disk_is_stuck_is_replaced_and_the_event_blames_the_disk() -> Result<()> {
    if !external::has(&["sh", "-c", "test $(id -u) = 0 && mkfs.ext4 -V"], "e2fsprogs (and run as root)")? {
        return Ok(());
    }
    let mut cluster = Cluster::start(Setup { has_own_disks: true, ..Setup::of_a_test(3, 0) }).await?;
    leader_says(&cluster, "events", "leads in term").await?;
    // On a busy machine, another member may have become leader just before the stall.
    eventually("an event about the disk", TIMEOUT, async || {
        let leader = cluster.wait_for_pd_leader().await?;
        cluster.stall_disks(&[leader], Duration::from_secs(8)).await?;
        let cause = format!("because the disk of {} stalled for", cluster.members()[leader].name());
        tokio::time::timeout(Duration::from_secs(10), leader_says(&cluster, "events", &cause)).await?
    })
    .await?;
    cluster.passed()
}

#[tokio::test]
async fn leadership_leaves_a_member_that_its_clients_cannot_reach() -> Result<()> {
    let (mut cluster, mut relays) = (Cluster::start(Setup::of_a_test(3, 0)).await?, Vec::new());
    for member in cluster.members() {
        relays.push(Relay::start(&member.client_url(), Duration::ZERO).await?);
    }
    let urls: Vec<_> = relays.iter().map(|relay| relay.url.clone()).collect();
    let meter =
        PauseMeter::start(&urls, BenchedServer::of(&cluster.members()[0]).await?.tso_request()).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    relays[leader].cut();
    // A response may have been under way.
    tokio::time::sleep(Duration::from_secs(1)).await;
    meter.next_timestamp().await.context("the leader has stayed")?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_does_not_bounce_between_members_that_all_announce_loopback() -> Result<()> {
    if !external::has(&["unshare", "--mount", "true"], "util-linux (and run as root)")? {
        return Ok(());
    }
    let (mut cluster, names) = (Cluster::prepare(Setup::of_a_test(3, 0))?, NameServer::start().await?);
    names.name_peers(&mut cluster)?;
    cluster.start_members()?;
    eventually("a leader that stays", TIMEOUT, async || {
        let url = format!("{}/pd/api/v2/health", cluster.members()[cluster.pd_leader().await?].client_url());
        let before = http::get_json(&url).await?;
        tokio::time::sleep(Duration::from_secs(3)).await;
        let after = http::get_json(&url).await?;
        ensure!(after["term"] == before["term"] && after.to_string().contains("MEMBER_WRONG_URL"), "{after}");
        Ok(())
    })
    .await?;
    cluster.passed()
}

#[tokio::test]
async fn repeated_failovers_are_explained_and_reported() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    // A busy machine adds elections with other causes, so the number of rounds varies.
    eventually("a check that names the killed leader", 2 * TIMEOUT, async || {
        let name = kill_the_leader(&mut cluster).await?;
        let cause = format!("most recently because the process of {name} had exited");
        tokio::time::timeout(Duration::from_secs(4), leader_says(&cluster, "health", &cause)).await?
    })
    .await?;
    leader_says(&cluster, "health", "TIMESTAMPS_PAUSED").await?;
    cluster.passed()
}

#[tokio::test]
async fn nobody_is_elected_before_an_explicit_election_interval_is_over() -> Result<()> {
    let setup = Setup { pd_toml: "election-interval = \"2s\"\n".into(), ..Setup::of_a_test(3, 0) };
    let mut cluster = Cluster::start(setup).await?;
    kill_the_leader(&mut cluster).await?;
    let next = cluster.wait_for_pd_leader().await?;
    leader_says(&cluster, "events", "had exited").await?;
    let members =
        http::get_json(&format!("{}/pd/api/v2/members", cluster.members()[next].client_url())).await?;
    let gap_ms = members["changes"][0]["gap_ms"].as_u64().with_context(|| format!("no gap in {members}"))?;
    ensure!(gap_ms >= 1_900, "{} was elected after {gap_ms} ms", cluster.members()[next].name());
    cluster.passed()
}

#[tokio::test]
async fn a_member_without_descriptors_names_the_limit_and_not_its_disk() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let etcd = EtcdClient::connect(&cluster.endpoints()[0]).await?;
    etcd.put("key", "").await?;
    let process = cluster.member(0).process_mut();
    let pid = process.pid().and_then(|pid| Pid::from_raw(pid.cast_signed()));
    prlimit(
        Some(pid.context("no process")?),
        Resource::Nofile,
        Rlimit { current: Some(3), maximum: Some(3) },
    )?;
    // The log needs a new file after 32 MiB.
    for _ in 0..100 {
        if etcd.put("key", &"x".repeat(1 << 20)).await.is_err() {
            break;
        }
    }
    ensure!(process.wait_end(TIMEOUT)?.code() == Some(1), "{}", process.log_tail());
    let log = process.log_text()?;
    ensure!(
        log.contains("may open no more files") && log.contains("limit=3") && !log.contains("the disk failed"),
        "{log}"
    );
    cluster.passed()
}

#[tokio::test]
async fn a_member_serves_while_nobody_reads_its_log() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(1, 0))?;
    let (url, start) = (cluster.endpoints().remove(0), cluster.member(0).process_mut().start_mut().clone());
    let (reader, writer) = std::io::pipe()?;
    // The pipe is full before the member writes its first line.
    rustix::io::ioctl_fionbio(&writer, true)?;
    while std::io::Write::write(&mut &writer, b"\n").is_ok() {}
    rustix::io::ioctl_fionbio(&writer, false)?;
    let mut child =
        Command::new(start.program).args(start.arguments).stdout(Stdio::null()).stderr(writer).spawn()?;
    let served =
        eventually("a write", TIMEOUT, async || EtcdClient::connect(&url).await?.put("key", "").await).await;
    let is_logged = served.is_ok()
        && BufReader::new(reader).lines().map_while(Result::ok).any(|line| line.contains("leader elected"));
    child.kill()?;
    child.wait()?;
    served?;
    ensure!(is_logged, "the lines that waited were lost");
    cluster.passed()
}

#[tokio::test]
async fn a_member_gets_no_transparent_huge_pages() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let pid = cluster.members()[0].process().pid().context("no process")?;
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    ensure!(status.contains("THP_enabled:\t0"), "{status}");
    cluster.passed()
}
