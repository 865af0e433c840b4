//! Joins the findings whose stores have failed together, so that a lost zone is one problem.

use std::collections::{BTreeMap, BTreeSet};

use super::checks::FindingKind;
use super::domains::Outage;
use super::finding::{Finding, FindingSubject, RegionCause, SUBJECTS_MAX};
use super::survey_input::SurveyInput;
use crate::model::{StoreId, StoreProblem};

/// The stores that have failed together. A new leader learns of some from the reports of Regions first.
pub(super) fn find(input: &SurveyInput, findings: &[Finding]) -> Vec<Outage> {
    let silent = input.expected().filter_map(|store| Some((store.store, store.status.health.problem()?)));
    let failed: BTreeMap<StoreId, StoreProblem> = silent.chain(findings.iter().filter_map(blamed)).collect();
    let expected: BTreeSet<StoreId> = input.expected().map(|store| store.store).collect();
    if failed.len() < 2 { Vec::new() } else { input.domains.outages(&expected, &failed) }
}

fn blamed(finding: &Finding) -> Option<(StoreId, StoreProblem)> {
    match finding.cause? {
        RegionCause::Store(store, problem @ (StoreProblem::Disconnected | StoreProblem::Down)) => {
            Some((store, problem))
        }
        _ => None,
    }
}

/// Leaves one finding about Regions for each kind and outage.
pub(super) fn join(findings: Vec<Finding>, outages: &[Outage]) -> Vec<Finding> {
    let mut joined: Vec<Finding> = Vec::new();
    for mut finding in findings {
        let of_store = |(store, _)| outages.iter().find(|outage| outage.stores.contains(&store));
        let Some(outage) = blamed(&finding).and_then(of_store) else {
            joined.push(finding);
            continue;
        };
        finding.also.retain(|store| !outage.stores.contains(store));
        match joined
            .iter_mut()
            .find(|known| known.kind == finding.kind && known.outage.as_ref() == Some(outage))
        {
            Some(known) => add(known, finding),
            None => {
                let cause = Some(RegionCause::Store(outage.stores[0], outage.problem));
                joined.push(Finding { cause, outage: Some(outage.clone()), ..finding });
            }
        }
    }
    joined
}

fn add(finding: &mut Finding, other: Finding) {
    finding.count += other.count;
    finding.bytes = finding.bytes.zip(other.bytes).map(|(a, b)| a + b);
    finding.since = finding.since.into_iter().chain(other.since).min();
    finding.subjects.extend(other.subjects);
    finding.subjects.truncate(SUBJECTS_MAX);
    finding.also.extend(other.also);
    finding.also.sort_unstable();
    finding.also.dedup();
    finding.also.truncate(SUBJECTS_MAX);
}

/// The finding for an outage that affects no Region.
pub(super) fn of_stores(input: &SurveyInput, outage: &Outage) -> Finding {
    let stores = input.stores.iter().filter(|store| outage.stores.contains(&store.store));
    Finding {
        count: outage.stores.len() as u64,
        since: stores.map(|store| store.status.silent_since).min(),
        subjects: outage.stores.iter().copied().map(FindingSubject::Store).collect(),
        outage: Some(outage.clone()),
        ..Finding::of(FindingKind::StoreSilent(outage.problem))
    }
}
