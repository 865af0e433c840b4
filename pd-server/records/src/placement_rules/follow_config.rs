//! The default placement rule follows `max-replicas`, `location-labels` and `isolation-level`.

use pd_kv::keys::Keys;
use pd_kv::state::{Compare, KeyRange, Kv, Op, Relation, Target, Txn};

use super::record::RuleRecord;
use super::rule_set::RuleSet;
use crate::config::{ClusterConfig, ConfigChangeError, SettingError};

/// Returns what the transaction that changes the configuration must also check and write. Blocks on the disk.
///
/// # Errors
/// As tikv/pd, it rejects the change if it would have no effect, because the default rule is missing, covers
/// only some keys, or already differs from the configuration.
pub fn follow_config(
    kv: &Kv,
    keys: &Keys,
    before: &ClusterConfig,
    after: &ClusterConfig,
) -> Result<Txn, ConfigChangeError> {
    let (old, new) = (RuleRecord::of_config(before), RuleRecord::of_config(after));
    if old == new || !after.replication.enable_placement_rules.0 {
        return Ok(Txn::default());
    }
    let key = keys.default_placement_rule();
    let Some(found) = kv.get(&key)? else {
        let others = kv.range(&KeyRange::prefix(keys.placement_rules()), 1, None)?;
        // Without any stored rule, the planner's own rule follows. The condition fails if a rule is set
        // meanwhile.
        let is_followed = others.kvs.is_empty();
        return if is_followed { Ok(Txn::default().when(Compare::absent(key))) } else { Err(only_default()) };
    };
    let unchanged =
        Compare { key: key.clone(), relation: Relation::Equal, target: Target::Mod(found.mod_revision) };
    let rule: RuleRecord = serde_json::from_slice(&found.value).unwrap_or_default();
    let mut txn = Txn::default().when(unchanged);
    if let Some(edited) = edit(&rule, &old, &new)? {
        let record = serde_json::to_string(&edited)
            .map_err(|error| SettingError::Refused(format!("placement rule: {error}")))?;
        txn = txn.then(Op::put(key, record));
    }
    Ok(txn)
}

impl RuleSet {
    /// Edits the default rule as a change of the configuration does. A rule that cannot follow stays.
    pub fn follow_config(&mut self, before: &ClusterConfig, after: &ClusterConfig) {
        let (old, new) = (RuleRecord::of_config(before), RuleRecord::of_config(after));
        let edited = self.rule(&old.name()).and_then(|rule| edit(&rule, &old, &new).ok().flatten());
        edited.iter().for_each(|rule| drop(self.set_rule(rule)));
    }
}

/// The default rule after the change. `None` if it already has the new values. This is so when a user has
/// just set the rule, and the configuration follows it.
fn edit(
    rule: &RuleRecord,
    old: &RuleRecord,
    new: &RuleRecord,
) -> Result<Option<RuleRecord>, ConfigChangeError> {
    let has_new = (old.count == new.count || rule.count == new.count)
        && (old.location_labels == new.location_labels || rule.location_labels == new.location_labels)
        && (old.isolation_level == new.isolation_level || rule.isolation_level == new.isolation_level);
    if has_new {
        return Ok(None);
    }
    if !rule.start_key.is_empty() || !rule.end_key.is_empty() {
        return Err(only_default());
    }
    let follows = rule.count == old.count
        && rule.location_labels == old.location_labels
        && rule.isolation_level == old.isolation_level;
    if !follows {
        let text = "cannot to update replication config, the default rules do not consistent with \
                    replication config, please update rule instead";
        return Err(SettingError::Refused(text.to_owned()).into());
    }
    Ok(Some(RuleRecord {
        count: new.count,
        location_labels: new.location_labels.clone(),
        isolation_level: new.isolation_level.clone(),
        version: rule.version + 1,
        ..rule.clone()
    }))
}

fn only_default() -> ConfigChangeError {
    let text = "cannot update MaxReplicas, LocationLabels or IsolationLevel when placement rules feature is \
                enabled and not only default rule exists, please update rule instead";
    SettingError::Refused(text.to_owned()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(count: i64, label: &str) -> RuleRecord {
        RuleRecord { count, location_labels: vec![label.to_owned()], ..RuleRecord::default() }
    }

    #[test]
    fn the_default_rule_follows_while_it_agrees_with_the_configuration() {
        let (old, new) = (rule(3, "zone"), rule(5, "zone"));
        let edited = edit(&old, &old, &new).unwrap().unwrap();
        assert_eq!((edited.count, edited.version), (5, 1));
        assert_eq!(edit(&rule(5, "host"), &old, &new).unwrap(), None, "it has the new number already");
        let refused = edit(&rule(3, "host"), &old, &new).unwrap_err().to_string();
        assert!(refused.contains("please update rule instead"), "{refused}");
        let part = RuleRecord { end_key: "61".to_owned(), ..old.clone() };
        assert!(edit(&part, &old, &new).is_err());
    }
}
