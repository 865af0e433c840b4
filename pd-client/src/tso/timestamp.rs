//! Timestamps as values.

use std::fmt;

/// A timestamp of the cluster. It is above all that were returned before it was requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp {
    /// Milliseconds since 1970.
    pub physical_ms: i64,
    /// Counter within the millisecond, from 0 to 2^18 - 1.
    pub logical: i64,
}

impl Timestamp {
    /// Number of bits of the logical part in [`Timestamp::version`].
    pub const LOGICAL_BITS: u32 = 18;
    /// The lowest number that is too large for a logical part.
    pub const LOGICAL_END: i64 = 1 << Self::LOGICAL_BITS;

    /// The timestamp as one number, which TiKV uses as a version: `physical << 18 | logical`. The order stays
    /// the same.
    pub fn version(self) -> u64 {
        (self.physical_ms.cast_unsigned() << Self::LOGICAL_BITS) | self.logical.cast_unsigned()
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.physical_ms, self.logical)
    }
}

/// `count` timestamps of one response. They have the same millisecond and consecutive logical parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampRange {
    /// The highest timestamp, which is the only one in PD's response.
    pub last: Timestamp,
    /// Number of timestamps, at least 1.
    pub count: u32,
}

impl TimestampRange {
    /// The lowest timestamp.
    pub fn first(self) -> Timestamp {
        Timestamp {
            physical_ms: self.last.physical_ms,
            logical: self.last.logical - i64::from(self.count) + 1,
        }
    }

    /// All timestamps, from the lowest to the highest.
    pub fn iter(self) -> impl Iterator<Item = Timestamp> {
        let Timestamp { physical_ms, logical } = self.first();
        (0..i64::from(self.count)).map(move |i| Timestamp { physical_ms, logical: logical + i })
    }

    /// Splits off the lowest `count` timestamps. There must be at least as many.
    pub(crate) fn split_off_first(&mut self, count: u32) -> TimestampRange {
        debug_assert!(count <= self.count);
        let first = self.first();
        self.count -= count;
        let last =
            Timestamp { physical_ms: first.physical_ms, logical: first.logical + i64::from(count) - 1 };
        TimestampRange { last, count }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(physical_ms: i64, logical: i64) -> Timestamp {
        Timestamp { physical_ms, logical }
    }

    #[test]
    fn caller_i_of_n_gets_logical_minus_n_plus_1_plus_i() {
        let range = TimestampRange { last: at(7, 104), count: 5 };
        let all: Vec<_> = range.iter().collect();
        assert_eq!(all, [at(7, 100), at(7, 101), at(7, 102), at(7, 103), at(7, 104)]);
    }

    #[test]
    fn shares_are_cut_from_the_low_end_without_gap_or_overlap() {
        let mut rest = TimestampRange { last: at(7, 104), count: 5 };
        let a = rest.split_off_first(2);
        let b = rest.split_off_first(3);
        assert_eq!(a, TimestampRange { last: at(7, 101), count: 2 });
        assert_eq!(b, TimestampRange { last: at(7, 104), count: 3 });
        assert_eq!(rest.count, 0);
    }

    #[test]
    fn the_packed_form_keeps_the_order() {
        let steps = [at(1, 0), at(1, 1), at(1, Timestamp::LOGICAL_END - 1), at(2, 0), at(2, 5)];
        for pair in steps.windows(2) {
            assert!(pair[0] < pair[1] && pair[0].version() < pair[1].version());
        }
        assert_eq!(at(1, 2).version(), 262_146);
    }
}
