//! BR, Lightning and TiCDC. They use only local files.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testkit::real::{Program, RealCluster, Scenario};

use crate::changefeed::Changefeed;

const TOOL_TIMEOUT: Duration = Duration::from_secs(900);
const TOTALS: &str = "SELECT SUM(ABS(a)), SUM(b) FROM accounts";

#[tokio::test]
#[ignore = "needs real programs"]
async fn br_restores_a_dropped_table_after_a_failover() -> Result<()> {
    let mut scenario = start(Program::Br, 3, "").await?;
    let sql = scenario.sql();
    sql.create_table("orders", 1000).await?;
    sql.split_table("orders", 4).await?;
    let table = format!("table --db test --table orders --storage {}", storage(&scenario, "backup"));
    br(&scenario, &format!("backup {table}")).await?;
    sql.run("DROP TABLE orders").await?;
    scenario.fail_over().await?;
    br(&scenario, &format!("restore {table}")).await?;
    ensure!(sql.one::<u64>("SELECT COUNT(*) FROM orders").await? == 1000, "rows are missing");
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn br_restores_to_a_point_from_a_log_backup_that_saw_a_failover() -> Result<()> {
    let mut scenario = start(Program::Br, 3, "log-backup.max-flush-interval = '15s'").await?;
    let (log, full) = (storage(&scenario, "log"), storage(&scenario, "full"));
    br(&scenario, &format!("log start --task-name log --storage {log}")).await?;
    br(&scenario, &format!("backup full --storage {full}")).await?;
    scenario.fail_over().await?;
    let point = scenario.sql().timestamp().await?;
    let expected: (u64, u64) =
        scenario.sql().one(&format!("SET tidb_snapshot = '{point}'; {TOTALS}")).await?;
    scenario
        .until("the checkpoint of the log backup", async || {
            let output = br(&scenario, "log status --json").await?;
            let line = output.lines().rfind(|line| line.starts_with("[{")).with_context(|| output.clone())?;
            ensure!(
                serde_json::from_str::<serde_json::Value>(line)?[0]["checkpoint"].as_u64() > Some(point),
                "{line}"
            );
            Ok(())
        })
        .await?;
    scenario.stop_load().await?;

    let mut target = RealCluster::prepare(Scenario::options(1, 1)?)?;
    target.start().await?;
    br(&target, &format!("restore point --storage {log} --full-backup-storage {full} --restored-ts {point}"))
        .await?;
    let restored: (u64, u64) = target.sql().one(TOTALS).await?;
    ensure!(restored == expected, "the totals are {restored:?} instead of {expected:?}");
    target.passed()?;
    scenario.finish().await
}

/// A released Lightning rejects a PD whose major version is higher than its own.
#[tokio::test]
#[ignore = "needs real programs"]
async fn lightning_passes_its_checks_and_imports_physically() -> Result<()> {
    let scenario = start(Program::Lightning, 1, "").await?;
    let dump = scenario.directory().join("dump");
    std::fs::create_dir(&dump)?;
    std::fs::write(
        dump.join("test.items-schema.sql"),
        "CREATE TABLE items (id INT PRIMARY KEY, a INT, KEY (a));",
    )?;
    let rows: String = (0..2000).map(|id| format!("{id},{}\n", id % 7)).collect();
    std::fs::write(dump.join("test.items.csv"), format!("id,a\n{rows}"))?;
    let tidb = &scenario.tidb[0];
    let line = format!(
        "--backend local -d ../dump --sorted-kv-dir sorted --enable-checkpoint=false --log-file lightning.log \
         --pd-urls {} --tidb-host 127.0.0.1 --tidb-port {} --tidb-status {}",
        scenario.pd_addresses(),
        tidb.port,
        tidb.status_port
    );
    run(&scenario, Program::Lightning, "lightning", &line).await?;
    let count: u64 = scenario.sql().one("ADMIN CHECK TABLE items; SELECT COUNT(*) FROM items").await?;
    ensure!(count == 2000, "{count} rows were imported");
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn a_changefeed_with_two_captures_continues_after_a_failover() -> Result<()> {
    let mut scenario = start(Program::Cdc, 3, "").await?;
    let feed = Changefeed::start(&mut scenario, 2).await?;
    scenario.fail_over().await?;
    scenario.progress().await?;
    scenario.stop_load().await?;
    feed.finish(&scenario).await?;
    scenario.finish().await
}

/// Starts a cluster with three stores, unless the tool is missing.
async fn start(tool: Program, members: usize, tikv_toml: &str) -> Result<Scenario> {
    let mut options = Scenario::options(members, 3)?;
    options.programs.path(tool)?;
    options.setup.store_toml = tikv_toml.into();
    Scenario::start_with(options).await
}

fn storage(cluster: &RealCluster, name: &str) -> String {
    format!("local://{}", cluster.directory().join(name).display())
}

async fn br(cluster: &RealCluster, line: &str) -> Result<String> {
    run(cluster, Program::Br, "br", &format!("{line} --pd {} --log-file br.log", cluster.pd_addresses()))
        .await
}

/// Runs a tool that must succeed, and returns everything that has been printed under this name.
async fn run(cluster: &RealCluster, program: Program, name: &str, line: &str) -> Result<String> {
    let mut process = cluster.tool(program, name, line)?;
    process.start()?;
    tokio::task::spawn_blocking(move || {
        let status = process.wait_end(TOOL_TIMEOUT)?;
        ensure!(status.success(), "{} failed ({status}):\n{}", process.name(), process.log_tail());
        process.log_text()
    })
    .await?
}
