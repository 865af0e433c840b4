//! Names the cause of a finding for its headline, and says what PD will do about it.

use api::Code;
use input::number_text::{count, duration};
use scheduler::{
    Finding, FindingKind, Outage, RECORD_MS_MAX, Refusal, RegionCause, RegionProblem, StoreProblem,
};

use super::headlines::capitalized;
use super::parts::ClusterPart;

/// The template of the headline, unless that of the finding's code says it all.
pub fn headline(finding: &Finding, part: &ClusterPart) -> Option<String> {
    if let Some(text) = finding.outage.as_ref().and_then(of_location) {
        return Some(text);
    }
    let template = match (finding.cause, finding.kind) {
        (Some(RegionCause::Store(_, StoreProblem::Unregistered)), _) => "{} is unknown to PD",
        (Some(RegionCause::Store(_, StoreProblem::Gone)), _) => "Regions still have replicas on removed {}",
        (Some(RegionCause::Store(..)), _) => Code::StoreDown.headline(),
        (Some(RegionCause::AllStores(_)), _) => "All stores are down",
        (Some(RegionCause::PeerDown(_)), _) => Code::PeerDown.headline(),
        (Some(RegionCause::Halted), _) => Code::SchedulingHalted.headline(),
        (Some(RegionCause::FirstReplicas), _) => "The first replicas are being created",
        (_, FindingKind::RepairsPaused { .. }) => "Repairs are paused",
        (_, FindingKind::RepairsOff) => "Repairs are switched off",
        (_, FindingKind::RepairBlocked) => {
            let short = part.health.findings.iter().find(|short| blocks(short, finding)).map(of_shortage);
            let has_no_target = matches!(finding.reason, Some(Refusal::NoTarget { .. })) && part.lacks_stores;
            let lost = part.health.findings.iter().find(|it| has_no_target && is_lost(it));
            return short.or_else(|| headline(lost?, part));
        }
        _ => return lacks_stores(finding).then(|| of_shortage(finding)),
    };
    Some(template.to_owned())
}

/// Such as `Zone z2 is down`. `None` if the stores share no location.
fn of_location(outage: &Outage) -> Option<String> {
    let (narrowest, wider) = outage.location.split_last()?;
    let within = wider.first().map(|label| format!(" in {} {}", label.key, label.value));
    let place = format!("{} {}{}", narrowest.key, narrowest.value, within.unwrap_or_default());
    Some(match outage.stores.len() {
        all if all == outage.of => format!("{} is down", capitalized(&place)),
        some => format!("{} in {place} are down", count(some as u64, "store")),
    })
}

pub fn lacks_stores(finding: &Finding) -> bool {
    matches!(finding.kind, FindingKind::TooFewStores { .. })
        || finding.cause == Some(RegionCause::TooFewStores)
}

/// True if stores are the cause that have been silent for long enough to be replaced.
fn is_lost(finding: &Finding) -> bool {
    matches!(finding.cause, Some(RegionCause::Store(_, StoreProblem::Down) | RegionCause::AllStores(_)))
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
        && match &repair.reason {
            Some(Refusal::NoTarget { needs: Some(needs), .. }) => {
                needs.split(' ').any(|word| word == short.short_rule_name())
            }
            Some(Refusal::NoTarget { needs: None, .. }) => short.rule_shortage().is_none(),
            _ => repair.reason == short.reason,
        }
}

/// What PD will do without help, and when.
pub fn outlook(finding: &Finding, part: &ClusterPart) -> Option<String> {
    let stops_repairs = |it: &Finding| {
        matches!(it.kind, FindingKind::Halted | FindingKind::RepairsOff | FindingKind::RepairsPaused { .. })
            || it.cause == Some(RegionCause::Halted)
    };
    let text = match (finding.kind, finding.cause) {
        (FindingKind::Region(RegionProblem::NoQuorum), _) => {
            "PD cannot repair a region without a quorum, so it waits for the stores to return"
        }
        (FindingKind::DrainBlocked | FindingKind::RepairBlocked, _) => "PD keeps trying, but needs your help",
        (FindingKind::Region(_), Some(RegionCause::Store(_, problem))) => {
            if part.health.findings.iter().any(stops_repairs) {
                "PD replaces no replica until repairs are resumed"
            } else if part.lacks_stores {
                "PD has too few stores left to replace the replicas; restart or add one, and stop no other"
            } else if problem == StoreProblem::Disconnected {
                // A new leader gives every store time to report.
                let grace = part.health.began.after_ms(RECORD_MS_MAX.min(part.max_store_down_ms));
                let due = finding.since?.after_ms(part.max_store_down_ms).max(grace);
                let left = duration(due.ms_since(part.at).max(1).next_multiple_of(1_000));
                return Some(format!(
                    "PD starts to replace the replicas in {left}; stop no other store meanwhile"
                ));
            } else {
                "PD is replacing the replicas wherever a store can take them"
            }
        }
        _ => return None,
    };
    Some(text.to_owned())
}

#[cfg(test)]
mod tests {
    use api::Health;
    use scheduler::{ClusterHealth, RegionId, RuleName, Shortage, StoreId, StoreLabel, Time};

    use super::super::parts::MemberPart;
    use super::super::status::health_status;
    use super::*;

    fn health(findings: Vec<Finding>) -> Health {
        health_of(findings, false)
    }

    fn health_of(findings: Vec<Finding>, lacks_stores: bool) -> Health {
        let health = ClusterHealth { findings, ..ClusterHealth::default() };
        let part = ClusterPart {
            health,
            at: Time(90_000),
            max_store_down_ms: 1_800_000,
            lacks_stores,
            ..ClusterPart::default()
        };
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
    fn a_lost_zone_has_a_short_headline_and_a_countdown() {
        let location = vec![StoreLabel { key: "zone".into(), value: "z2".into() }];
        let problem = StoreProblem::Disconnected;
        let outage = |of| Finding {
            outage: Some(Outage {
                location: location.clone(),
                stores: vec![StoreId(1), StoreId(2)],
                of,
                problem,
            }),
            ..lost(RegionProblem::Short, 1, problem)
        };
        let check = health(vec![outage(2)]).checks.remove(0);
        assert_eq!(check.headline, "Zone z2 is down");
        assert!(check.outlook.unwrap().starts_with("PD starts to replace the replicas in 29 m;"));
        assert_eq!(headlines(vec![outage(9)]), ["2 stores in zone z2 are down"]);
        let halted = health(vec![outage(2), Finding::of(FindingKind::Halted)]).checks.remove(0);
        assert_eq!(halted.outlook.unwrap(), "PD replaces no replica until repairs are resumed");
    }

    #[test]
    fn without_a_spare_store_a_lost_one_is_one_entry_that_promises_no_repair() {
        let reason =
            Refusal::NoTarget { region: RegionId(7), stores: 3, up: 2, because: Vec::new(), needs: None };
        let blocked = Finding { reason: Some(reason), ..Finding::of(FindingKind::RepairBlocked) };
        let health = health_of(vec![lost(RegionProblem::Short, 1, StoreProblem::Down), blocked], true);
        let entries = health.entries();
        assert_eq!((entries.len(), entries[0][1].title()), (1, "Store 1 is down"));
        assert!(entries[0][0].outlook.as_ref().unwrap().starts_with("PD has too few stores"));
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
        let rule = RuleName { group_id: "t".into(), id: "r1".into() };
        let short = Finding {
            reason: Some(Refusal::TooFewStores(Box::new(Shortage {
                rule,
                needed: 2,
                ..Shortage::default()
            }))),
            ..Finding::of(FindingKind::TooFewStores { in_service: 0, needed: 2 })
        };
        let blocked = |rule: &str| {
            let needs = Some(format!("placement rule {rule} needs another store").into());
            let reason =
                Refusal::NoTarget { region: RegionId(7), stores: 3, up: 3, because: Vec::new(), needs };
            Finding { reason: Some(reason), ..Finding::of(FindingKind::RepairBlocked) }
        };
        let unmet = "Placement rule t/r1 cannot be met";
        assert_eq!(headlines(vec![blocked("t/r1"), short.clone()]), [unmet]);
        assert_eq!(headlines(vec![blocked("t/r10"), short]), ["Repairs are blocked", unmet]);
    }
}
