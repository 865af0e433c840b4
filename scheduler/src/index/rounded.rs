//! Counters in 32 bits, so that the data of a Region fits into one cache line. Values below 2^30 are exact.
//! Larger ones are rounded down by less than one part in eight million, about 100 bytes per GB.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// Bits for the value. The two bits above them select the unit.
const VALUE_BITS: u32 = 30;
/// The units are 1, 2^7, 2^14 and 2^21.
const UNIT_BITS: u32 = 7;
const UNIT_MAX: u32 = 3;
/// The largest value, about 2^51. Higher values are stored as this one.
const VALUE_MAX: u64 = ((1 << VALUE_BITS) - 1) << (UNIT_BITS * UNIT_MAX);

#[derive(Debug, Default)]
pub(super) struct Rounded(AtomicU32);

impl Rounded {
    pub fn load(&self) -> u64 {
        let packed = self.0.load(Relaxed);
        u64::from(packed & ((1 << VALUE_BITS) - 1)) << (UNIT_BITS * (packed >> VALUE_BITS))
    }

    pub fn store(&self, value: u64) {
        let value = value.min(VALUE_MAX);
        // One unit higher for every 7 bits that do not fit, rounded up.
        let unit = (u64::BITS - value.leading_zeros()).saturating_sub(VALUE_BITS).div_ceil(UNIT_BITS);
        self.0.store((value >> (UNIT_BITS * unit)) as u32 | unit << VALUE_BITS, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_values_are_exact_and_large_ones_rounded() {
        let counter = Rounded::default();
        let through = |value| {
            counter.store(value);
            counter.load()
        };
        for bit in 0..=VALUE_MAX.ilog2() {
            for value in [(1_u64 << bit) - 1, 1 << bit, (1 << bit) + 1] {
                let kept = through(value);
                let lost = value - kept;
                assert!(lost == 0 || value >= 1 << VALUE_BITS, "{value} is kept as {kept}");
                assert!(lost <= value >> 23, "{value} is kept as {kept}");
            }
        }
        assert_eq!(through(VALUE_MAX), VALUE_MAX);
        assert_eq!(through(u64::MAX), VALUE_MAX);
    }
}
