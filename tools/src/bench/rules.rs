//! Time of one change of a table's placement bundle or label rule, as TiDB's DDL makes it, while the number
//! of tables that have both grows.

use std::ops::Range;
use std::time::Instant;

use anyhow::Result;
use hyper::Method;
use input::key_text::Table;
use serde_json::{Value, json};

use super::api_client::ApiClient;
use super::latency::{ms_since, percentile};
use super::report::{Figure, FigureTarget as Goal, Results};
use super::{BenchPlan, loaded_member};

/// Numbers of tables, with the figures for a bundle and for a label rule.
const SIZES: [(u64, [&str; 2]); 4] = [
    (400, ["rules_bundle_400_ms", "rules_label_400_ms"]),
    (4_000, ["rules_bundle_4k_ms", "rules_label_4k_ms"]),
    (40_000, ["rules_bundle_40k_ms", "rules_label_40k_ms"]),
    (100_000, ["rules_bundle_100k_ms", "rules_label_100k_ms"]),
];
const CHANGES: u64 = 7;
const TABLES_PER_REQUEST: u64 = 2_000;
pub const FIRST_TABLE: u64 = 100;

pub const BUNDLES: &str = "/pd/api/v1/config/placement-rule?partial=true";
pub const LABEL_RULE: &str = "/pd/api/v1/config/region-label/rule";
pub const LABEL_RULES: &str = "/pd/api/v1/config/region-label/rules";

#[derive(Clone, Copy)]
enum Change {
    Bundle,
    Label,
}

pub async fn measure(plan: &BenchPlan, results: &mut Results) -> Result<()> {
    let Some(largest) = SIZES.iter().rposition(|(_, names)| plan.wants_any(names)) else { return Ok(()) };
    println!("rules: one change among many tables");
    let (_cluster, server, _streams) = plan.in_time(loaded_member(plan)).await?;
    let mut filled = 0;
    for &(tables, names) in &SIZES[..=largest] {
        plan.in_time(fill(&server.address, filled..tables)).await?;
        filled = tables;
        for (name, change) in names.into_iter().zip([Change::Bundle, Change::Label]) {
            let value = plan.in_time(median_ms(&server.address, change, tables)).await?;
            results.figures.push(Figure { name, value, unit: "ms, median of 7", target: Goal::AtMost(5.0) });
        }
    }
    Ok(())
}

/// Each change has a new connection.
async fn median_ms(address: &str, change: Change, tables: u64) -> Result<f64> {
    let mut times = Vec::new();
    for number in (tables - CHANGES..tables).rev() {
        let began = Instant::now();
        change.send(&ApiClient::new(address), number).await?;
        times.push(ms_since(began));
    }
    percentile(&mut times, 50)
}

/// Gives the tables with these numbers a bundle and a label rule. They have every second ID, which leaves
/// room for changes.
async fn fill(address: &str, numbers: Range<u64>) -> Result<()> {
    let client = ApiClient::new(address);
    for first in numbers.clone().step_by(TABLES_PER_REQUEST as usize) {
        let tables =
            (first..numbers.end.min(first + TABLES_PER_REQUEST)).map(|number| FIRST_TABLE + 2 * number);
        client.send(Method::POST, BUNDLES, tables.clone().map(bundle).collect::<Value>().to_string()).await?;
        let labels = json!({"sets": tables.map(label_rule).collect::<Value>()});
        client.send(Method::PATCH, LABEL_RULES, labels.to_string()).await?;
    }
    Ok(())
}

impl Change {
    /// Changes the table that follows the one with this number in [`fill`].
    async fn send(self, client: &ApiClient, number: u64) -> Result<()> {
        let table = FIRST_TABLE + 2 * number + 1;
        let (path, body) = match self {
            Change::Bundle => (BUNDLES, json!([bundle(table)])),
            Change::Label => (LABEL_RULE, label_rule(table)),
        };
        client.send(Method::POST, path, body.to_string()).await
    }
}

fn bundle(table: u64) -> Value {
    let group = format!("TiDB_DDL_{table}");
    let rule = json!({
        "group_id": group, "id": format!("table_rule_{table}_0"), "index": 40,
        "start_key": key(table), "end_key": key(table + 1), "role": "voter", "count": 3,
    });
    json!({"group_id": group, "group_index": 40, "group_override": true, "rules": [rule]})
}

fn label_rule(table: u64) -> Value {
    json!({
        "id": format!("schema/d/t{table}"), "index": 2, "labels": [{"key": "merge_option", "value": "deny"}],
        "rule_type": "key-range", "data": [{"start_key": key(table), "end_key": key(table + 1)}],
    })
}

pub fn key(table: u64) -> String {
    hex::encode(Table { keyspace: None, id: table.cast_signed() }.start_key())
}
