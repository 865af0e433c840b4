//! The handshake that comes before all other communication between members, and the decision whether to
//! accept the other member.

use bytes::Bytes;
use pd_kv::data_dir::AgreedMember;
use prost::Message;

use super::member_records::MemberRecords;
use crate::{Member, MemberId};

/// Most IDs of removed members in a handshake. They take 2 KiB of the 8 KiB that a handshake may have.
pub(crate) const REMOVED_IDS_MAX: usize = 256;

/// The handshake message of a member. Members of other versions read it too, so fields may be added but never
/// changed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MemberIdentity {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    #[prost(string, tag = "3")]
    pub incarnation: String,
    /// 0 if the member does not know its cluster ID yet.
    #[prost(uint64, tag = "4")]
    pub cluster_id: u64,
    #[prost(string, repeated, tag = "5")]
    pub peer_urls: Vec<String>,
    #[prost(string, repeated, tag = "6")]
    pub client_urls: Vec<String>,
    #[prost(string, tag = "7")]
    pub binary_version: String,
    #[prost(string, tag = "8")]
    pub deploy_path: String,
    #[prost(string, tag = "9")]
    pub git_hash: String,
    /// The names in the sender's `initial-cluster`, sorted.
    #[prost(string, repeated, tag = "10")]
    pub initial: Vec<String>,
    /// The members with which it began the group, or the members at the time when it joined, sorted by name.
    /// Empty before the agreement.
    #[prost(message, repeated, tag = "11")]
    pub agreed: Vec<Agreed>,
    /// The group has begun on that member.
    #[prost(bool, tag = "12")]
    pub started: bool,
    /// The sender's wall clock, in milliseconds since 1970.
    #[prost(int64, tag = "13")]
    pub wall_ms: i64,
    /// Only in removal notices: the ID of the removed member, which is the receiver. A notice is sent after a
    /// removal, and with the refusal of a removed member.
    #[prost(uint64, tag = "14")]
    pub removed_id: u64,
    /// Version and build of the sender's program.
    #[prost(string, tag = "15")]
    pub program_version: String,
    /// The sender accepts plain text in addition to TLS.
    #[prost(bool, tag = "16")]
    pub allows_plain_text: bool,
    /// Why the sender does not use its changed TLS files. Empty if there is no problem.
    #[prost(string, tag = "17")]
    pub tls_problem: String,
    /// Other machines can reach the sender, and its configuration gives no roles.
    #[prost(bool, tag = "18")]
    pub open_access: bool,
    /// The IDs of removed members, at most [`REMOVED_IDS_MAX`] of them. The first releases leave this empty.
    #[prost(fixed64, repeated, tag = "19")]
    pub removed_ids: Vec<u64>,
    /// As a new leader, the sender finishes staged writes before it reads the rules. The first releases do
    /// not.
    #[prost(bool, tag = "20")]
    pub has_staged_writes: bool,
    /// The sender stops serving when its group hands the cluster back. The first releases would go on.
    #[prost(bool, tag = "21")]
    pub knows_hand_back: bool,
    /// The sender can apply the import of a key from another etcd. The first releases would stop at that
    /// entry.
    #[prost(bool, tag = "22")]
    pub knows_import: bool,
    /// What the sender ignores in its configuration file.
    #[prost(string, tag = "23")]
    pub file_mistakes: String,
    /// The sender's sign of a tikv/pd that was installed by accident.
    #[prost(string, tag = "24")]
    pub stray_tikv_pd: String,
    /// Why the sender's last scheduled snapshot failed.
    #[prost(string, tag = "25")]
    pub backup_problem: String,
    /// The sender encrypts its data at rest.
    #[prost(bool, tag = "26")]
    pub encrypts: bool,
    /// Only in the notice for a member of a lost group: when the sender's took its place, in ms since 1970.
    #[prost(uint64, tag = "27")]
    pub recovered_ms: u64,
    /// The free bytes on the sender's disk, if they are few.
    #[prost(uint64, optional, tag = "28")]
    pub low_space: Option<u64>,
}

/// Identifies one of the members that have agreed to begin the group.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Agreed {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    #[prost(string, tag = "3")]
    pub incarnation: String,
}

/// Why a handshake is rejected. The other member receives the text, which must say what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeRefusal {
    #[error("this is not the handshake of a member: {0}")]
    NotAMember(String),
    #[error(
        "member {theirs} belongs to cluster {their_cluster}, member {ours} to cluster {our_cluster}; check the \
         peer URLs and data directories"
    )]
    OtherCluster { theirs: String, their_cluster: u64, ours: String, our_cluster: u64 },
    #[error(
        "the member that received this handshake has the name {0}, too; each member needs a name of its own"
    )]
    SameName(String),
    #[error(
        "member {name} is known here with id {known}, but connected with id {found}. If `pd-ctl health` shows \
         {name} as healthy, the name is taken, so choose another --name. Otherwise its data directory was lost or \
         replaced, and it cannot simply return because it could vote twice. In that case, run `pd-ctl member \
         delete name {name}` on a healthy member, then start it with an empty --data-dir and --join"
    )]
    OtherIncarnation { name: String, known: u64, found: u64 },
    #[error(
        "member {name} with id {id} was removed from this group for good; to add a member again, start it with an empty --data-dir and --join"
    )]
    Removed { name: String, id: u64 },
    #[error("this member is about to join its group and does not know the others yet")]
    Joining,
    #[error("{name} is not a member of this group, which consists of {}. To add it, start it with an empty --data-dir and --join", members.join(", "))]
    Unknown { name: String, members: Vec<String> },
    #[error("member {name} was started with initial-cluster {}, but this member with {}; all initial members need the \
         same value", theirs.join(", "), ours.join(", "))]
    OtherInitialCluster { name: String, theirs: Vec<String>, ours: Vec<String> },
}

impl MemberIdentity {
    pub fn parse(bytes: &[u8]) -> Result<Self, HandshakeRefusal> {
        let identity =
            Self::decode(bytes).map_err(|error| HandshakeRefusal::NotAMember(error.to_string()))?;
        if identity.name.is_empty() || identity.member_id == 0 {
            return Err(HandshakeRefusal::NotAMember("it has no name or no id".into()));
        }
        Ok(identity)
    }

    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Creates the notice that informs a member of its removal. It has only the fields that the receiver
    /// checks.
    pub(crate) fn removal_notice(&self, removed: MemberId) -> Self {
        Self {
            name: self.name.clone(),
            member_id: self.member_id,
            incarnation: self.incarnation.clone(),
            cluster_id: self.cluster_id,
            removed_id: removed.0,
            ..Self::default()
        }
    }

    /// The part that is published about a member.
    pub fn member(&self) -> Member {
        Member {
            name: self.name.clone(),
            id: MemberId(self.member_id),
            peer_urls: self.peer_urls.clone(),
            client_urls: self.client_urls.clone(),
            binary_version: self.binary_version.clone(),
            program_version: self.program_version.clone(),
            deploy_path: self.deploy_path.clone(),
            git_hash: self.git_hash.clone(),
        }
    }

    /// The part that is saved in an agreement.
    pub(crate) fn agreed_member(&self) -> AgreedMember {
        AgreedMember {
            name: self.name.clone(),
            member_id: MemberId(self.member_id),
            incarnation: self.incarnation.clone(),
            peer_urls: self.peer_urls.clone(),
            client_urls: self.client_urls.clone(),
        }
    }
}

impl From<&AgreedMember> for Agreed {
    fn from(member: &AgreedMember) -> Self {
        Self {
            name: member.name.clone(),
            member_id: member.member_id.0,
            incarnation: member.incarnation.clone(),
        }
    }
}

/// Decides whether to accept a handshake, from this member's own identity and the member records.
pub(crate) fn check_handshake(
    ours: &MemberIdentity,
    member_records: &MemberRecords,
    theirs: &MemberIdentity,
) -> Result<(), HandshakeRefusal> {
    if has_joined_later(ours, member_records, theirs) {
        return Ok(());
    }
    check_against_records(ours, member_records, theirs)
}

/// Whether the sender joined this group at a point in the log that this member has not applied yet. The
/// records cannot decide about such a sender, because it may be the only one that can deliver the missing
/// records.
///
/// The cluster ID proves nothing here, since a restored group has the ID of the lost one. Member IDs do,
/// because they are random and a restored group takes over none: a sender that found this member in the group
/// when it joined is in the same group. The one exception is a data directory whose join was interrupted and
/// that then joined another group, because both groups list its ID. So the sender must also know a second
/// member of this group, present or removed.
fn has_joined_later(ours: &MemberIdentity, member_records: &MemberRecords, theirs: &MemberIdentity) -> bool {
    let is_known = |id: u64| member_records.has_ever_had(MemberId(id));
    let found_at_join = || theirs.agreed.iter().map(|member| member.member_id);
    let mut known_to_them = found_at_join().chain(theirs.removed_ids.iter().copied());
    theirs.started
        && !is_known(theirs.member_id)
        && found_at_join().any(|id| id == ours.member_id)
        && known_to_them.any(|id| id != ours.member_id && is_known(id))
}

/// Accepts only senders that the member records name, or that `initial-cluster` names before there is an
/// agreement.
pub(crate) fn check_against_records(
    ours: &MemberIdentity,
    member_records: &MemberRecords,
    theirs: &MemberIdentity,
) -> Result<(), HandshakeRefusal> {
    let name = || theirs.name.clone();
    let is_other_cluster =
        ours.cluster_id != 0 && theirs.cluster_id != 0 && ours.cluster_id != theirs.cluster_id;
    // A new group can get the ID of a lost one. A member that was down meanwhile must catch up to learn it.
    if is_other_cluster && !member_records.has_data_dir_of(theirs) {
        return Err(HandshakeRefusal::OtherCluster {
            theirs: name(),
            their_cluster: theirs.cluster_id,
            ours: ours.name.clone(),
            our_cluster: ours.cluster_id,
        });
    }
    if member_records.removed.contains_key(&MemberId(theirs.member_id)) {
        return Err(HandshakeRefusal::Removed { name: name(), id: theirs.member_id });
    }
    if ours.agreed.is_empty() {
        return judge_first(ours, theirs);
    }
    let Some(known) = member_records.sender_of(theirs) else {
        return Err(HandshakeRefusal::Unknown { name: name(), members: member_records.names() });
    };
    let other_directory = !known.incarnation.is_empty() && known.incarnation != theirs.incarnation;
    if known.member.id.0 != theirs.member_id || other_directory {
        return Err(HandshakeRefusal::OtherIncarnation {
            name: name(),
            known: known.member.id.0,
            found: theirs.member_id,
        });
    }
    Ok(())
}

/// Before an agreement, both members must only mean the same group.
fn judge_first(ours: &MemberIdentity, theirs: &MemberIdentity) -> Result<(), HandshakeRefusal> {
    let name = || theirs.name.clone();
    if theirs.name == ours.name && theirs.member_id != ours.member_id {
        return Err(HandshakeRefusal::SameName(name()));
    }
    if !ours.initial.contains(&theirs.name) {
        return Err(HandshakeRefusal::Unknown { name: name(), members: ours.initial.clone() });
    }
    if theirs.agreed.is_empty() && ours.initial != theirs.initial {
        return Err(HandshakeRefusal::OtherInitialCluster {
            name: name(),
            theirs: theirs.initial.clone(),
            ours: ours.initial.clone(),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(name: &str, id: u64) -> MemberIdentity {
        MemberIdentity {
            name: name.into(),
            member_id: id,
            incarnation: format!("{id:x}"),
            initial: vec!["pd1".into(), "pd2".into()],
            ..MemberIdentity::default()
        }
    }

    /// Uses the member records that follow from the agreement.
    fn check_handshake(ours: &MemberIdentity, theirs: &MemberIdentity) -> Result<(), HandshakeRefusal> {
        super::check_handshake(ours, &member_records(ours), theirs)
    }

    fn member_records(ours: &MemberIdentity) -> MemberRecords {
        let agreed = ours.agreed.iter().map(|member| AgreedMember {
            name: member.name.clone(),
            member_id: MemberId(member.member_id),
            incarnation: member.incarnation.clone(),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
        });
        MemberRecords::default().with_agreed(agreed.collect())
    }

    fn agreed(mut identity: MemberIdentity) -> MemberIdentity {
        let member =
            |name: &str, id: u64| Agreed { name: name.into(), member_id: id, incarnation: format!("{id:x}") };
        identity.agreed = vec![member("pd1", 1), member("pd2", 2)];
        identity
    }

    #[test]
    fn members_of_one_group_talk() {
        assert_eq!(check_handshake(&identity("pd1", 1), &identity("pd2", 2)), Ok(()));
        assert_eq!(check_handshake(&agreed(identity("pd1", 1)), &identity("pd2", 2)), Ok(()));
        assert_eq!(check_handshake(&identity("pd1", 1), &agreed(identity("pd2", 2))), Ok(()));
        let mut restarted = agreed(identity("pd2", 2));
        restarted.initial = vec!["pd2".into()];
        assert_eq!(
            check_handshake(&identity("pd1", 1), &restarted),
            Ok(()),
            "initial-cluster only counts at the first start"
        );
    }

    #[test]
    fn a_refusal_says_why_and_what_to_do() {
        let ours = agreed(identity("pd1", 1));
        let wiped = check_handshake(&ours, &identity("pd2", 7)).unwrap_err();
        assert_eq!(wiped, HandshakeRefusal::OtherIncarnation { name: "pd2".into(), known: 2, found: 7 });
        let text = wiped.to_string();
        assert!(text.contains("pd-ctl member delete name pd2") && text.contains("--join"), "{text}");
        let mut copied = identity("pd2", 2);
        copied.incarnation = "ff".into();
        assert!(check_handshake(&ours, &copied).is_err(), "the same id from another directory");

        let stranger = check_handshake(&ours, &identity("pd9", 9)).unwrap_err().to_string();
        assert!(
            stranger.starts_with("pd9 is not a member of this group, which consists of pd1, pd2. To add")
        );
        let fresh = identity("pd1", 1);
        assert!(matches!(
            check_handshake(&fresh, &identity("pd9", 9)),
            Err(HandshakeRefusal::Unknown { .. })
        ));
        assert_eq!(
            check_handshake(&fresh, &identity("pd1", 3)),
            Err(HandshakeRefusal::SameName("pd1".into()))
        );
        let mut larger = identity("pd2", 2);
        larger.initial.push("pd3".into());
        let text = check_handshake(&fresh, &larger).unwrap_err().to_string();
        assert!(text.contains("initial-cluster pd1, pd2, pd3, but this member with pd1, pd2"), "{text}");

        let (mut here, mut there) = (ours.clone(), agreed(identity("pd2", 2)));
        (here.cluster_id, there.cluster_id) = (10, 11);
        assert_eq!(check_handshake(&here, &there), Ok(()), "it has not applied the new cluster ID yet");
        there.incarnation = "other".into();
        let text = check_handshake(&here, &there).unwrap_err().to_string();
        assert!(text.contains("cluster 11") && text.contains("cluster 10"), "{text}");
        there.incarnation = "2".into();
        there.cluster_id = 0;
        assert_eq!(check_handshake(&here, &there), Ok(()));
    }

    #[test]
    fn the_records_decide_once_there_are_any() {
        let ours = agreed(identity("pd1", 1));
        let mut member_records = member_records(&ours);
        member_records.members.remove(&MemberId(2));
        member_records.removed.insert(MemberId(2), "pd2".into());
        let gone = super::check_handshake(&ours, &member_records, &identity("pd2", 2)).unwrap_err();
        assert_eq!(gone, HandshakeRefusal::Removed { name: "pd2".into(), id: 2 });
        assert!(gone.to_string().contains("--join"), "{gone}");
        let joined = identity("pd3", 3).agreed_member();
        member_records =
            member_records.with_agreed(vec![AgreedMember { incarnation: String::new(), ..joined }]);
        assert_eq!(
            super::check_handshake(&ours, &member_records, &identity("pd3", 3)),
            Ok(()),
            "its directory is not known yet"
        );
        let other = super::check_handshake(&ours, &member_records, &identity("pd3", 4)).unwrap_err();
        assert!(other.to_string().contains("pd-ctl member delete name pd3"), "{other}");
    }

    /// A running member that found these members in its group when it joined.
    fn joined(name: &str, id: u64, found: &[u64]) -> MemberIdentity {
        let agreed = found.iter().chain([&id]).map(|id| Agreed { member_id: *id, ..Agreed::default() });
        MemberIdentity { cluster_id: 10, agreed: agreed.collect(), started: true, ..identity(name, id) }
    }

    #[test]
    fn a_member_that_joined_later_is_accepted() {
        let ours = MemberIdentity { cluster_id: 10, ..agreed(identity("pd1", 1)) };
        assert_eq!(check_handshake(&ours, &joined("pd3", 3, &[1, 2])), Ok(()));
        let replacement = MemberIdentity { removed_ids: vec![2], ..joined("pd2", 4, &[1, 3]) };
        assert_eq!(check_handshake(&ours, &replacement), Ok(()), "under the name of a removed member");
        let recovered = MemberIdentity { cluster_id: 11, ..joined("pd3", 3, &[1, 2]) };
        assert_eq!(check_handshake(&ours, &recovered), Ok(()), "after pd-recover has changed the cluster ID");
    }

    #[test]
    fn other_groups_with_the_same_cluster_id_and_removed_members_are_rejected() {
        let ours = MemberIdentity { cluster_id: 10, ..agreed(identity("pd1", 1)) };
        let is_refused = |theirs: MemberIdentity| check_handshake(&ours, &theirs).is_err();
        assert!(is_refused(joined("pd3", 23, &[21, 22])), "a member of a restored group");
        assert!(is_refused(joined("pd2", 22, &[21])), "the same under a known name");
        assert!(is_refused(joined("pd3", 23, &[1, 22])), "a group that this directory once began to join");
        assert!(is_refused(joined("pd3", 23, &[2, 22])), "a group that another directory once began to join");
        let not_begun = MemberIdentity { started: false, ..joined("pd3", 3, &[1, 2]) };
        assert!(is_refused(not_begun), "an agreement that has not led to a group");
        let copy = MemberIdentity { incarnation: "other".into(), ..joined("pd2", 2, &[1]) };
        assert!(is_refused(copy), "a known ID from another directory");

        let mut member_records = member_records(&ours);
        member_records.removed.insert(MemberId(3), "pd3".into());
        let removed = super::check_handshake(&ours, &member_records, &joined("pd3", 3, &[1, 2]));
        assert_eq!(removed, Err(HandshakeRefusal::Removed { name: "pd3".into(), id: 3 }));
    }

    #[test]
    fn only_a_member_that_runs_in_the_group_may_have_another_name() {
        let ours = agreed(identity("pd1", 1));
        assert_eq!(check_handshake(&ours, &joined("renamed", 2, &[1])), Ok(()));
        assert!(check_handshake(&ours, &agreed(identity("renamed", 2))).is_err());
        let taken = check_handshake(&ours, &joined("pd1", 2, &[1])).unwrap_err().to_string();
        assert!(taken.contains("the name is taken"), "{taken}");
    }

    #[test]
    fn nonsense_is_no_handshake() {
        assert!(matches!(MemberIdentity::parse(b"GET / HTTP/1.1"), Err(HandshakeRefusal::NotAMember(_))));
        assert!(matches!(MemberIdentity::parse(b""), Err(HandshakeRefusal::NotAMember(_))));
        let identity = agreed(identity("pd1", 1));
        assert_eq!(MemberIdentity::parse(&identity.to_bytes()), Ok(identity));
    }
}
