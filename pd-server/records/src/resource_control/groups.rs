//! The groups of all keyspaces in the leader's memory, and the limits on them.

use std::collections::BTreeMap;

use prost::Message;
use proto::resource_manager::ResourceGroup;

use super::{Group, GroupError, GroupId};

/// Limit for the groups of one keyspace, because its clients list them in one response.
const KEYSPACE_GROUPS_MAX: usize = 10_000;
/// Limit for the memory of all groups. It suffices for two ordinary groups in each of the most keyspaces.
const BYTES_MAX: usize = 1 << 30;
/// What a group needs besides its settings, which can be much larger.
const GROUP_BYTES: usize = 2 << 10;

#[derive(Default)]
pub(super) struct Groups {
    by_id: BTreeMap<GroupId, Group>,
    /// The sum of [`bytes`] over all groups.
    bytes: usize,
}

impl Groups {
    pub fn get(&self, id: &GroupId) -> Option<&Group> {
        self.by_id.get(id)
    }

    /// To change a group's settings, remove it and insert it again, so that they are counted.
    pub fn get_mut(&mut self, id: &GroupId) -> Option<&mut Group> {
        self.by_id.get_mut(id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&GroupId, &Group)> {
        self.by_id.iter()
    }

    /// The groups of a keyspace, by name.
    pub fn of_keyspace(&self, keyspace_id: u32) -> impl Iterator<Item = &Group> {
        let all = self.by_id.range(GroupId { keyspace_id, name: String::new() }..);
        all.take_while(move |(id, _)| id.keyspace_id == keyspace_id).map(|(_, group)| group)
    }

    /// Checks the limits for a new or changed group. One that does not grow always fits.
    pub fn check_room(&self, id: &GroupId, settings: &ResourceGroup) -> Result<(), GroupError> {
        let before = self.get(id).map(|group| bytes(&group.settings));
        let growth = bytes(settings).saturating_sub(before.unwrap_or(0));
        let full = if before.is_none() && self.of_keyspace(id.keyspace_id).count() >= KEYSPACE_GROUPS_MAX {
            format!("there are {KEYSPACE_GROUPS_MAX} resource groups in this keyspace already")
        } else if growth > 0 && self.bytes + growth > BYTES_MAX {
            format!("the resource groups of all keyspaces need {} MiB of memory already", BYTES_MAX >> 20)
        } else {
            return Ok(());
        };
        Err(GroupError::Refused(format!("{full}, which is the limit; delete some of them first")))
    }

    pub fn insert(&mut self, id: GroupId, group: Group) {
        self.remove(&id);
        self.bytes += bytes(&group.settings);
        self.by_id.insert(id, group);
    }

    pub fn remove(&mut self, id: &GroupId) -> Option<Group> {
        self.by_id.remove(id).inspect(|group| self.bytes -= bytes(&group.settings))
    }
}

fn bytes(settings: &ResourceGroup) -> usize {
    GROUP_BYTES + settings.encoded_len()
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let mut groups = Groups { bytes: BYTES_MAX - GROUP_BYTES - 1_000, ..Groups::default() };
        assert_eq!(add(&mut groups, 1, 0, 900), Ok(()));
        for (keyspace_id, size) in [(2, 1), (1, 1_100)] {
            let error = add(&mut groups, keyspace_id, 0, size).unwrap_err();
            assert!(error.to_string().contains("1024 MiB"), "{error}");
        }
        // Default groups appear without a check.
        groups.bytes += GROUP_BYTES;
        assert_eq!(add(&mut groups, 1, 0, 800), Ok(()));
        groups.bytes -= GROUP_BYTES;
        groups.remove(&GroupId { keyspace_id: 1, name: "0".into() });
        assert_eq!(add(&mut groups, 2, 0, 900), Ok(()));
    }
}
