//! The checks of a switch from or to tikv/pd.

use api::{Check, Code, HandedBack};
use pd_member::migration::{Progress, Trouble};

use super::constructors::single;
use super::parts::MemberPart;

/// The check of a switch that is under way.
pub(super) fn check(member: &MemberPart) -> Option<Check> {
    let progress = &member.switch;
    let names: Vec<&str> = progress.unreplaced.iter().map(|member| member.name.as_str()).collect();
    let (code, summary) = match &progress.trouble {
        Some(Trouble::Blocked { names, is_in_place: false }) if !progress.old_etcd_serves => (
            Code::SwitchBlocked,
            format!(
                "tikv/pd does not respond, and this group has not seen it stop, so it may have had the cluster back; start it on {}. \
                 If that fails, and nobody has abandoned this switch, `pd-ctl adopt --accept-loss` goes on and loses nothing",
                names.join(", ")
            ),
        ),
        Some(Trouble::Blocked { names, is_in_place }) => {
            let program = if *is_in_place { "this program" } else { "tikv/pd" };
            let remedy = format!(
                "if they are lost, `pd-ctl adopt --accept-loss` goes on without them. Otherwise start {program} on the data directories of {}",
                names.join(", ")
            );
            (
                Code::SwitchBlocked,
                format!("the members of the old etcd may have the newest keys, but have no quorum; {remedy}"),
            )
        }
        Some(Trouble::TwoEtcds(url)) => (
            Code::TwoEtcds,
            format!("the etcd of tikv/pd serves again at {url}, beside this group; stop every tikv/pd"),
        ),
        Some(Trouble::Frozen(url)) => (
            Code::SwitchUnfinished,
            format!("tikv/pd still runs at {url}, where it rejects all writes; stop its members"),
        ),
        Some(Trouble::Returned) => return None,
        // After the seal, the way back needs a leader, so only the advice for a missing leader helps.
        None if progress.old_etcd_serves && !progress.is_sealed && member.leader.is_none() => {
            let summary =
                "the switch has no leader; start this program on the replaced members, or go back".to_owned();
            return Some(single(
                Code::SwitchUnfinished,
                summary,
                format!("pd-ctl adopt --abandon {}", member.address),
            ));
        }
        None if names.is_empty() || member.leader.is_none() => return None,
        None => {
            let remedy = match progress.old_etcd_serves {
                true => "replace one at a time",
                false => "replace the rest now, or keep them stopped, because etcd's clients hang there",
            };
            (Code::SwitchUnfinished, format!("not replaced yet: {}; {remedy}", names.join(", ")))
        }
    };
    Some(single(code, summary, "pd-ctl health"))
}

/// What to do at a learner if the only voter is lost. A restored group knows of no switch, so no old etcd may
/// run beside it.
pub(super) fn without_the_voter(progress: &Progress) -> String {
    let restore = "run `pd-ctl snapshot save pd.snap` here, and restore that";
    match progress {
        Progress { old_etcd_serves: true, is_sealed: false, .. } => "abandon the switch".to_owned(),
        Progress { old_etcd_serves: true, .. } => format!(
            "stop every tikv/pd, {restore}. What other programs have written to etcd since the switch began is then lost, so \
             restart TiDB and TiCDC"
        ),
        Progress { unreplaced, .. } if unreplaced.is_empty() => restore.to_owned(),
        Progress { .. } => format!("stop every tikv/pd, {restore}"),
    }
}

/// The only check of a group that must not serve again, because the others would advise repairs.
pub(super) fn stopped(record: Option<&HandedBack>, progress: &Progress) -> Option<Check> {
    let is_returned =
        progress.trouble == Some(Trouble::Returned) || record.is_some_and(|record| record.abandoned);
    if is_returned {
        let summary =
            "tikv/pd has the cluster again; stop this member, and start tikv/pd in its place".to_owned();
        return Some(single(Code::HandedBack, summary, "pd-ctl member"));
    }
    let summary = "this group has stopped for good, to hand its cluster back to tikv/pd".to_owned();
    Some(single(Code::HandedBack, summary, format!("pd-ctl hand-back {}", record?.target())))
}
