//! The key space, divided into cells. Its size does not depend on the number of Regions, so it fits a strip
//! or a table.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The traffic of each cell on a logarithmic scale.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct HeatLane {
    /// Unit of `min` and `max`.
    pub unit: String,
    /// The smallest value above 0.
    pub min: f64,
    /// The largest value.
    pub max: f64,
    /// One byte per cell, in base64. 0 means no traffic, 1 to 254 are logarithmic between `min` and `max`,
    /// and 255 is unknown.
    pub v: String,
}

/// The traffic of the cells.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Heat {
    /// Bytes written per second.
    pub write: HeatLane,
    /// Bytes read per second.
    pub read: HeatLane,
}

/// Problems of the Regions in a cell, by kind. One Region may count for several kinds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Trouble {
    /// Regions without a majority of their voters. They can neither be read nor written.
    #[serde(default)]
    pub unavailable: u64,
    /// Regions with fewer voters than configured.
    pub missing: u64,
    /// Regions with a replica that is down, or on a store that sends no heartbeats.
    pub down: u64,
    /// Regions with a replica that is far behind.
    pub pending: u64,
    /// Regions with a replica on a store that is being removed.
    pub offline: u64,
    /// Regions with a learner, a surplus or misplaced voter, or an unfinished membership change.
    pub unplaced: u64,
    /// Key ranges without a Region.
    pub holes: u64,
    /// Regions with at least one of these problems.
    pub regions: u64,
    /// One of these Regions, for a `why` request. An unavailable one if there is any. Null if there are only
    /// ranges without a Region.
    pub example: Option<u64>,
}

/// The key space, divided into cells.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct KeyMap {
    /// Time of the map, in ms since 1970.
    pub as_of_ms: u64,
    /// Regions that were reported to this leader, in permille.
    pub heard_permille: u16,
    /// Borders of the cells in upper-case hex, one more than there are cells. An empty last border is the end
    /// of the key space.
    pub keys: Vec<String>,
    /// The same borders, decoded for people.
    #[serde(default)]
    pub key_texts: Vec<String>,
    /// Number of Regions that start in each cell.
    pub regions: Vec<u64>,
    /// Size in bytes of the Regions that start in each cell.
    pub bytes: Vec<u64>,
    /// The store that leads all Regions of the cell, or 0 if several stores do.
    pub leader: Vec<u64>,
    /// Regions of the cell that its most frequent leader store leads, in permille.
    pub leader_permille: Vec<u16>,
    pub heat: Heat,
    /// The placement rules of each cell, as an index into `rules`.
    pub rule: Vec<u32>,
    /// Names of placement rules, such as `pd/default`. A cell with several rules has one text for all of
    /// them, such as `pd/default, tiflash/*`.
    pub rules: Vec<String>,
    /// Problems, by cell number.
    // JSON objects have only strings as keys.
    #[schema(value_type = BTreeMap<String, Trouble>)]
    pub trouble: BTreeMap<u64, Trouble>,
    /// Number of running operators, by cell number.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub ops: BTreeMap<u64, u64>,
}

impl HeatLane {
    /// Converts values to one byte each. 0 stays 0, and the others are on a logarithmic scale between the
    /// smallest and the largest.
    pub fn of(unit: &str, values: impl Iterator<Item = f64> + Clone) -> HeatLane {
        let warm = values.clone().filter(|value| *value > 0.0);
        let (min, max) =
            warm.fold((f64::INFINITY, 0.0_f64), |(min, max), value| (min.min(value), max.max(value)));
        let (min, span) = if max > 0.0 { (min, (max / min).ln()) } else { (0.0, 0.0) };
        let step = |value: f64| {
            if value <= 0.0 {
                0
            } else if span == 0.0 {
                254
            } else {
                // The result is 1 to 254, so it fits into a byte.
                (1.0 + 253.0 * ((value / min).ln() / span).clamp(0.0, 1.0)).round() as u8
            }
        };
        let bytes: Vec<u8> = values.map(step).collect();
        HeatLane { unit: unit.to_owned(), min, max, v: STANDARD.encode(bytes) }
    }

    /// The byte of each cell. Empty if they cannot be read.
    #[must_use]
    pub fn cells(&self) -> Vec<u8> {
        STANDARD.decode(&self.v).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heat_is_logarithmic_and_nothing_stays_nothing() {
        let lane = HeatLane::of("bytes/s", [0.0, 1.0, 10.0, 100.0].into_iter());
        assert_eq!(lane.cells(), [0, 1, 128, 254]);
        assert_eq!((lane.min, lane.max), (1.0, 100.0));
        let cold = HeatLane::of("bytes/s", [0.0; 2].into_iter());
        assert_eq!((cold.cells(), cold.max), (vec![0, 0], 0.0));
    }
}
