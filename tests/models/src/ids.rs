//! Checks that no ID is given to two clients.
//!
//! IDs come in blocks that almost touch, so the set is stored as ranges. A new range begins only where PD
//! gave an ID to something else (a Region or a peer), or skipped IDs at a change of leader.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Mutex, PoisonError};

#[derive(Debug, Default)]
pub struct IdChecker {
    received: Mutex<ReceivedIds>,
}

#[derive(Debug, Default)]
struct ReceivedIds {
    /// First and last ID of each range, inclusive. Ranges neither touch nor overlap.
    ranges: BTreeMap<u64, u64>,
    taken: u64,
    duplicates: u64,
}

impl IdChecker {
    /// Records the IDs of one response. Returns how many of them were already given before.
    pub fn given(&self, ids: RangeInclusive<u64>) -> u64 {
        let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut first, mut last) = ids.into_inner();
        received.taken += last - first + 1;
        let mut repeated = 0;
        // Merges all ranges that touch or overlap.
        while let Some((&start, &end)) = received.ranges.range(..=last.saturating_add(1)).next_back()
            && end.saturating_add(1) >= first
        {
            repeated += (end.min(last) + 1).saturating_sub(start.max(first));
            received.ranges.remove(&start);
            (first, last) = (first.min(start), last.max(end));
        }
        received.ranges.insert(first, last);
        received.duplicates += repeated;
        repeated
    }

    pub fn taken(&self) -> u64 {
        self.received.lock().unwrap_or_else(PoisonError::into_inner).taken
    }

    /// Number of IDs that were given more than once.
    pub fn duplicates(&self) -> u64 {
        self.received.lock().unwrap_or_else(PoisonError::into_inner).duplicates
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn agrees_with_a_plain_set() {
        let mut random = StdRng::seed_from_u64(7);
        for _ in 0..200 {
            let (checker, mut plain) = (IdChecker::default(), BTreeSet::new());
            let mut duplicates = 0;
            for _ in 0..40 {
                let first = random.random_range(1..200);
                let ids = first..=first + random.random_range(0..8);
                let expected = ids.clone().filter(|id| !plain.insert(*id)).count() as u64;
                assert_eq!(checker.given(ids), expected);
                duplicates += expected;
            }
            assert_eq!(checker.duplicates(), duplicates);
            let received = checker.received.lock().unwrap();
            let kept: Vec<u64> = received.ranges.iter().flat_map(|(first, last)| *first..=*last).collect();
            assert!(kept.iter().eq(plain.iter()));
        }
    }

    #[test]
    fn blocks_that_touch_become_one() {
        let checker = IdChecker::default();
        for block in [1..=10, 21..=30, 11..=20] {
            assert_eq!(checker.given(block), 0);
        }
        assert_eq!(checker.received.lock().unwrap().ranges.len(), 1);
        assert_eq!(checker.taken(), 30);
        assert_eq!(checker.given(15..=15), 1);
    }
}
