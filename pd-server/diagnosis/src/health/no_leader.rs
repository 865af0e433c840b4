//! The checks for a group that has no leader, or whose leader does not serve.

use api::{Check, Code, Step};
use input::number_text::{count, duration};
use pd_member::MemberState;

use super::constructors::bare;
use super::other_members::{empty_text, names, start};
use super::parts::MemberPart;
use super::{steps, switch};

/// Most voters that a sentence names with their URLs.
const VOTERS_NAMED_MAX: usize = 6;
/// A leader without timestamps for this time is not just new, and a restart is suggested.
const NO_TIMESTAMPS_MS_MAX: u64 = 30_000;

pub fn checks(member: &MemberPart) -> Vec<Check> {
    let since_ms = member.no_leader_since_ms;
    let for_ms = since_ms.map(|since| member.as_of_ms.saturating_sub(since));
    let reported = for_ms.map_or(String::new(), |ms| format!(" for {}", duration(ms)));
    // Suggests only a command that works without a leader.
    let mut steps = vec![steps::ping_members()];
    let majority = majority(member).map_or(String::new(), |reported| format!("; {reported}"));
    let (code, summary) = if member.leader.is_none() {
        let name = &member.name;
        let votes = match member.unanswered_elections {
            0 => String::new(),
            some => format!(
                "; no votes came in time in {}, so it now waits longer for slow disks",
                count(some.into(), "election")
            ),
        };
        let empty = empty_text(&member.others).map_or(String::new(), |text| format!("; {text}"));
        let summary = format!(
            "{name} has seen no leader{reported}, so timestamps and scheduling have stopped{votes}{empty}{majority}"
        );
        steps.extend(remedies(member));
        (Code::NoLeader, summary)
    } else if member.leading && !member.serves {
        // Suggests a restart, because a leader that does not serve cannot resign.
        if for_ms.is_some_and(|ms| ms >= NO_TIMESTAMPS_MS_MAX) {
            steps.push(restart(member));
        }
        let summary =
            format!("{} is the leader but has served no timestamps{reported}{majority}", member.name);
        (Code::NoTimestamps, summary)
    } else {
        return Vec::new();
    };
    vec![Check { count: 1, since_ms, oldest_ms: for_ms, steps, ..bare(code, summary) }]
}

/// Starting an empty member would not help, because it cannot vote.
fn remedies(member: &MemberPart) -> impl Iterator<Item = Step> {
    let missing = || member.others.iter().filter(|it| it.votes() && it.healthy == Some(false));
    let stopped = names(missing().filter(|it| !it.is_empty));
    let alone = may_continue_alone(member).then(|| {
        Step::words(format!(
            "keep the lost members off, and restart only {} with --force-new-cluster",
            member.name
        ))
        .irreversible_if(format!("the data of {} is lost for good", names(missing())))
    });
    (!stopped.is_empty()).then(|| start(&stopped)).into_iter().chain(alone)
}

/// Whether this member has a cluster, and too few voters respond for an election.
fn may_continue_alone(member: &MemberPart) -> bool {
    let others = || member.others.iter().filter(|it| it.votes());
    let silent = others().filter(|it| it.healthy == Some(false)).count();
    let voters = others().count() + usize::from(!member.is_learner);
    2 * silent >= voters && member.bootstrapped == Some(true) && member.switch.unreplaced.is_empty()
}

/// Names the voters that must run before a leader can be elected: the silent ones if they are known, or else
/// all others.
fn majority(member: &MemberPart) -> Option<String> {
    let voters: Vec<&MemberState> = member.others.iter().filter(|o| o.votes()).collect();
    let silent: Vec<&MemberState> = voters.iter().copied().filter(|o| o.healthy == Some(false)).collect();
    let named = if silent.is_empty() { &voters } else { &silent };
    let place = |o: &&MemberState| match o.member.peer_urls.first() {
        None => o.member.name.clone(),
        Some(url) => format!("{} ({url})", o.member.name),
    };
    let places = named.iter().take(VOTERS_NAMED_MAX).map(place).collect::<Vec<_>>().join(", ");
    match voters.len() + usize::from(!member.is_learner) {
        _ if voters.is_empty() => None,
        1 => Some(format!(
            "the only voter must be running, so check {places}. If it is lost, {}",
            switch::without_the_voter(&member.switch)
        )),
        all => Some(format!(
            "{} of {all} voters must be running and able to reach each other, so check {places}",
            all / 2 + 1
        )),
    }
}

pub fn restart(member: &MemberPart) -> Step {
    Step::words(format!("restart pd-server on {}", member.name))
}
