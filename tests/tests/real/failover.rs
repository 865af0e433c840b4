//! The PD leader fails, or another group takes over. The longest SQL pause is printed at the end of each test.

use anyhow::{Result, ensure};
use tests::cluster::http;
use tests::real::{FAILOVER, Scenario};

#[tokio::test]
#[ignore = "needs real programs"]
async fn sql_continues_when_the_pd_leader_is_killed() -> Result<()> {
    let mut scenario = Scenario::start(3, 3).await?;
    for _ in 0..4 {
        scenario.fail_over().await?;
    }
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn sql_continues_when_the_pd_leader_is_frozen() -> Result<()> {
    let scenario = Scenario::start(3, 3).await?;
    let leader = scenario.group.members()[scenario.pd_leader().await?].process();
    scenario.expect(FAILOVER);
    // TiKV needs a while to give up its connection to the frozen member.
    scenario.expect(&["STORE_DISCONNECTED", "REGION_SHORT"]);
    leader.pause()?;
    for _ in 0..5 {
        scenario.progress().await?;
    }
    leader.resume()?;
    scenario.healthy().await?;
    scenario.finish().await
}

/// This is how tiup moves a single PD: it scales out by one member, and scales the old one in.
#[tokio::test]
#[ignore = "needs real programs"]
async fn a_single_member_is_replaced_by_a_new_one() -> Result<()> {
    let mut scenario = Scenario::start(1, 3).await?;
    scenario.expect(FAILOVER);
    scenario.expect(&["MEMBERS_EVEN"]);
    let new = scenario.join_member("pd-2").await?;
    scenario
        .until("the new member to lead", async || {
            scenario.pd.run("member leader transfer pd-2").await?;
            ensure!(scenario.pd_leader().await? == new, "the old member still leads");
            Ok(())
        })
        .await?;
    scenario.progress().await?;
    scenario.pd.run("member delete name pd-1").await?;
    scenario.group.member(0).kill()?;
    scenario.healthy().await?;
    scenario.finish().await
}

/// Follows `docs/take-over.md`.
#[tokio::test]
#[ignore = "needs real programs"]
async fn our_pd_adopts_a_running_tikv_pd() -> Result<()> {
    let mut options = Scenario::options(1, 3)?;
    options.tikv_pd = true;
    let mut scenario = Scenario::start_with(options).await?;
    scenario.sql().run("CREATE RESOURCE GROUP tenant RU_PER_SEC = 100").await?;
    scenario.pd.run("config set leader-schedule-limit 7").await?;
    let old = scenario.group.members()[0].client_url();

    let first = scenario.group.prepare_joining_member("new-1", std::slice::from_ref(&old))?;
    let member = scenario.group.member(first);
    let arguments = &mut member.process_mut().start_mut().arguments;
    arguments.iter_mut().filter(|word| *word == "--join").for_each(|word| "--adopt".clone_into(word));
    member.start()?;
    let new = member.client_url();
    scenario.until("the new member", async || http::get(&format!("{new}/readyz")).await).await?;

    // Clients find the new group through a member at the old URL.
    scenario.group.member(0).kill()?;
    let second = scenario.group.prepare_joining_member("new-2", std::slice::from_ref(&new))?;
    let member = scenario.group.member(second);
    let own = member.client_url();
    member
        .process_mut()
        .start_mut()
        .arguments
        .iter_mut()
        .filter(|word| **word == own)
        .for_each(|word| word.clone_from(&old));
    member.start()?;

    scenario.progress().await?;
    scenario.settled(3).await?;
    ensure!(
        scenario.pd.json("config show schedule").await?["leader-schedule-limit"] == 7,
        "the setting is lost"
    );
    http::get(&format!("{new}/resource-manager/api/v1/config/group/tenant")).await?;
    scenario.finish().await
}
