//! Notes what a transaction changes, for the audit log. Records with fields are compared field by field.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use proto::keyspacepb::KeyspaceMeta;
use proto::resource_manager::{ResourceGroup, TokenBucket};
use serde_json::{Map, Value, json};

use super::{KeyRange, KeyValue, Kv, Op, OpResult, Txn, TxnResult, compute_in_place};
use crate::audit_record::{AuditRecord, Change};
use crate::keys::{self, CLUSTER_ID, RESOURCE_GROUPS};
use crate::redaction::user_data;

/// Records that follow from others, or that are reserved in advance.
const NOT_NOTED: [&str; 4] = ["alloc_id", "config/record", "keyspaces/alloc_id", "timestamp"];
/// Fields with secrets of users.
const SECRETS: [&str; 3] = ["password", "token_key", "hash"];
/// TiCDC and log backup keep the passwords of their destinations below these keys.
const WITH_CREDENTIALS: [&[u8]; 2] = [b"/tidb/cdc/", b"/tidb/br-stream/info/"];
/// Fields with keys of users. Settings of schedulers have key ranges.
const USER_KEYS: [&str; 4] = ["start_key", "end_key", "data", "schedulers-v2"];
/// The beginnings of the names of other records and fields with key ranges: settings of schedulers, and
/// permissions.
const WITH_RANGES: [&str; 2] = ["scheduler_config/", "users.roles."];

/// Up to this many writes of a transaction return their previous values for the audit log. Every member holds
/// these values while it applies the transaction, and each can have 1.5 MiB.
const RETURNED_MAX: usize = 4;

/// The writes in both branches of a transaction. Other operations are `None`.
pub struct AuditedWrites {
    own: OwnClusters,
    then: Vec<Option<AuditedWrite>>,
    otherwise: Vec<Option<AuditedWrite>>,
}

/// The IDs below which PD has its own records. Those below all others belong to clients.
struct OwnClusters(Vec<u64>);

struct AuditedWrite {
    range: KeyRange,
    after: Option<Bytes>,
    before: PreviousValue,
}

/// Where the previous value of a write comes from.
enum PreviousValue {
    /// The result has it, because the proposer has asked for it.
    Asked,
    /// The result has it only for the audit log.
    Added,
    /// It was read before the proposal, so another write may have replaced it since.
    Read(Option<Bytes>),
}

impl AuditedWrites {
    /// Makes the first writes of single keys return their previous values, which the state machine reads
    /// anyway. The values of further ones are read here, on a thread that may block. One that cannot be read
    /// counts as missing, because the log must not prevent a change.
    pub fn prepare(kv: &Kv, txn: &mut Txn) -> Self {
        let own = OwnClusters::of(kv, txn);
        let has_many = txn.then.len().max(txn.otherwise.len()) > RETURNED_MAX;
        let write = |(nth, op): (usize, &mut Op)| {
            let (range, after, prev_kv) = match op {
                Op::Put { key, value, prev_kv, .. } => {
                    (KeyRange::single(key.clone()), Some(value.clone()), prev_kv)
                }
                Op::Delete { range, prev_kv } => (range.clone(), None, prev_kv),
                Op::Range { .. } | Op::Import(_) => return None,
            };
            let before = if !range.is_single() {
                PreviousValue::Read(None)
            } else if *prev_kv {
                PreviousValue::Asked
            } else if nth < RETURNED_MAX {
                *prev_kv = true;
                PreviousValue::Added
            } else {
                PreviousValue::Read(kv.get(&range.start).ok().flatten().map(|found| found.value))
            };
            Some(AuditedWrite { range, after, before })
        };
        let branch = |ops: &mut [Op]| ops.iter_mut().enumerate().map(write).collect();
        let mut both = || (branch(&mut txn.then), branch(&mut txn.otherwise));
        let (then, otherwise) = if has_many { compute_in_place(both) } else { both() };
        Self { own, then, otherwise }
    }

    /// Notes the writes that were executed, and removes the previous values that only the audit log has asked
    /// for.
    pub fn note(self, audit: &AuditRecord, result: &mut TxnResult) {
        let executed = if result.succeeded { self.then } else { self.otherwise };
        for (write, result) in executed.into_iter().zip(&mut result.results) {
            let Some(AuditedWrite { range, after, before }) = write else { continue };
            let value = |kv: KeyValue| kv.value;
            let before = match (before, &mut *result) {
                (PreviousValue::Read(value), _) => value,
                (PreviousValue::Asked, OpResult::Put { previous }) => previous.clone().map(value),
                (PreviousValue::Added, OpResult::Put { previous }) => previous.take().map(value),
                (PreviousValue::Asked, OpResult::Delete { previous, .. }) => {
                    previous.first().cloned().map(value)
                }
                (PreviousValue::Added, OpResult::Delete { previous, .. }) => previous.pop().map(value),
                (_, OpResult::Range(_)) => None,
            };
            match result {
                OpResult::Delete { deleted: 0, .. } => {}
                OpResult::Delete { deleted, .. } if !range.is_single() => {
                    let shown = |key: &[u8]| user_data(&text(key)).into_owned();
                    let end = range.end.as_ref().map(|end| format!(", before {}", shown(end)));
                    let name =
                        format!("{} and the keys after it{}", shown(&range.start), end.unwrap_or_default());
                    audit.note(&name, &format!("{deleted} keys"), "");
                }
                _ if before == after => {}
                _ => note(audit, &self.own, &range.start, before.as_deref(), after.as_deref()),
            }
        }
    }
}

impl OwnClusters {
    /// A transaction can give this group the ID of a lost one. Then it copies the records, with their
    /// secrets, below that ID.
    fn of(kv: &Kv, txn: &Txn) -> Self {
        let given = txn.then.iter().filter_map(|op| match op {
            Op::Put { key, value, .. } if *key == CLUSTER_ID => keys::decode_be(value).ok(),
            Op::Put { .. } | Op::Delete { .. } | Op::Range { .. } | Op::Import(_) => None,
        });
        Self(kv.cluster_id().into_iter().chain(given).collect())
    }

    /// The name of a record of PD, without the root of its cluster. `None` for the keys of clients.
    fn name(&self, key: &[u8]) -> Option<String> {
        let text = std::str::from_utf8(key).ok()?;
        if text.starts_with(RESOURCE_GROUPS) {
            return Some(text.to_owned());
        }
        let path = text.strip_prefix("/pd/")?;
        match path.split_once('/') {
            Some((id, name)) => self.0.iter().any(|own| own.to_string() == id).then(|| name.to_owned()),
            None => (key == CLUSTER_ID).then(|| path.to_owned()),
        }
    }
}

fn note(audit: &AuditRecord, own: &OwnClusters, key: &[u8], before: Option<&[u8]>, after: Option<&[u8]>) {
    let Some(name) = own.name(key) else {
        let has_credentials = WITH_CREDENTIALS.iter().any(|prefix| key.starts_with(prefix));
        let shown = |value: Option<&[u8]>| match value {
            Some([]) => "(empty)".to_owned(),
            Some(value) if has_credentials => format!("({} bytes)", value.len()),
            Some(_) | None => user_data(&value.map(text).unwrap_or_default()).into_owned(),
        };
        return audit.note(&user_data(&text(key)), &shown(before), &shown(after));
    };
    if NOT_NOTED.contains(&name.as_str()) || name.starts_with(keys::STAGED) {
        return;
    }
    note_record(audit, &readable(name), before, after);
}

/// The changes of one of PD's records as the audit log shows them. `name` is its path below the root of the
/// cluster.
pub fn record_changes(name: &str, before: Option<&[u8]>, after: Option<&[u8]>) -> Vec<Change> {
    let collected = AuditRecord::begin(drop);
    note_record(&collected, name, before, after);
    collected.take()
}

/// The key of a placement rule has its group and ID in hex. This returns `rules/GROUP/ID` instead.
pub fn readable(name: String) -> String {
    let decoded = |part: &str| String::from_utf8(hex::decode(part).ok()?).ok();
    let rule = name.strip_prefix("rules/").and_then(|rule| rule.split_once('-'));
    rule.and_then(|(group, id)| Some(format!("rules/{}/{}", decoded(group)?, decoded(id)?))).unwrap_or(name)
}

fn note_record(audit: &AuditRecord, name: &str, before: Option<&[u8]>, after: Option<&[u8]>) {
    let object = |value: Option<&[u8]>| match value {
        Some(value) => decoded(name, value),
        None => Some(Value::Null),
    };
    match (object(before), object(after)) {
        (Some(before), Some(after)) => note_fields(audit, name, &before, &after),
        _ => {
            let shown =
                |value: Option<&[u8]>| value.map(|value| redacted(name, text(value))).unwrap_or_default();
            audit.note(name, &shown(before), &shown(after));
        }
    }
}

fn note_fields(audit: &AuditRecord, name: &str, before: &Value, after: &Value) {
    if before == after {
        return;
    }
    let field = name.rsplit('.').next().unwrap_or(name);
    if SECRETS.contains(&field) {
        return audit.note(name, "", "(hidden)");
    }
    let none = Map::new();
    if let (Some(old), Some(new)) = (fields(before, &none), fields(after, &none)) {
        for part in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
            let of = |fields: &Map<String, Value>| fields.get(part).cloned().unwrap_or_default();
            note_fields(audit, &format!("{name}.{part}"), &of(old), &of(new));
        }
        return;
    }
    let shown = |value: &Value| match value {
        Value::Null => String::new(),
        value => redacted(name, value.to_string()),
    };
    audit.note(name, &shown(before), &shown(after));
}

/// The value of a record or field in the form for logs.
fn redacted(name: &str, value: String) -> String {
    if has_user_keys(name) { user_data(&value).into_owned() } else { value }
}

/// Whether a record or field with this name can have keys of users.
fn has_user_keys(name: &str) -> bool {
    let field = name.rsplit('.').next().unwrap_or(name);
    USER_KEYS.contains(&field) || WITH_RANGES.iter().any(|start| name.starts_with(start))
}

/// The fields of an object. A missing one has none.
fn fields<'a>(value: &'a Value, none: &'a Map<String, Value>) -> Option<&'a Map<String, Value>> {
    match value {
        Value::Object(fields) => Some(fields),
        Value::Null => Some(none),
        Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => None,
    }
}

/// The fields of a record. `None` if it has only one value.
fn decoded(name: &str, value: &[u8]) -> Option<Value> {
    if let Ok(fields) = serde_json::from_slice::<Map<String, Value>>(value) {
        Some(Value::Object(fields))
    } else if name.starts_with("keyspaces/meta/") {
        let meta = KeyspaceMeta::decode(value).ok()?;
        Some(json!({ "name": meta.name, "state": meta.state().as_str_name(), "config": meta.config }))
    } else if name.starts_with(RESOURCE_GROUPS) && name.contains("/settings/") {
        ResourceGroup::decode(value).ok().as_ref().map(group_settings)
    } else {
        None
    }
}

fn group_settings(group: &ResourceGroup) -> Value {
    let bucket = |bucket: Option<&TokenBucket>| {
        let limits = bucket?.settings.as_ref()?;
        Some(json!({ "fill_rate": limits.fill_rate, "burst_limit": limits.burst_limit }))
    };
    let raw = group.raw_resource_settings.as_ref().map(|raw| {
        let [cpu, read, write] = [&raw.cpu, &raw.io_read, &raw.io_write].map(|it| bucket(it.as_ref()));
        json!({ "cpu": cpu, "io_read": read, "io_write": write })
    });
    let runaway = group.runaway_settings.as_ref().map(|runaway| {
        let (rule, watch) = (runaway.rule.as_ref(), runaway.watch.as_ref());
        json!({
            "exec_elapsed_time_ms": rule.map(|rule| rule.exec_elapsed_time_ms),
            "processed_keys": rule.map(|rule| rule.processed_keys),
            "request_unit": rule.map(|rule| rule.request_unit),
            "action": runaway.action().as_str_name(),
            "switch_group_name": runaway.switch_group_name,
            "watch_type": watch.map(|watch| watch.r#type().as_str_name()),
            "watch_duration_ms": watch.map(|watch| watch.lasting_duration_ms),
        })
    });
    let background = group
        .background_settings
        .as_ref()
        .map(|it| json!({ "job_types": it.job_types, "utilization_limit": it.utilization_limit }));
    json!({
        "mode": group.mode().as_str_name(),
        "priority": group.priority,
        "ru": bucket(group.r_u_settings.as_ref().and_then(|units| units.r_u.as_ref())),
        "raw": raw,
        "runaway": runaway,
        "background": background,
    })
}

/// Text as it is, and other bytes in hexadecimal.
fn text(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(char::is_control) => text.to_owned(),
        Ok(_) | Err(_) => hex::encode(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn noted(key: &str, before: Option<&str>, after: Option<&str>) -> Vec<(String, String, String)> {
        let audit = AuditRecord::begin(|_| {});
        let own = OwnClusters(vec![7]);
        note(&audit, &own, key.as_bytes(), before.map(str::as_bytes), after.map(str::as_bytes));
        audit.take().into_iter().map(|change| (change.name, change.before, change.after)).collect()
    }

    fn change(name: &str, before: &str, after: &str) -> (String, String, String) {
        (name.to_owned(), before.to_owned(), after.to_owned())
    }

    #[test]
    fn only_the_fields_that_differ_are_noted() {
        let before = r#"{"schedule":{"a":1,"b":2},"c":"x"}"#;
        let after = r#"{"schedule":{"a":5,"b":2},"d":[1]}"#;
        let expected = [
            change("config.c", "\"x\"", ""),
            change("config.d", "", "[1]"),
            change("config.schedule.a", "1", "5"),
        ];
        assert_eq!(noted("/pd/7/config", Some(before), Some(after)), expected);
        assert!(noted("/pd/7/config/record", Some("{}"), Some("[]")).is_empty());
    }

    #[test]
    fn a_resource_group_is_noted_by_its_settings() {
        use proto::resource_manager::{GroupRequestUnitSettings, TokenLimitSettings};

        let group = |fill_rate| {
            let settings = Some(TokenLimitSettings { fill_rate, ..TokenLimitSettings::default() });
            let r_u = Some(TokenBucket { settings, ..TokenBucket::default() });
            let r_u_settings = Some(GroupRequestUnitSettings { r_u });
            ResourceGroup { name: "batch".into(), r_u_settings, ..ResourceGroup::default() }.encode_to_vec()
        };
        let (name, before, after) = ("resource_group/settings/batch", group(100), group(200));
        let expected =
            Change { name: format!("{name}.ru.fill_rate"), before: "100".into(), after: "200".into() };
        assert_eq!(record_changes(name, Some(before.as_slice()), Some(after.as_slice())), [expected]);
    }

    #[test]
    fn secrets_of_users_are_not_noted() {
        let after =
            r#"{"token_key":"SECRET","users":{"ops":{"password":{"hash":"SECRET"},"roles":["read"]}}}"#;
        let found = noted("/pd/7/users", None, Some(after));
        assert!(!format!("{found:?}").contains("SECRET"), "{found:?}");
        assert!(found.contains(&change("users.users.ops.roles", "", r#"["read"]"#)), "{found:?}");
    }

    #[test]
    fn settings_of_schedulers_and_permissions_count_as_user_data() {
        let before = r#"{"schedule":{"schedulers-v2":[],"a":1}}"#;
        let after = r#"{"schedule":{"schedulers-v2":[{"args-payload":"7480"}],"a":2}}"#;
        let mut found = noted("/pd/7/config", Some(before), Some(after));
        let ranges = r#"{"batch":3,"store-id-ranges":{"2":[{"start-key":"7480"}]}}"#;
        found.extend(noted("/pd/7/scheduler_config/evict-leader-scheduler", None, Some(ranges)));
        found.extend(noted("/pd/7/users", None, Some(r#"{"roles":{"app":[{"key":"61"}]}}"#)));
        let hidden: Vec<bool> = found.iter().map(|(name, ..)| has_user_keys(name)).collect();
        assert_eq!(hidden, [false, true, true, true, true], "{found:?}");
    }

    #[test]
    fn values_with_passwords_of_other_programs_are_noted_by_their_size() {
        for key in ["/tidb/cdc/default/default/changefeed/info/a", "/tidb/br-stream/info/a"] {
            assert_eq!(noted(key, None, Some("mysql://root:SECRET@db")), [change(key, "", "(22 bytes)")]);
        }
    }

    #[test]
    fn keys_of_clients_are_noted_as_text() {
        assert_eq!(noted("/tidb/a", None, Some("1")), [change("/tidb/a", "", "1")]);
        assert_eq!(noted("/tidb/a", Some("\n"), None), [change("/tidb/a", "0a", "")]);
        assert_eq!(noted("/tidb/a", None, Some("")), [change("/tidb/a", "", "(empty)")]);
        // They are redacted like all others, although PD has such keys, too.
        for key in ["/pd/8/config", "/pd/77/a", "/pd/a"] {
            assert_eq!(noted(key, None, Some("{\"a\":1}")), [change(key, "", "{\"a\":1}")]);
            assert_eq!(OwnClusters(vec![7]).name(key.as_bytes()), None);
        }
        assert_eq!(OwnClusters(vec![7]).name(CLUSTER_ID).as_deref(), Some("cluster_id"));
    }
}
