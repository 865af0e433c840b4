//! Allocates timestamps. It reads no clock and uses no threads, so that each case can be tested.

use pd_kv::state::TimestampBound;

use super::{LOGICAL_END, Timestamp};

const NS_PER_MS: u64 = 1_000_000;
/// Timestamps stop following the clock this far below the bound, so that they go on while a stalled disk
/// delays the next one.
const RESERVE_MS: i64 = 100;

/// The milliseconds in which a leader may allocate timestamps in its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampWindow {
    pub term: u64,
    /// The first millisecond. No timestamp of an earlier term is in it or after it.
    pub start_ms: i64,
    /// The first millisecond that must not be used.
    pub bound_ms: i64,
}

impl TimestampWindow {
    /// The whole milliseconds within a bound.
    pub fn new(term: u64, bound: TimestampBound) -> Self {
        let ms = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
        Self {
            term,
            start_ms: ms(bound.start_ns.div_ceil(NS_PER_MS)),
            bound_ms: ms(bound.bound_ns / NS_PER_MS),
        }
    }
}

/// Remembers the last timestamp, so that the next one is higher, whatever the clock says.
#[derive(Debug, Default)]
pub(super) struct Allocator {
    last: Timestamp,
}

impl Allocator {
    pub(super) fn last(&self) -> Timestamp {
        self.last
    }

    /// Lets the next timestamp be above `target`.
    pub(super) fn advance(&mut self, target: Timestamp) {
        self.last = self.last.max(target);
    }

    /// Allocates `count` consecutive timestamps and returns the highest. `None` if they do not fit below the
    /// bound.
    ///
    /// The physical part follows the clock and never falls. It runs ahead of the clock only if the counter of
    /// a millisecond is used up, or if the window starts later.
    pub(super) fn allocate(&mut self, window: TimestampWindow, now_ms: i64, count: u32) -> Option<Timestamp> {
        let newest = now_ms.min(window.bound_ms - RESERVE_MS).max(window.start_ms);
        let base = if newest > self.last.physical_ms {
            Timestamp { physical_ms: newest, logical: 0 }
        } else {
            self.last
        };
        let next = if base.logical + count < LOGICAL_END {
            Timestamp { logical: base.logical + count, ..base }
        } else {
            Timestamp { physical_ms: base.physical_ms + 1, logical: count }
        };
        if next.physical_ms >= window.bound_ms {
            return None;
        }
        self.last = next;
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, proptest};

    use super::*;

    const WINDOW: TimestampWindow = TimestampWindow { term: 1, start_ms: 100, bound_ms: 203 };

    fn at(physical_ms: i64, logical: u32) -> Option<Timestamp> {
        Some(Timestamp { physical_ms, logical })
    }

    #[test]
    fn the_counter_runs_within_a_millisecond_and_spills_into_the_next() {
        let mut allocator = Allocator::default();
        assert_eq!(allocator.allocate(WINDOW, 50, 1), at(100, 1), "not before the start of the window");
        assert_eq!(allocator.allocate(WINDOW, 50, 10), at(100, 11));
        assert_eq!(allocator.allocate(WINDOW, 101, 1), at(101, 1));
        assert_eq!(allocator.allocate(WINDOW, 100, 1), at(101, 2), "the clock fell");
        assert_eq!(allocator.allocate(WINDOW, 101, LOGICAL_END - 1), at(102, LOGICAL_END - 1));
        let next_term = TimestampWindow { term: 2, start_ms: 203, bound_ms: 400 };
        assert_eq!(allocator.allocate(next_term, 0, 1), at(203, 1));
        allocator.advance(Timestamp { physical_ms: 300, logical: 7 });
        allocator.advance(Timestamp { physical_ms: 210, logical: 9 });
        assert_eq!(allocator.allocate(next_term, 220, 1), at(300, 8));
    }

    #[test]
    fn a_clock_beyond_the_bound_leaves_a_reserve() {
        let (mut allocator, all) = (Allocator::default(), LOGICAL_END - 1);
        for physical_ms in 103..203 {
            assert_eq!(allocator.allocate(WINDOW, 900, all), at(physical_ms, all));
        }
        assert_eq!(allocator.allocate(WINDOW, 900, 1), None);
        assert_eq!(allocator.allocate(TimestampWindow { bound_ms: 205, ..WINDOW }, 900, 1), at(203, 1));
    }

    #[test]
    fn windows_hold_whole_milliseconds() {
        let bound = TimestampBound { start_ns: 1_000_001, bound_ns: 9_999_999 };
        assert_eq!(TimestampWindow::new(7, bound), TimestampWindow { term: 7, start_ms: 2, bound_ms: 9 });
        let huge = TimestampBound { start_ns: u64::MAX, bound_ns: u64::MAX };
        assert!(TimestampWindow::new(7, huge).bound_ms <= TimestampWindow::new(7, huge).start_ms);
    }

    proptest! {
        #[test]
        fn timestamps_rise_over_terms_and_clock_steps(
            steps in prop::collection::vec((-50i64..50, 1u32..LOGICAL_END, any::<prop::sample::Index>()), 1..200)
        ) {
            let mut window = TimestampWindow { term: 1, start_ms: 1_000, bound_ms: 1_010 };
            let mut leaders = [Allocator::default(), Allocator::default()];
            let mut leading = 0;
            let mut last = Timestamp::default();
            for (drift, count, dice) in steps {
                match dice.index(20) {
                    // Another leader takes over, and starts at the bound.
                    0 => {
                        leading = 1 - leading;
                        window = TimestampWindow {
                            term: window.term + 1,
                            start_ms: window.bound_ms,
                            bound_ms: window.bound_ms + 10,
                        };
                    }
                    1..=3 => window.bound_ms += 5,
                    _ => {}
                }
                if let Some(highest) = leaders[leading].allocate(window, last.physical_ms + drift, count) {
                    let lowest = Timestamp { logical: highest.logical - count + 1, ..highest };
                    assert!(lowest > last, "{lowest:?} after {last:?}");
                    assert!(highest.logical < LOGICAL_END && highest.logical >= count);
                    assert!(highest.physical_ms < window.bound_ms && highest.physical_ms >= window.start_ms);
                    last = highest;
                }
            }
        }
    }
}
