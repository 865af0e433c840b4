use std::collections::{BTreeMap, BTreeSet};

use pd_member::{Member, MemberRole};
use pd_records::config::Unapplied;
use pd_records::gc::Blocker;
use scheduler::Time;

use super::*;
use crate::health::other_members::LAG_ENTRIES_MAX;
use crate::health::security::MemberSecurity;

pub(super) fn leader() -> MemberPart {
    MemberPart {
        as_of_ms: 1_000_000,
        name: "pd-1".into(),
        version: "v1".into(),
        leader: Some("pd-1".into()),
        leading: true,
        serves: true,
        term: 3,
        bootstrapped: Some(true),
        cluster_id: Some(7),
        ..MemberPart::default()
    }
}

/// A cluster without problems.
pub(super) fn whole() -> ClusterPart {
    ClusterPart::default()
}

pub(super) fn other(name: &str) -> MemberState {
    of_version(name, "v1")
}

pub(super) fn of_version(name: &str, version: &str) -> MemberState {
    let member = Member { name: name.into(), program_version: version.into(), ..Member::default() };
    MemberState { member, healthy: Some(true), ..MemberState::default() }
}

/// The security of a member with all problems.
pub(super) fn unprotected(name: &str) -> BTreeMap<String, MemberSecurity> {
    let security = MemberSecurity::new(true, "/etc/pd/pd.pem: it is damaged").with_open_access(true);
    BTreeMap::from([(name.to_owned(), security)])
}

fn unapplied(name: &'static str, undo: &[&str]) -> Unapplied {
    Unapplied { name, value: "\"x\"".into(), undo: undo.iter().map(|line| Step::words(*line)).collect() }
}

#[test]
fn timestamps_ahead_of_the_clock_are_reported_with_their_end() {
    let reported = |timestamps_ahead_ms| {
        let member = MemberPart { as_of_ms: 1_700_000_000_000, timestamps_ahead_ms, ..leader() };
        health_status(Some(&whole()), &member).checks.pop().map(|check| check.summary)
    };
    assert_eq!(reported(3_000), None, "as after each change of the leader");
    let hours = "timestamps are 10 h ahead of the clock of pd-1, which catches up at 2023-11-15T08:13:20Z";
    assert_eq!(reported(36_000_000).as_deref(), Some(hours));
    assert!(reported(u64::MAX).is_some());
}

#[test]
fn settings_that_are_not_applied_are_named_with_their_values() {
    let check = |unapplied| {
        health_status(Some(&whole()), &MemberPart { unapplied, ..leader() }).checks.pop().unwrap()
    };
    let one = check(vec![unapplied("a.b", &["pd-ctl config set a.b ''"])]);
    assert_eq!(one.summary, "1 setting is not applied by this version: a.b = \"x\"");
    assert_eq!((one.severity, one.next), (Severity::Attention, vec!["pd-ctl config set a.b ''".to_owned()]));
    let many = check((0..7).map(|_| unapplied("a", &[])).collect());
    assert!(many.summary.ends_with("a = \"x\" and 2 more") && many.count == 7, "{many:?}");
    assert_eq!(many.next, ["pd-ctl mute SETTINGS_IGNORED --for 7d"]);
}

fn codes(health: &Health) -> Vec<Code> {
    health.checks.iter().map(|check| check.code).collect()
}

#[test]
fn a_leader_with_nothing_wrong_is_ok() {
    let health = health_status(Some(&whole()), &leader());
    assert_eq!((health.verdict, health.checks.len(), health.by_leader), (Severity::Ok, 0, true));
}

#[test]
fn a_leader_that_knows_nothing_of_the_cluster_is_not_ok() {
    let health = health_status(None, &leader());
    assert_eq!((health.verdict, codes(&health)), (Severity::Learning, vec![Code::Learning]));
}

#[test]
fn without_a_leader_it_is_down_since_then() {
    let member = MemberPart {
        leader: None,
        leading: false,
        serves: false,
        no_leader_since_ms: Some(988_000),
        ..leader()
    };
    let health = health_status(None, &member);
    assert_eq!(health.verdict, Severity::Down);
    assert_eq!(codes(&health), [Code::NoLeader]);
    assert_eq!((health.checks[0].since_ms, health.checks[0].oldest_ms), (Some(988_000), Some(12_000)));
    assert!(health.checks[0].summary.starts_with("pd-1 has seen no leader for 12 s"), "{health:?}");
    assert_eq!(health.checks[0].next, ["pd-ctl -o table health"], "what needs a leader does not help");
    assert_eq!(health.no_leader_since_ms, Some(988_000));
}

#[test]
fn without_a_leader_the_voters_are_named_with_their_places() {
    let at = |name: &str, healthy| {
        let mut at = MemberState { healthy, ..other(name) };
        at.member.peer_urls.push(format!("http://{name}:2380"));
        at
    };
    let learner = MemberState { role: MemberRole::Learner, ..at("pd-4", None) };
    let others = vec![at("pd-2", None), at("pd-3", None), learner];
    let alone = MemberPart { leader: None, leading: false, serves: false, others, ..leader() };
    let reported = health_status(None, &alone).checks.remove(0).summary;
    let all = "2 of 3 voters must be running and able to reach each other, so check pd-2 (http://pd-2:2380), pd-3 (http://pd-3:2380)";
    assert!(reported.ends_with(all), "{reported}");
    // A leader without its lease knows which members are silent.
    let others = vec![at("pd-2", Some(false)), at("pd-3", Some(true))];
    let reported =
        health_status(None, &MemberPart { serves: false, others, ..leader() }).checks.remove(0).summary;
    assert!(reported.ends_with("check pd-2 (http://pd-2:2380)"), "{reported}");
}

/// In the metrics, a check with the count 0 would look like no problem.
#[test]
fn each_check_counts() {
    let heard = |permille, stores| scheduler::ReportProgress {
        regions_permille: permille,
        stores,
        stores_expected: 3,
    };
    let learns = |permille, stores| ClusterPart {
        health: ClusterHealth { learning: true, heard: heard(permille, stores), ..ClusterHealth::default() },
        ..whole()
    };
    let old = of_version("pd-2", "v0");
    let wrong_url = Some(WrongUrl::example());
    let unhealthy =
        MemberState { healthy: Some(false), lost_entries: true, disk_full: true, wrong_url, ..old };
    let sick = MemberPart {
        clock_ahead_ms: 40,
        planner_stuck_ms: Some(5_000),
        others: vec![unhealthy],
        security: unprotected("pd-2"),
        ..leader()
    };
    let unapplied = vec![unapplied("a", &[])];
    let gc_need = Some(Ok(Blocker::Transaction { server: "tidb".into(), start_ts: 1 }.into()));
    let as_of_ms = 1_700_000_000_000;
    let odd = MemberPart { timestamps_ahead_ms: 20_000, unapplied, gc_need, as_of_ms, ..leader() };
    let empty = MemberPart { bootstrapped: Some(false), ..leader() };
    let view = MemberPart { leading: false, serves: false, ..leader() };
    let alone = MemberPart { leader: None, ..view.clone() };
    let lapsed = MemberPart { serves: false, ..leader() };
    let health_monitor = [
        health_status(Some(&learns(990, 3)), &leader()),
        health_status(Some(&learns(1_000, 2)), &sick),
        health_status(None, &leader()),
        health_status(None, &odd),
        health_status(None, &empty),
        health_status(None, &view),
        health_status(None, &alone),
        health_status(None, &lapsed),
    ];
    let all: Vec<&Check> = health_monitor.iter().flat_map(|health| &health.checks).collect();
    let zero = all.iter().find(|check| check.count == 0);
    assert_eq!(zero, None);
    let codes: BTreeSet<&str> = all.iter().map(|check| check.code.word()).collect();
    let of_members = [
        "CLOCK_AHEAD",
        "GC_HELD_BACK",
        "LEARNING",
        "MEMBERS_EVEN",
        "MEMBER_CERTIFICATE",
        "MEMBER_DISK_FULL",
        "MEMBER_LAGGING",
        "MEMBER_UNREACHABLE",
        "MEMBER_VERSIONS",
        "MEMBER_WRONG_URL",
        "NOT_BOOTSTRAPPED",
        "NO_LEADER",
        "NO_TIMESTAMPS",
        "ONE_MEMBERS_VIEW",
        "OPEN_ACCESS",
        "PLAIN_TEXT_ALLOWED",
        "PLANNER_STUCK",
        "SETTINGS_IGNORED",
        "TIMESTAMPS_AHEAD",
    ];
    assert_eq!(codes.into_iter().collect::<Vec<_>>(), of_members);
}

#[test]
fn a_leader_without_its_lease_gives_no_timestamps() {
    let health = health_status(None, &MemberPart { serves: false, ..leader() });
    assert_eq!((codes(&health), health.verdict), (vec![Code::NoTimestamps], Severity::Down));
}

#[test]
fn a_follower_never_says_ok_by_itself() {
    let member = MemberPart { leader: Some("pd-2".into()), leading: false, serves: false, ..leader() };
    let health = health_status(None, &member);
    assert_eq!((health.verdict, codes(&health)), (Severity::Learning, vec![Code::OneMembersView]));
    assert!(!health.by_leader);
}

#[test]
fn before_the_first_store_the_next_step_is_named() {
    let empty = MemberPart { bootstrapped: Some(false), address: "10.0.0.1:2379".into(), ..leader() };
    let health = health_status(None, &empty);
    assert_eq!(codes(&health), [Code::NotBootstrapped]);
    assert!(
        health.checks[0].next[0].starts_with("store --pd 10.0.0.1:2379 --addr HOST:20160 "),
        "{health:?}"
    );
    for own in ["127.0.0.1:2379", "localhost:2379", "[::1]:2379"] {
        let health = health_status(None, &MemberPart { address: own.into(), ..empty.clone() });
        let reported = format!("store --pd {own} --addr 127.0.0.1:20160 ");
        assert!(health.checks[0].next[0].starts_with(&reported), "{health:?}");
    }
    let health = health_status(None, &MemberPart { uses_tls: true, ..empty });
    assert!(health.checks[0].next[0].contains(" --config "), "{health:?}");
}

#[test]
fn other_members_need_attention() {
    let silent = MemberState { healthy: Some(false), silent_ms: Some(5_000), ..other("pd-2") };
    let lagging = MemberState { lag_entries: Some(LAG_ENTRIES_MAX), ..other("pd-3") };
    let old = of_version("pd-4", "v0");
    let fifth = other("pd-5");
    let member = MemberPart { others: vec![silent, lagging, old, fifth], ..leader() };
    let health = health_status(Some(&whole()), &member);
    assert_eq!(codes(&health), [Code::MemberUnreachable, Code::MemberLagging, Code::MemberVersions]);
    assert_eq!(
        health.checks[0].summary,
        "pd-2 is disconnected from the leader; the group tolerates 1 more failure"
    );
    assert_eq!(
        health.checks[1].summary,
        "pd-3 is 1,000 entries behind the leader's log, and the limit is 1000"
    );
    assert_eq!(health.checks[2].summary, "pd-4 runs a different version (v0) than pd-1 (v1)");
    let old = |name| of_version(name, "v0");
    let two = MemberPart { others: vec![old("pd-2"), old("pd-3")], ..leader() };
    let reported = "pd-2, pd-3 run a different version (v0) than pd-1 (v1)";
    assert_eq!(health_status(Some(&whole()), &two).checks[0].summary, reported);
    assert_eq!(health.checks[0].since_ms, Some(995_000));
    assert_eq!(health.verdict, Severity::Attention);
    let behind = MemberState { lag_entries: Some(999), stuck_ms: Some(9_999), ..other("pd-2") };
    let unsaid = of_version("pd-3", "");
    let fine = MemberPart { others: vec![behind, unsaid], ..leader() };
    assert!(health_status(Some(&whole()), &fine).checks.is_empty());
}

#[test]
fn a_member_that_responds_and_does_not_follow_needs_attention() {
    let stuck = MemberState { lag_entries: Some(3), stuck_ms: Some(10_000), ..other("pd-2") };
    let lost =
        MemberState { lag_entries: Some(3), healthy: Some(false), lost_entries: true, ..other("pd-3") };
    let health = health_status(Some(&whole()), &MemberPart { others: vec![stuck, lost], ..leader() });
    assert_eq!(codes(&health), [Code::MemberUnreachable, Code::MemberLagging]);
    assert_eq!(
        health.checks[1].summary,
        "pd-2 is 3 entries behind the leader's log and has accepted none for 10 s; pd-3 has lost entries that it had \
         acknowledged and must be replaced"
    );
}

#[test]
fn a_member_that_does_not_apply_its_log_needs_attention() {
    let summary = "the disk of pd-2 is slow or hanging: its writes have waited more than 1 s";
    let member =
        MemberPart { others: vec![other("pd-2"), other("pd-3")], stalled: vec!["pd-2".into()], ..leader() };
    let health = health_status(Some(&whole()), &member);
    assert_eq!((codes(&health), health.checks[0].summary.as_str()), (vec![Code::MemberLagging], summary));
    let own_view = MemberPart { name: "pd-2".into(), leading: false, serves: false, ..member };
    assert!(health_status(None, &own_view).checks.iter().any(|check| check.summary == summary));
}

#[test]
fn a_snapshot_is_not_blamed_on_the_disk() {
    let waiting = MemberState { stuck_ms: Some(20_000), ..other("pd-3") };
    let (stalled, in_snapshot) = (vec!["pd-2".into()], vec!["pd-2".into(), "pd-3".into()]);
    let member = MemberPart { others: vec![other("pd-2"), waiting], stalled, in_snapshot, ..leader() };
    let checks = health_status(Some(&whole()), &member).checks;
    let said = checks.iter().map(|check| check.summary.as_str()).collect::<Vec<_>>().join("; ");
    assert!(said.contains("pd-2 is installing a snapshot"), "{said}");
    assert!(said.contains("pd-3 needs a snapshot, and has been waiting for it for 20 s"), "{said}");
}

#[test]
fn a_full_disk_is_reported_with_its_member_and_directory() {
    let needed = disk::Free { bytes: 64 << 20, files: 64 };
    let of = |bytes, files| disk::Full {
        directory: "/data/pd-1".into(),
        free: disk::Free { bytes, files },
        needed,
    };
    let disk = of(3 << 20, 1_000);
    let full = MemberState { disk_full: true, ..other("pd-3") };
    let others = vec![other("pd-2"), full];
    let health = health_status(Some(&whole()), &MemberPart { others, disk: Some(disk), ..leader() });
    assert_eq!((codes(&health), health.verdict), (vec![Code::MemberDiskFull], Severity::Degraded));
    assert_eq!(
        health.checks[0].summary,
        "the disk of pd-1 is full: 3 MiB are free in /data/pd-1, but 64 MiB are needed; the disk of pd-3 is full"
    );
    let subjects = ["pd-1", "pd-3"].map(|name| Subject::Member(name.to_owned()));
    assert_eq!(health.checks[0].subjects, subjects);
    let summary = |disk| {
        let health = health_status(Some(&whole()), &MemberPart { disk: Some(disk), ..leader() });
        (health.checks[0].summary.clone(), health.checks[0].next.clone())
    };
    assert_eq!(
        summary(of(1 << 40, 3)),
        (
            "the disk of pd-1 is full: 3 inodes are free in /data/pd-1, but 64 are needed".to_owned(),
            vec!["df -i /data/pd-1".to_owned()]
        )
    );
    let (quota, _) = summary(of(1 << 40, 1_000));
    assert!(quota.ends_with("a write ran out of space in /data/pd-1, perhaps because of a quota"), "{quota}");
}

#[test]
fn a_member_with_a_wrong_url_is_named() {
    let wrong = WrongUrl::example();
    let others = vec![other("pd-2"), MemberState { wrong_url: Some(wrong.clone()), ..other("pd-3") }];
    let health = health_status(Some(&whole()), &MemberPart { others: others.clone(), ..leader() });
    assert_eq!((codes(&health), health.verdict), (vec![Code::MemberWrongUrl], Severity::Degraded));
    assert_eq!(health.checks[0].summary, format!("pd-3 {wrong}"));
    assert_eq!(health.checks[0].subjects, [Subject::Member("pd-3".to_owned())]);
    let own = MemberPart { others, wrong_url: Some(wrong), ..leader() };
    assert_eq!(health_status(Some(&whole()), &own).checks[0].count, 2);
}

#[test]
fn an_even_number_of_members_needs_attention() {
    let with = |others: Vec<MemberState>| {
        let address = "10.0.0.1:2379".into();
        health_status(Some(&whole()), &MemberPart { others, address, ..leader() }).checks
    };
    let learner = |name| MemberState { role: MemberRole::Learner, ..other(name) };
    let reported = |others| with(others).into_iter().map(|check| check.summary).collect::<Vec<_>>();
    assert_eq!(reported(vec![other("pd-2")]), ["the group has 2 voters and tolerates 0 failures"]);
    assert_eq!(
        reported(vec![learner("pd-2")]),
        ["the group has 1 voter and tolerates 0 failures; pd-2 stays a learner until another member joins"]
    );
    assert_eq!(
        reported(vec![other("pd-2"), other("pd-3"), learner("pd-4")]),
        ["the group has 3 voters and tolerates 1 failure; pd-4 stays a learner until another member joins"]
    );
    let check = &with(vec![other("pd-2")])[0];
    assert_eq!(
        (check.code, check.next[0].ends_with("--join http://10.0.0.1:2379")),
        (Code::MembersEven, true)
    );
    assert!(reported(Vec::new()).is_empty(), "a group of one is meant");
    assert!(reported(vec![learner("pd-2"), learner("pd-3")]).is_empty(), "both are about to vote");
}

#[test]
fn a_clock_that_is_held_back_needs_attention() {
    assert_eq!(
        codes(&health_status(Some(&whole()), &MemberPart { clock_ahead_ms: 40, ..leader() })),
        [Code::ClockAhead]
    );
}

#[test]
fn a_planner_that_does_not_respond_is_reported_with_the_age_of_what_is_known() {
    let member = MemberPart { planner_stuck_ms: Some(12_000), ..leader() };
    let old = ClusterPart { wall_ms_at: 986_500, ..whole() };
    let health = health_status(Some(&old), &member);
    assert_eq!((health.verdict, codes(&health)), (Severity::Degraded, vec![Code::PlannerStuck]));
    let reported =
        "the planner of pd-1 has not responded for 12 s, so the data about regions and stores is 13 s old";
    assert_eq!(health.checks[0].next, ["restart pd-server on pd-1"], "no other member can become leader");
    assert_eq!((health.checks[0].summary.as_str(), health.checks[0].since_ms), (reported, Some(988_000)));
    let health = health_status(None, &member);
    assert_eq!(codes(&health), [Code::PlannerStuck, Code::Learning]);
}

#[test]
fn a_new_leader_says_how_many_reports_it_has_received() {
    let heard = scheduler::ReportProgress { regions_permille: 834, stores: 2, stores_expected: 3 };
    let health = ClusterHealth { learning: true, heard, began: Time(1_000), ..ClusterHealth::default() };
    let part = ClusterPart { health, at: Time(5_000), wall_ms_at: 1_000_000, ..whole() };
    let health = health_status(Some(&part), &leader());
    assert_eq!((health.verdict, codes(&health)), (Severity::Learning, vec![Code::Learning]));
    assert_eq!(
        health.checks[0].summary,
        "the new leader has heard from 83 % of the regions and 2 of 3 stores"
    );
    assert_eq!(health.checks[0].since_ms, Some(996_000));
}
