//! Finds out which placement rules are met. It reads every Region of the keys in question, so it runs only on
//! request.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use super::Survey;
use super::classify::RegionProblem;
use super::unhealthy_regions::ProblemDetails;
use crate::config::KeyRange;
use crate::index::{RegionCursor, RegionRef};
use crate::model::RegionId;
use crate::placement::Shortage;
use crate::refusal::Refusal;
use crate::rules::RuleName;

/// A placement rule that is not met.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleState {
    /// Regions in the rule's range whose replicas are not where this rule and the others of their keys
    /// require.
    pub regions: u64,
    /// Other Regions in its range that have too few healthy voters.
    pub short: u64,
    /// The first of all these Regions.
    pub example: Option<RegionId>,
    /// Set if the stores in service cannot satisfy the rule.
    pub shortage: Option<Shortage>,
}

/// The placement rules that are not met. During an outage, that can be a million.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnmetRules {
    /// Number of all, whether they are wanted or not.
    pub count: usize,
    /// The first wanted ones: those that lack stores, and then the others in key order.
    pub first: Vec<(RuleName, RuleState)>,
}

/// Counts all rules, and keeps the states of the first wanted ones.
struct Tally<F> {
    is_wanted: F,
    limit: usize,
    /// The hashes of all names, which need a tenth of the memory of the names.
    seen: BTreeSet<u64>,
    /// By the hash of its name, the index of a rule in `first`.
    places: BTreeMap<u64, usize>,
    first: Vec<Listed>,
}

struct Listed {
    name: RuleName,
    state: RuleState,
    /// The Region that was counted last. The next range may begin in it.
    last: Option<RegionId>,
}

impl<F: FnMut(&str, &str) -> bool> Tally<F> {
    /// Notes that a rule is not met. Returns its entry, if it is listed.
    fn add(&mut self, group: &str, id: &str) -> Option<&mut Listed> {
        let mut hasher = DefaultHasher::new();
        (group, id).hash(&mut hasher);
        let hash = hasher.finish();
        if self.seen.insert(hash) && self.first.len() < self.limit && (self.is_wanted)(group, id) {
            self.places.insert(hash, self.first.len());
            let name = RuleName { group_id: group.to_owned(), id: id.to_owned() };
            self.first.push(Listed { name, state: RuleState::default(), last: None });
        }
        self.first.get_mut(*self.places.get(&hash)?)
    }
}

impl Survey {
    /// The rules that lack stores, or that a Region with keys in `ranges` does not meet. The ranges are in key
    /// order. As in the health status, a move counts only once it is stuck.
    ///
    /// It lists at most `limit` rules whose group and ID `is_wanted` accepts. `should_continue` is called
    /// before each page, and once it returns false, the result is incomplete.
    pub fn unmet_rules(
        &self,
        ranges: &[KeyRange],
        limit: usize,
        is_wanted: impl FnMut(&str, &str) -> bool,
        mut should_continue: impl FnMut() -> bool,
    ) -> UnmetRules {
        let mut tally =
            Tally { is_wanted, limit, seen: BTreeSet::new(), places: BTreeMap::new(), first: Vec::new() };
        for refusal in self.input.placement.short_rules() {
            if let Refusal::TooFewStores(shortage) = refusal
                && let Some(listed) = tally.add(&shortage.rule.group_id, &shortage.rule.id)
            {
                listed.state.shortage = Some(*shortage);
            }
        }

        for range in ranges {
            let cursor = RegionCursor::new(&range.start_key[..], &range.end_key[..]).without_overlaps(&[]);
            for batch in cursor.batches(&self.reader).take_while(|_| should_continue()) {
                // Repairs change pages all the time, so the problems of an earlier version count too.
                let problems = self.last_known(&batch).into_iter().flat_map(|sum| sum.problems.regions());
                let problems: BTreeMap<_, _> = problems.map(|(it, problem)| (it.region, problem)).collect();
                for region in batch.regions() {
                    self.count_region(&region, problems.get(&region.id()).copied(), range, &mut tally);
                }
            }
        }
        let first = tally.first.into_iter().map(|listed| (listed.name, listed.state)).collect();
        UnmetRules { count: tally.seen.len(), first }
    }

    /// If the Region has a problem, counts it for the rules of its keys in `range`.
    fn count_region(
        &self,
        region: &RegionRef<'_>,
        problem: Option<&ProblemDetails>,
        range: &KeyRange,
        tally: &mut Tally<impl FnMut(&str, &str) -> bool>,
    ) {
        let placement = &self.input.placement;
        let is_short = problem.and_then(|it| it.worst).is_some_and(|worst| worst <= RegionProblem::Short);
        let is_stuck = !is_short && problem.is_some_and(|it| !it.may_be_move(self.input.at));
        let is_placed = match is_stuck {
            true => placement.is_followed_by(region),
            false => placement.is_followed_apart_from_moves(region),
        };
        if is_placed && !is_short {
            return;
        }

        let (start, end) = (region.start_key(), region.end_key());
        let ends = [&end, &range.end_key].into_iter().filter(|end| !end.is_empty());
        let (start, end) = ((&start).max(&range.start_key), ends.min().unwrap_or(&end));
        for (group, id) in placement.written_rules().names_within(start, end) {
            if let Some(Listed { state, last, .. }) = tally.add(group, id)
                && last.replace(region.id()) != Some(region.id())
            {
                *if is_placed { &mut state.short } else { &mut state.regions } += 1;
                state.example.get_or_insert(region.id());
            }
        }
    }
}
