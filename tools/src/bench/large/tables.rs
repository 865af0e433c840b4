//! The rules of tables, in the requests that TiDB sends. They are formatted as text, which takes a fraction
//! of the CPU time of JSON values.

use std::ops::Range;

use anyhow::Result;
use hyper::Method;

use crate::bench::api_client::ApiClient;
use crate::bench::rules::{BUNDLES, FIRST_TABLE, LABEL_RULE, LABEL_RULES, key};

/// What each placement policy requires of a store, besides the constraint that TiDB always adds.
const POLICIES: [&str; 5] = [
    "",
    r#"{"key":"disk","op":"in","values":["ssd"]},"#,
    r#"{"key":"disk","op":"notIn","values":["hdd"]},"#,
    r#"{"key":"zone","op":"in","values":["z0","z1","z2"]},"#,
    r#"{"key":"zone","op":"notIn","values":["z3"]},"#,
];
const TABLES_PER_SCHEMA: u64 = 50;

#[derive(Clone, Copy)]
pub enum Rule {
    /// The bundle of a placement policy.
    Bundle,
    /// The label rule of an attribute.
    Label,
}

impl Rule {
    /// Gives the tables with these numbers this rule, in one request.
    pub async fn set_all(self, client: &ApiClient, numbers: Range<u64>) -> Result<()> {
        let list = |text: fn(u64) -> String| {
            numbers.clone().map(|number| text(FIRST_TABLE + number)).collect::<Vec<_>>().join(",")
        };
        match self {
            Rule::Bundle => client.send(Method::POST, BUNDLES, format!("[{}]", list(bundle))).await,
            Rule::Label => {
                client.send(Method::PATCH, LABEL_RULES, format!(r#"{{"sets":[{}]}}"#, list(label_rule))).await
            }
        }
    }

    pub async fn set(self, client: &ApiClient, number: u64) -> Result<()> {
        match self {
            Rule::Bundle => self.set_all(client, number..number + 1).await,
            Rule::Label => client.send(Method::POST, LABEL_RULE, label_rule(FIRST_TABLE + number)).await,
        }
    }

    pub async fn delete(self, client: &ApiClient, number: u64) -> Result<()> {
        let table = FIRST_TABLE + number;
        match self {
            Rule::Bundle => {
                client.send(Method::POST, BUNDLES, format!(r#"[{{"group_id":"TiDB_DDL_{table}"}}]"#)).await
            }
            Rule::Label => {
                client
                    .send(Method::PATCH, LABEL_RULES, format!(r#"{{"deletes":["{}"]}}"#, label_id(table)))
                    .await
            }
        }
    }
}

fn bundle(table: u64) -> String {
    format!(
        concat!(
            r#"{{"group_id":"TiDB_DDL_{table}","group_index":40,"group_override":true,"rules":[{{"#,
            r#""group_id":"TiDB_DDL_{table}","id":"table_rule_{table}_0","index":40,"#,
            r#""start_key":"{start}","end_key":"{end}","role":"voter","count":3,"#,
            r#""label_constraints":[{policy}{{"key":"engine","op":"notIn","values":["tiflash"]}}],"#,
            r#""location_labels":["zone","host"]}}]}}"#,
        ),
        table = table,
        start = key(table),
        end = key(table + 1),
        policy = POLICIES[table as usize % POLICIES.len()],
    )
}

fn label_rule(table: u64) -> String {
    format!(
        concat!(
            r#"{{"id":"{id}","index":2,"labels":[{{"key":"merge_option","value":"deny"}},"#,
            r#"{{"key":"db","value":"db{schema}"}},{{"key":"table","value":"t{table}"}}],"#,
            r#""rule_type":"key-range","data":[{{"start_key":"{start}","end_key":"{end}"}}]}}"#,
        ),
        id = label_id(table),
        schema = table / TABLES_PER_SCHEMA,
        table = table,
        start = key(table),
        end = key(table + 1),
    )
}

fn label_id(table: u64) -> String {
    format!("schema/db{}/t{table}", table / TABLES_PER_SCHEMA)
}
