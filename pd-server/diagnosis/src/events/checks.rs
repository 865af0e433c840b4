//! Finds the health checks that have begun or ended. A problem is identified by its code and by each store,
//! member or rule that it is about, because its sentence and its grouping change while it lasts.

use std::collections::BTreeSet;
use std::time::Duration;

use api::{Check, Code, Event, EventKind, Health, Subject};
use input::number_text::{count, duration};
use pd_cluster::store_names;
use serde::{Deserialize, Serialize};

use super::WAVE_MS;

/// These describe the leader, which has its own events.
const IGNORED: [Code; 4] = [Code::NoLeader, Code::NoTimestamps, Code::Learning, Code::OneMembersView];
/// For this long, a new leader can mistake a lost majority for a missing replica.
const UNSETTLED: Duration = Duration::from_secs(25);

/// The problems whose start is recorded, but not their end.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct OpenChecks(Vec<Open>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Open {
    code: Code,
    /// `None` stands for a check that is about nothing in particular.
    subjects: BTreeSet<Option<Subject>>,
    text: String,
    #[serde(default)]
    headline: Option<String>,
    since_ms: u64,
    /// True if the problem may have started earlier.
    is_vague: bool,
    /// True once this leader has seen the problem itself.
    #[serde(skip)]
    is_confirmed: bool,
}

impl OpenChecks {
    /// Returns the events since the last call. The leader has led for `term_age`.
    pub fn compare(&mut self, health: &Health, term_age: Duration) -> Vec<Event> {
        if !health.by_leader {
            return Vec::new();
        }
        // A leader that is cut off does not judge stores and Regions.
        let is_blind = health.checks.iter().any(|check| check.code == Code::LeaderCutOff);
        let mut events = if is_blind { Vec::new() } else { self.ended(health, term_age) };
        let mut begun: Vec<(Open, u64)> = Vec::new();
        for check in health.checks.iter().filter(|check| !IGNORED.contains(&check.code)) {
            let is_known = |subject: &Option<Subject>| {
                let is_unsettled = term_age < UNSETTLED && matches!(subject, Some(Subject::Store(_)));
                let covers = |open: &&Open| open.code == check.code || is_unsettled && !open.is_confirmed;
                let all = self.0.iter().chain(begun.iter().map(|(open, _)| open));
                all.filter(covers).any(|open| open.subjects.contains(subject))
            };
            let mut new: BTreeSet<_> =
                subjects(check).into_iter().filter(|subject| !is_known(subject)).collect();
            if new.is_empty() {
                continue;
            }
            if check.location.is_some() {
                new.extend(self.take_earlier_waves(check, health.as_of_ms));
            }
            let is_alike =
                |open: &Open| open.code == check.code && open.headline.as_deref() == Some(check.title());
            match begun.iter_mut().find(|(open, _)| is_alike(open)) {
                Some((open, others)) => {
                    open.subjects.extend(new);
                    *others += 1;
                }
                None => begun.push((Open::of(check, new, health.as_of_ms), 0)),
            }
        }
        for (mut open, others) in begun {
            open.text.extend((others > 0).then(|| format!(", and {}", count(others, "similar problem"))));
            events.push(open.event(EventKind::Began, open.text.clone(), &open.subjects));
            self.0.push(open);
        }
        events
    }

    /// The stores of a zone fall silent one after another. This removes the problems of those that were
    /// slightly earlier and returns their subjects, so that one event covers the whole outage.
    fn take_earlier_waves(&mut self, check: &Check, now_ms: u64) -> BTreeSet<Option<Subject>> {
        let all = subjects(check);
        let is_wave = |open: &mut Open| {
            open.code == check.code
                && open.subjects.is_subset(&all)
                && now_ms.saturating_sub(open.since_ms) <= WAVE_MS
        };
        self.0.extract_if(.., is_wave).flat_map(|open| open.subjects).collect()
    }

    fn ended(&mut self, health: &Health, term_age: Duration) -> Vec<Event> {
        let mut events = Vec::new();
        for open in &mut self.0 {
            let checks = || health.checks.iter().filter(|check| check.code == open.code);
            let present: BTreeSet<_> = checks().flat_map(subjects).collect();
            // Once all stores are silent, the check names none of them.
            let covers_all = checks().any(|check| check.cause.is_some()) && present.contains(&None);
            let gone: BTreeSet<_> = open.subjects.difference(&present).cloned().collect();
            open.is_confirmed |= gone.is_empty();
            let is_of_members =
                open.subjects.iter().all(|subject| matches!(subject, Some(Subject::Member(_))));
            let would_know =
                term_age >= time_to_notice(open.code) && (is_of_members || !health.is_learning());
            if gone.is_empty() || covers_all || !(open.is_confirmed || would_know) {
                continue;
            }
            open.subjects.retain(|subject| !gone.contains(subject));
            let part =
                if open.subjects.is_empty() { String::new() } else { format!(" for {}", names(&gone)) };
            let at_least = if open.is_vague { "at least " } else { "" };
            let lasted = at_least.to_owned() + &duration(health.as_of_ms.saturating_sub(open.since_ms));
            // The first sentence has details that may have become false since, whereas the headline only names
            // the problem.
            let name =
                open.headline.as_ref().map_or(open.code.to_string(), |it| format!("{it} ({})", open.code));
            events.push(open.event(EventKind::Ended, format!("ended{part} after {lasted}: {name}"), &gone));
        }
        self.0.retain(|open| !open.subjects.is_empty());
        events
    }
}

impl Open {
    fn of(check: &Check, subjects: BTreeSet<Option<Subject>>, now_ms: u64) -> Self {
        let tables = check.table_names().map(|tables| format!(" ({tables})"));
        Open {
            code: check.code,
            subjects,
            text: check.summary.clone() + &tables.unwrap_or_default(),
            headline: Some(check.title().to_owned()),
            since_ms: check.since_latest_ms.or(check.since_ms).unwrap_or(now_ms),
            is_vague: check.since_latest_ms.is_some(),
            is_confirmed: true,
        }
    }

    fn event(&self, kind: EventKind, text: String, subjects: &BTreeSet<Option<Subject>>) -> Event {
        let (code, severity, since_ms) = (Some(self.code), Some(self.code.severity()), Some(self.since_ms));
        Event {
            at_ms: 0,
            partial: kind == EventKind::Ended && !self.subjects.is_empty(),
            kind,
            text,
            code,
            headline: self.headline.clone(),
            severity,
            since_ms,
            stores: stores(subjects),
        }
    }
}

/// How long a new leader can take to find a problem of its predecessor again.
const fn time_to_notice(code: Code) -> Duration {
    Duration::from_secs(match code {
        Code::RegionShort
        | Code::RegionNoQuorum
        | Code::RegionLastReplica
        | Code::StoreDisconnected
        | Code::StoreDown
        | Code::StoreMaintenance
        | Code::MemberUnreachable => 0,
        Code::RegionPending | Code::RegionLeftover | Code::RegionCrowded => 11 * 60,
        Code::RegionSilent => 25 * 60,
        Code::LeadersEvicted => 61 * 60,
        _ => 90,
    })
}

fn subjects(check: &Check) -> BTreeSet<Option<Subject>> {
    let cause = check.cause.iter().filter_map(|cause| cause.subject.as_ref());
    let named =
        check.subjects.iter().chain(cause).filter(|it| !matches!(it, Subject::Region(_) | Subject::Range(_)));
    let all: BTreeSet<_> =
        named.cloned().chain(check.stores.iter().copied().map(Subject::Store)).map(Some).collect();
    if all.is_empty() { BTreeSet::from([None]) } else { all }
}

fn stores(subjects: &BTreeSet<Option<Subject>>) -> Vec<u64> {
    subjects
        .iter()
        .filter_map(|subject| if let Some(Subject::Store(id)) = subject { Some(*id) } else { None })
        .collect()
}

fn names(subjects: &BTreeSet<Option<Subject>>) -> String {
    match stores(subjects).as_slice() {
        [] => subjects.iter().flatten().map(Subject::to_string).collect::<Vec<_>>().join(", "),
        stores => store_names(stores),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTLED: Duration = Duration::from_secs(100);

    fn check(code: Code, stores: &[u64]) -> Check {
        Check {
            code,
            stores: stores.to_vec(),
            summary: format!("{stores:?}"),
            since_ms: Some(0),
            ..Check::default()
        }
    }

    fn texts(open: &mut OpenChecks, checks: &[Check], term_age: Duration) -> Vec<String> {
        let health =
            Health { by_leader: true, as_of_ms: 60_000, checks: checks.to_vec(), ..Health::default() };
        open.compare(&health, term_age).into_iter().map(|event| event.text).collect()
    }

    #[test]
    fn stores_that_are_grouped_later_neither_end_nor_begin_again() {
        let (mut open, short) = (OpenChecks::default(), |stores: &[u64]| check(Code::RegionShort, stores));
        assert_eq!(texts(&mut open, &[short(&[1])], SETTLED), ["[1]"]);
        assert_eq!(texts(&mut open, &[short(&[1, 2, 3])], SETTLED), ["[1, 2, 3]"]);
        assert_eq!(texts(&mut open, &[short(&[1]), short(&[2, 3])], SETTLED), [""; 0]);
        assert_eq!(
            texts(&mut open, &[short(&[1, 2])], SETTLED),
            ["ended for store 3 after 1 m: [1, 2, 3] (REGION_SHORT)"]
        );
        assert_eq!(
            texts(&mut open, &[], SETTLED),
            ["ended after 1 m: [1] (REGION_SHORT)", "ended after 1 m: [1, 2, 3] (REGION_SHORT)"]
        );
    }

    #[test]
    fn checks_that_begin_together_with_one_cause_are_one_event() {
        let unknown = |store| Check { headline: "unknown".into(), ..check(Code::RegionShort, &[store]) };
        let (mut open, checks) = (OpenChecks::default(), Vec::from_iter((1..=150).map(unknown)));
        assert_eq!(texts(&mut open, &checks, SETTLED), ["[1], and 149 similar problems"]);
        assert_eq!(texts(&mut open, &checks, SETTLED), [""; 0]);
        assert_eq!(texts(&mut open, &[], SETTLED).len(), 1);
    }

    #[test]
    fn the_end_of_a_problem_does_not_repeat_its_first_sentence() {
        let summary = "DR has all acknowledged writes so far".to_owned();
        let began = Check { headline: "Not in sync".into(), summary, ..check(Code::DrOutOfSync, &[]) };
        let mut open = OpenChecks::default();
        assert_eq!(texts(&mut open, &[began], SETTLED), ["DR has all acknowledged writes so far"]);
        assert_eq!(texts(&mut open, &[], SETTLED), ["ended after 1 m: Not in sync (DR_OUT_OF_SYNC)"]);
    }

    #[test]
    fn a_leader_that_is_cut_off_ends_no_problem() {
        let mut open = OpenChecks::default();
        assert_eq!(texts(&mut open, &[check(Code::StoreDown, &[1])], SETTLED), ["[1]"]);
        assert_eq!(texts(&mut open, &[check(Code::LeaderCutOff, &[])], SETTLED), ["[]"]);
    }

    #[test]
    fn a_new_leader_neither_ends_nor_repeats_what_it_has_not_learned_yet() {
        let (mut open, lost, learning) =
            (OpenChecks::default(), check(Code::RegionNoQuorum, &[1, 2]), check(Code::Learning, &[]));
        assert_eq!(texts(&mut open, &[lost.clone(), check(Code::RegionPending, &[])], SETTLED).len(), 2);
        let mut open: OpenChecks = serde_json::from_value(serde_json::to_value(open).unwrap()).unwrap();
        let mistaken = [check(Code::RegionShort, &[1]), learning.clone()];
        assert_eq!(texts(&mut open, &mistaken, Duration::from_secs(5)), [""; 0]);
        assert_eq!(texts(&mut open, &[lost, learning], Duration::from_secs(30)), [""; 0]);
        assert_eq!(texts(&mut open, &[], SETTLED), ["ended after 1 m: [1, 2] (REGION_NO_QUORUM)"]);
        assert_eq!(texts(&mut open, &[], 7 * SETTLED), ["ended after 1 m: [] (REGION_PENDING)"]);
    }

    #[test]
    fn a_zone_that_fails_and_returns_in_waves_is_listed_as_one_outage() {
        let short = |stores: &[u64], headline: &str| Check {
            headline: headline.into(),
            location: (stores.len() > 1).then(|| "zone=z1".into()),
            ..check(Code::RegionShort, stores)
        };
        let (mut open, mut listed) = (OpenChecks::default(), std::collections::VecDeque::new());
        for (as_of_ms, checks) in [
            (20_000, vec![short(&[1], "Store 1 is down"), short(&[9], "Store 9 is down")]),
            (25_000, vec![short(&[1, 2], "2 stores in zone z1 are down"), short(&[9], "Store 9 is down")]),
            (30_000, vec![short(&[1, 2, 3], "Zone z1 is down"), short(&[9], "Store 9 is down")]),
            (600_000, vec![short(&[2, 3], "2 stores in zone z1 are down"), short(&[9], "Store 9 is down")]),
            (605_000, vec![short(&[9], "Store 9 is down")]),
        ] {
            let health = Health { by_leader: true, as_of_ms, checks, ..Health::default() };
            for event in open.compare(&health, SETTLED) {
                super::super::push_joined(&mut listed, Event { at_ms: as_of_ms, ..event });
            }
        }
        let line =
            |it: &Event| format!("{} {} {:?}", it.kind.word(), it.headline.as_ref().unwrap(), it.stores);
        let expected = [
            "began Store 9 is down [9]",
            "began Zone z1 is down [1, 2, 3]",
            "ended Zone z1 is down [1, 2, 3]",
        ];
        assert_eq!(Vec::from_iter(listed.iter().map(line)), expected);
    }
}
