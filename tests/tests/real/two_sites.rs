//! The drills of `docs/two-data-centres.md`. The load checks that no acknowledged transfer is lost, and the
//! test prints the longest SQL pause of each drill.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::cluster::{binaries, http};
use testkit::real::{ANY_CODE, STORE_AWAY, Scenario};
use tokio::time::{sleep, timeout};

/// The first two stores are in the east.
const WEST: Range<usize> = 2..4;
const DR_AWAY: &[&str] = &["DR_OUT_OF_SYNC", "DR_WRITES_BLOCKED"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn no_write_is_lost_when_either_data_centre_fails() -> Result<()> {
    let mut options = Scenario::options(3, 4)?;
    options.tikv_tomls = [["server.labels.dc = 'east'"; 2], ["server.labels.dc = 'west'"; 2]].concat();
    let mut scenario = Scenario::start_with(options).await?;
    scenario.expect(&[ANY_CODE]);
    place(&scenario, &[("east", 2), ("west", 1)]).await?;
    for setting in ["label-key dc", "primary east", "dr west", "wait-store-timeout 20s", ""] {
        scenario.pd.run(&format!("config set replication-mode dr-auto-sync {setting}")).await?;
    }
    end_drill(&scenario, "the mode is switched on").await?;

    let store = busiest(&scenario, WEST).await?;
    fail_and_return(&mut scenario, store..store + 1).await?;
    end_drill(&scenario, "a DR store fails").await?;

    fail_and_return(&mut scenario, WEST).await?;
    end_drill(&scenario, "DR fails and returns").await?;

    if scenario.is_ours() {
        hold_dr(&mut scenario).await?;
        end_drill(&scenario, "DR is held").await?;
    }

    let before = state(&scenario).await?;
    scenario.expect(&[ANY_CODE]);
    place(&scenario, &[("west", 2), ("east", 1)]).await?;
    for setting in ["primary west", "dr east"] {
        scenario.pd.run(&format!("config set replication-mode dr-auto-sync {setting}")).await?;
    }
    end_drill(&scenario, "the sites swap their roles").await?;
    let after = state(&scenario).await?;
    ensure!(!scenario.is_ours() || after["state_id"] == before["state_id"], "{before} has become {after}");

    Box::pin(lose_the_primary(&mut scenario)).await?;
    eprintln!("the primary is lost: longest SQL pause {:.1?}", scenario.take_longest_pause()?);
    scenario.until("SQL", async || scenario.sql().run("ADMIN CHECK TABLE accounts").await).await?;
    scenario.finish().await
}

/// In `sync_recover`, a new leader would commit by majority until its next heartbeat.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_table_in_the_primary_lets_no_other_table_commit_without_dr() -> Result<()> {
    let mut options = Scenario::options(1, 3)?;
    options.tikv_tomls =
        vec!["server.labels.dc = 'east'", "server.labels.dc = 'east'", "server.labels.dc = 'west'"];
    options.setup.pd_toml = "[schedule]\nleader-schedule-limit = 0\nmerge-schedule-limit = 0".into();
    let mut scenario = Scenario::start_with(options).await?;
    scenario.stop_load().await?;
    scenario.expect(&[ANY_CODE]);
    let (sql, stores) = (scenario.sql(), scenario.store_ids().await?);
    place(&scenario, &[("east", 2), ("west", 1)]).await?;
    for table in ["local", "shared"] {
        sql.create_table(table, 10).await?;
    }
    for setting in ["label-key dc", "primary east", "dr west", "wait-store-timeout 10m", ""] {
        scenario.pd.run(&format!("config set replication-mode dr-auto-sync {setting}")).await?;
    }
    reaches(&scenario, "sync").await?;

    sql.run("CREATE PLACEMENT POLICY east CONSTRAINTS='[+dc=east]' FOLLOWERS=1").await?;
    sql.run("ALTER TABLE local PLACEMENT POLICY=east").await?;
    let has_left_dr = async || {
        let region = scenario.pd.region(sql.regions_of("local").await?[0]).await?;
        ensure!(!region.is_on(stores[2]), "{region:?}");
        Ok(region.id)
    };
    let local = scenario.until("the table in the primary", has_left_dr).await?;
    // If that changed the state, the stores would know after two heartbeats.
    sleep(Duration::from_secs(12)).await;

    sql.run("SPLIT TABLE shared BY (0), (5000)").await?;
    write_waits_for_dr(&scenario, "a split").await?;
    let regions = sql.regions_of("shared").await?;
    for region in regions {
        let leader = scenario.pd.region(region).await?.leader.store_id;
        scenario.transfer_leader(region, stores[usize::from(leader == stores[0])]).await?;
    }
    write_waits_for_dr(&scenario, "a leader transfer").await?;

    let status = state(&scenario).await?;
    ensure!(status["state"] == "sync", "{status}");
    if scenario.is_ours() {
        ensure!(status["acid_consistent"] == false, "{status}");
        let file = std::fs::read(scenario.group.member(0).data().join("DR_STATE"))?;
        let saved: Value = serde_json::from_slice(&file)?;
        ensure!(saved["outside_dr"]["first_regions"] == json!([local]), "{saved}");
        eprintln!("{saved}\n{}", binaries::printed(&scenario.pd.output("status").await?));
    }
    scenario.finish().await
}

/// Pauses DR's store. Only the table in the primary may accept a write until it resumes.
async fn write_waits_for_dr(scenario: &Scenario, after: &str) -> Result<()> {
    let (sql, dr) = (scenario.sql(), &scenario.tikv[2].process);
    dr.pause()?;
    let mut write = tokio::spawn(sql.run("UPDATE shared SET a = a + 1 WHERE id = 1000"));
    sql.run("UPDATE local SET a = a + 1 WHERE id = 1000").await?;
    let early = timeout(Duration::from_secs(8), &mut write).await;
    dr.resume()?;
    ensure!(early.is_err(), "after {after}, a write has not waited for DR: {early:?}");
    write.await?
}

async fn fail_and_return(scenario: &mut Scenario, stores: Range<usize>) -> Result<()> {
    scenario.expect(STORE_AWAY);
    scenario.expect(DR_AWAY);
    scenario.tikv[stores.clone()].iter_mut().try_for_each(|tikv| tikv.process.kill())?;
    reaches(scenario, "async").await?;
    scenario.progress().await?;
    scenario.tikv[stores].iter_mut().try_for_each(|tikv| tikv.process.start())
}

async fn hold_dr(scenario: &mut Scenario) -> Result<()> {
    scenario.expect(STORE_AWAY);
    scenario.expect(&["DR_OUT_OF_SYNC", "STORE_MAINTENANCE"]);
    scenario.pd.run("hold dc=west --for 2h").await?;
    scenario.tikv[WEST].iter_mut().try_for_each(|tikv| tikv.process.kill())?;
    scenario.progress().await?;
    // Without the hold, writes would wait for stores that are still starting.
    for index in WEST {
        scenario.start_tikv(index).await?;
    }
    scenario.pd.run("unhold dc=west").await.map(drop)
}

/// The west is the primary by now. It takes the leader and another member with it.
async fn lose_the_primary(scenario: &mut Scenario) -> Result<()> {
    let lost = Vec::from_iter(scenario.store_ids().await?[WEST].iter().map(u64::to_string)).join(",");
    let survivor = (scenario.pd_leader().await? + 1) % 3;
    let file = scenario.group.member(survivor).data().join("DR_STATE");
    scenario.expect(&[ANY_CODE]);
    scenario.tikv[WEST].iter_mut().try_for_each(|tikv| tikv.process.kill())?;
    (0..3).try_for_each(|member| scenario.group.member(member).kill())?;
    let saved: Value = serde_json::from_slice(&std::fs::read(file)?)?;
    ensure!(saved["state"] == "sync", "{saved}");

    scenario.group.member(survivor).process_mut().start_mut().arguments.push("--force-new-cluster".into());
    scenario.start_member(survivor).context("starting the survivor")?;
    scenario.pd.url = scenario.member_url(survivor);
    if scenario.is_ours() {
        let has_forecast = async || {
            let output = binaries::printed(&scenario.pd.output("loss store dc=west").await?);
            ensure!(output.contains("would lose quorum"), "{output}");
            Ok(output)
        };
        eprintln!("{}", scenario.until("what is at stake", has_forecast).await?);
    }
    for (command, expected) in [
        ("config set replication-mode majority", "Success"),
        (&format!("unsafe remove-failed-stores {lost}"), "Success"),
        ("unsafe remove-failed-stores show", "Unsafe recovery finished"),
    ] {
        let succeeds = async || {
            let output = scenario.pd.run(command).await?;
            ensure!(output.to_lowercase().contains(&expected.to_lowercase()), "{output}");
            Ok(())
        };
        scenario.until(command, succeeds).await?;
    }
    scenario.progress().await?;
    place(scenario, &[("east", 2)]).await
}

/// Replaces the rules, and waits until each Region has these voters. Only those of the first site may lead.
async fn place(scenario: &Scenario, voters: &[(&str, usize)]) -> Result<()> {
    let rules = voters.iter().zip(["voter", "follower"]).map(|((site, count), role)| {
        let constraints = json!([{"key": "dc", "op": "in", "values": [site]}]);
        json!({"group_id": "pd", "id": site, "role": role, "count": count, "label_constraints": constraints})
    });
    let bundle = json!({"group_id": "pd", "rules": Vec::from_iter(rules)}).to_string();
    let url = api(scenario).await?;
    http::expect("POST", &format!("{url}/config/placement-rule/pd"), &bundle, 200, "").await?;

    let is_placed = async || {
        let found = http::get_json(&format!("{url}/regions/replicated?startKey=&endKey=")).await?;
        ensure!(found == "REPLICATED", "{found}");
        Ok(())
    };
    scenario.until("the placement", is_placed).await?;
    scenario.settled(voters.iter().map(|(_, count)| count).sum()).await
}

/// The one of these stores that has most of the accounts.
async fn busiest(scenario: &Scenario, stores: Range<usize>) -> Result<usize> {
    let (ids, accounts) = (scenario.store_ids().await?, scenario.sql().regions_of("accounts").await?);
    let mut regions = scenario.pd.regions().await?;
    regions.retain(|region| accounts.contains(&region.id));
    stores.max_by_key(|&index| regions.iter().filter(|it| it.is_on(ids[index])).count()).context("no stores")
}

async fn end_drill(scenario: &Scenario, drill: &str) -> Result<()> {
    reaches(scenario, "sync").await?;
    scenario.settled(3).await?;
    scenario.progress().await?;
    scenario.healthy().await?;
    eprintln!("{drill}: longest SQL pause {:.1?}", scenario.take_longest_pause()?);
    Ok(())
}

async fn reaches(scenario: &Scenario, name: &str) -> Result<()> {
    let has_state = async || {
        let state = state(scenario).await?;
        ensure!(state["state"] == name, "{state}");
        Ok(())
    };
    scenario.until(name, has_state).await
}

async fn state(scenario: &Scenario) -> Result<Value> {
    let mut status = http::get_json(&format!("{}/replication_mode/status", api(scenario).await?)).await?;
    Ok(status["dr-auto-sync"].take())
}

async fn api(scenario: &Scenario) -> Result<String> {
    Ok(format!("{}/pd/api/v1", scenario.member_url(scenario.pd_leader().await?)))
}
