//! The label rules that hold now: the stored ones without their ended labels, and one for each keyspace.

use std::sync::Arc;

use imbl::OrdSet;
use imbl::ordset::DiffItem;
use scheduler::{AffinityGroup, CompactLabelRule, LabelsOverlap, RegionLabels, differences};

use super::affinity_group;
use super::kept::KeptLabelRule;
use super::label_set::LabelSet;
use super::record::{LabelRuleRecord, keyspace_of, keyspace_rule};
use crate::keyspaces::KeyMode;

/// A copy is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PresentLabels {
    /// Also has the rules of keyspaces.
    pub set: LabelSet,
    pub compiled: Arc<RegionLabels>,
    pub keyspaces: OrdSet<u32>,
    /// Where the keys of keyspaces are.
    pub key_mode: KeyMode,
    /// The part of `set` that is stored.
    stored: LabelSet,
}

impl PresentLabels {
    /// The labels at another time, or for other rules or keyspaces. The work depends on how much differs.
    pub fn updated(
        &self,
        stored: &LabelSet,
        keyspaces: &OrdSet<u32>,
        key_mode: KeyMode,
        now_ms: u64,
    ) -> Result<PresentLabels, LabelsOverlap> {
        let stored = stored.at(now_ms);
        let mut changed: Vec<Arc<str>> =
            differences(self.stored.records(), stored.records()).map(|(id, ..)| Arc::clone(id)).collect();
        changed
            .extend(stored.groups_changed_since(&self.stored).map(|id| affinity_group::rule_id(id).into()));
        let of_keyspace = |id: &u32| Arc::from(keyspace_rule(*id));
        changed.extend(
            self.keyspaces.diff(keyspaces).map(|(DiffItem::Add(id) | DiffItem::Remove(id))| of_keyspace(id)),
        );
        if key_mode != self.key_mode {
            changed.extend(keyspaces.iter().map(of_keyspace));
        }
        changed.sort();
        changed.dedup();

        let (mut set, mut removed, mut added) = (self.set.clone(), Vec::new(), Vec::new());
        set.copy_groups(&stored);
        for id in &changed {
            removed.extend(self.set.records().get(id).map(|old| with_affinity(&old.rule, &self.set)));
            // A stored rule replaces that of a keyspace.
            let keyspace = keyspace_of(id).filter(|keyspace| keyspaces.contains(keyspace));
            let automatic = || KeptLabelRule::new(LabelRuleRecord::of_keyspace(keyspace?, key_mode)).ok();
            if let Some(kept) = stored.records().get(id).cloned().or_else(automatic) {
                added.push(with_affinity(&kept.rule, &stored));
                set.set_shared(kept);
            } else {
                set.delete(id);
            }
        }
        let compiled = Arc::new(self.compiled.changed(&removed, &added)?);
        Ok(PresentLabels { set, compiled, keyspaces: keyspaces.clone(), key_mode, stored })
    }
}

/// The rule with its affinity group, if it has the key ranges of one.
fn with_affinity(rule: &Arc<CompactLabelRule>, set: &LabelSet) -> Arc<CompactLabelRule> {
    let mut rule = Arc::clone(rule);
    if let Some(group) = affinity_group::group_of(&rule).and_then(|id| set.group(id)) {
        let affinity = AffinityGroup { id: group.id.clone(), stores: group.stores() };
        Arc::make_mut(&mut rule).affinity = Some(Box::new(affinity));
    }
    rule
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::region_labels::KeyRangeRecord;

    fn rule(id: &str, ttl: &str) -> LabelRuleRecord {
        let json = json!({"id": id, "labels": [{"key": "schedule", "value": "deny", "ttl": ttl}],
            "rule_type": "key-range", "data": [{"start_key": "61", "end_key": "62"}]});
        serde_json::from_value::<LabelRuleRecord>(json).unwrap().begun(0)
    }

    #[test]
    fn a_keyspace_keeps_the_rule_that_was_set_for_it() {
        let mut set = LabelSet::default();
        set.set(rule("keyspaces/7", "")).unwrap();
        let keyspaces = OrdSet::from_iter([0_u32, 7]);
        let PresentLabels { set, compiled, .. } =
            PresentLabels::default().updated(&set, &keyspaces, KeyMode::Txn, 0).unwrap();
        assert_eq!(set.rules().map(|rule| rule.id).collect::<Vec<_>>(), ["keyspaces/0", "keyspaces/7"]);
        assert_eq!(set.rule("keyspaces/7"), Some(rule("keyspaces/7", "")));
        assert_eq!(compiled.of_region(b"x\0\0\0a", b"x\0\0\0b").get("id"), Some(&"0"));
        assert_eq!(compiled.of_region(b"a", b"b").get("schedule"), Some(&"deny"));
        assert!(compiled.of_region(b"x\0\0\0a", b"x\0\0\x02a").is_empty(), "in two keyspaces");
    }

    proptest! {
        #[test]
        fn updated_labels_equal_those_computed_at_once(edits in proptest::collection::vec((0..10, 0..5_u32), 1..60)) {
            let (mut set, mut keyspaces, mut mode) = (LabelSet::default(), OrdSet::new(), KeyMode::Txn);
            let (mut present, mut now_ms) = (PresentLabels::default(), 0);
            for (edit, n) in edits {
                let group = format!("g{n}");
                let range = KeyRangeRecord { start_key: format!("7{n}"), end_key: format!("7{n}ff") };
                match edit {
                    0 => set.set(rule(&keyspace_rule(n), "")).unwrap(),
                    1 => set.set(rule(&keyspace_rule(n), &format!("{}s", n + 1))).unwrap(),
                    2 => drop(set.delete(&keyspace_rule(n))),
                    3 => drop(keyspaces.insert(n)),
                    4 => drop(keyspaces.remove(&n)),
                    5 => mode = if n == 0 { KeyMode::Raw } else { KeyMode::Txn },
                    6 => now_ms += 700,
                    7 => set.create_groups(&[(group, vec![range])].into(), true, 0).unwrap(),
                    8 => drop(set.place_group(&group, now_ms + 1, &[now_ms + 1])),
                    _ => set.delete_groups(&[group], true).unwrap(),
                }
                present = present.updated(&set, &keyspaces, mode, now_ms).unwrap();
                prop_assert_eq!(&present, &PresentLabels::default().updated(&set, &keyspaces, mode, now_ms).unwrap());
                let next_end_ms = present.set.rules().filter_map(|rule| rule.first_end_ms()).min();
                prop_assert_eq!(present.set.next_end_ms(), next_end_ms);
                prop_assert!(next_end_ms.is_none_or(|end| end > now_ms));
            }
        }
    }
}
