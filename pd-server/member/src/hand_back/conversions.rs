//! Rewrites the records that tikv/pd would reject, misread or crash on. Each keeps its meaning for this
//! group, so the conversion does no harm if the hand-back then fails.

use bytes::Bytes;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{KeyRange, Kv, KvError, Op};
use pd_records::config::schedulers::LeaderStores;
use pd_records::config::schedulers::records::record_writes;
use pd_records::config::{ClusterConfig, SchedulerEntry, format_duration, parse_duration};
use pd_records::gc::{self, GcScope};
use pd_records::keyspaces::{KeyMode, Keyspace};
use pd_records::placement_rules::RuleRecord;
use pd_records::region_labels::LabelRuleRecord;
use pd_records::resource_control::{DEFAULT_GROUP, default_group, limits};
use prost::Message;
use proto::metapb::{NodeState, Store};
use proto::resource_manager::ResourceGroup;
use scheduler::SchedulerName;
use serde_json::{Value, json};

use super::checks;
use crate::migration::retirement::to_json;

/// A write, and the value that its key must still have.
pub(super) type Conversion = (Op, Option<Bytes>);

/// The conversions of all records except the configuration. Reads the disk.
pub(super) fn of_records(kv: &Kv, keys: &Keys, config: &ClusterConfig) -> Result<Vec<Conversion>, KvError> {
    let below = |prefix: Bytes| kv.range(&KeyRange::prefix(prefix), 0, None).map(|found| found.kvs);
    let mut conversions = Vec::new();
    let mut put = |key: Bytes, value: Bytes| {
        let before = kv.get(&key)?.map(|record| record.value);
        if before.as_ref() != Some(&value) {
            conversions.push((Op::put(key, value), before));
        }
        Ok::<_, KvError>(())
    };
    for keyspace in
        below(keys.keyspace_metas())?.iter().filter_map(|record| Keyspace::decode(&record.value).ok())
    {
        // This group derives the label rule of a keyspace, and the safe point of its garbage collector.
        let rule =
            LabelRuleRecord::of_keyspace(keyspace.id, KeyMode::of_key_type(&config.pd_server.key_type));
        if kv.get(&keys.region_label(&rule.id))?.is_none() {
            put(keys.region_label(&rule.id), to_json(&rule)?)?;
        }
        if keyspace.collects_own_garbage() {
            let record = gc::worker_record(kv, keys, GcScope::Keyspace(keyspace.id));
            let (key, value) = record.map_err(|error| KvError::Storage(error.to_string()))?;
            put(key, value)?;
        }
    }
    for record in below(keys.region_label(""))? {
        let Ok(rule) = serde_json::from_slice::<LabelRuleRecord>(&record.value) else { continue };
        let spelled = rule.clone().spelled_as_in_go();
        if spelled != rule {
            put(record.key, to_json(&spelled)?)?;
        }
    }
    // Without any rule, tikv/pd would turn one replica of each Region into a witness.
    if config.schedule.enable_witness.0
        && kv.range(&KeyRange::prefix(keys.placement_rules()), 1, None)?.count == 0
    {
        put(keys.default_placement_rule(), to_json(&RuleRecord::of_config(config))?)?;
    }
    // A group without limits would crash the leader.
    for record in below(keys::RESOURCE_GROUP_SETTINGS.into())? {
        let Ok(group) = ResourceGroup::decode(record.value) else { continue };
        if limits(&group).is_none() && group.name != DEFAULT_GROUP {
            put(
                record.key,
                ResourceGroup { r_u_settings: default_group(0).r_u_settings, ..group }.encode_to_vec().into(),
            )?;
        }
    }
    // A burst beyond Go's `int` would keep it from leading.
    if let Some(mut middleware) =
        kv.get(&keys.service_middleware())?.and_then(|it| serde_json::from_slice(&it.value).ok())
        && cap_bursts(&mut middleware)
    {
        put(keys.service_middleware(), to_json(&middleware)?)?;
    }
    // Records that a takeover has left would bring removed ranges back.
    let ranges = below(keys.scheduler_config(SchedulerName::ScatterRange.kind()))?;
    conversions.extend(ranges.into_iter().map(|record| (Op::delete(record.key), Some(record.value))));
    Ok(conversions)
}

fn cap_bursts(value: &mut Value) -> bool {
    let mut has_changed = false;
    for (name, field) in value.as_object_mut().into_iter().flatten() {
        if name == "QPSBurst" && !field.is_i64() {
            (*field, has_changed) = (i64::MAX.into(), true);
        }
        has_changed |= cap_bursts(field);
    }
    has_changed
}

/// The writes that convert the configuration, which is `stored`. They belong into the transaction that stops
/// the group.
pub(super) fn of_config(
    kv: &Kv,
    keys: &Keys,
    config: &ClusterConfig,
    stored: &[u8],
) -> Result<Vec<Op>, KvError> {
    let mut document: Value = serde_json::from_slice(stored).map_err(storage)?;
    let (stores, before) = (checks::stores(kv, keys)?, &config.schedule.schedulers_v2);
    let entries = without_unknown_stores(before.clone(), &stores);
    if let Some(schedule) = document.get_mut("schedule").filter(|schedule| schedule.is_object()) {
        if entries != *before {
            schedule["schedulers-v2"] = json!(entries);
        }
        convert_schedule(schedule, config, &stores);
    }
    // tikv/pd compares it in its letter case, and would reject every later change.
    let labels = &config.replication.location_labels.0;
    if let Some(Value::String(level)) = document.pointer_mut("/replication/isolation-level")
        && let Some(label) = labels.iter().find(|label| label.eq_ignore_ascii_case(level))
    {
        level.clone_from(label);
    }
    add_scheduler_args(&mut document);
    Ok(record_writes(keys, before, &entries)
        .into_iter()
        .chain([Op::put(keys.config(), to_json(&document)?)])
        .collect())
}

fn convert_schedule(schedule: &mut Value, config: &ClusterConfig, stores: &[Store]) {
    // tikv/pd has no default-store-limit.
    let present = stores.iter().filter(|store| store.node_state() != NodeState::Removed);
    let limits = present.map(|store| (store.id.to_string(), json!(config.store_limit(store.id))));
    if !schedule["store-limit"].is_object() {
        schedule["store-limit"] = json!({});
    }
    for (store, limit) in limits {
        if schedule["store-limit"][&store].is_null() {
            schedule["store-limit"][&store] = limit;
        }
    }
    // With 0, it would crash at its first tick.
    let interval = &mut schedule["hot-regions-write-interval"];
    let shortest = std::time::Duration::from_secs(1);
    let stored = interval.as_str().and_then(|text| parse_duration(text).ok());
    *interval =
        format_duration(stored.unwrap_or(config.schedule.hot_regions_write_interval.0).max(shortest)).into();
    // With 0, it would reject every later change.
    if let Some(schedule) = schedule.as_object_mut() {
        schedule.retain(|name, value| {
            name != "slow-store-evicting-affected-store-ratio-threshold" || value.as_f64() != Some(0.0)
        });
    }
}

/// tikv/pd drops a whole scheduler if it names a store that has no record.
fn without_unknown_stores(mut entries: Vec<SchedulerEntry>, stores: &[Store]) -> Vec<SchedulerEntry> {
    for scheduler in [SchedulerName::EvictLeader, SchedulerName::GrantLeader] {
        let mut named = LeaderStores::of(&entries, scheduler);
        if named.store_id_ranges.extract_if(.., |id, _| stores.iter().all(|store| store.id != *id)).count()
            > 0
        {
            named.put_into(&mut entries, scheduler);
        }
    }
    entries
}

/// tikv/pd drops each scheduler whose `args` it cannot parse, even if it has its settings.
/// Adds these to the configuration, and returns the kinds of schedulers for which there are none.
pub(super) fn add_scheduler_args(config: &mut Value) -> Vec<&'static str> {
    let mut lost = Vec::new();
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
    lost
}

fn storage(error: serde_json::Error) -> KvError {
    KvError::Storage(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let mut config = json!({"schedule": {"schedulers-v2": entries}});
        let lost = add_scheduler_args(&mut config);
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
}
