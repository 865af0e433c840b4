//! Steady, uneven reads: of a table whose Regions are all led by one store at first, and while a store joins.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::cluster::http;
use testkit::real::{Scenario, Sql};
use tokio::task::JoinSet;
use tokio::time::sleep;

const REGIONS: u64 = 12;
/// The balance is at rest if it changes nothing for this long.
const REST: Duration = Duration::from_secs(300);
const RUN_MAX: Duration = Duration::from_secs(1800);

#[tokio::test]
#[ignore = "needs real programs"]
async fn the_leaders_of_a_hot_range_are_spread() -> Result<()> {
    let (scenario, _readers) = spread().await?;
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn the_balance_of_hot_regions_comes_to_rest_under_a_steady_load() -> Result<()> {
    let (scenario, mut readers) = spread().await?;
    let (start, mut last_change, mut changes) = (Instant::now(), Instant::now(), 0);
    let mut known = leaders(&scenario).await?;
    while last_change.elapsed() < REST {
        ensure!(start.elapsed() < RUN_MAX, "the leaders still move after {changes} changes");
        if let Some(ended) = readers.try_join_next() {
            return ended?.context("the load has failed");
        }
        sleep(Duration::from_secs(2)).await;
        let now = leaders(&scenario).await?;
        if now != known {
            (known, last_change, changes) = (now, Instant::now(), changes + 1);
        }
    }
    eprintln!("at rest after {changes} more changes in {:.0?}: {known:?}", last_change - start);
    scenario.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_hot_table_is_named_even_after_its_load_has_ended() -> Result<()> {
    let mut scenario = Scenario::start_with(Scenario::options(1, 3)?).await?;
    let is_named = async |scenario: &Scenario, line| {
        let heat = scenario.pd.run(line).await?;
        ensure!(heat.contains("test.accounts"), "{heat}");
        Ok(())
    };
    scenario.until("the name of the table", async || is_named(&scenario, "heat queries").await).await?;
    scenario.stop_load().await?;
    sleep(Duration::from_secs(150)).await;
    is_named(&scenario, "heat queries --table test.accounts").await?;
    scenario.finish().await
}

/// A sixth of the table's Regions get all reads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_fourth_store_serves_its_share_of_skewed_reads_within_five_minutes() -> Result<()> {
    const WINDOW: Duration = Duration::from_secs(30);
    let mut options = Scenario::options(1, 3)?;
    options.tidb_toml = "tikv-client.copr-cache.capacity-mb = 0.0".into();
    let mut scenario = Scenario::start_with(options).await?;
    let sql = scenario.sql();
    sql.create_table("hot", 600 * REGIONS).await?;
    sql.split_table("hot", 6 * REGIONS).await?;
    // Four stores then read 30 MB/s each. Below about 25 MB/s, a copy takes longer to pay for itself.
    widen(sql, 25_000).await?;
    scenario.settled(3).await?;
    scenario.pd.run("store limit all 15").await?;
    let mut readers: JoinSet<Result<()>> = JoinSet::new();
    readers.spawn(async move {
        let mut ticks = tokio::time::interval(Duration::from_millis(250));
        loop {
            ticks.tick().await;
            sql.run(&format!("SELECT SUM(a) FROM hot WHERE id < {}", 100_000 * REGIONS)).await?;
        }
    });
    sleep(3 * WINDOW).await;
    let joined = Instant::now();
    scenario.add_tikv(&[""]).await?;
    loop {
        let before = scans(&scenario).await?;
        sleep(WINDOW).await;
        if let Some(ended) = readers.try_join_next() {
            return ended?.context("the load has failed");
        }
        let served: Vec<u64> =
            scans(&scenario).await?.iter().zip(before).map(|(now, then)| now - then).collect();
        let percent = served[3] * 400 / served.iter().sum::<u64>().max(1);
        eprintln!(
            "after {:.0?}, the stores have served {served:?}: {percent} % of the mean",
            joined.elapsed()
        );
        ensure!(joined.elapsed() <= Duration::from_secs(300), "the new store serves {percent} % of the mean");
        if percent >= 70 {
            break;
        }
    }
    if scenario.is_ours() {
        eprintln!("{}", scenario.pd.run(&format!("why store {}", scenario.store_id(3).await?)).await?);
    }
    readers.abort_all();
    scenario.finish().await
}

/// Fills the 1,200 rows that are read, because PD leaves stores with only a trickle of reads alone.
async fn widen(sql: Sql, row_bytes: usize) -> Result<()> {
    sql.run("ALTER TABLE hot ADD COLUMN filling BLOB").await?;
    let end = 100_000 * REGIONS;
    sql.run(&format!("UPDATE hot SET filling = REPEAT('x', {row_bytes}) WHERE id < {end}")).await
}

/// The number of coprocessor requests that each TiKV has served, by its own metrics.
async fn scans(scenario: &Scenario) -> Result<Vec<u64>> {
    let mut counts = Vec::new();
    for tikv in &scenario.tikv {
        let metrics = http::get(&format!("http://127.0.0.1:{}/metrics", tikv.status_port)).await?;
        let metrics = String::from_utf8_lossy(&metrics).into_owned();
        let lines = metrics
            .lines()
            .filter(|line| line.starts_with("tikv_coprocessor_request_duration_seconds_count"));
        counts.push(lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum());
    }
    Ok(counts)
}

/// Starts the load, and waits until the first store has given away a third of its leaders.
async fn spread() -> Result<(Scenario, JoinSet<Result<()>>)> {
    let mut options = Scenario::options(1, 3)?;
    options.tidb_toml = "tikv-client.copr-cache.capacity-mb = 0.0".into();
    let scenario = Scenario::start_with(options).await?;
    let (sql, first) = (scenario.sql(), scenario.store_id(0).await?);
    // From now on, only the load is a reason to move a leader.
    scenario.pd.run("scheduler remove balance-leader-scheduler").await?;
    sql.create_table("hot", 100 * REGIONS).await?;
    sql.split_table("hot", REGIONS).await?;
    widen(sql, 4_096).await?;
    for region in sql.regions_of("hot").await? {
        scenario.transfer_leader(region, first).await?;
    }
    let mut readers = JoinSet::new();
    readers.spawn(async move {
        let mut ticks = tokio::time::interval(Duration::from_millis(250));
        loop {
            ticks.tick().await;
            sql.run("SELECT SUM(a) FROM hot").await?;
        }
    });
    scenario
        .until("the leaders to spread", async || {
            let leaders = leaders(&scenario).await?;
            let kept = leaders.iter().filter(|store| **store == first).count();
            ensure!(kept * 3 <= leaders.len() * 2, "{leaders:?}");
            Ok(())
        })
        .await?;
    Ok((scenario, readers))
}

/// Returns the store that leads each hot Region.
async fn leaders(scenario: &Scenario) -> Result<Vec<u64>> {
    let hot = scenario.sql().regions_of("hot").await?;
    let regions = scenario.pd.regions().await?;
    Ok(regions
        .iter()
        .filter(|region| hot.contains(&region.id))
        .map(|region| region.leader.store_id)
        .collect())
}
