//! Converts the configuration of a tikv/pd and the settings of its schedulers, as an upgrade of tikv/pd
//! would.

use std::collections::BTreeSet;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use pd_kv::keys::Keys;
use pd_records::config::schedulers::ScatterRange;
use pd_records::config::{SchedulerEntry, default_schedulers, label, mark_as_inherited, upgrade_schedule};
use scheduler::SchedulerName;
use serde_json::{Map, Value};

use super::Records;

pub(super) fn adapt(keys: &Keys, records: &mut Records) {
    let config =
        records.get(&keys.config()).map(|record| serde_json::from_slice::<Map<String, Value>>(record));
    // A damaged configuration is reported where it is read.
    let Some(Ok(config)) = config else { return };
    let mut config = Value::Object(config);
    if let Some(Value::Object(schedule)) = config.get_mut("schedule") {
        upgrade_schedule(schedule);
    }
    if let Some(listed) = config.pointer_mut("/schedule/schedulers-v2")
        && let Ok(entries) = serde_json::from_value(listed.clone())
    {
        *listed = serde_json::to_value(schedulers(keys, records, entries)).unwrap_or_default();
    }
    drop_invalid_labels(&mut config);
    records.insert(keys.config(), config.to_string().into());
}

/// Records that the cluster came from tikv/pd, even if that has not stored a configuration yet.
pub(super) fn mark_origin(keys: &Keys, records: &mut Records) {
    let record = records.entry(keys.config()).or_insert_with(|| "{}".into());
    if let Ok(mut config) = serde_json::from_slice(record) {
        mark_as_inherited(&mut config);
        *record = Value::Object(config).to_string().into();
    }
}

/// tikv/pd keeps an entry of the list as it was when the scheduler was added, and the present settings in a
/// record of their own.
fn schedulers(keys: &Keys, records: &mut Records, mut entries: Vec<SchedulerEntry>) -> Vec<SchedulerEntry> {
    for default in default_schedulers() {
        if entries.iter().all(|entry| entry.kind != default.kind) {
            entries.push(default);
        }
    }
    for entry in &mut entries {
        // The jobs of `balance-range` are not continued.
        let has_record =
            |it: &SchedulerName| !matches!(it, SchedulerName::ScatterRange | SchedulerName::BalanceRange);
        let scheduler = SchedulerName::of_kind(&entry.kind).filter(has_record);
        let record = scheduler.and_then(|scheduler| records.get(&keys.scheduler_config(scheduler.name())));
        if let Some(mut settings) =
            record.and_then(|record| serde_json::from_slice::<Map<String, Value>>(record).ok())
        {
            settings.get_mut("store-id-ranges").into_iter().for_each(ranges_to_hex);
            (entry.args, entry.args_payload) = (None, Value::Object(settings).to_string());
        }
    }
    let kind = SchedulerName::ScatterRange.kind();
    let (prefix, mut names) = (keys.scheduler_config(kind), BTreeSet::new());
    let runs = entries.iter().any(|entry| entry.kind == kind && !entry.disable);
    for (_, record) in records.extract_if(.., |key, _| key.starts_with(&prefix)) {
        if let Ok(ScatterRange { range_name, start_key, end_key }) = serde_json::from_slice(&record)
            && runs
            && names.insert(range_name.clone())
        {
            ScatterRange::remove_from(&mut entries, &range_name);
            // The keys in the record are text.
            let [start_key, end_key] = [start_key, end_key].map(hex::encode_upper);
            ScatterRange { range_name, start_key, end_key }.add_to(&mut entries);
        }
    }
    entries
}

/// Up to v8.5.3, the key ranges of stores are in base64.
fn ranges_to_hex(by_store: &mut Value) {
    let ranges =
        by_store.as_object_mut().into_iter().flat_map(Map::values_mut).filter_map(Value::as_array_mut);
    let keys = ranges.flatten().filter_map(Value::as_object_mut).flat_map(Map::values_mut);
    let keys: Vec<&mut String> =
        keys.filter_map(|key| if let Value::String(key) = key { Some(key) } else { None }).collect();
    if keys.iter().any(|key| hex::decode(key.as_str()).is_err()) {
        for key in keys {
            *key = BASE64_STANDARD.decode(key.as_str()).map_or(key.clone(), hex::encode_upper);
        }
    }
}

/// tikv/pd does not check what it loads. Here, one invalid label would give its whole setting the default
/// value.
fn drop_invalid_labels(config: &mut Value) {
    if let Some(Value::String(labels)) = config.pointer_mut("/replication/location-labels") {
        let mut seen = BTreeSet::new();
        *labels = labels.split(',').filter(|label| seen.insert(*label)).collect::<Vec<_>>().join(",");
    }
    let properties = config.get_mut("label-property").and_then(Value::as_object_mut);
    for labels in properties.into_iter().flat_map(Map::values_mut).filter_map(Value::as_array_mut) {
        let text = |label: &Value, field: &str| label[field].as_str().unwrap_or_default().to_owned();
        labels.retain(|it| {
            label::check_key(&text(it, "key")).and(label::check_value(&text(it, "value"))).is_ok()
        });
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The adapted configuration. `schedulers` are the names and values of their records.
    fn adapted(config: &Value, schedulers: &[(&str, Value)]) -> Value {
        let keys = Keys::new(7);
        let records = schedulers.iter().map(|(name, record)| (keys.scheduler_config(name), record));
        let mut records: Records =
            records.chain([(keys.config(), config)]).map(|(key, it)| (key, it.to_string().into())).collect();
        adapt(&keys, &mut records);
        serde_json::from_slice(&records[&keys.config()]).unwrap()
    }

    #[test]
    fn a_cluster_without_a_configuration_is_marked_too() {
        let (keys, mut records) = (Keys::new(7), Records::new());
        mark_origin(&keys, &mut records);
        assert_eq!(records[&keys.config()], r#"{"dashboard":{}}"#);
    }

    #[test]
    fn other_settings_stay_as_they_are() {
        let config = json!({"schedule": {"leader-schedule-limit": 8}, "log": {"level": "warn"}});
        assert_eq!(adapted(&config, &[]), config);
    }

    #[test]
    fn the_record_of_a_scheduler_counts_even_with_keys_in_base64() {
        let config = json!({"schedule": {"schedulers-v2": [{"type": "evict-leader", "args": ["2"]}]}});
        // Store 2 was removed from the scheduler, and store 3 was added.
        let settings = |start, end| json!({"store-id-ranges": {"3": [{"start-key": start, "end-key": end}]}});
        for (start, end) in [("YQ==", "Yg=="), ("61", "62")] {
            let adapted = adapted(&config, &[("evict-leader-scheduler", settings(start, end))]);
            let entry = &adapted["schedule"]["schedulers-v2"][0];
            assert_eq!(
                (&entry["args"], &entry["args-payload"]),
                (&Value::Null, &settings("61", "62").to_string().into())
            );
        }
    }

    #[test]
    fn missing_default_schedulers_are_added_once_and_disabled_ones_stay_off() {
        let once = adapted(
            &json!({"schedule": {"schedulers-v2": [{"type": "balance-leader", "disable": true}]}}),
            &[],
        );
        let listed = once["schedule"]["schedulers-v2"].as_array().unwrap();
        assert_eq!(
            (listed.len(), &listed[0]["disable"], &listed[3]["type"]),
            (5, &json!(true), &json!("evict-slow-store"))
        );
        assert_eq!(adapted(&once, &[]), once);
    }

    #[test]
    fn deprecated_settings_and_invalid_labels_are_converted() {
        let zone = |value| json!({"key": "zone", "value": value});
        let config = json!({
            "schedule": {"disable-make-up-replica": "true", "disable-location-replacement": "false", "store-balance-rate": 50.0},
            "replication": {"location-labels": "zone,host,zone"},
            "label-property": {"reject-leader": [zone("z3"), zone("z 4")]},
        });
        let expected = json!({
            "schedule": {"enable-make-up-replica": "false", "default-store-limit": {"add-peer": 50.0, "remove-peer": 50.0}},
            "replication": {"location-labels": "zone,host"},
            "label-property": {"reject-leader": [zone("z3")]},
        });
        assert_eq!(adapted(&config, &[]), expected);
    }
}
