//! Compares which fields two responses have, but not the values of the fields.

use std::collections::BTreeSet;

use serde_json::Value;

/// Fields whose presence depends on the moment of the request, because JSON omits them while they are zero or
/// empty. The replays of gRPC and HTTP compare them on a cluster that stands still.
const DECIDED_BY_TIME: &[&str] = &[
    // How soon a store is Serving, and when it has sent its first heartbeat.
    "node_state",
    "state",
    "last_heartbeat",
    "last_heartbeat_ts",
    "uptime",
    // What a store is doing.
    "region_count",
    "learner_count",
    "pending_peer_count",
    "sending_snap_count",
    "receiving_snap_count",
    "is_busy",
    "cpu_usages",
    "slow_trend",
    // Peers that are being added or removed, or that lag.
    "role",
    "is_learner",
    "pending_peers",
    "down_peers",
    // Regions that are or were hot.
    "statistics",
    "history_hot_region",
    // The first timestamp of a millisecond.
    "logical",
];

/// Describes each difference between the shapes of two responses in one line.
#[must_use]
pub fn differences(recorded: &Value, ours: &Value) -> Vec<String> {
    let mut found = Vec::new();
    compare("answer", &[recorded], ours, &mut found);
    found
}

/// A field is missing if all `recorded` samples have it. A field is new if no sample has it.
fn compare(path: &str, recorded: &[&Value], ours: &Value, found: &mut Vec<String>) {
    match ours {
        Value::Object(fields) => {
            let samples: Vec<_> = recorded.iter().filter_map(|sample| sample.as_object()).collect();
            let names: BTreeSet<&String> =
                fields.keys().chain(samples.iter().flat_map(|s| s.keys())).collect();
            for name in names.into_iter().filter(|name| !DECIDED_BY_TIME.contains(&name.as_str())) {
                let there: Vec<&Value> = samples.iter().filter_map(|sample| sample.get(name)).collect();
                match fields.get(name) {
                    Some(_) if there.is_empty() => found.push(format!("{path}.{name} is new")),
                    Some(value) => compare(&format!("{path}.{name}"), &there, value, found),
                    None if there.len() == samples.len() => found.push(format!("{path}.{name} is missing")),
                    None => {}
                }
            }
        }
        Value::Array(items) => {
            let samples: Vec<&Value> = recorded.iter().filter_map(|s| s.as_array()).flatten().collect();
            if items.is_empty() != samples.is_empty() {
                found.push(format!("{path} has {} items, recorded {}", items.len(), samples.len()));
            }
            for (at, item) in items.iter().enumerate() {
                compare(&format!("{path}[{at}]"), &samples, item, found);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::differences;
    use serde_json::json;

    #[test]
    fn values_may_differ_and_fields_may_not() {
        let recorded = json!({"header": {"cluster_id": "1"}, "count": 1, "timestamp": {"physical": "1", "logical": "1"}});
        let same = json!({"header": {"cluster_id": "2"}, "count": 2, "timestamp": {"physical": "3"}});
        assert!(differences(&recorded, &same).is_empty());
        let error =
            json!({"header": {"cluster_id": "2", "error": {}}, "count": 2, "timestamp": {"physical": "3"}});
        assert_eq!(differences(&recorded, &error), vec!["answer.header.error is new"]);
        let short = json!({"header": {"cluster_id": "2"}, "timestamp": {}});
        assert_eq!(
            differences(&recorded, &short),
            vec!["answer.count is missing", "answer.timestamp.physical is missing"]
        );
    }

    #[test]
    fn a_replica_that_is_being_moved_is_no_difference() {
        let recorded = json!({"status": {"capacity": "1GiB"}, "peers": [{"id": 1}]});
        let moving = json!({
            "status": {"capacity": "2GiB", "sending_snap_count": 1, "receiving_snap_count": 1, "learner_count": 1},
            "peers": [{"id": 1}, {"id": 2, "role": 1, "is_learner": true}],
            "pending_peers": [{"id": 2}],
        });
        assert_eq!(differences(&recorded, &moving), Vec::<String>::new());
        assert_eq!(differences(&moving, &recorded), Vec::<String>::new());
    }

    #[test]
    fn items_of_a_list_have_what_all_recorded_ones_have() {
        let recorded = json!({"stores": [{"id": "1", "version": "5"}, {"id": "2"}]});
        assert!(differences(&recorded, &json!({"stores": [{"id": "7"}]})).is_empty());
        assert_eq!(differences(&recorded, &json!({"stores": [{}]})), vec!["answer.stores[0].id is missing"]);
        assert_eq!(differences(&recorded, &json!({})), vec!["answer.stores is missing"]);
        assert_eq!(
            differences(&recorded, &json!({"stores": [{"id": "7", "x": 1}]})),
            vec!["answer.stores[0].x is new"]
        );
    }
}
