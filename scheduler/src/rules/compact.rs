//! The form in which placement rules stay in memory. The records and the compiled rules point to the same copy,
//! and all tables with the same placement policy share what their rules ask for.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use super::segments::Key;
use super::{LabelConstraint, PlacementRule, RuleError, RuleName};
use crate::operator::TargetRole;

/// A [`PlacementRule`] that has passed its check.
#[derive(Debug, PartialEq, Eq)]
pub struct CompactRule {
    pub name: Arc<RuleName>,
    pub index: i64,
    pub is_override: bool,
    pub start_key: Key,
    pub end_key: Key,
    pub(crate) content: Arc<RuleContent>,
}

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

/// The distinct contents of some rules, each with the number of its rules. A copy is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleContents(OrdMap<Arc<RuleContent>, usize>);

impl CompactRule {
    #[must_use]
    pub fn to_rule(&self) -> PlacementRule {
        let (RuleName { group_id, id }, content) = (RuleName::clone(&self.name), &*self.content);
        PlacementRule {
            group_id,
            id,
            index: self.index,
            is_override: self.is_override,
            start_key: Bytes::copy_from_slice(&self.start_key),
            end_key: Bytes::copy_from_slice(&self.end_key),
            role: content.role,
            is_witness: content.is_witness,
            count: i64::try_from(content.count).unwrap_or(i64::MAX),
            label_constraints: content.label_constraints.clone(),
            location_labels: content.location_labels.clone(),
            isolation_level: content.isolation_level.clone(),
        }
    }
}

impl RuleContents {
    /// Checks a rule, and lets it share the content of an earlier one.
    pub fn compact(&mut self, rule: PlacementRule) -> Result<Arc<CompactRule>, RuleError> {
        rule.check()?;
        let content = RuleContent {
            role: rule.role,
            is_witness: rule.is_witness,
            count: usize::try_from(rule.count).unwrap_or(usize::MAX),
            label_constraints: rule.label_constraints,
            location_labels: rule.location_labels,
            isolation_level: rule.isolation_level,
        };
        let known = self.0.get_key_value(&content).map(|(known, rules)| (Arc::clone(known), *rules));
        let (content, rules) = known.unwrap_or_else(|| (Arc::new(content), 0));
        self.0.insert(Arc::clone(&content), rules + 1);

        Ok(Arc::new(CompactRule {
            name: Arc::new(RuleName { group_id: rule.group_id, id: rule.id }),
            index: rule.index,
            is_override: rule.is_override,
            start_key: rule.start_key[..].into(),
            end_key: rule.end_key[..].into(),
            content,
        }))
    }

    /// Call it for each rule that is deleted, so that a content does not outlast its rules.
    pub fn release(&mut self, rule: &CompactRule) {
        match self.0.get_mut(&rule.content) {
            Some(rules) if *rules > 1 => *rules -= 1,
            Some(_) | None => drop(self.0.remove(&rule.content)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_that_ask_for_the_same_share_it_until_the_last_is_deleted() {
        let mut contents = RuleContents::default();
        let rules = [("a", 3), ("b", 3), ("c", 5)].map(|(id, count)| {
            let rule =
                PlacementRule { end_key: id.into(), ..PlacementRule::new("t", id, TargetRole::Voter, count) };
            let compact = contents.compact(rule.clone()).unwrap();
            assert_eq!(compact.to_rule(), rule);
            compact
        });
        assert!(Arc::ptr_eq(&rules[0].content, &rules[1].content));

        let left = rules.map(|rule| {
            contents.release(&rule);
            contents.0.len()
        });
        assert_eq!(left, [2, 1, 0]);
    }
}
