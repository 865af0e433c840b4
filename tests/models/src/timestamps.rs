//! Checks the timestamps of all clients. No timestamp is given twice, and none is lower than or equal to one
//! that was served before the request was sent.
//!
//! The checker needs little memory. Each request remembers the highest response at its beginning, its floor,
//! and a response at or below the floor is an error. So only responses above the lowest floor of the open
//! requests can still be repeated unnoticed, and only those are kept.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use pd_client::{Timestamp, TimestampRange};

#[derive(Debug, Default)]
pub struct TimestampChecker {
    received: Mutex<ReceivedTimestamps>,
}

#[derive(Debug, Default)]
struct ReceivedTimestamps {
    /// The highest response so far as a 64-bit timestamp. 0 before the first.
    highest: u64,
    /// Number of open requests per floor.
    open: BTreeMap<u64, u32>,
    /// First and last timestamp of the responses above the lowest floor, inclusive.
    ranges: BTreeMap<u64, u64>,
    taken: u64,
    fallbacks: u64,
}

/// A request that is not served yet.
#[derive(Debug)]
#[must_use = "an open question keeps responses in memory"]
pub struct Question {
    floor: u64,
}

impl TimestampChecker {
    /// Call this before the request is sent.
    pub fn ask(&self) -> Question {
        let mut received = self.lock();
        let floor = received.highest;
        *received.open.entry(floor).or_default() += 1;
        Question { floor }
    }

    /// Records that the request failed.
    pub fn no_response(&self, question: &Question) {
        self.lock().close(question.floor);
    }

    /// Records a response. Returns how many of its timestamps are wrong.
    pub fn respond(&self, question: &Question, range: TimestampRange) -> u64 {
        let (first, last) = (range.first().version(), range.last.version());
        let mut received = self.lock();
        let below = if first > question.floor { 0 } else { question.floor.min(last) - first + 1 };
        let repeated = received.repeated(first.max(question.floor + 1), last);
        let wrong = below + repeated;
        received.taken += u64::from(range.count);
        received.fallbacks += wrong;
        received.highest = received.highest.max(last);
        received.ranges.insert(first, last);
        received.close(question.floor);
        wrong
    }

    /// Records that the client rejected a response because its timestamp went back.
    pub fn refused(&self, question: &Question, _got: Timestamp) {
        let mut received = self.lock();
        received.fallbacks += 1;
        received.close(question.floor);
    }

    pub fn taken(&self) -> u64 {
        self.lock().taken
    }

    /// Number of timestamps that went back or were given twice.
    pub fn fallbacks(&self) -> u64 {
        self.lock().fallbacks
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, ReceivedTimestamps> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ReceivedTimestamps {
    /// Returns how many timestamps of `first..=last` are known already.
    fn repeated(&self, first: u64, last: u64) -> u64 {
        let mut count = 0;
        for (&start, &end) in self.ranges.range(..=last).rev() {
            // Correct ranges do not overlap, so all earlier ranges end below `first`, too.
            if end < first {
                break;
            }
            count += end.min(last) - start.max(first) + 1;
        }
        count
    }

    fn close(&mut self, floor: u64) {
        if let Some(count) = self.open.get_mut(&floor) {
            *count -= 1;
            if *count == 0 {
                self.open.remove(&floor);
            }
        }
        let lowest = self.open.keys().next().copied().unwrap_or(self.highest);
        while let Some(entry) = self.ranges.first_entry()
            && *entry.get() <= lowest
        {
            entry.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(physical_ms: i64, first: i64, last: i64) -> TimestampRange {
        let count = u32::try_from(last - first + 1).unwrap();
        TimestampRange { last: Timestamp { physical_ms, logical: last }, count }
    }

    #[test]
    fn rising_responses_are_fine_and_leave_nothing_behind() {
        let checker = TimestampChecker::default();
        for ms in 1..1_000 {
            let question = checker.ask();
            assert_eq!(checker.respond(&question, range(ms, 0, 99)), 0);
        }
        assert_eq!((checker.taken(), checker.fallbacks()), (99_900, 0));
        assert!(checker.lock().ranges.is_empty());
    }

    #[test]
    fn open_questions_may_be_served_in_any_order() {
        let checker = TimestampChecker::default();
        let (early, late) = (checker.ask(), checker.ask());
        assert_eq!(checker.respond(&late, range(5, 3, 4)), 0);
        assert_eq!(checker.respond(&early, range(5, 0, 2)), 0);
        assert_eq!(checker.fallbacks(), 0);
    }

    #[test]
    fn a_response_below_one_known_before_the_question_went_back() {
        let checker = TimestampChecker::default();
        let question = checker.ask();
        assert_eq!(checker.respond(&question, range(5, 0, 9)), 0);
        let question = checker.ask();
        assert_eq!(checker.respond(&question, range(5, 8, 11)), 2);
        let question = checker.ask();
        assert_eq!(checker.respond(&question, range(4, 0, 0)), 1);
        assert_eq!(checker.fallbacks(), 3);
    }

    #[test]
    fn two_open_questions_must_not_get_the_same() {
        let checker = TimestampChecker::default();
        let (one, other) = (checker.ask(), checker.ask());
        assert_eq!(checker.respond(&one, range(5, 0, 4)), 0);
        assert_eq!(checker.respond(&other, range(5, 4, 6)), 1);
        assert_eq!(checker.fallbacks(), 1);
    }

    #[test]
    fn a_question_that_stays_open_keeps_what_could_repeat() {
        let checker = TimestampChecker::default();
        let slow = checker.ask();
        for ms in 1..10 {
            let question = checker.ask();
            assert_eq!(checker.respond(&question, range(ms, 0, 0)), 0);
        }
        assert_eq!(checker.respond(&slow, range(7, 0, 0)), 1);
        assert!(checker.lock().ranges.is_empty());
    }
}
