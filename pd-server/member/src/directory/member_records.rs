//! The records of members in the replicated state. Only this module knows their form.

use std::collections::BTreeMap;

use pd_kv::data_dir::AgreedMember;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, KeyRange, KeyValue, Op, StateView, Txn};
use prost::Message;
use proto::pdpb;
use tracing::warn;

use super::identity::MemberIdentity;
use super::succession::Succession;
use crate::{Member, MemberId};

/// The members of the group, and those that were removed permanently.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberRecords {
    /// Includes learners.
    pub members: BTreeMap<MemberId, RegisteredMember>,
    /// Names of removed members. Their IDs are never used again. The map grows by one with each removal by an
    /// administrator, so it needs no limit.
    pub removed: BTreeMap<MemberId, String>,
    pub succession: Succession,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RegisteredMember {
    /// The data that the member announces about itself.
    pub member: Member,
    /// Identifies its data directory. Empty while this member does not know it.
    pub incarnation: String,
    pub leader_priority: i32,
    /// The voter whose place this member takes, while they swap places.
    pub replaces: Option<MemberId>,
}

impl MemberRecords {
    /// Reads the records that this member has applied.
    pub fn read(view: &StateView) -> Self {
        let mut member_records = Self::default();
        let Some(cluster_id) = view.cluster_id() else { return member_records };
        let keys = Keys::new(cluster_id);
        member_records.succession = Succession::read(view, &keys).unwrap_or_default();
        for kv in records(view, &KeyRange::between(keys.removed_members(), keys.removed_members_end())) {
            if let Some(record) = decode(kv) {
                member_records.removed.insert(MemberId(record.member_id), record.name);
            }
        }
        let mut facts = Vec::new();
        for kv in records(view, &KeyRange::between(keys.members(), keys.members_end())) {
            let path = String::from_utf8_lossy(&kv.key[keys.members().len()..]).into_owned();
            match path.split_once('/') {
                Some((id, fact)) => facts.push((id.parse().map(MemberId), fact.to_owned(), kv.value)),
                None => {
                    if let Some(record) = decode(kv) {
                        let id = MemberId(record.member_id);
                        let member = from_record(record);
                        member_records
                            .members
                            .insert(id, RegisteredMember { member, ..RegisteredMember::default() });
                    }
                }
            }
        }
        for (id, fact, value) in facts {
            let Some(member) = id.ok().and_then(|id| member_records.members.get_mut(&id)) else { continue };
            let text = String::from_utf8_lossy(&value).into_owned();
            match fact.as_str() {
                "incarnation" => member.incarnation = text,
                "program_version" => member.member.program_version = text,
                // As in tikv/pd, an unreadable priority counts as 0.
                "leader_priority" => member.leader_priority = text.parse().unwrap_or_default(),
                "replaces" => member.replaces = text.parse().ok().map(MemberId),
                _ => {}
            }
        }
        member_records
    }

    /// Adds members from the agreement that have no record yet. Records take precedence, and removed members
    /// stay out.
    pub(crate) fn with_agreed(mut self, agreed: Vec<AgreedMember>) -> Self {
        for member in agreed {
            let id = member.member_id;
            if self.removed.contains_key(&id) {
                continue;
            }
            let known = self.members.entry(id).or_insert_with(|| RegisteredMember {
                member: Member {
                    name: member.name,
                    id,
                    peer_urls: member.peer_urls,
                    client_urls: member.client_urls,
                    ..Member::default()
                },
                ..RegisteredMember::default()
            });
            if known.incarnation.is_empty() {
                known.incarnation = member.incarnation;
            }
        }
        self
    }

    /// Whether this ID belongs to a present or a removed member.
    pub(crate) fn has_ever_had(&self, id: MemberId) -> bool {
        self.members.contains_key(&id) || self.removed.contains_key(&id)
    }

    pub fn by_name(&self, name: &str) -> Option<&RegisteredMember> {
        self.members.values().find(|known| known.member.name == name)
    }

    /// Whether a handshake comes from the data directory that this member knows under its ID.
    pub(crate) fn has_data_dir_of(&self, theirs: &MemberIdentity) -> bool {
        let known = self.members.get(&MemberId(theirs.member_id));
        known.is_some_and(|known| !known.incarnation.is_empty() && known.incarnation == theirs.incarnation)
    }

    /// The member that a handshake claims to come from. One that runs in the group may have a new name, if that
    /// is free.
    pub(crate) fn sender_of(&self, theirs: &MemberIdentity) -> Option<&RegisteredMember> {
        let by_id = self.members.get(&MemberId(theirs.member_id)).filter(|_| theirs.started);
        self.by_name(&theirs.name).or(by_id)
    }

    pub fn names(&self) -> Vec<String> {
        self.members.values().map(|known| known.member.name.clone()).collect()
    }
}

/// Writes what members announce about themselves, unless one of them was removed.
pub fn put(keys: &Keys, members: &[(Member, String)]) -> Txn {
    let mut txn = Txn::default();
    for (member, incarnation) in members {
        let id = member.id.0;
        txn = txn.when(Compare::absent(keys.removed_member(id)));
        txn.then.push(Op::put(keys.member(id), to_record(member).encode_to_vec()));
        txn.then.push(Op::put(keys.member_binary_version(id), member.binary_version.clone()));
        txn.then.push(Op::put(keys.member_program_version(id), member.program_version.clone()));
        txn.then.push(Op::put(keys.member_deploy_path(id), member.deploy_path.clone()));
        txn.then.push(Op::put(keys.member_git_hash(id), member.git_hash.clone()));
        txn.then.push(Op::put(keys.member_incarnation(id), incarnation.clone()));
    }
    txn
}

/// Adds a new member, if neither its ID nor its name is in use by then.
pub fn add(keys: &Keys, member: &Member, incarnation: String) -> Txn {
    let (id, name) = (keys.member(member.id.0), keys.member_name(&member.name));
    let mut txn = put(keys, &[(member.clone(), incarnation)])
        .when(Compare::absent(id))
        .when(Compare::absent(name.clone()));
    txn.then.push(Op::put(name, member.id.0.to_string()));
    txn
}

/// Moves the record that reserves a member's name. [`put`] writes the name itself.
pub(crate) fn rename(keys: &Keys, member: &Member, former_name: &str) -> [Op; 2] {
    [
        Op::delete(keys.member_name(former_name)),
        Op::put(keys.member_name(&member.name), member.id.0.to_string()),
    ]
}

pub fn remove(keys: &Keys, member: &Member) -> Txn {
    let id = member.id.0;
    Txn::of(vec![
        Op::delete(keys.member(id)),
        Op::Delete { range: KeyRange::prefix(keys.member_facts(id)), prev_kv: false },
        Op::delete(keys.member_name(&member.name)),
        Op::put(keys.removed_member(id), to_record(member).encode_to_vec()),
    ])
    .when(Compare::absent(keys.removed_member(id)))
}

/// Sets the leader priority of a member, unless it was removed.
pub fn set_priority(keys: &Keys, id: MemberId, priority: i32) -> Txn {
    Txn::of(vec![Op::put(keys.member_leader_priority(id.0), priority.to_string())])
        .when(Compare::absent(keys.removed_member(id.0)))
}

/// Notes that a promoted learner takes the place of a voter.
pub(crate) fn begin_swap(keys: &Keys, promoted: MemberId, replaced: MemberId) -> Txn {
    Txn::of(vec![Op::put(keys.member_replaces(promoted.0), replaced.0.to_string())])
}

pub(crate) fn end_swap(keys: &Keys, promoted: MemberId) -> Txn {
    Txn::of(vec![Op::delete(keys.member_replaces(promoted.0))])
}

/// Writes the leader's record.
pub fn put_leader(keys: &Keys, member: &Member) -> Op {
    Op::put(keys.leader(), to_record(member).encode_to_vec())
}

fn records(view: &StateView, range: &KeyRange) -> Vec<KeyValue> {
    match view.range(range, 0, None) {
        Ok(found) => found.kvs,
        Err(error) => {
            warn!(%error, "cannot read the member records");
            Vec::new()
        }
    }
}

fn decode(kv: KeyValue) -> Option<pdpb::Member> {
    pdpb::Member::decode(kv.value)
        .inspect_err(|error| {
            warn!(key = %String::from_utf8_lossy(&kv.key), %error, "a member's record cannot be read");
        })
        .ok()
}

pub(crate) fn parse_member(record: &[u8]) -> Option<Member> {
    pdpb::Member::decode(record).ok().map(from_record)
}

pub fn to_record(member: &Member) -> pdpb::Member {
    pdpb::Member {
        name: member.name.clone(),
        member_id: member.id.0,
        peer_urls: member.peer_urls.clone(),
        client_urls: member.client_urls.clone(),
        deploy_path: member.deploy_path.clone(),
        binary_version: member.binary_version.clone(),
        git_hash: member.git_hash.clone(),
        ..pdpb::Member::default()
    }
}

fn from_record(record: pdpb::Member) -> Member {
    Member {
        name: record.name,
        id: MemberId(record.member_id),
        peer_urls: record.peer_urls,
        client_urls: record.client_urls,
        deploy_path: record.deploy_path,
        binary_version: record.binary_version,
        git_hash: record.git_hash,
        // Stored under a key of its own, because the record has no field for it.
        program_version: String::new(),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use pd_kv::keys;
    use pd_kv::state::{Machine, testing};
    use proto::eraftpb::ConfState;
    use raft_core::{Committed, StateMachine};

    use super::*;

    fn member(name: &str, id: u64) -> Member {
        let program_version = format!("0.{id}.0");
        Member { name: name.into(), id: MemberId(id), program_version, ..Member::default() }
    }

    fn agreed(name: &str, id: u64) -> AgreedMember {
        AgreedMember {
            name: name.into(),
            member_id: MemberId(id),
            incarnation: format!("directory {id}"),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
        }
    }

    fn change(index: u64, txn: &Txn) -> Committed {
        let change =
            proto::eraftpb::ConfChangeV2 { context: testing::txn(1, txn.clone()), ..Default::default() };
        Committed::ConfChange { index, term: 1, change, next: ConfState::default() }
    }

    #[test]
    fn members_come_and_go_with_changes_of_the_membership() {
        let dir = tempfile::tempdir().unwrap();
        let (mut machine, view) = Machine::open(dir.path().into(), &std::sync::Arc::default()).unwrap();
        let keys = Keys::new(7);
        let first = [(Bytes::from(keys::CLUSTER_ID), keys::encode_be(7))];
        machine.apply(vec![Committed::Normal { index: 1, term: 1, data: testing::puts(1, first) }]).unwrap();
        let two = [(member("a", 1), "x".to_owned()), (member("b", 2), "y".to_owned())];
        let done = machine
            .apply(vec![change(2, &put(&keys, &two)), change(3, &set_priority(&keys, MemberId(2), -3))]);
        assert!(done.unwrap().iter().all(|outcome| !outcome.refused));
        let member_records = MemberRecords::read(&view);
        assert_eq!(member_records.names(), ["a", "b"]);
        let b = member_records.by_name("b").unwrap();
        assert_eq!((b.member.id, b.incarnation.as_str(), b.leader_priority), (MemberId(2), "y", -3));
        assert_eq!(b.member.program_version, "0.2.0");

        let removal = remove(&keys, &member("b", 2));
        let done = machine
            .apply(vec![change(4, &removal), change(5, &removal), change(6, &put(&keys, &two))])
            .unwrap();
        assert_eq!(done.iter().map(|outcome| outcome.refused).collect::<Vec<_>>(), [false, true, true]);
        let member_records = MemberRecords::read(&view);
        assert_eq!(
            (member_records.names(), member_records.removed[&MemberId(2)].as_str()),
            (vec!["a".to_owned()], "b")
        );
        let keys_left = view.range(&KeyRange::prefix(keys.member_facts(2)), 0, None).unwrap();
        assert_eq!(keys_left.count, 0, "no fact outlives its member");
    }

    #[test]
    fn of_two_newcomers_of_one_name_one_is_taken_in() {
        let dir = tempfile::tempdir().unwrap();
        let (mut machine, view) = Machine::open(dir.path().into(), &std::sync::Arc::default()).unwrap();
        let keys = Keys::new(7);
        let first = [(Bytes::from(keys::CLUSTER_ID), keys::encode_be(7))];
        machine.apply(vec![Committed::Normal { index: 1, term: 1, data: testing::puts(1, first) }]).unwrap();
        let (old, new) = (member("a", 1), member("a", 2));
        // Both changes were prepared before either was applied.
        let both = vec![
            change(2, &add(&keys, &old, "x".into())),
            change(3, &add(&keys, &new, "y".into())),
            change(4, &remove(&keys, &old)),
            change(5, &add(&keys, &new, "y".into())),
        ];
        let done = machine.apply(both).unwrap();
        let refused: Vec<bool> = done.iter().map(|outcome| outcome.refused).collect();
        assert_eq!(refused, [false, true, false, false]);
        assert_eq!(MemberRecords::read(&view).by_name("a").unwrap().member.id, MemberId(2));
    }

    #[test]
    fn agreed_members_are_used_until_their_records_exist() {
        let mut member_records = MemberRecords::default();
        let renamed = RegisteredMember { member: member("b2", 2), ..RegisteredMember::default() };
        member_records.members.insert(MemberId(2), renamed);
        member_records.removed.insert(MemberId(3), "c".into());
        let member_records = member_records.with_agreed(vec![agreed("a", 1), agreed("b", 2), agreed("c", 3)]);
        assert_eq!(member_records.names(), ["a", "b2"]);
        assert_eq!(member_records.by_name("b2").unwrap().incarnation, "directory 2");
    }
}
