//! Buckets are the parts of a Region for which its leader reports traffic separately, to show which part is
//! hot. They are kept only in memory, because leaders report them again and again.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use pd_limits::BUCKETS_BYTES_MAX;
use prost::Message;
use proto::metapb;
use scheduler::{KeyRange, RegionId};

use crate::regions::routes::Routes;

/// Bytes of an entry in addition to its message.
const ENTRY_BYTES: usize = 128;
/// When the memory is full, one in this many rejected reports starts a search for Regions that no longer
/// exist. The search visits every entry.
const SWEEP_EVERY: u64 = 65_536;

/// A Region is not split if one part would get less than its traffic divided by this number. The other part
/// would be as hot as before.
const PARTS_PER_LOAD: u128 = 10;

/// The period of a report that names none, as the first one after a start of TiKV can. TiKV reports this
/// often.
const DEFAULT_PERIOD_MS: u64 = 10_000;
/// A bucket is hot in a report if one of its [`rates`] is above these, as in tikv/pd.
const HOT_RATES: [u64; 4] = [8 << 10, 128, 1 << 10, 32];
/// Hot degrees stay between the negative of this number and the number itself, as in tikv/pd.
const DEGREE_MAX: i8 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketReportResult {
    Kept,
    UnknownRegion,
    /// The stored buckets are newer.
    Stale,
    /// The limit for memory is reached.
    Full,
}

#[derive(Debug, Default)]
pub struct Buckets(Mutex<BucketTable>);

#[derive(Debug, Default)]
struct BucketTable {
    by_region: HashMap<u64, RegionBuckets>,
    bytes: usize,
    refused: u64,
}

#[derive(Clone, Debug)]
struct RegionBuckets {
    report: Arc<metapb::Buckets>,
    /// The hot degree of each bucket. It rises by one with each report in which the bucket is hot, and falls
    /// by one with each other report.
    degrees: Vec<i8>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct HotBucket {
    pub range: KeyRange,
    pub degree: u64,
    /// Read bytes, read keys, written bytes and written keys per second.
    pub rates: [u64; 4],
}

impl Buckets {
    /// Takes a report, unless its Region is unknown or the stored buckets are newer.
    pub fn report(&self, routes: &Routes, buckets: metapb::Buckets) -> BucketReportResult {
        let region = buckets.region_id;
        if routes.get_by_id(RegionId(region)).is_none() {
            return BucketReportResult::UnknownRegion;
        }
        let mut kept = self.0.lock();
        let former = kept.by_region.get(&region);
        if former.is_some_and(|former| former.report.version > buckets.version) {
            return BucketReportResult::Stale;
        }
        let former_cost = former.map_or(0, |former| cost(&former.report));
        let with = kept.bytes - former_cost + cost(&buckets);
        if with > BUCKETS_BYTES_MAX {
            kept.refused += 1;
            if kept.refused % SWEEP_EVERY == 1 {
                kept.sweep(routes);
            }
            return BucketReportResult::Full;
        }
        let next = RegionBuckets::new(buckets, former);
        kept.bytes = with;
        kept.by_region.insert(region, next);
        BucketReportResult::Kept
    }

    pub fn get(&self, region: RegionId) -> Option<Arc<metapb::Buckets>> {
        self.0.lock().by_region.get(&region.0).map(|known| Arc::clone(&known.report))
    }

    fn with_degrees(&self, region: RegionId) -> Option<RegionBuckets> {
        self.0.lock().by_region.get(&region.0).cloned()
    }

    /// The boundary between two buckets of a Region that halves its traffic best. None if no boundary is of
    /// use.
    pub fn split_key(&self, region: RegionId) -> Option<Bytes> {
        halving_key(&*self.get(region)?)
    }

    /// The keys and the degree of the bucket with the highest hot degree. Among equal ones, it is the one
    /// with the most traffic. None if all buckets of the Region are equally hot, or if all degrees are
    /// negative.
    pub fn hottest(&self, region: RegionId) -> Option<(KeyRange, u64)> {
        self.with_degrees(region)?.hottest()
    }

    /// The buckets of a Region with at least this hot degree.
    pub fn hot(&self, region: RegionId, degree_min: u64) -> Vec<HotBucket> {
        self.with_degrees(region).map(|known| known.hot(degree_min)).unwrap_or_default()
    }
}

impl RegionBuckets {
    /// Boundaries can move between reports, so a bucket continues with the highest degree of the former
    /// buckets that it overlaps.
    fn new(report: metapb::Buckets, former: Option<&RegionBuckets>) -> RegionBuckets {
        let mut inherited: Vec<Option<i8>> = vec![None; report.keys.len().saturating_sub(1)];
        let is_before = |key: &Bytes, end: &Bytes| end.is_empty() || key < end;
        let (mut new, mut old) = (0_usize, 0_usize);
        while let Some(former) = former
            && new < inherited.len()
            && old < former.degrees.len()
        {
            let (start, end) = (&report.keys[new], &report.keys[new + 1]);
            let (old_start, old_end) = (&former.report.keys[old], &former.report.keys[old + 1]);
            if is_before(start, old_end) && is_before(old_start, end) {
                inherited[new] = inherited[new].max(Some(former.degrees[old]));
            }
            if !end.is_empty() && is_before(end, old_end) {
                new += 1;
            } else {
                old += 1;
            }
        }
        let degree = |(at, before): (usize, Option<i8>)| {
            let is_hot = rates(&report, at).into_iter().zip(HOT_RATES).any(|(rate, least)| rate > least);
            let step: i8 = if is_hot { 1 } else { -1 };
            (before.unwrap_or(0) + step).clamp(-DEGREE_MAX, DEGREE_MAX)
        };
        let degrees = inherited.into_iter().enumerate().map(degree).collect();
        RegionBuckets { report: Arc::new(report), degrees }
    }

    /// None if the degree of the bucket is negative.
    fn bucket(&self, at: usize) -> Option<HotBucket> {
        let degree = u64::try_from(*self.degrees.get(at)?).ok()?;
        // Copies, because the keys would keep the memory of the whole message.
        let key = |at: usize| self.report.keys.get(at).map(|key| Bytes::copy_from_slice(key));
        let range = KeyRange { start_key: key(at)?, end_key: key(at + 1)? };
        Some(HotBucket { range, degree, rates: rates(&self.report, at) })
    }

    fn hot(&self, degree_min: u64) -> Vec<HotBucket> {
        let all = (0..self.degrees.len()).filter_map(|at| self.bucket(at));
        all.filter(|bucket| bucket.degree >= degree_min).collect()
    }

    fn hottest(&self) -> Option<(KeyRange, u64)> {
        let heats: Vec<(i8, u128)> = self.degrees.iter().copied().zip(traffic(&self.report)).collect();
        let (at, most) = heats.iter().enumerate().max_by_key(|(_, heat)| **heat)?;
        heats.iter().find(|heat| *heat < most)?;
        self.bucket(at).map(|bucket| (bucket.range, bucket.degree))
    }
}

/// Read bytes, read keys, written bytes and written keys of a bucket, per second.
fn rates(buckets: &metapb::Buckets, at: usize) -> [u64; 4] {
    let Some(stats) = &buckets.stats else { return [0; 4] };
    let period_ms = if buckets.period_in_ms == 0 { DEFAULT_PERIOD_MS } else { buckets.period_in_ms };
    [&stats.read_bytes, &stats.read_keys, &stats.write_bytes, &stats.write_keys]
        .map(|counts| counts.get(at).map_or(0, |count| count.saturating_mul(1_000) / period_ms))
}

/// The bytes that were read from each bucket and written to it.
fn traffic(buckets: &metapb::Buckets) -> Vec<u128> {
    let Some(stats) = &buckets.stats else { return Vec::new() };
    let bytes = |at: usize| {
        let count = |counts: &[u64]| counts.get(at).copied().map_or(0, u128::from);
        count(&stats.read_bytes) + count(&stats.write_bytes)
    };
    // A Region with n buckets has n + 1 keys.
    (0..buckets.keys.len().saturating_sub(1)).map(bytes).collect()
}

fn halving_key(buckets: &metapb::Buckets) -> Option<Bytes> {
    let traffic = traffic(buckets);
    let total: u128 = traffic.iter().sum();
    let mut before = 0_u128;
    let boundaries = (1..traffic.len()).zip(&traffic).map(|(at, bytes)| {
        before += bytes;
        (before.min(total - before), at)
    });
    let (smaller, at) = boundaries.max_by_key(|(smaller, _)| *smaller)?;
    let is_useful = smaller > 0 && smaller * PARTS_PER_LOAD >= total;
    // A copy, because the key would keep the memory of the whole message.
    buckets.keys.get(at).filter(|_| is_useful).map(|key| Bytes::copy_from_slice(key))
}

impl BucketTable {
    fn sweep(&mut self, routes: &Routes) {
        self.by_region.retain(|region, _| routes.get_by_id(RegionId(*region)).is_some());
        self.bytes = self.by_region.values().map(|known| cost(&known.report)).sum();
    }
}

fn cost(buckets: &metapb::Buckets) -> usize {
    // Each degree needs one byte.
    ENTRY_BYTES + buckets.encoded_len() + buckets.keys.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Read bytes that make a bucket hot in a report without a period.
    const HOT: u64 = 900_000;

    fn reported(keys: &[&'static str], read_bytes: &[u64], former: Option<&RegionBuckets>) -> RegionBuckets {
        let keys = keys.iter().copied().map(Bytes::from).collect();
        let stats = metapb::BucketStats { read_bytes: read_bytes.to_vec(), ..Default::default() };
        RegionBuckets::new(metapb::Buckets { keys, stats: Some(stats), ..Default::default() }, former)
    }

    #[test]
    fn each_bucket_counts_the_reports_in_which_it_was_hot() {
        let keys = ["", "b", "c", ""];
        let mut known = reported(&keys, &[HOT, 5, 5], None);
        known = reported(&keys, &[HOT, HOT, 5], Some(&known));
        assert_eq!(known.degrees, [2, 0, -2]);
        let range = KeyRange { start_key: Bytes::new(), end_key: Bytes::from("b") };
        assert_eq!(known.hot(1), [HotBucket { range, degree: 2, rates: [90_000, 0, 0, 0] }]);
        let moved = reported(&["", "a", "bb", "d", ""], &[5, HOT, HOT, HOT], Some(&known));
        assert_eq!(moved.degrees, [1, 3, 1, -1]);
        for _ in 0..200 {
            known = reported(&keys, &[HOT, HOT, 5], Some(&known));
        }
        assert_eq!(known.degrees, [20, 20, -20]);
    }

    #[test]
    fn the_hottest_bucket_has_the_highest_degree_and_then_the_most_traffic() {
        let keys = ["a", "b", "c", ""];
        let hottest =
            |known: &RegionBuckets| known.hottest().map(|(range, degree)| (range.start_key, degree));
        let first = reported(&keys, &[HOT, 2 * HOT, 5], None);
        assert_eq!(hottest(&first), Some((Bytes::from("b"), 1)));
        let second = reported(&keys, &[HOT, 5, u64::MAX], Some(&first));
        assert_eq!(hottest(&second), Some((Bytes::from("a"), 2)));
        assert_eq!(hottest(&reported(&keys, &[HOT; 3], None)), None, "all are equally hot");
        assert_eq!(hottest(&reported(&keys, &[5, 9, 5], None)), None, "all are cold");
        assert_eq!(hottest(&reported(&[], &[], Some(&first))), None);
    }

    #[test]
    fn a_region_is_split_where_its_traffic_is_halved() {
        let key = |read_bytes: &[u64]| {
            let keys = [&b"a"[..], b"b", b"c", b"d", b""].map(Bytes::from_static).to_vec();
            let stats = metapb::BucketStats {
                read_bytes: read_bytes.to_vec(),
                write_bytes: vec![1],
                ..Default::default()
            };
            halving_key(&metapb::Buckets { keys, stats: Some(stats), ..Default::default() })
        };
        assert_eq!(key(&[10, 10, 10, 30]).unwrap(), "d");
        assert_eq!(key(&[30, 10, 10]).unwrap(), "b");
        assert_eq!(key(&[1, 900, 1, 1]), None, "one bucket has all the load");
        assert_eq!(halving_key(&metapb::Buckets::default()), None);
    }
}
