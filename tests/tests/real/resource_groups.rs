//! Two TiDB servers with uneven loads share a limited resource group.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{CompactionRequest, PutRequest};
use testkit::real::{Scenario, Sql};
use tokio::task::JoinSet;
use tokio::time::sleep;

const RATE: u64 = 300;
const MEASURED_S: u64 = 90;
/// The sizes of rows, in UUIDs of 36 bytes. A KiB costs one RU.
const SMALL: u32 = 1_000;
const LARGE: u32 = 12_000;

/// Returns the RU of the write, as TiDB counts them.
async fn write_row(sql: Sql, group: &str, row: usize, size: u32) -> Result<u64> {
    sql.one(&format!(
        "SET RESOURCE GROUP {group}; REPLACE INTO orders VALUES ({row}, REPEAT(UUID(), {size})); \
         SELECT CAST(JSON_EXTRACT(@@tidb_last_query_info, '$.ru_consumption') AS UNSIGNED)"
    ))
    .await
}

async fn write(sql: Sql, row: usize, pause: Duration, spent: Arc<AtomicU64>) -> Result<()> {
    loop {
        spent.fetch_add(write_row(sql, "shop", row, SMALL).await?, Relaxed);
        sleep(pause).await;
    }
}

/// Two TiDB servers in the group `shop`. The first runs a batch job, and the second one write per second.
struct Shop {
    servers: [Sql; 2],
    spent: [Arc<AtomicU64>; 2],
    writers: JoinSet<Result<()>>,
}

impl Shop {
    /// Returns once the shares have settled, or `None` if TiDB has no resource groups.
    async fn open(scenario: &mut Scenario) -> Result<Option<Shop>> {
        let servers = [scenario.sql(), scenario.add_tidb().await?];
        if !servers[0].create_tenant().await? {
            return Ok(None);
        }
        servers[0].run("CREATE TABLE orders (id INT PRIMARY KEY, body MEDIUMBLOB)").await?;
        servers[0].run(&format!("CREATE RESOURCE GROUP shop RU_PER_SEC = {RATE}")).await?;
        let (spent, mut writers) = (<[Arc<AtomicU64>; 2]>::default(), JoinSet::new());
        for (row, (server, pause_s)) in [(0, 0), (0, 0), (0, 0), (1, 1)].into_iter().enumerate() {
            writers.spawn(write(
                servers[server],
                row,
                Duration::from_secs(pause_s),
                Arc::clone(&spent[server]),
            ));
        }
        sleep(Duration::from_secs(20)).await;
        spent.iter().for_each(|sum| sum.store(0, Relaxed));
        Ok(Some(Shop { servers, spent, writers }))
    }

    /// Prints the RU per second of both servers, and returns their sum.
    fn rate(&mut self, seconds: u64) -> Result<u64> {
        self.writers.try_join_next().transpose()?.transpose()?;
        let [busy, quiet] = self.spent.each_ref().map(|sum| sum.load(Relaxed) / seconds);
        eprintln!("the servers spend {busy} and {quiet} of {RATE} RU/s");
        Ok(busy + quiet)
    }
}

/// Prints figures to compare with a run with `PD=tikv-pd`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn large_statements_complete_beside_a_batch_job() -> Result<()> {
    let mut scenario = Scenario::start(1, 1).await?;
    scenario.stop_load().await?;
    let Some(mut shop) = Shop::open(&mut scenario).await? else { return scenario.finish().await };
    let large = async |group| {
        let begun = Instant::now();
        let units = write_row(shop.servers[1], group, 9, LARGE).await?;
        anyhow::Ok((units, begun.elapsed().as_secs_f64()))
    };

    let (begun, mut times) = (Instant::now(), Vec::new());
    while begun.elapsed().as_secs() < MEASURED_S {
        sleep(Duration::from_secs(7)).await;
        let (units, seconds) = large("shop").await?;
        shop.spent[1].fetch_add(units, Relaxed);
        times.push(seconds);
    }
    let (units, unlimited) = large("`default`").await?;
    times.sort_by(f64::total_cmp);
    eprintln!("statements of {units} RU take {times:.1?} s, and {unlimited:.1} s without a limit");
    shop.rate(begun.elapsed().as_secs())?;
    drop(shop);
    scenario.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_group_reaches_its_rate_and_its_changes_arrive_after_failovers_and_a_compaction() -> Result<()> {
    let mut scenario = Scenario::start(3, 1).await?;
    let Some(mut shop) = Shop::open(&mut scenario).await? else { return scenario.finish().await };
    let servers = shop.servers;
    sleep(Duration::from_secs(MEASURED_S)).await;
    let rate = shop.rate(MEASURED_S)?;
    ensure!(!scenario.is_ours() || (90..=110).contains(&(100 * rate / RATE)));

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
    drop(shop);
    scenario.finish().await
}
