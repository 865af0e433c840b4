//! Describes the recovery with which a group has begun.

use pd_kv::keys::Keys;
use pd_kv::restore::Recovery;
use pd_kv::state::{KeyRange, Kv, KvError, Revision};
use prost::Message;
use proto::pdpb;

/// The text and the revision of the recovery, if it came after this revision. `leader` leads it in `term`.
pub fn since(
    kv: &Kv,
    keys: &Keys,
    after: Revision,
    leader: &str,
    term: u64,
) -> Result<Option<(String, Revision)>, KvError> {
    let Some((recovery, revision)) = Recovery::read(kv, keys)?.filter(|(_, revision)| *revision > after)
    else {
        return Ok(None);
    };
    let records = kv.range(&KeyRange::prefix(keys.former_members()), 0, None)?.kvs;
    let former = records.into_iter().filter_map(|it| pdpb::Member::decode(it.value).ok()).map(|it| it.name);
    let mut gone = Vec::from_iter(former.filter(|name| !recovery.is_of_survivor || name != leader));
    gone.sort_unstable();

    let how = match recovery {
        Recovery { is_of_survivor: true, .. } => "recovered with --force-new-cluster",
        Recovery { is_rehearsal: true, .. } => {
            "restored from a snapshot while the old one still had a leader"
        }
        // Recovery tools know no members.
        Recovery { .. } if gone.is_empty() => "restored without its former members",
        Recovery { .. } => "restored from a snapshot, which lacks all later changes and events",
    };
    let members = match &gone[..] {
        _ if recovery.is_rehearsal => String::new(),
        [] => String::new(),
        [name] => format!("; the former member {name} is gone"),
        names => format!("; the former members {} are gone", names.join(", ")),
    };
    Ok(Some((format!("the group was {how}, and {leader} leads in term {term}{members}"), revision)))
}
