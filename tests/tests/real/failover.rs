//! The PD leader fails, or another group takes over. The longest SQL pause is printed at the end of each
//! test.

use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use testkit::cluster::http;
use testkit::real::{FAILOVER, Scenario};

/// TiKV advances its resolved timestamps at this interval, and followers learn them one round later. It skips a
/// round in which it gets no timestamp.
const ADVANCE_INTERVAL: Duration = Duration::from_secs(20);

#[tokio::test]
#[ignore = "needs real programs"]
async fn sql_continues_when_the_pd_leader_is_killed() -> Result<()> {
    let mut scenario = Scenario::start(3, 3).await?;
    for _ in 0..4 {
        scenario.fail_over().await?;
    }

    let (began, mut longest) = (Instant::now(), Duration::ZERO);
    while began.elapsed() < 3 * ADVANCE_INTERVAL {
        longest = longest.max(scenario.until("a resolved timestamp", async || lag(&scenario).await).await?);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let last = lag(&scenario).await?;
    eprintln!("resolved timestamps lag by up to {longest:.0?} afterwards, and then by {last:.0?}");
    ensure!(!scenario.is_ours() || last < 3 * ADVANCE_INTERVAL, "a store gets no timestamps");
    scenario.finish().await
}

/// The age of the oldest resolved timestamp of all stores.
async fn lag(scenario: &Scenario) -> Result<Duration> {
    let resolved = scenario.pd.json("min-resolved-ts").await?["min_resolved_ts"].as_u64();
    let physical_ms = resolved.filter(|ts| *ts > 0).context("none yet")? >> 18;
    Ok((UNIX_EPOCH + Duration::from_millis(physical_ms)).elapsed()?)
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

/// Needs root.
#[tokio::test]
#[ignore = "needs real programs"]
async fn sql_continues_while_the_disks_of_all_members_stall() -> Result<()> {
    let mut options = Scenario::options(3, 3)?;
    options.setup.has_own_disks = true;
    let scenario = Scenario::start_with(options).await?;
    let leader = scenario.pd_leader().await?;
    scenario.expect(&["MEMBER_LAGGING"]);
    for stall in [Duration::ZERO, Duration::from_secs(3)] {
        scenario.take_longest_pause()?;
        for _ in 0..8 {
            scenario.group.stall_disks(&[0, 1, 2], stall).await?;
            scenario.progress().await?;
        }
        eprintln!("longest SQL pause with 8 stalls of {stall:?}: {:.2?}", scenario.take_longest_pause()?);
    }
    ensure!(scenario.pd_leader().await? == leader, "a stall has caused an election");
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
    let mut options = Scenario::options(3, 3)?;
    options.tikv_pd = true;
    let mut scenario = Scenario::start_with(options).await?;
    let group = if scenario.sql().create_tenant().await? { "tenant" } else { "default" };
    let statements = "CREATE PLACEMENT POLICY three FOLLOWERS = 2; \
                      ALTER TABLE accounts PLACEMENT POLICY = three; ALTER TABLE accounts ATTRIBUTES = 'merge_option=deny'";
    scenario.sql().run(statements).await?;
    scenario.pd.run("config set leader-schedule-limit 7").await?;
    scenario.pd.run(&format!("scheduler add evict-leader-scheduler {}", scenario.store_id(2).await?)).await?;
    let old = scenario.group.endpoints();

    let new =
        start_new_member(&mut scenario, "new-1", &old[0], |_| ["--join", "--adopt"].map(str::to_owned))?;
    scenario.until("the new member", async || http::get(&format!("{new}/readyz")).await).await?;
    (0..old.len()).try_for_each(|index| scenario.group.member(index).kill())?;
    // Clients find the new group through members at the old URLs.
    for (name, url) in [("new-2", &old[0]), ("new-3", &old[1])] {
        start_new_member(&mut scenario, name, &new, |own| [own, url.clone()])?;
        scenario.until(name, async || http::get(&format!("{url}/readyz")).await).await?;
    }

    scenario.progress().await?;
    scenario.adopted().await?;
    scenario.settled(3).await?;
    for (path, text) in [
        ("pd/api/v1/config/schedule", "\"leader-schedule-limit\":7"),
        ("pd/api/v1/config/rules", "TiDB_DDL_"),
        ("pd/api/v1/config/region-label/rules", "merge_option"),
        ("pd/api/v1/schedulers", "evict-leader-scheduler"),
        ("resource-manager/api/v1/config/groups", group),
    ] {
        let found = http::get_json(&format!("{new}/{path}")).await?.to_string();
        ensure!(found.contains(text), "{path} lacks {text}: {found}");
    }
    scenario.finish().await
}

/// Starts a member that joins at `url`, and returns its client URL. From that URL, `change` derives one word
/// of the command line and its replacement.
fn start_new_member(
    scenario: &mut Scenario,
    name: &str,
    url: &str,
    change: impl FnOnce(String) -> [String; 2],
) -> Result<String> {
    let index = scenario.group.prepare_joining_member(name, &[url.to_owned()])?;
    let member = scenario.group.member(index);
    let [from, to] = change(member.client_url());
    let words = member.process_mut().start_mut().arguments.iter_mut();
    words.filter(|word| **word == from).for_each(|word| word.clone_from(&to));
    member.start()?;
    Ok(member.client_url())
}
