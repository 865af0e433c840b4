//! Converts the records of a tikv/pd as an upgrade of tikv/pd would, or so that they mean here what they
//! meant there.

use bytes::Bytes;
use pd_kv::keys::{self, Keys};
use pd_records::keyspaces::Keyspace;
use pd_records::region_labels::LabelRuleRecord;
use serde_json::{Value, json};

use super::{Records, adapt_config};

/// The service under whose name tikv/pd stores the safe point that the garbage collector has requested.
const GC_WORKER: &str = "gc_worker";

/// A damaged record stays as it is, and is reported where it is read.
pub(super) fn adapt(keys: &Keys, records: &mut Records) {
    move_to_own_keys(records, &keys.placement_rules(), |it| {
        Some(keys.placement_rule(it["group_id"].as_str()?, it["id"].as_str()?))
    });
    move_to_own_keys(records, &keys.rule_groups(), |it| Some(keys.rule_group(it["id"].as_str()?)));
    move_to_own_keys(records, &keys.region_label(""), |it| Some(keys.region_label(it["id"].as_str()?)));
    move_to_own_keys(records, &keys.service_safe_points(), |it| {
        Some(keys.service_safe_point(it["service_id"].as_str()?))
    });
    // Such a safe point has expired there, and would never expire here.
    let has_no_end = |record: &Bytes| {
        let record = serde_json::from_slice::<Value>(record).unwrap_or_default();
        record["expired_at"].as_i64().is_some_and(|at| at <= 0) && record["service_id"] != GC_WORKER
    };
    records.retain(|key, record| !(key.starts_with(&keys.service_safe_points()) && has_no_end(record)));
    join_timestamp_bounds(keys, records);
    keep_safe_points_of_keyspaces(keys, records);
    raise_txn_safe_points(keys, records);
    adapt_config::adapt(keys, records);
}

/// Moves each JSON record below `prefix` to the key that its content gives, unless that exists. tikv/pd
/// trusts the content, and removes repeated slashes from keys.
fn move_to_own_keys(records: &mut Records, prefix: &Bytes, key_of: impl Fn(&Value) -> Option<Bytes>) {
    let moves = below(records, prefix.clone()).filter_map(|(key, record)| {
        let right = key_of(&serde_json::from_slice(record).ok()?).filter(|right| right != key)?;
        Some((key.clone(), right))
    });
    for (key, right) in moves.collect::<Vec<_>>() {
        if let Some(record) = records.remove(&key) {
            records.entry(right).or_insert(record);
        }
    }
}

/// With Local TSO, each data centre has a bound of its own, and in microservice mode each keyspace group.
/// Timestamps must continue above all of them.
fn join_timestamp_bounds(keys: &Keys, records: &mut Records) {
    let root = keys.root();
    let bounds = below(records, root.clone()).filter_map(|(key, record)| {
        let path: Vec<&[u8]> = key[root.len()..].split(|byte| *byte == b'/').collect();
        let is_bound = matches!(path[..], [b"timestamp"] | [b"lta", _, b"timestamp"])
            || matches!(path[..], [centre, b"timestamp"] if ![&b"region_label"[..], b"rule_group"].contains(&centre));
        keys::decode_be(record).ok().filter(|_| is_bound)
    });
    let tso_service = [b"/ms".as_slice(), &root[b"/pd".len()..], b"tso/"].concat();
    let of_groups = below(records, tso_service.into())
        .filter_map(|(key, record)| keys::decode_be(record).ok().filter(|_| key.ends_with(b"/timestamp")));
    if let Some(bound) = bounds.chain(of_groups).max() {
        records.insert(keys.timestamp(), keys::encode_be(bound));
    }
}

/// tikv/pd gives any keyspace its own GC safe point if it has one, and the cluster's otherwise.
fn keep_safe_points_of_keyspaces(keys: &Keys, records: &mut Records) {
    let shared = records.get(&keys.gc_safe_point()).and_then(|record| keys::decode_hex(record).ok());
    let keyspaces: Vec<_> =
        below(records, keys.keyspace_metas()).filter_map(|(_, it)| Keyspace::decode(it).ok()).collect();
    for mut keyspace in keyspaces {
        let key = keys.keyspace_gc_safe_point(keyspace.id);
        let has_own =
            records.get(&key).and_then(|record| number(record, "safe_point")).is_some_and(|own| own > 0);
        if !keyspace.note_own_garbage(has_own) {
            continue;
        }
        records.insert(keys.keyspace_meta(keyspace.id), keyspace.encode());
        if let Some(shared) = shared.filter(|_| !has_own) {
            records.insert(key, json!({"keyspace_id": keyspace.id, "safe_point": shared}).to_string().into());
        }
    }
}

/// tikv/pd writes the start of a label in the time zone of its machine, whose offset is not known here. Such
/// labels start again.
pub(super) fn restart_local_labels(keys: &Keys, records: &mut Records, now_ms: u64) {
    let prefix = keys.region_label("");
    for (_, record) in records.range_mut(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix)) {
        let Ok(mut rule) = serde_json::from_slice::<LabelRuleRecord>(record) else { continue };
        let local = rule
            .labels
            .iter_mut()
            .filter(|label| !label.start_at.is_empty() && !label.start_at.contains(" UTC "));
        if local.map(|label| label.start_at.clear()).count() > 0 {
            *record = json!(rule.begun(now_ms)).to_string().into();
        }
    }
}

fn below(records: &Records, prefix: Bytes) -> impl Iterator<Item = (&Bytes, &Bytes)> {
    records.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(&prefix))
}

/// Up to v8.5, tikv/pd grants the garbage collector the smallest service safe point, and TiDB writes it as
/// the transaction safe point only later. If the takeover came in between, this server would accept barriers
/// below the granted safe point.
fn raise_txn_safe_points(keys: &Keys, records: &mut Records) {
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
fn numbers(records: &Records, prefix: Bytes, field: &str) -> impl Iterator<Item = u64> {
    below(records, prefix).map(move |(_, record)| number(record, field).unwrap_or(0))
}

fn number(record: &[u8], field: &str) -> Option<u64> {
    serde_json::from_slice::<Value>(record).ok()?.get(field)?.as_u64()
}

#[cfg(test)]
mod tests {
    use pd_records::keyspaces::KeyspaceState;

    use super::*;

    fn adapted(records: impl IntoIterator<Item = (Bytes, Bytes)>) -> Records {
        let mut records = records.into_iter().collect();
        adapt(&Keys::new(7), &mut records);
        records
    }

    #[test]
    fn a_record_under_a_wrong_key_is_moved() {
        let keys = Keys::new(7);
        for (record, wrong, right) in [
            (r#"{"group_id":"t","id":"a"}"#, keys.placement_rule("t", "b"), keys.placement_rule("t", "a")),
            (r#"{"id":"db//t"}"#, keys.region_label("db/t"), keys.region_label("db//t")),
        ] {
            assert_eq!(adapted([(wrong, record.into())]), [(right, record.into())].into());
        }
    }

    #[test]
    fn timestamps_continue_above_the_bounds_of_local_tso_and_keyspace_groups() {
        let keys = Keys::new(7);
        for (path, expected) in [
            ("/pd/7/lta/dc-1/timestamp", 9),
            ("/pd/7/dc-1/timestamp", 9),
            ("/pd/7/keyspaces/id/timestamp", 5),
            ("/ms/7/tso/00001/gta/timestamp", 9),
            ("/ms/7/tso/00000/primary", 5),
            ("/ms/8/tso/00001/gta/timestamp", 5),
        ] {
            let records = [(keys.timestamp(), keys::encode_be(5)), (path.into(), keys::encode_be(9))];
            assert_eq!(adapted(records)[&keys.timestamp()], keys::encode_be(expected), "{path}");
        }
    }

    #[test]
    fn a_keyspace_keeps_the_safe_point_that_tikv_pd_gave_it() {
        let keys = Keys::new(7);
        let keyspace = |id, config: &[(&str, &str)]| {
            let config =
                config.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            let (name, state) = (format!("k{id}"), KeyspaceState::Enabled);
            (
                keys.keyspace_meta(id),
                Keyspace { id, name, state, created_at_s: 0, state_changed_at_s: 0, config }.encode(),
            )
        };
        let records = adapted([
            (keys.gc_safe_point(), keys::encode_hex(9_000)),
            (keys.keyspace_gc_safe_point(1), r#"{"keyspace_id":1,"safe_point":500}"#.into()),
            keyspace(1, &[]),
            keyspace(2, &[("safe_point_version", "v2")]),
            keyspace(3, &[]),
            keyspace(4, &[("gc_management_type", "keyspace_level_gc")]),
            keyspace(5, &[("gc_management_type", "keyspace_level")]),
        ]);
        let own = |id| {
            let collects =
                Keyspace::decode(&records[&keys.keyspace_meta(id)]).unwrap().collects_own_garbage();
            collects.then(|| number(&records[&keys.keyspace_gc_safe_point(id)], "safe_point").unwrap())
        };
        assert_eq!([1, 2, 3, 4].map(own), [Some(500), Some(9_000), None, Some(9_000)]);
        assert!(!records.contains_key(&keys.keyspace_gc_safe_point(5)), "its barriers may be lower");
    }

    #[test]
    fn a_label_with_a_local_start_lasts_its_whole_time() {
        let (keys, now_ms) = (Keys::new(7), 1_797_865_445_000);
        let started = |start_at: &str| {
            let rule =
                json!({"id": "a", "labels": [{"key": "k", "value": "v", "ttl": "5m", "start_at": start_at}]});
            let mut records = Records::from([(keys.region_label("a"), rule.to_string().into())]);
            restart_local_labels(&keys, &mut records, now_ms);
            serde_json::from_slice::<LabelRuleRecord>(&records[&keys.region_label("a")])
                .unwrap()
                .labels
                .remove(0)
                .start_at
        };
        assert_eq!(started("Mon Dec 21 07:03:00 PST 2026"), "Mon Dec 21 15:04:05 UTC 2026");
        assert_eq!(started("Mon Dec 21 15:03:00 UTC 2026"), "Mon Dec 21 15:03:00 UTC 2026");
    }
}
