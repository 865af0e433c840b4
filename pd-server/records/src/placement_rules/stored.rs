//! Placement rules in the replicated state.

use std::sync::Arc;

use bytes::Bytes;
use pd_kv::keys::Keys;
use pd_kv::state::{KeyRange, KeyValue, KvError, Txn};
use scheduler::RuleName;
use tracing::warn;

use super::record::{GroupRecord, RuleRecord};
use super::rule_set::RuleSet;
use crate::mirror::Records;
use crate::revisions::NewestRevision;

/// The stored rules. A change is written only if nobody has written its records since they were read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredRules {
    set: RuleSet,
    revision: NewestRevision,
}

impl Records for StoredRules {
    /// One range, so that rules and groups have the same revision.
    fn ranges(keys: &Keys) -> Vec<KeyRange> {
        vec![KeyRange::between(keys.rule_groups(), keys.placement_rules_end())]
    }

    /// A broken record is left out with a warning, as in tikv/pd, because it must not keep this member from
    /// leading.
    fn apply(&mut self, keys: &Keys, key: &Bytes, record: Option<&KeyValue>) {
        let read = if let Some(name) = key.strip_prefix(&keys.placement_rules()[..]) {
            if let Some(name) = rule_name(name).filter(|it| keys.placement_rule(&it.group_id, &it.id) == key)
            {
                self.set.delete_rule(&name);
            }
            read_rule
        } else if let Some(id) = key.strip_prefix(&keys.rule_groups()[..]) {
            str::from_utf8(id).into_iter().for_each(|id| self.set.reset_group(id));
            read_group
        } else {
            return;
        };
        if let Some(problem) = record.and_then(|record| read(&mut self.set, keys, key, &record.value).err()) {
            let key = String::from_utf8_lossy(key).into_owned();
            warn!(key, problem, "the record of a placement rule is corrupt and was skipped");
        }
        self.revision.note(record);
    }
}

impl StoredRules {
    #[must_use]
    pub fn set(&self) -> &RuleSet {
        &self.set
    }

    /// The transaction that turns the stored rules into `set`.
    pub fn txn(&self, keys: &Keys, set: &RuleSet) -> Result<Txn, KvError> {
        let rule_key = |name: &Arc<RuleName>| keys.placement_rule(&name.group_id, &name.id);
        let (old, new) = (self.set.rule_records(), set.rule_records());
        let rules = self
            .revision
            .replace(Txn::default(), old, new, rule_key, |_, rule| serde_json::to_string(&rule.record()))?;
        let (old, new) = (self.set.group_records(), set.group_records());
        self.revision.replace(
            rules,
            old,
            new,
            |id| keys.rule_group(id),
            |id, rank| serde_json::to_string(&rank.record(id)),
        )
    }
}

/// Decodes the end of a key that [`Keys::placement_rule`] has made.
fn rule_name(encoded: &[u8]) -> Option<RuleName> {
    let (group_id, id) = str::from_utf8(encoded).ok()?.split_once('-')?;
    let text = |encoded| String::from_utf8(hex::decode(encoded).ok()?).ok();
    Some(RuleName { group_id: text(group_id)?, id: text(id)? })
}

fn read_rule(set: &mut RuleSet, keys: &Keys, key: &Bytes, value: &[u8]) -> Result<(), String> {
    let rule: RuleRecord = serde_json::from_slice(value).map_err(|error| error.to_string())?;
    if keys.placement_rule(&rule.group_id, &rule.id) != *key {
        return Err(format!("it belongs to rule {}", rule.name()));
    }
    set.set_rule(&rule).map_err(|error| error.to_string())
}

fn read_group(set: &mut RuleSet, keys: &Keys, key: &Bytes, value: &[u8]) -> Result<(), String> {
    let group: GroupRecord = serde_json::from_slice(value).map_err(|error| error.to_string())?;
    if keys.rule_group(&group.id) != *key {
        return Err(format!("it belongs to group {}", group.id));
    }
    set.set_group(group).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use pd_kv::state::{Compare, Op, Relation, Revision, Target};

    use super::*;

    fn rule(id: &str) -> RuleRecord {
        let json = serde_json::json!({"group_id": "t", "id": id, "role": "voter", "count": 1});
        serde_json::from_value(json).unwrap()
    }

    fn write(stored: &mut StoredRules, keys: &Keys, txn: &Txn, mod_revision: Revision) {
        for op in &txn.then {
            let record = match op {
                Op::Put { value, .. } => {
                    Some(KeyValue { value: value.clone(), mod_revision, ..KeyValue::default() })
                }
                _ => None,
            };
            stored.apply(keys, op.key(), record.as_ref());
        }
    }

    #[test]
    fn only_changed_records_are_written_and_only_if_nobody_else_changed_them() {
        let keys = Keys::new(7);
        let mut stored = StoredRules::default();
        let mut set = RuleSet::default();
        set.set_rule(&rule("a")).unwrap();
        set.set_rule(&rule("b")).unwrap();
        let txn = stored.txn(&keys, &set).unwrap();
        let key = |id: &str| keys.placement_rule("t", id);
        let before = |revision, key| Compare {
            key,
            relation: Relation::Less,
            target: Target::Mod(Revision(revision)),
        };
        assert_eq!(txn.compares, [before(1, key("a")), before(1, key("b"))]);
        write(&mut stored, &keys, &txn, Revision(9));
        assert_eq!(stored.txn(&keys, &set).unwrap(), Txn::default());

        set.delete_rules("t", "a");
        set.set_group(GroupRecord { id: "t".to_owned(), index: 2, is_override: true }).unwrap();
        let txn = stored.txn(&keys, &set).unwrap();
        let group = r#"{"id":"t","index":2,"override":true}"#;
        assert_eq!(txn.then, [Op::delete(key("a")), Op::put(keys.rule_group("t"), group)]);
        assert_eq!(txn.compares, [before(10, key("a")), before(10, keys.rule_group("t"))]);
        write(&mut stored, &keys, &txn, Revision(10));
        assert_eq!(*stored.set(), set);
    }

    #[test]
    fn a_record_under_a_foreign_key_is_left_out() {
        let (keys, mut set) = (Keys::new(7), RuleSet::default());
        let value = serde_json::to_string(&rule("a")).unwrap();
        assert!(read_rule(&mut set, &keys, &keys.placement_rule("t", "b"), value.as_bytes()).is_err());
        assert!(read_rule(&mut set, &keys, &keys.placement_rule("t", "a"), b"{").is_err());
        assert!(!set.has_rules());
        read_rule(&mut set, &keys, &keys.placement_rule("t", "a"), value.as_bytes()).unwrap();
        assert!(set.has_rules());
    }
}
