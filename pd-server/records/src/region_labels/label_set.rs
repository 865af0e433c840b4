//! All label rules and affinity groups.

use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use scheduler::{CompactLabelRule, differences};

use super::affinity_group::AffinityGroupRecord;
use super::kept::KeptLabelRule;
use super::record::LabelRuleRecord;
use crate::placement_rules::BadRule;

/// Most label rules, and most affinity groups. TiDB sets one for each table and partition with attributes, and the
/// largest clusters have 3 million tables.
const RULES_MAX: usize = 16_000_000;
const BYTES_MAX: usize = 4 << 30;

/// The label rules and affinity groups of a cluster, by ID. A copy is cheap, because it shares them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelSet {
    rules: OrdMap<Arc<str>, KeptLabelRule>,
    groups: OrdMap<String, Arc<AffinityGroupRecord>>,
    /// The IDs of the rules with a time limit, each after the time at which its first label ends.
    ends: OrdSet<(u64, Arc<str>)>,
    /// The number of key ranges of all rules.
    ranges: usize,
    /// Roughly the size of all rules.
    bytes: usize,
}

impl LabelSet {
    /// All rules, in the order of their IDs. Each record is built when it is read.
    pub fn rules(&self) -> impl Iterator<Item = LabelRuleRecord> + use<> {
        self.rules.clone().into_iter().map(|(_, kept)| kept.record())
    }

    /// The rules whose ID begins with `prefix`.
    pub(super) fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a CompactLabelRule> {
        let from_first =
            self.rules.range::<_, str>((Included(prefix), Unbounded)).map(|(_, kept)| &*kept.rule);
        from_first.take_while(move |rule| rule.id.starts_with(prefix))
    }

    /// The numbers of rules and of their key ranges.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        (self.rules.len(), self.ranges)
    }

    #[must_use]
    pub fn rule(&self, id: &str) -> Option<LabelRuleRecord> {
        self.rules.get(id).map(KeptLabelRule::record)
    }

    pub(super) fn records(&self) -> &OrdMap<Arc<str>, KeptLabelRule> {
        &self.rules
    }

    /// Checks a rule, and adds it or replaces the one with the same ID.
    pub fn set(&mut self, rule: LabelRuleRecord) -> Result<(), BadRule> {
        KeptLabelRule::new(rule).map(|kept| self.set_shared(kept))
    }

    pub(super) fn set_shared(&mut self, kept: KeptLabelRule) {
        let id = Arc::clone(&kept.rule.id);
        self.delete(&id);
        self.ends.extend(kept.first_end_ms().map(|end| (end, Arc::clone(&id))));
        self.ranges += kept.rule.ranges.len();
        self.bytes += kept.bytes();
        self.rules.insert(id, kept);
    }

    /// Deletes a rule. Returns false if there is none.
    pub fn delete(&mut self, id: &str) -> bool {
        let Some(kept) = self.rules.remove(id) else { return false };
        if let Some(end) = kept.first_end_ms() {
            self.ends.remove(&(end, Arc::clone(&kept.rule.id)));
        }
        self.ranges -= kept.rule.ranges.len();
        self.bytes -= kept.bytes();
        true
    }

    /// All affinity groups, in the order of their IDs.
    pub fn groups(&self) -> impl Iterator<Item = &AffinityGroupRecord> {
        self.groups.values().map(|group| &**group)
    }

    #[must_use]
    pub fn group(&self, id: &str) -> Option<&AffinityGroupRecord> {
        self.groups.get(id).map(|group| &**group)
    }

    pub(super) fn group_records(&self) -> &OrdMap<String, Arc<AffinityGroupRecord>> {
        &self.groups
    }

    /// Replaces all affinity groups with those of another set.
    pub(super) fn copy_groups(&mut self, from: &LabelSet) {
        self.groups = from.groups.clone();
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
        let ended = self.ends.iter().take_while(|(end, _)| *end <= now_ms);
        let mut set = self.clone();
        for rule in ended.filter_map(|(_, id)| self.rule(id)) {
            set.delete(&rule.id);
            if let Some(left) = rule.at(now_ms).and_then(|left| KeptLabelRule::new(left).ok()) {
                set.set_shared(left);
            }
        }
        set
    }

    /// When the next label ends, in ms since 1970. `None` if no label has a time limit.
    #[must_use]
    pub fn next_end_ms(&self) -> Option<u64> {
        self.ends.get_min().map(|(end, _)| *end)
    }

    /// The rules that `before` lacks or has in another form.
    pub fn changed_since<'a>(&'a self, before: &'a LabelSet) -> impl Iterator<Item = LabelRuleRecord> {
        differences(&before.rules, &self.rules).filter_map(|(_, _, new)| new.map(KeptLabelRule::record))
    }

    /// The IDs of the rules that `after` lacks.
    pub fn missing_in<'a>(&'a self, after: &'a LabelSet) -> impl Iterator<Item = &'a str> {
        differences(&self.rules, &after.rules).filter(|(_, _, new)| new.is_none()).map(|(id, ..)| &**id)
    }

    /// The IDs of the affinity groups that were created, changed or deleted since `before`.
    pub fn groups_changed_since<'a>(&'a self, before: &'a LabelSet) -> impl Iterator<Item = &'a String> {
        differences(&before.groups, &self.groups).map(|(id, ..)| id)
    }

    /// Returns why the set is too large. `None` if it is not, or if it has not grown since `before`: rules
    /// can always be deleted.
    #[must_use]
    pub fn exceeded_limit(&self, before: &LabelSet) -> Option<String> {
        let counts =
            |set: &LabelSet| [("label rules", set.rules.len()), ("affinity groups", set.groups.len())];
        for ((what, count), (_, before)) in counts(self).into_iter().zip(counts(before)) {
            if count > RULES_MAX && count > before {
                return Some(format!("{count} {what} are too many: at most {RULES_MAX}"));
            }
        }
        let is_too_large = self.bytes > BYTES_MAX && self.bytes > before.bytes;
        is_too_large.then(|| format!("the label rules are too large: at most {} GiB", BYTES_MAX >> 30))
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

    fn ids(set: &LabelSet) -> String {
        set.rules().map(|rule| rule.id).collect()
    }

    #[test]
    fn labels_end_one_after_another() {
        let mut set = LabelSet::default();
        for (id, ttl) in [("b", "2s"), ("a", ""), ("c", "1s")] {
            set.set(rule(id, ttl)).unwrap();
        }
        assert_eq!((ids(&set), set.next_end_ms()), ("abc".to_owned(), Some(1_000)));
        let later = set.at(1_000);
        assert_eq!((ids(&later), later.next_end_ms()), ("ab".to_owned(), Some(2_000)));
        assert_eq!(ids(&set.at(u64::MAX)), "a");
        assert_eq!(set.changed_since(&later).map(|rule| rule.id).collect::<Vec<_>>(), ["c"]);
        assert!(set.delete("c") && !set.delete("c") && set == later);
        assert!(set.exceeded_limit(&LabelSet::default()).is_none());
    }
}
