//! Finds out which placement rules are met. It reads all Regions, so it runs only on request.

use std::collections::{BTreeMap, BTreeSet};

use super::Survey;
use super::classify::RegionProblem;
use crate::model::RegionId;
use crate::placement::Shortage;
use crate::refusal::Refusal;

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

impl Survey {
    /// The rules that are not met, by group and ID. As in the health status, a move counts only once it is
    /// stuck.
    #[must_use]
    pub fn unmet_rules(&self) -> BTreeMap<(String, String), RuleState> {
        let placement = &self.input.placement;
        let mut unmet: BTreeMap<(&str, &str), RuleState> = BTreeMap::new();
        let (mut short, mut stuck) = (BTreeSet::new(), BTreeSet::new());
        for (region, problem) in self.pages.iter().flat_map(|page| page.problems.regions()) {
            if problem.worst.is_some_and(|worst| worst <= RegionProblem::Short) {
                short.insert(region.region);
            } else if !problem.may_be_move(self.input.at) {
                stuck.insert(region.region);
            }
        }

        self.reader.for_each_region(|region| {
            let is_placed = match stuck.contains(&region.id()) {
                true => placement.is_followed_by(&region),
                false => placement.is_followed_apart_from_moves(&region),
            };
            if is_placed && !short.contains(&region.id()) {
                return;
            }
            for name in placement.written_rules().names_within(&region.start_key(), &region.end_key()) {
                let state = unmet.entry(name).or_default();
                *if is_placed { &mut state.short } else { &mut state.regions } += 1;
                state.example.get_or_insert(region.id());
            }
        });
        let owned = |((group, id), state): ((&str, &str), _)| ((group.to_owned(), id.to_owned()), state);
        let mut unmet: BTreeMap<_, RuleState> = unmet.into_iter().map(owned).collect();
        for refusal in placement.short_rules() {
            if let Refusal::TooFewStores(shortage) = refusal {
                let name = (shortage.rule.group_id.clone(), shortage.rule.id.clone());
                unmet.entry(name).or_default().shortage = Some(*shortage);
            }
        }
        unmet
    }
}
