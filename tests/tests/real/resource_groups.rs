//! Two TiDB servers with uneven loads share a limited resource group.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{CompactionRequest, PutRequest};
use testkit::real::{Scenario, Sql};
use tokio::task::JoinSet;
use tokio::time::sleep;

const RATE: u64 = 300;
const MEASURED_S: u64 = 90;

/// Adds the RU of each write, as TiDB counts them, to `spent`.
async fn write(sql: Sql, row: usize, pause: Duration, spent: Arc<AtomicU64>) -> Result<()> {
    let statements = format!(
        "SET RESOURCE GROUP shop; REPLACE INTO orders VALUES ({row}, REPEAT(UUID(), 1000)); \
         SELECT CAST(JSON_EXTRACT(@@tidb_last_query_info, '$.ru_consumption') AS UNSIGNED)"
    );
    loop {
        spent.fetch_add(sql.one(&statements).await?, Relaxed);
        sleep(pause).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_group_reaches_its_rate_and_its_changes_arrive_after_failovers_and_a_compaction() -> Result<()> {
    let mut scenario = Scenario::start(3, 1).await?;
    let servers = [scenario.sql(), scenario.add_tidb().await?];
    if !servers[0].create_tenant().await? {
        return scenario.finish().await;
    }
    servers[0].run("CREATE TABLE orders (id INT PRIMARY KEY, body BLOB)").await?;
    servers[0].run(&format!("CREATE RESOURCE GROUP shop RU_PER_SEC = {RATE}")).await?;
    let (spent, mut writers) = (<[Arc<AtomicU64>; 2]>::default(), JoinSet::new());
    for (row, (server, pause_s)) in [(0, 0), (0, 0), (0, 0), (1, 1)].into_iter().enumerate() {
        writers.spawn(write(servers[server], row, Duration::from_secs(pause_s), Arc::clone(&spent[server])));
    }

    sleep(Duration::from_secs(20)).await;
    spent.iter().for_each(|sum| sum.store(0, Relaxed));
    sleep(Duration::from_secs(MEASURED_S)).await;
    let [busy, quiet] = spent.map(|sum| sum.load(Relaxed) / MEASURED_S);
    writers.try_join_next().transpose()?.transpose()?;
    eprintln!("the servers spend {busy} and {quiet} of {RATE} RU/s");
    ensure!(!scenario.is_ours() || (90..=110).contains(&(100 * (busy + quiet) / RATE)));

    let mut kv = KvClient::connect(scenario.member_url(0)).await?;
    let written = kv.put(PutRequest { key: "/mark".into(), ..Default::default() }).await?;
    let revision = written.into_inner().header.context("no header")?.revision;
    // With tikv/pd, TiDB would never see another change.
    if scenario.is_ours() {
        kv.compact(CompactionRequest { revision, physical: true }).await?;
    }
    for _ in 0..2 {
        scenario.fail_over().await?;
    }
    let limit = "QUERY_LIMIT = (EXEC_ELAPSED = '1s', ACTION = KILL)";
    servers[0].run(&format!("ALTER RESOURCE GROUP shop RU_PER_SEC = {RATE} {limit}")).await?;
    for sql in servers {
        let is_limited = async || {
            let slow = sql.run("SET RESOURCE GROUP shop; SELECT SLEEP(1) FROM orders").await;
            ensure!(format!("{slow:?}").contains("runaway"), "{slow:?}");
            Ok(())
        };
        scenario.until("the limit for queries", is_limited).await?;
    }
    writers.abort_all();
    scenario.finish().await
}
