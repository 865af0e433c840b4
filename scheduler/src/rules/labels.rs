//! Label rules: all Regions in a key range get labels. Other programs set them, and the planner obeys two of
//! them: `schedule=deny` and `merge_option=deny`. A rule can also name the affinity group of its Regions.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use super::segments::{Key, Segments, Span};
use super::{AffinityGroup, CompactLabelRule, LabelRule, differences};
use crate::config::KeyRange;
use crate::model::RegionId;
use crate::refusal::Refusal;

/// Maximum number of entries in the lists of ranges that contain the same keys, beyond those that each range may
/// add. Rules that overlap by the thousand would need gigabytes.
const CONTAINING_MAX: usize = 4_000_000;
/// A range adds up to two lists, which also have the rules of its table, its schema and its keyspace.
const CONTAINING_PER_RANGE: usize = 8;

const SCHEDULE: &str = "schedule";
const MERGE_OPTION: &str = "merge_option";
const DENY: &str = "deny";

/// All label rules of a cluster, by their keys. A copy is cheap.
#[derive(Clone, Debug, Default)]
pub struct RegionLabels {
    /// The value says whether Regions are split at the start of the segment.
    segments: Segments<LabelSpan, bool>,
    /// The number of ranges of all rules.
    ranges: usize,
    /// The rules with the label `schedule=deny`, by their IDs.
    limiting: OrdMap<Arc<str>, Arc<CompactLabelRule>>,
    /// The rules with an affinity group, by the ID of the group.
    groups: OrdMap<String, Arc<CompactLabelRule>>,
}

/// Everything else follows from the segments.
impl PartialEq for RegionLabels {
    fn eq(&self, other: &Self) -> bool {
        self.segments.by_start() == other.segments.by_start() && self.has_same_groups(other)
    }
}

impl Eq for RegionLabels {}

/// One of the ranges of a rule.
#[derive(Clone, Debug)]
struct LabelSpan {
    rule: Arc<CompactLabelRule>,
    nth: usize,
}

/// The other ranges of the rule do not count, because there can be thousands, each with a span.
impl PartialEq for LabelSpan {
    fn eq(&self, other: &Self) -> bool {
        let (one, another) = (&self.rule, &other.rule);
        self.order(other).is_eq()
            && self.keys() == other.keys()
            && (&one.labels, one.splits, &one.affinity)
                == (&another.labels, another.splits, &another.affinity)
    }
}

impl Eq for LabelSpan {}

impl LabelSpan {
    fn all(rules: &[Arc<CompactLabelRule>]) -> Vec<LabelSpan> {
        let of_rule = |rule: &Arc<CompactLabelRule>| {
            let rule = Arc::clone(rule);
            (0..rule.ranges.len()).map(move |nth| LabelSpan { rule: Arc::clone(&rule), nth })
        };
        rules.iter().flat_map(of_rule).collect()
    }
}

impl Span for LabelSpan {
    fn keys(&self) -> (&Key, &Key) {
        let (start_key, end_key) = &self.rule.ranges[self.nth];
        (start_key, end_key)
    }

    fn order(&self, other: &Self) -> Ordering {
        (self.rule.rank(), self.nth).cmp(&(other.rule.rank(), other.nth))
    }
}

/// Too many label rules have the same keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many key ranges of label rules overlap")]
pub struct LabelsOverlap;

impl RegionLabels {
    /// Of several rules with the same ID, the last one applies.
    pub fn new(rules: Vec<LabelRule>) -> Result<RegionLabels, LabelsOverlap> {
        let rules = rules.into_iter().map(|rule| (rule.id.clone(), Arc::new(CompactLabelRule::new(rule))));
        let rules: Vec<_> = rules.collect::<BTreeMap<_, _>>().into_values().collect();
        RegionLabels::default().changed(&[], &rules)
    }

    /// The labels without the rules in `removed`, which must be among them, and with those in `added`, whose IDs
    /// must then be free. Only the segments that these rules cover are compiled again.
    pub fn changed(
        &self,
        removed: &[Arc<CompactLabelRule>],
        added: &[Arc<CompactLabelRule>],
    ) -> Result<RegionLabels, LabelsOverlap> {
        let (old_spans, new_spans) = (LabelSpan::all(removed), LabelSpan::all(added));
        let ranges = self.ranges + new_spans.len() - old_spans.len();
        let limit = |ranges: usize| CONTAINING_MAX + CONTAINING_PER_RANGE * ranges;
        let mut written = 0;
        let segments = self.segments.changed(old_spans, new_spans, |key, before, spans| {
            written += spans.len();
            if written > limit(ranges.max(self.ranges)) {
                return Err(LabelsOverlap);
            }
            let splits_here =
                |span: &LabelSpan| span.rule.splits && [span.keys().0, span.keys().1].contains(&key);
            Ok(!key.is_empty() && before.iter().chain(spans).any(splits_here))
        })?;
        // Rules can always be deleted.
        if segments.entries() > limit(ranges).max(self.segments.entries()) {
            return Err(LabelsOverlap);
        }

        let (mut limiting, mut groups) = (self.limiting.clone(), self.groups.clone());
        for rule in removed {
            limiting.remove(&rule.id);
            rule.affinity.iter().for_each(|group| drop(groups.remove(&group.id)));
        }
        for rule in added {
            if rule.labels().any(|(key, value)| key == SCHEDULE && is_deny(value)) {
                limiting.insert(Arc::clone(&rule.id), Arc::clone(rule));
            }
            groups.extend(rule.affinity.iter().map(|group| (group.id.clone(), Arc::clone(rule))));
        }
        Ok(RegionLabels { segments, ranges, limiting, groups })
    }

    /// The number of key ranges of all rules.
    #[must_use]
    pub fn range_count(&self) -> usize {
        self.ranges
    }

    /// All rules, in the order of their IDs.
    #[must_use]
    pub fn rules(&self) -> Vec<LabelRule> {
        let first_spans = self.segments.spans().filter(|span| span.nth == 0);
        let mut rules: Vec<LabelRule> = first_spans.map(|span| span.rule.to_rule()).collect();
        rules.sort_unstable_by(|one, other| one.id.cmp(&other.id));
        rules
    }

    /// The rules that keep the balance from moving their Regions. Those that apply before others come first.
    #[must_use]
    pub fn limiting_rules(&self) -> Vec<&CompactLabelRule> {
        let mut rules: Vec<&CompactLabelRule> = self.limiting.values().map(|rule| &**rule).collect();
        rules.sort_by_key(|rule| rule.rank());
        rules
    }

    /// The affinity groups that have key ranges.
    pub(crate) fn groups(&self) -> impl Iterator<Item = &AffinityGroup> {
        self.groups.values().filter_map(|rule| rule.affinity.as_deref())
    }

    pub(crate) fn has_same_groups(&self, other: &RegionLabels) -> bool {
        self.groups == other.groups
    }

    /// The key ranges of an affinity group.
    #[must_use]
    pub fn group_ranges(&self, id: &str) -> Vec<KeyRange> {
        self.groups.get(id).map(|rule| rule.to_rule().ranges).unwrap_or_default()
    }

    /// The labels of a Region with this key range, by key.
    #[must_use]
    pub fn of_region<'a>(&'a self, start_key: &'a [u8], end_key: &'a [u8]) -> BTreeMap<&'a str, &'a str> {
        let mut labels = BTreeMap::new();
        for (key, value) in self.containing(start_key, end_key).flat_map(CompactLabelRule::labels) {
            labels.entry(key).or_insert(value);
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
    pub(crate) fn group_rule(&self, range: &KeyRange) -> Option<&CompactLabelRule> {
        // The balance asks this about thousands of Regions.
        if self.groups.is_empty() {
            return None;
        }
        self.containing(&range.start_key, &range.end_key).find(|rule| rule.affinity.is_some())
    }

    /// The rule of the first affinity group whose ID is greater than `last`.
    pub(crate) fn next_group_rule(&self, last: Option<&str>) -> Option<&CompactLabelRule> {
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
            let (_, value) = rule.labels().find(|(other, _)| *other == key)?;
            Some((rule, value))
        });
        match first {
            Some((rule, value)) if is_deny(value) => {
                Err(Refusal::LabelForbids { region, rule: (*rule.id).to_owned(), effect })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The rules with a range that contains all these keys. Those that apply before others come first.
    fn containing(&self, start_key: &[u8], end_key: &[u8]) -> impl Iterator<Item = &CompactLabelRule> {
        let reaches = move |end: &[u8]| end.is_empty() || !end_key.is_empty() && end_key <= end;
        self.segments
            .spans_at(start_key)
            .iter()
            .filter(move |span| reaches(span.keys().1))
            .map(|span| &*span.rule)
    }

    /// The keys inside the range, after its start, at which Regions are split.
    pub(crate) fn split_keys<'a>(
        &'a self,
        start_key: &[u8],
        end_key: &'a [u8],
    ) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.segments.within(start_key, end_key).filter(|(_, segment)| segment.value).map(|(key, _)| key)
    }

    /// True when a Region with this key range is split.
    pub(crate) fn crosses(&self, start_key: &[u8], end_key: &[u8]) -> bool {
        self.split_keys(start_key, end_key).next().is_some()
    }

    /// The keys at which Regions are split now, and were not with `old`.
    pub(crate) fn new_borders<'a>(&'a self, old: &'a RegionLabels) -> impl Iterator<Item = &'a [u8]> {
        let differing = differences(old.segments.by_start(), self.segments.by_start());
        let new = differing
            .filter(|(_, old, new)| new.is_some_and(|it| it.value) && !old.is_some_and(|it| it.value));
        new.map(|(key, ..)| &**key)
    }

    /// The key ranges that have other rules than in `old`, in key order.
    pub(crate) fn changed_since<'a>(&'a self, old: &'a RegionLabels) -> impl Iterator<Item = KeyRange> {
        let keys = differences(old.segments.by_start(), self.segments.by_start()).map(|(key, ..)| key);
        keys.filter(|key| self.segments.spans_at(key) != old.segments.spans_at(key)).map(|key| KeyRange {
            start_key: Bytes::copy_from_slice(key),
            end_key: self.segments.shared_end(&old.segments, key),
        })
    }
}

fn is_deny(value: &str) -> bool {
    value.eq_ignore_ascii_case(DENY)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::StoreId;
    use crate::rules::RegionLabel;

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
        let next = |last| Some(&*labels.next_group_rule(last)?.id);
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
        let keys = |found: Vec<&[u8]>| found.into_iter().map(Bytes::copy_from_slice).collect::<Vec<Bytes>>();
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
            let (mut labels, mut rules) = (RegionLabels::default(), BTreeMap::new());
            for (id, start, end, is_set) in changes {
                let range = KeyRange { start_key: start.into(), end_key: end.into() };
                let set = is_set.then(|| Arc::new(CompactLabelRule::new(rule(&id, 0, ("k", "v"), &[range]))));
                labels = labels.changed(rules.remove(&id).as_slice(), set.as_slice()).unwrap();
                rules.extend(set.map(|rule| (id, rule)));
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
