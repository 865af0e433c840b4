//! Compiles placement rules for the planner, reusing what was compiled before.

use scheduler::{PlacementRules, RuleError};
use tracing::warn;

use super::record::{RuleRecord, error_text};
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
        let (removed, added) = set.ranked_changes(&self.source);
        Ok(CompiledRules { rules: self.rules.changed(removed, added)?, source: set.clone() })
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
            let mut repaired = set.clone();
            if set.rule(&default.name()).is_some() || repaired.set_rule(&default).is_err() {
                return Err(error);
            }
            let error = error_text(&error);
            warn!(%error, "the default placement rule is missing and follows from the configuration");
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
        set.set_rule(&serde_json::from_value(learner).unwrap()).unwrap();
        assert!(none.updated(&set).is_err(), "no rule asks for a voter");
        let repaired = none.updated_or_repaired(&set, &ClusterConfig::default()).unwrap();
        assert_eq!(repaired.rules().rules().len(), 2, "the learner stays");
        assert!(repaired.updated(&RuleSet::default()).unwrap().rules().is_empty());
    }
}
