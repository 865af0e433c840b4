//! Compiles rules to segments of the key space, each with its rule list.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use super::lists::{ListId, RuleLists};
use super::segments::{Segments, Span};
use super::{ListNo, PlacementRule, RuleContent, RuleError, RuleGroup, RuleName, differences};
use crate::config::KeyRange;
use crate::operator::TargetRole;

/// If more segments than this have changed, all keys count as changed. The planner's thread must not compare
/// them all.
const COMPARED_MAX: usize = 1_024;

/// All placement rules of a cluster. Without rules, which is the default, the planner uses the rule that
/// follows from `max-replicas`, `location-labels` and `isolation-level`. A copy is cheap.
#[derive(Clone, Debug, Default)]
pub struct PlacementRules {
    rules: OrdMap<RuleName, Arc<RankedRule>>,
    /// Only groups with an index or an override.
    groups: OrdMap<String, RuleGroup>,
    /// tikv/pd accepts rules that begin after the first key, and then leaves the Regions before them alone.
    /// Here, those have the configured rule.
    segments: Segments<Arc<RankedRule>, ListId>,
    lists: RuleLists,
}

/// A change of placement rules.
#[derive(Clone, Debug, Default)]
pub struct RulesChange {
    pub deleted: Vec<RuleName>,
    /// These rules are added after the deletions, and replace those with the same names.
    pub set: Vec<PlacementRule>,
    /// The new index and override of groups, which need not have rules.
    pub groups: Vec<RuleGroup>,
}

/// A rule with the settings of its group.
#[derive(Debug, PartialEq, Eq)]
struct RankedRule {
    rule: PlacementRule,
    group_index: i64,
    group_overrides: bool,
}

impl Span for Arc<RankedRule> {
    fn keys(&self) -> (&Bytes, &Bytes) {
        (&self.rule.start_key, &self.rule.end_key)
    }

    fn order(&self, other: &Self) -> Ordering {
        self.rank().cmp(&other.rank())
    }
}

impl RankedRule {
    fn rank(&self) -> (i64, &str, i64, &str) {
        (self.group_index, &self.rule.group_id, self.rule.index, &self.rule.id)
    }
}

/// Everything else follows from the rules and groups.
impl PartialEq for PlacementRules {
    fn eq(&self, other: &Self) -> bool {
        self.rules == other.rules && self.groups == other.groups
    }
}

impl Eq for PlacementRules {}

impl PlacementRules {
    /// Compiles rules. `groups` may lack groups with index 0 that override nothing, and may have groups
    /// without rules.
    ///
    /// tikv/pd refuses the same rules. A rule that a user sets must also pass
    /// [`Planner::check_rule`](crate::Planner::check_rule) and, for the keys of TiDB,
    /// [`KeyRange::check_encoding`].
    pub fn new(rules: Vec<PlacementRule>, groups: Vec<RuleGroup>) -> Result<PlacementRules, RuleError> {
        PlacementRules::default().changed(RulesChange { deleted: Vec::new(), set: rules, groups })
    }

    /// The rules after a change. Only the segments that the changed rules cover are compiled again.
    pub fn changed(&self, change: RulesChange) -> Result<PlacementRules, RuleError> {
        let (rules, groups) = self.edited(change)?;
        if rules.is_empty() {
            return Err(RuleError::NoRule);
        }
        let (mut removed, mut added) = (Vec::new(), Vec::new());
        for (_, old, new) in differences(&self.rules, &rules) {
            removed.extend(old.cloned());
            added.extend(new.cloned());
        }
        let mut lists = self.lists.edit();
        let Ok(segments) = self.segments.changed(removed, added, |spans| {
            let content = applied(spans).into_iter().map(|ranked| RuleContent::of(&ranked.rule));
            Ok::<_, Infallible>(lists.id_of(content.collect()))
        });
        for (key, old, new) in differences(self.segments.by_start(), segments.by_start()) {
            if let Some(new) = new
                && let Err(problem) = check(lists.content(new.value))
            {
                let end_key = segments.after(key).next().map_or_else(Bytes::new, |(key, _)| key.clone());
                let rules = applied(&new.spans).iter().map(|ranked| ranked.rule.name()).collect();
                return Err(RuleError::Range { start_key: key.clone(), end_key, problem, rules });
            }
            lists.move_segment(key, old.map(|old| old.value), new.map(|new| new.value));
        }
        Ok(PlacementRules { rules, groups, segments, lists: lists.finish() })
    }

    fn edited(&self, change: RulesChange) -> Result<Edited, RuleError> {
        let (mut rules, mut groups) = (self.rules.clone(), self.groups.clone());
        for name in &change.deleted {
            rules.remove(name);
        }
        change.set.iter().try_for_each(PlacementRule::check)?;
        let mut set = BTreeMap::new();
        for rule in change.set {
            if let Some(twice) = set.insert(rule.name(), rule) {
                return Err(RuleError::Twice(twice.name()));
            }
        }
        for group in change.groups {
            let first = RuleName { group_id: group.id.clone(), id: String::new() };
            for (name, ranked) in rules.range(first..).take_while(|(name, _)| name.group_id == group.id) {
                set.entry(name.clone()).or_insert_with(|| ranked.rule.clone());
            }
            if group.index == 0 && !group.is_override {
                groups.remove(&group.id);
            } else {
                groups.insert(group.id.clone(), group);
            }
        }
        for (name, rule) in set {
            let group = groups.get(&rule.group_id);
            let (group_index, group_overrides) = group.map_or((0, false), |it| (it.index, it.is_override));
            rules.insert(name, Arc::new(RankedRule { rule, group_index, group_overrides }));
        }
        Ok((rules, groups))
    }

    /// All rules, in the order in which they apply.
    #[must_use]
    pub fn rules(&self) -> Vec<&PlacementRule> {
        self.rules_where(|_| true)
    }

    /// The wanted rules, in the order in which they apply.
    pub fn rules_where(&self, is_wanted: impl Fn(&PlacementRule) -> bool) -> Vec<&PlacementRule> {
        let mut all: Vec<_> = self.rules.values().filter(|ranked| is_wanted(&ranked.rule)).collect();
        all.sort_by_key(|ranked| ranked.rank());
        all.into_iter().map(|ranked| &ranked.rule).collect()
    }

    /// The groups with an index or an override.
    pub fn groups(&self) -> impl Iterator<Item = &RuleGroup> {
        self.groups.values()
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.rules.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// The rules that apply to a key range, after overrides. None when the range has several rule lists, so
    /// that a Region with this range has to be split first.
    #[must_use]
    pub fn applied_to(&self, start_key: &[u8], end_key: &[u8]) -> Option<Vec<&PlacementRule>> {
        (!self.crosses(start_key, end_key)).then(|| self.applied_at(start_key).collect())
    }

    /// The keys inside the range, after its start, where other rules begin.
    pub fn split_keys<'a>(
        &'a self,
        start_key: &[u8],
        end_key: &'a [u8],
    ) -> impl Iterator<Item = &'a Bytes> + use<'a> {
        let keys = self.segments.after(start_key).map(|(key, _)| key);
        keys.take_while(move |key| end_key.is_empty() || key.as_ref() < end_key)
    }

    /// The key ranges whose Regions must be checked after these rules have replaced `old`, in key order:
    /// their rule list has changed, or they must be split. A range that ends at its start key stands for the
    /// Region with that key.
    pub(crate) fn changed_since(&self, old: &PlacementRules) -> Vec<KeyRange> {
        let differing = differences(old.segments.by_start(), self.segments.by_start());
        let mut changed: Vec<KeyRange> = Vec::new();
        for (nth, (key, old_segment, _)) in differing.enumerate() {
            if nth == COMPARED_MAX {
                return vec![KeyRange::default()];
            }
            let end_key = if self.content_at(key) != old.content_at(key) {
                let next = [self, old].map(|rules| rules.split_keys(key, b"").next());
                next.into_iter().flatten().min().cloned().unwrap_or_default()
            } else if old_segment.is_none() && !key.is_empty() {
                key.clone()
            } else {
                continue;
            };
            match changed.last_mut().filter(|last| last.end_key == key) {
                Some(last) => last.end_key = end_key,
                None => changed.push(KeyRange { start_key: key.clone(), end_key }),
            }
        }
        changed
    }

    /// The rule list of a key. None for the configured one.
    fn content_at(&self, key: &[u8]) -> Option<&[RuleContent]> {
        self.segments.at(key).map(|segment| self.lists.content(segment.value))
    }

    pub(crate) fn crosses(&self, start_key: &[u8], end_key: &[u8]) -> bool {
        self.split_keys(start_key, end_key).next().is_some()
    }

    /// The rule lists after the configured one, in the order of their numbers. The names are those in the
    /// first segment with the list.
    pub(crate) fn lists(&self) -> impl Iterator<Item = Vec<(RuleName, &RuleContent)>> {
        let named = |(key, content): (&Bytes, _)| {
            self.applied_at(key).map(PlacementRule::name).zip(<[_]>::iter(content)).collect()
        };
        self.lists.used().map(named)
    }

    /// True if both ask the same of the stores under the same names, although perhaps for other keys.
    #[must_use]
    pub fn has_same_lists(&self, other: &PlacementRules) -> bool {
        self.uses_configured() == other.uses_configured() && self.lists().eq(other.lists())
    }

    pub(crate) fn list_at(&self, key: &[u8]) -> ListNo {
        self.segments.at(key).map_or(ListNo::CONFIGURED, |segment| self.lists.no(segment.value))
    }

    /// True when some keys have no rule and therefore use the configured one.
    pub(crate) fn uses_configured(&self) -> bool {
        self.segments.by_start().get_min().is_none_or(|(first, _)| !first.is_empty())
    }

    /// The name of a rule in the list of this key. Keys without a rule have the configured one.
    pub(crate) fn name_at(&self, key: &[u8], nth: usize) -> RuleName {
        self.applied_at(key).nth(nth).map_or_else(RuleName::configured, PlacementRule::name)
    }

    /// Group and ID of each rule that applies to some keys of the range, in the order in which they apply.
    #[must_use]
    pub fn names_within(&self, start_key: &[u8], end_key: &[u8]) -> Vec<(&str, &str)> {
        let first = self.segments.at(start_key);
        let later = self.segments.after(start_key);
        let later = later.take_while(|(key, _)| end_key.is_empty() || key.as_ref() < end_key);
        let segments = first.into_iter().chain(later.map(|(_, segment)| segment));
        let mut ranks: Vec<_> =
            segments.flat_map(|segment| applied(&segment.spans)).map(RankedRule::rank).collect();
        ranks.sort_unstable();
        ranks.dedup();
        let configured = first.is_none().then_some(RuleName::CONFIGURED);
        configured.into_iter().chain(ranks.into_iter().map(|(_, group, _, id)| (group, id))).collect()
    }

    fn applied_at<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = &'a PlacementRule> + use<'a> {
        applied(self.segments.spans_at(key)).into_iter().map(|ranked| &ranked.rule)
    }
}

type Edited = (OrdMap<RuleName, Arc<RankedRule>>, OrdMap<String, RuleGroup>);

/// The rules of a segment that are left after overrides.
fn applied(all: &[Arc<RankedRule>]) -> Vec<&RankedRule> {
    let mut left: Vec<&RankedRule> = Vec::new();
    for group in all.chunk_by(|one, next| one.rule.group_id == next.rule.group_id) {
        if group[0].group_overrides {
            left.clear();
        }
        let first = group.iter().rposition(|ranked| ranked.rule.is_override).unwrap_or(0);
        left.extend(group[first..].iter().map(|ranked| &**ranked));
    }
    left
}

fn check(list: &[RuleContent]) -> Result<(), &'static str> {
    let count = |role| {
        let rules = list.iter().filter(|rule| rule.role == role);
        rules.fold(0_usize, |sum, rule| sum.saturating_add(rule.count))
    };
    match (count(TargetRole::Leader), count(TargetRole::Voter)) {
        _ if list.is_empty() => Err("no rule applies"),
        (2.., _) => Err("the rules ask for more than one leader"),
        (0, 0) => Err("no rule asks for a leader or a voter"),
        (_, _) => Ok(()),
    }
}
