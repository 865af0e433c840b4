//! Tests the advice about members and callers.

use pd_records::access::CallerRole;
use pd_records::failed_calls::{CallFailure, FailedCall, RepeatedCall};
use scheduler::{Finding, RegionCause, RegionProblem};

use super::tests::{leader, other, whole};
use super::*;
use crate::health::parts::Installation;

/// `pd-2` is empty, and `pd-3` is silent.
pub(super) fn with_lost_members() -> MemberPart {
    let lost = |name, is_empty| MemberState { healthy: Some(false), is_empty, ..other(name) };
    MemberPart { others: vec![lost("pd-2", true), lost("pd-3", false)], ..leader() }
}

pub(super) fn failed_calls() -> Vec<RepeatedCall> {
    let lacks = |certificate: &str, role| CallFailure::LacksRole { certificate: certificate.into(), role };
    let calls = [
        ("GetMembers", lacks("app", CallerRole::Read)),
        ("GetMembers", lacks("tikv", CallerRole::Read)),
        ("StoreHeartbeat", lacks("tikv", CallerRole::Store)),
        ("pdpb.PD/\u{1b}[2J", CallFailure::Unserved),
    ];
    let repeated = |(name, failure): (&str, _)| RepeatedCall {
        call: FailedCall { name: name.into(), host: [10, 0, 0, 4].into(), failure },
        first_ago: Duration::from_secs(30),
        last_ago: Duration::ZERO,
    };
    calls.map(repeated).into()
}

fn remedies(member: &MemberPart) -> Vec<String> {
    health_status(None, member).checks[0].steps[1..].iter().map(Step::to_string).collect()
}

#[test]
fn only_a_member_with_the_state_advises_to_continue_alone() {
    let survivor = MemberPart { leader: None, leading: false, serves: false, ..with_lost_members() };
    let expected = [
        "next: start pd-server on pd-3",
        "next: keep the lost members off, and restart only pd-1 with --force-new-cluster  # only if the data of pd-2, pd-3 is lost for good, as this cannot be undone",
    ];
    assert_eq!(remedies(&survivor), expected);
    assert_eq!(remedies(&MemberPart { bootstrapped: Some(false), ..survivor }), expected[..1]);
}

#[test]
fn a_silent_member_is_started_first_and_an_empty_one_is_removed() {
    let expected = [
        "next: pd-ctl member delete name pd-2  # only if its former data directory is lost for good, as this cannot be undone",
        "next: start pd-server on pd-3",
        "next: pd-ctl member delete name pd-3  # only if its machine or its data is lost for good, as this cannot be undone",
    ];
    assert_eq!(remedies(&with_lost_members()), expected);
}

#[test]
fn low_space_is_reported_unless_the_disk_is_full() {
    let low = Installation { low_space: Some(20 << 20), ..Installation::default() };
    let member = MemberPart {
        others: vec![other("pd-2"), MemberState { disk_full: true, ..other("pd-3") }],
        installations: ["pd-2", "pd-3"].map(|name| (name.to_owned(), low.clone())).into(),
        ..leader()
    };
    let summaries =
        Vec::from_iter(health_status(Some(&whole()), &member).checks.into_iter().map(|it| it.summary));
    assert_eq!(summaries, ["the disk of pd-3 is full", "the disk of pd-2 has only 20 MiB left"]);
}

#[test]
fn rejections_come_first_only_if_they_explain_the_silence_of_stores() {
    let cause = Some(RegionCause::AllStores(3));
    let findings =
        vec![Finding { cause, count: 7, ..Finding::of(FindingKind::Region(RegionProblem::NoQuorum)) }];
    let outage = ClusterPart { health: ClusterHealth { findings, ..ClusterHealth::default() }, ..whole() };
    let of_others = MemberPart { failed_calls: failed_calls(), ..leader() };
    assert_eq!(health_status(Some(&outage), &of_others).checks[0].code, Code::RegionNoQuorum);

    let member =
        MemberPart { rejected_store_hosts: callers::rejected_store_hosts(&failed_calls()), ..of_others };
    let first = health_status(Some(&outage), &member).checks.remove(0);
    assert!(
        first.severity == Severity::AtRisk && first.title().starts_with(callers::REJECTS_STORES),
        "{first:?}"
    );
    let stores =
        "certificate \"tikv\" lacks the role store, so PD rejects GetMembers, StoreHeartbeat from 10.0.0.4;";
    assert!(first.summary.starts_with(stores), "{first:?}");

    let calm = health_status(Some(&whole()), &member);
    assert_eq!(calm.verdict, Severity::Attention);
    assert_eq!(
        calm.checks[1].summary,
        r#"this version does not serve "pdpb.PD/\u{1b}[2J", called from 10.0.0.4"#
    );
}
