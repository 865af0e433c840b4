//! A real Prometheus that watches the members.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Process, Start, TIMEOUT, eventually, http, ports};
use tests::writes::without_scheme;

const ALERTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/prometheus/alerts.yml");

pub struct Prometheus {
    _process: Process,
    url: String,
    began_s: u64,
}

impl Prometheus {
    /// Starts to scrape the members every second, and to evaluate the shipped alerts. The members are the
    /// instances `pd-0`, `pd-1` and so on.
    pub async fn start(cluster: &Cluster) -> Result<Self> {
        let target = |(index, url): (usize, &String)| json!({"targets": [without_scheme(url)], "labels": {"instance": format!("pd-{index}")}});
        let targets: Vec<Value> = cluster.endpoints().iter().enumerate().map(target).collect();
        let config = json!({"global": {"evaluation_interval": "1s"}, "rule_files": [ALERTS], "scrape_configs": [{"job_name": "pd", "scrape_interval": "1s", "static_configs": targets}]});
        let directory = cluster.directory().to_owned();
        std::fs::write(directory.join("prometheus.yml"), config.to_string())?;
        let address = format!("127.0.0.1:{}", ports::free()?);
        let arguments = vec![
            "--config.file=prometheus.yml".to_owned(),
            "--storage.tsdb.path=prometheus".to_owned(),
            format!("--web.listen-address={address}"),
        ];
        let start = Start {
            program: "prometheus".into(),
            arguments,
            log: directory.join("prometheus.log"),
            directory,
        };
        let mut process = Process::new("prometheus", start);
        process.start()?;
        let prometheus = Self { _process: process, url: format!("http://{address}"), began_s: now_s()? };
        eventually("a first scrape", TIMEOUT, async || {
            ensure!(
                prometheus.has_data(&format!("sum(up) == {}", targets.len())).await?,
                "not all members are up"
            );
            Ok(())
        })
        .await?;
        Ok(prometheus)
    }

    /// True if the query has had a value at any time since the start.
    pub async fn has_data(&self, query: &str) -> Result<bool> {
        let encoded: String = query.bytes().flat_map(|byte| ["%".to_owned(), hex::encode([byte])]).collect();
        let range = format!("start={}&end={}&step=1", self.began_s, now_s()?);
        let found = http::get_json(&format!("{}/api/v1/query_range?query={encoded}&{range}", self.url)).await;
        let found = found.with_context(|| query.to_owned())?;
        let series = found["data"]["result"].as_array().context("no result")?;
        Ok(series
            .iter()
            .filter_map(|series| series["values"].as_array())
            .flatten()
            .any(|point| point[1] != "NaN"))
    }
}

fn now_s() -> Result<u64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())
}
