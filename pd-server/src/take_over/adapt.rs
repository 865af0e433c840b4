//! Adapts records of tikv/pd, so that this server keeps the cluster as it is.

use std::collections::BTreeMap;

use bytes::Bytes;
use scheduler::SchedulerName;
use serde_json::{Map, Value, json};

use crate::keys::Keys;

/// The scheduler that moves leaders off a store that is stopping. Older versions of tikv/pd do not list it.
const EVICT_STOPPING: &str = "evict-stopping-store";

/// Adds the scheduler that older versions do not know, copies the settings of schedulers to where this server keeps them, and
/// moves placement rules to their right keys.
pub(super) fn adapt(keys: &Keys, records: &mut BTreeMap<Bytes, Bytes>) {
    move_rules(keys, records);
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
