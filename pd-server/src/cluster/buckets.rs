//! Buckets are the parts of a Region for which its leader reports traffic separately, to show which part is hot. They
//! are kept only in memory, because leaders report them again and again.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use proto::metapb;
use scheduler::{KeyRange, RegionId};

use super::routes::Routes;
use crate::limits::BUCKETS_BYTES_MAX;

/// Bytes of an entry in addition to its message.
const ENTRY_BYTES: usize = 128;
/// When the memory is full, one in this many refused reports starts a search for Regions that no longer exist. The
/// search visits every entry.
const SWEEP_EVERY: u64 = 65_536;

/// A Region is not split if one part would get less than its traffic divided by this number. The other part would be as
/// hot as before.
const PARTS_PER_LOAD: u128 = 10;

/// The result of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketReportResult {
    Kept,
    /// No heartbeat of this Region has arrived.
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
    by_region: HashMap<u64, Arc<metapb::Buckets>>,
    bytes: usize,
    refused: u64,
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
        if former.is_some_and(|former| former.version > buckets.version) {
            return BucketReportResult::Stale;
        }
        let former_cost = former.map_or(0, |former| cost(former));
        let with = kept.bytes - former_cost + cost(&buckets);
        if with > BUCKETS_BYTES_MAX {
            kept.refused += 1;
            if kept.refused % SWEEP_EVERY == 1 {
                kept.sweep(routes);
            }
            return BucketReportResult::Full;
        }
        kept.bytes = with;
        kept.by_region.insert(region, Arc::new(buckets));
        BucketReportResult::Kept
    }

    pub fn get(&self, region: RegionId) -> Option<Arc<metapb::Buckets>> {
        self.0.lock().by_region.get(&region.0).cloned()
    }

    /// The boundary between two buckets of a Region that halves its traffic best. None if no boundary is of use.
    pub fn split_key(&self, region: RegionId) -> Option<Bytes> {
        halving_key(&*self.get(region)?)
    }

    /// The keys of the bucket with the most traffic. None if all buckets of the Region have the same.
    pub fn hottest(&self, region: RegionId) -> Option<KeyRange> {
        hottest_bucket(&*self.get(region)?)
    }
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

fn hottest_bucket(buckets: &metapb::Buckets) -> Option<KeyRange> {
    let traffic = traffic(buckets);
    let (at, most) = traffic.iter().enumerate().max_by_key(|(_, bytes)| **bytes)?;
    traffic.iter().find(|bytes| *bytes < most)?;
    // Copies, because the keys would keep the memory of the whole message.
    let key = |at: usize| buckets.keys.get(at).map(|key| Bytes::copy_from_slice(key));
    Some(KeyRange { start_key: key(at)?, end_key: key(at + 1)? })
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
        self.bytes = self.by_region.values().map(|buckets| cost(buckets)).sum();
    }
}

fn cost(buckets: &metapb::Buckets) -> usize {
    ENTRY_BYTES + buckets.encoded_len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hottest_bucket_has_more_traffic_than_another_one() {
        let hottest = |read_bytes: &[u64], write_bytes: &[u64]| {
            let keys = [&b"a"[..], b"b", b"c", b""].map(Bytes::from_static).to_vec();
            let stats = metapb::BucketStats {
                read_bytes: read_bytes.to_vec(),
                write_bytes: write_bytes.to_vec(),
                ..Default::default()
            };
            let bucket = hottest_bucket(&metapb::Buckets { keys, stats: Some(stats), ..Default::default() });
            bucket.map(|bucket| [bucket.start_key, bucket.end_key])
        };
        assert_eq!(hottest(&[5, 9, 5], &[]).unwrap(), ["b", "c"]);
        assert_eq!(hottest(&[5, 9, 5], &[0, 0, u64::MAX, 7]).unwrap(), ["c", ""]);
        assert_eq!((hottest(&[5, 5, 5], &[]), hottest(&[], &[])), (None, None));
        assert_eq!(hottest_bucket(&metapb::Buckets::default()), None);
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
