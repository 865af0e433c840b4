//! Compiles rules to segments of the key space, each with its rule list.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::cuts::cuts;
use super::{LabelConstraint, PlacementRule, RuleError, RuleGroup, RuleName};
use crate::config::KeyRange;
use crate::operator::TargetRole;

/// All placement rules of a cluster. Without rules, which is the default, the planner uses the rule that follows from
/// `max-replicas`, `location-labels` and `isolation-level`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementRules {
    /// In the order in which they apply.
    rules: Vec<PlacementRule>,
    groups: Vec<RuleGroup>,
    /// In key order. Together they cover all keys. Empty without rules.
    segments: Vec<RuleSegment>,
    lists: Vec<Vec<RuleContent>>,
}

/// The number of a rule list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ListNo(u32);

/// What a rule asks for, without its name and its keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RuleContent {
    pub role: TargetRole,
    pub is_witness: bool,
    pub count: usize,
    pub label_constraints: Vec<LabelConstraint>,
    pub location_labels: Vec<String>,
    pub isolation_level: String,
}

/// Keys with the same rules, up to the start key of the next segment.
#[derive(Clone, Debug, PartialEq, Eq)]
struct RuleSegment {
    start_key: Bytes,
    list: ListNo,
    /// Indexes of the rules that apply, after overrides.
    applied: Box<[u32]>,
}

impl ListNo {
    /// The list with the one rule that follows from the configuration.
    pub const CONFIGURED: ListNo = ListNo(0);

    /// The index in a list of lists that starts with the configured one.
    pub const fn index(self) -> usize {
        self.0 as usize
    }

    pub const fn of_index(index: u32) -> ListNo {
        ListNo(index)
    }
}

impl PlacementRules {
    /// Compiles rules. `groups` may lack groups with index 0 that override nothing, and may have groups without rules.
    ///
    /// tikv/pd refuses the same rules. A rule that a user sets must also pass
    /// [`Planner::check_rule`](crate::Planner::check_rule) and, for the keys of TiDB, [`KeyRange::check_encoding`].
    pub fn new(mut rules: Vec<PlacementRule>, groups: Vec<RuleGroup>) -> Result<PlacementRules, RuleError> {
        rules.iter().try_for_each(PlacementRule::check)?;
        let by_id: BTreeMap<&str, &RuleGroup> =
            groups.iter().map(|group| (group.id.as_str(), group)).collect();
        let group_index =
            |rule: &PlacementRule| by_id.get(rule.group_id.as_str()).map_or(0, |group| group.index);
        rules.sort_by(|a, b| {
            let order = |rule: &PlacementRule| (group_index(rule), rule.index);
            let ((a_group, a_index), (b_group, b_index)) = (order(a), order(b));
            a_group
                .cmp(&b_group)
                .then_with(|| a.group_id.cmp(&b.group_id))
                .then(a_index.cmp(&b_index))
                .then_with(|| a.id.cmp(&b.id))
        });
        let mut names = BTreeSet::new();
        if let Some(twice) = rules.iter().find(|rule| !names.insert((&rule.group_id, &rule.id))) {
            return Err(RuleError::Twice(twice.name()));
        }
        let overrides =
            |rule: &PlacementRule| by_id.get(rule.group_id.as_str()).is_some_and(|g| g.is_override);
        let (segments, lists) = Cutter { rules: &rules, overrides: &overrides }.cut()?;
        Ok(PlacementRules { segments, lists, rules, groups })
    }

    /// All rules, in the order in which they apply.
    #[must_use]
    pub fn rules(&self) -> &[PlacementRule] {
        &self.rules
    }

    /// The groups as they were given.
    #[must_use]
    pub fn groups(&self) -> &[RuleGroup] {
        &self.groups
    }

    /// The rules that apply to a key range, after overrides. None when the range has several rule lists, so that a Region
    /// with this range has to be split first.
    #[must_use]
    pub fn applied_to(&self, start_key: &[u8], end_key: &[u8]) -> Option<Vec<&PlacementRule>> {
        if self.crosses(start_key, end_key) {
            return None;
        }
        let applied = self.segment_at(start_key).map_or(&[][..], |segment| &segment.applied);
        Some(applied.iter().map(|at| &self.rules[*at as usize]).collect())
    }

    /// The keys inside the range, after its start, where other rules begin.
    pub fn split_keys<'a>(
        &'a self,
        start_key: &[u8],
        end_key: &'a [u8],
    ) -> impl Iterator<Item = &'a Bytes> + 'a {
        let first = self.segments.partition_point(|segment| segment.start_key.as_ref() <= start_key);
        let keys = self.segments[first..].iter().map(|segment| &segment.start_key);
        keys.take_while(move |key| end_key.is_empty() || key.as_ref() < end_key)
    }

    /// The key ranges whose Regions must be checked after these rules have replaced `old`: their rule list has
    /// changed, or they must be split.
    pub(crate) fn changed_since(&self, old: &PlacementRules) -> Vec<KeyRange> {
        // This runs on the planner's thread for each new table, so it walks through both lists only once.
        let (mut new_rest, mut old_rest) = (self.segments.iter().peekable(), old.segments.iter().peekable());
        let (mut new_list, mut old_list) = (ListNo::CONFIGURED, ListNo::CONFIGURED);
        let mut changed: Vec<KeyRange> = Vec::new();
        let first = Bytes::new();
        let mut next = Some(&first);
        while let Some(key) = next {
            let new_segment = new_rest.next_if(|segment| segment.start_key == key);
            let old_segment = old_rest.next_if(|segment| segment.start_key == key);
            new_list = new_segment.map_or(new_list, |segment| segment.list);
            old_list = old_segment.map_or(old_list, |segment| segment.list);
            let following = [new_rest.peek().copied(), old_rest.peek().copied()];
            next = following.into_iter().flatten().map(|segment| &segment.start_key).min();
            let is_cut = new_segment.is_some() && old_segment.is_none();
            if is_cut || self.content(new_list) != old.content(old_list) {
                let end_key = next.cloned().unwrap_or_default();
                match changed.last_mut().filter(|last| last.end_key == key) {
                    Some(last) => last.end_key = end_key,
                    None => changed.push(KeyRange { start_key: key.clone(), end_key }),
                }
            }
        }
        changed
    }

    /// The rules of a list. None for the configured one.
    fn content(&self, list: ListNo) -> Option<&Vec<RuleContent>> {
        self.lists.get(list.index().checked_sub(1)?)
    }

    pub(crate) fn crosses(&self, start_key: &[u8], end_key: &[u8]) -> bool {
        self.split_keys(start_key, end_key).next().is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// The rule lists after the configured one.
    pub(crate) fn lists(&self) -> &[Vec<RuleContent>] {
        &self.lists
    }

    pub(crate) fn list_at(&self, key: &[u8]) -> ListNo {
        self.segment_at(key).map_or(ListNo::CONFIGURED, |segment| segment.list)
    }

    /// True when some keys have no rule and therefore use the configured one.
    pub(crate) fn uses_configured(&self) -> bool {
        self.segments.first().is_none_or(|first| first.list == ListNo::CONFIGURED)
    }

    /// The name of a rule in a list, from the first segment with this list.
    pub(crate) fn name_in(&self, list: ListNo, nth: usize) -> Option<RuleName> {
        let segment = self.segments.iter().find(|segment| segment.list == list)?;
        segment.applied.get(nth).map(|at| self.rules[*at as usize].name())
    }

    /// The name of a rule in the list of this key. Keys without a rule have the configured one.
    pub(crate) fn name_at(&self, key: &[u8], nth: usize) -> RuleName {
        let applied = self.segment_at(key).and_then(|segment| segment.applied.get(nth));
        applied.map_or_else(RuleName::configured, |at| self.rules[*at as usize].name())
    }

    /// Group and ID of each rule that applies to some keys of the range, in the order in which they apply.
    pub(crate) fn names_within(&self, start_key: &[u8], end_key: &[u8]) -> Vec<(&str, &str)> {
        let behind = self.segments.partition_point(|segment| segment.start_key.as_ref() <= start_key);
        let is_within = |segment: &&RuleSegment| end_key.is_empty() || segment.start_key.as_ref() < end_key;
        let segments = self.segments[behind.saturating_sub(1)..].iter().take_while(is_within);
        let mut applied: Vec<u32> = segments.flat_map(|segment| segment.applied.iter().copied()).collect();
        applied.sort_unstable();
        applied.dedup();
        // Only keys before the first segment with rules can have none.
        let configured = (self.list_at(start_key) == ListNo::CONFIGURED).then_some(RuleName::CONFIGURED);
        let rules = applied.into_iter().map(|at| &self.rules[at as usize]);
        let names = rules.map(|rule| (rule.group_id.as_str(), rule.id.as_str()));
        configured.into_iter().chain(names).collect()
    }

    fn segment_at(&self, key: &[u8]) -> Option<&RuleSegment> {
        let behind = self.segments.partition_point(|segment| segment.start_key.as_ref() <= key);
        self.segments.get(behind.checked_sub(1)?)
    }
}

/// Cuts the key space at the boundaries of sorted rules.
struct Cutter<'a> {
    rules: &'a [PlacementRule],
    /// True when the group of the rule drops all earlier groups.
    overrides: &'a dyn Fn(&PlacementRule) -> bool,
}

type Cut = (Vec<RuleSegment>, Vec<Vec<RuleContent>>);

impl Cutter<'_> {
    fn cut(&self) -> Result<Cut, RuleError> {
        let mut cuts = cuts(self.rules.iter().map(|rule| (&rule.start_key, &rule.end_key))).peekable();
        let (first, _) = cuts.peek().ok_or(RuleError::NoRule)?;
        let mut segments = Vec::new();
        if !first.is_empty() {
            // tikv/pd accepts rules that begin after the first key, and then leaves the Regions before them alone.
            segments.push(RuleSegment {
                start_key: Bytes::new(),
                list: ListNo::CONFIGURED,
                applied: Box::default(),
            });
        }
        let mut numbers: BTreeMap<Vec<RuleContent>, ListNo> = BTreeMap::new();
        while let Some((start_key, active)) = cuts.next() {
            let applied = self.applied(&active);
            if let Err(problem) = self.check(&applied) {
                let end_key = cuts.peek().map_or_else(Bytes::new, |(key, _)| (*key).clone());
                let rules = applied.iter().map(|at| self.rules[*at as usize].name()).collect();
                return Err(RuleError::Range { start_key: start_key.clone(), end_key, problem, rules });
            }
            let next =
                ListNo(u32::try_from(numbers.len() + 1).expect("fewer lists than rules, which u32 numbers"));
            let content = applied.iter().map(|at| RuleContent::of(&self.rules[*at as usize])).collect();
            let list = *numbers.entry(content).or_insert(next);
            segments.push(RuleSegment { start_key: start_key.clone(), list, applied: applied.into() });
        }
        let mut lists: Vec<(ListNo, Vec<RuleContent>)> =
            numbers.into_iter().map(|(list, no)| (no, list)).collect();
        lists.sort_unstable_by_key(|(no, _)| *no);
        Ok((segments, lists.into_iter().map(|(_, list)| list).collect()))
    }

    /// The active rules that are left after overrides.
    fn applied(&self, active: &[u32]) -> Vec<u32> {
        let (mut earlier, mut own) = (Vec::new(), Vec::new());
        let mut group = "";
        for at in active {
            let rule = &self.rules[*at as usize];
            if rule.group_id != group {
                group = &rule.group_id;
                earlier.append(&mut own);
                if (self.overrides)(rule) {
                    earlier.clear();
                }
            }
            if rule.is_override {
                own.clear();
            }
            own.push(*at);
        }
        earlier.append(&mut own);
        earlier
    }

    fn check(&self, applied: &[u32]) -> Result<(), &'static str> {
        let count = |role| {
            let rules = applied.iter().map(|at| &self.rules[*at as usize]);
            rules.filter(|rule| rule.role == role).fold(0_i64, |sum, rule| sum.saturating_add(rule.count))
        };
        match (count(TargetRole::Leader), count(TargetRole::Voter)) {
            _ if applied.is_empty() => Err("no rule applies"),
            (2.., _) => Err("the rules ask for more than one leader"),
            (0, 0) => Err("no rule asks for a leader or a voter"),
            (_, _) => Ok(()),
        }
    }
}

impl RuleContent {
    fn of(rule: &PlacementRule) -> RuleContent {
        RuleContent {
            role: rule.role,
            is_witness: rule.is_witness,
            count: usize::try_from(rule.count).unwrap_or(0),
            label_constraints: rule.label_constraints.clone(),
            location_labels: rule.location_labels.clone(),
            isolation_level: rule.isolation_level.clone(),
        }
    }
}
