//! All placement rules and groups, and the changes that users make.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use scheduler::{PlacementRules, RuleError, RuleName};
use tracing::warn;

use super::record::{BadRule, Bundle, DEFAULT_GROUP, DEFAULT_ID, GroupRecord, RuleRecord, error_text};
use crate::config::ClusterConfig;

/// Most placement rules and groups. TiDB sets one group and a few rules for each table and partition with a placement policy,
/// and one more rule for TiFlash replicas. This leaves room for well over 100,000 of them.
pub const RULES_MAX: usize = 1_000_000;
/// Most bytes of all rules and groups.
pub const BYTES_MAX: usize = 512 << 20;

/// The rules and groups of a cluster. A copy is cheap, because it shares the rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleSet {
    rules: BTreeMap<RuleName, Arc<RuleRecord>>,
    /// Only groups with an index or an override. The others need no record.
    groups: BTreeMap<String, GroupRecord>,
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
        let of_rules = self.rules.keys().map(|name| &name.group_id);
        let groups: BTreeSet<&String> = of_rules.chain(self.groups.keys()).collect();
        (self.rules.len().max(1), groups.len().max(1))
    }

    /// The same set, with the default rule if there is no rule.
    #[must_use]
    pub fn with_default(&self, config: &ClusterConfig) -> RuleSet {
        let mut set = self.clone();
        if !set.has_rules() {
            set.set_rule(RuleRecord::of_config(config));
        }
        set
    }

    /// All rules, in the order in which they apply.
    #[must_use]
    pub fn rules(&self) -> Vec<&RuleRecord> {
        let index = |rule: &RuleRecord| self.groups.get(&rule.group_id).map_or(0, |group| group.index);
        let mut rules: Vec<(i64, &RuleRecord)> =
            self.rules.values().map(|rule| (index(rule), &**rule)).collect();
        let order = |(group_index, rule): &(i64, &RuleRecord)| {
            (*group_index, rule.group_id.clone(), rule.index, rule.id.clone())
        };
        rules.sort_by_cached_key(order);
        rules.into_iter().map(|(_, rule)| rule).collect()
    }

    /// The rules of a group, in the order in which they apply.
    #[must_use]
    pub fn rules_of(&self, group_id: &str) -> Vec<&RuleRecord> {
        let first = RuleName { group_id: group_id.to_owned(), id: String::new() };
        let of_group = self.rules.range(first..).take_while(|(name, _)| name.group_id == group_id);
        let mut rules: Vec<&RuleRecord> = of_group.map(|(_, rule)| &**rule).collect();
        // The sort is stable, and the rules are already sorted by ID.
        rules.sort_by_key(|rule| rule.index);
        rules
    }

    #[must_use]
    pub fn rule(&self, name: &RuleName) -> Option<&RuleRecord> {
        self.rules.get(name).map(|rule| &**rule)
    }

    /// The groups with a record or with rules, in the order in which they apply.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupRecord> {
        let mut groups = self.groups.clone();
        for name in self.rules.keys() {
            if !groups.contains_key(&name.group_id) {
                groups.insert(name.group_id.clone(), GroupRecord::plain(&name.group_id));
            }
        }
        let mut groups: Vec<GroupRecord> = groups.into_values().collect();
        // The sort is stable, and the groups are already sorted by ID.
        groups.sort_by_key(|group| group.index);
        groups
    }

    /// A group with a record or with rules.
    #[must_use]
    pub fn group(&self, id: &str) -> Option<GroupRecord> {
        let plain = || (!self.rules_of(id).is_empty()).then(|| GroupRecord::plain(id));
        self.groups.get(id).cloned().or_else(plain)
    }

    /// All groups with their rules.
    #[must_use]
    pub fn bundles(&self) -> Vec<Bundle> {
        self.groups().into_iter().map(|group| self.bundle_of(group)).collect()
    }

    /// A group with its rules. An unknown group has none.
    #[must_use]
    pub fn bundle(&self, id: &str) -> Bundle {
        self.bundle_of(self.group(id).unwrap_or_else(|| GroupRecord::plain(id)))
    }

    fn bundle_of(&self, group: GroupRecord) -> Bundle {
        let rules: Vec<RuleRecord> = self.rules_of(&group.id).into_iter().cloned().collect();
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
        self.rules.clear();
    }

    /// Adds a rule, or replaces the one with the same name.
    pub fn set_rule(&mut self, rule: RuleRecord) {
        self.rules.insert(rule.name(), Arc::new(rule));
    }

    /// Deletes a rule. It is no error if there is none.
    pub fn delete_rule(&mut self, name: &RuleName) {
        self.rules.remove(name);
    }

    /// Deletes the rules of a group whose ID begins with `prefix`.
    pub fn delete_rules(&mut self, group_id: &str, prefix: &str) {
        // A batch can have thousands of such steps, so each one visits only the rules that it deletes.
        let first = RuleName { group_id: group_id.to_owned(), id: prefix.to_owned() };
        let from_first = self.rules.range(first..).map(|(name, _)| name);
        let deleted: Vec<RuleName> = from_first
            .take_while(|name| name.group_id == group_id && name.id.starts_with(prefix))
            .cloned()
            .collect();
        for name in deleted {
            self.rules.remove(&name);
        }
    }

    /// Sets index and override of a group.
    pub fn set_group(&mut self, group: GroupRecord) -> Result<(), BadRule> {
        if group.is_plain() {
            self.groups.remove(&group.id);
            return Ok(());
        }
        if group.id.is_empty() {
            return Err(RuleRecord::default().wrong("group_id", "group ID should not be empty"));
        }
        self.groups.insert(group.id.clone(), group);
        Ok(())
    }

    /// Index and override of a group return to their defaults. Its rules stay.
    pub fn reset_group(&mut self, id: &str) {
        self.groups.remove(id);
    }

    /// Deletes the groups that `is_meant`, with their rules.
    pub fn delete_groups(&mut self, is_meant: impl Fn(&str) -> bool) {
        self.rules.retain(|name, _| !is_meant(&name.group_id));
        self.groups.retain(|id, _| !is_meant(id));
    }

    /// Replaces a group and all of its rules. A rule without a group belongs to this one.
    pub fn set_bundle(&mut self, bundle: &Bundle) -> Result<(), BadRule> {
        self.delete_groups(|id| id == bundle.group_id);
        self.add_bundle(bundle)
    }

    /// Replaces the groups in `bundles`. Without `is_partial`, all other groups are deleted.
    pub fn set_bundles(&mut self, bundles: &[Bundle], is_partial: bool) -> Result<(), BadRule> {
        if is_partial {
            let ids: BTreeSet<&str> = bundles.iter().map(|bundle| bundle.group_id.as_str()).collect();
            self.delete_groups(|id| ids.contains(id));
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
            self.set_rule(rule);
        }
        Ok(())
    }

    /// Counts the versions of the rules that were changed since `before`. New rules get the time `now_s`. A rule that was
    /// set again without a change stays as it was.
    pub fn count_versions(&mut self, before: &RuleSet, now_s: u64) {
        for (name, rule) in &mut self.rules {
            let old = before.rules.get(name);
            if old.is_some_and(|old| Arc::ptr_eq(old, rule)) {
                continue;
            }
            if let Some(old) = old.filter(|old| old.is_same_rule(rule)) {
                *rule = Arc::clone(old);
                continue;
            }
            let counted = Arc::make_mut(rule);
            counted.version = old.map_or(0, |old| old.version + 1);
            counted.create_timestamp = old.map_or(now_s, |old| old.create_timestamp);
        }
    }

    /// The rules that `before` lacks or has in another form.
    pub fn changed_since<'a>(&'a self, before: &'a RuleSet) -> impl Iterator<Item = &'a Arc<RuleRecord>> {
        let is_changed =
            |(name, rule): &(&RuleName, &Arc<RuleRecord>)| before.rules.get(*name) != Some(*rule);
        self.rules.iter().filter(is_changed).map(|(_, rule)| rule)
    }

    /// The names of the rules that `after` lacks.
    pub fn missing_in<'a>(&'a self, after: &'a RuleSet) -> impl Iterator<Item = &'a RuleName> {
        self.rules.keys().filter(move |name| !after.rules.contains_key(*name))
    }

    pub(super) fn group_records(&self) -> &BTreeMap<String, GroupRecord> {
        &self.groups
    }

    pub(super) fn rule_records(&self) -> &BTreeMap<RuleName, Arc<RuleRecord>> {
        &self.rules
    }

    /// Returns why the set is too large. `None` if it is not, or if it has not grown since `before`: rules can always be
    /// deleted.
    #[must_use]
    pub fn exceeded_limit(&self, before: &RuleSet) -> Option<String> {
        let count = self.count();
        if count > RULES_MAX && count > before.count() {
            return Some(format!("{count} placement rules and groups are too many: at most {RULES_MAX}"));
        }
        let bytes = self.bytes();
        let limit = BYTES_MAX >> 20;
        let is_too_large = bytes > BYTES_MAX && bytes > before.bytes();
        is_too_large.then(|| format!("the placement rules are too large: at most {limit} MiB"))
    }

    fn count(&self) -> usize {
        self.rules.len() + self.groups.len()
    }

    fn bytes(&self) -> usize {
        self.rules.values().map(|rule| rule.bytes()).sum::<usize>()
            + self.groups.keys().map(|id| id.len() + 64).sum::<usize>()
    }

    /// Compiles the rules for the planner. Without rules, the planner uses the one that follows from the configuration.
    pub fn compile(&self) -> Result<PlacementRules, RuleError> {
        if !self.has_rules() {
            return Ok(PlacementRules::default());
        }
        // Every rule was checked when it was set or read.
        let rules = self.rules.values().filter_map(|rule| rule.to_rule().ok()).collect();
        PlacementRules::new(rules, self.groups.values().map(GroupRecord::to_group).collect())
    }

    /// Compiles stored rules. The record of the default rule can be unreadable. If the other rules are not enough, the
    /// default rule that follows from the configuration replaces it.
    pub fn compile_stored(&self, config: &ClusterConfig) -> Result<PlacementRules, RuleError> {
        self.compile().or_else(|error| {
            let default = RuleRecord::of_config(config);
            if self.rule(&default.name()).is_some() {
                return Err(error);
            }
            let error = error_text(&error);
            warn!(%error, "the default placement rule is missing and follows from the configuration");
            let mut repaired = self.clone();
            repaired.set_rule(default);
            repaired.compile()
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rule(group: &str, id: &str, count: i64) -> RuleRecord {
        let json = json!({"group_id": group, "id": id, "role": "voter", "count": count});
        serde_json::from_value(json).unwrap()
    }

    fn names(set: &RuleSet) -> Vec<String> {
        set.rules().into_iter().map(|rule| rule.name().to_string()).collect()
    }

    fn bundle(json: serde_json::Value) -> Bundle {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn rules_are_sorted_by_group_then_index_then_id() {
        let mut set = RuleSet::default();
        for (group, id) in [("b", "2"), ("b", "1"), ("a", "1")] {
            set.set_rule(rule(group, id, 1));
        }
        set.set_rule(RuleRecord { index: -1, ..rule("b", "3", 1) });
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
        set.set_rule(rule("pd", "default", 3));
        set.set_rule(rule("t", "old", 1));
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
        first.set_rule(rule("t", "a", 1));
        first.count_versions(&RuleSet::default(), 100);
        let mut second = first.clone();
        second.set_rule(rule("t", "a", 1));
        second.count_versions(&first, 200);
        assert_eq!(second, first, "nothing has changed");
        second.set_rule(rule("t", "a", 2));
        second.count_versions(&first, 200);
        let changed: Vec<_> = second.changed_since(&first).collect();
        assert_eq!((changed.len(), changed[0].version, changed[0].create_timestamp), (1, 1, 100));
    }

    #[test]
    fn a_set_without_rules_leaves_the_planner_its_own_rule() {
        assert_eq!(RuleSet::default().compile(), Ok(PlacementRules::default()));
        let mut set = RuleSet::default();
        set.set_rule(RuleRecord { role: "learner".to_owned(), ..rule("t", "a", 1) });
        assert!(set.compile().is_err(), "no rule asks for a voter");
        let repaired = set.compile_stored(&ClusterConfig::default()).unwrap();
        assert_ne!(repaired, PlacementRules::default(), "the learner stays");
        assert!(set.exceeded_limit(&RuleSet::default()).is_none());
    }
}
