//! Label rules: all Regions in a key range get labels. Other programs set them, and the planner obeys two of
//! them: `schedule=deny` and `merge_option=deny`. A rule can also name the affinity group of its Regions.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::differences;
use super::segments::{Segments, Span};
use crate::config::KeyRange;
use crate::model::{RegionId, StoreId};
use crate::refusal::Refusal;

/// Maximum number of entries in the lists of ranges that contain the same keys. Rules that overlap by the
/// thousand would need gigabytes.
const CONTAINING_MAX: usize = 4_000_000;

const SCHEDULE: &str = "schedule";
const MERGE_OPTION: &str = "merge_option";
const DENY: &str = "deny";

/// A key with its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionLabel {
    pub key: String,
    pub value: String,
}

/// Regions whose voters belong on the same stores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AffinityGroup {
    pub id: String,
    /// The stores of the voters, with the store of the leader first. Empty until the planner or a user
    /// chooses them.
    pub stores: Vec<StoreId>,
}

impl AffinityGroup {
    /// True if a Region has its voters on exactly these stores of a group, and its leader on the first one.
    /// `voters` has the store of each voter, and whether that voter leads.
    #[must_use]
    pub fn is_gathered(stores: &[StoreId], voters: impl Iterator<Item = (StoreId, bool)>) -> bool {
        let mut count = 0;
        let is_right = |(store, leads)| stores.contains(&store) && leads == (stores.first() == Some(&store));
        voters.inspect(|_| count += 1).all(is_right) && count == stores.len()
    }
}

/// Gives labels to all Regions that lie in one of its key ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelRule {
    pub id: String,
    /// If several rules have a label with the same key, the rule with the highest index applies. With equal
    /// indexes, it is the one with the first ID.
    pub index: i64,
    pub labels: Vec<RegionLabel>,
    pub ranges: Vec<KeyRange>,
    /// Regions are split where the ranges begin and end. Otherwise, a Region that is only partly in a range
    /// has no label.
    pub splits: bool,
    /// The group that the Regions belong to.
    pub affinity: Option<AffinityGroup>,
}

/// All label rules of a cluster. A copy is cheap.
#[derive(Clone, Debug, Default)]
pub struct RegionLabels {
    /// By their IDs.
    rules: OrdMap<String, Arc<LabelRule>>,
    segments: Segments<LabelSpan, ()>,
    /// The keys at which Regions are split, each with the number of ranges that begin or end there.
    borders: OrdMap<Bytes, usize>,
    /// The rules with the label `schedule=deny`, by their IDs.
    limiting: OrdMap<String, Arc<LabelRule>>,
    /// The rules with an affinity group, by the ID of the group.
    groups: OrdMap<String, Arc<LabelRule>>,
}

/// Everything else follows from the rules.
impl PartialEq for RegionLabels {
    fn eq(&self, other: &Self) -> bool {
        self.rules == other.rules
    }
}

impl Eq for RegionLabels {}

/// One of the ranges of a rule.
#[derive(Clone, Debug)]
struct LabelSpan {
    rule: Arc<LabelRule>,
    nth: usize,
}

impl LabelSpan {
    fn all(rule: &Arc<LabelRule>) -> impl Iterator<Item = LabelSpan> {
        (0..rule.ranges.len()).map(|nth| LabelSpan { rule: Arc::clone(rule), nth })
    }

    fn range(&self) -> &KeyRange {
        &self.rule.ranges[self.nth]
    }
}

impl Span for LabelSpan {
    fn keys(&self) -> (&Bytes, &Bytes) {
        (&self.range().start_key, &self.range().end_key)
    }

    fn order(&self, other: &Self) -> Ordering {
        (self.rule.rank(), self.nth).cmp(&(other.rule.rank(), other.nth))
    }
}

/// Too many label rules have the same keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many key ranges of label rules overlap")]
pub struct LabelsOverlap;

impl LabelRule {
    /// True when the rule keeps the balance from moving its Regions.
    fn limits_balance(&self) -> bool {
        self.labels.iter().any(|label| label.key == SCHEDULE && is_deny(&label.value))
    }

    /// Rules with a lower rank apply before others.
    fn rank(&self) -> (Reverse<i64>, &str) {
        (Reverse(self.index), &self.id)
    }

    /// The keys at which the rule splits Regions.
    fn borders(&self) -> impl Iterator<Item = &Bytes> {
        let ranges = self.ranges.iter().filter(|_| self.splits);
        ranges.flat_map(|range| [&range.start_key, &range.end_key]).filter(|key| !key.is_empty())
    }
}

impl RegionLabels {
    pub fn new(rules: Vec<LabelRule>) -> Result<RegionLabels, LabelsOverlap> {
        RegionLabels::default().changed(&[], rules)
    }

    /// The labels after deleting the rules with these IDs, and then adding or replacing those in `set`. Only
    /// the segments that the changed rules cover are compiled again.
    pub fn changed(&self, deleted: &[&str], set: Vec<LabelRule>) -> Result<RegionLabels, LabelsOverlap> {
        let mut rules = self.rules.clone();
        for id in deleted {
            rules.remove(*id);
        }
        rules.extend(set.into_iter().map(|rule| (rule.id.clone(), Arc::new(rule))));
        let (before, after): (Vec<_>, Vec<_>) =
            differences(&self.rules, &rules).map(|(_, old, new)| (old, new)).unzip();
        let spans = |rules: &[Option<&Arc<LabelRule>>]| {
            rules.iter().copied().flatten().flat_map(LabelSpan::all).collect()
        };
        let mut written = 0;
        let segments = self.segments.changed(spans(&before), spans(&after), |spans| {
            written += spans.len();
            if written > CONTAINING_MAX { Err(LabelsOverlap) } else { Ok(()) }
        })?;
        if segments.entries() > CONTAINING_MAX {
            return Err(LabelsOverlap);
        }
        let mut new = RegionLabels { rules: rules.clone(), segments, ..self.clone() };
        before.into_iter().flatten().for_each(|rule| new.forget(rule));
        after.into_iter().flatten().for_each(|rule| new.note(rule));
        Ok(new)
    }

    fn forget(&mut self, rule: &LabelRule) {
        for key in rule.borders() {
            match self.borders.get_mut(key) {
                Some(count) if *count > 1 => *count -= 1,
                Some(_) | None => drop(self.borders.remove(key)),
            }
        }
        self.limiting.remove(&rule.id);
        if let Some(group) = &rule.affinity {
            self.groups.remove(&group.id);
        }
    }

    fn note(&mut self, rule: &Arc<LabelRule>) {
        for key in rule.borders() {
            *self.borders.entry(key.clone()).or_default() += 1;
        }
        if rule.limits_balance() {
            self.limiting.insert(rule.id.clone(), Arc::clone(rule));
        }
        if let Some(group) = &rule.affinity {
            self.groups.insert(group.id.clone(), Arc::clone(rule));
        }
    }

    /// All rules, in the order of their IDs.
    pub fn rules(&self) -> impl Iterator<Item = &LabelRule> {
        self.rules.values().map(|rule| &**rule)
    }

    /// The rules that keep the balance from moving their Regions. Those that apply before others come first.
    #[must_use]
    pub fn limiting_rules(&self) -> Vec<&LabelRule> {
        let mut rules: Vec<&LabelRule> = self.limiting.values().map(|rule| &**rule).collect();
        rules.sort_by_key(|rule| rule.rank());
        rules
    }

    /// The affinity groups that have key ranges.
    pub(crate) fn groups(&self) -> impl Iterator<Item = &AffinityGroup> {
        self.groups.values().filter_map(|rule| rule.affinity.as_ref())
    }

    /// The key ranges of an affinity group.
    #[must_use]
    pub fn group_ranges(&self, id: &str) -> &[KeyRange] {
        self.groups.get(id).map_or(&[], |rule| &rule.ranges)
    }

    /// The labels of a Region with this key range, by key.
    #[must_use]
    pub fn of_region<'a>(&'a self, start_key: &'a [u8], end_key: &'a [u8]) -> BTreeMap<&'a str, &'a str> {
        let mut labels = BTreeMap::new();
        for label in self.containing(start_key, end_key).flat_map(|rule| &rule.labels) {
            labels.entry(label.key.as_str()).or_insert(label.value.as_str());
        }
        labels
    }

    /// True when a rule keeps the balance from moving some Regions.
    pub(crate) fn limit_balance(&self) -> bool {
        !self.limiting.is_empty()
    }

    /// True when some rule has an affinity group.
    pub(crate) fn have_groups(&self) -> bool {
        !self.groups.is_empty()
    }

    /// The rule whose affinity group a Region with this key range belongs to.
    pub(crate) fn group_rule(&self, range: &KeyRange) -> Option<&LabelRule> {
        // The balance asks this about thousands of Regions.
        if self.groups.is_empty() {
            return None;
        }
        self.containing(&range.start_key, &range.end_key).find(|rule| rule.affinity.is_some())
    }

    /// The rule of the first affinity group whose ID is greater than `last`.
    pub(crate) fn next_group_rule(&self, last: Option<&str>) -> Option<&LabelRule> {
        let behind = last.map_or(Bound::Unbounded, Bound::Excluded);
        self.groups.range::<_, str>((behind, Bound::Unbounded)).next().map(|(_, rule)| &**rule)
    }

    /// Checks that the balance may move the replicas and the leader of a Region. The error is `LabelForbids`.
    pub(crate) fn check_balance(&self, region: RegionId, range: &KeyRange) -> Result<(), Refusal> {
        self.check(region, range, SCHEDULE, "schedule=deny, so it is neither balanced nor merged")
    }

    /// Checks that a Region may merge with a neighbour. The error is `LabelForbids`.
    pub(crate) fn check_merge(&self, region: RegionId, range: &KeyRange) -> Result<(), Refusal> {
        self.check_balance(region, range)?;
        self.check(region, range, MERGE_OPTION, "merge_option=deny, so it is not merged")
    }

    fn check(
        &self,
        region: RegionId,
        range: &KeyRange,
        key: &str,
        effect: &'static str,
    ) -> Result<(), Refusal> {
        let first = self.containing(&range.start_key, &range.end_key).find_map(|rule| {
            let label = rule.labels.iter().find(|label| label.key == key)?;
            Some((rule, label))
        });
        match first {
            Some((rule, label)) if is_deny(&label.value) => {
                Err(Refusal::LabelForbids { region, rule: rule.id.clone(), effect })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The rules with a range that contains all these keys. Those that apply before others come first.
    fn containing(&self, start_key: &[u8], end_key: &[u8]) -> impl Iterator<Item = &LabelRule> {
        let spans = self.segments.spans_at(start_key).iter();
        spans.filter(move |span| span.range().contains(start_key, end_key)).map(|span| &*span.rule)
    }

    /// The keys inside the range, after its start, at which Regions are split.
    pub(crate) fn split_keys<'a>(
        &'a self,
        start_key: &[u8],
        end_key: &'a [u8],
    ) -> impl Iterator<Item = &'a Bytes> + 'a {
        let keys = self.borders.range::<_, [u8]>((Bound::Excluded(start_key), Bound::Unbounded));
        keys.map(|(key, _)| key).take_while(move |key| end_key.is_empty() || key.as_ref() < end_key)
    }

    /// True when a Region with this key range is split.
    pub(crate) fn crosses(&self, start_key: &[u8], end_key: &[u8]) -> bool {
        self.split_keys(start_key, end_key).next().is_some()
    }

    /// The keys at which Regions are split now, and were not with `old`.
    pub(crate) fn new_borders<'a>(&'a self, old: &'a RegionLabels) -> impl Iterator<Item = &'a Bytes> {
        differences(&old.borders, &self.borders).filter(|(_, old, _)| old.is_none()).map(|(key, ..)| key)
    }
}

fn is_deny(value: &str) -> bool {
    value.eq_ignore_ascii_case(DENY)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start: &'static str, end: &'static str) -> KeyRange {
        KeyRange { start_key: start.into(), end_key: end.into() }
    }

    fn rule(id: &str, index: i64, (key, value): (&str, &str), ranges: &[KeyRange]) -> LabelRule {
        let labels = vec![RegionLabel { key: key.to_owned(), value: value.to_owned() }];
        LabelRule { id: id.to_owned(), index, labels, ranges: ranges.to_vec(), splits: true, affinity: None }
    }

    #[test]
    fn a_region_has_the_labels_of_the_ranges_that_contain_it() {
        let labels = RegionLabels::new(vec![
            rule("a", 0, ("k", "low"), &[range("", "")]),
            rule("b", 1, ("k", "high"), &[range("c", "f"), range("m", "")]),
            rule("c", 1, ("other", "x"), &[range("d", "e")]),
        ])
        .unwrap();
        let of = |start: &str, end: &str| {
            let found = labels.of_region(start.as_bytes(), end.as_bytes());
            found.into_iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>()
        };
        assert_eq!(of("a", "b"), ["k=low"]);
        assert_eq!(of("c", "f"), ["k=high"]);
        assert_eq!(of("d", "e"), ["k=high", "other=x"]);
        assert_eq!(of("c", "g"), ["k=low"], "only partly in the range of b");
        assert_eq!(of("z", ""), ["k=high"]);
        assert_eq!(of("", ""), ["k=low"]);
        assert!(RegionLabels::default().of_region(b"a", b"b").is_empty());
    }

    #[test]
    fn the_label_that_applies_decides_about_balance_and_merges() {
        let region = RegionId(7);
        let labels = RegionLabels::new(vec![
            rule("br", 0, ("schedule", "Deny"), &[range("a", "c")]),
            rule("table", 0, ("merge_option", "deny"), &[range("b", "f")]),
            rule("partition", 1, ("merge_option", "allow"), &[range("e", "f")]),
        ])
        .unwrap();
        let balance = |start, end| labels.check_balance(region, &range(start, end));
        let merge = |start, end| labels.check_merge(region, &range(start, end));
        assert!(balance("a", "c").is_err() && merge("a", "b").is_err());
        assert!(balance("c", "d").is_ok() && merge("c", "d").is_err());
        assert!(merge("e", "f").is_ok() && merge("f", "").is_ok());
        let text = merge("c", "d").unwrap_err().to_string();
        assert_eq!(text, "label rule table gives region 7 merge_option=deny, so it is not merged");
    }

    #[test]
    fn a_region_belongs_to_the_group_of_the_first_rule_that_has_one() {
        let group = |id: &str, index, ranges: &[KeyRange]| {
            let affinity = Some(AffinityGroup { id: id.to_owned(), stores: vec![StoreId(1)] });
            LabelRule {
                affinity,
                ..rule(&format!("affinity_group/{id}"), index, ("affinity_group", id), ranges)
            }
        };
        let labels = RegionLabels::new(vec![
            rule("all", 9, ("k", "v"), &[range("", "")]),
            group("t2", 0, &[range("c", "e"), range("m", "")]),
            group("t1", 1, &[range("a", "d")]),
        ])
        .unwrap();
        let of = |start, end| Some(labels.group_rule(&range(start, end))?.affinity.as_ref()?.id.as_str());
        assert_eq!(
            [of("a", "b"), of("c", "d"), of("d", "e"), of("x", "")].map(Option::unwrap),
            ["t1", "t1", "t2", "t2"]
        );
        assert_eq!((of("d", "f"), of("", "a")), (None, None), "only partly in a range, or in none");
        let next = |last| Some(labels.next_group_rule(last)?.id.as_str());
        assert_eq!(next(None), Some("affinity_group/t1"));
        assert_eq!(next(Some("t1")), Some("affinity_group/t2"));
        assert_eq!(next(Some("t2")), None);
        assert!(labels.have_groups() && !RegionLabels::default().have_groups());
    }

    #[test]
    fn regions_are_split_where_ranges_begin_and_end() {
        let silent = LabelRule { splits: false, ..rule("s", 0, ("k", "v"), &[range("x", "y")]) };
        let old = RegionLabels::new(vec![rule("a", 0, ("k", "v"), &[range("", "c")]), silent]).unwrap();
        let new = RegionLabels::new(vec![rule("a", 0, ("k", "v"), &[range("b", "c"), range("c", "e")])]);
        let new = new.unwrap();
        let keys = |found: Vec<&Bytes>| found.into_iter().cloned().collect::<Vec<Bytes>>();
        assert_eq!(keys(old.split_keys(b"", b"").collect()), ["c"]);
        assert_eq!(keys(new.split_keys(b"b", b"e").collect()), ["c"]);
        assert_eq!(keys(new.new_borders(&old).collect()), ["b", "e"]);
        assert_eq!(new.new_borders(&new).count(), 0);
    }

    proptest::proptest! {
        #[test]
        fn the_entries_of_changed_rules_are_counted(
            changes in proptest::collection::vec(("[a-e]", "[a-h]", "[i-p]?", proptest::bool::ANY), 1..40),
        ) {
            let mut labels = RegionLabels::default();
            for (id, start, end, is_set) in changes {
                let range = KeyRange { start_key: start.into(), end_key: end.into() };
                let set = is_set.then(|| rule(&id, 0, ("k", "v"), &[range]));
                labels = labels.changed(&[&id], set.into_iter().collect()).unwrap();
                let entries = labels.segments.by_start().values().map(|segment| segment.spans.len());
                assert_eq!(labels.segments.entries(), entries.sum::<usize>());
            }
        }
    }

    #[test]
    fn rules_that_overlap_without_end_are_refused() {
        let key = |n: u32| Bytes::copy_from_slice(&n.to_be_bytes());
        let nested = |n| KeyRange { start_key: key(n), end_key: key(10_000 - n) };
        let ranges: Vec<KeyRange> = (0..3_000).map(nested).collect();
        assert_eq!(RegionLabels::new(vec![rule("a", 0, ("k", "v"), &ranges)]), Err(LabelsOverlap));
    }
}
