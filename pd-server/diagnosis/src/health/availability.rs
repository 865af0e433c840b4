//! The checks for what keeps clients from a healthy leader: repeated pauses, a partial network, and DNS.

use api::{Check, Code, Step};
use input::number_text::{count, duration};
use pd_member::availability::{millis, seconds};

use super::constructors::{of_members, single};
use super::parts::MemberPart;
use super::pauses::{Pauses, WINDOW_MS};
use super::steps;

/// One or two failovers are no pattern.
const PAUSES_MIN: usize = 3;
/// A single lost query takes 5 s with the resolver's defaults.
const DNS_OUTAGE_MS_MIN: u64 = 10_000;

pub(super) fn paused(member: &MemberPart) -> Option<Check> {
    let Pauses { times, last_cause } = &member.pauses;
    let recent: Vec<_> = times.iter().filter(|(at_ms, _)| at_ms + WINDOW_MS > member.as_of_ms).collect();
    let (since_ms, _) = **recent.first().filter(|_| recent.len() >= PAUSES_MIN)?;
    let age_ms = member.as_of_ms.saturating_sub(since_ms);
    let summary = format!(
        "timestamps paused {} times in the last {}, for {} in total, most recently because {last_cause}",
        recent.len(),
        duration(age_ms),
        seconds(recent.iter().map(|(_, length_ms)| length_ms).sum())
    );
    let check = single(
        Code::TimestampsPaused,
        summary,
        Step::command("pd-ctl events", "show what happened, and why"),
    );
    Some(Check { count: recent.len() as u64, since_ms: Some(since_ms), oldest_ms: Some(age_ms), ..check })
}

pub(super) fn cut_off(member: &MemberPart) -> Option<Check> {
    let cut_off = member.cut_off.as_ref()?;
    let (name, example) = (&member.name, cut_off.hosts.first()?);
    let summary = format!(
        "the leader {name} is cut off from {} of stores or clients, such as {example}, although {} is not",
        count(cut_off.hosts.len() as u64, "host"),
        cut_off.follower
    );
    of_members(
        Code::LeaderCutOff,
        summary,
        [name],
        Step::words(format!("check the network between {example} and {name}")),
    )
}

pub(super) fn failed_transfers(member: &MemberPart) -> Option<Check> {
    let failed = member.failed_transfers.as_ref()?;
    let summary = format!(
        "{} has failed {} to transfer leadership, and waits {} between attempts: {}",
        member.name,
        count(failed.count.into(), "time"),
        duration(millis(failed.pause)),
        failed.reason
    );
    Some(single(Code::LeaderTransferFailing, summary, steps::show_members()))
}

pub(super) fn dns(member: &MemberPart) -> Option<Check> {
    let outage_ms = member.dns_outage_ms.filter(|ms| *ms >= DNS_OUTAGE_MS_MIN)?;
    let name = &member.name;
    let summary = format!(
        "DNS has been slow or silent on {name} for {}, so it uses the last known addresses",
        duration(outage_ms)
    );
    let check = of_members(
        Code::DnsFailing,
        summary,
        [name],
        Step::words(format!("check the name servers of {name}")),
    )?;
    Some(Check {
        since_ms: Some(member.as_of_ms.saturating_sub(outage_ms)),
        oldest_ms: Some(outage_ms),
        ..check
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_pauses_are_reported_until_the_first_is_ten_minutes_old() {
        let mut member = MemberPart::default();
        for (since_ms, is_reported) in [(0, false), (60_000, false), (120_000, true)] {
            member.pauses.add(since_ms, 400, "the disk of pd-1 stalled for 4.4 s");
            member.as_of_ms = since_ms + 1_000;
            assert_eq!(paused(&member).is_some(), is_reported);
        }
        let summary = "timestamps paused 3 times in the last 2 m 1 s, for 1.2 s in total, most recently because the disk of pd-1 stalled for 4.4 s";
        assert_eq!(paused(&member).unwrap().summary, summary);
        member.as_of_ms = WINDOW_MS;
        assert!(paused(&member).is_none());
    }
}
