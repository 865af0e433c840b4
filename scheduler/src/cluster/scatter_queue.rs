//! The Regions whose scatter waits for the store limits.

use std::collections::BTreeMap;

use crate::model::{RegionId, Time};

/// Maximum number of waiting Regions. Further requests are rejected with the limit that they would wait for.
const REGIONS_MAX: usize = 16_384;
/// All waiting Regions are dropped when none has left the queue for this long, in ms.
const STUCK_MS: u64 = 600_000;

#[derive(Debug, Default)]
pub(crate) struct ScatterQueue {
    /// The name of each Region's group.
    groups: BTreeMap<RegionId, String>,
    /// The Region whose turn it was last.
    last: RegionId,
    progress_at: Time,
}

impl ScatterQueue {
    pub fn contains(&self, region: RegionId) -> bool {
        self.groups.contains_key(&region)
    }

    /// Returns false if the queue is full.
    pub fn insert(&mut self, region: RegionId, group: &str, now: Time) -> bool {
        if self.groups.is_empty() {
            self.progress_at = now;
        }
        let has_room = self.groups.len() < REGIONS_MAX || self.contains(region);
        if has_room {
            self.groups.insert(region, group.to_owned());
        }
        has_room
    }

    /// Returns false if the Region did not wait.
    pub fn remove(&mut self, region: RegionId, now: Time) -> bool {
        let has_waited = self.groups.remove(&region).is_some();
        if has_waited {
            self.progress_at = now;
        }
        has_waited
    }

    pub fn clear(&mut self) {
        self.groups.clear();
    }

    /// Empties the queue if it has made no progress for too long, and returns the Regions that it had.
    pub fn drop_if_stuck(&mut self, now: Time) -> Vec<RegionId> {
        let is_stuck = now.ms_since(self.progress_at) >= STUCK_MS;
        if is_stuck { std::mem::take(&mut self.groups).into_keys().collect() } else { Vec::new() }
    }

    /// The next `count` Regions with their groups. They take turns, so that one busy store does not hold up
    /// the others.
    pub fn turn(&mut self, count: usize) -> Vec<(RegionId, String)> {
        let later = self.groups.range(self.last..).filter(|(region, _)| **region != self.last);
        let all = later.chain(self.groups.range(..=self.last));
        let turn: Vec<_> = all.take(count).map(|(region, group)| (*region, group.clone())).collect();
        self.last = turn.last().map_or(self.last, |(region, _)| *region);
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queue_is_limited_in_length_and_time() {
        let mut queue = ScatterQueue::default();
        let accepted = (1..).take_while(|id| queue.insert(RegionId(*id), "t", Time(5))).count();
        assert_eq!(accepted, REGIONS_MAX);
        assert_eq!(queue.turn(1)[0].0, RegionId(1));
        assert_eq!(queue.drop_if_stuck(Time(STUCK_MS)), []);
        assert_eq!(queue.turn(1)[0].0, RegionId(2));
        assert_eq!(queue.drop_if_stuck(Time(STUCK_MS + 5)).len(), REGIONS_MAX);
        assert_eq!(queue.turn(1), []);
    }
}
