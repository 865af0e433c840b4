//! Reads resource groups from the replicated state. All functions block on the disk, and leave out broken
//! records, because one of them must not keep a keyspace from getting tokens.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{KeyRange, KeyValue, Kv, KvError};
use prost::Message;
use proto::resource_manager::ResourceGroup;
use serde_json::Number;
use tracing::warn;

use super::{Consumed, DEFAULT_GROUP, Group, GroupError, GroupId, default_group};
use crate::keyspaces::{self, NO_KEYSPACE_ID};

/// What the state has about the resource control of one keyspace.
#[derive(Default)]
pub(super) struct StoredKeyspace {
    pub groups: BTreeMap<GroupId, Box<Group>>,
    pub service_limit: Option<Number>,
}

impl StoredKeyspace {
    /// Each keyspace has the default group, whose record is written only once it is changed.
    pub fn read(kv: &Kv, keys: &Keys, keyspace_id: u32) -> Result<Self, GroupError> {
        let default = GroupId { keyspace_id, name: DEFAULT_GROUP.to_owned() };
        let (keyspace, mut groups) = (default.keyspace(), BTreeMap::new());
        visit_settings(kv, keys::resource_group_settings(keyspace, ""), |id, settings| {
            groups.insert(id, Box::new(Group::new(settings)));
        })?;
        if !groups.contains_key(&default) {
            keyspace.map(|id| keyspaces::by_id(kv, keys, id)).transpose()?;
        }
        groups.entry(default).or_insert_with(|| Box::new(Group::new(default_group(keyspace_id))));

        let states = keys::resource_group_states(keyspace, "");
        visit(kv, states.clone(), |record| {
            let name = String::from_utf8_lossy(&record.key[states.len()..]).into_owned();
            if let Some(group) = groups.get_mut(&GroupId { keyspace_id, name }) {
                group.consumed = Consumed::from_record(&record.value);
            }
        })?;
        let service_limit = kv.get(&keys::service_limit(keyspace_id))?.and_then(|record| {
            serde_json::from_slice(&record.value).inspect_err(|_| warn_of_corrupt(&record)).ok()
        });
        Ok(Self { groups, service_limit })
    }
}

/// Visits the groups of all keyspaces that have a record.
pub(super) fn visit_all(kv: &Kv, mut each: impl FnMut(GroupId, ResourceGroup)) -> Result<(), KvError> {
    let prefixes = [keys::RESOURCE_GROUP_SETTINGS, keys::RESOURCE_GROUP_KEYSPACE_SETTINGS];
    prefixes.into_iter().try_for_each(|prefix| visit_settings(kv, prefix.into(), &mut each))
}

fn visit_settings(
    kv: &Kv,
    prefix: Bytes,
    mut each: impl FnMut(GroupId, ResourceGroup),
) -> Result<(), KvError> {
    visit(kv, prefix, |record| {
        match keys::resource_group_of(&record.key).zip(ResourceGroup::decode(record.value.clone()).ok()) {
            Some(((keyspace_id, name), settings)) => {
                let id = GroupId { keyspace_id: keyspace_id.unwrap_or(NO_KEYSPACE_ID), name };
                each(id, ResourceGroup { ru_stats: None, ..settings });
            }
            None => warn_of_corrupt(&record),
        }
    })
}

/// Unlike the read of a range, this does not displace the cached ranges that clients poll.
fn visit(kv: &Kv, prefix: Bytes, mut each: impl FnMut(KeyValue)) -> Result<(), KvError> {
    kv.visit(&KeyRange::prefix(prefix), kv.revision(), |record| {
        each(record);
        ControlFlow::Continue(())
    })
}

fn warn_of_corrupt(record: &KeyValue) {
    warn!(key = %String::from_utf8_lossy(&record.key), "the record of a resource group or service limit is corrupt");
}
