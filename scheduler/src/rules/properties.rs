//! Rules that went through random changes give the same responses as rules compiled at once, and as a plain
//! reading of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::config::KeyRange;
use crate::operator::TargetRole;

/// Enough borders for maps with several levels.
const KEYS: u8 = 60;

fn key(n: u8) -> Bytes {
    if n == 0 || n >= KEYS { Bytes::new() } else { Bytes::from(vec![n]) }
}

fn all_keys() -> impl Iterator<Item = Bytes> {
    (0..KEYS).map(key)
}

/// The end of a range that has only this key.
fn just(key: &Bytes) -> Vec<u8> {
    [key.as_ref(), b"\0"].concat()
}

fn range() -> impl Strategy<Value = KeyRange> {
    let length = prop_oneof![6 => 1..4_u8, 1 => 1..KEYS];
    (0..KEYS, length)
        .prop_map(|(start, length)| KeyRange { start_key: key(start), end_key: key(start + length) })
}

fn group_id() -> impl Strategy<Value = String> {
    (0..6).prop_map(|n| if n == 0 { "pd".to_owned() } else { format!("g{n}") })
}

fn name() -> impl Strategy<Value = RuleName> {
    (group_id(), 0..6_u8).prop_map(|(group_id, id)| RuleName { group_id, id: id.to_string() })
}

#[derive(Clone, Debug, Default)]
struct RulesChange {
    deleted: Vec<RuleName>,
    set: Vec<PlacementRule>,
    groups: Vec<RuleGroup>,
}

fn placement_change() -> impl Strategy<Value = RulesChange> {
    use TargetRole::{Leader, Learner, Voter};
    let role = select(vec![Voter, Voter, Voter, Voter, Learner, Leader]);
    let rule = (name(), range(), role, 0..3_i64, any::<bool>());
    let rule = rule.prop_map(|(name, range, role, index, is_override)| PlacementRule {
        index,
        is_override,
        start_key: range.start_key,
        end_key: range.end_key,
        ..PlacementRule::new(&name.group_id, &name.id, role, 1)
    });
    let group = (group_id(), -1..2_i64, any::<bool>());
    let group = group.prop_map(|(id, index, is_override)| RuleGroup { id, index, is_override });
    (vec(name(), 0..3), vec(rule, 0..4), vec(group, 0..2)).prop_map(|(deleted, set, groups)| {
        let set: BTreeMap<_, _> = set.into_iter().map(|rule| (rule.name(), rule)).collect();
        RulesChange { deleted, set: set.into_values().collect(), groups }
    })
}

/// The rules and groups as users have written them.
#[derive(Clone, Default)]
struct Written {
    rules: BTreeMap<RuleName, PlacementRule>,
    groups: BTreeMap<String, RuleGroup>,
}

impl Written {
    fn changed(&self, change: &RulesChange) -> Written {
        let mut new = self.clone();
        new.rules.retain(|name, _| !change.deleted.contains(name));
        new.rules.extend(change.set.iter().map(|rule| (rule.name(), rule.clone())));
        new.groups.extend(change.groups.iter().map(|group| (group.id.clone(), group.clone())));
        new
    }

    fn compile(&self) -> Result<PlacementRules, RuleError> {
        PlacementRules::new(self.rules.values().cloned().collect(), self.groups.values().cloned().collect())
    }

    fn ranked(&self) -> Vec<RankedRule> {
        let ranked = |rule: &PlacementRule| {
            let group = self.groups.get(&rule.group_id).cloned().unwrap_or_default();
            let rule = RuleContents::default().compact(rule.clone()).unwrap();
            RankedRule { rule, group_index: group.index, group_overrides: group.is_override }
        };
        self.rules.values().map(ranked).collect()
    }

    fn missing_in(&self, other: &Written) -> Vec<RankedRule> {
        let others = other.ranked();
        self.ranked().into_iter().filter(|rule| !others.contains(rule)).collect()
    }

    /// The rules for this key that no later one overrides.
    fn applied(&self, key: &[u8]) -> Vec<PlacementRule> {
        let group = |rule: &PlacementRule| self.groups.get(&rule.group_id).cloned().unwrap_or_default();
        let mut all: Vec<&PlacementRule> = self.rules.values().filter(|rule| rule.covers(key)).collect();
        all.sort_by_key(|rule| (group(rule).index, &rule.group_id, rule.index, &rule.id));
        let overrides = |later: &PlacementRule, rule: &PlacementRule| {
            if later.group_id == rule.group_id { later.is_override } else { group(later).is_override }
        };
        let stays = |at: &usize| !all[at + 1..].iter().any(|later| overrides(later, all[*at]));
        (0..all.len()).filter(stays).map(|at| all[at].clone()).collect()
    }

    fn content(&self, key: &[u8]) -> Vec<Arc<RuleContent>> {
        let content = |rule| Arc::clone(&RuleContents::default().compact(rule).unwrap().content);
        self.applied(key).into_iter().map(content).collect()
    }

    fn borders(&self) -> BTreeSet<&Bytes> {
        let keys = self.rules.values().flat_map(|rule| [&rule.start_key, &rule.end_key]);
        keys.filter(|key| !key.is_empty()).collect()
    }
}

fn label_id() -> impl Strategy<Value = String> {
    (0..30).prop_map(|n| format!("r{n}"))
}

fn label_rule() -> impl Strategy<Value = LabelRule> {
    let label = (select(vec!["schedule", "k"]), select(vec!["deny", "allow"]));
    let label = label.prop_map(|(key, value)| RegionLabel { key: key.to_owned(), value: value.to_owned() });
    let rule = (label_id(), 0..3_i64, vec(label, 1..3), vec(range(), 1..4), any::<(bool, bool)>());
    rule.prop_map(|(id, index, labels, ranges, (splits, has_group))| {
        let affinity = has_group.then(|| AffinityGroup { id: id.clone(), stores: Vec::new() });
        LabelRule { id, index, labels, ranges, splits, affinity }
    })
}

fn missing_labels(
    rules: &BTreeMap<String, LabelRule>,
    others: &BTreeMap<String, LabelRule>,
) -> Vec<Arc<CompactLabelRule>> {
    let missing = rules.values().filter(|rule| others.get(&rule.id) != Some(rule));
    missing.map(|rule| Arc::new(CompactLabelRule::new(rule.clone()))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn changed_placement_rules_equal_those_compiled_at_once(
        first_key in 0..3_u8,
        changes in vec(placement_change(), 1..30),
    ) {
        let first = PlacementRule { start_key: key(first_key), ..PlacementRule::new("pd", "0", TargetRole::Voter, 3) };
        let first = RulesChange { set: vec![first], ..RulesChange::default() };
        let (mut written, mut rules) = (Written::default(), PlacementRules::default());
        for change in std::iter::once(first).chain(changes) {
            let next = written.changed(&change);
            let changed = rules.changed(written.missing_in(&next), next.missing_in(&written));
            let at_once = next.compile();
            prop_assert_eq!(&changed, &at_once);
            let (Ok(changed), Ok(at_once)) = (changed, at_once) else { continue };
            prop_assert!(changed.split_keys(b"", b"").eq(next.borders()));
            prop_assert!(changed.lists().eq(at_once.lists()));
            prop_assert_eq!(changed.len(), next.rules.len());
            prop_assert_eq!(&PlacementRules::new(changed.rules(), changed.groups()).unwrap(), &changed);
            let (lists, to_check): (Vec<_>, _) = (changed.lists().collect(), changed.changed_since(&rules));
            for key in all_keys() {
                prop_assert_eq!(changed.applied_to(&key, &just(&key)), Some(next.applied(&key)));
                let list = changed.list_at(&key).index().checked_sub(1).map_or(&[][..], |at| &lists[at]);
                prop_assert!(list.iter().map(|(_, content)| *content).eq(&next.content(&key)));
                let is_checked = to_check.iter().any(|range| range.contains(&key, &just(&key)));
                prop_assert_eq!(is_checked, next.content(&key) != written.content(&key));
            }
            for key in next.borders().difference(&written.borders()) {
                let reaches = |range: &KeyRange| range.end_key.is_empty() || range.end_key >= *key;
                prop_assert!(to_check.iter().any(|range| range.start_key <= *key && reaches(range)));
            }
            (written, rules) = (next, changed);
        }
    }

    #[test]
    fn changed_label_rules_equal_a_plain_reading(
        changes in vec((vec(label_id(), 0..4), vec(label_rule(), 0..4)), 1..30),
    ) {
        let (mut written, mut labels) = (BTreeMap::<String, LabelRule>::new(), RegionLabels::default());
        let mut old_borders = BTreeSet::new();
        for (deleted, set) in changes {
            let old = written.clone();
            written.retain(|id, _| !deleted.contains(id));
            written.extend(set.iter().map(|rule| (rule.id.clone(), rule.clone())));
            let changed = labels.changed(&missing_labels(&old, &written), &missing_labels(&written, &old)).unwrap();
            prop_assert!(changed.rules().iter().eq(written.values()));
            prop_assert_eq!(&changed, &RegionLabels::new(changed.rules()).unwrap());
            let reported: Vec<KeyRange> = changed.changed_since(&labels).collect();
            for key in all_keys() {
                let covers = |range: &KeyRange| range.contains(&key, &just(&key));
                let at_key = |rule: &LabelRule| {
                    let ranges = rule.ranges.iter().cloned().enumerate().filter(|(_, range)| covers(range));
                    ranges.map(|range| (range, LabelRule { ranges: Vec::new(), ..rule.clone() })).collect::<Vec<_>>()
                };
                let has_changed = old.values().flat_map(at_key).ne(written.values().flat_map(at_key));
                prop_assert_eq!(reported.iter().any(covers), has_changed);
            }
            let mut ranked: Vec<&LabelRule> = written.values().collect();
            ranked.sort_by_key(|rule| -rule.index);
            for (start, end) in (0..KEYS).flat_map(|n| [(key(n), key(n + 1)), (key(n), key(n + 3))]) {
                let contains = |rule: &&&LabelRule| rule.ranges.iter().any(|range| range.contains(&start, &end));
                let all = ranked.iter().filter(contains).flat_map(|rule| &rule.labels);
                let first_wins = all.rev().map(|label| (label.key.as_str(), label.value.as_str()));
                prop_assert_eq!(changed.of_region(&start, &end), first_wins.collect::<BTreeMap<_, _>>());
            }
            let ranges = written.values().filter(|rule| rule.splits).flat_map(|rule| rule.ranges.clone());
            let borders: BTreeSet<Bytes> =
                ranges.flat_map(|range| [range.start_key, range.end_key]).filter(|key| !key.is_empty()).collect();
            prop_assert!(changed.split_keys(b"", b"").eq(&borders));
            prop_assert!(changed.new_borders(&labels).eq(borders.difference(&old_borders)));
            let deny = RegionLabel { key: "schedule".to_owned(), value: "deny".to_owned() };
            ranked.retain(|rule| rule.labels.contains(&deny));
            prop_assert!(changed.limiting_rules().into_iter().map(CompactLabelRule::to_rule).eq(ranked.into_iter().cloned()));
            prop_assert!(changed.groups().eq(written.values().filter_map(|rule| rule.affinity.as_ref())));
            (labels, old_borders) = (changed, borders);
        }
    }
}
