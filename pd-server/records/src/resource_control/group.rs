//! The settings of a resource group. The record is the message of the clients, which stores read, too.

use prost::Message;
use proto::resource_manager::keyspace_id_value::Keyspace;
use proto::resource_manager::{
    GroupMode, GroupRequestUnitSettings, KeyspaceIdValue, ResourceGroup, TokenBucket, TokenLimitSettings,
};

use super::token_bucket::TokenLimits;
use super::{GroupError, GroupId};
use crate::keyspaces::{DEFAULT_KEYSPACE_ID, NO_KEYSPACE_ID};

/// The group of all requests that name none. It cannot be deleted.
pub const DEFAULT_GROUP: &str = "default";

const NAME_BYTES_MAX: usize = 32;
const PRIORITY_MAX: u32 = 16;
/// Settings have a few hundred bytes. All clients and stores keep them in memory.
const SETTINGS_BYTES_MAX: usize = 64 << 10;

/// The burst limit of a group that may exceed its rate moderately. TiDB sends it for `BURSTABLE = MODERATED`.
const MODERATED_BURST: i64 = -2;
/// Tokens per second that such a group gets in addition to its rate.
const MODERATED_EXTRA_RATE: u64 = 10_000;

/// The settings of the default group. It has no limit.
pub fn default_group(keyspace_id: u32) -> ResourceGroup {
    let settings = TokenLimitSettings {
        fill_rate: i32::MAX.cast_unsigned().into(),
        burst_limit: -1,
        ..Default::default()
    };
    ResourceGroup {
        name: DEFAULT_GROUP.into(),
        mode: GroupMode::RuMode.into(),
        r_u_settings: Some(GroupRequestUnitSettings {
            r_u: Some(TokenBucket { settings: Some(settings), ..TokenBucket::default() }),
        }),
        priority: 8,
        keyspace_id: Some(KeyspaceIdValue { keyspace: Some(Keyspace::Value(keyspace_id)) }),
        ..ResourceGroup::default()
    }
}

/// The keyspace that a message names. Clients without a keyspace name none. Older clients leave out an ID of
/// 0.
pub fn keyspace_id(named: Option<KeyspaceIdValue>) -> u32 {
    match named.map(|id| id.keyspace) {
        None => NO_KEYSPACE_ID,
        Some(Some(Keyspace::Value(id))) => id,
        Some(Some(Keyspace::KeyspaceIdentity(identity))) => identity.keyspace_id,
        Some(None) => DEFAULT_KEYSPACE_ID,
    }
}

/// Checks the settings of a new or changed group, and completes them.
pub fn check(asked: ResourceGroup) -> Result<(GroupId, ResourceGroup), GroupError> {
    let refused = |what: String| {
        let text = "[PD:resourcemanager:ErrInvalidGroup]invalid group settings, please check the group name, priority \
                    and the number of resources";
        Err(GroupError::Refused(format!("{text}: {what}")))
    };
    if asked.name.is_empty() || asked.name.len() > NAME_BYTES_MAX {
        return refused(format!("name has {} bytes, 1 to {NAME_BYTES_MAX} are allowed", asked.name.len()));
    }
    if asked.name.contains('/') {
        return refused("name has a slash".to_owned());
    }
    if asked.priority > PRIORITY_MAX {
        return refused(format!("priority is {}, at most {PRIORITY_MAX}", asked.priority));
    }
    if GroupMode::try_from(asked.mode) != Ok(GroupMode::RuMode) {
        return refused(format!("mode is {}, only 1 (RUMode) is supported", asked.mode));
    }
    let bytes = asked.encoded_len();
    if bytes > SETTINGS_BYTES_MAX {
        return refused(format!("the settings have {bytes} bytes, at most {SETTINGS_BYTES_MAX}"));
    }
    let keyspace_id = keyspace_id(asked.keyspace_id);
    let id = GroupId { keyspace_id, name: asked.name.clone() };
    let keyspace_id = Some(KeyspaceIdValue { keyspace: Some(Keyspace::Value(keyspace_id)) });
    Ok((id, ResourceGroup { ru_stats: None, raw_resource_settings: None, keyspace_id, ..asked }))
}

/// The limits of a group, if its settings have any.
pub fn limits(group: &ResourceGroup) -> Option<TokenLimits> {
    let settings = group.r_u_settings.as_ref()?.r_u.as_ref()?.settings.as_ref()?;
    if settings.burst_limit == MODERATED_BURST {
        let rate = settings.fill_rate.saturating_add(MODERATED_EXTRA_RATE);
        return Some(TokenLimits { rate, burst: i64::try_from(rate).unwrap_or(i64::MAX) });
    }
    Some(TokenLimits { rate: settings.fill_rate, burst: settings.burst_limit })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_no_client_understands_are_rejected_and_named() {
        type Change = fn(&mut ResourceGroup);
        let table: [(Change, &str); 6] = [
            (|group| group.name.clear(), "name has 0 bytes"),
            (|group| group.name = "n".repeat(33), "name has 33 bytes"),
            (|group| group.name = "a/b".into(), "slash"),
            (|group| group.priority = 17, "priority is 17"),
            // This input crashes tikv/pd.
            (|group| group.mode = 0, "mode is 0"),
            (|group| group.mode = 99, "mode is 99"),
        ];
        for (change, text) in table {
            let mut group = default_group(NO_KEYSPACE_ID);
            change(&mut group);
            let refused = check(group).unwrap_err().to_string();
            assert!(refused.contains("ErrInvalidGroup") && refused.contains(text), "{refused}");
        }
        let (id, settings) = check(ResourceGroup { keyspace_id: None, ..default_group(7) }).unwrap();
        assert_eq!(id, GroupId { keyspace_id: NO_KEYSPACE_ID, name: DEFAULT_GROUP.into() });
        assert_eq!(keyspace_id(Some(KeyspaceIdValue { keyspace: None })), DEFAULT_KEYSPACE_ID);
        assert_eq!(limits(&settings), Some(TokenLimits { rate: 2_147_483_647, burst: -1 }));
        assert_eq!(limits(&ResourceGroup::default()), None);
    }
}
