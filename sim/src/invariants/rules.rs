//! A change of placement rules is applied completely or not at all, and one that was acknowledged is never lost.

use std::time::Duration;

use serde_json::{Value, json};

use crate::chance::{millis, percent};
use crate::report::{self, check};
use crate::world::World;

const PATH: &str = "/pd/api/v1/config/placement-rule/sim";
const RULES: usize = 8;
const LARGE_BYTES: usize = pd_kv::state::TXN_BYTES_MAX + (64 << 10);

/// Each version has its number as the index of all its rules.
pub async fn check(world: &'static World) {
    let (pace, mut sent, mut acknowledged) = (millis(500, 3_000), 0, 0);
    let has_large = percent(20);
    // A request whose response was lost may be applied at any later time.
    let mut unsure = Vec::new();
    while world.think(pace).await {
        sent += 1;
        let response = world
            .exchange(world.likely_leader(), &format!("POST {PATH}"), &bundle(sent, has_large && percent(25)))
            .await;
        match response {
            Some((200, _)) => {
                acknowledged = sent;
                report::checked("rule changes", 1);
            }
            Some((400, text)) => report::violation!("valid rules were rejected: {text:.200}"),
            _ => unsure.push(sent),
        }
        world.think(Duration::from_millis(300)).await;
        let Some((200, body)) = world.exchange(world.any_member(), &format!("GET {PATH}"), "").await else {
            continue;
        };
        let versions = versions(&body);
        let version = versions.first().copied().unwrap_or(0);
        check!(
            versions.is_empty() || versions == [version; RULES],
            "the rules have the versions {versions:?}"
        );
        check!(
            version == acknowledged || unsure.contains(&version),
            "the rules have version {version} after {acknowledged}"
        );
    }
}

/// A large bundle does not fit into one entry of the log, so it is staged.
fn bundle(version: u64, is_large: bool) -> String {
    let label = "x".repeat(if is_large { LARGE_BYTES / RULES } else { 1 });
    let rule = |number: usize| {
        // PD accepts only keys in TiKV's encoding.
        let [start, end] = [number, number + 1].map(|it| format!("ff{it:02x}000000000000f9"));
        json!({
            "group_id": "sim", "id": format!("r{number}"), "index": version, "start_key": start, "end_key": end,
            "role": "voter", "count": 1, "label_constraints": [{"key": "disk", "op": "notIn", "values": [label]}],
        })
    };
    json!({"group_id": "sim", "rules": (0..RULES).map(rule).collect::<Vec<_>>()}).to_string()
}

fn versions(body: &str) -> Vec<u64> {
    let bundle: Value =
        serde_json::from_str(body).unwrap_or_else(|error| report::violation!("{error}: {body:.200}"));
    bundle["rules"].as_array().into_iter().flatten().filter_map(|rule| rule["index"].as_u64()).collect()
}
