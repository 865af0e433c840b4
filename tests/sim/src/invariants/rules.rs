//! A change of placement rules is applied completely or not at all, and one that was acknowledged is never
//! lost.

use std::time::Duration;

use serde_json::{Value, json};

use crate::chance::{millis, percent};
use crate::report::{self, check};
use crate::world::World;

const PATH: &str = "/pd/api/v1/config/placement-rule/sim";
const RULES: usize = 8;
const LARGE_BYTES: usize = pd_kv::state::TXN_BYTES_MAX + (64 << 10);

pub async fn check(world: &'static World) {
    let (pace, has_large, mut changes) = (millis(500, 3_000), percent(20), Changes::default());
    while world.think(pace).await {
        changes.write(world, has_large && percent(25)).await;
        world.think(Duration::from_millis(300)).await;
        changes.read(world).await;
    }
    world.repeat(async |_| changes.write(world, has_large).await).await;
    world.repeat(async |_| changes.read(world).await).await;
}

/// The versions of a bundle. Each has its number as the index of all its rules.
#[derive(Default)]
struct Changes {
    sent: u64,
    acknowledged: u64,
    /// A request whose response was lost may be applied at any later time.
    unsure: Vec<u64>,
}

impl Changes {
    async fn write(&mut self, world: &World, is_large: bool) -> Option<()> {
        self.sent += 1;
        let body = bundle(self.sent, is_large);
        match world.exchange(world.likely_leader(), &format!("POST {PATH}"), &body).await {
            Some((200, _)) => {
                self.acknowledged = self.sent;
                report::checked(if is_large { "large rule changes" } else { "rule changes" }, 1);
                Some(())
            }
            Some((400, text)) => report::violation!("valid rules were rejected: {text:.200}"),
            _ => {
                self.unsure.push(self.sent);
                None
            }
        }
    }

    async fn read(&self, world: &World) -> Option<()> {
        let response = world.exchange(world.any_member(), &format!("GET {PATH}"), "").await;
        let versions = versions(&response.filter(|(status, _)| *status == 200)?.1);
        let version = versions.first().copied().unwrap_or(0);
        check!(
            versions.is_empty() || versions == [version; RULES],
            "the rules have the versions {versions:?}"
        );
        check!(
            version == self.acknowledged || self.unsure.contains(&version),
            "the rules have version {version} after {}",
            self.acknowledged
        );
        Some(())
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
