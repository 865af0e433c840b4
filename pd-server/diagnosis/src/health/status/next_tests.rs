//! Checks the steps that the health status suggests. `next.txt` lists examples of all of them, and
//! `tests/tests/repository/docs.rs` checks that `pd-ctl` has these commands.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pd_cluster::{DrStatus, UnreachedStore};
use pd_member::availability::CutOff;
use pd_member::migration::{Progress, Trouble};
use pd_records::config::Unapplied;
use pd_records::gc::{Blocker, GcBarrier};
use scheduler::{
    CheckerName, DrState, Finding, FindingKind, FindingSubject, LimitKind, Rate, Refusal, RegionCause,
    RegionId, RegionProblem, RuleName, SchedulerName, Shortage, StoreId, StoreProblem,
};

use super::member_tests::{failed_calls, with_lost_members};
use super::tests::{leader, of_version, unprotected, whole};
use super::*;
use crate::health::failed_tombstones::FailedTombstone;
use crate::health::maintenance::HoldsInForce;
use crate::health::parts::Installation;

/// Placeholders for values that only the user knows.
const KNOWN_TO_USERS: [&str; 5] = ["DIR", "HOST", "NAME", "PD", "VALUE"];

#[test]
fn generated_examples_give_each_code_a_way_out() {
    let (mut steps, mut causes) = (BTreeMap::<Code, BTreeSet<String>>::new(), BTreeSet::new());
    for check in statuses().into_iter().flat_map(|health| health.checks) {
        assert!(Code::ALL.contains(&check.code), "`libs/api/src/code.rs` lacks the code of {check:?}");
        assert!(!check.next.is_empty(), "no way out: {check:?}");
        let is_sentence =
            check.headline.starts_with(|c: char| c.is_uppercase() || c.is_numeric() || c == 't');
        assert!(is_sentence && !check.headline.contains(['{', '…']), "{check:?}");
        causes.extend(check.cause.map(|cause| cause.code));
        steps.entry(check.code).or_default().extend(check.steps.into_iter().map(|step| step.action));
    }
    for code in Code::ALL {
        // Some codes appear only as the cause of another problem, whose steps lead to the cause.
        assert!(steps.contains_key(code) || causes.contains(code), "{code} is not in this test");
    }
    for step in steps.values().flatten() {
        assert!(!step.contains(['<', '{', '[']), "not filled: {step}");
        let unknown =
            step.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').find(|word| is_unknown(word));
        assert_eq!(unknown, None, "users cannot fill this: {step}");
        assert!(
            step.starts_with("pd-ctl ") || !step.contains("pd-ctl"),
            "a command with other words: {step}"
        );
    }
    assert!(is_unknown("REGION") && !is_unknown("HOST"), "this test sees nothing");

    let listed =
        |steps: &BTreeSet<String>| steps.iter().map(|step| format!("  {step}\n")).collect::<String>();
    let text: String = steps.iter().map(|(code, steps)| format!("{code}\n{}", listed(steps))).collect();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/health/next.txt");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &text).unwrap();
    }
    assert_eq!(std::fs::read_to_string(path).unwrap(), text, "`make generate` writes it");
}

#[test]
fn each_command_says_what_it_is_for_and_none_hides_a_failure() {
    const PROGRAMS: [&str; 6] = ["pd-ctl ", "pd-server ", "store ", "tiup ", "df ", "select "];
    const HIDING: [&str; 3] = ["pd-ctl mute ", "pd-ctl hold ", "pd-ctl config set max-replicas "];
    const RISKY: [&str; 4] = [" delete", " recover ", " --abandon", "config set halt-scheduling"];
    for check in statuses().into_iter().flat_map(|health| health.checks) {
        for step in check.steps.iter().filter(|step| PROGRAMS.iter().any(|it| step.action.starts_with(it))) {
            let (line, step) = (step.to_string(), &step.action);
            let (_, comment) = line.split_once("  # ").expect("each command has a purpose");
            assert!(comment.chars().all(|c| c.is_ascii_alphanumeric() || " ,:/-".contains(c)), "{line}");
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            assert_eq!(api::without_comment(&words).join(" "), format!("next: {step}"));

            let hides = HIDING.iter().any(|it| step.starts_with(it));
            let is_failure = check.severity < Severity::Attention && check.code != Code::HoldExpiring;
            assert!(!(hides && is_failure), "{step} hides {}", check.code);
            let is_risky = hides || RISKY.iter().any(|it| step.contains(it));
            assert!(!is_risky || line.contains("  # only if "), "{line} does not say when it is right");
        }
    }
}

#[test]
fn a_rejected_store_is_not_called_down_together_with_one_that_is() {
    let is_of_all = |it: &Finding| matches!(it.cause, Some(RegionCause::AllStores(_)));
    let cluster = ClusterPart {
        rejected: vec![rejected(5, true)],
        silent: vec![(4, StoreProblem::Down), (5, StoreProblem::Down)],
        health: ClusterHealth {
            findings: findings().into_iter().filter(is_of_all).collect(),
            ..ClusterHealth::default()
        },
        ..whole()
    };
    let checks = health_status(Some(&cluster), &leader()).checks;
    let headline = &checks.iter().find(|it| it.code == Code::RegionNoQuorum).unwrap().headline;
    assert!(
        headline.starts_with("Stores are disconnected or rejected, and ") && !headline.contains('…'),
        "{headline}"
    );
}

/// True for a placeholder whose value users do not know.
fn is_unknown(word: &str) -> bool {
    let is_placeholder = word.len() > 1 && word.chars().all(|c| c.is_ascii_uppercase() || c == '_');
    is_placeholder && !KNOWN_TO_USERS.contains(&word) && Code::ALL.iter().all(|code| code.word() != word)
}

fn rejected(id: u64, is_known: bool) -> pd_cluster::RejectedStore {
    let (asked, holder) = (String::new(), String::new());
    let refusal =
        pd_cluster::StoreRefusal::Duplicate { kind: "address", asked, holder, id: 4, is_new: !is_known };
    pd_cluster::RejectedStore {
        id,
        is_known,
        address: "10.0.0.4:20160".into(),
        refusal,
        holder_runs: false,
        since_ms: 0,
        at_ms: 0,
    }
}

/// Health statuses that together have all codes.
fn statuses() -> [Health; 16] {
    let address = "10.0.0.1:2379".to_owned();
    let cluster = ClusterPart {
        health: ClusterHealth {
            learning: true,
            findings: findings(),
            labels: scheduler::LocationLabels {
                missing: vec![("az".into(), vec![StoreId(4)])],
                fitting: vec!["zone".into()],
                ..Default::default()
            },
            ..ClusterHealth::default()
        },
        without_tombstone: vec![FailedTombstone { store: 4, since_ms: 0, times: 2, error: "full".into() }],
        unreached: vec![UnreachedStore {
            store: 4,
            address: "10.0.0.4:20160".into(),
            reason: "connection refused".into(),
            since_ms: 0,
        }],
        schedule_denied: Some(schedule_denied::Denials { first: "br".into(), count: 1 }),
        filling: vec![(4, 600)],
        untested: vec![(4, "9.1".into())],
        resolved: vec![(4, 1)],
        dr_status: Some(Arc::new(DrStatus {
            label_key: "dc".into(),
            state: DrState::SyncRecover,
            state_id: 7,
            available_stores: Vec::new(),
            pauses_splits: false,
            is_partial: true,
            regions_outside_dr: 0,
            recovered_regions: 3,
            all_regions: 8,
            census: scheduler::SiteCensus { waiting: 2, awaited: [StoreId(4)].into(), ..Default::default() },
            wait_store_timeout: Duration::from_secs(60),
            uninformed: Vec::new(),
            has_one_name: false,
            last_sync: None,
        })),
        ..whole()
    };
    let halted = findings().into_iter().filter(|finding| finding.kind == FindingKind::Halted).collect();
    let recovering = ClusterPart {
        health: ClusterHealth { findings: halted, ..ClusterHealth::default() },
        is_recovering: true,
        ..whole()
    };
    let unhealthy = MemberState {
        healthy: Some(false),
        lost_entries: true,
        disk_full: true,
        wrong_url: Some(WrongUrl::example()),
        ..of_version("pd-2", "v0")
    };
    let barrier = GcBarrier { id: "ticdc-1".into(), ts: 1, expires_at_s: None };
    let installation = Installation {
        file_mistakes: "unknown key a".into(),
        stray_tikv_pd: "cannot restart".into(),
        backup_problem: "cannot write".into(),
        encrypts: true,
        low_space: Some(20 << 20),
    };
    let one_of_two = MemberPart {
        as_of_ms: 1_700_000_000_000,
        address: address.clone(),
        others: vec![unhealthy],
        security: unprotected("pd-2"),
        installations: [("pd-1".to_owned(), installation), ("pd-3".to_owned(), Installation::default())]
            .into(),
        planner_stuck_ms: Some(5_000),
        clock_ahead_ms: 40,
        timestamps_ahead_ms: 20_000,
        unapplied: vec![Unapplied { name: "a.b", value: "[]".into(), undo: Vec::new() }],
        second_group: Some("http://10.0.0.2:2379".into()),
        unconfirmed_barrier: Some(barrier.clone()),
        gc_need: Some(Ok(Blocker::Barrier { barrier, is_global: false }.into())),
        failed_calls: failed_calls(),
        ..leader()
    };
    let switching = |trouble| Progress { trouble: Some(trouble), ..Progress::default() };
    let alone = MemberPart {
        others: Vec::new(),
        gc_need: Some(Ok(Blocker::Transaction { server: "tidb-1".into(), start_ts: 1 }.into())),
        disk: Some(disk::Full {
            directory: "/var/lib/pd".into(),
            free: disk::Free { bytes: 0, files: 64 },
            needed: disk::Free { bytes: 64 << 20, files: 64 },
        }),
        shadow: Some(ShadowState { of: "http://10.0.0.2:2379".into(), read_ms: 0, error: Some("no".into()) }),
        switch: switching(Trouble::Frozen("http://10.0.0.2:2379".into())),
        ..one_of_two.clone()
    };
    let retired = MemberPart { handed_back: Some(Default::default()), ..leader() };
    let blocked = MemberPart {
        switch: switching(Trouble::Blocked { names: Vec::new(), is_in_place: true }),
        ..leader()
    };
    let doubled =
        MemberPart { switch: switching(Trouble::TwoEtcds("http://10.0.0.2:2379".into())), ..leader() };
    let cut_off = CutOff { follower: "pd-2".into(), hosts: vec![[10, 0, 0, 4].into()] };
    let mut unlucky = MemberPart { cut_off: Some(cut_off), dns_outage_ms: Some(20_000), ..leader() };
    let (reason, pause) = ("pd-3 has entries up to 115 of 116".into(), std::time::Duration::from_secs(10));
    unlucky.failed_transfers = Some(pd_member::availability::FailedTransfers { count: 2, reason, pause });
    (0..3).for_each(|_| unlucky.pauses.add(unlucky.as_of_ms, 400, "the process of pd-2 had exited"));
    let empty = MemberPart { bootstrapped: Some(false), address, ..leader() };
    let lapsed = MemberPart { serves: false, no_leader_since_ms: Some(0), ..leader() };
    let follower = MemberPart { leading: false, serves: false, ..leader() };
    let without_leader = MemberPart { leader: None, others: with_lost_members().others, ..follower.clone() };
    let replaced = ClusterPart {
        rejected: vec![rejected(9, false), rejected(5, true)],
        silent: vec![(4, StoreProblem::Down)],
        health: ClusterHealth::default(),
        ordinary_stores: 3,
        version_behind: Some(("8.5.7".into(), "8.7.5".into())),
        ..whole()
    };
    let is_silent = |it: &Finding| it.kind == FindingKind::StoreSilent(StoreProblem::Disconnected);
    let silent = findings().into_iter().filter(is_silent).collect();
    let stopped =
        ClusterPart { health: ClusterHealth { findings: silent, ..ClusterHealth::default() }, ..whole() };
    let hold = api::Hold {
        selector: "4".into(),
        stores: vec![4],
        until_ms: 100,
        by: "alice".into(),
        ..api::Hold::default()
    };
    let held = |now_ms| MemberPart {
        holds: HoldsInForce { all: vec![hold.clone()], now_ms },
        as_of_ms: 1_700_000_000_000,
        standing_safe_point: Some(1),
        ..leader()
    };
    let filled =
        |used| MemberPart { quota: pd_kv::state::Quota { used, limit: 10, is_lowered: false }, ..leader() };
    [
        health_status(None, &filled(6)),
        health_status(None, &filled(11)),
        health_status(Some(&stopped), &held(0)),
        health_status(Some(&stopped), &held(99)),
        health_status(Some(&cluster), &one_of_two),
        health_status(Some(&recovering), &with_lost_members()),
        health_status(Some(&replaced), &leader()),
        health_status(None, &alone),
        health_status(None, &retired),
        health_status(None, &blocked),
        health_status(None, &doubled),
        health_status(None, &unlucky),
        health_status(None, &empty),
        health_status(None, &lapsed),
        health_status(None, &follower),
        health_status(None, &without_leader),
    ]
}

/// Findings of all kinds, with all causes and with all reasons that a command removes.
fn findings() -> Vec<Finding> {
    let regions = || vec![FindingSubject::Region(RegionId(7))];
    let stores = || vec![FindingSubject::Store(StoreId(4))];
    let range = FindingSubject::Range(bytes::Bytes::new(), bytes::Bytes::from_static(b"m"));
    let too_few = FindingKind::TooFewStores { in_service: 1, needed: 3 };
    let of_regions = [
        (RegionProblem::NoQuorum, Some(RegionCause::Store(StoreId(4), StoreProblem::Disconnected))),
        (RegionProblem::NoQuorum, Some(RegionCause::AllStores(3))),
        (RegionProblem::LastReplica, Some(RegionCause::Store(StoreId(4), StoreProblem::Down))),
        (RegionProblem::Short, Some(RegionCause::PeerDown(StoreId(4)))),
        (RegionProblem::Short, Some(RegionCause::TooFewStores)),
        (RegionProblem::Short, Some(RegionCause::FirstReplicas)),
        (RegionProblem::Short, Some(RegionCause::Halted)),
        (RegionProblem::Pending, None),
        (RegionProblem::Leftover, None),
    ];
    let others = [
        (FindingKind::Holes, vec![range]),
        (FindingKind::RegionSilent, regions()),
        (FindingKind::StoreSilent(StoreProblem::Disconnected), stores()),
        (FindingKind::StoreSilent(StoreProblem::Down), stores()),
        (FindingKind::DrainBlocked, stores()),
        (too_few, Vec::new()),
        (FindingKind::Halted, Vec::new()),
        (FindingKind::RepairsPaused { left_ms: 1 }, Vec::new()),
        (FindingKind::LowSpace { used_per_mille: 900, limit_per_mille: 800 }, stores()),
        (FindingKind::Damaged { replicas: 1 }, stores()),
        (FindingKind::Full { used_per_mille: 990 }, stores()),
        (FindingKind::Flapping { failures: 3 }, stores()),
        (FindingKind::Slow, stores()),
        (FindingKind::Saturated, stores()),
        (FindingKind::LongEvicted, stores()),
        (FindingKind::Crowded, regions()),
        (FindingKind::ZonesIgnored, Vec::new()),
    ];
    let finding =
        |kind, cause, reason, subjects| Finding { cause, reason, count: 1, subjects, ..Finding::of(kind) };
    let of_regions =
        of_regions.map(|(trouble, cause)| finding(FindingKind::Region(trouble), cause, None, regions()));
    let others = others.map(|(kind, subjects)| finding(kind, None, None, subjects));
    let blocked =
        refusals().map(|refusal| finding(FindingKind::RepairBlocked, None, Some(refusal), regions()));
    let rule = RuleName { group_id: "table".into(), id: "ssd".into() };
    let refusal =
        Refusal::TooFewStores(Box::new(Shortage { rule, stores: 1, needed: 3, ..Shortage::default() }));
    let short_rule = finding(too_few, None, Some(refusal), Vec::new());
    let off = Some(Refusal::SwitchedOff("enable-make-up-replica"));
    let repairs_off = finding(FindingKind::RepairsOff, None, off, Vec::new());
    let evicted = Some(Refusal::LeadersEvicted(StoreId(4)));
    let evicted = finding(FindingKind::LeadersEvicted, None, evicted, stores());
    let with_reason = [short_rule, repairs_off, evicted];
    of_regions.into_iter().chain(others).chain(blocked).chain(with_reason).collect()
}

/// Refusals whose reason a command removes.
fn refusals() -> [Refusal; 16] {
    let (store, region) = (StoreId(4), RegionId(7));
    let (scheduler, checker) = (SchedulerName::BalanceRegion, CheckerName::Rule);
    let (item, kind) = ("replica-schedule-limit", LimitKind::AddPeer);
    [
        Refusal::Halted,
        Refusal::NoTarget {
            region,
            stores: 3,
            up: 3,
            because: Vec::new(),
            rule: Arc::default(),
            needs: None,
        },
        Refusal::SwitchedOff("enable-make-up-replica"),
        Refusal::CheckerPaused { checker, left_ms: 1 },
        Refusal::SchedulerPaused { scheduler, left_ms: 1 },
        Refusal::SchedulerRemoved(scheduler),
        Refusal::LeadersEvicted(store),
        Refusal::LeadersGranted(store),
        Refusal::LeadersRejected { store, label: "zone=z1".to_owned() },
        Refusal::StoreLimit { store, kind, rate: Rate(1), available: 0, needed: 200 },
        Refusal::StoreLimit { store, kind, rate: Rate(15_000), available: 0, needed: 200 },
        Refusal::OperatorLimit { item, running: 0, limit: 0 },
        Refusal::OperatorLimit { item, running: 64, limit: 64 },
        Refusal::Snapshots { store, count: 1, limit: 1 },
        Refusal::PendingPeers { store, count: 1, limit: 1 },
        Refusal::TimesOut { region, times: 3, for_ms: 1, last: "add peer".into() },
    ]
}
