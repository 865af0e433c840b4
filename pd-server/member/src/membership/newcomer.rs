//! Decides whether a new member may join the group. Each refusal says what to do.

use pd_records::address;
use pd_records::config::{MEMBERS_MAX, ServerUrl, check_name};

use super::change_error::MemberChangeError;
use crate::directory::identity::{HandshakeRefusal, MemberIdentity, check_against_records};
use crate::directory::member_records::MemberRecords;
use crate::{Member, MemberId};

/// Returns `None` if the new member may be added, and the member itself if it already belongs to the group.
pub(super) fn check_newcomer(
    ours: &MemberIdentity,
    member_records: &MemberRecords,
    newcomer: &MemberIdentity,
) -> Result<Option<Member>, MemberChangeError> {
    let unwanted = |text: String| Err(MemberChangeError::Unwanted(text));
    match check_against_records(ours, member_records, newcomer) {
        Ok(()) => return Ok(member_records.sender_of(newcomer).map(|known| known.member.clone())),
        Err(HandshakeRefusal::Unknown { .. }) => {}
        Err(
            refusal @ (HandshakeRefusal::NotAMember(_)
            | HandshakeRefusal::OtherCluster { .. }
            | HandshakeRefusal::SameName(_)
            | HandshakeRefusal::OtherIncarnation { .. }
            | HandshakeRefusal::Removed { .. }
            | HandshakeRefusal::Joining
            | HandshakeRefusal::OtherInitialCluster { .. }),
        ) => return unwanted(refusal.to_string()),
    }

    if let Some(known) = member_records.members.get(&MemberId(newcomer.member_id)) {
        return unwanted(format!(
            "member {} has id {}, which belongs to member {}, so its data directory is a copy; start it with an \
             empty --data-dir",
            newcomer.name, newcomer.member_id, known.member.name
        ));
    }

    check_name(&newcomer.name).map_err(MemberChangeError::Unwanted)?;
    check_urls_are_usable(newcomer).map_err(MemberChangeError::Unwanted)?;
    check_urls_are_free(member_records, newcomer).map_err(MemberChangeError::Unwanted)?;

    if member_records.members.len() >= MEMBERS_MAX {
        return unwanted(format!(
            "the group has {} members, and at most {MEMBERS_MAX} are allowed",
            member_records.members.len()
        ));
    }
    Ok(None)
}

fn check_urls_are_usable(newcomer: &MemberIdentity) -> Result<(), String> {
    if newcomer.peer_urls.is_empty() || newcomer.client_urls.is_empty() {
        return Err(format!("member {} names no peer URL or no client URL", newcomer.name));
    }

    for url in newcomer.peer_urls.iter().chain(&newcomer.client_urls) {
        // All clients receive these URLs, so they must be usable.
        match ServerUrl::parse(url) {
            Ok(url) if url.is_wildcard() => {
                return Err(format!(
                    "member {} advertises {url}, which nobody can connect to; start it with \
                     --advertise-client-urls and --advertise-peer-urls that name its host",
                    newcomer.name
                ));
            }
            Ok(_) => {}
            Err(reason) => return Err(format!("member {} advertises {reason}", newcomer.name)),
        }
    }
    Ok(())
}

fn check_urls_are_free(member_records: &MemberRecords, newcomer: &MemberIdentity) -> Result<(), String> {
    for known in member_records.members.values() {
        if let Some(url) = newcomer.client_urls.iter().find(|url| is_among(&known.member.client_urls, url)) {
            let name = &known.member.name;
            return Err(format!(
                "client URL {url} belongs to member {name}; choose another --advertise-client-urls, or remove \
                 {name} first (pd-ctl member delete name {name})"
            ));
        }
        if let Some(url) = newcomer.peer_urls.iter().find(|url| is_among(&known.member.peer_urls, url)) {
            let name = &known.member.name;
            return Err(format!(
                "peer URL {url} belongs to member {name}; choose another --advertise-peer-urls, or remove {name} \
                 first (pd-ctl member delete name {name})"
            ));
        }
    }
    Ok(())
}

fn is_among(urls: &[String], url: &str) -> bool {
    urls.iter().any(|known| address::is_same(known, url))
}

/// The refusal of a member that has lost its votes or its log.
pub(super) fn has_forgotten(member: &Member) -> MemberChangeError {
    let name = &member.name;
    MemberChangeError::Unwanted(format!(
        "member {name} with id {} has voted or acknowledged entries, but its data directory has no trace of that, \
         so it is an old copy or has lost files. Replace it: run `pd-ctl member delete name {name}` on a healthy \
         member, then start it with an empty --data-dir and --join",
        member.id.0
    ))
}

#[cfg(test)]
mod tests {
    use pd_kv::data_dir::AgreedMember;

    use super::*;

    fn identity(name: &str, id: u64) -> MemberIdentity {
        MemberIdentity {
            name: name.into(),
            member_id: id,
            incarnation: format!("directory {id}"),
            peer_urls: vec![format!("http://{name}:2380")],
            client_urls: vec![format!("http://{name}:2379")],
            ..MemberIdentity::default()
        }
    }

    fn group(size: u64) -> (MemberIdentity, MemberRecords) {
        let agreed: Vec<AgreedMember> =
            (1..=size).map(|id| identity(&format!("pd{id}"), id).agreed_member()).collect();
        let ours = MemberIdentity { agreed: agreed.iter().map(Into::into).collect(), ..identity("pd1", 1) };
        (ours, MemberRecords::default().with_agreed(agreed))
    }

    #[test]
    fn a_newcomer_is_wanted_once() {
        let (ours, member_records) = group(3);
        let judged = |newcomer: &MemberIdentity| check_newcomer(&ours, &member_records, newcomer);
        assert_eq!(judged(&identity("pd4", 4)).unwrap(), None);
        assert_eq!(judged(&identity("pd3", 3)).unwrap().unwrap().id, MemberId(3), "it is there already");
    }

    #[test]
    fn a_rejected_newcomer_gets_advice() {
        let (ours, mut member_records) = group(3);
        member_records.removed.insert(MemberId(9), "pd9".into());
        let refused = |newcomer: &MemberIdentity, member_records: &MemberRecords| {
            check_newcomer(&ours, member_records, newcomer).unwrap_err().to_string()
        };
        let text = refused(&identity("pd3", 4), &member_records);
        assert!(text.contains("pd-ctl member delete name pd3") && text.contains("--join"), "{text}");
        let text = refused(&identity("pd9", 9), &member_records);
        assert!(
            text.contains("was removed from this group for good") && text.contains("empty --data-dir"),
            "{text}"
        );
        let text = refused(
            &MemberIdentity { peer_urls: vec!["http://pd2:2380".into()], ..identity("pd4", 4) },
            &member_records,
        );
        assert!(text.contains("http://pd2:2380 belongs to member pd2"), "{text}");
        let other_form = MemberIdentity { peer_urls: vec!["http://PD2.:2380/".into()], ..identity("pd4", 4) };
        let text = refused(&other_form, &member_records);
        assert!(text.contains("http://PD2.:2380/ belongs to member pd2"), "{text}");
        let text =
            refused(&MemberIdentity { client_urls: Vec::new(), ..identity("pd4", 4) }, &member_records);
        assert!(text.contains("names no peer URL or no client URL"), "{text}");
        let text = refused(
            &MemberIdentity { client_urls: vec!["http://pd2:2379".into()], ..identity("pd4", 4) },
            &member_records,
        );
        assert!(text.contains("http://pd2:2379 belongs to member pd2"), "{text}");
        let text = refused(
            &MemberIdentity { client_urls: vec!["nonsense".into()], ..identity("pd4", 4) },
            &member_records,
        );
        assert!(text.contains("member pd4 advertises") && text.contains("nonsense"), "{text}");
        for any in ["http://0.0.0.0:2379", "http://[::]:2379"] {
            let nowhere = MemberIdentity { client_urls: vec![any.into()], ..identity("pd4", 4) };
            let text = refused(&nowhere, &member_records);
            assert!(text.contains(any) && text.contains("--advertise-client-urls"), "{text}");
        }
        let text = refused(&identity("x/../\n<b>", 4), &member_records);
        assert!(text.contains("is not a valid name"), "{text}");
        let text = refused(&identity("pd4", 2), &member_records);
        assert!(text.contains("id 2, which belongs to member pd2"), "{text}");
        let (_, full) = group(9);
        assert!(refused(&identity("pd10", 10), &full).contains("at most 9"));
    }
}
