//! What a recovered group knows about the lost one, and the notice by which it stops that one's members.
//!
//! The new group never contacts anybody to stop it, because it may be a copy for tests. An old member stops when
//! it greets one of its fellows, and the new group responds at that URL instead.

use std::time::Duration;

use pd_decisions::start::Standing;
use pd_kv::keys::Keys;
use pd_kv::restore::Recovery;
use pd_kv::state::{KeyRange, StateView};

use super::identity::MemberIdentity;
use super::member_directory::MemberDirectory;
use super::member_records::parse_member;
use super::membership_end::{MembershipEnd, MembershipEndReason};
use crate::{Member, MemberId};

/// How this group came to serve its cluster. The default is that of the first group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Succession {
    pub standing: Standing,
    pub lost_members: Vec<Member>,
}

impl Succession {
    pub(crate) fn read(view: &StateView, keys: &Keys) -> Option<Self> {
        let (recovery, _) = Recovery::read(view, keys).ok()??;
        let provisional = view.get(&keys.provisional()).ok()?;
        let provisional = provisional.map(|it| serde_json::from_slice(&it.value).unwrap_or_default());
        let records = view.range(&KeyRange::prefix(keys.former_members()), 0, None).ok()?.kvs;
        Some(Self {
            standing: Standing {
                recovered_ms: recovery.at_ms,
                provisional,
                is_rehearsal: recovery.is_rehearsal,
            },
            lost_members: records.iter().filter_map(|it| parse_member(&it.value)).collect(),
        })
    }
}

impl MemberDirectory {
    /// The notice for a rejected sender that belongs to the lost group. Some recoveries do not know that group's
    /// members, so a leader that serves stores sends it to every sender.
    pub(crate) fn succession_notice(&self, theirs: &MemberIdentity) -> Option<MemberIdentity> {
        let Succession { standing, lost_members } = self.member_records().succession;
        let is_old =
            theirs.agreed.iter().any(|known| lost_members.iter().any(|it| it.id.0 == known.member_id));
        let stops =
            is_old && standing.stops_lost_members() || standing.recovered_ms > 0 && self.serves_stores();
        let recovered_ms = standing.recovered_ms;
        stops.then(|| MemberIdentity { recovered_ms, ..self.identity().removal_notice(MemberId(0)) })
    }

    /// Ends the process if a later group of this cluster has responded at the `url` of a fellow member.
    pub(crate) fn handle_succession_notice(&self, theirs: &MemberIdentity, url: &str) {
        let (records, cluster_id) = (self.member_records(), self.identity().cluster_id);
        let is_later = theirs.recovered_ms > records.succession.standing.recovered_ms;
        if is_later && theirs.cluster_id == cluster_id && !records.has_ever_had(MemberId(theirs.member_id)) {
            let when = pd_process::utc::format("%FT%TZ", Duration::from_millis(theirs.recovered_ms));
            self.give_way(format!(
                "cluster {cluster_id} was recovered at {when}, and its new group runs at {url}"
            ));
        }
    }

    /// Ends the process, and keeps it from starting again.
    pub(crate) fn give_way(&self, reason: String) {
        let text = self.data_dir.mark_superseded(reason).to_string();
        self.end_membership(MembershipEnd { text, reason: MembershipEndReason::Superseded });
    }
}
