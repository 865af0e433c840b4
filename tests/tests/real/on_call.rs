//! What the person on call gets from a real cluster: alerts, and keys that can be read.

use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::real::{ANY_CODE, DEADLINE, Scenario};
use tokio::time::sleep;

use crate::prometheus::Prometheus;

/// Longer than `PdDegraded` waits, and than TiKV takes to report a peer as down in this test.
const LONG_STOP: Duration = Duration::from_secs(360);

#[tokio::test]
#[ignore = "needs real programs"]
async fn a_rolling_restart_with_holds_fires_no_alert_but_a_second_failure_does() -> Result<()> {
    let mut options = Scenario::options(3, 3)?;
    options.setup.store_toml =
        "raftstore.max-peer-down-duration = '40s'\nraftstore.peer-stale-state-check-interval = '20s'".into();
    let mut scenario = Scenario::start_with(options).await?;
    let prometheus = Prometheus::start(&scenario.group).await?;
    let stores = scenario.store_ids().await?;
    let stop = async |scenario: &mut Scenario, index: usize| {
        let hold = format!("hold {} --for 1h", stores[index]);
        scenario.until("the hold", async || scenario.pd.run(&hold).await).await?;
        scenario.expect(&["STORE_MAINTENANCE"]);
        scenario.tikv[index].process.stop(DEADLINE)?;
        scenario.reports("STORE_MAINTENANCE").await?;
        scenario.progress().await
    };

    for (index, store) in stores.iter().enumerate() {
        stop(&mut scenario, index).await?;
        if index == 0 {
            sleep(LONG_STOP).await;
        }
        scenario.start_tikv(index).await?;
        scenario.pd.run(&format!("unhold {store}")).await?;
        scenario.settled(3).await?;
        scenario.healthy().await?;
    }
    ensure!(prometheus.has_data("pd_health_check{code='STORE_MAINTENANCE'} > 0").await?);
    ensure!(!prometheus.has_data("ALERTS{alertstate='firing'}").await?, "an alert has fired");

    stop(&mut scenario, 0).await?;
    scenario.stop_load().await?;
    scenario.expect(&[ANY_CODE]);
    scenario.tikv[1].process.kill()?;
    let fires = "ALERTS{alertstate='firing', alertname='PdAtRisk', code='REGION_NO_QUORUM'}";
    scenario
        .until("the alert", async || {
            ensure!(prometheus.has_data(fires).await?, "it does not fire");
            Ok(())
        })
        .await?;
    eprintln!("{}", String::from_utf8_lossy(&scenario.pd.output("status").await?.stdout));
    scenario.tikv[1].process.start()?;
    scenario.start_tikv(0).await?;
    scenario.healthy().await?;
    drop(prometheus);
    scenario.finish().await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn the_keys_of_tidb_are_decoded_and_a_table_is_found_by_its_bare_name() -> Result<()> {
    let mut scenario = Scenario::start(1, 1).await?;
    scenario.stop_load().await?;
    let statements = "CREATE DATABASE shop; \
        CREATE TABLE shop.people (mail VARCHAR(64), n INT, age INT, name VARCHAR(64), \
            PRIMARY KEY (mail, n) CLUSTERED, KEY by_age (age, name)); \
        SPLIT TABLE shop.people INDEX by_age BY (-42, 'Zoë'); \
        SPLIT TABLE shop.people BY ('carol@example.com', 7)";
    scenario.sql().run(statements).await?;
    let expected =
        ["shop.people, index by_age at (-42, \"Zoë\"", "shop.people, row (\"carol@example.com\", 7)"];
    scenario
        .until("decoded keys", async || {
            let regions = scenario.pd.run("-o table region").await?;
            ensure!(expected.iter().all(|text| regions.contains(text)), "{regions}");
            Ok(())
        })
        .await?;
    scenario.pd.run("heat --table PEOPLE").await?;
    scenario.sql().run("CREATE DATABASE archive; CREATE TABLE archive.people (id INT)").await?;
    let ambiguous = String::from_utf8(scenario.pd.output("heat --table people").await?.stdout)?;
    ensure!(ambiguous.contains("archive.people") && ambiguous.contains("shop.people"), "{ambiguous}");
    scenario.finish().await
}
