//! The procedures of `docs/recovery.md`.

use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::real::{ANY_CODE, Scenario, Server};

use crate::changefeed::Changefeed;

/// The interval at which TiDB's etcd clients read the members, with some margin. PD cannot prompt them.
const ETCD_CLIENTS_SYNC: Duration = Duration::from_secs(35);

#[tokio::test]
#[ignore = "needs real programs"]
async fn sql_continues_when_the_survivor_is_lost_after_new_members_have_joined() -> Result<()> {
    let mut scenario = Scenario::start(3, 3).await?;
    continue_from_first_member(&mut scenario).await?;
    // By then, every client has replaced its addresses with that of the survivor.
    tokio::time::sleep(ETCD_CLIENTS_SYNC).await;

    scenario.take_longest_pause()?;
    let survivor = [scenario.member_url(0)];
    for name in ["new-1", "new-2"] {
        let index = scenario.group.prepare_joining_member(name, &survivor)?;
        scenario.start_member(index)?;
    }
    scenario
        .until("three voters", async || {
            let status = scenario.pd.run("status").await?;
            ensure!(status.contains("and 1 PD member"), "{status}");
            Ok(())
        })
        .await?;
    tokio::time::sleep(ETCD_CLIENTS_SYNC).await;
    eprintln!("longest SQL pause while the members joined: {:.2?}", scenario.take_longest_pause()?);
    ensure!(scenario.pd_leader().await? == 0, "a change of the leader has told the clients the members");

    scenario.group.member(0).kill()?;
    scenario.pd.url = scenario.member_url(3);
    scenario.progress().await?;
    let pause = scenario.take_longest_pause()?;
    eprintln!("longest SQL pause after the loss of the survivor: {pause:.2?}");
    // DDL needs TiDB's etcd clients, and a split needs TiKV to reach the new leader.
    uses_new_table(&scenario).await?;
    scenario.finish().await
}

/// After an outage that outlasts the GC life time, TiDB's target lies beyond the changefeed's checkpoint. That
/// life time is at least 10 min, so the test sends the calls of such a round itself.
#[tokio::test]
#[ignore = "needs real programs"]
async fn a_changefeed_of_the_new_architecture_continues_after_a_long_recovery() -> Result<()> {
    let mut scenario = Scenario::start(3, 3).await?;
    scenario.sql().run("SET GLOBAL tidb_gc_enable = OFF").await?;
    let feed = Changefeed::start_with(&mut scenario, 1, "server --newarch").await?;
    feed.catch_up(&scenario).await?;
    // TiCDC removes the barrier of the creation immediately, and sets its lasting one only after a minute.
    scenario
        .until("the changefeed's barrier", async || {
            let barriers = scenario.pd.run("service-gc-safepoint").await?;
            ensure!(barriers.contains("ticdc-default") && !barriers.contains("creating"), "{barriers}");
            Ok(())
        })
        .await?;
    // TiCDC exits when it has lost its session.
    scenario.tools[0].kill()?;
    let stopped = scenario.sql().timestamp().await?;
    continue_from_first_member(&mut scenario).await?;

    let (pd, now) = (scenario.group.client().await?, scenario.sql().timestamp().await?);
    let allowed = pd.update_service_gc_safe_point("gc_worker", now, Duration::MAX).await?;
    ensure!(allowed < stopped, "the changefeed's barrier is lost");
    pd.update_gc_safe_point(allowed).await?;

    scenario.tools[0].start()?;
    feed.finish(&scenario).await?;
    scenario.finish().await
}

/// Loses all other members, and returns once SQL works again.
async fn continue_from_first_member(scenario: &mut Scenario) -> Result<()> {
    scenario.expect(&[ANY_CODE]);
    // Only the leader is certain to have every acknowledged write.
    scenario
        .until("the first member to lead", async || {
            scenario.pd.run("member leader transfer pd-1").await?;
            ensure!(scenario.pd_leader().await? == 0, "another member still leads");
            Ok(())
        })
        .await?;
    (0..3).try_for_each(|index| scenario.group.member(index).kill())?;
    scenario.group.member(0).process_mut().start_mut().arguments.push("--force-new-cluster".into());
    scenario.start_member(0)?;
    scenario.pd.url = scenario.member_url(0);
    scenario.pd_leader().await?;
    scenario.progress().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn recover_from_the_stores_brings_sql_back() -> Result<()> {
    let Some(mut scenario) = start_on_our_pd().await? else { return Ok(()) };
    lose_pd(&mut scenario)?;
    let stores: Vec<String> = scenario.tikv.iter().map(Server::address).collect();
    eprintln!("{}", scenario.pd.run(&format!("recover saved --stores {}", stores.join(","))).await?);
    restore(&mut scenario).await?;
    for index in 0..stores.len() {
        scenario.restart_tikv(index).await?;
        scenario.settled(3).await?;
    }
    resume(scenario).await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn a_restored_snapshot_brings_sql_back() -> Result<()> {
    let Some(mut scenario) = start_on_our_pd().await? else { return Ok(()) };
    scenario.pd.run("snapshot save saved").await?;
    scenario.sql().split_table("accounts", 8).await?;
    lose_pd(&mut scenario)?;
    restore(&mut scenario).await?;
    resume(scenario).await
}

async fn start_on_our_pd() -> Result<Option<Scenario>> {
    let options = Scenario::options(1, 3)?;
    if options.tikv_pd {
        eprintln!("skipped: tikv/pd has no such command");
        return Ok(None);
    }
    Scenario::start_with(options).await.map(Some)
}

fn lose_pd(scenario: &mut Scenario) -> Result<()> {
    scenario.expect(&[ANY_CODE]);
    scenario.group.member(0).kill()?;
    Ok(std::fs::remove_dir_all(scenario.group.member(0).data())?)
}

/// Starts the member from the file `saved`. TiDB has lost its leases, and must continue without a restart.
async fn restore(scenario: &mut Scenario) -> Result<()> {
    scenario.pd.run("snapshot restore saved --data-dir pd-1").await?;
    scenario.group.start_members()?;
    scenario.pd_leader().await?;
    scenario.progress().await
}

async fn resume(scenario: Scenario) -> Result<()> {
    scenario.pd.run("config set halt-scheduling false").await?;
    scenario.healthy().await?;
    // DDL needs an owner in PD's etcd, and a split needs new IDs.
    uses_new_table(&scenario).await?;
    scenario.finish().await
}

async fn uses_new_table(scenario: &Scenario) -> Result<()> {
    scenario.sql().create_table("later", 4).await?;
    scenario.sql().split_table("later", 2).await?;
    ensure!(scenario.sql().regions_of("later").await?.len() == 2, "the new table was not split");
    Ok(())
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn unsafe_recovery_continues_with_one_store_of_three() -> Result<()> {
    let mut scenario = Scenario::start(1, 3).await?;
    // The recovery may lose the latest writes, so the load rests until the survivor has them all.
    scenario.stop_load().await?;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let lost = format!("{},{}", scenario.store_id(1).await?, scenario.store_id(2).await?);
    scenario.expect(&[ANY_CODE]);
    scenario.tikv[1..].iter_mut().try_for_each(|tikv| tikv.process.kill())?;
    scenario.reports("REGION_NO_QUORUM").await?;
    let command = format!("unsafe remove-failed-stores {lost}");
    scenario.until("PD to give the stores up", async || scenario.pd.run(&command).await).await?;
    scenario
        .until("the end of the recovery", async || {
            let progress = scenario.pd.run("unsafe remove-failed-stores show").await?;
            ensure!(progress.to_lowercase().contains("unsafe recovery finished"), "{progress}");
            Ok(())
        })
        .await?;
    scenario.add_tikv(&["", ""]).await?;
    scenario.settled(3).await?;
    scenario.healthy().await?;
    scenario.until("SQL", async || scenario.sql().run("ADMIN CHECK TABLE accounts").await).await?;
    scenario.start_load().await?;
    scenario.finish().await
}
