//! A changefeed of TiCDC that writes all changes of the SQL load into CSV files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testkit::cluster::{TIMEOUT, http, ports};
use testkit::real::{Program, Scenario};

pub struct Changefeed {
    url: String,
    sink: PathBuf,
    /// The number of transfers of each account when the changefeed began.
    earlier: BTreeMap<u64, u64>,
}

impl Changefeed {
    const TRANSFERS: &str = "SELECT id, b FROM accounts";

    /// Adds this number of TiCDC servers to the tools of the cluster, and creates the changefeed.
    pub async fn start(scenario: &mut Scenario, captures: usize) -> Result<Changefeed> {
        Self::start_with(scenario, captures, "server").await
    }

    /// `command` starts each server, and may have flags.
    pub async fn start_with(scenario: &mut Scenario, captures: usize, command: &str) -> Result<Changefeed> {
        let pd = scenario.group.endpoints().join(",");
        let ports = (0..captures).map(|_| ports::free()).collect::<Result<Vec<_>>>()?;
        for port in &ports {
            let line = format!("{command} --pd {pd} --addr 127.0.0.1:{port} --data-dir data");
            let mut capture = scenario.tool(Program::Cdc, &format!("cdc-{port}"), &line)?;
            capture.start()?;
            scenario.tools.push(capture);
        }
        let api = format!("http://127.0.0.1:{}/api/v2", ports[0]);
        let are_listed = async || {
            let listed = http::get_json(&format!("{api}/captures")).await?;
            ensure!(listed["total"] == captures, "{listed}");
            Ok(())
        };
        scenario.until("the captures", are_listed).await?;
        let (sql, sink) = (scenario.sql(), scenario.directory().join("sink"));
        let start = sql.timestamp().await?;
        let earlier = sql.rows(&format!("SET tidb_snapshot = '{start}'; {}", Self::TRANSFERS)).await?;
        let uri = format!("file://{}?protocol=csv&flush-interval=2s", sink.display());
        let body = json!({"changefeed_id": "feed", "sink_uri": uri, "start_ts": start}).to_string();
        let url = format!("{api}/changefeeds");
        scenario.until("the changefeed", async || http::expect("POST", &url, &body, 200, "").await).await?;
        Ok(Changefeed { url: format!("{url}/feed"), sink, earlier: earlier.into_iter().collect() })
    }

    /// Waits until the files have every change that is committed by now.
    pub async fn catch_up(&self, scenario: &Scenario) -> Result<()> {
        let now = scenario.sql().timestamp().await?;
        let reached = async || {
            let feed = tokio::time::timeout(TIMEOUT, http::get_json(&self.url)).await??;
            ensure!(feed["checkpoint_ts"].as_u64() > Some(now), "{feed}");
            Ok(())
        };
        scenario.until("the checkpoint of the changefeed", reached).await
    }

    /// Fails unless the files have each version of each account. TiCDC may deliver a change twice.
    pub async fn finish(self, scenario: &Scenario) -> Result<()> {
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
