//! Runs the queries of tikv/pd's Grafana dashboard and alerts in a real Prometheus. The stores are our own.
//!
//! Install Prometheus, copy tikv/pd's `pd.json` into `DIR` and its `pd.rules.yml` into `DIR/prometheus`, and
//! run `make test-real REAL=DIR T=monitoring`.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use proto::pdpb::{QueryRegionRequest, ReportBucketsRequest, RequestHeader};
use proto::{metapb, pdpb::pd_client::PdClient};
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use testkit::real::{Program, Scenario};
use tests::writes::{WritePlan, Writers};

use crate::prometheus::Prometheus;

/// Panels of events that this test does not cause. Unit tests check the labels of those about hot Regions.
const NOT_CAUSED: [&str; 5] = [
    "gRPC Error rate",
    "Direction of hotspot transfer leader",
    "Direction of hotspot move peer",
    "Slow Store Scheduler",
    "Online store progress",
];
const PAGE: &str = include_str!("../../../docs/dashboards.md");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn all_panels_and_alerts_of_tikv_pd_have_data_except_the_documented_ones() -> Result<()> {
    let programs = Scenario::options(3, 0)?.programs;
    let board: Value = serde_json::from_slice(&std::fs::read(programs.path(Program::Board)?)?)?;
    let alerts: Value = serde_yaml_ng::from_slice(&std::fs::read(programs.path(Program::Alerts)?)?)?;
    let mut cluster = Cluster::start(Setup::of_a_test(3, 4)).await?;
    let prometheus = Prometheus::start(&cluster).await?;
    let leader = cluster.pd_leader().await?;
    let url = cluster.member(leader).client_url();
    let plan = WritePlan { writers: 2, keys_each: 400, value_size: 1_000 };
    let writers = Writers::start(&cluster.endpoints(), plan).await?;
    writers.go_on(800).await?;
    writers.slow_down(Duration::from_millis(100));
    give_orders(&url).await?;
    let new_store = cluster.prepare_store()?;
    cluster.store(new_store).start()?;

    let mut panels = Vec::new();
    collect_panels(&board, &mut panels);
    let rules = alerts["groups"][0]["rules"].as_array().context("no alerts")?;
    ensure!(panels.len() > 100 && rules.len() > 10, "{} panels, {} alerts", panels.len(), rules.len());
    let mut missing = panels.clone();
    missing.retain(|panel| !is_documented(&panel.title) && !NOT_CAUSED.contains(&panel.title.as_str()));
    eventually("data in all panels", TIMEOUT, async || {
        call_as_clients_do(&cluster, &url).await?;
        missing = empty_panels(&prometheus, &missing, leader).await?;
        let titles: Vec<&String> = missing.iter().map(|panel| &panel.title).collect();
        ensure!(titles.is_empty(), "{titles:#?}");
        Ok(())
    })
    .await?;

    let empty = empty_panels(&prometheus, &panels, leader).await?;
    let titles: BTreeSet<&str> = empty.iter().map(|panel| panel.title.as_str()).collect();
    println!("{} of {} panels are empty: {titles:#?}", empty.len(), panels.len());
    for Panel { title, .. } in panels.iter().filter(|panel| is_documented(&panel.title)) {
        ensure!(titles.contains(title.as_str()), "{title} has data, but is documented as empty");
    }
    for rule in rules {
        let (name, query) = rule["alert"].as_str().zip(rule["expr"].as_str()).context("not an alert")?;
        let has_data = prometheus.has_data(&whatever_the_value(query)).await?;
        ensure!(has_data != is_documented(name), "{name}: has data: {has_data}");
    }
    writers.stop().await?;
    drop(prometheus);
    cluster.passed()
}

fn is_documented(name: &str) -> bool {
    PAGE.lines().any(|line| line.starts_with('|') && line.contains(&format!("`{name}`")))
}

/// The query of an alert with thresholds that every value reaches.
fn whatever_the_value(query: &str) -> String {
    let is_number = |c: char| c.is_ascii_digit() || " =.".contains(c);
    let parts: Vec<&str> = query.split('>').map(|part| part.trim_start_matches(is_number)).collect();
    parts.join("> -1 ")
}

/// Scatters all Regions, grants leaders to one store and slowly drains another.
async fn give_orders(url: &str) -> Result<()> {
    let post = async |path: &str, body: Value| {
        http::expect("POST", &format!("{url}/pd/api/v1/{path}"), &body.to_string(), 200, "").await
    };
    post("regions/scatter", json!({"start_key": "", "end_key": ""})).await?;
    let stores = http::get_json(&format!("{url}/pd/api/v1/stores")).await?;
    let id = |index: usize| &stores["stores"][index]["store"]["id"];
    post("schedulers", json!({"name": "grant-leader-scheduler", "store_id": id(0)})).await?;
    post("config", json!({"replica-schedule-limit": 1, "location-labels": "zone"})).await?;
    http::expect("DELETE", &format!("{url}/pd/api/v1/store/{}", id(1)), "", 200, "").await
}

/// Makes the calls that our own stores and their client never make.
async fn call_as_clients_do(cluster: &Cluster, url: &str) -> Result<()> {
    let client = cluster.client().await?;
    client.get_timestamp().await?;
    let header = Some(RequestHeader { cluster_id: client.cluster_id(), ..RequestHeader::default() });
    let query = QueryRegionRequest { header, keys: vec!["k".into()], ..Default::default() };
    let mut grpc = PdClient::connect(url.to_owned()).await?;
    let found = grpc.query_region(tokio_stream::once(query)).await?.into_inner().message().await?;
    let region_id = found.and_then(|found| found.regions_by_id.into_keys().next()).context("no Region")?;
    let keys = vec!["".into(), "".into()];
    let buckets = Some(metapb::Buckets { region_id, keys, period_in_ms: 10_000, ..Default::default() });
    client.report_buckets(vec![ReportBucketsRequest { buckets, ..Default::default() }]).await?;
    Ok(())
}

#[derive(Clone)]
struct Panel {
    title: String,
    queries: Vec<String>,
}

fn collect_panels(parent: &Value, all: &mut Vec<Panel>) {
    for panel in parent["panels"].as_array().into_iter().flatten() {
        let shown = panel["targets"].as_array().into_iter().flatten().filter(|target| target["hide"] != true);
        let queries: Vec<String> =
            shown.filter_map(|target| Some(target["expr"].as_str()?.to_owned())).collect();
        if !queries.is_empty() {
            all.push(Panel { title: panel["title"].as_str().unwrap_or_default().trim().to_owned(), queries });
        }
        collect_panels(panel, all);
    }
}

/// The panels in which no query has had a value, if the member with this index is selected.
async fn empty_panels(prometheus: &Prometheus, panels: &[Panel], member: usize) -> Result<Vec<Panel>> {
    let instance = format!("pd-{member}");
    let variables = [("$k8s_cluster", ""), ("$tidb_cluster", ""), ("$instance", &instance), ("$store", ".*")];
    let mut empty = Vec::new();
    'panels: for panel in panels {
        for query in &panel.queries {
            let query =
                variables.iter().fold(query.clone(), |query, (name, value)| query.replace(name, value));
            if prometheus.has_data(&query).await? {
                continue 'panels;
            }
        }
        empty.push(panel.clone());
    }
    Ok(empty)
}
