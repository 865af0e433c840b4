//! Adapts records of tikv/pd, so that this server keeps the cluster as it is.

use std::collections::BTreeMap;

use bytes::Bytes;
use scheduler::SchedulerName;
use serde_json::{Map, Value, json};

use crate::keys::{self, Keys};

/// The scheduler that moves leaders off a store that is stopping. Older versions of tikv/pd do not list it.
const EVICT_STOPPING: &str = "evict-stopping-store";
/// The service under whose name tikv/pd stores the safe point that the garbage collector has requested.
const GC_WORKER: &str = "gc_worker";

/// Adds the scheduler that older versions do not know, copies the settings of schedulers to where this server keeps them,
/// moves placement rules to their right keys, and raises the transaction safe points to those that tikv/pd has granted.
pub(super) fn adapt(keys: &Keys, records: &mut BTreeMap<Bytes, Bytes>) {
    move_rules(keys, records);
    raise_txn_safe_points(keys, records);
    let config = records.get(&keys.config()).map(|record| serde_json::from_slice(record));
    // A damaged configuration is reported where it is read.
    let Ok(mut config) = config.unwrap_or_else(|| Ok(Map::<String, Value>::new())) else { return };
    let schedule = config.entry("schedule").or_insert_with(|| json!({}));
    let Some(schedule) = schedule.as_object_mut() else { return };
    if let Some(listed) = schedule.get_mut("schedulers-v2").and_then(Value::as_array_mut) {
        if !listed.iter().any(|scheduler| scheduler["type"] == EVICT_STOPPING) {
            listed.push(json!({"type": EVICT_STOPPING, "args": null, "disable": false, "args-payload": ""}));
        }
        listed.iter_mut().for_each(|entry| copy_settings(keys, records, entry));
    }
    records.insert(keys.config(), Value::Object(config).to_string().into());
}

/// Copies the settings of a scheduler from their own record into its entry in the list. tikv/pd keeps the entry as it was when
/// the scheduler was added.
fn copy_settings(keys: &Keys, records: &BTreeMap<Bytes, Bytes>, entry: &mut Value) {
    let Some(scheduler) = entry["type"].as_str().and_then(SchedulerName::of_kind) else { return };
    // The entries of `scatter-range` already have all settings, and the jobs of `balance-range` are not continued.
    if matches!(scheduler, SchedulerName::ScatterRange | SchedulerName::BalanceRange) {
        return;
    }
    let record = records.get(&keys.scheduler_config(scheduler.name()));
    let settings = record.and_then(|record| serde_json::from_slice::<Map<String, Value>>(record).ok());
    if let Some(settings) = settings {
        entry["args"] = Value::Null;
        entry["args-payload"] = Value::Object(settings).to_string().into();
    }
}

/// The opposite of [`copy_settings`]: tikv/pd drops each scheduler whose `args` it cannot parse, even if it has its settings.
/// Returns the configuration with these, and the kinds of schedulers for which there are none.
pub fn with_scheduler_args(config: &[u8]) -> serde_json::Result<(Bytes, Vec<&'static str>)> {
    let (mut config, mut lost) = (serde_json::from_slice::<Value>(config)?, Vec::new());
    let entries = config.pointer_mut("/schedule/schedulers-v2").and_then(Value::as_array_mut);
    for entry in
        entries.into_iter().flatten().filter(|entry| entry["args"].is_null() && entry["disable"] != true)
    {
        let Some(scheduler) = entry["type"].as_str().and_then(SchedulerName::of_kind) else { continue };
        let settings: Value =
            serde_json::from_str(entry["args-payload"].as_str().unwrap_or_default()).unwrap_or_default();
        let args = if [SchedulerName::EvictLeader, SchedulerName::GrantLeader].contains(&scheduler) {
            settings["store-id-ranges"]
                .as_object()
                .and_then(|stores| stores.keys().next())
                .map(|store| json!([store]))
        } else if scheduler == SchedulerName::GrantHotRegion {
            let stores = settings["store-id"]
                .as_array()
                .map(|ids| ids.iter().map(Value::to_string).collect::<Vec<_>>());
            stores.map(|stores| json!([settings["store-leader-id"].to_string(), stores.join(",")]))
        } else if scheduler == SchedulerName::ScatterRange {
            let text = |field: &str| String::from_utf8(hex::decode(settings[field].as_str()?).ok()?).ok();
            text("start-key")
                .zip(text("end-key"))
                .map(|(start, end)| json!([start, end, settings["range-name"]]))
        } else if scheduler == SchedulerName::BalanceRange {
            None
        } else {
            continue;
        };
        match args {
            Some(args) => entry["args"] = args,
            None => lost.push(scheduler.kind()),
        }
    }
    Ok((config.to_string().into(), lost))
}

/// Moves each placement rule under a wrong key to the right one, as tikv/pd does when it starts. A rule that is already
/// there stays.
fn move_rules(keys: &Keys, records: &mut BTreeMap<Bytes, Bytes>) {
    let prefix = keys.placement_rules();
    let found: Vec<Bytes> = records.keys().filter(|key| key.starts_with(&prefix)).cloned().collect();
    for key in found {
        let Some(value) = records.get(&key).cloned() else { continue };
        // A broken rule is reported where it is read.
        let Ok(rule) = serde_json::from_slice::<Value>(&value) else { continue };
        let (Some(group_id), Some(id)) = (rule["group_id"].as_str(), rule["id"].as_str()) else { continue };
        let right = keys.placement_rule(group_id, id);
        if right != key {
            records.remove(&key);
            records.entry(right).or_insert(value);
        }
    }
}

/// Up to v8.5, tikv/pd grants the garbage collector the smallest service safe point, and TiDB writes it as the transaction
/// safe point only later. If the takeover came in between, this server would accept barriers below the granted safe point.
fn raise_txn_safe_points(keys: &Keys, records: &mut BTreeMap<Bytes, Bytes>) {
    let workers = records.iter().filter(|(key, _)| key.ends_with(GC_WORKER.as_bytes()));
    let granted = workers.filter_map(|(key, record)| {
        let keyspace = u32::try_from(number(record, "keyspace_id").unwrap_or(0)).ok()?;
        let (services, txn_key) = if *key == keys.service_safe_point(GC_WORKER) {
            (keys.service_safe_points(), Bytes::from_static(keys::TXN_SAFE_POINT))
        } else if *key == keys.keyspace_service_safe_point(keyspace, GC_WORKER) {
            (keys.keyspace_service_safe_points(keyspace), keys::keyspace_txn_safe_point(keyspace))
        } else {
            return None;
        };
        // The collector's own record can be above a barrier, so all services count.
        let safe_points = numbers(records, services, "safe_point");
        Some((txn_key, safe_points.chain(numbers(records, keys.global_gc_barriers(), "barrier_ts")).min()?))
    });
    for (txn_key, granted) in granted.collect::<Vec<_>>() {
        let saved = records.get(&txn_key).map_or(Ok(0), |record| keys::decode_decimal(record));
        // A broken record is reported where it is read.
        if saved.is_ok_and(|saved| saved < granted) {
            records.insert(txn_key, keys::encode_decimal(granted));
        }
    }
}

/// One field of each JSON record below `prefix`. A broken record counts as 0, so that it raises nothing.
fn numbers(records: &BTreeMap<Bytes, Bytes>, prefix: Bytes, field: &str) -> impl Iterator<Item = u64> {
    let below = records.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(&prefix));
    below.map(move |(_, record)| number(record, field).unwrap_or(0))
}

fn number(record: &[u8], field: &str) -> Option<u64> {
    serde_json::from_slice::<Value>(record).ok()?.get(field)?.as_u64()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn adapted(records: &[(Bytes, &str)]) -> Value {
        let keys = Keys::new(7);
        let mut records = records
            .iter()
            .map(|(key, value)| (key.clone(), Bytes::copy_from_slice(value.as_bytes())))
            .collect();
        adapt(&keys, &mut records);
        serde_json::from_slice(&records[&keys.config()]).unwrap()
    }

    #[test]
    fn other_settings_stay_as_they_are() {
        let keys = Keys::new(7);
        let config = r#"{"schedule":{"leader-schedule-limit":8},"log":{"level":"warn"}}"#;
        let adapted = adapted(&[(keys.config(), config), (keys.placement_rule("tiflash", "1"), "{}")]);
        assert_eq!(adapted, serde_json::from_str::<Value>(config).unwrap());
    }

    #[test]
    fn settings_of_a_scheduler_go_along() {
        let keys = Keys::new(7);
        let config = r#"{"schedule":{"schedulers-v2":[{"type":"evict-leader","args":["2"]}]}}"#;
        // Store 2 was removed from the scheduler, and store 3 was added.
        let settings = r#"{"store-id-ranges":{"3":[{"start-key":"","end-key":""}]},"batch":3}"#;
        let record = keys.scheduler_config("evict-leader-scheduler");
        let adapted = adapted(&[(keys.config(), config), (record, settings)]);
        let entry = &adapted["schedule"]["schedulers-v2"][0];
        assert_eq!((&entry["args"], &entry["args-payload"]), (&Value::Null, &Value::from(settings)));
    }

    #[test]
    fn schedulers_get_the_args_that_tikv_pd_needs() {
        let entry =
            |kind, settings: Value| json!({"type": kind, "args": null, "args-payload": settings.to_string()});
        let range = |start| json!({"range-name": "r", "start-key": start, "end-key": "7A"});
        let entries = [
            entry("evict-leader", json!({"store-id-ranges": {"3": []}})),
            entry("grant-hot-region", json!({"store-id": [1, 2], "store-leader-id": 2})),
            entry("scatter-range", range("61")),
            entry("scatter-range", range("FF")),
            entry("balance-leader", json!({"batch": 4})),
        ];
        let config = json!({"schedule": {"schedulers-v2": entries}}).to_string();
        let (config, lost) = with_scheduler_args(config.as_bytes()).unwrap();
        let config: Value = serde_json::from_slice(&config).unwrap();
        let args: Value = config["schedule"]["schedulers-v2"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["args"].clone())
            .collect();
        assert_eq!(
            (args, lost),
            (json!([["3"], ["2", "1,2"], ["a", "z", "r"], null, null]), vec!["scatter-range"])
        );
    }

    #[test]
    fn a_placement_rule_under_a_wrong_key_is_moved() {
        let keys = Keys::new(7);
        let rule = Bytes::from_static(br#"{"group_id":"t","id":"a","role":"voter","count":1}"#);
        let (wrong, right) = (keys.placement_rule("t", "b"), keys.placement_rule("t", "a"));
        let mut records = BTreeMap::from([(wrong, rule.clone())]);
        move_rules(&keys, &mut records);
        assert_eq!(records, BTreeMap::from([(right, rule)]));
    }

    #[test]
    fn the_scheduler_that_older_versions_lack_is_added_once() {
        let keys = Keys::new(7);
        let config = r#"{"schedule":{"schedulers-v2":[{"type":"balance-leader","args":null}]}}"#;
        let once = adapted(&[(keys.config(), config)]);
        assert_eq!(once["schedule"]["schedulers-v2"][1]["type"], EVICT_STOPPING);
        assert_eq!(adapted(&[(keys.config(), &once.to_string())]), once);
    }
}
