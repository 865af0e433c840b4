//! The Regions whose scatter waits for the store limits or for an operator of the balance, or has to be
//! planned again.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{RegionId, Time};

/// Maximum number of waiting Regions. Further requests are rejected with the limit that they would wait for.
const REGIONS_MAX: usize = 16_384;
/// All waiting Regions are dropped when none has left the queue for this long, in ms.
const STUCK_MS: u64 = 600_000;
/// For this time in ms after a request, a scatter that fails is planned again, and its client is told to wait
/// for it. The Java client fails after waiting for 5 min.
const AWAITED_MS: u64 = 240_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScatterRequest {
    pub group: String,
    pub skips_limits: bool,
    pub asked: Time,
}

impl ScatterRequest {
    fn is_awaited(&self, now: Time) -> bool {
        now.ms_since(self.asked) < AWAITED_MS
    }
}

#[derive(Debug, Default)]
pub(crate) struct ScatterQueue {
    requests: BTreeMap<RegionId, ScatterRequest>,
    /// The requests whose operators run.
    started: BTreeMap<RegionId, ScatterRequest>,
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

    /// True if the Region waits, and its client should too.
    pub fn is_awaited(&self, region: RegionId, now: Time) -> bool {
        self.requests.get(&region).is_some_and(|request| request.is_awaited(now))
    }

    /// Returns false if the queue is full.
    pub fn insert(&mut self, region: RegionId, request: ScatterRequest, now: Time) -> bool {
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

    /// Keeps a request until its operator ends.
    pub fn operator_started(&mut self, region: RegionId, request: ScatterRequest, now: Time) {
        self.remove(region, now);
        self.started.insert(region, request);
    }

    /// Queues a scatter again that has failed, and lets a waiting Region go first, before the balance can
    /// take it.
    pub fn operator_ended(&mut self, region: RegionId, is_finished: bool, now: Time) {
        if let Some(failed) = self.started.remove(&region).filter(|it| !is_finished && it.is_awaited(now)) {
            self.insert(region, failed, now);
        }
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
    pub fn turn(&mut self, count: usize) -> Vec<(RegionId, ScatterRequest)> {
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
        let request = ScatterRequest { group: "t".into(), skips_limits: false, asked: Time(5) };
        let accepted = (1..).take_while(|id| queue.insert(RegionId(*id), request.clone(), Time(5))).count();
        assert!(queue.is_awaited(RegionId(1), Time(AWAITED_MS)));
        assert!(!queue.is_awaited(RegionId(1), Time(AWAITED_MS + 5)));
        assert_eq!(accepted, REGIONS_MAX);
        assert_eq!(queue.turn(1)[0].0, RegionId(1));
        assert_eq!(queue.drop_if_stuck(Time(STUCK_MS)), []);
        assert_eq!(queue.turn(1)[0].0, RegionId(2));
        queue.operator_ended(RegionId(9), true, Time(5));
        assert_eq!(queue.turn(0)[0].0, RegionId(9));
        assert_eq!(queue.turn(0), []);
        assert_eq!(queue.drop_if_stuck(Time(STUCK_MS + 5)).len(), REGIONS_MAX);
        assert_eq!(queue.turn(1), []);
    }
}
