//! Scores that show how full and how busy a store is, as in tikv/pd's tools and dashboards.

use scheduler::StoreSummary;

use crate::stores::StoreHeartbeat;

/// Smaller weights count as this one, so that a score is always a finite number.
const WEIGHT_MIN: f64 = 1e-6;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scores {
    /// Sum of the sizes of its Regions, higher when little space is free.
    pub region: f64,
    /// Number of its leaders, divided by the leader weight.
    pub leader: f64,
}

impl Scores {
    /// `stats` is the last heartbeat of the store. A store that the planner does not know has no Regions.
    pub fn of(stats: &StoreHeartbeat, summary: Option<&StoreSummary>) -> Self {
        let size_mib = summary.map_or(0, |summary| summary.region_size_bytes.div_ceil(1 << 20));
        let region_weight = summary.map_or(1.0, |summary| summary.region_weight.as_f64());
        let leader = |summary: &StoreSummary| {
            summary.leader_count as f64 / summary.leader_weight.as_f64().max(WEIGHT_MIN)
        };
        Self {
            region: region_score(stats.capacity, stats.available, size_mib) / region_weight.max(WEIGHT_MIN),
            leader: summary.map_or(0.0, leader),
        }
    }
}

/// The Region score: the size of a store's Regions (in MiB), which counts more when less space is free.
fn region_score(capacity: u64, available: u64, size_mib: u64) -> f64 {
    const GIB: f64 = (1_u64 << 30) as f64;
    // K, M, B and the least free space in version 2 of tikv/pd's formula.
    const BASE: f64 = 1.0;
    const STEEPNESS: f64 = 256.0;
    const FULL: f64 = 1e10;
    const FREE_MIN_GIB: f64 = 50.0;
    const LOW_SPACE: f64 = 0.2;
    let (capacity, available) = (capacity as f64 / GIB, available as f64 / GIB);
    let size = size_mib as f64;
    let free_min = FREE_MIN_GIB.max(capacity * LOW_SPACE);
    if available >= capacity || capacity < 1.0 {
        size
    } else if available > free_min {
        let left = available - free_min + 1.0;
        (BASE + STEEPNESS * (capacity.ln() - left.ln()) / (capacity - left)) * size
    } else {
        (BASE + STEEPNESS * capacity.ln() / capacity) * size + FULL * (free_min - available) / free_min
    }
}

#[cfg(test)]
mod tests {
    use super::region_score;

    #[test]
    fn the_score_is_the_one_that_users_know() {
        const GIB: u64 = 1 << 30;
        // Values recorded from tikv/pd.
        for (capacity, available, size, score) in [
            (110, 65, 1343, 8_394.325_214_750_474),
            (120, 70, 1350, 7_434.547_392_204_647),
            (140, 80, 1349, 6_125.694_345_393_294_5),
            (160, 90, 1335, 5_245.428_685_524_776),
        ] {
            let ours = region_score(capacity * GIB, available * GIB, size);
            assert!((ours - score).abs() < 1e-6 * score, "{ours} {score}");
        }
        assert!((region_score(0, 0, 7) - 7.0).abs() < f64::EPSILON);
    }
}
