//! Generators of valid and invalid parts of paths, queries and bodies.

use proptest::prelude::*;
use serde_json::{Value, json};

/// Text for an ID, a name or a key. It is never an ID of the recorded cluster.
pub fn piece() -> impl Strategy<Value = String> {
    prop_oneof![
        (900_000_u64..1_000_000).prop_map(|id| id.to_string()),
        any::<i128>().prop_map(|n| n.to_string()),
        Just("0".to_owned()),
        Just("-1".to_owned()),
        Just("18446744073709551616".to_owned()),
        Just("1e3".to_owned()),
        prop::collection::vec(any::<u8>(), 1..8)
            .prop_map(|bytes| bytes.iter().map(|byte| format!("%{byte:02X}")).collect()),
        "[a-z%._~+-]{1,12}",
        Just("%FF%FE".to_owned()),
        Just("x".repeat(4_000)),
    ]
}

/// Names of fields that some route reads. `halt-scheduling` is missing, because the recorded cluster must not
/// change.
const FIELDS: [&str; 31] = [
    "name",
    "region_id",
    "store_id",
    "to_store_id",
    "from_store_id",
    "to_store_ids",
    "peer_roles",
    "policy",
    "keys",
    "type",
    "rate",
    "labels",
    "leader",
    "region",
    "delay",
    "batch",
    "ranges",
    "max-replicas",
    "location-labels",
    "isolation-level",
    "leader-schedule-limit",
    "schedule.region-schedule-limit",
    "schedule",
    "action",
    "label-key",
    "label-value",
    "cluster-version",
    "replication-mode",
    "leader-priority",
    "schedule.store-limit",
    "zone",
];

fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        (900_000_u64..1_000_000).prop_map(Value::from),
        Just(json!("")),
        Just(json!("\0\u{7f}\u{202e}<b>")),
        Just(json!("y".repeat(10_000))),
        "[a-z0-9 .-]{0,10}".prop_map(Value::from),
        prop::sample::select(vec![
            "transfer-leader",
            "add-peer",
            "split-region",
            "transfer-region",
            "remove-peer"
        ])
        .prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 24, 6, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..6).prop_map(Value::from),
            prop::collection::vec((prop::sample::select(&FIELDS[..]), inner), 0..6).prop_map(|fields| {
                Value::Object(fields.into_iter().map(|(k, v)| (k.to_owned(), v)).collect())
            }),
        ]
    })
}

/// Bodies: objects with known fields and unexpected values, other JSON, and invalid JSON.
pub fn body() -> impl Strategy<Value = Vec<u8>> {
    let object = prop::collection::vec((prop::sample::select(&FIELDS[..]), value()), 0..8)
        .prop_map(|fields| Value::Object(fields.into_iter().map(|(k, v)| (k.to_owned(), v)).collect()));
    prop_oneof![
        8 => object.prop_map(|value| value.to_string().into_bytes()),
        2 => value().prop_map(|value| value.to_string().into_bytes()),
        1 => (value(), any::<prop::sample::Index>()).prop_map(|(value, at)| {
            let text = value.to_string().into_bytes();
            text[..at.index(text.len())].to_vec()
        }),
        1 => prop::collection::vec(any::<u8>(), 0..64),
        1 => Just(b"{\"name\": \"\xff\xfe\"}".to_vec()),
        1 => Just(b"{\"a\": 1e999}".to_vec()),
        1 => Just(b"{\"name\": \"add-peer\", \"name\": \"remove-peer\"}".to_vec()),
    ]
}

/// Queries: known and unknown names with arbitrary values, and invalid escapes.
pub fn query() -> impl Strategy<Value = String> {
    let name = prop::sample::select(vec![
        "nope",
        "limit",
        "state",
        "kind",
        "type",
        "key",
        "end_key",
        "format",
        "start_key",
        "bound",
        "status",
        "ttlSecond",
        "from",
        "startKey",
        "endKey",
        "force",
        "include_tombstone",
        "name",
        "value",
        "timestamp",
        "use_hot",
    ]);
    prop_oneof![
        1 => Just(String::new()),
        3 => prop::collection::vec((name, piece()), 1..4).prop_map(|pairs| {
            let pairs: Vec<String> = pairs.into_iter().map(|(name, value)| format!("{name}={value}")).collect();
            format!("?{}", pairs.join("&"))
        }),
        1 => Just("?limit=%zz&&=&state".to_owned()),
    ]
}
