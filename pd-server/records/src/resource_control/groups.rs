//! The groups in the leader's memory, which are those of the keyspaces in use. It knows when each is due to be
//! saved or forgotten, so that nothing has to search for them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::time::Duration;

use prost::Message;
use proto::resource_manager::{Consumption, ResourceGroup};
use raft_core::BootTime;

use super::service_limit::ServiceLimits;
use super::stored::StoredKeyspace;
use super::token_bucket::TokenBucket;
use super::{DEFAULT_GROUP, Group, GroupError, GroupId, IDLE_AFTER, Work, default_group};
use crate::keyspaces::NO_KEYSPACE_ID;

/// Shortest interval between two saves of a group, as in tikv/pd. A change of the leader loses about the
/// consumption of this time.
pub(super) const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// Limit for the groups of one keyspace, because its clients list them in one response.
const KEYSPACE_GROUPS_MAX: usize = 10_000;
/// Limit for the memory that all created and changed groups would need together. It suffices for two ordinary
/// groups in each of the most keyspaces.
const BYTES_MAX: usize = 1 << 30;
/// What a group needs besides its settings, which can be much larger.
const GROUP_BYTES: usize = 2 << 10;

#[derive(Default)]
pub(super) struct Groups {
    by_id: BTreeMap<GroupId, Box<Group>>,
    pub service_limits: ServiceLimits,
    /// The keyspaces whose groups are here, each with the time of its last request.
    used_at: HashMap<u32, BootTime>,
    /// When to check whether each of them is idle. A request does not change it, so that it costs one lookup.
    idle_checks: BTreeSet<(BootTime, u32)>,
    /// When to save each group that has unsaved consumption.
    saves: BTreeSet<(BootTime, GroupId)>,
    /// The sum of [`bytes`] over the groups of all keyspaces, including idle ones. `None` until it is counted.
    pub bytes: Option<usize>,
}

impl Groups {
    /// Notes a request of a keyspace. Returns false if its groups are not here.
    pub fn use_keyspace(&mut self, keyspace_id: u32, now: BootTime) -> bool {
        self.used_at.get_mut(&keyspace_id).map(|used_at| *used_at = now).is_some()
    }

    /// Does nothing if the keyspace is here, because it may have changed since `stored` was read.
    pub fn add_keyspace(&mut self, keyspace_id: u32, stored: StoredKeyspace, now: BootTime) {
        if self.used_at.insert(keyspace_id, now).is_some() {
            return;
        }
        self.by_id.extend(stored.groups);
        if let Some(rate) = stored.service_limit {
            self.service_limits.set(keyspace_id, rate);
        }
        // Most clusters have no keyspaces, and their dashboards show the settings of all groups.
        if keyspace_id != NO_KEYSPACE_ID {
            self.idle_checks.insert((now + IDLE_AFTER, keyspace_id));
        }
    }

    /// Checks at most `most` keyspaces, and forgets those that are idle and have nothing to save.
    pub fn forget_idle(&mut self, most: usize, now: BootTime) {
        let due: Vec<_> = self.idle_checks.extract_if(..=(now, u32::MAX), |_| true).take(most).collect();
        for (_, keyspace_id) in due {
            let is_unsaved = self.of_keyspace(keyspace_id).any(|group| group.is_unsaved);
            let used_at = self.used_at.get(&keyspace_id).filter(|_| !is_unsaved).map_or(now, |at| *at);
            if used_at + IDLE_AFTER > now {
                self.idle_checks.insert((used_at + IDLE_AFTER, keyspace_id));
                continue;
            }
            self.used_at.remove(&keyspace_id);
            self.service_limits.remove(keyspace_id);
            // The keyspace with the highest ID is never checked.
            let all = first_of(keyspace_id)..first_of(keyspace_id.saturating_add(1));
            self.by_id.extract_if(all, |_, _| true).for_each(drop);
        }
    }

    pub fn get(&self, id: &GroupId) -> Option<&Group> {
        self.by_id.get(id).map(Box::as_ref)
    }

    /// A group, and the bucket that all groups of its keyspace share. To change the group's settings, remove it
    /// and insert it again, so that they are counted.
    pub fn with_limit(&mut self, id: &GroupId) -> Option<(&mut Group, Option<&mut TokenBucket>)> {
        Some((self.by_id.get_mut(id)?, self.service_limits.bucket(id.keyspace_id)))
    }

    /// The groups that follow `last`, or all of them.
    pub fn after(&self, last: Option<&GroupId>) -> impl Iterator<Item = (&GroupId, &Group)> {
        let start = last.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_id.range((start, Bound::Unbounded)).map(|(id, group)| (id, &**group))
    }

    /// The groups of a keyspace, by name.
    pub fn of_keyspace(&self, keyspace_id: u32) -> impl Iterator<Item = &Group> {
        let all = self.by_id.range(first_of(keyspace_id)..);
        all.take_while(move |(id, _)| id.keyspace_id == keyspace_id).map(|(_, group)| &**group)
    }

    /// Counts what a client has spent. Returns false if the group is not here.
    pub fn consume(&mut self, id: &GroupId, work: Work, spent: Option<&Consumption>, now: BootTime) -> bool {
        let Some(group) = self.by_id.get_mut(id) else { return false };
        if let Some(spent) = spent.filter(|spent| **spent != Consumption::default()) {
            group.consumed.add(work, spent);
            group.recent.add(spent, now);
            group.spent_at = Some(now);
            self.mark_unsaved(id, now);
        }
        true
    }

    pub fn mark_unsaved(&mut self, id: &GroupId, now: BootTime) {
        if let Some(group) = self.by_id.get_mut(id).filter(|group| !group.is_unsaved) {
            group.is_unsaved = true;
            let due = group.saved_at.map_or(now, |saved_at| now.max(saved_at + SAVE_INTERVAL));
            self.saves.insert((due, id.clone()));
        }
    }

    /// The number of groups that wait to be saved, now or later.
    pub fn unsaved(&self) -> usize {
        self.saves.len()
    }

    /// Returns at most `most` groups that are due to be saved, with their total consumption. They count as
    /// saved from now on.
    pub fn take_saves(&mut self, most: usize, now: BootTime) -> Vec<(GroupId, Consumption)> {
        let mut saves = Vec::new();
        while saves.len() < most
            && self.saves.first().is_some_and(|(due, _)| *due <= now)
            && let Some((_, id)) = self.saves.pop_first()
        {
            // The group may have been deleted or replaced meanwhile.
            if let Some(group) = self.by_id.get_mut(&id).filter(|group| group.is_unsaved) {
                (group.is_unsaved, group.saved_at) = (false, Some(now));
                saves.push((id, group.consumed.total()));
            }
        }
        saves
    }

    /// Checks the limits for a new or changed group. One that does not grow always fits.
    pub fn check_room(&self, id: &GroupId, settings: &ResourceGroup) -> Result<(), GroupError> {
        let before = self.get(id).map(|group| bytes(id, &group.settings));
        let growth = bytes(id, settings).saturating_sub(before.unwrap_or(0));
        let full = if before.is_none() && self.of_keyspace(id.keyspace_id).count() >= KEYSPACE_GROUPS_MAX {
            format!("there are {KEYSPACE_GROUPS_MAX} resource groups in this keyspace already")
        } else if growth > 0 && self.bytes.unwrap_or(0) + growth > BYTES_MAX {
            format!("the resource groups of all keyspaces need {} MiB of memory already", BYTES_MAX >> 20)
        } else {
            return Ok(());
        };
        Err(GroupError::Refused(format!("{full}, which is the limit; delete some of them first")))
    }

    pub fn insert(&mut self, id: GroupId, group: Group) {
        self.remove(&id);
        self.bytes = self.bytes.map(|all| all + bytes(&id, &group.settings));
        self.by_id.insert(id, Box::new(group));
    }

    pub fn remove(&mut self, id: &GroupId) -> Option<Group> {
        let group = self.by_id.remove(id)?;
        self.bytes = self.bytes.map(|all| all.saturating_sub(bytes(id, &group.settings)));
        Some(*group)
    }
}

/// What a group counts towards the limit. An unchanged default group is free, because nobody can delete it.
pub(super) fn bytes(id: &GroupId, settings: &ResourceGroup) -> usize {
    let is_free = id.name == DEFAULT_GROUP && *settings == default_group(id.keyspace_id);
    if is_free { 0 } else { GROUP_BYTES + settings.encoded_len() }
}

/// Precedes all groups of a keyspace.
fn first_of(keyspace_id: u32) -> GroupId {
    GroupId { keyspace_id, name: String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspaces::KEYSPACES_MAX;
    use crate::resource_control::testing::{at, default_of, spend, with_keyspaces};

    fn add(groups: &mut Groups, keyspace_id: u32, name: usize, size: usize) -> Result<(), GroupError> {
        let id = GroupId { keyspace_id, name: name.to_string() };
        let settings = ResourceGroup { name: "n".repeat(size), ..ResourceGroup::default() };
        groups.check_room(&id, &settings).map(|()| groups.insert(id, Group::new(settings)))
    }

    #[test]
    fn a_full_keyspace_does_not_keep_others_from_adding_groups() {
        let mut groups = Groups::default();
        for name in 0..KEYSPACE_GROUPS_MAX {
            let id = GroupId { keyspace_id: 2, name: name.to_string() };
            groups.insert(id, Group::new(ResourceGroup::default()));
        }
        let error = add(&mut groups, 2, KEYSPACE_GROUPS_MAX, 1).unwrap_err();
        assert!(error.to_string().contains("in this keyspace"), "{error}");
        for keyspace_id in [1, 2, 3] {
            assert_eq!(add(&mut groups, keyspace_id, 0, 1), Ok(()));
        }
    }

    #[test]
    fn groups_cannot_grow_beyond_the_memory_of_all_keyspaces() {
        let mut groups = Groups { bytes: Some(BYTES_MAX - GROUP_BYTES - 1_000), ..Groups::default() };
        assert_eq!(add(&mut groups, 1, 0, 900), Ok(()));
        for (keyspace_id, size) in [(2, 1), (1, 1_100)] {
            let error = add(&mut groups, keyspace_id, 0, size).unwrap_err();
            assert!(error.to_string().contains("1024 MiB"), "{error}");
        }
        assert_eq!(add(&mut groups, 1, 0, 800), Ok(()));
        groups.remove(&GroupId { keyspace_id: 1, name: "0".into() });
        assert_eq!(add(&mut groups, 2, 0, 900), Ok(()));
    }

    #[test]
    fn each_of_the_most_keyspaces_has_room_for_two_groups_besides_its_default() {
        let (id, settings) = (default_of(7), default_group(7));
        assert_eq!(bytes(&id, &settings), 0);
        let changed = bytes(&id, &ResourceGroup { priority: 1, ..settings });
        assert!((1..=BYTES_MAX).contains(&(2 * KEYSPACES_MAX * changed)));
    }

    #[test]
    fn a_keyspace_is_forgotten_once_it_is_idle_and_saved() {
        let (idle, used, unsaved) = (1, 2, 3);
        let mut groups = with_keyspaces([idle, used, unsaved, NO_KEYSPACE_ID]);
        groups.service_limits.set(idle, 5.into());
        spend(&mut groups, unsaved, at(0));
        assert!(groups.use_keyspace(used, at(600)));
        let left_at = |groups: &mut Groups, second| {
            groups.forget_idle(usize::MAX, at(second));
            Vec::from_iter(groups.after(None).map(|(id, _)| id.keyspace_id))
        };
        assert_eq!(left_at(&mut groups, 1_199), [idle, used, unsaved, NO_KEYSPACE_ID]);
        assert_eq!(left_at(&mut groups, 1_200), [used, unsaved, NO_KEYSPACE_ID]);
        assert!(!groups.use_keyspace(idle, at(1_200)) && groups.service_limits.bucket(idle).is_none());
        assert_eq!(groups.take_saves(9, at(1_201)).len(), 1);
        assert_eq!(left_at(&mut groups, 1_800), [unsaved, NO_KEYSPACE_ID]);
        assert_eq!(left_at(&mut groups, 2_400), [NO_KEYSPACE_ID]);
    }

    #[test]
    fn a_group_is_active_for_twenty_minutes_after_it_has_spent_something() {
        let (mut groups, id) = (with_keyspaces([1]), default_of(1));
        groups.consume(&id, Work::Transactions, Some(&Consumption::default()), at(0));
        assert!(!groups.get(&id).unwrap().is_active(at(0)) && groups.unsaved() == 0);
        spend(&mut groups, 1, at(10));
        assert_eq!(
            [1_209, 1_210].map(|second| groups.get(&id).unwrap().is_active(at(second))),
            [true, false]
        );
    }

    #[test]
    fn a_late_read_does_not_replace_a_keyspace_in_use() {
        let mut groups = with_keyspaces([1]);
        spend(&mut groups, 1, at(0));
        let mut late = StoredKeyspace::default();
        late.groups.insert(default_of(1), Box::new(Group::new(default_group(1))));
        groups.add_keyspace(1, late, at(1));
        assert_eq!(groups.get(&default_of(1)).map(|group| group.consumed.total().r_r_u), Some(1.0));
    }
}
