//! Converts findings of the survey to checks, each with a code, a sentence and the next commands.

use api::number_text::{bytes, count, duration, percent};
use api::{Check, CheckCause, Code, Subject};
use scheduler::{
    Finding, FindingKind, FindingSubject, Refusal, RegionCause, RegionTrouble, Shortage, StoreId,
    StoreTrouble,
};

use super::reason::{RESUME_SCHEDULING, during_recovery, remedies};
use super::status::{ClusterPart, bare};

/// The name of the default placement rule. Its number of replicas is `max-replicas`.
const DEFAULT_RULE: &str = "pd/default";

/// The advice before halted scheduling is resumed. PD does not know whether a user or a restore halted it.
const BEFORE_RESUMING: &str =
    "; after a restore, compare the stores and the configuration before you resume scheduling";

/// Most stores that a sentence names.
const NAMED_MAX: usize = 4;

pub fn of_cluster(part: &ClusterPart) -> impl Iterator<Item = Check> + '_ {
    part.health.findings.iter().map(|finding| check(finding, part))
}

fn check(finding: &Finding, part: &ClusterPart) -> Check {
    let since_ms = finding.since.map(|since| part.wall_ms(since));
    let subjects: Vec<Subject> = finding.subjects.iter().map(subject).collect();
    let counted = finding.subjects.iter().filter(|s| is_counted(finding.kind, s)).count() as u64;
    let (summary, next) = match part.is_recovering {
        true => (summary_in_recovery(finding), during_recovery(next_commands(finding))),
        false => (summary(finding) + before_resuming(finding), next_commands(finding)),
    };
    Check {
        count: finding.count,
        bytes: finding.bytes,
        since_ms,
        oldest_ms: since_ms.map(|since| part.wall_ms_at.saturating_sub(since)),
        cause: cause(finding),
        more: if counted == 0 { 0 } else { finding.count.saturating_sub(counted) },
        next,
        subjects,
        ..bare(code(finding.kind), summary)
    }
}

fn code(kind: FindingKind) -> Code {
    match kind {
        FindingKind::Region(RegionTrouble::NoQuorum) => Code::RegionNoQuorum,
        FindingKind::Region(RegionTrouble::LastReplica) => Code::RegionLastReplica,
        FindingKind::Region(RegionTrouble::Short) => Code::RegionShort,
        FindingKind::Region(RegionTrouble::Pending) => Code::RegionPending,
        FindingKind::Region(RegionTrouble::Leftover) => Code::RegionLeftover,
        FindingKind::Holes => Code::KeysUnroutable,
        FindingKind::RegionSilent => Code::RegionSilent,
        FindingKind::StoreSilent(StoreTrouble::Disconnected) => Code::StoreDisconnected,
        FindingKind::StoreSilent(StoreTrouble::Down | StoreTrouble::Gone | StoreTrouble::Unregistered) => {
            Code::StoreDown
        }
        FindingKind::DrainBlocked => Code::DrainBlocked,
        FindingKind::RepairBlocked => Code::RepairBlocked,
        FindingKind::TooFewStores => Code::RuleUnsatisfiable,
        FindingKind::Halted | FindingKind::RepairsPaused | FindingKind::RepairsOff => Code::SchedulingHalted,
        FindingKind::LeadersEvicted => Code::LeadersEvicted,
        FindingKind::LowSpace => Code::StoreLowSpace,
        FindingKind::Damaged => Code::StoreDamaged,
        FindingKind::Slow => Code::StoreSlow,
        FindingKind::Crowded => Code::RegionCrowded,
    }
}

/// True if `count` of the finding counts subjects of this kind.
fn is_counted(kind: FindingKind, subject: &FindingSubject) -> bool {
    match (kind, subject) {
        // The first subject of a blocked drain is the store, but `count` counts Regions.
        (FindingKind::DrainBlocked, FindingSubject::Store(_)) => false,
        (_, FindingSubject::Region(_) | FindingSubject::Store(_) | FindingSubject::Range(..)) => true,
    }
}

/// The code of a cause. `None` if the cause is not a problem by itself.
fn cause(finding: &Finding) -> Option<CheckCause> {
    let (code, subject) = match finding.cause? {
        RegionCause::Store(store, StoreTrouble::Disconnected) => {
            (Code::StoreDisconnected, Subject::Store(store.0))
        }
        RegionCause::Store(store, StoreTrouble::Down | StoreTrouble::Gone | StoreTrouble::Unregistered) => {
            (Code::StoreDown, Subject::Store(store.0))
        }
        RegionCause::PeerDown(store) => (Code::PeerDown, Subject::Store(store.0)),
        RegionCause::AllStores(_) => {
            return Some(CheckCause { code: Code::StoreDisconnected, subject: None });
        }
        RegionCause::TooFewStores => {
            let rule = rule_shortage(finding)
                .map_or_else(|| DEFAULT_RULE.to_owned(), |shortage| shortage.rule.to_string());
            (Code::RuleUnsatisfiable, Subject::Rule(rule))
        }
        RegionCause::Halted => return Some(CheckCause { code: Code::SchedulingHalted, subject: None }),
        RegionCause::FirstReplicas => return None,
    };
    Some(CheckCause { code, subject: Some(subject) })
}

/// The placement rule that has too few stores. `None` if the cluster only has fewer stores than the default rule has replicas.
fn rule_shortage(finding: &Finding) -> Option<&Shortage> {
    let Some(Refusal::TooFewStores(shortage)) = &finding.reason else { return None };
    let takes_any_store = shortage.labels.is_none() && shortage.isolation_level.is_none();
    let is_plain = takes_any_store && shortage.rivals.is_empty() && shortage.rule.to_string() == DEFAULT_RULE;
    if is_plain { None } else { Some(shortage.as_ref()) }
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

/// The end of the sentence if halted scheduling is the problem or its cause.
fn before_resuming(finding: &Finding) -> &'static str {
    let is_halted = finding.kind == FindingKind::Halted || finding.cause == Some(RegionCause::Halted);
    if is_halted { BEFORE_RESUMING } else { "" }
}

/// The sentence while an unsafe recovery runs.
fn summary_in_recovery(finding: &Finding) -> String {
    match finding.kind {
        FindingKind::Halted => {
            "an unsafe recovery halts scheduling until it ends: nothing is repaired, balanced or split"
                .to_owned()
        }
        _ => summary(finding),
    }
}

fn summary(finding: &Finding) -> String {
    let regions = count(finding.count, "region");
    let one = finding.count == 1;
    let because = because(finding) + &further_stores(&finding.also);
    let reason = finding.reason.as_ref().map_or(String::new(), |reason| format!(": {reason}"));
    let (stores, verb) = stores(finding);
    let (first, second) = finding.numbers.unwrap_or_default();
    match finding.kind {
        FindingKind::Region(RegionTrouble::NoQuorum) => {
            format!("{regions} {} lost the majority{because}", if one { "has" } else { "have" })
        }
        FindingKind::Region(RegionTrouble::LastReplica) => {
            format!("{regions} {} on the last healthy replica{because}", if one { "is" } else { "are" })
        }
        FindingKind::Region(RegionTrouble::Short) => {
            format!("{regions} {} a healthy replica{because}", if one { "lacks" } else { "lack" })
        }
        FindingKind::Region(RegionTrouble::Pending) => {
            format!("{regions} {} a replica that does not catch up", if one { "has" } else { "have" })
        }
        FindingKind::Region(RegionTrouble::Leftover) => {
            format!(
                "{regions} {} a peer too many or an unfinished change that stays",
                if one { "has" } else { "have" }
            )
        }
        FindingKind::Holes => {
            format!(
                "{} of the key space {} no region",
                count(finding.count, "part"),
                if one { "has" } else { "have" }
            )
        }
        FindingKind::RegionSilent => {
            let (verb, whose) = if one { ("is", "its") } else { ("are", "their") };
            format!(
                "{regions} {verb} not reported by a leader: perhaps nobody can read or write {whose} keys"
            )
        }
        FindingKind::StoreSilent(trouble) if one => format!("{stores} {}", trouble.words()),
        FindingKind::StoreSilent(StoreTrouble::Disconnected) => format!("{stores} are disconnected"),
        // A removed or unknown store sends no heartbeats, so only `Down` occurs here.
        FindingKind::StoreSilent(StoreTrouble::Down | StoreTrouble::Gone | StoreTrouble::Unregistered) => {
            format!("{stores} are down")
        }
        FindingKind::DrainBlocked => {
            let left = count(finding.count, "replica");
            let size = finding.bytes.map_or(String::new(), |size| format!(" ({})", bytes(size)));
            format!("the drain of {stores} is stuck with {left}{size} left{reason}")
        }
        FindingKind::RepairBlocked => {
            format!("{regions} {} not repaired{reason}", if one { "is" } else { "are" })
        }
        FindingKind::TooFewStores => match rule_shortage(finding) {
            Some(shortage) => shortage.to_string(),
            None => format!("the rule asks for {second} replicas, and {} in service", is_are(first, "store")),
        },
        FindingKind::Halted => "scheduling is halted: nothing is repaired, balanced or split".to_owned(),
        FindingKind::RepairsPaused => {
            format!(
                "the rule or replica checker is paused for {} more: no replica is replaced",
                duration(first)
            )
        }
        FindingKind::RepairsOff => match &finding.reason {
            Some(Refusal::OperatorLimit { item, limit, .. }) => {
                format!("{item} is {limit}: lost replicas are not replaced")
            }
            _ => format!("lost replicas are not replaced{reason}"),
        },
        FindingKind::LeadersEvicted => {
            format!("leaders have no store to go to, because evict-leader-scheduler names {stores}")
        }
        FindingKind::LowSpace => {
            format!(
                "{stores} {verb} too full for new replicas: {}{} of {} disk is used, the limit is {}",
                if one { "" } else { "up to " },
                percent(first),
                if one { "its" } else { "a" },
                percent(second)
            )
        }
        FindingKind::Damaged => {
            let reports = if one { "reports" } else { "report" };
            format!("{stores} {reports} damaged data in {}", count(first, "replica"))
        }
        FindingKind::Slow => match &finding.reason {
            Some(reason) if one => reason.to_string(),
            _ => format!("{stores} {verb} too slow to get leaders"),
        },
        FindingKind::Crowded => {
            format!(
                "{regions} {} several replicas in one zone, although another zone has room{reason}",
                if one { "has" } else { "have" }
            )
        }
    }
}

/// The stores of a finding, by name if there are few, or else as a number. The second value is "is" or "are".
fn stores(finding: &Finding) -> (String, &'static str) {
    let store = |s: &FindingSubject| match s {
        FindingSubject::Store(store) => Some(store.to_string()),
        FindingSubject::Region(_) | FindingSubject::Range(..) => None,
    };
    let named: Vec<String> = finding.subjects.iter().filter_map(store).collect();
    match named.as_slice() {
        [] | [_] => (format!("store {}", named.concat()), "is"),
        [some @ .., last] if named.len() <= NAMED_MAX => {
            (format!("stores {} and {last}", some.join(", ")), "are")
        }
        // If the finding counts stores, there can be more than it names.
        _ if is_counted(finding.kind, &finding.subjects[0]) => (count(finding.count, "store"), "are"),
        _ => (count(named.len() as u64, "store"), "are"),
    }
}

/// The end of the sentence that names further missing stores. Empty if there are none.
fn further_stores(also: &[StoreId]) -> String {
    match also {
        [] => String::new(),
        [store] => format!("; store {store} is missing as well"),
        more => format!("; {} are missing as well", count(more.len() as u64, "other store")),
    }
}

fn is_are(number: u64, noun: &str) -> String {
    format!("{} {}", count(number, noun), if number == 1 { "is" } else { "are" })
}

fn because(finding: &Finding) -> String {
    let Some(cause) = finding.cause else { return String::new() };
    match cause {
        RegionCause::Store(store, trouble) => format!(" because store {store} {}", trouble.words()),
        RegionCause::PeerDown(store) => {
            format!(" because leaders get no answer from their peers on store {store}")
        }
        RegionCause::AllStores(stores) => {
            format!(" because none of the {} is connected", count(stores, "store"))
        }
        RegionCause::TooFewStores => match rule_shortage(finding) {
            Some(shortage) => format!(" because {shortage}"),
            None => {
                " because too few stores are in service: start more, or lower max-replicas (if the default \
                     placement rule was edited, lower its count instead)"
                    .to_owned()
            }
        },
        RegionCause::FirstReplicas => ": the first replicas are still to be made".to_owned(),
        RegionCause::Halted => " because scheduling is halted".to_owned(),
    }
}

/// The suggested commands: first those for the cause, then one for the first subject.
fn next_commands(finding: &Finding) -> Vec<String> {
    let mut commands = Vec::new();
    match finding.cause {
        // `why` has nothing about a store that PD does not know.
        Some(RegionCause::Store(_, StoreTrouble::Unregistered)) => commands.push("pd-ctl store".to_owned()),
        cause => {
            let store = cause.and_then(RegionCause::store);
            commands.extend(store.map(|store| format!("pd-ctl why store {store}")));
        }
    }
    commands.extend(finding.also.first().map(|store| format!("pd-ctl why store {store}")));
    let about = finding.subjects.first().map(|first| match first {
        FindingSubject::Region(region) => format!("pd-ctl why region {region}"),
        FindingSubject::Store(store) => format!("pd-ctl why store {store}"),
        FindingSubject::Range(..) => "pd-ctl region range-holes".to_owned(),
    });
    commands.extend(about);
    match finding.cause {
        Some(RegionCause::TooFewStores | RegionCause::AllStores(_)) => {
            commands.push("pd-ctl store".to_owned());
        }
        Some(RegionCause::Halted) => commands.extend(RESUME_SCHEDULING.map(str::to_owned)),
        Some(RegionCause::Store(..) | RegionCause::PeerDown(_) | RegionCause::FirstReplicas) | None => {}
    }
    let shortage = rule_shortage(finding);
    match finding.kind {
        FindingKind::Halted => commands.extend(RESUME_SCHEDULING.map(str::to_owned)),
        FindingKind::RepairsPaused => {
            commands.extend(["rule", "replica"].map(|checker| format!("pd-ctl checker resume {checker}")));
        }
        FindingKind::TooFewStores => {
            commands.push("pd-ctl store".to_owned());
            // Suggests lowering `max-replicas`. The alternative, starting more stores, has no command.
            let stores = finding.numbers.map_or(0, |(in_service, _)| in_service);
            let is_lowered = stores > 0 && shortage.is_none();
            commands.extend(is_lowered.then(|| format!("pd-ctl config set max-replicas {stores}")));
        }
        // Holes come from Regions whose leaders were on stores that are down.
        FindingKind::Holes => commands.push("pd-ctl store".to_owned()),
        FindingKind::Region(_)
        | FindingKind::RegionSilent
        | FindingKind::StoreSilent(_)
        | FindingKind::DrainBlocked
        | FindingKind::RepairBlocked
        | FindingKind::RepairsOff
        | FindingKind::LeadersEvicted
        | FindingKind::LowSpace
        | FindingKind::Damaged
        | FindingKind::Slow
        | FindingKind::Crowded => {}
    }
    // `max-replicas` has no effect on other rules, nor on a default rule that was edited.
    let lacks_stores =
        finding.kind == FindingKind::TooFewStores || finding.cause == Some(RegionCause::TooFewStores);
    if lacks_stores || shortage.is_some() {
        commands.push("pd-ctl config placement-rules show".to_owned());
    }
    // Adds the commands that resolve the planner's refusal, unless they are already in the list.
    for remedy in remedies(finding.reason.as_slice()) {
        if !commands.contains(&remedy) {
            commands.push(remedy);
        }
    }
    commands
}

#[cfg(test)]
mod tests {
    use api::Severity;
    use scheduler::{ClusterHealth, RegionId, RuleName, StoreId, Time};

    use super::*;

    fn finding(kind: FindingKind) -> Finding {
        Finding {
            kind,
            cause: None,
            also: Vec::new(),
            reason: None,
            count: 1,
            bytes: None,
            since: Some(Time(1_000)),
            subjects: vec![FindingSubject::Region(RegionId(7))],
            numbers: Some((1, 3)),
        }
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
            without_tombstone: Vec::new(),
            unreached: Vec::new(),
            schedule_denied: Vec::new(),
            dr_status: None,
            is_recovering,
        };
        let check = of_cluster(&part).next();
        check.unwrap()
    }

    #[test]
    fn four_thousand_regions_short_because_of_one_store_are_one_line() {
        let lost = Finding {
            cause: Some(RegionCause::Store(StoreId(4), StoreTrouble::Down)),
            count: 4_000,
            bytes: Some(4_000 << 20),
            ..finding(FindingKind::Region(RegionTrouble::Short))
        };
        let check = checked(lost);
        assert_eq!(check.summary, "4,000 regions lack a healthy replica because store 4 is down");
        assert_eq!((check.code, check.severity), (Code::RegionShort, Severity::Degraded));
        let blamed = CheckCause { code: Code::StoreDown, subject: Some(Subject::Store(4)) };
        assert_eq!(check.cause, Some(blamed));
        assert_eq!((check.since_ms, check.oldest_ms, check.more), (Some(988_000), Some(12_000), 3_999));
        assert_eq!(check.next, ["pd-ctl why store 4", "pd-ctl why region 7"]);
    }

    #[test]
    fn a_store_that_pd_does_not_know_has_to_register() {
        let lost = Finding {
            cause: Some(RegionCause::Store(StoreId(4), StoreTrouble::Unregistered)),
            ..finding(FindingKind::Region(RegionTrouble::Short))
        };
        let check = checked(lost);
        let reported = "1 region lacks a healthy replica because store 4 is unknown to PD (restart its process, \
                        which then registers it)";
        assert_eq!(check.summary, reported);
        assert_eq!(check.next, ["pd-ctl store", "pd-ctl why region 7"]);
    }

    #[test]
    fn a_lost_majority_names_each_store_that_would_help() {
        let lost = Finding {
            cause: Some(RegionCause::Store(StoreId(4), StoreTrouble::Disconnected)),
            also: vec![StoreId(5)],
            count: 7,
            ..finding(FindingKind::Region(RegionTrouble::NoQuorum))
        };
        let check = checked(lost);
        let reported =
            "7 regions have lost the majority because store 4 is disconnected; store 5 is missing as well";
        assert_eq!(check.summary, reported);
        assert_eq!(check.next, ["pd-ctl why store 4", "pd-ctl why store 5", "pd-ctl why region 7"]);
    }

    #[test]
    fn when_all_stores_are_silent_none_is_blamed() {
        let lost = Finding {
            cause: Some(RegionCause::AllStores(4)),
            count: 72,
            ..finding(FindingKind::Region(RegionTrouble::NoQuorum))
        };
        let check = checked(lost);
        let reported = "72 regions have lost the majority because none of the 4 stores is connected";
        assert_eq!(check.summary, reported);
        assert_eq!(check.cause, Some(CheckCause { code: Code::StoreDisconnected, subject: None }));
        assert_eq!(check.next, ["pd-ctl why region 7", "pd-ctl store"]);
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
        let (regions, cause) = (FindingKind::Region(RegionTrouble::Short), Some(RegionCause::TooFewStores));
        let check = short(("table", "ssd"), cause, regions);
        assert_eq!(check.cause, blamed("table/ssd"));
        assert!(
            check.summary.contains("because placement rule table/ssd needs 3 stores"),
            "{}",
            check.summary
        );
        let next = ["pd-ctl why region 7", "pd-ctl store", "pd-ctl config placement-rules show"];
        assert_eq!(check.next, next);
        let check = short(("pd", "default"), cause, regions);
        assert_eq!(check.cause, blamed("pd/default"));
        assert!(check.summary.contains("lower max-replicas"), "{}", check.summary);
        assert_eq!(check.next, next);
        let check = short(("table", "ssd"), None, FindingKind::TooFewStores);
        let reported = "placement rule table/ssd needs 3 stores, 1 in service match it";
        assert_eq!(check.summary, reported);
        assert!(!check.next.iter().any(|command| command.contains("max-replicas")), "{:?}", check.next);
    }

    #[test]
    fn a_default_rule_that_lacks_a_zone_is_not_told_to_lower_max_replicas() {
        let rule = RuleName { group_id: "pd".to_owned(), id: "default".to_owned() };
        let isolation_level = Some("zone".to_owned());
        let shortage = Shortage { rule, stores: 1, needed: 3, isolation_level, ..Shortage::default() };
        let reason = Some(Refusal::TooFewStores(Box::new(shortage)));
        let check = checked(Finding { reason, ..finding(FindingKind::TooFewStores) });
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
        assert_eq!(check.summary, "replica-schedule-limit is 0: lost replicas are not replaced");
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
        assert_eq!(check.next, ["pd-ctl unsafe remove-failed-stores show"]);
    }

    #[test]
    fn many_stores_are_one_line() {
        let stores = |n| (1..=n).map(|id| FindingSubject::Store(StoreId(id))).collect::<Vec<_>>();
        let full = |n, count| Finding {
            subjects: stores(n),
            count,
            numbers: Some((915, 800)),
            ..finding(FindingKind::LowSpace)
        };
        let check = checked(full(50, 300));
        let reported =
            "300 stores are too full for new replicas: up to 91.5 % of a disk is used, the limit is 80 %";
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
        assert_eq!(check.next.last().unwrap(), "pd-ctl config set halt-scheduling false");
    }

    #[test]
    fn holes_come_with_the_command_that_lists_them() {
        let range = FindingSubject::Range(bytes::Bytes::new(), bytes::Bytes::from_static(b"m"));
        let check = checked(Finding { subjects: vec![range], ..finding(FindingKind::Holes) });
        assert_eq!(check.next, ["pd-ctl region range-holes", "pd-ctl store"]);
    }

    #[test]
    fn each_kind_has_its_code_and_sentence() {
        let kinds = [
            (
                FindingKind::Region(RegionTrouble::NoQuorum),
                "REGION_NO_QUORUM",
                "1 region has lost the majority",
            ),
            (
                FindingKind::Region(RegionTrouble::LastReplica),
                "REGION_LAST_REPLICA",
                "1 region is on the last healthy replica",
            ),
            (
                FindingKind::Region(RegionTrouble::Pending),
                "REGION_PENDING",
                "1 region has a replica that does not catch up",
            ),
            (
                FindingKind::Region(RegionTrouble::Leftover),
                "REGION_LEFTOVER",
                "1 region has a peer too many or an unfinished change that stays",
            ),
            (FindingKind::Holes, "KEYS_UNROUTABLE", "1 part of the key space has no region"),
            (
                FindingKind::RegionSilent,
                "REGION_SILENT",
                "1 region is not reported by a leader: perhaps nobody can read or write its keys",
            ),
            (
                FindingKind::StoreSilent(StoreTrouble::Disconnected),
                "STORE_DISCONNECTED",
                "store 4 is disconnected",
            ),
            (FindingKind::StoreSilent(StoreTrouble::Down), "STORE_DOWN", "store 4 is down"),
            (
                FindingKind::DrainBlocked,
                "DRAIN_BLOCKED",
                "the drain of store 4 is stuck with 1 replica left: scheduling is halted",
            ),
            (FindingKind::RepairBlocked, "REPAIR_BLOCKED", "1 region is not repaired: scheduling is halted"),
            (
                FindingKind::TooFewStores,
                "RULE_UNSATISFIABLE",
                "the rule asks for 3 replicas, and 1 store is in service",
            ),
            (
                FindingKind::Halted,
                "SCHEDULING_HALTED",
                "scheduling is halted: nothing is repaired, balanced or split; after a restore, compare the \
                 stores and the configuration before you resume scheduling",
            ),
            (
                FindingKind::RepairsPaused,
                "SCHEDULING_HALTED",
                "the rule or replica checker is paused for 1 ms more: no replica is replaced",
            ),
            (
                FindingKind::LeadersEvicted,
                "LEADERS_EVICTED",
                "leaders have no store to go to, because evict-leader-scheduler names store 4",
            ),
            (
                FindingKind::LowSpace,
                "STORE_LOW_SPACE",
                "store 4 is too full for new replicas: 0.1 % of its disk is used, the limit is 0.3 %",
            ),
            (
                FindingKind::Crowded,
                "REGION_CROWDED",
                "1 region has several replicas in one zone, although another zone has room: scheduling is halted",
            ),
        ];
        for (kind, code, summary) in kinds {
            let subjects = vec![FindingSubject::Store(StoreId(4)), FindingSubject::Region(RegionId(7))];
            let check = checked(Finding { subjects, reason: Some(Refusal::Halted), ..finding(kind) });
            assert_eq!((check.code.word(), check.summary.as_str()), (code, summary));
        }
    }
}
