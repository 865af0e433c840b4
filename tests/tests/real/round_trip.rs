//! Takes a cluster with TiKV, TiDB and TiCDC from tikv/pd to this server and back, as `docs/take-over.md`
//! says.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testkit::real::{Program, Scenario, Sql};
use tests::switch::read;
use tests::timestamp_clients::TimestampClients;

use crate::changefeed::Changefeed;
use crate::security::use_tls;

const CHECKPOINT: &str = "/tidb/cdc/default/default/changefeed/status/feed";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_cluster_with_sql_and_a_changefeed_is_switched_and_handed_back_twice() -> Result<()> {
    let mut options = Scenario::options(3, 3)?;
    options.programs.path(Program::Cdc)?;
    options.tikv_pd = true;
    let mut scenario = Scenario::start_with(options).await?;
    let feed = Changefeed::start(&mut scenario, 1).await?;
    let mut numbers = TimestampClients::start_for_tikv_pd(&scenario.group.endpoints()).await?;
    numbers.slow_down(Duration::from_millis(20));
    for round in 0..2 {
        numbers.take_longest_wait();
        switch(&mut scenario).await?;
        numbers.further(50).await?;
        eprintln!("round {round}: the longest wait during the switch was {:?}", numbers.take_longest_wait());
        feed.catch_up(&scenario).await?;
        add_records(&mut scenario, round).await?;

        scenario.tools[0].kill()?;
        // A checkpoint that stands still shows whether tikv/pd has got the last one.
        let checkpoint = read(&scenario.member_url(0), CHECKPOINT).await?.context("no checkpoint")?;
        hand_back(&mut scenario).await?;
        let returned = read(&scenario.member_url(0), CHECKPOINT).await?;
        ensure!(returned.as_ref() == Some(&checkpoint), "tikv/pd has {returned:?} instead of {checkpoint}");
        scenario.tools[0].start()?;
        numbers.further(50).await?;
        eprintln!("round {round}: the longest wait on the way back was {:?}", numbers.take_longest_wait());
        feed.catch_up(&scenario).await?;
        for earlier in 0..=round {
            check_records(&scenario, earlier).await?;
        }
    }
    numbers.judge().await?;
    scenario.stop_load().await?;
    feed.finish(&scenario).await?;
    scenario.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn five_members_with_tls_are_switched_and_handed_back() -> Result<()> {
    let (directory, mut options) = (tempfile::tempdir()?, Scenario::options(5, 1)?);
    options.tikv_pd = true;
    use_tls(&mut options, directory.path(), "")?;
    let mut scenario = Scenario::start_with(options).await?;
    switch(&mut scenario).await?;
    scenario.sql().run("CREATE RESOURCE GROUP tenant RU_PER_SEC = 777").await?;
    hand_back(&mut scenario).await?;
    let rates =
        scenario.sql().column("SELECT * FROM information_schema.resource_groups", "RU_PER_SEC").await?;
    ensure!(rates.contains(&"777".to_owned()), "{rates:?}");
    scenario.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn ddl_statements_run_and_a_new_tidb_starts_during_a_switch_and_the_way_back() -> Result<()> {
    let mut options = Scenario::options(3, 1)?;
    options.tikv_pd = true;
    let mut scenario = Scenario::start_with(options).await?;
    let (sql, statements) = (scenario.sql(), Arc::new(AtomicUsize::new(0)));
    let owner = async || sql.column("ADMIN SHOW DDL", "OWNER_ID").await;
    let first_owner = owner().await?;
    let ddl = tokio::spawn(change_schema(sql, Arc::clone(&statements)));
    let more_statements = async |scenario: &Scenario| {
        let goal = statements.load(Relaxed) + 4;
        let has_more =
            async || (ddl.is_finished() || statements.load(Relaxed) >= goal).then_some(()).context("too few");
        scenario.until("DDL statements", has_more).await
    };
    let numbers = TimestampClients::start_for_tikv_pd(&scenario.group.endpoints()).await?;
    numbers.slow_down(Duration::from_millis(20));

    let order = allow(&mut scenario).await?;
    replace(&mut scenario, order[0]).await?;
    scenario.add_tidb().await?;
    more_statements(&scenario).await?;
    // This one starts while the keys move.
    scenario.stop_member(order[1])?;
    scenario.start_member(order[1])?;
    scenario.add_tidb().await?;
    replace(&mut scenario, order[2]).await?;
    more_statements(&scenario).await?;
    eprintln!("the longest wait for a timestamp during the switch was {:?}", numbers.take_longest_wait());
    ensure!(owner().await? == first_owner, "the DDL owner has changed");

    scenario.adopted().await?;
    hand_back(&mut scenario).await?;
    more_statements(&scenario).await?;
    eprintln!("the longest wait on the way back was {:?}", numbers.take_longest_wait());
    ensure!(!ddl.is_finished(), "a DDL statement has failed: {:?}", ddl.await?);
    ensure!(owner().await? == first_owner, "the DDL owner has changed on the way back");
    ddl.abort();
    eprintln!("{} DDL statements", statements.load(Relaxed));
    for tidb in &scenario.tidb {
        tidb.sql().run("SELECT COUNT(*) FROM changed0").await?;
    }
    numbers.judge().await?;
    scenario.finish().await
}

/// Runs until a statement fails.
async fn change_schema(sql: Sql, statements: Arc<AtomicUsize>) -> Result<()> {
    for n in 0.. {
        for statement in
            ["CREATE TABLE changed{} (id INT PRIMARY KEY)", "ALTER TABLE changed{} ADD COLUMN a INT"]
        {
            sql.run(&statement.replace("{}", &n.to_string())).await?;
            statements.fetch_add(1, Relaxed);
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
    Ok(())
}

/// Replaces one member at a time. No other program is restarted.
pub async fn switch(scenario: &mut Scenario) -> Result<()> {
    for index in allow(scenario).await? {
        replace(scenario, index).await?;
    }
    scenario.adopted().await
}

/// Returns the members in the order of their replacement, with the leader last.
pub async fn allow(scenario: &mut Scenario) -> Result<Vec<usize>> {
    let (leader, members) = (scenario.pd_leader().await?, scenario.options.setup.members);
    let allow = format!("adopt --allow {}", scenario.member_url(leader));
    scenario.until("the permit", async || scenario.pd.run(&allow).await).await?;
    scenario.options.tikv_pd = false;
    Ok((1..=members).map(|step| (leader + step) % members).collect())
}

pub async fn replace(scenario: &mut Scenario, index: usize) -> Result<()> {
    scenario.stop_member(index)?;
    scenario.start_member(index)?;
    let member = scenario.pd.at(&scenario.member_url(index));
    scenario.until("the replaced member", async || member.run("ping").await).await?;
    scenario.progress().await
}

pub async fn hand_back(scenario: &mut Scenario) -> Result<()> {
    scenario.until("the check", async || scenario.pd.run("hand-back --in-place --check").await).await?;
    let stores = scenario.store_ids().await?;
    scenario.handed_back();
    let pd = scenario.pd.clone();
    let command = tokio::spawn(async move { pd.run("hand-back --in-place").await });
    let records = scenario.directory().join("hand-back.snapshot");
    let has_paused =
        async || (records.exists() || command.is_finished()).then_some(()).context("no file yet");
    scenario.until("the last records", has_paused).await?;
    ensure!(!command.is_finished(), "hand-back has ended early: {:?}", command.await?);
    let members = 0..scenario.options.setup.members;
    members.clone().try_for_each(|index| scenario.stop_member(index))?;
    members.clone().try_for_each(|index| scenario.start_member(index))?;
    let output = command.await??;
    ensure!(!output.contains("Restart"), "{output}");
    let returned = scenario.until("the stores", async || scenario.store_ids().await).await?;
    ensure!(returned == stores, "tikv/pd has the stores {returned:?} instead of {stores:?}");
    scenario.progress().await
}

/// Adds a store, a placement policy and a resource group.
async fn add_records(scenario: &mut Scenario, round: usize) -> Result<()> {
    scenario.add_tikv(&[""]).await?;
    let statements = format!(
        "CREATE RESOURCE GROUP tenant{round} RU_PER_SEC = 777; CREATE PLACEMENT POLICY four{round} FOLLOWERS = 3; \
         CREATE TABLE orders{round} (id INT PRIMARY KEY) PLACEMENT POLICY = four{round}; INSERT INTO orders{round} VALUES (1)"
    );
    scenario.expect(&["REGION_SHORT"]);
    scenario.sql().run(&statements).await?;
    check_records(scenario, round).await?;
    scenario.healthy().await
}

/// TiDB reads all of this from PD.
async fn check_records(scenario: &Scenario, round: usize) -> Result<()> {
    let sql = scenario.sql();
    let rate =
        format!("SELECT RU_PER_SEC FROM information_schema.resource_groups WHERE name = 'tenant{round}'");
    let stores = "SELECT COUNT(*) FROM information_schema.tikv_store_status WHERE store_state_name = 'Up'";
    let placement = format!("SHOW PLACEMENT FOR TABLE orders{round}");
    scenario
        .until("the store, the policy and the resource group", async || {
            let found = (sql.one::<String>(&rate).await?, sql.one::<usize>(stores).await?);
            ensure!(found == ("777".to_owned(), scenario.tikv.len()), "{found:?}");
            let state = sql.column(&placement, "Scheduling_State").await?;
            let region = scenario.pd.region(sql.regions_of(&format!("orders{round}")).await?[0]).await?;
            ensure!(state == ["SCHEDULED"] && region.has_voters(4), "{state:?}, {region:?}");
            Ok(())
        })
        .await?;
    ensure!(sql.one::<u64>(&format!("SELECT COUNT(*) FROM orders{round}")).await? == 1, "a row is lost");
    Ok(())
}
