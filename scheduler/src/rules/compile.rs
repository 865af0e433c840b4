//! Compiles rules to segments of the key space, each with its rule list.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::lists::{ListId, RuleLists};
use super::segments::{Key, Segments, Span};
use super::{
    CompactRule, ListNo, PlacementRule, RuleContent, RuleContents, RuleError, RuleGroup, RuleName,
    differences,
};
use crate::config::KeyRange;
use crate::operator::TargetRole;

/// If more segments than this have changed, all keys count as changed. The planner's thread must not compare
/// them all. It leaves room for 100 DDL statements per second between two surveys, which would otherwise check
/// all Regions again.
const COMPARED_MAX: usize = 8_192;

/// All placement rules of a cluster, by their keys. Without rules, which is the default, the planner uses the
/// rule that follows from `max-replicas`, `location-labels` and `isolation-level`. A copy is cheap.
#[derive(Clone, Debug, Default)]
pub struct PlacementRules {
    /// tikv/pd accepts rules that begin after the first key, and then leaves the Regions before them alone.
    /// Here, those have the configured rule.
    segments: Segments<RankedRule, ListId>,
    lists: RuleLists,
    len: usize,
}

/// A rule with the settings of its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RankedRule {
    pub rule: Arc<CompactRule>,
    pub group_index: i64,
    pub group_overrides: bool,
}

impl Span for RankedRule {
    fn keys(&self) -> (&Key, &Key) {
        (&self.rule.start_key, &self.rule.end_key)
    }

    fn order(&self, other: &Self) -> Ordering {
        self.rank().cmp(&other.rank())
    }
}

impl RankedRule {
    /// The rules of a key apply in this order.
    fn rank(&self) -> (i64, &str, i64, &str) {
        (self.group_index, &self.rule.name.group_id, self.rule.index, &self.rule.name.id)
    }
}

/// The IDs of the lists do not count, because they depend on the order of the changes.
impl PartialEq for PlacementRules {
    fn eq(&self, other: &Self) -> bool {
        let mut differing = differences(self.segments.by_start(), other.segments.by_start());
        differing.all(|(_, one, other)| one.map(|it| &it.spans) == other.map(|it| &it.spans))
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
        let groups: BTreeMap<&str, &RuleGroup> =
            groups.iter().map(|group| (group.id.as_str(), group)).collect();
        let (mut contents, mut ranked) = (RuleContents::default(), BTreeMap::new());
        for rule in rules {
            let group = groups.get(rule.group_id.as_str());
            let (group_index, group_overrides) = group.map_or((0, false), |it| (it.index, it.is_override));
            let (name, rule) = (rule.name(), contents.compact(rule)?);
            if ranked.insert(name.clone(), RankedRule { rule, group_index, group_overrides }).is_some() {
                return Err(RuleError::Twice(name));
            }
        }
        PlacementRules::default().changed(Vec::new(), ranked.into_values().collect())
    }

    /// The rules without those in `removed`, which must be among them, and with those in `added`, whose names
    /// must then be free. Only the segments that these rules cover are compiled again.
    pub fn changed(
        &self,
        removed: Vec<RankedRule>,
        added: Vec<RankedRule>,
    ) -> Result<PlacementRules, RuleError> {
        let len = self.len + added.len() - removed.len();
        if len == 0 {
            return Err(RuleError::NoRule);
        }
        let mut lists = self.lists.edit();
        let Ok(segments) = self.segments.changed(removed, added, |_, _, spans| {
            let content = applied(spans).into_iter().map(|ranked| Arc::clone(&ranked.rule.content));
            Ok::<_, !>(lists.id_of(content.collect()))
        });
        for (key, old, new) in differences(self.segments.by_start(), segments.by_start()) {
            if let Some(new) = new
                && let Err(problem) = check(lists.content(new.value))
            {
                let (start_key, end_key) = (Bytes::copy_from_slice(key), segments.shared_end(&segments, key));
                let rules =
                    applied(&new.spans).iter().map(|ranked| RuleName::clone(&ranked.rule.name)).collect();
                return Err(RuleError::Range { start_key, end_key, problem, rules });
            }
            lists.move_segment(key, old.map(|old| old.value), new.map(|new| new.value));
        }
        Ok(PlacementRules { segments, lists: lists.finish(), len })
    }

    /// All rules, in the order in which they apply.
    #[must_use]
    pub fn rules(&self) -> Vec<PlacementRule> {
        self.first_rules(usize::MAX, |_, _| true)
    }

    /// The first `limit` rules whose group and ID `is_wanted` accepts, in the order in which they apply.
    pub fn first_rules(
        &self,
        limit: usize,
        mut is_wanted: impl FnMut(&str, &str) -> bool,
    ) -> Vec<PlacementRule> {
        let mut first = BTreeMap::new();
        for ranked in self.segments.spans().filter(|it| is_wanted(&it.rule.name.group_id, &it.rule.name.id)) {
            let rank = ranked.rank();
            if first.len() < limit || first.last_key_value().is_some_and(|(last, _)| rank < *last) {
                first.insert(rank, &ranked.rule);
            }
            if first.len() > limit {
                first.pop_last();
            }
        }
        first.into_values().map(|rule| rule.to_rule()).collect()
    }

    /// The groups of the rules that have an index or an override.
    #[must_use]
    pub fn groups(&self) -> Vec<RuleGroup> {
        let special =
            self.segments.spans().filter(|ranked| ranked.group_index != 0 || ranked.group_overrides);
        let by_id: BTreeMap<&String, &RankedRule> = special.map(|it| (&it.rule.name.group_id, it)).collect();
        let group = |(id, of): (&String, &RankedRule)| RuleGroup {
            id: id.clone(),
            index: of.group_index,
            is_override: of.group_overrides,
        };
        by_id.into_iter().map(group).collect()
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The rules that apply to a key range, after overrides. None when the range has several rule lists, so
    /// that a Region with this range has to be split first.
    #[must_use]
    pub fn applied_to(&self, start_key: &[u8], end_key: &[u8]) -> Option<Vec<PlacementRule>> {
        (!self.crosses(start_key, end_key))
            .then(|| self.applied_at(start_key).map(CompactRule::to_rule).collect())
    }

    /// The keys inside the range, after its start, where other rules begin.
    pub fn split_keys<'a>(
        &'a self,
        start_key: &[u8],
        end_key: &'a [u8],
    ) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.segments.within(start_key, end_key).map(|(key, _)| key)
    }

    /// The same keys, each with the list that begins there.
    pub(crate) fn lists_within<'a>(
        &'a self,
        start_key: &[u8],
        end_key: &'a [u8],
    ) -> impl Iterator<Item = (&'a [u8], ListNo)> + use<'a> {
        self.segments.within(start_key, end_key).map(|(key, segment)| (key, self.lists.no(segment.value)))
    }

    /// The key ranges whose Regions must be checked after these rules have replaced `old`, in key order:
    /// their rule list has changed, or they must be split. A range that ends at its start key stands for the
    /// Region with that key.
    pub(crate) fn changed_since(&self, old: &PlacementRules) -> Vec<KeyRange> {
        if self.len.abs_diff(old.len) > COMPARED_MAX {
            return vec![KeyRange::default()];
        }
        let differing = differences(old.segments.by_start(), self.segments.by_start());
        let mut changed: Vec<KeyRange> = Vec::new();
        for (nth, (key, old_segment, _)) in differing.enumerate() {
            if nth == COMPARED_MAX {
                return vec![KeyRange::default()];
            }
            let key = Bytes::copy_from_slice(key);
            let end_key = if self.content_at(&key) != old.content_at(&key) {
                self.segments.shared_end(&old.segments, &key)
            } else if old_segment.is_none() && !key.is_empty() {
                key.clone()
            } else {
                continue;
            };
            match changed.last_mut().filter(|last| last.end_key == key) {
                Some(last) => last.end_key = end_key,
                None => changed.push(KeyRange { start_key: key, end_key }),
            }
        }
        changed
    }

    /// The rule list of a key. None for the configured one.
    fn content_at(&self, key: &[u8]) -> Option<&[Arc<RuleContent>]> {
        self.segments.at(key).map(|segment| self.lists.content(segment.value))
    }

    pub(crate) fn crosses(&self, start_key: &[u8], end_key: &[u8]) -> bool {
        self.split_keys(start_key, end_key).next().is_some()
    }

    /// The rule lists after the configured one, in the order of their numbers. The names are those in the
    /// first segment with the list.
    pub(crate) fn lists(&self) -> impl Iterator<Item = Vec<(&Arc<RuleName>, &Arc<RuleContent>)>> {
        self.lists
            .first_keys()
            .map(|key| self.applied_at(key).map(|rule| (&rule.name, &rule.content)).collect())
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
        self.applied_at(key).nth(nth).map_or_else(RuleName::configured, |rule| RuleName::clone(&rule.name))
    }

    /// Group and ID of each rule that applies to some keys of the range, in the order in which they apply.
    #[must_use]
    pub fn names_within(&self, start_key: &[u8], end_key: &[u8]) -> Vec<(&str, &str)> {
        let first = self.segments.at(start_key);
        let later = self.segments.within(start_key, end_key);
        let segments = first.into_iter().chain(later.map(|(_, segment)| segment));
        let mut ranks: Vec<_> =
            segments.flat_map(|segment| applied(&segment.spans)).map(RankedRule::rank).collect();
        ranks.sort_unstable();
        ranks.dedup();
        let configured = first.is_none().then_some(RuleName::CONFIGURED);
        configured.into_iter().chain(ranks.into_iter().map(|(_, group, _, id)| (group, id))).collect()
    }

    fn applied_at<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = &'a CompactRule> + use<'a> {
        applied(self.segments.spans_at(key)).into_iter().map(|ranked| &*ranked.rule)
    }
}

/// The rules of a segment that are left after overrides.
fn applied(all: &[RankedRule]) -> Vec<&RankedRule> {
    let mut left: Vec<&RankedRule> = Vec::new();
    for group in all.chunk_by(|one, next| one.rule.name.group_id == next.rule.name.group_id) {
        if group[0].group_overrides {
            left.clear();
        }
        let first = group.iter().rposition(|ranked| ranked.rule.is_override).unwrap_or(0);
        left.extend(&group[first..]);
    }
    left
}

fn check(list: &[Arc<RuleContent>]) -> Result<(), &'static str> {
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
