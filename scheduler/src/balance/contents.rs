//! Counts the Regions under each rule list and adds up their sizes. This is the data that size balancing
//! distributes.

use crate::cluster::Cluster;
use crate::index::{ListRole, StoreSlot};
use crate::rules::ResolvedList;

/// The Regions with the same rule list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Content {
    pub regions: u64,
    /// Each Region counts once, not per replica.
    pub kib: u64,
    /// The size of their voters by the numbers of the stores. Empty unless the list lets voters stay crowded.
    voters_kib: Vec<u64>,
}

impl Content {
    pub fn voters_kib(&self, store: StoreSlot) -> u64 {
        self.voters_kib.get(usize::from(store.0)).copied().unwrap_or(0)
    }
}

/// The rule lists with their Regions. With several lists, this reads all Regions.
pub(super) fn contents(cluster: &Cluster) -> Vec<(&ResolvedList, Content)> {
    let (index, rules) = (&cluster.index, &cluster.rules);
    if let [only] = rules.in_use()
        && !only.tolerates_crowding()
    {
        let (regions, kib) = (index.len() as u64, index.total_weight_kib());
        return vec![(only, Content { regions, kib, ..Content::default() })];
    }
    let empty = |list| {
        let stores = if ResolvedList::tolerates_crowding(list) { index.store_ids().len() } else { 0 };
        (list, Content { voters_kib: vec![0; stores], ..Content::default() })
    };
    let mut all: Vec<_> = rules.all().iter().map(empty).collect();
    for (slot, list) in index.slots_with_rules(rules) {
        let (content, kib) = (&mut all[list.index()].1, index.weight_kib(slot));
        content.regions += 1;
        content.kib += kib;
        if !content.voters_kib.is_empty() {
            for (store, _) in index.replicas(slot).into_iter().filter(|(_, role)| *role != ListRole::Learner)
            {
                content.voters_kib[usize::from(store.0)] += kib;
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::cluster::test_cluster;
    use crate::index::report;
    use crate::operator::TargetRole;
    use crate::rules::{PlacementRule, PlacementRules};

    #[test]
    fn each_region_counts_for_the_rules_of_its_first_key() {
        let keys: Vec<String> = (0..300).map(|n| format!("{n:03}")).collect();
        let key = |n: usize| if n == 0 { "" } else { keys.get(n).map_or("", String::as_str) };
        let regions: Vec<_> =
            (0..300).map(|n| report(n as u64 + 1, key(n), key(n + 1), (5, 5), &[1, 2, 3])).collect();
        let mut cluster = test_cluster(&[1, 2, 3], &regions);
        let size = |regions: u64| Content { regions, kib: regions * (10 << 10), ..Content::default() };
        let counted = |cluster: &Cluster| contents(cluster).into_iter().map(|(_, c)| c).collect::<Vec<_>>();
        assert_eq!(counted(&cluster), [size(300)]);
        let default = PlacementRule::new("pd", "default", TargetRole::Voter, 3);
        let table = PlacementRule {
            start_key: "050".into(),
            end_key: "2505".into(),
            ..PlacementRule::new("table", "learner", TargetRole::Learner, 1)
        };
        cluster.resolve_rules(Arc::new(PlacementRules::new(vec![default, table], Vec::new()).unwrap()));
        // The first list is the one that follows from the configuration, and no key uses it. Region 250
        // starts before the end of the table.
        assert_eq!(counted(&cluster), [size(0), size(99), size(201)]);
    }
}
