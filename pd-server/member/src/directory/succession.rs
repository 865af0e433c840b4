//! The notice by which a recovered group stops the members of the lost one.

use std::time::Duration;

use pd_kv::keys::Keys;
use pd_kv::restore::Recovery;
use pd_kv::state::{KeyRange, StateView};

use super::identity::MemberIdentity;
use super::member_directory::MemberDirectory;
use super::member_records::parse_member;
use super::membership_end::{MembershipEnd, MembershipEndReason};
use crate::{Member, MemberId};

/// The lost group whose place this one has taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Predecessor {
    /// In ms since 1970. 0 if there has been no recovery.
    replaced_ms: u64,
    pub members: Vec<Member>,
    /// It still had a leader then, so it may not be lost at all.
    had_leader: bool,
}

impl Predecessor {
    pub(super) fn read(view: &StateView, keys: &Keys) -> Option<Self> {
        let (recovery, _) = Recovery::read(view, keys).ok()??;
        let records = view.range(&KeyRange::prefix(keys.former_members()), 0, None).ok()?.kvs;
        let members = records.iter().filter_map(|it| parse_member(&it.value)).collect();
        Some(Self { replaced_ms: recovery.at_ms, members, had_leader: recovery.is_rehearsal })
    }
}

impl MemberDirectory {
    /// The notice for a rejected sender that belongs to the lost group. The founder sends it from its first
    /// URLs if it has found that group without a leader. Otherwise only heartbeats of stores show that this is
    /// no rehearsal.
    pub(super) fn succession_notice(&self, theirs: &MemberIdentity) -> Option<MemberIdentity> {
        let lost = self.member_records().predecessor?;
        let mut known_to_them = theirs.agreed.iter().map(|it| it.member_id);
        let is_old = known_to_them.any(|id| lost.members.iter().any(|member| member.id.0 == id));
        let is_founder =
            matches!(&self.agreement()?.members[..], [founder] if founder.peer_urls == self.own().peer_urls);
        (is_old && is_founder && !lost.had_leader || self.serves_stores()).then(|| MemberIdentity {
            recovered_ms: lost.replaced_ms,
            ..self.identity().removal_notice(MemberId(0))
        })
    }

    /// Ends the process if a later group of this cluster has responded at the `url` of a fellow member.
    pub(super) fn handle_succession_notice(&self, theirs: &MemberIdentity, url: &str) {
        let (records, cluster_id) = (self.member_records(), self.identity().cluster_id);
        let is_later = theirs.recovered_ms > records.predecessor.as_ref().map_or(0, |it| it.replaced_ms);
        if !is_later || theirs.cluster_id != cluster_id || records.has_ever_had(MemberId(theirs.member_id)) {
            return;
        }
        let when = pd_process::utc::format("%FT%TZ", Duration::from_millis(theirs.recovered_ms));
        let reason = format!("cluster {cluster_id} was recovered at {when}, and its new group runs at {url}");
        let text = self.data_dir.mark_superseded(reason).to_string();
        self.end_membership(MembershipEnd { text, reason: MembershipEndReason::Superseded });
    }
}
