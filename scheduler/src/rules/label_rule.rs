//! A label rule as users write it, and the form in which it stays in memory.

use std::cmp::Reverse;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::segments::Key;
use crate::config::KeyRange;
use crate::model::StoreId;

/// Follows each key and value in [`CompactLabelRule::labels`]. UTF-8 has no such byte.
const END: u8 = 0xFF;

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

/// A [`LabelRule`] in few allocations. The records and the compiled rules point to the same copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactLabelRule {
    pub id: Arc<str>,
    pub index: i64,
    pub(super) labels: Box<[u8]>,
    /// Start and end keys.
    pub ranges: Box<[(Key, Key)]>,
    pub splits: bool,
    pub affinity: Option<Box<AffinityGroup>>,
}

impl CompactLabelRule {
    #[must_use]
    pub fn new(rule: LabelRule) -> CompactLabelRule {
        let texts = rule.labels.iter().flat_map(|label| [&label.key, &label.value]);
        let keys = |range: &KeyRange| (range.start_key[..].into(), range.end_key[..].into());
        CompactLabelRule {
            id: rule.id.into(),
            index: rule.index,
            labels: texts.flat_map(|text| [text.as_bytes(), &[END]]).collect::<Vec<_>>().concat().into(),
            ranges: rule.ranges.iter().map(keys).collect(),
            splits: rule.splits,
            affinity: rule.affinity.map(Box::new),
        }
    }

    #[must_use]
    pub fn to_rule(&self) -> LabelRule {
        let label = |(key, value): (&str, &str)| RegionLabel { key: key.to_owned(), value: value.to_owned() };
        LabelRule {
            id: (*self.id).to_owned(),
            index: self.index,
            labels: self.labels().map(label).collect(),
            ranges: (0..).map_while(|nth| self.range(nth)).collect(),
            splits: self.splits,
            affinity: self.affinity.as_deref().cloned(),
        }
    }

    /// Keys and values, in the order in which they were written.
    pub fn labels(&self) -> impl Iterator<Item = (&str, &str)> {
        let texts = self.labels.split(|byte| *byte == END);
        let mut texts = texts.map(|text| str::from_utf8(text).unwrap_or_default());
        std::iter::from_fn(move || texts.next().zip(texts.next()))
    }

    pub(crate) fn range(&self, nth: usize) -> Option<KeyRange> {
        let (start_key, end_key) = self.ranges.get(nth)?;
        Some(KeyRange {
            start_key: Bytes::copy_from_slice(start_key),
            end_key: Bytes::copy_from_slice(end_key),
        })
    }

    /// Rules with a lower rank apply before others.
    pub(super) fn rank(&self) -> (Reverse<i64>, &str) {
        (Reverse(self.index), &self.id)
    }
}
