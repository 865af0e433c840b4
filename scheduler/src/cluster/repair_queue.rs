//! The Regions that do not satisfy their rule, in the order in which they are repaired.

use std::collections::BTreeSet;

use crate::model::RegionId;

/// Known Regions that do not satisfy their rules. The planner tries to repair those without an operator in
/// turn, ordered by ID.
#[derive(Debug, Default)]
pub(crate) struct RepairQueue {
    regions: BTreeSet<RegionId>,
    /// Regions for which no store could take a replica at the last try. They have their turn after all
    /// others, so that a rule that too few stores match delays no repairs.
    stuck: BTreeSet<RegionId>,
    /// Where the next turn starts.
    next: RegionId,
}

impl RepairQueue {
    pub fn contains(&self, region: RegionId) -> bool {
        self.regions.contains(&region) || self.stuck.contains(&region)
    }

    /// True when the last repair found no store.
    pub fn is_stuck(&self, region: RegionId) -> bool {
        self.stuck.contains(&region)
    }

    pub fn len(&self) -> usize {
        self.regions.len() + self.stuck.len()
    }

    pub fn insert(&mut self, region: RegionId) {
        self.stuck.remove(&region);
        self.regions.insert(region);
    }

    /// The last repair of this Region found no store.
    pub fn set_stuck(&mut self, region: RegionId) {
        if self.regions.remove(&region) {
            self.stuck.insert(region);
        }
    }

    pub fn remove(&mut self, region: RegionId) {
        self.regions.remove(&region);
        self.stuck.remove(&region);
    }

    /// The Regions in the order in which they have their turn.
    pub fn turn(&self) -> impl Iterator<Item = RegionId> + '_ {
        let next = self.next;
        let all = [&self.regions, &self.stuck].into_iter();
        all.flat_map(move |regions| regions.range(next..).chain(regions.range(..next))).copied()
    }

    /// Starts the next turn with this Region.
    pub fn continue_with(&mut self, region: RegionId) {
        self.next = region;
    }

    /// Starts the next turn behind this Region.
    pub fn continue_after(&mut self, region: RegionId) {
        // Region IDs come from stores. After the largest possible ID, the turn starts again at 0.
        self.next = RegionId(region.0.wrapping_add(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_region_has_its_turn() {
        let mut queue = RepairQueue::default();
        let turn = |queue: &RepairQueue| queue.turn().map(|region| region.0).collect::<Vec<_>>();
        for region in [7, 1, u64::MAX, 3] {
            queue.insert(RegionId(region));
        }
        assert_eq!(turn(&queue), [1, 3, 7, u64::MAX]);
        queue.continue_after(RegionId(3));
        assert_eq!(turn(&queue), [7, u64::MAX, 1, 3]);
        queue.remove(RegionId(7));
        queue.continue_with(RegionId(3));
        assert_eq!(turn(&queue), [3, u64::MAX, 1]);
        queue.continue_after(RegionId(u64::MAX));
        assert_eq!(turn(&queue), [1, 3, u64::MAX]);
    }

    #[test]
    fn a_region_without_a_store_waits_for_the_others() {
        let mut queue = RepairQueue::default();
        let turn = |queue: &RepairQueue| queue.turn().map(|region| region.0).collect::<Vec<_>>();
        for region in [1, 2, 3, 4] {
            queue.insert(RegionId(region));
        }
        queue.set_stuck(RegionId(1));
        queue.set_stuck(RegionId(3));
        queue.set_stuck(RegionId(9));
        assert_eq!((turn(&queue), queue.len()), (vec![2, 4, 1, 3], 4));
        queue.continue_after(RegionId(2));
        assert_eq!(turn(&queue), [4, 2, 3, 1]);
        queue.insert(RegionId(3));
        queue.remove(RegionId(1));
        assert_eq!(turn(&queue), [3, 4, 2]);
        assert!(!queue.contains(RegionId(1)) && !queue.is_stuck(RegionId(3)));
    }
}
