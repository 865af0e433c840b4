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
    /// The rules that are not met, by group and ID.
    #[must_use]
    pub fn unmet_rules(&self) -> BTreeMap<(String, String), RuleState> {
        let placement = &self.input.placement;
        let mut unmet: BTreeMap<(&str, &str), RuleState> = BTreeMap::new();
        let unhealthy = self.pages.iter().flat_map(|page| page.problems.regions());
        let short: BTreeSet<RegionId> = unhealthy
            .filter(|(_, problem)| problem.worst.is_some_and(|worst| worst <= RegionProblem::Short))
            .map(|(region, _)| region.region)
            .collect();
        self.reader.for_each_region(|region| {
            let is_placed = region.follows_rules(placement);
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
