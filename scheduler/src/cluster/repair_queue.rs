//! The Regions that do not satisfy their rules, in the order in which they are repaired.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::RegionId;
use crate::placement::RegionFit;

/// The order in which work gets the stores' limits and snapshot slots. The lowest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// A voter is lost or missing, and the Region keeps its quorum if it loses `spare` more.
    Endangered { spare: usize },
    /// Drains, changed rules, learners, and all work that is no repair.
    Routine,
}

impl Urgency {
    pub fn of(fit: &RegionFit) -> Urgency {
        let voters = fit.voters();
        // Without a majority, no repair can begin.
        if voters.has_majority && fit.has_lost_voter() {
            Urgency::Endangered { spare: voters.living.saturating_sub(voters.count / 2 + 1) }
        } else {
            Urgency::Routine
        }
    }
}

/// Where a Region waits. The lowest lane comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LaneId {
    pub urgency: Urgency,
    /// No store could take a replica at the last try. Such Regions wait apart, so that a rule that too few
    /// stores match delays no repair of the same urgency.
    pub is_stuck: bool,
}

/// Known Regions that do not satisfy their rules.
#[derive(Debug, Default)]
pub(crate) struct RepairQueue {
    lanes: BTreeMap<LaneId, Lane>,
}

/// Regions that take turns by their IDs.
#[derive(Debug, Default)]
struct Lane {
    regions: BTreeSet<RegionId>,
    /// Where the next turn starts.
    next: RegionId,
}

impl Lane {
    fn turn(&self) -> impl Iterator<Item = RegionId> + '_ {
        self.regions.range(self.next..).chain(self.regions.range(..self.next)).copied()
    }
}

impl RepairQueue {
    pub fn lane(&self, region: RegionId) -> Option<LaneId> {
        self.lanes.iter().find(|(_, lane)| lane.regions.contains(&region)).map(|(id, _)| *id)
    }

    pub fn urgency(&self, region: RegionId) -> Urgency {
        self.lane(region).map_or(Urgency::Routine, |lane| lane.urgency)
    }

    pub fn contains(&self, region: RegionId) -> bool {
        self.lane(region).is_some()
    }

    pub fn is_stuck(&self, region: RegionId) -> bool {
        self.lane(region).is_some_and(|lane| lane.is_stuck)
    }

    pub fn len(&self) -> usize {
        self.lanes.values().map(|lane| lane.regions.len()).sum()
    }

    /// Adds a Region, or changes its urgency. It is then not stuck.
    pub fn insert(&mut self, region: RegionId, urgency: Urgency) {
        self.put(region, LaneId { urgency, is_stuck: false });
    }

    /// The last repair of this Region found no store.
    pub fn set_stuck(&mut self, region: RegionId) {
        self.put(region, LaneId { urgency: self.urgency(region), is_stuck: true });
    }

    fn put(&mut self, region: RegionId, lane: LaneId) {
        if self.lane(region) != Some(lane) {
            self.remove(region);
            self.lanes.entry(lane).or_default().regions.insert(region);
        }
    }

    pub fn remove(&mut self, region: RegionId) {
        self.lanes.values_mut().for_each(|lane| _ = lane.regions.remove(&region));
    }

    /// All Regions, first those that can be repaired and then the stuck ones, each in the order of their turns.
    pub fn turn(&self) -> impl Iterator<Item = RegionId> + '_ {
        let lanes = |is_stuck| self.lanes.iter().filter(move |(id, _)| id.is_stuck == is_stuck);
        lanes(false).chain(lanes(true)).flat_map(|(_, lane)| lane.turn())
    }

    /// The next `count` Regions of each lane, the most urgent lane first. However many urgent Regions have to
    /// wait, the others therefore get their turn.
    pub fn turns(&self, count: usize) -> Vec<(LaneId, Vec<RegionId>)> {
        self.lanes.iter().map(|(id, lane)| (*id, lane.turn().take(count).collect())).collect()
    }

    /// Starts the next turn of a lane with this Region.
    pub fn continue_with(&mut self, lane: LaneId, region: RegionId) {
        self.lanes.entry(lane).or_default().next = region;
    }

    /// Starts the next turn of a lane behind this Region.
    pub fn continue_after(&mut self, lane: LaneId, region: RegionId) {
        // Region IDs come from stores. After the largest possible ID, the turn starts again at 0.
        self.continue_with(lane, RegionId(region.0.wrapping_add(1)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(queue: &RepairQueue) -> Vec<u64> {
        queue.turn().map(|region| region.0).collect()
    }

    #[test]
    fn each_region_has_its_turn() {
        let mut queue = RepairQueue::default();
        for region in [7, 1, u64::MAX, 3] {
            queue.insert(RegionId(region), Urgency::Routine);
        }
        let lane = queue.lane(RegionId(1)).unwrap();
        assert_eq!(turn(&queue), [1, 3, 7, u64::MAX]);
        queue.continue_after(lane, RegionId(3));
        assert_eq!(turn(&queue), [7, u64::MAX, 1, 3]);
        queue.remove(RegionId(7));
        queue.continue_with(lane, RegionId(3));
        assert_eq!(turn(&queue), [3, u64::MAX, 1]);
        queue.continue_after(lane, RegionId(u64::MAX));
        assert_eq!(turn(&queue), [1, 3, u64::MAX]);
    }

    #[test]
    fn the_regions_closest_to_losing_their_quorum_come_first() {
        let mut queue = RepairQueue::default();
        (1..=5).for_each(|region| queue.insert(RegionId(region), Urgency::Routine));
        queue.set_stuck(RegionId(1));
        queue.insert(RegionId(4), Urgency::Endangered { spare: 1 });
        queue.insert(RegionId(5), Urgency::Endangered { spare: 0 });
        queue.set_stuck(RegionId(5));
        assert_eq!((turn(&queue), queue.len()), (vec![4, 2, 3, 5, 1], 5));
        let firsts: Vec<RegionId> = queue.turns(1).into_iter().flat_map(|(_, regions)| regions).collect();
        assert_eq!(firsts, [5, 4, 2, 1].map(RegionId));
    }
}
