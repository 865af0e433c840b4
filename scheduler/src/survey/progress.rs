//! How much of the cluster a new leader has heard from.

use super::Survey;
use super::survey_input::SurveyInput;

/// How much the planner has learned since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReportProgress {
    /// Known share of the Regions, 0 to 1000.
    pub regions_permille: u16,
    /// Stores that have sent a heartbeat.
    pub stores: u64,
    /// Stores that should send heartbeats.
    pub stores_expected: u64,
}

pub(super) fn heard(survey: &Survey) -> ReportProgress {
    let input = &survey.input;
    let expected = input.expected().count() as u64;
    let stores = input.expected().filter(|s| s.has_reported).count() as u64;
    ReportProgress { regions_permille: survey.heard_permille, stores, stores_expected: expected }
}

/// The known share of the Regions, 0 to 1000. It is 1000 once every key has a Region.
///
/// Before that, it is the share of all replicas that belong to known Regions. A store without a heartbeat is
/// assumed to have as many replicas as the others. The result is at most the share of stores that have sent a
/// heartbeat, because these may not be typical.
pub(super) fn permille(input: &SurveyInput, is_complete: bool) -> u16 {
    if is_complete {
        return 1000;
    }
    let expected = input.expected().count() as u64;
    let stores = input.expected().filter(|s| s.has_reported).count() as u64;
    let known: u64 = input.expected().map(|s| s.known_replicas).sum();
    let reporting = input.expected().filter(|s| s.has_reported);
    let said: u64 = reporting.map(|s| s.reported_replicas.max(s.known_replicas)).sum();
    let all = said.saturating_mul(expected).checked_div(stores).unwrap_or(0);
    let share = |part: u64, all: u64| part.saturating_mul(1000).checked_div(all).unwrap_or(0);
    // At least one Region is missing.
    let least = share(known, all.max(known)).min(share(stores, expected)).min(999);
    u16::try_from(least).unwrap_or(999)
}
