//! A label rule's record in memory. It is rebuilt from the planner's copy of the rule whenever somebody reads it.

use std::sync::Arc;

use scheduler::CompactLabelRule;

use super::record::LabelRuleRecord;
use crate::placement_rules::BadRule;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeptLabelRule {
    pub rule: Arc<CompactLabelRule>,
    /// Only for the few records that say more than the rule, through a time limit or keys in upper case.
    pub written: Option<Arc<LabelRuleRecord>>,
}

impl KeptLabelRule {
    /// Checks the record.
    pub fn new(record: LabelRuleRecord) -> Result<KeptLabelRule, BadRule> {
        let rule = Arc::new(CompactLabelRule::new(record.to_rule()?));
        let written = (LabelRuleRecord::of_rule(&rule) != record).then(|| Arc::new(record));
        Ok(KeptLabelRule { rule, written })
    }

    pub fn record(&self) -> LabelRuleRecord {
        self.written.as_deref().map_or_else(|| LabelRuleRecord::of_rule(&self.rule), Clone::clone)
    }

    /// See [`LabelRuleRecord::first_end_ms`].
    pub fn first_end_ms(&self) -> Option<u64> {
        self.written.as_ref()?.first_end_ms()
    }

    /// Roughly the number of bytes of the record.
    pub fn bytes(&self) -> usize {
        let labels = self.rule.labels().map(|(key, value)| key.len() + value.len() + 64);
        let ranges = self.rule.ranges.iter().map(|(start, end)| 2 * (start.len() + end.len()) + 32);
        let times =
            self.written.iter().flat_map(|record| &record.labels).map(|it| it.ttl.len() + it.start_at.len());
        self.rule.id.len() + labels.chain(ranges).chain(times).sum::<usize>() + 80
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    proptest! {
        #[test]
        fn a_label_rule_is_read_back_as_it_was_written_and_only_an_unusual_one_is_kept_twice(
            (id, index) in (".{1,4}", any::<i64>()),
            labels in vec((".{1,3}", ".{1,3}", "(5m)?"), 1..3),
            ranges in vec(("([0-7][0-9a-fA]){0,3}", "([8-9a-f][0-9a-f]){0,3}"), 1..3),
        ) {
            let is_usual = labels.iter().all(|it| it.2.is_empty()) && ranges.iter().all(|it| !it.0.contains('A'));
            let labels: Vec<_> = labels.iter().map(|it| json!({"key": it.0, "value": it.1, "ttl": it.2})).collect();
            let data: Vec<_> = ranges.iter().map(|it| json!({"start_key": it.0, "end_key": it.1})).collect();
            let json = json!({"id": id, "index": index, "labels": labels, "rule_type": "key-range", "data": data});
            let record = serde_json::from_value::<LabelRuleRecord>(json).unwrap().begun(0);
            let kept = KeptLabelRule::new(record.clone()).unwrap();
            prop_assert_eq!((kept.record(), kept.written.is_none()), (record, is_usual));
        }
    }
}
