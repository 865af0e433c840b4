use pd_kv::state::KvError;

use super::changes::CHANGE_MAX;
use super::policy::NotRemovable;
use crate::directory::member_records::MemberRecords;
use crate::leadership::NotLeader;
use crate::{Member, MemberId};

/// Why a change of the membership failed. Each text says what to do. Nothing was changed, except perhaps
/// after [`MemberChangeError::Slow`].
#[derive(Debug, thiserror::Error)]
pub enum MemberChangeError {
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    #[error("member not found")]
    NotFound,
    #[error(
        "{name} is the only voting member, so it cannot be removed; add members first (pd-server --join), or stop \
         its process to shut down the group"
    )]
    LastVoter { name: String },
    /// The remaining voters would have no majority that responds.
    #[error(
        "removing {name} would leave {left} voting members, of which {needed} must respond, but {} does not \
         respond; restart that member, or remove it first (pd-ctl member delete name {})",
        silent.join(", "), silent.first().map_or("", String::as_str)
    )]
    NoQuorum {
        name: String,
        left: usize,
        /// How many of the remaining voters must respond.
        needed: usize,
        /// The remaining voters that do not respond.
        silent: Vec<String>,
    },
    #[error("{0}")]
    Unwanted(String),
    /// A leader must transfer its leadership before it is removed, and that failed.
    #[error("{name} is the leader, and its leadership cannot be transferred: {reason}; try again")]
    NotTransferred { name: String, reason: String },
    /// The group did not agree in time. The change may still be applied later.
    #[error(
        "the group did not agree on the change within {} s, but may still apply it; check the members (pd-ctl \
         member) and try again",
        CHANGE_MAX.as_secs()
    )]
    Slow,
    #[error(transparent)]
    Kv(#[from] KvError),
}

/// The error for a member that a person wanted to remove.
pub(super) fn not_removable(
    why: NotRemovable,
    member: &Member,
    member_records: &MemberRecords,
) -> MemberChangeError {
    let name = member.name.clone();
    match why {
        NotRemovable::LastVoter => MemberChangeError::LastVoter { name },
        NotRemovable::NoQuorum { left, needed, silent } => {
            let named = |id: MemberId| {
                member_records
                    .members
                    .get(&id)
                    .map_or_else(|| id.0.to_string(), |known| known.member.name.clone())
            };
            MemberChangeError::NoQuorum {
                name,
                left,
                needed,
                silent: silent.into_iter().map(named).collect(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use pd_kv::data_dir::AgreedMember;

    use super::*;

    #[test]
    fn a_rejected_removal_names_who_does_not_respond() {
        let agreed = |id: u64| AgreedMember {
            name: format!("pd{id}"),
            member_id: MemberId(id),
            incarnation: String::new(),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
        };
        let member_records = MemberRecords::default().with_agreed((1..=3).map(agreed).collect());
        let silent = NotRemovable::NoQuorum { left: 2, needed: 2, silent: vec![MemberId(3)] };
        let member = member_records.by_name("pd2").unwrap().member.clone();
        let text = not_removable(silent, &member, &member_records).to_string();
        assert!(text.contains("pd2 would leave 2 voting members, of which 2 must respond"), "{text}");
        assert!(text.contains("pd-ctl member delete name pd3"), "{text}");
        let text = not_removable(NotRemovable::LastVoter, &member, &member_records).to_string();
        assert!(text.contains("pd2 is the only voting member") && text.contains("--join"), "{text}");
    }
}
