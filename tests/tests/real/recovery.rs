//! The procedures of `docs/recovery.md`.

use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::real::{ANY_CODE, Scenario, Server};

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
    scenario.sql().create_table("later", 4).await?;
    scenario.sql().split_table("later", 2).await?;
    ensure!(scenario.sql().regions_of("later").await?.len() == 2, "the new table was not split");
    scenario.finish().await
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
