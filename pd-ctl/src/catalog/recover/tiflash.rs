//! Rebuilds the placement rules of TiFlash. Without them its replicas would be surplus, and only recent
//! versions of TiDB write missing rules again.

use std::collections::BTreeMap;

use api::ClusterKeys;
use input::key_text::Table;
use serde_json::{Value, json};

/// TiDB gives this index to the group and to its rules.
const INDEX: u32 = 120;

/// The records of the rules for tables with so many replicas, under the names by which TiDB changes them.
pub fn rules(keys: &ClusterKeys, tables: &BTreeMap<Table, usize>, voters: u64) -> Vec<(String, Vec<u8>)> {
    if tables.is_empty() {
        return Vec::new();
    }
    let rule = |group: &str, id: &str, mut fields: Value| {
        (fields["group_id"], fields["id"]) = (group.into(), id.into());
        (format!("rules/{}-{}", hex::encode(group), hex::encode(id)), fields)
    };
    let of_table = |(table, count): (&Table, &usize)| {
        let keyspace = table.keyspace.map(|id| format!("keyspace-{id}-")).unwrap_or_default();
        let fields = json!({
            "index": INDEX, "role": "learner", "count": count,
            "start_key": hex::encode(table.rows_key()), "end_key": hex::encode(table.end_key()),
            "label_constraints": [{ "key": "engine", "op": "in", "values": ["tiflash"] }],
        });
        rule("tiflash", &format!("{keyspace}table-{}-r", table.id), fields)
    };
    let common = [
        rule("pd", "default", json!({ "role": "voter", "count": voters, "start_key": "", "end_key": "" })),
        ("rule_group/tiflash".to_owned(), json!({ "id": "tiflash", "index": INDEX })),
    ];
    let all = common.into_iter().chain(tables.iter().map(of_table));
    all.map(|(path, value)| (keys.under(&path), value.to_string().into_bytes())).collect()
}
