//! The checks for members that do not take part in a group that has a leader, and for the size of the group.

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::{Check, Code, Step};
use input::number_text::{count, duration};
use pd_member::MemberState;

use super::constructors::{is_plain, of_members, single};
use super::parts::MemberPart;
use super::steps;

/// A member that lacks this many entries of the log is reported. A busy group writes fewer in a second.
pub const LAG_ENTRIES_MAX: u64 = 1_000;
/// A connected member that accepts no entries for this time is reported. It is as long as hundreds of
/// heartbeats.
const STUCK_MS_MAX: u64 = 10_000;

/// Checks of the other members that only the leader can make.
pub fn checks(member: &MemberPart) -> Vec<Check> {
    let mut found = Vec::from_iter(unreachable(member));
    found.extend(lagging(member));
    found.extend(even(member));
    let differing: Vec<&MemberState> = member
        .others
        .iter()
        .filter(|o| !o.member.program_version.is_empty() && o.member.program_version != member.version)
        .collect();
    let versions = about(&differing, Code::MemberVersions, |names| {
        let versions: BTreeSet<&str> = differing.iter().map(|o| o.member.program_version.as_str()).collect();
        let versions = versions.into_iter().collect::<Vec<_>>().join(", ");
        let runs = if differing.len() == 1 { "runs" } else { "run" };
        format!("{names} {runs} a different version ({versions}) than {} ({})", member.name, member.version)
    });
    found.extend(versions);
    found
}

fn unreachable(member: &MemberPart) -> Option<Check> {
    let silent: Vec<&MemberState> = member.others.iter().filter(|o| o.healthy == Some(false)).collect();
    let longest_ms = silent.iter().filter_map(|o| o.silent_ms).max();
    let mut check = about(&silent, Code::MemberUnreachable, |names| {
        let verb = if silent.len() == 1 { "is" } else { "are" };
        let empty = empty_text(&member.others).map_or(String::new(), |text| format!("; {text}"));
        let failures = count(spare_voters(member) as u64, "more failure");
        format!("{names} {verb} disconnected from the leader{empty}; the group tolerates {failures}")
    })?;
    // A full disk and lost entries have their own checks and remedies.
    for other in silent.iter().filter(|o| !o.disk_full && !o.lost_entries) {
        if other.is_empty {
            check.steps.extend(remove(other, "its former data directory is lost for good"));
        } else {
            check.steps.push(start(&other.member.name));
            check.steps.extend(remove(other, "its machine or its data is lost for good"));
        }
    }
    Some(Check {
        since_ms: longest_ms.map(|ms| member.as_of_ms.saturating_sub(ms)),
        oldest_ms: longest_ms,
        ..check
    })
}

/// Says which members are empty, if any are.
pub fn empty_text(others: &[MemberState]) -> Option<String> {
    let empty = || others.iter().filter(|other| other.is_empty);
    match empty().count() {
        0 => None,
        1 => Some(format!("{} has started with an empty data directory and cannot vote", names(empty()))),
        _ => Some(format!("{} have started with empty data directories and cannot vote", names(empty()))),
    }
}

pub fn names<'a>(members: impl Iterator<Item = &'a MemberState>) -> String {
    Vec::from_iter(members.map(|other| other.member.name.as_str())).join(", ")
}

pub fn start(names: &str) -> Step {
    Step::words(format!("start pd-server on {names}"))
}

fn remove(other: &MemberState, condition: &str) -> Option<Step> {
    let name = Some(&other.member.name).filter(|name| is_plain(name))?;
    Some(
        Step::command(format!("pd-ctl member delete name {name}"), "remove that member")
            .irreversible_if(condition),
    )
}

/// Members that respond but do not follow the log.
fn lagging(member: &MemberPart) -> Option<Check> {
    let is_stuck = |o: &MemberState| o.stuck_ms.is_some_and(|ms| ms >= STUCK_MS_MAX);
    let is_far = |o: &MemberState| o.lag_entries.is_some_and(|lag| lag >= LAG_ENTRIES_MAX);
    let is_lagging = |o: &MemberState| o.healthy == Some(true) && (is_far(o) || is_stuck(o));
    let lagging: Vec<&MemberState> =
        member.others.iter().filter(|o| o.lost_entries || is_lagging(o)).collect();
    let how = |o: &&MemberState| {
        let name = &o.member.name;
        if o.lost_entries {
            return format!("{name} has lost entries that it had acknowledged and must be replaced");
        }
        if let Some(ms) = o.stuck_ms.filter(|_| is_stuck(o) && member.in_snapshot.contains(name)) {
            return format!("{name} needs a snapshot, and has been waiting for it for {}", duration(ms));
        }
        let lacks = match o.lag_entries {
            Some(lag) => format!("{name} is {} behind the leader's log", count(lag, "entry")),
            None => format!("{name} follows no leader"),
        };
        match o.stuck_ms.filter(|_| is_stuck(o)) {
            Some(ms) => format!("{lacks} and has accepted none for {}", duration(ms)),
            None => format!("{lacks}, and the limit is {LAG_ENTRIES_MAX}"),
        }
    };
    let reported = lagging.iter().map(how).collect::<Vec<_>>().join("; ");
    let mut check = about(&lagging, Code::MemberLagging, |_| reported)?;
    // Only a member that has lost entries must be replaced. The others catch up by themselves.
    let replaced = lagging.iter().filter(|o| o.lost_entries);
    check.steps.extend(replaced.filter_map(|o| remove(o, "you then rejoin it with an empty directory")));
    Some(check)
}

/// Members that respond, but wait for their log or their state machine.
pub fn stalled(member: &MemberPart) -> Option<Check> {
    let names = &member.stalled;
    let how = |name| match member.in_snapshot.contains(name) {
        true => format!("{name} is installing a snapshot"),
        false => format!("the disk of {name} is slow or hanging: its writes have waited more than 1 s"),
    };
    let summary = names.iter().map(how).collect::<Vec<_>>().join("; ");
    of_members(Code::MemberLagging, summary, names, steps::show_members())
}

/// An even number of members tolerates no more failures than one member less.
fn even(member: &MemberPart) -> Option<Check> {
    let members = 1 + member.others.len();
    if !members.is_multiple_of(2) || !member.switch.unreplaced.is_empty() {
        return None;
    }
    let learners: Vec<&str> =
        member.others.iter().filter(|o| !o.votes()).map(|o| o.member.name.as_str()).collect();
    let voters = members - learners.len();
    let failures = count((voters.saturating_sub(1) / 2) as u64, "failure");
    let mut summary = format!("the group has {} and tolerates {failures}", count(voters as u64, "voter"));
    if !learners.is_empty() {
        summary.push_str(&format!("; {} stays a learner until another member joins", learners.join(", ")));
    }
    // Other machines cannot reach a member with the default URLs. On this machine, the default ports are in
    // use.
    let (client, peer) = match is_loopback(&member.address) {
        true => ("127.0.0.1:3379", "127.0.0.1:3380"),
        false => ("HOST:2379", "HOST:2380"),
    };
    // With TLS, the command also needs the certificates, which are in the configuration of the other members.
    let (scheme, config) = if member.uses_tls { ("https", " --config pd.toml") } else { ("http", "") };
    let command = format!(
        "pd-server --name NAME --data-dir DIR --client-urls {scheme}://{client} --peer-urls {scheme}://{peer} --join {scheme}://{}{config}",
        member.address
    );
    Some(single(Code::MembersEven, summary, Step::command(command, "add a member")))
}

fn about(members: &[&MemberState], code: Code, summary: impl FnOnce(String) -> String) -> Option<Check> {
    let names: Vec<String> = members.iter().map(|other| other.member.name.clone()).collect();
    of_members(code, summary(names.join(", ")), &names, steps::show_members())
}

/// How many more voters may fail, as their leader sees it.
pub fn spare_voters(leader: &MemberPart) -> usize {
    let others = || leader.others.iter().filter(|it| it.votes());
    let failed = others().filter(|it| it.healthy == Some(false) || it.disk_full || it.lost_entries);
    (others().count() / 2).saturating_sub(failed.count())
}

pub fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    bare == "localhost" || bare.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
