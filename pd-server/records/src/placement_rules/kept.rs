//! A rule's record in memory. It is rebuilt from the planner's copy of the rule whenever somebody reads it.

use std::sync::Arc;

use scheduler::{CompactRule, RuleContents};

use super::record::{BadRule, ConstraintRecord, RuleRecord};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeptRule {
    pub rule: Arc<CompactRule>,
    pub version: u64,
    pub create_timestamp: u64,
    /// The start and end key as they were written, unless that was in lower case.
    spelling: Option<Arc<[String; 2]>>,
}

impl KeptRule {
    /// Checks the record.
    pub fn new(record: &RuleRecord, contents: &mut RuleContents) -> Result<KeptRule, BadRule> {
        let rule = contents.compact(record.to_rule()?).map_err(|error| record.refused(error))?;
        let keys = [&record.start_key, &record.end_key];
        let has_upper_case = keys.iter().any(|key| key.bytes().any(|digit| digit.is_ascii_uppercase()));
        let spelling = has_upper_case.then(|| Arc::new(keys.map(String::clone)));
        Ok(KeptRule { rule, version: record.version, create_timestamp: record.create_timestamp, spelling })
    }

    pub fn record(&self) -> RuleRecord {
        let rule = self.rule.to_rule();
        let lower_case = || [hex::encode(&rule.start_key), hex::encode(&rule.end_key)];
        let [start_key, end_key] = self.spelling.as_deref().map_or_else(lower_case, Clone::clone);
        let constraints = rule.label_constraints.into_iter().map(|constraint| ConstraintRecord {
            key: constraint.key,
            op: constraint.op.name().to_owned(),
            values: constraint.values,
        });
        RuleRecord {
            group_id: rule.group_id,
            id: rule.id,
            index: rule.index,
            is_override: rule.is_override,
            start_key,
            end_key,
            role: rule.role.name().to_owned(),
            is_witness: rule.is_witness,
            count: rule.count,
            label_constraints: constraints.collect(),
            location_labels: rule.location_labels,
            isolation_level: rule.isolation_level,
            version: self.version,
            create_timestamp: self.create_timestamp,
        }
    }

    /// True if the user wrote the same rule. The version and the time of creation do not count.
    pub fn is_same_rule(&self, other: &KeptRule) -> bool {
        self.rule == other.rule && self.spelling == other.spelling
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    proptest! {
        #[test]
        fn a_rule_is_read_back_as_it_was_written(
            (group_id, id, isolation_level) in (".{1,4}", ".{1,4}", ".{0,2}"),
            (start_key, end_key) in ("([0-7][0-9a-fA-F]){0,3}", "([8-9a-fA-F][0-9a-f]){0,3}"),
            role in select(vec!["voter", "follower", "learner"]),
            constraints in vec((".{0,2}", select(vec!["in", "notIn", "exists", "notExists"]), vec(".{0,2}", 0..3)), 0..3),
            location_labels in vec(".{0,2}", 0..3),
            count in 1..=i64::MAX,
            (index, is_override, is_witness, version, create_timestamp) in any::<(i64, bool, bool, u64, u64)>(),
        ) {
            let constraint = |(key, op, values): (_, &str, _)| ConstraintRecord { key, op: op.to_owned(), values };
            let record = RuleRecord {
                role: role.to_owned(),
                label_constraints: constraints.into_iter().map(constraint).collect(),
                group_id, id, index, is_override, start_key, end_key, is_witness, count, location_labels,
                isolation_level, version, create_timestamp,
            };
            prop_assert_eq!(KeptRule::new(&record, &mut RuleContents::default()).unwrap().record(), record);
        }
    }
}
