//! The hottest Regions of a store, by their reads or by their writes.

use std::collections::BTreeMap;

use crate::model::{Load, RegionId, Time, Traffic};

/// Regions that are kept per store and kind of load. When the table is full, the Region with the lowest load
/// leaves.
const REGIONS_MAX: usize = 64;

/// The mean load of a Region covers about this many reports.
const MEAN_REPORTS: u64 = 3;
/// A load that rises or falls by this factor is a new load.
pub(super) const NEW_LOAD_FACTOR: f64 = 2.0;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HotRegion {
    pub mean: Load,
    pub reports: u64,
    /// Since when the Region has had about this load or more.
    pub since: Time,
    /// When the last report arrived, and the one before it.
    pub updated: Time,
    pub previous: Time,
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

    /// The bytes per second of the Region that has the fewest. None unless the table is full.
    pub fn least_bytes(&self) -> Option<f64> {
        self.0.values().map(|hot| hot.mean.bytes).reduce(f64::min).filter(|_| self.0.len() >= REGIONS_MAX)
    }

    /// The next report of the Region replaces all earlier ones.
    pub fn restart(&mut self, region: RegionId) {
        if let Some(hot) = self.0.get_mut(&region) {
            hot.reports = 0;
        }
    }

    pub fn retain(&mut self, stays: impl Fn(RegionId) -> bool) {
        self.0.retain(|region, _| stays(*region));
    }

    /// Adds a report of a hot Region. Returns the Region that had to leave for it. `least` is the lowest load
    /// of hot Regions.
    pub fn report(&mut self, region: RegionId, load: Load, least: Traffic, now: Time) -> Option<RegionId> {
        let is_full = self.0.len() >= REGIONS_MAX && !self.0.contains_key(&region);
        let heats = self.0.iter().map(|(region, hot)| (heat(hot.mean, least), *region));
        let coldest = if is_full { heats.min_by(|a, b| a.0.total_cmp(&b.0)) } else { None };
        if let Some((heat_of_coldest, coldest)) = coldest {
            if heat(load, least) <= heat_of_coldest {
                return None;
            }
            self.0.remove(&coldest);
        }
        let hot = self.0.entry(region).or_default();
        let (new, old) = (heat(load, least), heat(hot.mean, least));
        let (has_risen, has_fallen) = (new > old * NEW_LOAD_FACTOR, new * NEW_LOAD_FACTOR < old);
        // The first report usually began before the load did, so the second one replaces it.
        let count = if has_risen || has_fallen { 1 } else { hot.reports.clamp(1, MEAN_REPORTS) };
        hot.mean = hot.mean.with(load, |mean, new| mean + (new - mean) / count as f64);
        hot.previous = if hot.updated == Time(0) { now } else { hot.updated };
        hot.since = if has_risen { hot.previous } else { hot.since };
        (hot.reports, hot.updated) = (hot.reports.saturating_add(1), now);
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
        assert_eq!(hottest.get(RegionId(101)).unwrap().reports, 2);
    }

    #[test]
    fn a_load_is_as_old_as_its_last_steep_rise() {
        let (mut hottest, least) = (Hottest::default(), Traffic::default());
        let mut report = |bytes: f64, second: u64| {
            hottest.report(RegionId(1), Load { bytes, ..Load::default() }, least, Time(second));
            hottest.get(RegionId(1)).map(|hot| (hot.mean.bytes, hot.since.0)).unwrap()
        };
        let reports = [(8.0, 10), (10.0, 20), (14.0, 30), (90.0, 40), (20.0, 50)];
        let expected = [(8.0, 10), (10.0, 10), (12.0, 10), (90.0, 30), (20.0, 30)];
        assert_eq!(reports.map(|(bytes, second)| report(bytes, second)), expected);
    }
}
