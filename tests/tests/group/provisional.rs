//! A forced recovery does no harm: it keeps what the survivor has, and gives way to a group or a member with more.
//! The order of events is checked in pd-decisions, so these tests show that real members report and act as the
//! model assumes.

use anyhow::{Result, ensure};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest};
use proto::mvccpb::KeyValue;
use serde_json::Value;
use testkit::cluster::{Cluster, Member, Setup, TIMEOUT, eventually};

use crate::recover::move_timestamps_ahead;
use crate::survivor::{FORCE, exits_for_good, flag_is_rejected, recovery_is_final, until};

fn start_with_flag(member: &mut Member) -> Result<()> {
    member.process_mut().start_mut().arguments.push(FORCE.into());
    member.start()?;
    member.process_mut().start_mut().arguments.pop();
    Ok(())
}

async fn put(member: &Member, key: &'static str, lease: i64) -> Result<()> {
    eventually(key, TIMEOUT, async || {
        let request = PutRequest { key: key.into(), value: "held".into(), lease, ..Default::default() };
        Ok(KvClient::connect(member.client_url()).await?.put(request).await.map(drop)?)
    })
    .await
}

async fn get(member: &Member, key: &'static str) -> Result<Option<KeyValue>> {
    eventually(key, TIMEOUT, async || {
        let request = RangeRequest { key: key.into(), ..Default::default() };
        Ok(KvClient::connect(member.client_url()).await?.range(request).await?.into_inner().kvs.pop())
    })
    .await
}

/// All members know the store, and then all processes are killed.
async fn after_a_power_cut() -> Result<Cluster> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 1)).await?;
    get(cluster.member(0), "any").await?;
    cluster.store(0).kill()?;
    (0..3).try_for_each(|member| cluster.member(member).kill())?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_to_which_no_store_has_reported_gives_way_to_the_old_group() -> Result<()> {
    let mut cluster = after_a_power_cut().await?;
    start_with_flag(cluster.member(0))?;
    put(cluster.member(0), "provisional", 0).await?;
    cluster.member(0).kill()?;

    // Without the flag, it would otherwise serve whenever the others happen to be down.
    cluster.member(0).start()?;
    exits_for_good(cluster.member(0), "before a store had reported")?;
    start_with_flag(cluster.member(0))?;
    put(cluster.member(0), "provisional", 0).await?;
    cluster.member(0).kill()?;

    (1..3).try_for_each(|member| cluster.member(member).start())?;
    put(cluster.member(1), "acknowledged", 0).await?;
    start_with_flag(cluster.member(0))?;
    exits_for_good(cluster.member(0), "no store has reported since the recovery")?;
    ensure!(get(cluster.member(2), "acknowledged").await?.is_some());

    // It remembers, because the others may be the last to boot next time.
    (1..3).try_for_each(|member| cluster.member(member).kill())?;
    cluster.member(0).start()?;
    exits_for_good(cluster.member(0), "SUPERSEDED")?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_recovery_is_finished_only_with_the_flag() -> Result<()> {
    let mut cluster = after_a_power_cut().await?;
    // This is all that version 1.1 has written when it begins to change the log.
    let path = cluster.member(0).data().join("member.json");
    let mut record: Value = serde_json::from_slice(&std::fs::read(&path)?)?;
    record["forcing"] = true.into();
    std::fs::write(path, record.to_string())?;

    cluster.member(0).start()?;
    exits_for_good(cluster.member(0), "was interrupted")?;
    start_with_flag(cluster.member(0))?;
    cluster.store(0).start()?;
    recovery_is_final(cluster.member(0)).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_clock_is_rejected_while_the_member_can_still_return_to_its_group() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 1)).await?;
    move_timestamps_ahead(&cluster).await?;
    get(cluster.member(0), "any").await?;
    (0..3).try_for_each(|member| cluster.member(member).kill())?;

    start_with_flag(cluster.member(0))?;
    let code = cluster.member(0).process_mut().wait_end(TIMEOUT)?.code();
    let log = cluster.member(0).process().log_tail();
    ensure!(code == Some(1) && log.contains("ahead of the wall clock"), "{code:?}: {log}");

    (0..2).try_for_each(|member| cluster.member(member).start())?;
    put(cluster.member(0), "by both", 0).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_newest_survivor_continues_and_its_locks_stay_held() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(5, 1)).await?;
    get(cluster.member(4), "any").await?;
    cluster.member(4).kill()?;
    let url = cluster.member(3).client_url();
    let lease = eventually("a lease", TIMEOUT, async || {
        let request = LeaseGrantRequest { ttl: 600, id: 0 };
        Ok(LeaseClient::connect(url.clone()).await?.lease_grant(request).await?.into_inner().id)
    })
    .await?;
    put(cluster.member(3), "lock", lease).await?;
    let holder = |it: KeyValue| (it.value, it.lease, it.create_revision, it.version);
    let before = get(cluster.member(3), "lock").await?.map(holder);
    (0..3).try_for_each(|member| cluster.member(member).kill())?;
    until(cluster.member(3), "status", "NO_LEADER").await?;

    let newer = format!("member {} is running with a newer state", cluster.member(3).name());
    flag_is_rejected(cluster.member(4), &newer)?;
    cluster.member(4).start()?;
    until(cluster.member(4), "status", "NO_LEADER").await?;
    cluster.member(3).kill()?;
    start_with_flag(cluster.member(3))?;
    ensure!(before.is_some() && get(cluster.member(3), "lock").await?.map(holder) == before);
    exits_for_good(cluster.member(4), "was recovered at")?;

    LeaseClient::connect(url).await?.lease_revoke(LeaseRevokeRequest { id: lease }).await?;
    ensure!(get(cluster.member(3), "lock").await?.is_none(), "the key is still attached to its lease");
    cluster.passed()
}
