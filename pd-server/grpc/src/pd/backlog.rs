//! The Region heartbeats that a stream keeps while the cluster owner is busy.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use scheduler::{RegionId, RegionReport};

/// Heartbeats for the owner, in order. While the owner is busy, only the newest of each Region.
#[derive(Default)]
pub struct Backlog {
    reports: Vec<RegionReport>,
    // Index of each Region in `reports`. Empty while the owner keeps up.
    index_by_region: HashMap<RegionId, usize>,
    /// Length of the last batch. The next one is often as long, so its memory is reserved up front.
    last_len: usize,
}

impl Backlog {
    pub fn push(&mut self, report: RegionReport) {
        if self.reports.is_empty() {
            self.reports.reserve(self.last_len);
        }
        if self.index_by_region.is_empty() {
            self.reports.push(report);
        } else {
            self.put_newest(report);
        }
    }

    /// Call it when the owner is busy. From now on, a newer heartbeat replaces the older one of the same
    /// Region.
    pub fn keep_newest(&mut self) {
        if self.index_by_region.is_empty() {
            let reports = std::mem::take(&mut self.reports);
            self.reports.reserve(reports.len());
            for report in reports {
                self.put_newest(report);
            }
        }
    }

    /// Adds the heartbeat in place of the older one of its Region, if there is one.
    fn put_newest(&mut self, report: RegionReport) {
        match self.index_by_region.entry(report.meta.id) {
            Entry::Occupied(place) => self.reports[*place.get()] = report,
            Entry::Vacant(place) => {
                place.insert(self.reports.len());
                self.reports.push(report);
            }
        }
    }

    /// Removes and returns all heartbeats, as the next batch.
    pub fn take(&mut self) -> Vec<RegionReport> {
        self.index_by_region.clear();
        self.last_len = self.reports.len();
        std::mem::take(&mut self.reports)
    }

    pub fn len(&self) -> usize {
        self.reports.len()
    }

    pub fn is_empty(&self) -> bool {
        self.reports.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use scheduler::{RegionId, RegionMeta, RegionReport};

    use super::Backlog;

    fn report(region: u64, term: u64) -> RegionReport {
        let meta = RegionMeta { id: RegionId(region), ..Default::default() };
        RegionReport { meta, term, ..Default::default() }
    }

    fn taken(backlog: &mut Backlog) -> Vec<(u64, u64)> {
        backlog.take().iter().map(|report| (report.meta.id.0, report.term)).collect()
    }

    #[test]
    fn a_busy_owner_gets_the_newest_of_each_region() {
        let mut backlog = Backlog::default();
        for (region, term) in [(1, 1), (2, 1), (1, 2)] {
            backlog.push(report(region, term));
        }
        assert_eq!(taken(&mut backlog), [(1, 1), (2, 1), (1, 2)], "one that keeps up gets all, in order");

        for (region, term) in [(1, 1), (2, 1), (1, 2)] {
            backlog.push(report(region, term));
        }
        backlog.keep_newest();
        backlog.push(report(2, 3));
        backlog.push(report(3, 1));
        backlog.keep_newest();
        assert_eq!(taken(&mut backlog), [(1, 2), (2, 3), (3, 1)]);

        backlog.push(report(1, 5));
        backlog.push(report(1, 6));
        assert_eq!(taken(&mut backlog), [(1, 5), (1, 6)], "and all again afterwards");
    }
}
