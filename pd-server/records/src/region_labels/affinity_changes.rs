//! The changes of affinity groups that clients make. Each changes all groups that it names, or none.

use std::collections::{BTreeMap, BTreeSet};

use scheduler::StoreId;

use super::affinity_group::{self, AffinityError, AffinityGroupRecord};
use super::label_set::LabelSet;
use super::record::KeyRangeRecord;
use crate::placement_rules::BadRule;

pub type GroupRanges = BTreeMap<String, Vec<KeyRangeRecord>>;

impl LabelSet {
    /// Creates groups with these key ranges. With `skips_existing`, groups that exist stay as they are.
    pub fn create_groups(
        &mut self,
        groups: &GroupRanges,
        skips_existing: bool,
        now_ms: u64,
    ) -> Result<(), AffinityError> {
        if groups.is_empty() {
            return Err(AffinityError::Content("no affinity groups provided".to_owned()));
        }
        for (id, ranges) in groups {
            let group = AffinityGroupRecord::new(id, now_ms)?;
            if self.group(id).is_some() {
                if skips_existing {
                    continue;
                }
                return Err(AffinityError::Exists(id.clone()));
            }
            if ranges.is_empty() {
                return Err(AffinityError::Content(format!("no key ranges provided for group {id}")));
            }
            self.set_group(group);
            self.set(affinity_group::rule_of(id, ranges.clone()))?;
        }
        self.check_overlaps()
    }

    /// Deletes groups with their key ranges. Without `force`, each group must exist and must not have key
    /// ranges.
    pub fn delete_groups(&mut self, ids: &[String], force: bool) -> Result<(), AffinityError> {
        if ids.is_empty() {
            return Err(AffinityError::Empty("no group ids provided"));
        }
        for id in ids.iter().collect::<BTreeSet<_>>() {
            AffinityGroupRecord::check_id(id)?;
            let existed = self.delete_group(id);
            let had_ranges = self.delete(&affinity_group::rule_id(id));
            if !existed && !force {
                return Err(AffinityError::NotFound(id.clone()));
            }
            if had_ranges && !force {
                let text = format!("affinity group {id} has key ranges, use force=true to delete");
                return Err(AffinityError::Content(text));
            }
        }
        Ok(())
    }

    /// Removes key ranges from some groups, and adds key ranges to others. No group may be in both lists.
    pub fn change_group_ranges(
        &mut self,
        add: &GroupRanges,
        remove: &GroupRanges,
    ) -> Result<(), AffinityError> {
        if add.is_empty() && remove.is_empty() {
            return Err(AffinityError::Empty("no add or remove operations provided"));
        }
        if let Some(id) = add.keys().find(|id| remove.contains_key(*id)) {
            return Err(AffinityError::InBoth(id.clone()));
        }
        for (id, ranges) in remove.iter().chain(add) {
            AffinityGroupRecord::check_id(id)?;
            if self.group(id).is_none() {
                return Err(AffinityError::NotFound(id.clone()));
            }
            if ranges.is_empty() {
                return Err(AffinityError::Content("no key ranges provided".to_owned()));
            }
        }
        for (id, ranges) in remove {
            // A map loses nothing here, because a group never has the same key range twice.
            let known = self.ranges_of(id).into_iter();
            let mut left: BTreeMap<(String, String), KeyRangeRecord> =
                known.map(|range| (plain_keys(&range), range)).collect();
            for range in ranges {
                left.remove(&plain_keys(range)).ok_or_else(|| AffinityError::NoRange(id.clone()))?;
            }
            self.set_ranges(id, left.into_values().collect())?;
        }
        for (id, ranges) in add {
            let all = [self.ranges_of(id), ranges.clone()].concat();
            self.set_ranges(id, all)?;
        }
        self.check_overlaps()
    }

    /// Moves a group to other stores.
    pub fn place_group(&mut self, id: &str, leader: u64, voters: &[u64]) -> Result<(), AffinityError> {
        AffinityGroupRecord::check_id(id)?;
        let group = self.group(id).ok_or_else(|| AffinityError::NotFound(id.to_owned()))?;
        let placed = group.on(leader, voters.to_vec())?;
        self.set_group(placed);
        Ok(())
    }

    /// Gives a group the stores that the planner has chosen, unless its stores are no longer `old`.
    pub fn accept_stores(&mut self, id: &str, old: &[StoreId], new: &[StoreId]) {
        let Some(group) = self.group(id).filter(|group| group.stores() == old) else { return };
        let mut voters: Vec<u64> = new.iter().map(|store| store.0).collect();
        let leader = voters.first().copied().unwrap_or_default();
        voters.sort_unstable();
        // This cannot fail normally, because the planner chooses a valid set of stores.
        if let Ok(placed) = group.on(leader, voters) {
            self.set_group(placed);
        }
    }

    fn ranges_of(&self, id: &str) -> Vec<KeyRangeRecord> {
        self.rule(&affinity_group::rule_id(id)).map(|rule| rule.data).unwrap_or_default()
    }

    fn set_ranges(&mut self, id: &str, ranges: Vec<KeyRangeRecord>) -> Result<(), BadRule> {
        self.delete(&affinity_group::rule_id(id));
        if ranges.is_empty() { Ok(()) } else { self.set(affinity_group::rule_of(id, ranges)) }
    }

    /// Checks that no key belongs to two groups, or twice to one.
    fn check_overlaps(&self) -> Result<(), AffinityError> {
        let mut all: Vec<(&[u8], &[u8], &str)> = Vec::new();
        let prefix = affinity_group::rule_id("");
        for rule in self.with_prefix(&prefix) {
            let Some(group) = affinity_group::group_of(rule) else { continue };
            all.extend(rule.ranges.iter().map(|(start, end)| (&**start, &**end, group)));
        }
        all.sort_unstable();
        for pair in all.windows(2) {
            let ((_, end, one), (start, _, other)) = (&pair[0], &pair[1]);
            if end.is_empty() || start < end {
                let text = format!("key ranges of the affinity groups {one} and {other} overlap");
                return Err(AffinityError::Content(text));
            }
        }
        Ok(())
    }
}

/// The keys of a range in lower-case hex.
fn plain_keys(range: &KeyRangeRecord) -> (String, String) {
    (range.start_key.to_ascii_lowercase(), range.end_key.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use imbl::OrdSet;

    use super::*;
    use crate::keyspaces::KeyMode;
    use crate::region_labels::PresentLabels;

    fn ranges(groups: &[(&str, &[(&str, &str)])]) -> GroupRanges {
        let range = |(start, end): &(&str, &str)| KeyRangeRecord {
            start_key: hex::encode(start),
            end_key: hex::encode(end),
        };
        groups.iter().map(|(id, ranges)| ((*id).to_owned(), ranges.iter().map(range).collect())).collect()
    }

    fn set() -> LabelSet {
        let mut set = LabelSet::default();
        set.create_groups(&ranges(&[("t1", &[("a", "b"), ("c", "d")]), ("t2", &[("d", "e")])]), false, 5_000)
            .unwrap();
        set
    }

    /// The error text of a change that must be rejected.
    fn refused(change: impl Fn(&mut LabelSet) -> Result<(), AffinityError>) -> String {
        change(&mut set()).unwrap_err().to_string()
    }

    #[test]
    fn a_group_is_created_once_and_keeps_its_keys_to_itself() {
        let set = set();
        assert_eq!(set.groups().map(|group| group.id.as_str()).collect::<Vec<_>>(), ["t1", "t2"]);
        assert_eq!(set.rule("affinity_group/t1").unwrap().data.len(), 2);
        let create = |groups: &[(&str, &[(&str, &str)])], skips| {
            let groups = ranges(groups);
            move |set: &mut LabelSet| set.create_groups(&groups, skips, 0)
        };
        assert!(refused(create(&[("t1", &[("x", "y")])], false)).contains("t1 already exists"));
        assert!(refused(create(&[("t3", &[])], false)).contains("no key ranges provided for group t3"));
        assert!(refused(create(&[], false)).contains("no affinity groups"));
        assert!(refused(create(&[("a/b", &[("x", "y")])], true)).contains("invalid group id"));
        for overlapping in [("a", "b"), ("aa", "ab"), ("", "aa"), ("dd", ""), ("", "")] {
            let text = refused(create(&[("t3", &[overlapping])], false));
            assert!(text.contains("t3") && text.contains("overlap"), "{overlapping:?}: {text}");
        }
        let mut more = set.clone();
        create(&[("t1", &[("x", "y")]), ("t3", &[("b", "c")])], true)(&mut more).unwrap();
        assert_eq!(more.rule("affinity_group/t1"), set.rule("affinity_group/t1"));
        assert!(more.group("t3").is_some());
    }

    #[test]
    fn a_group_with_keys_is_deleted_only_by_force() {
        let delete = |ids: &[&str], force| {
            let ids: Vec<String> = ids.iter().map(|id| (*id).to_owned()).collect();
            move |set: &mut LabelSet| set.delete_groups(&ids, force)
        };
        assert!(refused(delete(&["t1"], false)).contains("use force=true"));
        assert!(refused(delete(&["t9"], false)).contains("t9 not found"));
        assert!(refused(delete(&[], true)).contains("no group ids"));
        let mut left = set();
        delete(&["t1", "t1", "t9"], true)(&mut left).unwrap();
        assert_eq!((left.groups().count(), left.rules().count()), (1, 1));
    }

    #[test]
    fn key_ranges_come_and_go() {
        let change = |add: &[(&str, &[(&str, &str)])], remove: &[(&str, &[(&str, &str)])]| {
            let (add, remove) = (ranges(add), ranges(remove));
            move |set: &mut LabelSet| set.change_group_ranges(&add, &remove)
        };
        assert!(refused(change(&[], &[])).contains("ErrEmptyRequest"));
        assert!(
            refused(change(&[("t1", &[("x", "y")])], &[("t1", &[("a", "b")])]))
                .contains("both add and remove")
        );
        assert!(refused(change(&[("t9", &[("x", "y")])], &[])).contains("t9 not found"));
        assert!(refused(change(&[("t1", &[])], &[])).contains("no key ranges"));
        assert!(
            refused(change(&[], &[("t1", &[("a", "c")])])).contains("does not have one of the key ranges")
        );
        assert!(refused(change(&[("t1", &[("dd", "f")])], &[])).contains("overlap"));
        let mut set = set();
        // The range moves from one group to the other.
        change(&[("t2", &[("a", "b")])], &[("t1", &[("a", "b"), ("c", "d")])])(&mut set).unwrap();
        assert_eq!(set.rule("affinity_group/t2").unwrap().data.len(), 2);
        assert!(set.rule("affinity_group/t1").is_none() && set.group("t1").is_some());
        change(&[("t1", &[("c", "d")])], &[])(&mut set).unwrap();
        assert_eq!(set.rule("affinity_group/t1").unwrap().data.len(), 1);
    }

    #[test]
    fn the_stores_of_a_user_are_not_overwritten() {
        let mut set = set();
        let stores = |ids: [u64; 3]| ids.map(StoreId);
        set.accept_stores("t1", &[], &stores([5, 1, 2]));
        let group = set.group("t1").unwrap().clone();
        assert_eq!((group.leader_store_id, group.voter_store_ids.as_slice()), (5, &[1, 2, 5][..]));
        set.place_group("t1", 2, &[2, 3, 4]).unwrap();
        set.accept_stores("t1", &group.stores(), &stores([7, 8, 9]));
        assert_eq!(set.group("t1").unwrap().stores(), stores([2, 3, 4]));
        set.accept_stores("t9", &[], &stores([7, 8, 9]));
        assert!(set.place_group("t9", 1, &[1]).unwrap_err().to_string().contains("not found"));
        let present = PresentLabels::default().updated(&set, &OrdSet::new(), KeyMode::Txn, 0).unwrap();
        let group = present.compiled.rules().into_iter().find_map(|rule| rule.affinity).unwrap();
        assert_eq!((group.id.as_str(), group.stores.as_slice()), ("t1", &stores([2, 3, 4])[..]));
    }
}
