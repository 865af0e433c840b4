//! Compares the metrics of a running group with the table of expected names, the documentation, the alerts
//! and the Grafana board.
//!
//! `make generate` updates docs/metrics.md.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use testkit::external;
use tests::pattern::matches;

use crate::{ensure_page_is_current, root};

/// Metrics that have no sample until something happens, with their kinds and help texts. A scrape leaves them
/// out.
const MAY_BE_EMPTY: [(&str, &str, &str); 9] = [
    (
        "pd_balance_peak_load_ratio",
        "gauge",
        "Load of the busiest store divided by its share, with and without the period's changes for load. It shows the one kind (reads, written bytes or write queries) that they harmed, or else changed most.",
    ),
    (
        "pd_store_full_in_seconds",
        "gauge",
        "Seconds until a store's disk is full, for the stores that grow steadily apart from moved replicas.",
    ),
    (
        "pd_planner_refusals_total",
        "counter",
        "Refusals of the planner by reason, since this member became leader.",
    ),
    (
        "pd_scheduler_balance_direction",
        "counter",
        "Replicas or leaders that the balance moves to a store or off it.",
    ),
    (
        "pd_scheduler_hot_region_direction",
        "counter",
        "Hot replicas or leaders that move to a store or off it.",
    ),
    ("pd_schedule_scatter_distribution", "counter", "Voters or leaders that scattering moves to a store."),
    (
        "pd_schedule_source_filter",
        "counter",
        "Seconds in which a store could not give up leaders or replicas, by reason.",
    ),
    (
        "pd_scheduler_evicted_slow_store_status",
        "gauge",
        "1 for a store that evict-slow-store-scheduler keeps leaders away from.",
    ),
    ("pd_server_bucket_report_interval_seconds", "histogram", "Time that a report of Region buckets covers."),
];

#[tokio::test]
async fn generated_page_alerts_and_board_name_what_a_live_member_shows() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    let leader = cluster.pd_leader().await?;
    cluster.client().await?.get_timestamp().await?;
    let url = format!("{}/metrics", cluster.member(leader).client_url());
    let table = Table::read()?;
    nothing_is_wrong_anywhere(&cluster).await?;
    cluster.wait_for_voters(3).await?;
    begin_a_drain_that_cannot_end(&cluster.endpoints()[0]).await?;
    // Once the first Region has its replicas, every part of PD has done some work.
    let mut text = String::new();
    let shown = eventually("an operator that is counted as finished", TIMEOUT, async || {
        text = String::from_utf8(http::get(&url).await?.to_vec())?;
        let shown = Shown::parse(&text)?;
        let finished = text.lines().any(|line| line.contains("event=\"finish\"") && !line.ends_with(" 0"));
        ensure!(finished, "no operator has finished");
        calls_ended_well(&text)?;
        stock_alerts_and_panels_have_data(&text)?;
        // While the disk or the planner is slow, their metrics are missing on the page.
        queues_are_shown_with_their_bounds(&text)?;
        table.agrees_with(&shown)?;
        Ok(shown)
    })
    .await?;

    table.covers_the_reference()?;
    table.differs_with_a_reason_only(&shown)?;
    ensure_page_is_current("docs/metrics.md", &table.docs(&shown)?)?;

    for file in ["deploy/prometheus/alerts.yml", "deploy/grafana/board.json"] {
        let text = std::fs::read_to_string(root().join(file))?;
        let named = named(&text);
        ensure!(!named.is_empty(), "{file} names no metric");
        for name in &named {
            ensure!(shown.has(name), "{file} names {name}, which a live member does not show");
        }
    }

    let follower = (0..3).find(|index| *index != leader).context("a follower")?;
    let url = format!("{}/metrics", cluster.member(follower).client_url());
    let text = http::get(&url).await?;
    let text = std::str::from_utf8(&text)?;
    ensure!(text.contains("\netcd_server_is_leader 0\n"), "a follower says so:\n{text}");
    ensure!(
        !text.contains("\npd_cluster_status{"),
        "only the leader tells of stores: sums over members stay right"
    );
    check_with_promtool(text)?;
    cluster.passed()
}

/// Drains one of three stores, whose replica then has nowhere to go.
async fn begin_a_drain_that_cannot_end(url: &str) -> Result<()> {
    let stores = http::get_json(&format!("{url}/pd/api/v1/stores")).await?;
    let config = format!("{url}/pd/api/v1/config");
    http::expect("POST", &config, r#"{"replica-schedule-limit": 0}"#, 200, "").await?;
    http::expect("POST", &config, r#"{"max-replicas": 2, "location-labels": "zone"}"#, 200, "").await?;
    http::expect(
        "DELETE",
        &format!("{url}/pd/api/v1/store/{}", stores["stores"][0]["store"]["id"]),
        "",
        200,
        "",
    )
    .await?;
    http::expect("POST", &config, r#"{"max-replicas": 3, "replica-schedule-limit": 4}"#, 200, "").await
}

/// Checks the label values that the alerts and the board of tikv/pd select.
fn stock_alerts_and_panels_have_data(text: &str) -> Result<()> {
    for (name, label, is_positive) in [
        ("pd_tso_role", "dc=\"global\"", true),
        ("pd_tso_events", "type=\"save\"", true),
        ("pd_tso_events", "type=\"system_time_slow\"", false),
        ("pd_checker_event_count", "name=\"no_target_store\"", true),
        ("etcd_network_peer_round_trip_time_seconds_count", "To=", true),
        ("pd_service_memory_quota_bytes", "", true),
        ("pd_cluster_progress", "action=\"removing\"", false),
        ("pd_cluster_eta", "action=\"removing\"", true),
        ("pd_cluster_placement_status", "name=\"zone:unknown\"", true),
        ("pd_rule_manager_status", "type=\"rule_count\"", true),
        ("pd_checker_event_count", "type=\"rule_checker\"", true),
        ("pd_cluster_region_event", "event=\"update_cache\"", true),
        ("pd_regions_label_level", "type=\"none\"", true),
        ("pd_schedule_target_filter", "type=\"store-leaves\"", true),
        ("pd_scheduler_store_status", "type=\"witness_count\"", false),
        ("pd_server_api_concurrency", "api=\"RegionHeartbeat\"", true),
        ("pd_server_api_concurrency", "api=\"POST /pd/api/v1/config\"", false),
        ("pd_service_audit_handling_seconds_count", "service=\"POST /pd/api/v1/config\"", true),
        ("grpc_server_msg_received_total", "grpc_method=\"Tso\"", true),
    ] {
        let line = text.lines().find(|line| line.starts_with(name) && line.contains(label));
        ensure!(
            line.is_some_and(|line| line.ends_with(" 0") != is_positive),
            "{name} with {label}: {line:?}"
        );
    }
    let ages = "pd_scheduler_region_heartbeat_latency_seconds_bucket";
    let is_young =
        |line: &str| line.starts_with(ages) && line.contains("le=\"8.192\"") && !line.ends_with(" 0");
    ensure!(text.lines().any(is_young), "no store has a Region heartbeat in {ages}");
    Ok(())
}

/// Checks the metrics of the queues that refuse, drop or delay requests when they are full.
fn queues_are_shown_with_their_bounds(text: &str) -> Result<()> {
    for queue in [
        "raft",
        "raft-messages",
        "questions",
        "cluster-requests",
        "region-heartbeat-batches",
        "connections",
        "read-connections",
        "read-requests",
    ] {
        let number = |name: &str| -> Result<f64> {
            let start = format!("{name}{{queue=\"{queue}\"}} ");
            let line = text.lines().find_map(|line| line.strip_prefix(&start));
            Ok(line.with_context(|| format!("{start} is not shown"))?.parse()?)
        };
        let (waiting, limit) = (number("pd_queue_waiting")?, number("pd_queue_limit")?);
        ensure!(limit > 0.0 && waiting <= limit, "{queue}: {waiting} of {limit}");
    }
    Ok(())
}

/// Waits until every check is 0 on each member, so that the first panel of the board is empty.
async fn nothing_is_wrong_anywhere(cluster: &Cluster) -> Result<()> {
    for member in cluster.members() {
        let url = format!("{}/metrics", member.client_url());
        eventually("no check counts anything", TIMEOUT, async || {
            let text = String::from_utf8(http::get(&url).await?.to_vec())?;
            let checks: Vec<&str> =
                text.lines().filter(|line| line.starts_with("pd_health_check{")).collect();
            ensure!(checks.len() > 20, "{} checks", checks.len());
            let wrong: Vec<&&str> = checks.iter().filter(|line| !line.ends_with(" 0")).collect();
            ensure!(wrong.is_empty(), "{url}: {wrong:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Checks that the gRPC status of calls is counted correctly. The status is in the trailers, and a call must
/// not count as cancelled.
fn calls_ended_well(text: &str) -> Result<()> {
    let handled = |line: &&str| line.starts_with("grpc_server_handled_total{grpc_type=\"unary\"");
    let heartbeats = text.lines().filter(handled).filter(|line| line.contains("\"StoreHeartbeat\""));
    let counts = heartbeats.filter_map(|line| line.rsplit_once(' ')).filter(|(_, count)| *count != "0");
    let codes: Vec<&str> = counts.filter_map(|(labels, _)| labels.rsplit('"').nth(1)).collect();
    // A store that started before the leader served received "not leader" and tried again.
    let is_expected = |code: &&str| ["OK", "Unavailable"].contains(code);
    ensure!(codes.contains(&"OK") && codes.iter().all(is_expected), "{codes:?}");
    Ok(())
}

/// The metrics page of a member.
struct Shown {
    help: BTreeMap<String, String>,
    kinds: BTreeMap<String, String>,
    /// Labels of all samples, by name of the metric family.
    samples: BTreeMap<String, Vec<String>>,
}

impl Shown {
    fn parse(text: &str) -> Result<Shown> {
        let mut shown = Shown { help: BTreeMap::new(), kinds: BTreeMap::new(), samples: BTreeMap::new() };
        for line in text.lines() {
            if let Some(rest) = line.strip_prefix("# HELP ") {
                let (name, help) = rest.split_once(' ').context("HELP without a text")?;
                let again = shown.help.insert(name.to_owned(), help.to_owned());
                ensure!(again.is_none(), "{name} begins twice");
            } else if let Some(rest) = line.strip_prefix("# TYPE ") {
                let (name, kind) = rest.split_once(' ').context("TYPE without a kind")?;
                shown.kinds.insert(name.to_owned(), kind.to_owned());
            } else {
                let end = line.find(['{', ' ']).with_context(|| format!("no sample: {line}"))?;
                let (name, rest) = line.split_at(end);
                let family = shown.family(name).with_context(|| format!("{name} has no TYPE"))?;
                let labels = rest.rsplit_once(' ').map_or("", |(labels, _)| labels);
                shown.samples.entry(family).or_default().push(labels.to_owned());
            }
        }
        for (name, kind, help) in MAY_BE_EMPTY {
            shown.help.entry(name.to_owned()).or_insert_with(|| help.to_owned());
            shown.kinds.entry(name.to_owned()).or_insert_with(|| kind.to_owned());
        }
        Ok(shown)
    }

    fn family(&self, name: &str) -> Option<String> {
        let endings = ["", "_bucket", "_sum", "_count"];
        let families = endings.iter().filter_map(|ending| name.strip_suffix(ending));
        families.map(str::to_owned).find(|family| self.kinds.contains_key(family))
    }

    fn has(&self, name: &str) -> bool {
        self.family(name).is_some()
    }
}

/// The contents of `tests/data/metrics-judged.tsv` and `metrics.tsv`.
struct Table {
    /// Labels of each metric that exists here.
    here: BTreeMap<String, BTreeSet<String>>,
    /// Metrics of tikv/pd that do not exist here, with the reason. A name may end with `*`.
    absent: Vec<(String, String)>,
    /// Metrics whose labels or kind differ from tikv/pd, with the reason.
    differing: BTreeMap<String, String>,
    reference: BTreeMap<String, Reference>,
}

/// A row of `metrics.tsv`, which lists the metrics of tikv/pd.
struct Reference {
    kind: String,
    labels: BTreeSet<String>,
}

impl Reference {
    /// `histogram (0.5ms x2 13)` is a histogram, and `type,name  [dashboard filters: ...]` are two labels.
    fn read(kind: &str, labels: &str) -> Self {
        let labels = labels.split_once("  [").map_or(labels, |(labels, _)| labels);
        Self {
            kind: kind.split(' ').next().unwrap_or_default().to_owned(),
            labels: labels.split(',').filter(|label| *label != "-").map(str::to_owned).collect(),
        }
    }
}

impl Table {
    fn read() -> Result<Table> {
        let data = root().join("tests/data");
        let reference = std::fs::read_to_string(data.join("metrics.tsv"))?;
        let mut table = Table {
            here: BTreeMap::new(),
            absent: Vec::new(),
            differing: BTreeMap::new(),
            reference: BTreeMap::new(),
        };
        for line in reference.lines().skip(1) {
            let columns: Vec<&str> = line.split('\t').collect();
            let [name, kind, labels] = columns[..] else { bail!("metrics.tsv: {line}") };
            table.reference.insert(name.to_owned(), Reference::read(kind, labels));
        }
        let judged = std::fs::read_to_string(data.join("metrics-judged.tsv"))?;
        for line in judged.lines().filter(|line| !line.starts_with('#')) {
            let columns: Vec<&str> = line.split('\t').collect();
            match columns[..] {
                [name, "here", labels] | [name, "here", labels, _] => {
                    if let Some(why) = columns.get(3) {
                        table.differing.insert(name.to_owned(), (*why).to_owned());
                    }
                    let labels = labels.split(',').filter(|label| *label != "-").map(str::to_owned).collect();
                    table.here.insert(name.to_owned(), labels);
                }
                [name, "absent", why] => table.absent.push((name.to_owned(), why.to_owned())),
                _ => bail!("not a row: {line}"),
            }
        }
        Ok(table)
    }

    fn agrees_with(&self, shown: &Shown) -> Result<()> {
        for (name, labels) in &self.here {
            ensure!(shown.has(name), "{name} is said to be here, and a live member does not show it");
            let samples = shown.samples.get(name).map_or(&[][..], Vec::as_slice);
            let may_be_empty = MAY_BE_EMPTY.iter().any(|(empty, ..)| empty == name);
            ensure!(!samples.is_empty() || may_be_empty, "{name} has no sample");
            for sample in samples {
                let found: BTreeSet<String> = label_names(sample).filter(|label| label != "le").collect();
                ensure!(found == *labels, "{name}{sample}: its labels are to be {labels:?}");
            }
        }
        for name in shown.kinds.keys() {
            ensure!(
                self.here.contains_key(name),
                "{name} is shown and stands in no table: metrics-judged.tsv"
            );
        }
        Ok(())
    }

    fn covers_the_reference(&self) -> Result<()> {
        for name in self.reference.keys() {
            let absent = self.why_absent(name).is_some();
            ensure!(
                absent != self.here.contains_key(name),
                "{name} must be either here or absent with a reason"
            );
        }
        for (pattern, _) in &self.absent {
            ensure!(
                self.reference.keys().any(|name| matches(pattern, name)),
                "{pattern} is no name of metrics.tsv"
            );
        }
        Ok(())
    }

    /// Checks that a row has a reason if and only if its labels or kind differ from tikv/pd.
    fn differs_with_a_reason_only(&self, shown: &Shown) -> Result<()> {
        for (name, labels) in &self.here {
            let kind = &shown.kinds[name];
            let differs = match self.reference.get(name) {
                Some(theirs) => theirs.labels != *labels || theirs.kind != *kind,
                None => false,
            };
            let reported = self.differing.contains_key(name);
            ensure!(
                differs == reported,
                "{name} is a {kind} of {labels:?}: a row has a reason if and only if kind or labels differ from metrics.tsv"
            );
        }
        Ok(())
    }

    fn why_absent(&self, name: &str) -> Option<&str> {
        self.absent.iter().find(|(pattern, _)| matches(pattern, name)).map(|(_, why)| why.as_str())
    }

    fn docs(&self, shown: &Shown) -> Result<String> {
        let row = |name: &String| -> Result<String> {
            let labels =
                self.here[name].iter().map(|label| format!("`{label}`")).collect::<Vec<_>>().join(", ");
            let help = shown.help.get(name).with_context(|| format!("{name} has no HELP"))?;
            Ok(format!("| `{name}` | {} | {labels} | {help} |\n", shown.kinds[name]))
        };
        let (known, own): (Vec<&String>, Vec<&String>) =
            self.here.keys().partition(|name| self.reference.contains_key(*name));
        let mut text = String::from(HEAD);
        text +=
            "\n## Metrics shared with tikv/pd\n\n| name | type | labels | description |\n|---|---|---|---|\n";
        for name in known {
            text += &row(name)?;
        }
        text += "\n## Metrics with a different type or labels\n\n| name | type and labels in tikv/pd | reason |\n|---|---|---|\n";
        for (name, why) in &self.differing {
            let theirs = self.reference.get(name).with_context(|| format!("{name} differs from nothing"))?;
            let labels =
                theirs.labels.iter().map(|label| format!("`{label}`")).collect::<Vec<_>>().join(", ");
            text += &format!("| `{name}` | {} {labels} | {why} |\n", theirs.kind);
        }
        text += "\n## Additional metrics\n\n| name | type | labels | description |\n|---|---|---|---|\n";
        for name in own {
            text += &row(name)?;
        }
        text += "\n## Metrics that only tikv/pd has\n\n| name | reason |\n|---|---|\n";
        for (pattern, why) in &self.absent {
            text += &format!("| `{pattern}` | {why} |\n");
        }
        Ok(text)
    }
}

const HEAD: &str = "\
# Metrics

To monitor a cluster, let Prometheus scrape `GET /metrics` on the client port of every member. Each member exports metrics about
itself, but only the leader exports those about stores, Regions and scheduling, so a sum over all members counts nothing twice. The
counters of the planner and of store limits restart at 0 whenever the leader changes. Idle
[resource groups](resource-groups.md#follow-the-consumption) have few series or none.

Metrics have the same names and labels as in tikv/pd wherever possible, so [its dashboard and alerts](dashboards.md) keep working. The
tables below list all differences.

`make generate` writes this page from a running cluster and `tests/data/metrics-judged.tsv`.
";

/// Returns the label names in `{a="x",b="y"}`. No label value of this project contains `="`.
fn label_names(labels: &str) -> impl Iterator<Item = String> + '_ {
    let before = labels.split("=\"").collect::<Vec<_>>();
    let count = before.len().saturating_sub(1);
    let name = |part: &str| part.rsplit([',', '{']).next().unwrap_or_default().to_owned();
    before.into_iter().take(count).map(name).collect::<Vec<_>>().into_iter()
}

/// Finds all words in a text that look like names of metrics.
fn named(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    let starts = ["pd_", "etcd_", "grpc_server_", "process_", "service_member_", "tso_"];
    let is_name = |word: &&str| starts.iter().any(|start| word.starts_with(start));
    words.filter(is_name).map(str::to_owned).collect()
}

/// Checks that Prometheus can parse the page. Its remarks about names are ignored, because the names are
/// those of tikv/pd.
fn check_with_promtool(text: &str) -> Result<()> {
    if !external::has(&["promtool", "--version"], "prometheus")? {
        return Ok(());
    }
    let mut tool = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("promtool")?;
    tool.stdin.take().context("its input")?.write_all(text.as_bytes())?;
    let done = tool.wait_with_output()?;
    // Exit code 3 means that the page was parsed, with remarks about names.
    ensure!(matches!(done.status.code(), Some(0 | 3)), "promtool: {}", String::from_utf8_lossy(&done.stderr));
    Ok(())
}
