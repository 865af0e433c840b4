//! All placement rules and groups, and the changes that users make.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use scheduler::{RankedRule, RuleContents, RuleName, differences};

use super::kept::KeptRule;
use super::record::{BadRule, Bundle, DEFAULT_GROUP, DEFAULT_ID, GroupRecord, RuleRecord};
use crate::config::ClusterConfig;

/// Most placement rules and groups. TiDB sets one group and a few rules for each table and partition with a
/// placement policy, and one more rule for TiFlash replicas. The largest clusters have 3 million tables.
const RULES_MAX: usize = 16_000_000;
/// Most bytes of the records of all rules and groups.
const BYTES_MAX: usize = 4 << 30;

/// The rules and groups of a cluster, by their names. A copy is cheap, because it shares the rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleSet {
    rules: OrdMap<Arc<RuleName>, KeptRule>,
    /// Only groups with an index or an override. The others need no record.
    groups: OrdMap<Arc<str>, GroupRank>,
    contents: RuleContents,
    /// The number of groups with a record or with rules.
    group_count: usize,
    /// Roughly the size of all records.
    bytes: usize,
}

/// A group's record without its ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupRank {
    index: i64,
    is_override: bool,
}

impl GroupRank {
    pub fn record(self, id: &str) -> GroupRecord {
        GroupRecord { id: id.to_owned(), index: self.index, is_override: self.is_override }
    }
}

impl RuleRecord {
    #[must_use]
    pub fn of_config(config: &ClusterConfig) -> RuleRecord {
        let replication = &config.replication;
        RuleRecord {
            group_id: DEFAULT_GROUP.to_owned(),
            id: DEFAULT_ID.to_owned(),
            role: "voter".to_owned(),
            count: i64::try_from(replication.max_replicas).unwrap_or(i64::MAX),
            location_labels: replication.location_labels.0.clone(),
            isolation_level: replication.isolation_level.clone(),
            ..RuleRecord::default()
        }
    }
}

impl RuleSet {
    /// True once a rule was set.
    #[must_use]
    pub fn has_rules(&self) -> bool {
        !self.rules.is_empty()
    }

    /// The numbers of rules and of groups. Without a rule, the default rule and its group count.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        (self.rules.len().max(1), self.group_count.max(1))
    }

    /// The same set, with the default rule if there is no rule.
    #[must_use]
    pub fn with_default(&self, config: &ClusterConfig) -> RuleSet {
        let mut set = self.clone();
        if !set.has_rules() {
            // Only a configuration without replicas fails, and no member accepts one.
            let _ = set.set_rule(&RuleRecord::of_config(config));
        }
        set
    }

    /// All rules, in the order in which they apply. Like the other lists, it builds each record when it is read.
    pub fn rules(&self) -> impl Iterator<Item = RuleRecord> + use<> {
        self.in_order(self.rules.values().collect())
    }

    /// The rules of a group, in the order in which they apply.
    pub fn rules_of(&self, group_id: &str) -> impl ExactSizeIterator<Item = RuleRecord> + use<> {
        self.in_order(self.with_prefix(group_id, "").collect())
    }

    fn in_order(&self, by_name: Vec<&KeptRule>) -> impl ExactSizeIterator<Item = RuleRecord> + use<> {
        let ranked = by_name.into_iter().map(|kept| (self.rank(&kept.rule.name.group_id).index, kept));
        let mut rules: Vec<(i64, &KeptRule)> = ranked.collect();
        // The sort is stable, and the rules are already sorted by ID.
        rules.sort_by_key(|(group_index, kept)| (*group_index, &kept.rule.name.group_id, kept.rule.index));
        let rules: Vec<KeptRule> = rules.into_iter().map(|(_, kept)| kept.clone()).collect();
        rules.into_iter().map(|kept| kept.record())
    }

    /// The rules of a group whose ID begins with `prefix`.
    fn with_prefix<'a, 'n>(
        &'a self,
        group_id: &'n str,
        prefix: &'n str,
    ) -> impl Iterator<Item = &'a KeptRule> + use<'a, 'n> {
        let first = RuleName { group_id: group_id.to_owned(), id: prefix.to_owned() };
        let from_first = self.rules.range(first..);
        let named =
            from_first.take_while(move |(name, _)| name.group_id == group_id && name.id.starts_with(prefix));
        named.map(|(_, kept)| kept)
    }

    #[must_use]
    pub fn rule(&self, name: &RuleName) -> Option<RuleRecord> {
        self.rules.get(name).map(KeptRule::record)
    }

    fn rank(&self, group_id: &str) -> GroupRank {
        self.groups.get(group_id).copied().unwrap_or_default()
    }

    /// The groups with a record or with rules, in the order in which they apply.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupRecord> {
        let mut groups: Vec<GroupRecord> =
            self.group_ids().into_iter().map(|id| self.rank(id).record(id)).collect();
        // The sort is stable, and the groups are already sorted by ID.
        groups.sort_by_key(|group| group.index);
        groups
    }

    fn group_ids(&self) -> BTreeSet<&str> {
        self.rules
            .keys()
            .map(|name| name.group_id.as_str())
            .chain(self.groups.keys().map(|id| &**id))
            .collect()
    }

    fn has_group(&self, id: &str) -> bool {
        let first = || self.rules.get_next(&RuleName { group_id: id.to_owned(), id: String::new() });
        self.groups.contains_key(id) || first().is_some_and(|(name, _)| name.group_id == id)
    }

    /// A group with a record or with rules.
    #[must_use]
    pub fn group(&self, id: &str) -> Option<GroupRecord> {
        self.has_group(id).then(|| self.rank(id).record(id))
    }

    /// All groups with their rules.
    pub fn bundles(&self) -> impl Iterator<Item = Bundle> + use<> {
        let set = self.clone();
        self.groups().into_iter().map(move |group| set.bundle_of(group))
    }

    /// A group with its rules. An unknown group has none.
    #[must_use]
    pub fn bundle(&self, id: &str) -> Bundle {
        self.bundle_of(self.rank(id).record(id))
    }

    fn bundle_of(&self, group: GroupRecord) -> Bundle {
        let rules: Vec<RuleRecord> = self.rules_of(&group.id).collect();
        Bundle {
            group_id: group.id,
            group_index: group.index,
            group_override: group.is_override,
            rules: (!rules.is_empty()).then_some(rules),
        }
    }

    #[must_use]
    pub fn has_same_rules(&self, other: &RuleSet) -> bool {
        self.rules == other.rules
    }

    /// Leaves only the groups.
    pub fn forget_rules(&mut self) {
        for name in self.rules.clone().keys() {
            self.delete_rule(name);
        }
    }

    /// Checks a rule, and adds it or replaces the one with the same name.
    pub fn set_rule(&mut self, rule: &RuleRecord) -> Result<(), BadRule> {
        let kept = KeptRule::new(rule, &mut self.contents)?;
        self.group_count += usize::from(!self.has_group(&rule.group_id));
        self.bytes += rule.bytes();
        if let Some(old) = self.rules.insert(Arc::clone(&kept.rule.name), kept) {
            self.release(&old);
        }
        Ok(())
    }

    fn release(&mut self, old: &KeptRule) {
        self.bytes -= old.record().bytes();
        self.contents.release(&old.rule);
    }

    /// Deletes a rule. It is no error if there is none.
    pub fn delete_rule(&mut self, name: &RuleName) {
        if let Some(old) = self.rules.remove(name) {
            self.group_count -= usize::from(!self.has_group(&name.group_id));
            self.release(&old);
        }
    }

    /// Deletes the rules of a group whose ID begins with `prefix`.
    pub fn delete_rules(&mut self, group_id: &str, prefix: &str) {
        let deleted: Vec<_> =
            self.with_prefix(group_id, prefix).map(|kept| Arc::clone(&kept.rule.name)).collect();
        deleted.iter().for_each(|name| self.delete_rule(name));
    }

    /// Sets index and override of a group.
    pub fn set_group(&mut self, group: GroupRecord) -> Result<(), BadRule> {
        if group.id.is_empty() && !group.is_plain() {
            return Err(RuleRecord::default().wrong("group_id", "group ID should not be empty"));
        }
        self.reset_group(&group.id);
        if !group.is_plain() {
            self.group_count += usize::from(!self.has_group(&group.id));
            self.bytes += group_bytes(&group.id);
            self.groups
                .insert(group.id.into(), GroupRank { index: group.index, is_override: group.is_override });
        }
        Ok(())
    }

    /// Index and override of a group return to their defaults. Its rules stay.
    pub fn reset_group(&mut self, id: &str) {
        if self.groups.remove(id).is_some() {
            self.group_count -= usize::from(!self.has_group(id));
            self.bytes -= group_bytes(id);
        }
    }

    /// Deletes a group with its rules.
    pub fn delete_group(&mut self, id: &str) {
        self.delete_rules(id, "");
        self.reset_group(id);
    }

    /// Deletes the groups that `is_meant`, with their rules.
    pub fn delete_groups(&mut self, is_meant: impl Fn(&str) -> bool) {
        for id in self.clone().group_ids().into_iter().filter(|id| is_meant(id)) {
            self.delete_group(id);
        }
    }

    /// Replaces a group and all of its rules. A rule without a group belongs to this one.
    pub fn set_bundle(&mut self, bundle: &Bundle) -> Result<(), BadRule> {
        self.delete_group(&bundle.group_id);
        self.add_bundle(bundle)
    }

    /// Replaces the groups in `bundles`. Without `is_partial`, all other groups are deleted.
    pub fn set_bundles(&mut self, bundles: &[Bundle], is_partial: bool) -> Result<(), BadRule> {
        if is_partial {
            bundles.iter().for_each(|bundle| self.delete_group(&bundle.group_id));
        } else {
            *self = RuleSet::default();
        }
        bundles.iter().try_for_each(|bundle| self.add_bundle(bundle))
    }

    fn add_bundle(&mut self, bundle: &Bundle) -> Result<(), BadRule> {
        self.set_group(GroupRecord {
            id: bundle.group_id.clone(),
            index: bundle.group_index,
            is_override: bundle.group_override,
        })?;
        for rule in bundle.rules.iter().flatten() {
            let mut rule = rule.clone();
            if rule.group_id.is_empty() {
                rule.group_id.clone_from(&bundle.group_id);
            } else if !bundle.group_id.is_empty() && rule.group_id != bundle.group_id {
                let problem =
                    format!("rule group {} does not match group ID {}", rule.group_id, bundle.group_id);
                return Err(rule.wrong("group_id", &problem));
            }
            self.set_rule(&rule)?;
        }
        Ok(())
    }

    /// Counts the versions of the rules that were changed since `before`. New rules get the time `now_s`. A
    /// rule that was set again without a change stays as it was.
    pub fn count_versions(&mut self, before: &RuleSet, now_s: u64) {
        let edited = self.rules.clone();
        for (name, old, _) in differences(&before.rules, &edited) {
            let Some(new) = self.rules.get_mut(name) else { continue };
            new.version = old.map_or(0, |old| old.version.saturating_add(u64::from(!old.is_same_rule(new))));
            new.create_timestamp = old.map_or(now_s, |old| old.create_timestamp);
        }
    }

    /// The rules that `before` lacks or has in another form.
    pub fn changed_since<'a>(&'a self, before: &'a RuleSet) -> impl Iterator<Item = RuleRecord> {
        differences(&before.rules, &self.rules).filter_map(|(_, _, new)| new.map(KeptRule::record))
    }

    /// The names of the rules that `after` lacks.
    pub fn missing_in<'a>(&'a self, after: &'a RuleSet) -> impl Iterator<Item = &'a RuleName> {
        differences(&self.rules, &after.rules).filter(|(_, _, new)| new.is_none()).map(|(name, ..)| &**name)
    }

    /// The rules that the planner must remove to get from `before` to this set, and those that it must add.
    pub(super) fn ranked_changes(&self, before: &RuleSet) -> (Vec<RankedRule>, Vec<RankedRule>) {
        let (mut removed, mut added) = (Vec::new(), Vec::new());
        for (id, ..) in differences(&before.groups, &self.groups).filter(|_| before.has_rules()) {
            let unchanged =
                before.with_prefix(id, "").filter(|old| self.rules.get(&old.rule.name) == Some(old));
            for kept in unchanged {
                removed.push(before.ranked(kept));
                added.push(self.ranked(kept));
            }
        }
        for (_, old, new) in differences(&before.rules, &self.rules) {
            removed.extend(old.map(|old| before.ranked(old)));
            added.extend(new.map(|new| self.ranked(new)));
        }
        (removed, added)
    }

    fn ranked(&self, kept: &KeptRule) -> RankedRule {
        let GroupRank { index, is_override } = self.rank(&kept.rule.name.group_id);
        RankedRule { rule: Arc::clone(&kept.rule), group_index: index, group_overrides: is_override }
    }

    pub(super) fn group_records(&self) -> &OrdMap<Arc<str>, GroupRank> {
        &self.groups
    }

    pub(super) fn rule_records(&self) -> &OrdMap<Arc<RuleName>, KeptRule> {
        &self.rules
    }

    /// Returns why the set is too large. `None` if it is not, or if it has not grown since `before`: rules
    /// can always be deleted.
    #[must_use]
    pub fn exceeded_limit(&self, before: &RuleSet) -> Option<String> {
        let count = self.count();
        if count > RULES_MAX && count > before.count() {
            return Some(format!("{count} placement rules and groups are too many: at most {RULES_MAX}"));
        }
        let limit = BYTES_MAX >> 30;
        let is_too_large = self.bytes > BYTES_MAX && self.bytes > before.bytes;
        is_too_large.then(|| format!("the placement rules are too large: at most {limit} GiB"))
    }

    fn count(&self) -> usize {
        self.rules.len() + self.groups.len()
    }
}

fn group_bytes(id: &str) -> usize {
    id.len() + 64
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::placement_rules::CompiledRules;

    fn rule(group: &str, id: &str, count: i64) -> RuleRecord {
        let json = json!({"group_id": group, "id": id, "role": "voter", "count": count});
        serde_json::from_value(json).unwrap()
    }

    fn names(set: &RuleSet) -> Vec<String> {
        set.rules().map(|rule| rule.name().to_string()).collect()
    }

    fn bundle(json: serde_json::Value) -> Bundle {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn rules_are_sorted_by_group_then_index_then_id() {
        let mut set = RuleSet::default();
        for (group, id) in [("b", "2"), ("b", "1"), ("a", "1")] {
            set.set_rule(&rule(group, id, 1)).unwrap();
        }
        set.set_rule(&RuleRecord { index: -1, ..rule("b", "3", 1) }).unwrap();
        assert_eq!(names(&set), ["a/1", "b/3", "b/1", "b/2"]);
        set.set_group(GroupRecord { id: "a".to_owned(), index: 5, is_override: false }).unwrap();
        assert_eq!(names(&set), ["b/3", "b/1", "b/2", "a/1"]);
        let groups: Vec<String> = set.groups().into_iter().map(|group| group.id).collect();
        assert_eq!(groups, ["b", "a"]);
        assert!(set.group("c").is_none() && set.bundle("c").rules.is_none());
        set.delete_rules("b", "2");
        assert_eq!(names(&set), ["b/3", "b/1", "a/1"]);
        set.delete_rules("b", "");
        assert_eq!(names(&set), ["a/1"]);
    }

    #[test]
    fn bundles_replace_their_groups_or_all() {
        let mut set = RuleSet::default();
        set.set_rule(&rule("pd", "default", 3)).unwrap();
        set.set_rule(&rule("t", "old", 1)).unwrap();
        let new = bundle(
            json!({"group_id": "t", "group_index": 4, "rules": [{"id": "new", "role": "voter", "count": 2}]}),
        );
        let mut partial = set.clone();
        partial.set_bundles(std::slice::from_ref(&new), true).unwrap();
        assert_eq!(names(&partial), ["pd/default", "t/new"]);
        assert_eq!(partial.bundle("t").group_index, 4);
        set.set_bundles(&[new], false).unwrap();
        assert_eq!(names(&set), ["t/new"]);
        let other = bundle(json!({"group_id": "t", "rules": [{"group_id": "u", "id": "1"}]}));
        let refused = set.set_bundle(&other).unwrap_err();
        assert!(refused.to_string().ends_with("rule group u does not match group ID t"), "{refused}");
        set.set_bundle(&bundle(json!({"group_id": "t", "rules": null}))).unwrap();
        assert!(!set.has_rules() && set.groups().is_empty());
    }

    #[test]
    fn a_version_counts_the_changes_of_a_rule() {
        let mut first = RuleSet::default();
        first.set_rule(&rule("t", "a", 1)).unwrap();
        first.count_versions(&RuleSet::default(), 100);
        let mut second = first.clone();
        second.set_rule(&rule("t", "a", 1)).unwrap();
        second.count_versions(&first, 200);
        assert_eq!(second, first, "nothing has changed");
        second.set_rule(&rule("t", "a", 2)).unwrap();
        second.count_versions(&first, 200);
        let changed: Vec<_> = second.changed_since(&first).collect();
        assert_eq!((changed.len(), changed[0].version, changed[0].create_timestamp), (1, 1, 100));
    }

    proptest! {
        #[test]
        fn an_edited_set_has_the_totals_and_the_planner_rules_of_a_new_one(
            edits in proptest::collection::vec((0..7, "[a-h]", "[a-c]{1,2}", 0..3_i64), 1..100),
        ) {
            let (mut set, mut compiled) = (RuleSet::default(), CompiledRules::default());
            for (edit, group, id, n) in edits {
                match edit {
                    0..3 => set.set_rule(&rule(&group, &id, n + 1)).unwrap(),
                    3 => set.delete_rules(&group, &id),
                    4 => set.set_group(GroupRecord { id: group, index: n, is_override: n == 2 }).unwrap(),
                    5 => set.delete_groups(|other| other == group),
                    _ => set.reset_group(&group),
                }
                let bytes = set.rules().map(|rule| rule.bytes());
                let bytes: usize = bytes.chain(set.groups.keys().map(|id| group_bytes(id))).sum();
                prop_assert_eq!((set.group_count, set.bytes), (set.groups().len(), bytes));
                compiled = compiled.updated(&set).unwrap();
                prop_assert_eq!(compiled.rules().clone(), CompiledRules::default().updated(&set).unwrap().rules().clone());
                prop_assert_eq!(&compiled.rules().rules(), &set.rules().map(|rule| rule.to_rule().unwrap()).collect::<Vec<_>>());
            }
        }
    }
}
