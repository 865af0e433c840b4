//! Splits and merges.

use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::real::Scenario;

/// TiKV sends no heartbeats while it applies a split into thousands of Regions, which can take long on a
/// small machine.
const STORE_STALLS: &[&str] = &["STORE_DISCONNECTED", "REGION_NO_QUORUM"];

#[tokio::test]
#[ignore = "needs real programs"]
async fn pre_split_regions_11_gives_2048_regions() -> Result<()> {
    // One store is enough, because the size of the request to PD is what matters.
    let mut options = Scenario::options(1, 1)?;
    options.tidb_toml = "split-table = true".into();
    let scenario = Scenario::start_with(options).await?;
    scenario.expect(STORE_STALLS);
    scenario.sql().run("CREATE TABLE wide (a INT) SHARD_ROW_ID_BITS = 11 PRE_SPLIT_REGIONS = 11").await?;
    region_count(&scenario, "more than 2,048 Regions", |count| count > 2048).await?;
    scenario
        .until("the table's Regions", async || {
            let count = scenario.sql().regions_of("wide").await?.len();
            ensure!(count == 2048, "the table has {count} Regions");
            Ok(())
        })
        .await?;
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn tikv_region_status_lists_more_than_10240_regions_of_a_table() -> Result<()> {
    const REGIONS: u64 = 10_300;
    let mut options = Scenario::options(1, 1)?;
    options.tidb_toml = format!("split-region-max-num = {REGIONS}");
    let scenario = Scenario::start_with(options).await?;
    let sql = scenario.sql();
    sql.create_table("wide", REGIONS).await?;
    scenario.expect(STORE_STALLS);
    sql.split_table("wide", REGIONS).await?;
    let query = "SELECT COUNT(DISTINCT region_id) FROM information_schema.tikv_region_status \
                 WHERE table_id = (SELECT tidb_table_id FROM information_schema.tables WHERE table_name = 'wide')";
    scenario
        .until("all Regions in TIKV_REGION_STATUS", async || {
            let count: u64 = sql.one(query).await?;
            ensure!(count == REGIONS, "it lists {count}");
            Ok(())
        })
        .await?;
    scenario.finish().await
}

/// The two halves of a split report separately, which must not look like keys without a Region.
#[tokio::test]
#[ignore = "needs real programs"]
async fn rapid_splits_raise_no_alarm_and_the_empty_regions_merge_again() -> Result<()> {
    let scenario = Scenario::start(1, 3).await?;
    let sql = scenario.sql();
    sql.create_table("pieces", 1).await?;
    let splits: Vec<String> = (1..=60).map(|id| format!("SPLIT TABLE pieces BY ({id})")).collect();
    sql.run(&format!("SET tidb_wait_split_region_finish = 0; {}", splits.join(";"))).await?;
    region_count(&scenario, "more than 60 Regions", |count| count > 60).await?;
    scenario.pd.run("config set split-merge-interval 1s").await?;
    region_count(&scenario, "at most 10 Regions", |count| count <= 10).await?;
    scenario.finish().await
}

/// After a merge, TiKV reports the old size of the target for a while, so the result looks small enough to
/// merge again.
#[tokio::test]
#[ignore = "needs real programs"]
async fn regions_that_have_just_merged_do_not_merge_beyond_the_size_limit() -> Result<()> {
    let mut options = Scenario::options(1, 1)?;
    // These settings let TiKV measure such small Regions accurately.
    let measuring = "
        raftstore.region-split-check-diff = '1MiB'
        rocksdb.titan.enabled = false
        rocksdb.defaultcf.write-buffer-size = '1MiB'
        rocksdb.defaultcf.prop-size-index-distance = 65536";
    options.setup.store_toml = measuring.into();
    options.setup.pd_toml = "[schedule]\nmax-merge-region-size = 4".into();
    let scenario = Scenario::start_with(options).await?;
    let sql = scenario.sql();
    sql.create_table("large", 8).await?;
    sql.split_table("large", 8).await?;
    sql.run("ALTER TABLE large ADD COLUMN body LONGTEXT").await?;
    for row in 0..8 {
        sql.run(&format!("UPDATE large SET body = REPEAT('x', 3400000) WHERE id = {row}000")).await?;
    }
    scenario
        .until("8 Regions of 3 MiB", async || {
            let regions = scenario.pd.regions().await?;
            let sizes: Vec<u64> = regions.iter().map(|region| region.approximate_size).collect();
            ensure!(sizes.iter().filter(|size| **size >= 3).count() == 8, "{sizes:?}");
            Ok(())
        })
        .await?;
    scenario.pd.run("config set split-merge-interval 1s").await?;
    let count = async || anyhow::Ok(sql.regions_of("large").await?.len());
    scenario
        .until("the merges", async || {
            ensure!(count().await? <= 6, "the table still has {} Regions", count().await?);
            Ok(())
        })
        .await?;
    tokio::time::sleep(Duration::from_secs(30)).await;
    let count = count().await?;
    eprintln!("8 Regions of 3 MiB have become {count}");
    // tikv/pd does not limit the size of the result in this way.
    ensure!(!scenario.is_ours() || count >= 4, "a Region has grown beyond 8 MiB");
    scenario.finish().await
}

async fn region_count(scenario: &Scenario, what: &str, is_reached: impl Fn(usize) -> bool) -> Result<()> {
    scenario
        .until(what, async || {
            let count = scenario.pd.regions().await?.len();
            ensure!(is_reached(count), "{count} Regions");
            Ok(())
        })
        .await
}
