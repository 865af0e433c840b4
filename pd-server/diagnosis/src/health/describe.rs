//! The code and the words for each kind of the survey's findings.

use api::{Code, Step};
use input::number_text::{bytes, count, duration, percent};
use scheduler::{
    Finding, FindingKind, FindingSubject, Outage, Refusal, RegionCause, RegionProblem, StoreProblem,
};

use super::steps;

/// A sentence names at most this many stores.
const NAMED_MAX: usize = 4;

pub struct Description {
    pub code: Code,
    pub summary: String,
    /// The commands that help with this kind of problem, whatever its cause, subjects and reason.
    pub steps: Vec<Step>,
}

pub fn describe(finding: &Finding) -> Description {
    let regions = count(finding.count, "region");
    let stores = stores(finding);
    let because = because(finding);
    let reason = finding.reason.as_ref().map_or(String::new(), |reason| format!(": {reason}"));
    let outage = finding.outage.as_ref().map(Outage::words);

    let one = finding.count == 1;
    let is = if one { "is" } else { "are" };
    let has = if one { "has" } else { "have" };
    let s = if one { "s" } else { "" };
    let disk = if one { "its disk" } else { "the fullest disk" };

    let mut own = Vec::new();
    let (code, summary) = match finding.kind {
        FindingKind::Region(RegionProblem::NoQuorum) => {
            (Code::RegionNoQuorum, format!("{regions} {has} lost quorum{because}"))
        }
        FindingKind::Region(RegionProblem::LastReplica) => {
            (Code::RegionLastReplica, format!("{regions} {has} only one healthy replica left{because}"))
        }
        FindingKind::Region(RegionProblem::Short) => {
            (Code::RegionShort, format!("{regions} {has} too few healthy replicas{because}"))
        }
        FindingKind::Region(RegionProblem::Pending) => {
            (Code::RegionPending, format!("{regions} {has} a replica that is not catching up"))
        }
        FindingKind::Region(RegionProblem::Leftover) => (
            Code::RegionLeftover,
            format!("{regions} still {has} a surplus peer or an unfinished membership change"),
        ),
        FindingKind::Holes => {
            // Holes usually come from Regions whose leaders were on stores that are down. Otherwise, only
            // their stores know why they elect no leader.
            own.push(steps::show_stores());
            let logs = Step::words("look for failed elections in the logs of the stores");
            own.push(logs.only_if("all stores that can return are up"));
            (
                Code::KeysUnroutable,
                format!("{} {is} not covered by any region", count(finding.count, "key range")),
            )
        }
        FindingKind::RegionSilent => (
            Code::RegionSilent,
            format!("{regions} {has} not been reported by a leader and may be unavailable"),
        ),

        FindingKind::StoreSilent(StoreProblem::Disconnected) => {
            (Code::StoreDisconnected, outage.unwrap_or_else(|| format!("{stores} {is} disconnected")))
        }
        // No heartbeats are expected from a removed or unknown store, so this one is down.
        FindingKind::StoreSilent(_) => {
            (Code::StoreDown, outage.unwrap_or_else(|| format!("{stores} {is} down")))
        }
        FindingKind::Damaged { replicas } => {
            (Code::StoreDamaged, format!("{stores} report{s} damaged data in {}", count(replicas, "replica")))
        }
        FindingKind::Full { used_per_mille } => {
            own.push(steps::show_stores());
            own.push(steps::make_room());
            let used = percent(used_per_mille);
            let reserve = "TiKV reserves 5 % and at least 5 GiB";
            (
                Code::StoreFull,
                format!("{stores} {has} no room for writes: {disk} is {used} full, and {reserve}"),
            )
        }
        FindingKind::Flapping { failures } => {
            let up_to = if one { "" } else { "up to " };
            (Code::StoreFlapping, format!("{stores} failed {up_to}{failures} times in the last hour"))
        }

        FindingKind::DrainBlocked => {
            let cancel =
                |store| Step::command(format!("pd-ctl store cancel-delete {store}"), "end the drain");
            own.extend(
                finding.stores().first().map(|store| cancel(store).only_if("you want to keep the store")),
            );
            let left = count(finding.count, "replica");
            let size = finding.bytes.map_or(String::new(), |size| format!(" ({})", bytes(size)));
            (Code::DrainBlocked, format!("the drain of {stores} is stuck with {left}{size} left{reason}"))
        }
        FindingKind::RepairBlocked => (Code::RepairBlocked, format!("{regions} cannot be repaired{reason}")),
        FindingKind::TooFewStores { in_service, needed } => {
            own.push(steps::show_stores());
            let summary = if let Some(shortage) = finding.rule_shortage() {
                shortage.to_string()
            } else {
                // Only a preview, because fewer replicas would end the alarm at the cost of redundancy.
                own.extend((in_service > 0).then(|| steps::preview("max-replicas", in_service)));
                let stores = count(in_service, "store");
                format!(
                    "the placement rule requires {needed} replicas (max-replicas), but the cluster has {stores} in service"
                )
            };
            (Code::RuleUnsatisfiable, summary)
        }

        FindingKind::Halted => (
            Code::SchedulingHalted,
            "scheduling is halted, so nothing is repaired, balanced or split".to_owned(),
        ),
        FindingKind::RepairsPaused { left_ms } => {
            own.extend(["rule", "replica"].map(steps::resume_checker));
            let paused = format!("the rule or replica checker is paused for another {}", duration(left_ms));
            (Code::SchedulingHalted, format!("{paused}, so no replica is replaced"))
        }
        FindingKind::RepairsOff => {
            let reason = match &finding.reason {
                Some(Refusal::OperatorLimit { item, limit, .. }) => format!(": {item} is {limit}"),
                _ => reason,
            };
            (Code::SchedulingHalted, format!("lost replicas are not replaced{reason}"))
        }

        FindingKind::LeadersEvicted => (
            Code::LeadersEvicted,
            format!("leaders have no store to go to, because evict-leader-scheduler names {stores}"),
        ),
        FindingKind::LongEvicted => (
            Code::LeadersEvicted,
            format!("evict-leader-scheduler has kept all leaders off {stores} for over an hour"),
        ),
        FindingKind::LowSpace { used_per_mille, limit_per_mille } => {
            let usage = format!(
                "is {} full, and low-space-ratio allows {}",
                percent(used_per_mille),
                percent(limit_per_mille)
            );
            own.push(steps::make_room());
            (Code::StoreLowSpace, format!("{stores} {is} too full for new replicas: {disk} {usage}"))
        }
        FindingKind::Slow => match &finding.reason {
            Some(reason) if one => (Code::StoreSlow, reason.to_string()),
            _ => (Code::StoreSlow, format!("{stores} {is} too slow to get leaders")),
        },
        FindingKind::Saturated => (
            Code::StoreSaturated,
            format!("the reads that {stores} served did not rise with the load, so PD keeps some reads away"),
        ),

        FindingKind::Crowded => (
            Code::RegionCrowded,
            format!("{regions} {has} several replicas in one zone, although another zone has room{reason}"),
        ),
        FindingKind::ZonesIgnored => {
            let ignored = "because location-labels does not keep the zones apart";
            (Code::ZonesIgnored, format!("{regions} would lose quorum if one zone failed, {ignored}"))
        }
    };
    Description { code, summary, steps: own }
}

/// The stores for a sentence: by name if there are few, otherwise as a number.
fn stores(finding: &Finding) -> String {
    let store = |subject: &FindingSubject| match subject {
        FindingSubject::Store(store) => Some(store.to_string()),
        FindingSubject::Region(_) | FindingSubject::Range(..) => None,
    };
    let named: Vec<String> = finding.subjects.iter().filter_map(store).collect();
    match named.as_slice() {
        [] | [_] => format!("store {}", named.concat()),
        [some @ .., last] if named.len() <= NAMED_MAX => format!("stores {} and {last}", some.join(", ")),
        _ => count(named.len() as u64, "store"),
    }
}

/// The end of a sentence that gives the cause, followed by any other missing stores.
fn because(finding: &Finding) -> String {
    let cause = match finding.cause {
        None => String::new(),
        Some(RegionCause::Store(store, problem)) => match &finding.outage {
            Some(outage) => format!(" because {}", outage.words()),
            None => format!(" because store {store} {}", problem.words()),
        },
        Some(RegionCause::PeerDown(store)) => {
            format!(" because leaders get no response from their peers on store {store}")
        }
        Some(RegionCause::AllStores(stores)) => {
            format!(" because none of the {} is connected", count(stores, "store"))
        }
        Some(RegionCause::TooFewStores) => match finding.rule_shortage() {
            Some(shortage) => format!(" because {shortage}"),
            None => {
                " because too few stores are in service: start more, or lower max-replicas (if the default \
                     placement rule was edited, lower its count instead)"
                    .to_owned()
            }
        },
        Some(RegionCause::FirstReplicas) => {
            " because the initial replicas have not been created yet".to_owned()
        }
        Some(RegionCause::Halted) => " because scheduling is halted".to_owned(),
    };
    match finding.also.as_slice() {
        [] => cause,
        [store] => format!("{cause}; store {store} is missing as well"),
        more => format!("{cause}; {} are missing as well", count(more.len() as u64, "other store")),
    }
}

#[cfg(test)]
mod tests {
    use scheduler::StoreId;

    use super::*;

    #[test]
    fn a_summary_names_its_stores() {
        let subjects = vec![FindingSubject::Store(StoreId(2))];
        let flapping = Finding { count: 1, subjects, ..Finding::of(FindingKind::Flapping { failures: 3 }) };
        assert_eq!(describe(&flapping).code, Code::StoreFlapping);
        assert_eq!(describe(&flapping).summary, "store 2 failed 3 times in the last hour");

        let lost = Finding {
            cause: Some(RegionCause::Store(StoreId(2), StoreProblem::Disconnected)),
            also: vec![StoreId(1)],
            ..Finding::of(FindingKind::Region(RegionProblem::NoQuorum))
        };
        assert_eq!(because(&lost), " because store 2 is disconnected; store 1 is missing as well");
    }
}
