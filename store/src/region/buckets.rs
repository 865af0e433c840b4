//! Buckets: the parts of a Region whose reads and writes its leader reports separately. PD splits hot Regions
//! between them.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use proto::metapb::{self, BucketStats, Region};

use super::peer::{Flow, FlowTotals};
use crate::KeyRange;

/// Most buckets of one Region. With more data, the last one is larger than the others.
const BUCKETS_MAX: usize = 1_024;

/// Finds the buckets while it visits a Region's keys in order.
#[derive(Debug)]
pub struct BucketBounds {
    bucket_bytes: u64,
    /// Size of the current bucket so far.
    bytes: u64,
    bounds: Vec<Bytes>,
}

/// The buckets of a Region at its last scan, with the reads and writes since the last report.
#[derive(Debug)]
pub struct Buckets {
    range: KeyRange,
    /// Rises with each scan.
    generation: u32,
    region_bytes: u64,
    /// The first key of each bucket but the first one.
    bounds: Vec<Bytes>,
    /// One for each bucket.
    flows: Vec<Flow>,
    /// PD has no report, or the last one had reads or writes.
    needs_report: AtomicBool,
}

impl BucketBounds {
    pub fn new(bucket_bytes: u64) -> Self {
        Self { bucket_bytes, bytes: 0, bounds: Vec::new() }
    }

    /// Visits the next key. `bytes` is the size of key and value.
    pub fn visit(&mut self, key: &[u8], bytes: u64) {
        if self.bytes >= self.bucket_bytes && self.bounds.len() + 1 < BUCKETS_MAX {
            self.bounds.push(Bytes::copy_from_slice(key));
            self.bytes = 0;
        }
        self.bytes += bytes;
    }
}

impl Buckets {
    /// The buckets of a Region with this range and size. `former` are those of the scan before.
    pub fn new(range: KeyRange, region_bytes: u64, found: BucketBounds, former: Option<&Buckets>) -> Self {
        let flows = (0..=found.bounds.len()).map(|_| Flow::default()).collect();
        Self {
            range,
            generation: former.map_or(0, |former| former.generation.wrapping_add(1)),
            region_bytes,
            bounds: found.bounds,
            flows,
            needs_report: AtomicBool::new(true),
        }
    }

    /// Whether the Region still has the same range, and has grown by less than one bucket.
    pub fn are_current(&self, range: &KeyRange, region_bytes: u64, bucket_bytes: u64) -> bool {
        self.range == *range && region_bytes < self.region_bytes.saturating_add(bucket_bytes)
    }

    /// The counters of the bucket with this key.
    pub fn flow(&self, key: &[u8]) -> &Flow {
        &self.flows[self.bounds.partition_point(|bound| bound.as_ref() <= key)]
    }

    /// Drops the counts, because another peer reports the Region. The first report of this peer is due again.
    pub fn forget(&self) {
        self.flows.iter().for_each(|flow| {
            flow.take();
        });
        self.needs_report.store(true, Ordering::Relaxed);
    }

    /// The reads and writes since the last report, which was `period_in_ms` ago. `None` if there is no news
    /// for PD, or if the range of the Region has changed.
    pub fn report(&self, region: &Region, term: u64, period_in_ms: u64) -> Option<metapb::Buckets> {
        if self.range != KeyRange::of(region) {
            return None;
        }
        let totals: Vec<FlowTotals> = self.flows.iter().map(Flow::take).collect();
        let is_used = totals.iter().any(|total| *total != FlowTotals::default());
        if !self.needs_report.swap(is_used, Ordering::Relaxed) && !is_used {
            return None;
        }
        let each = |count: fn(&FlowTotals) -> u64| totals.iter().map(count).collect::<Vec<u64>>();
        let stats = BucketStats {
            read_bytes: each(|total| total.bytes_read),
            write_bytes: each(|total| total.bytes_written),
            read_keys: each(|total| total.keys_read),
            write_keys: each(|total| total.keys_written),
            // Queries are not counted.
            read_qps: each(|_| 0),
            write_qps: each(|_| 0),
        };
        let bounds = self.bounds.iter().cloned();
        Some(metapb::Buckets {
            region_id: region.id,
            // As in TiKV: PD keeps the highest version, and a new leader has a higher one.
            version: (term << 32) | u64::from(self.generation),
            keys: [self.range.start.clone()]
                .into_iter()
                .chain(bounds)
                .chain([self.range.end.clone()])
                .collect(),
            stats: Some(stats),
            period_in_ms,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region() -> Region {
        Region { id: 2, start_key: "b".into(), end_key: "y".into(), ..Region::default() }
    }

    /// Buckets of 10 bytes each, for keys of 5 bytes from c to l.
    fn buckets(former: Option<&Buckets>) -> Buckets {
        let mut found = BucketBounds::new(10);
        (b'c'..=b'l').for_each(|key| found.visit(&[key], 5));
        Buckets::new(KeyRange::of(&region()), 50, found, former)
    }

    #[test]
    fn reads_and_writes_count_for_their_bucket() {
        let buckets = buckets(None);
        buckets.flow(b"b").read(1, 7);
        buckets.flow(b"dzz").read(1, 8);
        buckets.flow(b"e").wrote(2, 9);
        buckets.flow(b"x").wrote(1, 1);
        let report = buckets.report(&region(), 6, 500).unwrap();
        assert_eq!(report.keys, ["b", "e", "g", "i", "k", "y"]);
        assert_eq!((report.region_id, report.version, report.period_in_ms), (2, 6 << 32, 500));
        let stats = report.stats.unwrap();
        assert_eq!((stats.read_bytes, stats.write_bytes), (vec![15, 0, 0, 0, 0], vec![0, 9, 0, 0, 1]));
        assert_eq!((stats.read_keys, stats.write_keys), (vec![2, 0, 0, 0, 0], vec![0, 2, 0, 0, 1]));
    }

    #[test]
    fn an_idle_region_is_reported_once_more() {
        let buckets = buckets(None);
        let is_reported = || buckets.report(&region(), 6, 500).is_some();
        assert!(is_reported() && !is_reported(), "PD does not know the buckets yet");
        buckets.flow(b"c").read(1, 1);
        assert!(is_reported() && is_reported() && !is_reported(), "PD learns that the reads have ended");
        buckets.flow(b"c").read(1, 1);
        buckets.forget();
        let report = buckets.report(&region(), 7, 500).unwrap();
        assert_eq!(report.stats.unwrap().read_bytes, [0; 5], "another leader has reported meanwhile");
    }

    #[test]
    fn a_region_that_was_split_or_has_grown_is_scanned_again() {
        let first = buckets(None);
        assert!(first.are_current(&KeyRange::of(&region()), 59, 10));
        assert!(!first.are_current(&KeyRange::of(&region()), 60, 10));
        let left = Region { end_key: "m".into(), ..region() };
        assert!(!first.are_current(&KeyRange::of(&left), 50, 10));
        assert_eq!(first.report(&left, 6, 500), None);
        let version = |buckets: &Buckets| buckets.report(&region(), 6, 500).unwrap().version;
        assert!(version(&buckets(Some(&first))) > version(&first));
    }

    #[test]
    fn a_region_has_a_limited_number_of_buckets() {
        let mut found = BucketBounds::new(1);
        (0..5_000_u32).for_each(|key| found.visit(&key.to_be_bytes(), 1));
        let buckets = Buckets::new(KeyRange::default(), 5_000, found, None);
        assert_eq!(buckets.flows.len(), BUCKETS_MAX);
        buckets.flow(b"\xff").wrote(1, 1);
    }
}
