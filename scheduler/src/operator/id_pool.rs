//! IDs that the caller has reserved. The planner uses them in order. It cannot allocate IDs itself, because
//! that needs a durable counter.

use std::collections::{BTreeMap, VecDeque};

use super::Step;
use crate::model::{Peer, PeerId, StoreId, Time};
use crate::refusal::Refusal;

/// The planner requests more IDs when it has fewer than this.
const LOW_WATER: u64 = 128;
/// IDs per request.
const REQUEST: u64 = 512;
/// A request without a response is repeated after this time in ms.
const ASK_AGAIN_MS: u64 = 5_000;

/// A range of reserved IDs: `count` consecutive numbers from `first` on. They are used for peers and Regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdRange {
    /// Never 0.
    pub first: u64,
    pub count: u64,
}

#[derive(Debug, Default)]
pub(crate) struct IdPool {
    ranges: VecDeque<IdRange>,
    available: u64,
    asked: Option<Time>,
    /// IDs up to this one are not used.
    above: u64,
}

impl IdPool {
    pub fn add(&mut self, range: IdRange) {
        self.asked = None;
        if range.count > 0 && range.first > self.above {
            self.available += range.count;
            self.ranges.push_back(range);
        }
    }

    /// Drops the IDs up to this one, and does not accept them later.
    pub fn use_above(&mut self, id: u64) {
        self.above = self.above.max(id);
        let ranges = std::mem::take(&mut self.ranges);
        self.available = 0;
        ranges.into_iter().for_each(|range| self.add(range));
    }

    pub fn available(&self) -> u64 {
        self.available
    }

    /// The next ID, if the pool has one. IDs are used in order, so all Regions that came from splits have
    /// lower IDs. A Region that a recovery or a tool has created can have a higher one, until `use_above`
    /// drops the IDs below it.
    pub fn next_id(&self) -> Option<u64> {
        self.ranges.front().map(|range| range.first)
    }

    /// Refuses with `IdsLacking` if there are fewer IDs than this.
    pub fn check(&self, needed: u64) -> Result<(), Refusal> {
        let available = self.available;
        if needed > available { Err(Refusal::IdsLacking { needed, available }) } else { Ok(()) }
    }

    /// The next ID. None when the pool is empty.
    pub fn take(&mut self) -> Option<u64> {
        let range = self.ranges.front_mut()?;
        let id = range.first;
        // The range may end at the largest possible ID. The wrapped value is never used then.
        range.first = range.first.wrapping_add(1);
        range.count -= 1;
        self.available -= 1;
        if range.count == 0 {
            self.ranges.pop_front();
        }
        Some(id)
    }

    /// Assigns IDs to the new peers in the steps. They still have ID 0, and their stores distinguish them.
    /// The error is `IdsLacking`.
    pub fn name_new_peers(&mut self, mut steps: Vec<Step>) -> Result<Vec<Step>, Refusal> {
        let mut ids: BTreeMap<StoreId, PeerId> = BTreeMap::new();
        for step in &steps {
            if let Step::AddLearner(peer) = step
                && peer.id == PeerId(0)
            {
                ids.insert(peer.store, PeerId(0));
            }
        }
        let (needed, available) = (ids.len() as u64, self.available);
        self.check(needed)?;
        for id in ids.values_mut() {
            *id = PeerId(self.take().ok_or(Refusal::IdsLacking { needed, available })?);
        }
        let name = |peer: &mut Peer| {
            if peer.id == PeerId(0)
                && let Some(id) = ids.get(&peer.store)
            {
                peer.id = *id;
            }
        };
        for step in &mut steps {
            match step {
                Step::AddLearner(peer) | Step::PromoteLearner(peer) | Step::RemovePeer(peer) => name(peer),
                Step::TransferLeader { to, .. } => name(to),
                Step::EnterJoint { promote, demote } | Step::LeaveJoint { promote, demote } => {
                    promote.iter_mut().chain(demote).for_each(name);
                }
                Step::SwitchWitness(_) | Step::SplitRegion { .. } | Step::MergeRegion { .. } => {}
            }
        }
        Ok(steps)
    }

    /// How many IDs to request now. None when no request is due.
    pub fn ask(&mut self, now: Time) -> Option<u64> {
        if self.available >= LOW_WATER || self.asked.is_some_and(|at| now.ms_since(at) < ASK_AGAIN_MS) {
            return None;
        }
        self.asked = Some(now);
        Some(REQUEST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_come_in_order_and_more_are_asked_for_once() {
        let mut pool = IdPool::default();
        assert_eq!(pool.ask(Time(0)), Some(REQUEST));
        assert_eq!(pool.ask(Time(ASK_AGAIN_MS - 1)), None);
        assert_eq!(pool.ask(Time(ASK_AGAIN_MS)), Some(REQUEST));
        pool.add(IdRange { first: 7, count: 2 });
        pool.add(IdRange { first: 100, count: LOW_WATER });
        assert_eq!(pool.ask(Time(0)), None);
        assert_eq!([pool.take(), pool.take(), pool.take()], [Some(7), Some(8), Some(100)]);
        assert_eq!(pool.available(), LOW_WATER - 1);
        assert_eq!(pool.ask(Time(0)), Some(REQUEST));
    }

    #[test]
    fn a_new_peer_has_the_same_id_in_all_steps() {
        let mut pool = IdPool::default();
        let new = Peer::learner(PeerId(0), StoreId(4));
        let steps = vec![Step::AddLearner(new), Step::PromoteLearner(new)];
        let refused = pool.name_new_peers(steps.clone());
        assert_eq!(refused, Err(Refusal::IdsLacking { needed: 1, available: 0 }));
        pool.add(IdRange { first: 7, count: 2 });
        let named = Peer { id: PeerId(7), ..new };
        let steps = pool.name_new_peers(steps);
        assert_eq!(steps, Ok(vec![Step::AddLearner(named), Step::PromoteLearner(named)]));
        assert_eq!(pool.available(), 1);
    }

    #[test]
    fn ids_that_somebody_else_has_used_are_dropped() {
        let mut pool = IdPool::default();
        pool.add(IdRange { first: 7, count: 2 });
        pool.use_above(1_000);
        // This range was reserved before.
        pool.add(IdRange { first: 9, count: 2 });
        assert_eq!((pool.available(), pool.take()), (0, None));
        pool.add(IdRange { first: 1_001, count: 1 });
        assert_eq!(pool.take(), Some(1_001));
    }

    #[test]
    fn the_greatest_id_is_given_too() {
        let mut pool = IdPool::default();
        pool.add(IdRange { first: u64::MAX - 1, count: 2 });
        assert_eq!([pool.take(), pool.take(), pool.take()], [Some(u64::MAX - 1), Some(u64::MAX), None]);
    }
}
