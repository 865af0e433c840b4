//! Takes a cluster with TiKV, TiDB and TiCDC from tikv/pd to this server and back, as `docs/take-over.md` says.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tests::cluster::{TIMEOUT, http, ports};
use tests::real::{Program, Scenario};
use tests::switch::read;
use tests::timestamp_clients::TimestampClients;

use crate::security::use_tls;

const CHECKPOINT: &str = "/tidb/cdc/default/default/changefeed/status/feed";
/// The guide asks for this pause between the last replaced member and the next DDL statement.
const DDL_PAUSE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_cluster_with_sql_and_a_changefeed_is_switched_and_handed_back_twice() -> Result<()> {
    let mut options = Scenario::options(3, 3)?;
    options.programs.path(Program::Cdc)?;
    options.tikv_pd = true;
    let mut scenario = Scenario::start_with(options).await?;
    let feed = Changefeed::start(&mut scenario).await?;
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
        // TiCDC could also resume from the older checkpoint that the old etcd still has.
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

/// Replaces one member at a time, with the leader last. No other program is restarted.
async fn switch(scenario: &mut Scenario) -> Result<()> {
    let (leader, members) = (scenario.pd_leader().await?, scenario.options.setup.members);
    let allow = format!("adopt --allow {}", scenario.member_url(leader));
    scenario.until("the permit", async || scenario.pd.run(&allow).await).await?;
    scenario.options.tikv_pd = false;
    for index in (1..=members).map(|step| (leader + step) % members) {
        scenario.stop_member(index)?;
        scenario.start_member(index)?;
        let member = scenario.pd.at(&scenario.member_url(index));
        scenario.until("the replaced member", async || member.run("ping").await).await?;
        scenario.progress().await?;
    }
    scenario.adopted().await?;
    tokio::time::sleep(DDL_PAUSE).await;
    Ok(())
}

async fn hand_back(scenario: &mut Scenario) -> Result<()> {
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
    ensure!(output.contains("Restart every TiDB"), "{output}");
    // A restart would register a lost store again.
    let returned = scenario.until("the stores", async || scenario.store_ids().await).await?;
    ensure!(returned == stores, "tikv/pd has the stores {returned:?} instead of {stores:?}");
    scenario.tidb[0].process.kill()?;
    scenario.tidb[0].process.start()?;
    scenario.until("TiDB to serve", async || scenario.sql().run("SELECT 1").await).await?;
    scenario.progress().await?;
    for index in 0..scenario.tikv.len() {
        scenario.restart_tikv(index).await?;
    }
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

/// One TiCDC, the first tool of the cluster, that writes all changes into CSV files.
struct Changefeed {
    url: String,
    sink: PathBuf,
    /// The number of transfers of each account when the changefeed began.
    earlier: BTreeMap<u64, u64>,
}

impl Changefeed {
    const TRANSFERS: &str = "SELECT id, b FROM accounts";

    async fn start(scenario: &mut Scenario) -> Result<Changefeed> {
        let (pd, port) = (scenario.group.endpoints().join(","), ports::free()?);
        let line = format!("server --pd {pd} --addr 127.0.0.1:{port} --data-dir data");
        let mut capture = scenario.tool(Program::Cdc, "cdc", &line)?;
        capture.start()?;
        scenario.tools.push(capture);
        let (sql, sink) = (scenario.sql(), scenario.directory().join("sink"));
        let start = sql.timestamp().await?;
        let earlier = sql.rows(&format!("SET tidb_snapshot = '{start}'; {}", Self::TRANSFERS)).await?;
        let uri = format!("file://{}?protocol=csv&flush-interval=2s", sink.display());
        let body = json!({"changefeed_id": "feed", "sink_uri": uri, "start_ts": start}).to_string();
        let url = format!("http://127.0.0.1:{port}/api/v2/changefeeds");
        scenario.until("the changefeed", async || http::expect("POST", &url, &body, 200, "").await).await?;
        Ok(Changefeed { url: format!("{url}/feed"), sink, earlier: earlier.into_iter().collect() })
    }

    /// Waits until the files have every change that is committed by now.
    async fn catch_up(&self, scenario: &Scenario) -> Result<()> {
        let now = scenario.sql().timestamp().await?;
        let reached = async || {
            let feed = tokio::time::timeout(TIMEOUT, http::get_json(&self.url)).await??;
            ensure!(feed["checkpoint_ts"].as_u64() > Some(now), "{feed}");
            Ok(())
        };
        scenario.until("the checkpoint of the changefeed", reached).await
    }

    /// Fails unless the files have each version of each account. TiCDC may deliver a change twice.
    async fn finish(self, scenario: &Scenario) -> Result<()> {
        let last: Vec<(u64, u64)> = scenario.sql().rows(Self::TRANSFERS).await?;
        self.catch_up(scenario).await?;
        let mut delivered = BTreeSet::new();
        read_versions(&self.sink.join("test/accounts"), &mut delivered)?;
        let versions = |(id, last): &(u64, u64)| {
            let id = *id;
            (self.earlier[&id] + 1..=*last).map(move |transfers| (id, transfers))
        };
        let expected: BTreeSet<(u64, u64)> = last.iter().flat_map(versions).collect();
        let missing: Vec<_> = expected.difference(&delivered).collect();
        ensure!(!expected.is_empty() && missing.is_empty(), "the changefeed lacks {missing:?}");
        eprintln!("the changefeed delivered all {} changes of rows", expected.len());
        Ok(())
    }
}

/// Collects the columns `id` and `b` from all CSV files below `path`.
fn read_versions(path: &Path, versions: &mut BTreeSet<(u64, u64)>) -> Result<()> {
    if path.is_dir() {
        return path.read_dir()?.try_for_each(|entry| read_versions(&entry?.path(), versions));
    }
    if path.extension().is_some_and(|extension| extension == "csv") {
        for line in std::fs::read_to_string(path)?.lines() {
            let columns: Vec<&str> = line.split(',').collect();
            let [id, _, transfers] = columns.last_chunk().with_context(|| line.to_owned())?;
            versions.insert((id.parse()?, transfers.parse()?));
        }
    }
    Ok(())
}
