//! What the planner will do about the replicas on silent stores.

use super::checks::FindingKind;
use super::classify::RegionProblem;
use super::finding::{Finding, RegionCause};
use super::survey_input::SurveyInput;
use crate::model::Time;
use crate::refusal::Refusal;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// A Region without a quorum cannot be changed.
    AwaitsQuorum,
    /// A user has stopped repairs.
    Stopped,
    /// No store could take the replicas.
    NoTarget(Refusal),
    /// A hold keeps the replicas.
    Held,
    StartsAt(Time),
    Running,
}

/// `None` unless the finding is about Regions that lack a replica because of a store, and also while their
/// repairs keep timing out.
pub(super) fn of(finding: &Finding, input: &SurveyInput) -> Option<Outlook> {
    let cause = match (finding.kind, finding.cause) {
        (FindingKind::Region(RegionProblem::NoQuorum), _) => return Some(Outlook::AwaitsQuorum),
        (FindingKind::Region(_), Some(RegionCause::Store(store, _))) => [store],
        _ => return None,
    };
    if input.halted || input.repairs_paused.is_some() || input.repairs_off.is_some() {
        return Some(Outlook::Stopped);
    }

    let failed = finding.outage.as_ref().map_or(&cause[..], |outage| &outage.stores);
    if let Some((_, refusal)) = input.without_targets.iter().find(|(store, _)| failed.contains(store)) {
        return Some(Outlook::NoTarget(refusal.clone()));
    }
    let mut stores = input.stores.iter().filter(|it| failed.contains(&it.store)).peekable();
    // Nothing waits for a store that PD does not know.
    let is_unknown = stores.peek().is_none();
    let drains = input.drains.iter().filter(|drain| failed.contains(&drain.store));
    let mut stops = drains.flat_map(|drain| &drain.stopped).chain(&input.repairs);
    match stores.filter_map(|store| store.replaced_from).min() {
        Some(start) if start > input.at => Some(Outlook::StartsAt(start)),
        None if !is_unknown => Some(Outlook::Held),
        // The finding about the blocked work says what PD does.
        _ if stops.any(|stop| matches!(stop.refusal, Refusal::TimesOut { .. })) => None,
        Some(_) | None => Some(Outlook::Running),
    }
}
