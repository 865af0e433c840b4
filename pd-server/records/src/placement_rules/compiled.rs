//! Compiles placement rules for the planner, reusing what was compiled before.

use scheduler::{PlacementRules, RuleError, RulesChange, differences};
use tracing::warn;

use super::record::{GroupRecord, RuleRecord, error_text};
use super::rule_set::RuleSet;
use crate::config::ClusterConfig;

/// Compiled rules, with the set that they come from. A copy is cheap.
#[derive(Clone, Debug, Default)]
pub struct CompiledRules {
    source: RuleSet,
    rules: PlacementRules,
}

impl CompiledRules {
    #[must_use]
    pub fn rules(&self) -> &PlacementRules {
        &self.rules
    }

    /// Compiles another set, in a time that depends on how much it differs from this one. Without rules, the
    /// planner uses the one that follows from the configuration.
    pub fn updated(&self, set: &RuleSet) -> Result<CompiledRules, RuleError> {
        if !set.has_rules() {
            return Ok(CompiledRules::default());
        }
        let mut change = RulesChange::default();
        for (name, _, record) in differences(self.source.rule_records(), set.rule_records()) {
            // Every rule was checked when it was set or read.
            match record.and_then(|record| record.to_rule().ok()) {
                Some(rule) => change.set.push(rule),
                None => change.deleted.push(name.clone()),
            }
        }
        for (id, _, record) in differences(self.source.group_records(), set.group_records()) {
            change
                .groups
                .push(record.map_or_else(|| GroupRecord::plain(id).to_group(), GroupRecord::to_group));
        }
        Ok(CompiledRules { rules: self.rules.changed(change)?, source: set.clone() })
    }

    /// Like [`Self::updated`], for stored rules, in which the record of the default rule can be unreadable.
    /// If the other rules are not enough, the default rule that follows from the configuration replaces it.
    pub fn updated_or_repaired(
        &self,
        set: &RuleSet,
        config: &ClusterConfig,
    ) -> Result<CompiledRules, RuleError> {
        self.updated(set).or_else(|error| {
            let default = RuleRecord::of_config(config);
            if set.rule(&default.name()).is_some() {
                return Err(error);
            }
            let error = error_text(&error);
            warn!(%error, "the default placement rule is missing and follows from the configuration");
            let mut repaired = set.clone();
            repaired.set_rule(default);
            self.updated(&repaired)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_without_rules_leaves_the_planner_its_own_rule() {
        let (none, mut set) = (CompiledRules::default(), RuleSet::default());
        assert!(none.updated(&set).unwrap().rules().is_empty());
        let learner = serde_json::json!({"group_id": "t", "id": "a", "role": "learner", "count": 1});
        set.set_rule(serde_json::from_value(learner).unwrap());
        assert!(none.updated(&set).is_err(), "no rule asks for a voter");
        let repaired = none.updated_or_repaired(&set, &ClusterConfig::default()).unwrap();
        assert_eq!(repaired.rules().rules().len(), 2, "the learner stays");
        assert!(repaired.updated(&RuleSet::default()).unwrap().rules().is_empty());
    }
}
