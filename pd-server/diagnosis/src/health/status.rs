//! Computes the health status. This is a pure function of what the leader knows about the cluster, and what
//! this member knows about the members.

use std::time::{Duration, UNIX_EPOCH};

use api::{Check, Code, Health, ReportProgress, Severity, ShadowState, Step, Subject};
use input::number_text::{count, duration};
use pd_member::{MemberState, WrongUrl};
use scheduler::{ClusterHealth, DrState, FindingKind, Survives};

use super::constructors::{bare, of_members, single};
use super::other_members::{self, is_loopback, spare_voters};
use super::parts::{ClusterPart, MemberPart};
use super::{
    availability, broken_links, callers, dr_auto_sync, failed_tombstones, filling_stores, findings, garbage,
    headlines, installation, labels, maintenance, member_disks, mutes, no_leader, rejected_stores,
    resolved_ts, risky_settings, schedule_denied, security, steps, switch, unreached_stores, untested_stores,
};

#[cfg(test)]
mod member_tests;
#[cfg(test)]
mod next_tests;
#[cfg(test)]
mod tests;

/// The end of the year 9999, the last time that can be formatted.
const LAST_MOMENT: Duration = Duration::from_secs(253_402_300_799);
/// Timestamps that are this far ahead of the clock are reported. A new leader starts up to 3 s ahead.
const TIMESTAMPS_AHEAD_MS_MIN: u64 = 10_000;
/// Most settings that a sentence names with their values. Also the most commands that undo them.
const SETTINGS_NAMED_MAX: usize = 5;
/// Smaller differences between clocks are normal.
const CLOCK_MS_MIN: u64 = 1;
/// A reading of another member's clock is only as exact as its response is quick.
const OTHER_CLOCK_MS_MIN: u64 = 3_000;

/// A shadow that cannot read tikv/pd is reported once its data has this age. A change of tikv/pd's leader
/// takes less.
const SHADOW_AGE_MS_MAX: u64 = 30_000;

/// Computes the health status. `cluster` is set on a leader that may respond, once the cluster is
/// bootstrapped.
pub fn health_status(cluster: Option<&ClusterPart>, member: &MemberPart) -> Health {
    let mut found = all_checks(cluster, member);
    // A restart would not help a leader that waits for the old etcd.
    if found.iter().any(|check| check.code == Code::SwitchBlocked) {
        found.retain(|check| check.code != Code::NoTimestamps);
    }
    if let Some(stopped) = switch::stopped(member.handed_back.as_deref(), &member.switch) {
        found = vec![stopped];
    }
    found.sort_by_key(|check| {
        (check.severity, !callers::explains_outage(check), member.holds.is_planned(check), check.code)
    });

    let health = Health {
        verdict: Severity::Ok,
        as_of_ms: member.as_of_ms,
        member: member.name.clone(),
        leader: member.leader.clone(),
        by_leader: member.serves,
        term: member.term,
        no_leader_since_ms: member.no_leader_since_ms.filter(|_| member.leader.is_none() || !member.serves),
        cluster_id: member.cluster_id.map(|id| id.to_string()),
        bootstrapped: member.bootstrapped,
        heard: cluster.map(|part| ReportProgress {
            regions_permille: part.health.heard.regions_permille,
            stores: part.health.heard.stores,
            stores_expected: part.health.heard.stores_expected,
        }),
        survives: cluster.and_then(|it| survives(it, member)).filter(|_| member.holds.all.is_empty()),
        work: cluster.map(|part| part.work.clone()).unwrap_or_default(),
        holds: member.holds.all.clone(),
        checks: found,
        muted: Vec::new(),
        shadow: member.shadow.clone(),
    };

    let mut health = mutes::apply(health, &member.mutes);
    headlines::fill(&mut health.checks);
    for check in &mut health.checks {
        check.next = Step::actions(&check.steps);
    }
    health
}

fn all_checks(cluster: Option<&ClusterPart>, member: &MemberPart) -> Vec<Check> {
    let mut found = no_leader::checks(member);
    found.extend(begun(member));
    found.extend(stuck(cluster, member));

    if let Some(cut_off) = availability::cut_off(member) {
        // The stores only look as if they were down.
        found.push(cut_off);
    } else if let Some(cluster) = cluster {
        add_cluster_checks(&mut found, cluster, member);
    } else if member.serves && member.bootstrapped != Some(false) {
        let summary = "the leader has no data about regions and stores yet".to_owned();
        found.push(single(Code::Learning, summary, steps::ping_members()));
    }

    if member.serves {
        found.extend(second_group(member));
        found.extend(member.unconfirmed_barrier.as_ref().map(garbage::unconfirmed));
        found.extend(other_members::checks(member));
        found.extend(timestamps(member));
        found.extend(availability::paused(member));
        found.extend(availability::failed_transfers(member));
        found.extend(super::quota::check(member));
        found.extend(settings(member));
        found.extend(callers::checks(member, &found));
        callers::explain_silence(member, &mut found);
        found.extend(garbage::checks(member.gc_need.as_ref(), member.standing_safe_point, member.as_of_ms));
    } else if found.is_empty() {
        let leader = member.leader.as_deref().unwrap_or("the leader");
        let summary = format!("this is only {}'s view, because it could not reach {leader}", member.name);
        // This command works without a leader.
        found.push(single(Code::OneMembersView, summary, steps::ping_members()));
    }

    found.extend(other_members::stalled(member));
    found.extend(member_disks::checks(member));
    found.extend(wrong_urls(member));
    found.extend(availability::dns(member));
    found.extend(security::checks(&member.security));
    found.extend(installation::checks(member));
    found.extend(clock(member));
    found.extend(other_clocks(member));
    found.extend(outdated_shadow(member));
    found.extend(switch::check(member));
    found
}

/// Adds the checks of Regions and stores. Some of them depend on those that `found` already has.
fn add_cluster_checks(found: &mut Vec<Check>, cluster: &ClusterPart, member: &MemberPart) {
    found.extend(learning(cluster));
    // A shadow copies the exact time of each heartbeat, even of those before its start.
    let exact = |check: Check| Check {
        since_latest_ms: check.since_latest_ms.filter(|_| member.shadow.is_none()),
        ..check
    };
    found.extend(findings::checks(cluster).map(exact));

    found.extend(failed_tombstones::check(&cluster.without_tombstone, member.as_of_ms));
    found.extend(unreached_stores::check(&cluster.unreached, member.as_of_ms));
    let rejections = rejected_stores::checks(cluster, found);
    found.extend(rejections);
    found.extend(labels::checks(&cluster.health.labels));
    found.extend(risky_settings::checks(cluster));
    found.extend(broken_links::checks(&cluster.partition, member.as_of_ms));
    found.extend(filling_stores::check(&cluster.filling));
    found.extend(untested_stores::check(&cluster.untested));
    found.extend(resolved_ts::check(&cluster.resolved, member.as_of_ms));

    maintenance::apply(found, &member.holds, member.as_of_ms);
    found.extend(cluster.schedule_denied.as_ref().map(schedule_denied::check));
    found.extend(cluster.dr_status.iter().flat_map(|it| dr_auto_sync::checks(it, cluster.wall_ms_at)));
}

/// The survey assumes that all replicas work, so its result only holds while no Region or store has a
/// problem.
fn survives(cluster: &ClusterPart, member: &MemberPart) -> Option<String> {
    let ClusterHealth { learning, findings, survives, .. } = &cluster.health;
    let has_failed = |it: &scheduler::Finding| it.kind < FindingKind::DrainBlocked;
    let dr = cluster.dr_status.as_deref();
    if *learning
        || cluster.has_hidden_absence
        || findings.iter().any(has_failed)
        || dr.is_some_and(|it| it.state != DrState::Sync || it.is_partial)
    {
        return None;
    }
    let domain = match survives {
        Survives::Domain(label) => label,
        Survives::Store => "store",
        Survives::Nothing => return Some("not even the loss of one store".to_owned()),
    };
    // PD does not know where its members are, so it says how many may be among the losses.
    let members = match spare_voters(member) {
        _ if member.shadow.is_some() => String::new(),
        0 => ", but not of a PD member".to_owned(),
        spare => format!(" and {}", count(spare as u64, "PD member")),
    };
    let may_pause = dr.is_some_and(|it| it.census.fragile > 0 || *survives != Survives::Store);
    let pause = if may_pause { "; DR Auto-Sync may pause writes" } else { "" };
    Some(format!("the loss of any one {domain}{members}{pause}"))
}

fn second_group(member: &MemberPart) -> Option<Check> {
    let url = member.second_group.as_ref()?;
    let summary = format!("a member of another group responds at {url} with this cluster's ID");
    Some(single(
        Code::SecondGroup,
        summary,
        Step::words("stop all members of the group that is not meant to serve"),
    ))
}

fn outdated_shadow(member: &MemberPart) -> Option<Check> {
    let ShadowState { of, read_ms, error } = member.shadow.as_ref()?;
    let age_ms = member.as_of_ms.saturating_sub(*read_ms);
    let error = error.as_ref().filter(|_| age_ms >= SHADOW_AGE_MS_MAX)?;
    let summary =
        format!("this shadow's data is {} old, because it cannot read tikv/pd: {error}", duration(age_ms));
    let check = single(
        Code::ShadowOutdated,
        summary,
        Step::command(format!("pd-ctl -u {of} -o table health"), "show whether that PD responds"),
    );
    Some(Check { since_ms: Some(*read_ms), oldest_ms: Some(age_ms), ..check })
}

fn begun(member: &MemberPart) -> Option<Check> {
    if member.bootstrapped != Some(false) || member.leader.is_none() {
        return None;
    }
    if let Some(id) = member.expected_cluster_id {
        let summary = format!(
            "this PD group is empty, but stores or clients of cluster {id} are calling it. Stop it, and ask the other members \
             for their status, because one that still has its data can continue alone. If none has, restore a snapshot, or \
             recover the cluster without one"
        );
        return Some(single(
            Code::NotBootstrapped,
            summary,
            Step::command(
                format!("pd-ctl recover pd-recovered --cluster-id {id}"),
                "rebuild the records of the cluster",
            )
            .only_if("the old group and its snapshots are lost"),
        ));
    }
    let summary = "the cluster is empty, because no store has started yet".to_owned();
    // The command may be run on this machine or on another one. A store on a loopback address works only on
    // this machine.
    let host = if is_loopback(&member.address) { "127.0.0.1" } else { "HOST" };
    // A store takes its certificates only from a file.
    let file = if member.uses_tls { " --config store.toml" } else { "" };
    Some(single(
        Code::NotBootstrapped,
        summary,
        Step::command(
            format!("store --pd {} --addr {host}:20160 --data-dir ./store-1{file}", member.address),
            "try PD with a small store, or start TiKV instead",
        ),
    ))
}

fn stuck(cluster: Option<&ClusterPart>, member: &MemberPart) -> Option<Check> {
    let stuck_ms = member.planner_stuck_ms?;
    let old = cluster.map_or("there is no data about regions and stores".to_owned(), |part| {
        let age_ms = member.as_of_ms.saturating_sub(part.wall_ms_at);
        format!("the data about regions and stores is {} old", duration(age_ms))
    });
    // In a group with one voter, no other member can become leader.
    let step = match member.others.iter().any(MemberState::votes) {
        true => Step::command("pd-ctl member leader resign", "let another member lead"),
        false => no_leader::restart(member),
    };
    let waited = duration(stuck_ms);
    let summary = format!("the planner of {} has not responded for {waited}, so {old}", member.name);
    Some(Check {
        count: 1,
        since_ms: Some(member.as_of_ms.saturating_sub(stuck_ms)),
        oldest_ms: Some(stuck_ms),
        subjects: vec![Subject::Member(member.name.clone())],
        steps: vec![step],
        ..bare(Code::PlannerStuck, summary)
    })
}

fn learning(cluster: &ClusterPart) -> Option<Check> {
    let ClusterHealth { learning: true, heard, began, .. } = &cluster.health else { return None };
    let regions = match heard.regions_permille {
        1_000.. => "all regions".to_owned(),
        share => format!("{} % of the regions", share / 10),
    };
    let stores = count(heard.stores_expected, "store");
    let summary = format!("the new leader has heard from {regions} and {} of {stores}", heard.stores);
    let since = cluster.wall_ms(*began);
    Some(Check {
        // Number of stores without a heartbeat. If all have sent one, the leader still waits for Regions,
        // which counts as 1.
        count: heard.stores_expected.saturating_sub(heard.stores).max(1),
        since_ms: Some(since),
        oldest_ms: Some(cluster.wall_ms_at.saturating_sub(since)),
        steps: vec![steps::show_stores()],
        ..bare(Code::Learning, summary)
    })
}

/// Timestamps never go back. After a clock was ahead, they stay ahead until the clock has caught up.
fn timestamps(member: &MemberPart) -> Option<Check> {
    let ahead_ms = member.timestamps_ahead_ms;
    if ahead_ms < TIMESTAMPS_AHEAD_MS_MIN {
        return None;
    }
    let end = Duration::from_millis(member.as_of_ms.saturating_add(ahead_ms)).min(LAST_MOMENT);
    let end = humantime::format_rfc3339_seconds(UNIX_EPOCH + end);
    let summary = format!(
        "timestamps are {} ahead of the clock of {}, which catches up at {end}",
        duration(ahead_ms),
        member.name
    );
    of_members(
        Code::TimestampsAhead,
        summary,
        [&member.name],
        Step::words(format!("check the clock of {}", member.name)),
    )
}

/// Settings that a person changed but that have no effect.
fn settings(member: &MemberPart) -> Option<Check> {
    let unapplied = &member.unapplied;
    if unapplied.is_empty() {
        return None;
    }
    let reported =
        unapplied.iter().take(SETTINGS_NAMED_MAX).map(|one| format!("{} = {}", one.name, one.value));
    let reported = reported.collect::<Vec<_>>().join(", ");
    let more = match unapplied.len().saturating_sub(SETTINGS_NAMED_MAX) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let number = count(unapplied.len() as u64, "setting");
    let verb = if unapplied.len() == 1 { "is" } else { "are" };
    let summary = format!("{number} {verb} not applied by this version: {reported}{more}");
    let mut steps: Vec<Step> =
        unapplied.iter().flat_map(|one| &one.undo).take(SETTINGS_NAMED_MAX).cloned().collect();
    if member.shadow.is_some() {
        // The settings still have their effect in tikv/pd, so nobody should reset them there.
        steps = vec![Step::command("pd-ctl shadow report", "show what a switch would change")];
    } else if steps.is_empty() {
        steps.push(steps::mute(Code::SettingsIgnored, "7d", "you accept this problem"));
    }
    Some(Check { count: unapplied.len() as u64, steps, ..bare(Code::SettingsIgnored, summary) })
}

/// Members that cannot be reached at a URL that they announce.
fn wrong_urls(member: &MemberPart) -> Option<Check> {
    let own = member.wrong_url.iter().map(|url| (&member.name, url));
    let others =
        member.others.iter().filter_map(|other| Some((&other.member.name, other.wrong_url.as_ref()?)));
    let wrong: Vec<(&String, &WrongUrl)> = own.chain(others).collect();
    let summary = wrong.iter().map(|(name, url)| format!("{name} {url}")).collect::<Vec<_>>().join("; ");
    of_members(Code::MemberWrongUrl, summary, wrong.iter().map(|(name, _)| *name), steps::show_members())
}

fn other_clocks(member: &MemberPart) -> impl Iterator<Item = Check> + '_ {
    let mut offsets = Vec::from_iter(member.clock_offsets.iter().map(|(_, ms)| *ms).chain([0]));
    offsets.sort_unstable();
    let median = offsets[offsets.len() / 2];
    member.clock_offsets.iter().filter_map(move |(name, ms)| {
        let ahead_ms =
            u64::try_from(ms.saturating_sub(median)).ok().filter(|ms| *ms >= OTHER_CLOCK_MS_MIN)?;
        let summary = format!("the clock of {name} is {} ahead of the other members", duration(ahead_ms));
        of_members(Code::ClockAhead, summary, [name], Step::words(format!("correct the clock of {name}")))
    })
}

fn clock(member: &MemberPart) -> Option<Check> {
    if member.clock_ahead_ms < CLOCK_MS_MIN {
        return None;
    }
    let name = &member.name;
    let ahead = duration(member.clock_ahead_ms);
    let summary = format!(
        "the clock of {name} is ahead of the other members by {ahead} more than the tolerated 500 ms, so it is held back"
    );
    of_members(Code::ClockAhead, summary, [name], Step::words(format!("correct the clock of {name}")))
}
