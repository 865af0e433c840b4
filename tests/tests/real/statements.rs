//! SQL statements that depend on PD.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use mysql_async::prelude::Queryable;
use testkit::cluster::http;
use testkit::real::{STORE_AWAY, Scenario};

#[tokio::test]
#[ignore = "needs real programs"]
async fn flashback_cluster_works_beside_a_dead_store() -> Result<()> {
    let mut scenario = Scenario::start(1, 3).await?;
    let sql = scenario.sql();
    sql.create_table("orders", 10).await?;
    scenario.expect(STORE_AWAY);
    scenario.tikv[2].process.kill()?;
    scenario.reports("STORE_DISCONNECTED").await?;
    // The flashback would also undo transfers.
    scenario.stop_load().await?;
    let before_the_mistake = sql.timestamp().await?;
    sql.run("DELETE FROM orders").await?;
    // TiDB sets the scheduling limits to 0 meanwhile.
    scenario.expect(&["SCHEDULING_HALTED"]);
    sql.run(&format!("FLASHBACK CLUSTER TO TSO {before_the_mistake}")).await?;
    ensure!(sql.one::<u64>("SELECT COUNT(*) FROM orders").await? == 10, "the rows are not back");
    scenario.start_load().await?;
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn show_placement_says_scheduled_only_when_the_replicas_are_in_place() -> Result<()> {
    let mut scenario = Scenario::start(1, 3).await?;
    let sql = scenario.sql();
    sql.create_table("orders", 10).await?;
    let ssd = scenario.add_tikv(&["server.labels.disk = 'ssd'"]).await?[0];
    scenario.expect(&["SCHEDULING_HALTED", "REPAIR_BLOCKED", "REGION_SHORT"]);
    for limit in ["replica", "region", "hot-region"] {
        scenario.pd.run(&format!("config set {limit}-schedule-limit 0")).await?;
    }
    sql.run("CREATE PLACEMENT POLICY fast LEADER_CONSTRAINTS = '[+disk=ssd]' FOLLOWERS = 2; ALTER TABLE orders PLACEMENT POLICY = fast")
        .await?;
    let state = async || sql.column("SHOW PLACEMENT FOR TABLE orders", "Scheduling_State").await;
    ensure!(state().await? != ["SCHEDULED"], "no replica can have moved yet");
    for limit in ["replica", "region"] {
        scenario.pd.run(&format!("config set {limit}-schedule-limit 64")).await?;
    }
    scenario
        .until("SCHEDULED", async || {
            let state = state().await?;
            ensure!(state == ["SCHEDULED"], "{state:?}");
            Ok(())
        })
        .await?;
    for region in sql.regions_of("orders").await? {
        let region = scenario.pd.region(region).await?;
        ensure!(region.leader.store_id == ssd, "{region:?} is not led by store {ssd}");
    }
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn a_table_with_8192_partitions_gets_a_placement_policy() -> Result<()> {
    let scenario = Scenario::start(1, 3).await?;
    // Otherwise PD would split off a Region for each rule, which a small machine cannot run.
    scenario.expect(&["SCHEDULING_HALTED", "REPAIR_BLOCKED"]);
    scenario.pd.run("config set halt-scheduling true").await?;
    let statements = "CREATE PLACEMENT POLICY three FOLLOWERS = 2; \
                      CREATE TABLE parts (a INT) PLACEMENT POLICY = three PARTITION BY HASH(a) PARTITIONS 8192";
    scenario.sql().run(statements).await?;
    let rules = scenario.pd.json("config placement-rules show").await?.as_array().map_or(0, Vec::len);
    ensure!(rules > 8192, "PD has {rules} rules");
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn import_into_and_add_index_work_with_a_second_tidb() -> Result<()> {
    let mut scenario = Scenario::start(1, 3).await?;
    let (first, second) = (scenario.sql(), scenario.add_tidb().await?);
    let file = scenario.directory().join("items.csv");
    std::fs::write(&file, (0..2000).map(|id| format!("{id},{}\n", id % 7)).collect::<String>())?;
    second.run("CREATE TABLE items (id INT PRIMARY KEY, a INT)").await?;
    first.run(&format!("IMPORT INTO items FROM '{}'", file.display())).await?;
    second.run("ALTER TABLE items ADD INDEX by_a (a)").await?;
    first.run("ADMIN CHECK TABLE items").await?;
    ensure!(
        first.one::<u64>("SELECT COUNT(*) FROM items USE INDEX (by_a)").await? == 2000,
        "rows are missing"
    );
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn garbage_collection_advances_the_safe_point() -> Result<()> {
    let scenario = Scenario::start(1, 3).await?;
    // TiDB would otherwise wait 10 minutes for its next round.
    let due = "DELETE FROM mysql.tidb WHERE variable_name = 'tikv_gc_last_run_time'";
    scenario.sql().run(due).await?;
    scenario
        .until("a GC safe point", async || {
            let points = scenario.pd.json("service-gc-safepoint").await?;
            ensure!(points["gc_safe_point"].as_u64() > Some(0), "{points}");
            Ok(())
        })
        .await?;
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn a_resource_group_is_limited_and_its_consumption_survives_a_failover() -> Result<()> {
    let mut scenario = Scenario::start(3, 3).await?;
    let sql = scenario.sql();
    sql.run(
        "CREATE RESOURCE GROUP tenant RU_PER_SEC = 100; CREATE TABLE blobs (id INT PRIMARY KEY, body TEXT)",
    )
    .await?;
    let mut connection = sql.connect().await?;
    connection.query_drop("SET RESOURCE GROUP tenant").await?;
    let mut write_for = async |seconds| -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(seconds) {
            connection.query_drop("REPLACE INTO blobs VALUES (1, REPEAT(UUID(), 400))").await?;
        }
        Ok(())
    };
    // The first phase uses up the tokens that a new group starts with.
    write_for(30).await?;
    let (start, before) = (Instant::now(), consumed(&scenario).await?);
    write_for(60).await?;
    let after = consumed(&scenario).await?;
    let rate = (after - before) / start.elapsed().as_secs_f64();
    eprintln!("the group consumed {rate:.0} RU/s");
    ensure!((50.0..130.0).contains(&rate), "the limit is 100 RU/s");

    // PD saves the consumption once a minute.
    tokio::time::sleep(Duration::from_secs(70)).await;
    scenario.fail_over().await?;
    let kept = scenario.until("the consumption", async || consumed(&scenario).await).await?;
    ensure!(kept >= after, "the new leader knows of {kept} RU, the old one knew of {after}");
    scenario.finish().await
}

/// Returns the request units that the writes of the group `tenant` have consumed.
async fn consumed(scenario: &Scenario) -> Result<f64> {
    let leader = scenario.group.members()[scenario.pd_leader().await?].client_url();
    let group =
        http::get_json(&format!("{leader}/resource-manager/api/v1/config/group/tenant?with_stats=true"))
            .await?;
    group["ru_consumption"]["w_r_u"].as_f64().with_context(|| format!("no consumption in {group}"))
}
