//! Placement rules and Region labels.

use std::sync::Arc;

use bytes::Bytes;

use super::Planner;
use crate::checker::CHANGED_MAX;
use crate::config::KeyRange;
use crate::model::Time;
use crate::refusal::Refusal;
use crate::rules::{PlacementRule, PlacementRules, RegionLabels, RuleError};

impl Planner {
    /// Replaces all placement rules. Regions that do not satisfy the new rules are repaired within the usual
    /// limits. Running operators continue unless they would break the new rules. With the default value, the
    /// rule that follows from the configuration applies again.
    ///
    /// Register the stores first. Otherwise, the rules are resolved again for each store.
    pub fn handle_rules(&mut self, now: Time, rules: PlacementRules) {
        let changed = rules.changed_since(self.rules());
        if self.control.cluster.replace_rules(Arc::new(rules)) {
            self.replan_if_many(now, changed.iter().cloned());
            self.sweep.check_first(changed);
        }
    }

    /// Replaces all label rules. Regions are split where the labels begin and end. The balance leaves Regions
    /// with the label `schedule=deny` alone, and Regions of an affinity group move to its stores. The caller
    /// leaves out labels whose time is over.
    pub fn handle_labels(&mut self, now: Time, labels: Arc<RegionLabels>) {
        let old = std::mem::replace(&mut self.control.cluster.labels, Arc::clone(&labels));
        let at = |key: Bytes| KeyRange { start_key: key.clone(), end_key: key };
        let borders = labels.new_borders(&old).take(CHANGED_MAX + 1).map(Bytes::copy_from_slice);
        self.sweep.check_first(borders.map(at).collect());
        if !labels.has_same_groups(&old) {
            self.schedulers.handle_affinity_groups();
        }
        self.replan_if_many(now, labels.changed_since(&old));
    }

    /// Drops all plans if more than 1 % of the Regions have got other rules, or more than the sweep checks first.
    /// After a smaller change the plans are still good, because each move is checked when it starts.
    fn replan_if_many(&mut self, now: Time, changed: impl Iterator<Item = KeyRange>) {
        let index = &self.control.cluster.index;
        let limit = (index.len() / 100).min(CHANGED_MAX);
        if index.count_up_to(changed, limit) > limit {
            self.replan(now);
        }
    }

    /// The present placement rules.
    #[must_use]
    pub fn rules(&self) -> &Arc<PlacementRules> {
        self.control.cluster.rules.written()
    }

    /// The present label rules.
    #[must_use]
    pub fn labels(&self) -> &Arc<RegionLabels> {
        &self.control.cluster.labels
    }

    /// Checks a rule that a user sets, as tikv/pd does: some store must match its constraints, and it must
    /// not ask for too many witnesses. Fewer matching stores than replicas are accepted.
    /// [`Planner::short_rules`] names such rules.
    pub fn check_rule(&self, rule: &PlacementRule) -> Result<(), RuleError> {
        let cluster = &self.control.cluster;
        rule.check_witnesses(cluster.config.max_replicas)?;
        let mut stores = cluster.stores.iter().peekable();
        let is_matched = stores.peek().is_none() || stores.any(|store| rule.matches(&store.meta.labels));
        if is_matched { Ok(()) } else { Err(RuleError::NoStore(rule.name())) }
    }

    /// The rules that the stores in service cannot satisfy, alone or together. Each text names the labels
    /// that a new store needs.
    #[must_use]
    pub fn short_rules(&self, now: Time) -> Vec<Refusal> {
        self.placement(now).short_rules()
    }

    /// Resolves the rules again, because a store or its labels have changed.
    pub(super) fn resolve_rules(&mut self, now: Time) {
        let cluster = &mut self.control.cluster;
        let written = Arc::clone(cluster.rules.written());
        if cluster.resolve_rules(written) && cluster.rules.are_written() {
            self.sweep.restart_fast();
            self.replan(now);
        }
    }
}
