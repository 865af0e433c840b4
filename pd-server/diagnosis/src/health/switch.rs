//! The checks of a switch from or to tikv/pd.

use api::{Check, Code, HandedBack, Step};
use pd_member::migration::{Progress, Trouble};

use super::constructors::single;
use super::parts::MemberPart;
use super::steps;

/// The check of a switch that is under way.
pub(super) fn check(member: &MemberPart) -> Option<Check> {
    match &member.switch.trouble {
        Some(trouble) => trouble_check(trouble, member),
        None => progress_check(member),
    }
}

fn trouble_check(trouble: &Trouble, member: &MemberPart) -> Option<Check> {
    let progress = &member.switch;
    let (code, summary) = match trouble {
        Trouble::Blocked { names, is_in_place: false } if !progress.old_etcd_serves => (
            Code::SwitchBlocked,
            format!(
                "tikv/pd does not respond, and this group has not seen it stop, so it may have had the cluster back; start it on {}. \
                 If that fails, and nobody has switched back, `pd-ctl adopt --accept-loss` goes on and loses nothing",
                names.join(", ")
            ),
        ),
        Trouble::Blocked { names, is_in_place } => {
            let program = if *is_in_place { "this program" } else { "tikv/pd" };
            // The members whose files are still missing must be no quorum.
            let enough = match names.len().saturating_sub(progress.old_group.len() / 2) {
                needed if (1..names.len()).contains(&needed) => format!(" (any {needed} of them will do)"),
                _ => String::new(),
            };
            let summary = format!(
                "the members of the old etcd may have the newest keys, but have no quorum; start {program} on the data \
                 directories of {}{enough}. Only if they are lost, `pd-ctl adopt --accept-loss` gives up what was written there \
                 since the switch began",
                names.join(", ")
            );
            (Code::SwitchBlocked, summary)
        }
        Trouble::Survivors(names) => (
            Code::SwitchBlocked,
            format!(
                "the old etcd has no quorum, but its newest keys are on members that still run tikv/pd; stop it there, and \
                 start this program on the data directories of {}",
                names.join(", ")
            ),
        ),
        Trouble::NotSeenToStop(names) => (
            Code::SwitchUnfinished,
            format!(
                "this group has not seen tikv/pd stop on {}, so a new leader would not serve. Stop it there. If those \
                 machines are off for good, `pd-ctl -u {} adopt --accept-loss` ends the switch and loses nothing",
                names.join(", "),
                member.address
            ),
        ),
        Trouble::TwoEtcds(url) => (
            Code::TwoEtcds,
            format!("the etcd of tikv/pd serves again at {url}, beside this group; stop every tikv/pd"),
        ),
        Trouble::Frozen(url) => (
            Code::SwitchUnfinished,
            format!("tikv/pd still runs at {url}, where it rejects all writes; stop its members"),
        ),
        Trouble::Returned => return None,
    };
    Some(single(code, summary, steps::ping_members()))
}

/// The check of a switch that has no trouble, but is not finished.
fn progress_check(member: &MemberPart) -> Option<Check> {
    let progress = &member.switch;
    // After the seal, the way back needs a leader, so only the advice for a missing leader helps.
    if progress.old_etcd_serves && !progress.is_sealed && member.leader.is_none() {
        let summary =
            "the switch has no leader; start this program on the replaced members, or switch back".to_owned();
        let abandon =
            Step::command(format!("pd-ctl adopt --abandon {}", member.address), "switch back to tikv/pd")
                .only_if("you want to stay with tikv/pd");
        return Some(single(Code::SwitchUnfinished, summary, abandon));
    }
    if progress.unreplaced.is_empty() || member.leader.is_none() {
        return None;
    }

    let names: Vec<&str> = progress.unreplaced.iter().map(|member| member.name.as_str()).collect();
    let remedy = match progress.old_etcd_serves {
        true => "replace one at a time",
        false => "replace the rest now, or keep them stopped, because etcd's clients hang there",
    };
    let summary = format!("not replaced yet: {}; {remedy}{}", names.join(", "), risk(member));
    Some(single(Code::SwitchUnfinished, summary, steps::ping_members()))
}

/// A sentence to append if one more failure would stop timestamps or etcd's API.
fn risk(member: &MemberPart) -> String {
    let Progress { unreplaced, old_group, old_etcd_serves, .. } = &member.switch;
    let voters = member.others.iter().filter(|other| other.votes()).count() + usize::from(!member.is_learner);
    let needs_all = *old_etcd_serves && unreplaced.len() <= old_group.len() / 2 + 1;
    let leader = member.leader.as_deref().unwrap_or("the leader");
    let reason = match (voters == 1, needs_all) {
        (true, true) => {
            format!("no member may fail: only {leader} votes, and the old etcd has no member to spare")
        }
        (true, false) => format!("only {leader} votes, so it must not fail"),
        (false, true) => "the old etcd has no member to spare".to_owned(),
        (false, false) => return String::new(),
    };
    format!(". Do not pause, because {reason}")
}

/// What to do at a learner if the only voter is lost. A restored group knows of no switch, so no old etcd may
/// run beside it.
pub(super) fn without_the_voter(progress: &Progress) -> String {
    let restore = "run `pd-ctl snapshot save pd.snap` here, and restore that";
    match progress {
        Progress { old_etcd_serves: true, is_sealed: false, .. } => "switch back to tikv/pd".to_owned(),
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
        return Some(single(Code::HandedBack, summary, steps::show_members()));
    }

    let (record, summary) = (record?, "this group has stopped for good, for the switch back to tikv/pd");
    let command = format!("pd-ctl hand-back {}", record.target());
    Some(match record.etcd_log {
        // The members write tikv/pd's files themselves, and the command only waits for the restart.
        Some(_) => single(
            Code::HandedBack,
            format!("{summary}. If the command that stopped it was interrupted, first run `{command}`"),
            Step::words("restart all members together as tikv/pd, on the same data directories"),
        ),
        None => {
            single(Code::HandedBack, summary.to_owned(), Step::command(command, "finish the switch back"))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The summary at pd1, the only replaced one of so many members.
    fn summary(members: usize, trouble: Option<Trouble>) -> String {
        let mut switch = Progress { old_etcd_serves: true, trouble, ..Progress::default() };
        switch.old_group.resize_with(members, Default::default);
        switch.unreplaced = switch.old_group[1..].to_vec();
        check(&MemberPart { leader: Some("pd1".to_owned()), switch, ..MemberPart::default() })
            .unwrap()
            .summary
    }

    #[test]
    fn the_status_says_which_members_must_not_fail() {
        assert!(summary(3, None).contains("no member may fail: only pd1 votes"));
        assert!(summary(5, None).ends_with("Do not pause, because only pd1 votes, so it must not fail"));
    }

    #[test]
    fn a_blocked_switch_says_how_many_members_suffice_before_it_offers_a_loss() {
        let names = vec!["pd2".to_owned(), "pd3".to_owned()];
        let blocked = summary(3, Some(Trouble::Blocked { names, is_in_place: true }));
        assert!(blocked.contains("pd2, pd3 (any 1 of them will do). Only if they are lost"), "{blocked}");
    }

    #[test]
    fn a_group_that_waits_for_its_restart_asks_for_that() {
        let record = HandedBack { etcd_log: Some(api::EtcdLog::default()), ..HandedBack::default() };
        assert!(
            stopped(Some(&record), &Progress::default()).unwrap().steps[0]
                .action
                .starts_with("restart all members")
        );
    }
}
