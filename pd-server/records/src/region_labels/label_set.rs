//! All label rules and affinity groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use scheduler::{AffinityGroup, LabelRule, LabelsOverlap, RegionLabels};

use super::affinity_group::{self, AffinityGroupRecord};
use super::record::LabelRuleRecord;
use crate::keyspaces::KeyMode;

/// Most label rules, and most affinity groups. TiDB sets one for each table and partition with attributes.
const RULES_MAX: usize = 1_000_000;
const BYTES_MAX: usize = 512 << 20;

/// The label rules and affinity groups of a cluster, by ID. A copy is cheap, because it shares them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelSet {
    rules: BTreeMap<String, Arc<LabelRuleRecord>>,
    groups: BTreeMap<String, Arc<AffinityGroupRecord>>,
}

impl LabelSet {
    /// All rules, in the order of their IDs.
    pub fn rules(&self) -> impl Iterator<Item = &LabelRuleRecord> {
        self.rules.values().map(|rule| &**rule)
    }

    #[must_use]
    pub fn rule(&self, id: &str) -> Option<&LabelRuleRecord> {
        self.rules.get(id).map(|rule| &**rule)
    }

    pub(super) fn records(&self) -> &BTreeMap<String, Arc<LabelRuleRecord>> {
        &self.rules
    }

    /// Adds a rule, or replaces the one with the same ID.
    pub fn set(&mut self, rule: LabelRuleRecord) {
        self.rules.insert(rule.id.clone(), Arc::new(rule));
    }

    /// Deletes a rule. Returns false if there is none.
    pub fn delete(&mut self, id: &str) -> bool {
        self.rules.remove(id).is_some()
    }

    /// All affinity groups, in the order of their IDs.
    pub fn groups(&self) -> impl Iterator<Item = &AffinityGroupRecord> {
        self.groups.values().map(|group| &**group)
    }

    #[must_use]
    pub fn group(&self, id: &str) -> Option<&AffinityGroupRecord> {
        self.groups.get(id).map(|group| &**group)
    }

    pub(super) fn group_records(&self) -> &BTreeMap<String, Arc<AffinityGroupRecord>> {
        &self.groups
    }

    /// Adds an affinity group, or replaces the one with the same ID.
    pub(super) fn set_group(&mut self, group: AffinityGroupRecord) {
        self.groups.insert(group.id.clone(), Arc::new(group));
    }

    /// Deletes an affinity group without its key ranges. Returns false if there is none.
    pub(super) fn delete_group(&mut self, id: &str) -> bool {
        self.groups.remove(id).is_some()
    }

    /// The rules with the labels that hold at this time.
    #[must_use]
    pub fn at(&self, now_ms: u64) -> LabelSet {
        let is_over = |rule: &LabelRuleRecord| rule.first_end_ms().is_some_and(|end| end <= now_ms);
        let mut set = self.clone();
        for rule in self.rules().filter(|rule| is_over(rule)) {
            match rule.at(now_ms) {
                Some(left) => set.set(left),
                None => {
                    set.delete(&rule.id);
                }
            }
        }
        set
    }

    /// When the next label ends, in ms since 1970. `None` if no label has a time limit.
    #[must_use]
    pub fn next_end_ms(&self) -> Option<u64> {
        self.rules().filter_map(LabelRuleRecord::first_end_ms).min()
    }

    /// Adds a rule for each keyspace that has none.
    pub fn add_keyspaces(&mut self, keyspaces: &[u32], mode: KeyMode) {
        for id in keyspaces {
            let rule = LabelRuleRecord::of_keyspace(*id, mode);
            self.rules.entry(rule.id.clone()).or_insert_with(|| Arc::new(rule));
        }
    }

    /// The rules that `before` lacks or has in another form.
    pub fn changed_since<'a>(&'a self, before: &'a LabelSet) -> impl Iterator<Item = &'a LabelRuleRecord> {
        // Both sets share most rules, and a comparison of the same `Arc` is quick.
        let changed = self.rules.iter().filter(move |(id, rule)| before.rules.get(*id) != Some(*rule));
        changed.map(|(_, rule)| &**rule)
    }

    /// Returns why the set is too large. `None` if it is not, or if it has not grown since `before`: rules can always be
    /// deleted.
    #[must_use]
    pub fn exceeded_limit(&self, before: &LabelSet) -> Option<String> {
        let counts =
            |set: &LabelSet| [("label rules", set.rules.len()), ("affinity groups", set.groups.len())];
        for ((what, count), (_, before)) in counts(self).into_iter().zip(counts(before)) {
            if count > RULES_MAX && count > before {
                return Some(format!("{count} {what} are too many: at most {RULES_MAX}"));
            }
        }
        let bytes = |set: &LabelSet| set.rules().map(LabelRuleRecord::bytes).sum::<usize>();
        let is_too_large = bytes(self) > BYTES_MAX && bytes(self) > bytes(before);
        is_too_large.then(|| format!("the label rules are too large: at most {} MiB", BYTES_MAX >> 20))
    }

    pub fn compile(&self) -> Result<RegionLabels, LabelsOverlap> {
        let compiled = |record: &LabelRuleRecord| {
            // Every rule was checked when it was set or read.
            let rule = record.to_rule().ok()?;
            let group = affinity_group::group_of(record).and_then(|id| self.group(id));
            let affinity = group.map(|group| AffinityGroup { id: group.id.clone(), stores: group.stores() });
            Some(LabelRule { affinity, ..rule })
        };
        RegionLabels::new(self.rules().filter_map(compiled).collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rule(id: &str, ttl: &str) -> LabelRuleRecord {
        let json = json!({"id": id, "labels": [{"key": "schedule", "value": "deny", "ttl": ttl}],
            "rule_type": "key-range", "data": [{"start_key": "61", "end_key": "62"}]});
        serde_json::from_value::<LabelRuleRecord>(json).unwrap().begun(0)
    }

    fn ids(set: &LabelSet) -> Vec<&str> {
        set.rules().map(|rule| rule.id.as_str()).collect()
    }

    #[test]
    fn labels_end_one_after_another() {
        let mut set = LabelSet::default();
        for (id, ttl) in [("b", "2s"), ("a", ""), ("c", "1s")] {
            set.set(rule(id, ttl));
        }
        assert_eq!((ids(&set), set.next_end_ms()), (vec!["a", "b", "c"], Some(1_000)));
        let later = set.at(1_000);
        assert_eq!((ids(&later), later.next_end_ms()), (vec!["a", "b"], Some(2_000)));
        assert_eq!(ids(&set.at(u64::MAX)), ["a"]);
        assert_eq!(set.changed_since(&later).map(|rule| rule.id.as_str()).collect::<Vec<_>>(), ["c"]);
        assert!(set.delete("c") && !set.delete("c") && set == later);
        assert!(set.exceeded_limit(&LabelSet::default()).is_none());
    }

    #[test]
    fn a_keyspace_keeps_the_rule_that_was_set_for_it() {
        let mut set = LabelSet::default();
        set.set(rule("keyspaces/7", ""));
        set.add_keyspaces(&[0, 7], KeyMode::Txn);
        assert_eq!(ids(&set), ["keyspaces/0", "keyspaces/7"]);
        assert_eq!(set.rule("keyspaces/7"), Some(&rule("keyspaces/7", "")));
        let compiled = set.compile().unwrap();
        assert_eq!(compiled.of_region(b"x\0\0\0a", b"x\0\0\0b").get("id"), Some(&"0"));
        assert_eq!(compiled.of_region(b"a", b"b").get("schedule"), Some(&"deny"));
        assert!(compiled.of_region(b"x\0\0\0a", b"x\0\0\x02a").is_empty(), "in two keyspaces");
    }
}
