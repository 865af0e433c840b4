//! The Regions whose scatter waits for the store limits, or for an operator of the balance.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{RegionId, Time};

/// Maximum number of waiting Regions. Further requests are rejected with the limit that they would wait for.
const REGIONS_MAX: usize = 16_384;
/// All waiting Regions are dropped when none has left the queue for this long, in ms.
const STUCK_MS: u64 = 600_000;

/// The name of a Region's group, and whether its scatter skips the store limits.
type Request = (String, bool);

#[derive(Debug, Default)]
pub(crate) struct ScatterQueue {
    requests: BTreeMap<RegionId, Request>,
    /// The Regions whose operator has ended since the last turn.
    freed: BTreeSet<RegionId>,
    /// The Region whose turn it was last.
    last: RegionId,
    progress_at: Time,
}

impl ScatterQueue {
    pub fn contains(&self, region: RegionId) -> bool {
        self.requests.contains_key(&region)
    }

    /// Returns false if the queue is full.
    pub fn insert(&mut self, region: RegionId, request: Request, now: Time) -> bool {
        if self.requests.is_empty() {
            self.progress_at = now;
        }
        let has_room = self.requests.len() < REGIONS_MAX || self.contains(region);
        if has_room {
            self.requests.insert(region, request);
        }
        has_room
    }

    /// Returns false if the Region did not wait.
    pub fn remove(&mut self, region: RegionId, now: Time) -> bool {
        let has_waited = self.requests.remove(&region).is_some();
        if has_waited {
            self.progress_at = now;
        }
        has_waited
    }

    /// Lets a waiting Region go first, before the balance can take it again.
    pub fn operator_ended(&mut self, region: RegionId) {
        if self.contains(region) {
            self.freed.insert(region);
        }
    }

    pub fn clear(&mut self) {
        self.requests.clear();
    }

    /// Empties the queue if it has made no progress for too long, and returns the Regions that it had.
    pub fn drop_if_stuck(&mut self, now: Time) -> Vec<RegionId> {
        let is_stuck = now.ms_since(self.progress_at) >= STUCK_MS;
        if is_stuck { std::mem::take(&mut self.requests).into_keys().collect() } else { Vec::new() }
    }

    /// The Regions whose operator has just ended, and the next `count` others. Those take turns, so that one
    /// busy store does not hold up the rest.
    pub fn turn(&mut self, count: usize) -> Vec<(RegionId, Request)> {
        let later = self.requests.range(self.last..).filter(|(region, _)| **region != self.last);
        let all = later.chain(self.requests.range(..=self.last));
        let turn: Vec<_> = all.take(count).map(|(region, _)| *region).collect();
        self.last = turn.last().copied().unwrap_or(self.last);
        let freed = std::mem::take(&mut self.freed);
        let regions = freed.iter().chain(turn.iter().filter(|region| !freed.contains(region)));
        regions.filter_map(|region| Some((*region, self.requests.get(region)?.clone()))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queue_is_limited_in_length_and_time() {
        let mut queue = ScatterQueue::default();
        let accepted =
            (1..).take_while(|id| queue.insert(RegionId(*id), ("t".into(), false), Time(5))).count();
        assert_eq!(accepted, REGIONS_MAX);
        assert_eq!(queue.turn(1)[0].0, RegionId(1));
        assert_eq!(queue.drop_if_stuck(Time(STUCK_MS)), []);
        assert_eq!(queue.turn(1)[0].0, RegionId(2));
        queue.operator_ended(RegionId(9));
        assert_eq!(queue.turn(0)[0].0, RegionId(9));
        assert_eq!(queue.turn(0), []);
        assert_eq!(queue.drop_if_stuck(Time(STUCK_MS + 5)).len(), REGIONS_MAX);
        assert_eq!(queue.turn(1), []);
    }
}
