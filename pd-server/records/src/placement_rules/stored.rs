//! Placement rules in the replicated state.

use std::sync::Arc;

use bytes::Bytes;
use pd_kv::keys::Keys;
use pd_kv::state::{KeyRange, Kv, KvError, RecordRevisions, Revision, Txn};
use scheduler::RuleName;
use tracing::warn;

use super::record::{GroupRecord, RuleRecord};
use super::rule_set::RuleSet;

/// The stored rules, with the revision of each record. A change is written only if its records still have these
/// revisions.
#[derive(Debug, Default)]
pub struct StoredRules {
    set: Arc<RuleSet>,
    revisions: RecordRevisions,
}

impl StoredRules {
    /// Reads all records. Blocks on the disk. A broken record is left out with a warning, as in tikv/pd, because it must
    /// not keep this member from leading.
    pub fn read(kv: &Kv, keys: &Keys) -> Result<StoredRules, KvError> {
        let (mut set, mut revisions) = (RuleSet::default(), RecordRevisions::default());
        // One read, so that all records have the same revision. The range has rules and groups, and nothing else.
        for record in
            kv.range(&KeyRange::between(keys.rule_groups(), keys.placement_rules_end()), 0, None)?.kvs
        {
            let problem = if record.key.starts_with(&keys.placement_rules()) {
                read_rule(&mut set, keys, &record.key, &record.value)
            } else if record.key.starts_with(&keys.rule_groups()) {
                read_group(&mut set, keys, &record.key, &record.value)
            } else {
                continue;
            };
            if let Err(problem) = problem {
                let key = String::from_utf8_lossy(&record.key).into_owned();
                warn!(key, problem, "the record of a placement rule is corrupt and was skipped");
            }
            revisions.was_read(record);
        }
        Ok(StoredRules { set: Arc::new(set), revisions })
    }

    #[must_use]
    pub fn set(&self) -> &Arc<RuleSet> {
        &self.set
    }

    /// The revision of a record. `None` if there is none.
    #[must_use]
    pub fn revision(&self, key: &Bytes) -> Option<Revision> {
        self.revisions.get(key)
    }

    /// The transaction that turns the stored rules into `set`.
    pub fn txn(&self, keys: &Keys, set: &RuleSet) -> Result<Txn, KvError> {
        let rule_key = |name: &RuleName| keys.placement_rule(&name.group_id, &name.id);
        let (old, new) = (self.set.rule_records(), set.rule_records());
        let rules = self
            .revisions
            .replace(Txn::default(), old, new, rule_key, |rule| serde_json::to_string(&**rule))?;
        let (old, new) = (self.set.group_records(), set.group_records());
        self.revisions.replace(rules, old, new, |id| keys.rule_group(id), serde_json::to_string)
    }

    /// Notes that `txn`, which belongs to `set`, was written at `revision`.
    pub fn written(&mut self, set: Arc<RuleSet>, txn: &Txn, revision: Revision) {
        self.revisions.were_written(txn, revision);
        self.set = set;
    }
}

fn read_rule(set: &mut RuleSet, keys: &Keys, key: &Bytes, value: &[u8]) -> Result<(), String> {
    let rule: RuleRecord = serde_json::from_slice(value).map_err(|error| error.to_string())?;
    if keys.placement_rule(&rule.group_id, &rule.id) != *key {
        return Err(format!("it belongs to rule {}", rule.name()));
    }
    rule.to_rule().map_err(|error| error.to_string())?;
    set.set_rule(rule);
    Ok(())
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
    use pd_kv::state::{Compare, Op, Relation, Target};

    use super::*;

    fn rule(id: &str) -> RuleRecord {
        let json = serde_json::json!({"group_id": "t", "id": id, "role": "voter", "count": 1});
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn only_changed_records_are_written_and_only_if_nobody_else_changed_them() {
        let keys = Keys::new(7);
        let mut stored = StoredRules::default();
        let mut set = RuleSet::default();
        set.set_rule(rule("a"));
        set.set_rule(rule("b"));
        let txn = stored.txn(&keys, &set).unwrap();
        let key = |id: &str| keys.placement_rule("t", id);
        assert_eq!(txn.compares, [Compare::absent(key("a")), Compare::absent(key("b"))]);
        stored.written(Arc::new(set.clone()), &txn, Revision(9));
        assert_eq!(stored.txn(&keys, &set).unwrap(), Txn::default());

        set.delete_rules("t", "a");
        set.set_group(GroupRecord { id: "t".to_owned(), index: 2, is_override: true }).unwrap();
        let txn = stored.txn(&keys, &set).unwrap();
        let group = r#"{"id":"t","index":2,"override":true}"#;
        assert_eq!(txn.then, [Op::delete(key("a")), Op::put(keys.rule_group("t"), group)]);
        let seen = Compare { key: key("a"), relation: Relation::Equal, target: Target::Mod(Revision(9)) };
        assert_eq!(txn.compares, [seen, Compare::absent(keys.rule_group("t"))]);
        stored.written(Arc::new(set), &txn, Revision(10));
        assert_eq!((stored.revision(&key("a")), stored.revision(&key("b"))), (None, Some(Revision(9))));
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
