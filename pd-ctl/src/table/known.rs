//! The layouts of the lists that people read most.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::Cell::{At, Covers, With};
use super::any::{self, cell};
use super::{Layout, ago, fields, items, lines, with_header};
use crate::table_names::TableNames;
use crate::units;

pub const STORES: Layout = Layout::Columns {
    list: "/stores",
    columns: &[
        ("ID", At("/store/id")),
        ("ADDRESS", At("/store/address")),
        ("STATE", At("/store/state_name")),
        ("CAPACITY", At("/status/capacity")),
        ("AVAILABLE", At("/status/available")),
        ("LEADERS", At("/status/leader_count")),
        ("REGIONS", At("/status/region_count")),
        ("VERSION", At("/store/version")),
        ("LAST HEARTBEAT", With(|store, now_ms| ago(&cell(&store["status"]["last_heartbeat_ts"]), now_ms))),
        ("LABELS", At("/store/labels")),
    ],
};

pub const REGIONS: Layout = Layout::Columns {
    list: "/regions",
    columns: &[
        ("ID", At("/id")),
        ("START", At("/start_key")),
        ("END", At("/end_key")),
        ("LEADER", At("/leader/store_id")),
        ("STORES", At("/peers/*/store_id")),
        ("SIZE MiB", At("/approximate_size")),
        ("KEYS", At("/approximate_keys")),
        ("COVERS", Covers),
    ],
};

/// The load is that between the last two heartbeats.
pub const REGION_LOADS: Layout = Layout::Columns {
    list: "/regions",
    columns: &[
        ("ID", At("/id")),
        ("START", At("/start_key")),
        ("END", At("/end_key")),
        ("LEADER", At("/leader/store_id")),
        ("STORES", At("/peers/*/store_id")),
        ("SIZE MiB", At("/approximate_size")),
        ("KEYS", At("/approximate_keys")),
        ("WRITTEN BYTES", At("/written_bytes")),
        ("READ BYTES", At("/read_bytes")),
        ("COVERS", Covers),
    ],
};

pub const HOT_REGIONS: Layout = Layout::Columns {
    list: "/as_leader/*/statistics",
    columns: &[
        ("REGION", At("/region_id")),
        ("LEADER", At("/store_id")),
        ("BYTES/s", At("/flow_bytes")),
        ("KEYS/s", At("/flow_keys")),
        ("QUERIES/s", At("/flow_query")),
        ("HOT DEGREE", At("/hot_degree")),
    ],
};

/// `role` and `state` are not in tikv/pd's response. The command adds them.
pub const MEMBERS: Layout = Layout::Columns {
    list: "/members",
    columns: &[
        ("NAME", At("/name")),
        ("ROLE", At("/role")),
        ("STATE", At("/state")),
        ("ID", At("/member_id")),
        ("FREE DISK", At("/free")),
        ("CLIENT URLS", At("/client_urls")),
        ("PEER URLS", At("/peer_urls")),
        ("PRIORITY", At("/leader_priority")),
        ("VERSION", At("/binary_version")),
    ],
};

pub const HEALTH: Layout = Layout::Columns {
    list: "",
    columns: &[
        ("NAME", At("/name")),
        ("ID", At("/member_id")),
        ("CLIENT URLS", At("/client_urls")),
        ("HEALTH", With(|member, _| if member["health"] == true { "healthy" } else { "unhealthy" }.into())),
        ("REASON", At("/reason")),
    ],
};

pub const STORE_LIMITS: Layout = Layout::Custom(|limits, _| store_limits(limits));
pub const STORE_LOADS: Layout = Layout::Custom(|loads, _| store_loads(loads));
pub const RANGE_HOLES: Layout = Layout::Custom(|holes, _| range_holes(holes));
pub const LABEL_RULES: Layout = Layout::Custom(|rules, _| label_rules(rules));
pub const RECOVERY: Layout = Layout::Custom(|stages, _| recovery(stages));
/// The rules of several groups. Each rule names its group.
pub const RULE_BUNDLES: Layout =
    Layout::Custom(|bundles, _| any::rows(items(bundles).flat_map(|bundle| items(&bundle["rules"]))));
/// An object whose fields are rows, or lists of rows.
pub const ROWS_BY_NAME: Layout =
    Layout::Custom(|object, _| any::rows(fields(object).flat_map(|(_, rows)| one_or_many(rows))));

fn one_or_many(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        _ => value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice),
    }
}

/// The keys of an object in the order of numbers, not of texts.
fn store_ids<'a>(objects: impl IntoIterator<Item = &'a Value>) -> BTreeSet<u64> {
    objects.into_iter().flat_map(fields).filter_map(|(id, _)| id.parse().ok()).collect()
}

fn store_limits(limits: &Value) -> String {
    /// tikv/pd's value for no limit.
    const UNLIMITED: f64 = 1e8;
    let rate = |rate: &Value| match rate.as_f64() {
        Some(rate) if rate >= UNLIMITED => "unlimited".to_owned(),
        _ => cell(rate),
    };
    let row = |id: u64| {
        let limit = &limits[id.to_string()];
        [id.to_string(), rate(&limit["add-peer"]), rate(&limit["remove-peer"])]
    };
    with_header(["STORE", "ADD-PEER/min", "REMOVE-PEER/min"], store_ids([limits]).into_iter().map(row))
}

/// The response has one object for each measure, with the stores as its keys.
fn store_loads(loads: &Value) -> String {
    let header = fields(loads).map(|(measure, _)| measure.to_uppercase().replace('-', " "));
    let row = |id: u64| {
        let rates = fields(loads).map(|(_, stores)| stores[id.to_string()].as_f64());
        let rates =
            rates.map(|rate| rate.map(|rate| units::grouped(rate.round() as u64)).unwrap_or_default());
        std::iter::once(id.to_string()).chain(rates).collect()
    };
    let ids = store_ids(fields(loads).map(|(_, stores)| stores));
    lines(std::iter::once("STORE".to_owned()).chain(header).collect(), ids.into_iter().map(row).collect())
}

fn covers(range: &Value) -> String {
    TableNames::default().covered_by(range).unwrap_or_default()
}

fn range_holes(holes: &Value) -> String {
    let row = |hole: &Value| {
        [cell(&hole[0]), cell(&hole[1]), covers(&json!({"start_key": hole[0], "end_key": hole[1]}))]
    };
    with_header(["START", "END", "COVERS"], items(holes).map(row))
}

/// One row for each key range of a rule.
fn label_rules(rules: &Value) -> String {
    let label = |label: &Value| {
        let ttl = label["ttl"].as_str().filter(|ttl| !ttl.is_empty());
        let ttl = ttl.map(|ttl| format!(" (TTL {ttl})")).unwrap_or_default();
        format!("{}={}{ttl}", cell(&label["key"]), cell(&label["value"]))
    };
    let rows = one_or_many(rules).iter().flat_map(|rule| {
        let labels = items(&rule["labels"]).map(label).collect::<Vec<_>>().join(",");
        items(&rule["data"]).map(move |range| {
            let [start, end] = ["start_key", "end_key"].map(|key| cell(&range[key]));
            [cell(&rule["id"]), cell(&rule["index"]), labels.clone(), start, end, covers(range)]
        })
    });
    with_header(["RULE", "INDEX", "LABELS", "START", "END", "COVERS"], rows)
}

/// Each stage of an unsafe recovery, with its details and actions beneath it.
fn recovery(stages: &Value) -> String {
    let mut lines = Vec::new();
    for stage in items(stages) {
        lines.push(format!("{}  {}", cell(&stage["time"]), cell(&stage["info"])).trim_start().to_owned());
        lines.extend(items(&stage["details"]).map(|detail| format!("  {}", cell(detail))));
        for (store, actions) in fields(&stage["actions"]) {
            lines.extend(items(actions).map(|action| format!("  {store}: {}", cell(action))));
        }
    }
    lines.iter().map(|line| units::plain(line) + "\n").collect()
}
