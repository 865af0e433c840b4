//! Turns the survey's findings into checks. To the description of each kind, this adds what all kinds share:
//! times, the cause, and the commands that follow from cause, subjects and reason.

use api::{Check, CheckCause, Code, Step, Subject};
use scheduler::{Finding, FindingKind, FindingSubject, Outage, RECORD_MS_MAX, RegionCause, StoreProblem};

use super::causes;
use super::constructors::{SUBJECTS_MAX, bare};
use super::describe::{Description, describe};
use super::parts::ClusterPart;
use super::reason::{during_recovery, remedies};
use super::{labels, steps};

/// PD does not know whether a user or a restore has halted scheduling, so it always gives this advice.
const BEFORE_RESUMING: &str =
    "; after a restore, compare the stores and the configuration before you resume scheduling";
const HALTED_BY_RECOVERY: &str =
    "an unsafe recovery halts scheduling until it ends, so nothing is repaired, balanced or split";

pub fn checks(part: &ClusterPart) -> impl Iterator<Item = Check> + '_ {
    part.health.findings.iter().map(|finding| check(finding, part))
}

fn check(finding: &Finding, part: &ClusterPart) -> Check {
    let Description { code, summary, steps } = describe(finding);
    let steps = all_steps(finding, steps, part);
    let (summary, steps) = match part.is_recovering {
        true if finding.kind == FindingKind::Halted => {
            (HALTED_BY_RECOVERY.to_owned(), during_recovery(steps))
        }
        true => (summary, during_recovery(steps)),
        false if is_halted(finding) => (summary + BEFORE_RESUMING, steps),
        false => (summary, steps),
    };
    let since_ms = finding.since.map(|since| part.wall_ms(since));
    let subjects = || finding.subjects.iter().take(SUBJECTS_MAX);
    let listed = subjects().filter(|subject| finding.counts(subject)).count() as u64;
    let usual = bare(code, summary);
    Check {
        headline: causes::headline(finding, part).unwrap_or_else(|| usual.headline.clone()),
        outlook: causes::outlook(finding, part),
        count: finding.count,
        bytes: finding.bytes,
        since_ms,
        since_latest_ms: latest_start(finding, part),
        stores: finding.stores().iter().map(|store| store.0).collect(),
        location: finding.outage.as_ref().and_then(Outage::selector),
        oldest_ms: since_ms.map(|since| part.wall_ms_at.saturating_sub(since)),
        cause: cause(finding),
        subjects: subjects().map(subject).collect(),
        more: if listed == 0 { 0 } else { finding.count.saturating_sub(listed) },
        steps,
        ..usual
    }
}

/// If a store fell silent before this leader began, its last heartbeat on record may not have been its last
/// one.
fn latest_start(finding: &Finding, part: &ClusterPart) -> Option<u64> {
    let is_of_stores = matches!(finding.kind, FindingKind::Region(_) | FindingKind::StoreSilent(_));
    let since = finding.since.filter(|since| is_of_stores && *since < part.health.began)?;
    Some(part.wall_ms(since.after_ms(RECORD_MS_MAX).min(part.health.began)))
}

fn is_halted(finding: &Finding) -> bool {
    finding.kind == FindingKind::Halted || finding.cause == Some(RegionCause::Halted)
}

/// `None` if the cause is not a problem by itself.
fn cause(finding: &Finding) -> Option<CheckCause> {
    let cause = finding.cause?;
    let store = cause.store().filter(|_| finding.outage.is_none()).map(|store| Subject::Store(store.0));
    let (code, subject) = match cause {
        RegionCause::Store(_, StoreProblem::Disconnected) | RegionCause::AllStores(_) => {
            (Code::StoreDisconnected, store)
        }
        RegionCause::Store(..) => (Code::StoreDown, store),
        RegionCause::PeerDown(_) => (Code::PeerDown, store),
        RegionCause::TooFewStores => {
            (Code::RuleUnsatisfiable, Some(Subject::Rule(finding.short_rule_name())))
        }
        RegionCause::Halted => (Code::SchedulingHalted, None),
        RegionCause::FirstReplicas => return None,
    };
    Some(CheckCause { code, subject })
}

fn subject(subject: &FindingSubject) -> Subject {
    match subject {
        FindingSubject::Region(region) => Subject::Region(region.0),
        FindingSubject::Store(store) => Subject::Store(store.0),
        FindingSubject::Range(start, end) => {
            Subject::Range(format!("{}..{}", hex::encode_upper(start), hex::encode_upper(end)))
        }
    }
}

/// The commands that investigate the cause and the first subject, followed by the steps that fix the problem.
fn all_steps(finding: &Finding, own: Vec<Step>, part: &ClusterPart) -> Vec<Step> {
    let also = finding.also.first().map(Step::why_store);
    if let Some(selector) = finding.outage.as_ref().and_then(Outage::selector) {
        return [Step::why_store(selector)]
            .into_iter()
            .chain(also)
            .chain(causes::steps(finding, part))
            .collect();
    }
    let mut all = Vec::from_iter(match finding.cause {
        // `why` cannot explain a store that PD does not know.
        Some(RegionCause::Store(_, StoreProblem::Unregistered)) => Some(steps::show_stores()),
        cause => cause.and_then(RegionCause::store).map(Step::why_store),
    });
    all.extend(also);
    all.extend(finding.subjects.first().map(|first| match first {
        FindingSubject::Region(region) => Step::why_region(region),
        FindingSubject::Store(store) => Step::why_store(store),
        FindingSubject::Range(..) => {
            Step::command("pd-ctl -o table region range-holes", "list the keys without a region")
        }
    }));
    if matches!(finding.cause, Some(RegionCause::TooFewStores | RegionCause::AllStores(_))) {
        all.push(steps::show_stores());
    }
    if is_halted(finding) {
        all.extend(steps::resume_scheduling());
    }
    all.extend(causes::steps(finding, part));
    all.extend(remedies(finding.reason.as_slice()));
    if finding.kind == FindingKind::ZonesIgnored {
        all.extend(labels::fit_setting(&part.health.labels));
    }
    all.extend(own);
    // `max-replicas` affects neither other rules nor a default rule that was edited.
    if causes::lacks_stores(finding) || finding.rule_shortage().is_some() {
        all.push(steps::show_rules());
    }
    steps::unique(all)
}

#[cfg(test)]
mod tests {
    use api::Severity;
    use scheduler::{ClusterHealth, Refusal, RegionId, RegionProblem, RuleName, Shortage, StoreId, Time};

    use super::*;

    const TOO_FEW: FindingKind = FindingKind::TooFewStores { in_service: 1, needed: 3 };

    fn finding(kind: FindingKind) -> Finding {
        let subjects = vec![FindingSubject::Region(RegionId(7))];
        Finding { count: 1, since: Some(Time(1_000)), subjects, ..Finding::of(kind) }
    }

    fn checked(finding: Finding) -> Check {
        checked_in(false, finding)
    }

    fn checked_in(is_recovering: bool, finding: Finding) -> Check {
        let health = ClusterHealth { findings: vec![finding], ..ClusterHealth::default() };
        let part = ClusterPart {
            health,
            at: Time(13_000),
            wall_ms_at: 1_000_000,
            is_recovering,
            ..ClusterPart::default()
        };
        let check = checks(&part).next().unwrap();
        Check { next: Step::actions(&check.steps), ..check }
    }

    #[test]
    fn four_thousand_regions_short_because_of_one_store_are_one_line() {
        let lost = Finding {
            cause: Some(RegionCause::Store(StoreId(4), StoreProblem::Down)),
            count: 4_000,
            bytes: Some(4_000 << 20),
            ..finding(FindingKind::Region(RegionProblem::Short))
        };
        let check = checked(lost);
        assert_eq!(check.summary, "4,000 regions have too few healthy replicas because store 4 is down");
        assert_eq!((check.code, check.severity), (Code::RegionShort, Severity::Degraded));
        let blamed = CheckCause { code: Code::StoreDown, subject: Some(Subject::Store(4)) };
        assert_eq!(check.cause, Some(blamed));
        assert_eq!((check.since_ms, check.oldest_ms, check.more), (Some(988_000), Some(12_000), 3_999));
        assert_eq!(check.next, ["pd-ctl why store 4", "pd-ctl why region 7"]);
    }

    #[test]
    fn a_store_that_pd_does_not_know_has_to_register() {
        let lost = Finding {
            cause: Some(RegionCause::Store(StoreId(4), StoreProblem::Unregistered)),
            ..finding(FindingKind::Region(RegionProblem::Short))
        };
        let check = checked(lost);
        let reported = "1 region has too few healthy replicas because store 4 is unknown to PD (restart its process, \
                        which then registers it)";
        assert_eq!(check.summary, reported);
        assert_eq!(check.next[..2], ["pd-ctl -o table store", "pd-ctl why region 7"]);
    }

    #[test]
    fn a_lost_majority_names_each_store_that_would_help() {
        let lost = Finding {
            cause: Some(RegionCause::Store(StoreId(4), StoreProblem::Disconnected)),
            also: vec![StoreId(5)],
            count: 7,
            ..finding(FindingKind::Region(RegionProblem::NoQuorum))
        };
        let check = checked(lost);
        let reported =
            "7 regions have lost quorum because store 4 is disconnected; store 5 is missing as well";
        assert_eq!(check.summary, reported);
        assert_eq!(check.next, ["pd-ctl why store 4", "pd-ctl why store 5", "pd-ctl why region 7"]);
    }

    #[test]
    fn when_all_stores_are_silent_none_is_blamed() {
        let lost = Finding {
            cause: Some(RegionCause::AllStores(4)),
            count: 72,
            ..finding(FindingKind::Region(RegionProblem::NoQuorum))
        };
        let check = checked(lost);
        let reported = "72 regions have lost quorum because none of the 4 stores is connected";
        assert_eq!(check.summary, reported);
        assert_eq!(check.cause, Some(CheckCause { code: Code::StoreDisconnected, subject: None }));
        assert_eq!(check.next, ["pd-ctl why region 7", "pd-ctl -o table store"]);
    }

    #[test]
    fn a_rule_that_too_few_stores_match_is_named() {
        let short = |rule: (&str, &str), cause, kind| {
            let rule = RuleName { group_id: rule.0.to_owned(), id: rule.1.to_owned() };
            let shortage = Shortage { rule, stores: 1, needed: 3, ..Shortage::default() };
            let reason = Some(Refusal::TooFewStores(Box::new(shortage)));
            checked(Finding { cause, reason, ..finding(kind) })
        };
        let blamed = |rule: &str| {
            Some(CheckCause { code: Code::RuleUnsatisfiable, subject: Some(Subject::Rule(rule.to_owned())) })
        };
        let (regions, cause) = (FindingKind::Region(RegionProblem::Short), Some(RegionCause::TooFewStores));
        let check = short(("table", "ssd"), cause, regions);
        assert_eq!(check.cause, blamed("table/ssd"));
        assert!(
            check.summary.contains("because placement rule table/ssd needs 3 stores"),
            "{}",
            check.summary
        );
        let next = [
            "pd-ctl why region 7",
            "pd-ctl -o table store",
            "add a store that the placement rule allows",
            "pd-ctl rules",
        ];
        assert_eq!(check.next, next);
        let check = short(("pd", "default"), cause, regions);
        assert_eq!(check.cause, blamed("pd/default"));
        assert!(check.summary.contains("lower max-replicas"), "{}", check.summary);
        assert_eq!(check.next, next);
        let check = short(("table", "ssd"), None, TOO_FEW);
        let reported = "placement rule table/ssd needs 3 stores, but has only 1 in service";
        assert_eq!(check.summary, reported);
        assert!(!check.next.iter().any(|command| command.contains("max-replicas")), "{:?}", check.next);
    }

    #[test]
    fn a_default_rule_that_lacks_a_zone_is_not_told_to_lower_max_replicas() {
        let rule = RuleName { group_id: "pd".to_owned(), id: "default".to_owned() };
        let isolation_level = Some("zone".to_owned());
        let shortage = Shortage { rule, stores: 1, needed: 3, isolation_level, ..Shortage::default() };
        let reason = Some(Refusal::TooFewStores(Box::new(shortage)));
        let check = checked(Finding { reason, ..finding(TOO_FEW) });
        assert!(check.summary.ends_with("a new store needs another value of zone"), "{}", check.summary);
        assert!(!check.next.iter().any(|command| command.contains("max-replicas")), "{:?}", check.next);
    }

    #[test]
    fn a_repair_that_a_limit_stops_names_the_item_and_its_command() {
        let reason = Refusal::OperatorLimit { item: "replica-schedule-limit", running: 0, limit: 0 };
        let check = checked(Finding { reason: Some(reason), ..finding(FindingKind::RepairBlocked) });
        assert!(check.summary.contains("replica-schedule-limit"), "{}", check.summary);
        assert_eq!(check.next, ["pd-ctl why region 7", "pd-ctl config set replica-schedule-limit 64"]);
    }

    #[test]
    fn repairs_that_are_switched_off_name_the_item_and_its_command() {
        let off = |reason| {
            let subjects = Vec::new();
            checked(Finding { reason: Some(reason), subjects, ..finding(FindingKind::RepairsOff) })
        };
        let check = off(Refusal::OperatorLimit { item: "replica-schedule-limit", running: 0, limit: 0 });
        assert_eq!(check.summary, "lost replicas are not replaced: replica-schedule-limit is 0");
        assert_eq!(check.next, ["pd-ctl config set replica-schedule-limit 64"]);
        let check = off(Refusal::SwitchedOff("enable-make-up-replica"));
        assert_eq!(check.summary, "lost replicas are not replaced: enable-make-up-replica is off");
        assert_eq!((check.code, check.severity), (Code::SchedulingHalted, Severity::Attention));
        assert_eq!(check.next, ["pd-ctl config set enable-make-up-replica true"]);
    }

    #[test]
    fn leaders_without_a_store_to_go_to_come_with_the_command_that_frees_one() {
        let stores = [1, 2, 3].map(|id| FindingSubject::Store(StoreId(id)));
        let reason = Some(Refusal::LeadersEvicted(StoreId(1)));
        let evicted = finding(FindingKind::LeadersEvicted);
        let check = checked(Finding { count: 3, subjects: stores.into(), reason, ..evicted });
        let reported =
            "leaders have no store to go to, because evict-leader-scheduler names stores 1, 2 and 3";
        assert_eq!((check.summary.as_str(), check.severity), (reported, Severity::Attention));
        let free = "pd-ctl scheduler config evict-leader-scheduler delete-store 1";
        assert_eq!(check.next, ["pd-ctl why store 1", free]);
    }

    #[test]
    fn a_recovery_that_halts_scheduling_is_named_with_its_progress() {
        let halted = || Finding { subjects: Vec::new(), ..finding(FindingKind::Halted) };
        let resumed = ["pd-ctl plan set halt-scheduling false", "pd-ctl config set halt-scheduling false"];
        assert_eq!(checked(halted()).next, resumed);
        let check = checked_in(true, halted());
        assert!(check.summary.starts_with("an unsafe recovery halts scheduling"), "{}", check.summary);
        assert_eq!(check.next, ["pd-ctl -o table unsafe remove-failed-stores show"]);
    }

    #[test]
    fn many_stores_are_one_line() {
        let stores = |n| (1..=n).map(|id| FindingSubject::Store(StoreId(id))).collect::<Vec<_>>();
        let full = |n, count| Finding {
            subjects: stores(n),
            count,
            ..finding(FindingKind::LowSpace { used_per_mille: 915, limit_per_mille: 800 })
        };
        let check = checked(full(300, 300));
        assert_eq!((check.stores.len(), check.subjects.len()), (300, 50), "the headline counts the stores");
        let reported = "300 stores are too full for new replicas: the fullest disk is 91.5 % full, and low-space-ratio allows 80 %";
        assert_eq!((check.summary.as_str(), check.count, check.more), (reported, 300, 250));
        let reported = "stores 1, 2 and 3 are too full";
        assert!(checked(full(3, 3)).summary.starts_with(reported));
        let drains = Finding {
            subjects: stores(2),
            count: 40,
            cause: Some(RegionCause::Halted),
            reason: Some(Refusal::Halted),
            ..finding(FindingKind::DrainBlocked)
        };
        let check = checked(drains);
        let reported = "the drain of stores 1 and 2 is stuck with 40 replicas left: scheduling is halted";
        assert_eq!(check.summary, format!("{reported}{BEFORE_RESUMING}"));
        assert_eq!(check.cause, Some(CheckCause { code: Code::SchedulingHalted, subject: None }));
        assert!(check.steps.contains(&steps::resume_scheduling()[1]), "{:?}", check.next);
    }

    #[test]
    fn holes_come_with_the_command_that_lists_them_and_point_to_the_logs() {
        let range = FindingSubject::Range(bytes::Bytes::new(), bytes::Bytes::from_static(b"m"));
        let check = checked(Finding { subjects: vec![range], ..finding(FindingKind::Holes) });
        let logs = "look for failed elections in the logs of the stores";
        assert_eq!(check.next, ["pd-ctl -o table region range-holes", "pd-ctl -o table store", logs]);
    }
}
