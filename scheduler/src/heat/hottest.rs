//! The hottest Regions of a store, by their reads or by their writes.

use std::collections::BTreeMap;

use super::average::Average;
use crate::model::{Load, RegionId, Time, Traffic};

/// Regions that are kept per store and kind of load. When the table is full, the Region with the lowest load
/// leaves.
const REGIONS_MAX: usize = 64;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HotRegion {
    pub load: Average,
    /// When the last report arrived.
    pub updated: Time,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Hottest(BTreeMap<RegionId, HotRegion>);

impl Hottest {
    pub fn get(&self, region: RegionId) -> Option<&HotRegion> {
        self.0.get(&region)
    }

    /// All Regions, ordered by ID.
    pub fn iter(&self) -> impl Iterator<Item = (RegionId, &HotRegion)> + '_ {
        self.0.iter().map(|(region, hot)| (*region, hot))
    }

    /// The next report of the Region replaces all earlier ones.
    pub fn restart(&mut self, region: RegionId) {
        if let Some(hot) = self.0.get_mut(&region) {
            hot.load.restart();
        }
    }

    pub fn retain(&mut self, stays: impl Fn(RegionId) -> bool) {
        self.0.retain(|region, _| stays(*region));
    }

    /// Adds a report of a hot Region. Returns the Region that had to leave for it. `least` is the lowest load
    /// of hot Regions.
    pub fn report(&mut self, region: RegionId, load: Load, least: Traffic, now: Time) -> Option<RegionId> {
        let is_full = self.0.len() >= REGIONS_MAX && !self.0.contains_key(&region);
        let heats = self.0.iter().map(|(region, hot)| (heat(hot.load.mean, least), *region));
        let coldest = if is_full { heats.min_by(|a, b| a.0.total_cmp(&b.0)) } else { None };
        if let Some((heat_of_coldest, coldest)) = coldest {
            if heat(load, least) <= heat_of_coldest {
                return None;
            }
            self.0.remove(&coldest);
        }
        let hot = self.0.entry(region).or_default();
        hot.load.add(load);
        hot.updated = now;
        coldest.map(|(_, region)| region)
    }
}

/// The load compared with the lowest one of hot Regions, in the measure where it is highest.
fn heat(load: Load, least: Traffic) -> f64 {
    let ratio = |value: f64, least: u64| value / least.max(1) as f64;
    ratio(load.bytes, least.bytes)
        .max(ratio(load.keys, least.keys))
        .max(ratio(load.queries, least.queries))
        .max(ratio(load.cpu_percent, least.cpu_percent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_keeps_the_hottest() {
        let least = Traffic { bytes: 10, keys: 10, ..Traffic::default() };
        let mut hottest = Hottest::default();
        let mut report = |region: u64, keys: f64| {
            let load = Load { bytes: 1.0, keys, ..Load::default() };
            hottest.report(RegionId(region), load, least, Time(region))
        };
        for region in 1..=REGIONS_MAX as u64 {
            assert_eq!(report(region, 100.0 + region as f64), None);
        }
        assert_eq!(report(100, 50.0), None, "it is colder than all others");
        assert_eq!(report(101, 900.0), Some(RegionId(1)));
        assert_eq!(report(101, 900.0), None, "it is there already");
        assert_eq!(hottest.iter().count(), REGIONS_MAX);
        assert!(hottest.get(RegionId(1)).is_none() && hottest.get(RegionId(100)).is_none());
        assert_eq!(hottest.get(RegionId(101)).unwrap().load.reports, 2);
    }
}
