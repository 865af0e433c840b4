//! Rules and groups as users write them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::RuleName;
use super::constraint::{LabelConstraint, matches_all};
use crate::model::StoreLabel;
use crate::operator::TargetRole;

/// Asks for `count` replicas of all Regions in a key range, in one role, on the stores that the constraints
/// allow.
///
/// The rules of a key apply in the order of group index, group ID, rule index and rule ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementRule {
    pub group_id: String,
    /// Unique in the group.
    pub id: String,
    /// Place of the rule in its group. Lower values come first.
    pub index: i64,
    /// True: the earlier rules of the group do not apply to the keys of this rule.
    pub is_override: bool,
    #[serde(with = "crate::dump::hex_key")]
    pub start_key: Bytes,
    /// The first key after the range. Empty: the range goes to the end of the key space.
    #[serde(with = "crate::dump::hex_key")]
    pub end_key: Bytes,
    pub role: TargetRole,
    /// The replicas are witnesses. Without `enable-witness`, full replicas fill these places.
    pub is_witness: bool,
    /// Number of replicas per Region, at least 1.
    pub count: i64,
    /// A store must satisfy all of them.
    pub label_constraints: Vec<LabelConstraint>,
    /// Store labels that separate failure domains, from the widest to the narrowest.
    pub location_labels: Vec<String>,
    /// A new replica never shares the value of this location label with another replica of its Region. Empty:
    /// if no other location is left, it may share the location.
    pub isolation_level: String,
}

impl PlacementRule {
    /// A rule for all keys and stores, without location labels.
    #[must_use]
    pub fn new(group_id: &str, id: &str, role: TargetRole, count: i64) -> PlacementRule {
        PlacementRule {
            group_id: group_id.to_owned(),
            id: id.to_owned(),
            index: 0,
            is_override: false,
            start_key: Bytes::new(),
            end_key: Bytes::new(),
            role,
            is_witness: false,
            count,
            label_constraints: Vec::new(),
            location_labels: Vec::new(),
            isolation_level: String::new(),
        }
    }

    #[must_use]
    pub fn name(&self) -> RuleName {
        RuleName { group_id: self.group_id.clone(), id: self.id.clone() }
    }

    /// True when the constraints allow a store with these labels.
    #[must_use]
    pub fn matches(&self, labels: &[StoreLabel]) -> bool {
        matches_all(labels, &self.label_constraints)
    }

    /// True when the rule is written for this key. Another rule may still override it.
    #[must_use]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.start_key.as_ref() <= key && (self.end_key.is_empty() || key < self.end_key.as_ref())
    }
}

/// Places all rules of a group before or after those of other groups. A group without a record has index 0
/// and overrides nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleGroup {
    pub id: String,
    /// Place of the group. Lower values come first.
    pub index: i64,
    /// True: the rules of earlier groups do not apply where this group has a rule.
    pub is_override: bool,
}
