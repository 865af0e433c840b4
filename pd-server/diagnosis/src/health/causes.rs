//! Names the cause of a finding for its headline, and says what PD will do about it and what people can do.

use api::{Code, Step};
use input::number_text::{count, duration};
use pd_cluster::store_names;
use scheduler::{Finding, FindingKind, Outage, Outlook, Refusal, RegionCause, StoreProblem, Time};

use super::headlines::capitalized;
use super::parts::ClusterPart;
use super::reason::remedies;

/// A repair that is further away than this, in ms, is worth starting by hand. The default is half as long.
const LONG_WAIT_MS: u64 = 60 * 60_000;

fn is_long_wait(until: Time, part: &ClusterPart) -> bool {
    until.ms_since(part.at) > LONG_WAIT_MS
}

/// The template of the headline, unless that of the finding's code says it all.
pub fn headline(finding: &Finding, part: &ClusterPart) -> Option<String> {
    // A rejected store only looks as if it were down.
    let silent = silent_stores(finding, part);
    match silent.iter().filter(|store| part.is_rejected(**store)).count() {
        0 => {}
        all if all == silent.len() => return Some(Code::StoreRejected.headline().to_owned()),
        _ => return Some("Stores are disconnected or rejected".to_owned()),
    }
    if let Some(text) = finding.outage.as_ref().and_then(of_location) {
        return Some(text);
    }
    let template = match (finding.cause, finding.kind) {
        (Some(RegionCause::Store(_, StoreProblem::Unregistered)), _) => "{} is unknown to PD",
        (Some(RegionCause::Store(_, StoreProblem::Gone)), _) => "Regions still have replicas on removed {}",
        (Some(RegionCause::Store(_, StoreProblem::Disconnected)), _) => Code::StoreDisconnected.headline(),
        (Some(RegionCause::Store(_, StoreProblem::Down)), _) => Code::StoreDown.headline(),
        (Some(RegionCause::AllStores(_)), _) => "No store is connected",
        (Some(RegionCause::PeerDown(_)), _) => Code::PeerDown.headline(),
        (Some(RegionCause::Halted), _) => Code::SchedulingHalted.headline(),
        (Some(RegionCause::FirstReplicas), _) => "The first replicas are being created",
        (_, FindingKind::RepairsPaused { .. }) => "Repairs are paused",
        (_, FindingKind::RepairsOff) => "Repairs are switched off",
        (_, FindingKind::RepairBlocked) => {
            let short = part.health.findings.iter().find(|short| blocks(short, finding)).map(of_shortage);
            let has_no_target = matches!(finding.reason, Some(Refusal::NoTarget { .. }));
            let lost = part.health.findings.iter().find(|it| has_no_target && waits_for_target(it));
            return short.or_else(|| headline(lost?, part));
        }
        _ => return lacks_stores(finding).then(|| of_shortage(finding)),
    };
    Some(template.to_owned())
}

/// The stores whose silence is the problem or its cause.
fn silent_stores(finding: &Finding, part: &ClusterPart) -> Vec<u64> {
    match (finding.kind, finding.cause) {
        (_, Some(RegionCause::AllStores(_))) => part.silent.iter().map(|(store, _)| *store).collect(),
        (FindingKind::StoreSilent(_), _) | (_, Some(RegionCause::Store(..))) => {
            finding.stores().into_iter().map(|store| store.0).filter(|id| part.is_silent(*id)).collect()
        }
        _ => Vec::new(),
    }
}

/// Such as `Zone z2 is down`. `None` if the stores share no location.
fn of_location(outage: &Outage) -> Option<String> {
    let (narrowest, wider) = outage.location.split_last()?;
    let within = wider.first().map(|label| format!(" in {} {}", label.key, label.value));
    let place = format!("{} {}{}", narrowest.key, narrowest.value, within.unwrap_or_default());
    let state = if outage.problem == StoreProblem::Down { "down" } else { "disconnected" };
    Some(match outage.stores.len() {
        all if all == outage.of => format!("{} is down", capitalized(&place)),
        some => format!("{} in {place} are {state}", count(some as u64, "store")),
    })
}

pub fn lacks_stores(finding: &Finding) -> bool {
    matches!(finding.kind, FindingKind::TooFewStores { .. })
        || finding.cause == Some(RegionCause::TooFewStores)
}

/// True if the cause is a store that has been silent for long enough, but nothing can replace it.
const fn waits_for_target(finding: &Finding) -> bool {
    matches!(
        (finding.cause, &finding.outlook),
        (Some(RegionCause::Store(_, StoreProblem::Down)), Some(Outlook::NoTarget(_)))
            | (Some(RegionCause::AllStores(_)), _)
    )
}

fn of_shortage(finding: &Finding) -> String {
    match finding.rule_shortage() {
        Some(shortage) => format!("Placement rule {} cannot be met", shortage.rule),
        None => Code::RuleUnsatisfiable.headline().to_owned(),
    }
}

/// True if the repair finds no store because of the rule that `short` is about.
fn blocks(short: &Finding, repair: &Finding) -> bool {
    lacks_stores(short)
        && match (&repair.reason, &short.reason) {
            (Some(Refusal::NoTarget { rule, .. }), Some(Refusal::TooFewStores(shortage))) => {
                **rule == shortage.rule
            }
            _ => repair.reason == short.reason,
        }
}

/// What PD will do without help, and when.
pub fn outlook(finding: &Finding, part: &ClusterPart) -> Option<String> {
    if matches!(finding.kind, FindingKind::DrainBlocked | FindingKind::RepairBlocked) {
        return Some("PD keeps trying, but needs your help".to_owned());
    }
    let text = match finding.outlook.as_ref()? {
        _ if part.is_recovering => "an unsafe recovery is running, and repairs continue when it ends",
        Outlook::AwaitsQuorum => {
            "PD cannot repair a region without a quorum, so it waits for the stores to return"
        }
        Outlook::Stopped => "PD replaces no replica until repairs are resumed",
        Outlook::NoTarget(_) => "PD has no store that could take the replicas; stop no other store",
        Outlook::Held => "PD keeps the replicas until the hold ends; stop no other store meanwhile",
        Outlook::Running => "PD is replacing the replicas wherever a store can take them",
        Outlook::StartsAt(start) => {
            let left = duration(start.ms_since(part.at).next_multiple_of(1_000));
            let setting = if is_long_wait(*start, part) { " (max-store-down-time)" } else { "" };
            return Some(format!(
                "PD starts to replace the replicas in {left}{setting}; stop no other store meanwhile"
            ));
        }
    };
    Some(text.to_owned())
}

/// What helps against silent stores: to bring them back, and otherwise to go on without them.
pub fn steps(finding: &Finding, part: &ClusterPart) -> Vec<Step> {
    if let Some(RegionCause::Store(store, StoreProblem::Unregistered)) = finding.cause {
        return vec![Step::words(format!("restart store {store}, so that it registers"))];
    }
    let mut silent = silent_stores(finding, part);
    // Their own check says what these need.
    let is_in_the_way =
        |store: u64| part.rejected.iter().any(|it| it.holder() == Some(store) && !it.holder_runs);
    let has_own_check = |store: &u64| part.is_rejected(*store) || is_in_the_way(*store);
    if finding.outlook != Some(Outlook::AwaitsQuorum) || silent.iter().any(|store| part.is_rejected(*store)) {
        silent.retain(|store| !has_own_check(store));
    }
    let Some(first) = silent.first().filter(|_| !part.is_recovering) else { return Vec::new() };
    let (names, their) = (store_names(&silent), if silent.len() == 1 { "its" } else { "their" });
    let mut steps = vec![Step::words(format!("start {names}, or repair {their} network to PD"))];

    // People who have waited this long will not lose data by acting too early.
    let are_down = silent.iter().all(|store| part.silent.contains(&(*store, StoreProblem::Down)));
    let has_quorums = part.health.findings.iter().all(|it| it.outlook != Some(Outlook::AwaitsQuorum));
    // If `max-store-down-time` is very long, nobody wants to wait for that.
    let waits_long =
        silent.iter().all(|store| part.replaced_from.get(store).is_some_and(|it| is_long_wait(*it, part)));
    match &finding.outlook {
        Some(Outlook::AwaitsQuorum) if are_down && finding.stores().len() == silent.len() => {
            let ids = Vec::from_iter(silent.iter().map(u64::to_string)).join(",");
            steps.push(Step::command(
                format!("pd-ctl loss store {ids}"),
                "show what is lost if they do not return",
            ));
            let recover = Step::words("run an unsafe recovery, as the manual describes for REGION_NO_QUORUM");
            steps.push(recover.irreversible_if("their data is lost for good and you accept that loss"));
        }
        Some(Outlook::NoTarget(refusal)) => {
            let remedies = remedies(std::slice::from_ref(refusal)).into_iter();
            let condition =
                if silent.len() == 1 { "that store stays away" } else { "those stores stay away" };
            steps.extend(remedies.filter(|it| it.purpose.is_none()).map(|step| step.only_if(condition)));
        }
        None | Some(Outlook::Running | Outlook::StartsAt(_))
            if (are_down || waits_long) && has_quorums && !part.leaving.contains(first) =>
        {
            let delete = Step::command(format!("pd-ctl store delete {first}"), "remove the store");
            steps.push(delete.only_if("it will not return"));
        }
        _ => {}
    }
    steps
}

#[cfg(test)]
mod tests {
    use api::Health;
    use scheduler::{ClusterHealth, FindingSubject, RegionId, RegionProblem, RuleName, Shortage, StoreId};

    use super::super::parts::MemberPart;
    use super::super::status::health_status;
    use super::*;

    fn health(findings: Vec<Finding>) -> Health {
        let health = ClusterHealth { findings, ..ClusterHealth::default() };
        let part = ClusterPart { health, ..ClusterPart::default() };
        let leader =
            MemberPart { leader: Some("pd".into()), leading: true, serves: true, ..MemberPart::default() };
        health_status(Some(&part), &leader)
    }

    fn headlines(findings: Vec<Finding>) -> Vec<String> {
        health(findings).entries().iter().map(|entry| entry[0].headline.clone()).collect()
    }

    fn lost(problem: RegionProblem, store: u64, how: StoreProblem) -> Finding {
        let cause = Some(RegionCause::Store(StoreId(store), how));
        Finding { cause, count: 7, since: Some(Time(30_000)), ..Finding::of(FindingKind::Region(problem)) }
    }

    #[test]
    fn a_disconnected_store_may_be_deleted_if_pd_would_wait_for_hours_whether_it_has_replicas_or_not() {
        let problem = StoreProblem::Disconnected;
        for (down_at, is_suggested) in [(Time(30 * 60_000), false), (Time(720 * 60 * 60_000), true)] {
            let part = ClusterPart {
                silent: vec![(4, problem)],
                replaced_from: [(4, down_at)].into(),
                ..ClusterPart::default()
            };
            let outlook = Some(Outlook::StartsAt(down_at));
            let with_replicas = Finding { outlook, ..lost(RegionProblem::Short, 4, problem) };
            let subjects = vec![FindingSubject::Store(StoreId(4))];
            let empty = Finding { subjects, ..Finding::of(FindingKind::StoreSilent(problem)) };
            for finding in [with_replicas, empty] {
                let steps = format!("{:?}", steps(&finding, &part));
                assert_eq!(steps.contains("pd-ctl store delete 4"), is_suggested, "{finding:?}: {steps}");
            }
        }
    }

    #[test]
    fn many_unknown_stores_are_one_entry_that_counts_the_unavailable_regions() {
        let problems = [RegionProblem::NoQuorum, RegionProblem::Short];
        let findings = (1..=150).flat_map(|id| problems.map(|it| lost(it, id, StoreProblem::Unregistered)));
        assert_eq!(
            headlines(findings.collect()),
            ["150 stores are unknown to PD, and 1,050 regions are unavailable"]
        );
    }

    #[test]
    fn a_rule_that_cannot_be_met_shares_its_entry_with_the_repairs_that_it_blocks() {
        let rule = RuleName { group_id: "t".into(), id: "r 1".into() };
        let short = Finding {
            reason: Some(Refusal::TooFewStores(Box::new(Shortage {
                rule,
                needed: 2,
                ..Shortage::default()
            }))),
            ..Finding::of(FindingKind::TooFewStores { in_service: 0, needed: 2 })
        };
        let blocked = |id: &str| {
            let rule = RuleName { group_id: "t".into(), id: id.into() }.into();
            let reason = Refusal::NoTarget {
                region: RegionId(7),
                stores: 3,
                up: 3,
                because: Vec::new(),
                rule,
                needs: None,
            };
            Finding { reason: Some(reason), ..Finding::of(FindingKind::RepairBlocked) }
        };
        let unmet = "Placement rule t/r 1 cannot be met";
        assert_eq!(headlines(vec![blocked("r 1"), short.clone()]), [unmet]);
        assert_eq!(headlines(vec![blocked("r 10"), short]), ["Repairs are blocked", unmet]);
    }
}
