//! Small key ranges that were read lately, with all their keys. Writes keep them up to date, because TiDB and
//! its tools poll a few prefixes whose keys change all the time.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use disk::Threshold;

use super::cache::OVERHEAD_BYTES;
use super::model::{KeyRange, KeyValue, PageLimit, RangeResult, Revision};

/// Most ranges. Each write checks all of them.
const RANGES_MAX: usize = 32;
/// Most memory of one range. It limits a range to 2,048 keys, which a thread that also serves timestamps
/// counts in a few microseconds.
const RANGE_BYTES_MAX: Threshold =
    Threshold { name: "cached range bytes", usual: 512 << 10, smallest: 1 << 10 };

#[derive(Default)]
pub(super) struct CachedRanges {
    ranges: Vec<CachedRange>,
    /// Counts reads, so that the least recently used range is known.
    uses: AtomicU64,
}

pub(super) struct CachedRange {
    range: KeyRange,
    /// No key of the range has changed after this revision.
    since: Revision,
    keys: RangeKeys,
    last_use: AtomicU64,
}

/// All keys of a range at one revision.
#[derive(Default)]
pub(super) struct RangeKeys {
    kvs: BTreeMap<Bytes, KeyValue>,
    bytes: usize,
}

impl RangeKeys {
    pub(super) fn insert(&mut self, kv: KeyValue) {
        self.bytes += memory(&kv);
        self.bytes -= self.kvs.insert(kv.key.clone(), kv).as_ref().map_or(0, memory);
    }

    fn remove(&mut self, key: &[u8]) {
        self.bytes -= self.kvs.remove(key).as_ref().map_or(0, memory);
    }

    /// True if a range that needs this much memory can be cached.
    pub(super) fn fits(bytes: usize) -> bool {
        bytes as u64 <= RANGE_BYTES_MAX.get()
    }

    fn is_small(&self) -> bool {
        Self::fits(self.bytes)
    }
}

fn memory(kv: &KeyValue) -> usize {
    OVERHEAD_BYTES + kv.bytes()
}

impl CachedRanges {
    /// Reads the beginning of a range and counts its other keys. `None` unless a cached range covers it as of
    /// `at`.
    pub(super) fn page(&self, range: &KeyRange, page: PageLimit, at: Revision) -> Option<RangeResult> {
        let cached = self.ranges.iter().find(|cached| cached.since <= at && cached.range.covers(range))?;
        cached.last_use.store(self.next_use(), Relaxed);
        let end = range.end.as_ref().map_or(Unbounded, |end| Excluded(end.max(&range.start)));
        let (mut result, mut bytes) = (RangeResult::default(), 0);
        for (_, kv) in cached.keys.kvs.range::<Bytes, _>((Included(&range.start), end)) {
            result.count += 1;
            bytes += kv.bytes();
            result.more |= !page.has_room(result.kvs.len(), bytes);
            if !result.more {
                result.kvs.push(kv.clone());
            }
        }
        Some(result)
    }

    /// Adds a range as of the newest revision. Returns the one that it displaces, which the caller frees
    /// outside of its lock.
    pub(super) fn insert(&mut self, range: &KeyRange, at: Revision, keys: RangeKeys) -> Option<CachedRange> {
        let bounds_bytes = range.start.len() + range.end.as_ref().map_or(0, Bytes::len);
        let keys = RangeKeys { bytes: keys.bytes + bounds_bytes, ..keys };
        if !keys.is_small() || self.ranges.iter().any(|cached| cached.range.covers(range)) {
            return None;
        }
        // Copies, because the bounds are part of a request, which would stay in memory as a whole.
        let (start, end) =
            (Bytes::copy_from_slice(&range.start), range.end.as_deref().map(Bytes::copy_from_slice));
        let new =
            CachedRange { range: KeyRange { start, end }, since: at, keys, last_use: self.next_use().into() };
        if self.ranges.len() < RANGES_MAX {
            self.ranges.push(new);
            return None;
        }
        let oldest = self.ranges.iter_mut().min_by_key(|cached| cached.last_use.load(Relaxed))?;
        Some(std::mem::replace(oldest, new))
    }

    /// Applies a write, which is a deletion if `after` is `None`.
    pub(super) fn write(&mut self, key: &[u8], after: Option<&KeyValue>, revision: Revision) {
        for cached in self.ranges.iter_mut().filter(|cached| cached.range.contains(key)) {
            cached.since = revision;
            match after {
                Some(kv) => cached.keys.insert(kv.clone()),
                None => cached.keys.remove(key),
            }
        }
    }

    /// Removes the ranges that writes have made too large. The caller frees them outside of its lock.
    pub(super) fn take_large(&mut self) -> Vec<CachedRange> {
        self.ranges.extract_if(.., |cached| !cached.keys.is_small()).collect()
    }

    fn next_use(&self) -> u64 {
        self.uses.fetch_add(1, Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has(ranges: &CachedRanges, prefix: usize) -> bool {
        ranges.page(&KeyRange::prefix(format!("{prefix}/")), PageLimit::WHOLE, Revision(9)).is_some()
    }

    #[test]
    fn ranges_are_forgotten_when_they_are_unused_or_too_large() {
        let mut ranges = CachedRanges::default();
        for prefix in 0..=RANGES_MAX {
            ranges.insert(&KeyRange::prefix(format!("{prefix}/")), Revision(1), RangeKeys::default());
            assert!(has(&ranges, 0));
        }
        assert!(!has(&ranges, 1) && has(&ranges, 2) && has(&ranges, RANGES_MAX));

        let value = Bytes::from(vec![0; RANGE_BYTES_MAX.usual as usize / 2]);
        let mut put = |key: &'static str| {
            let kv = KeyValue { key: key.into(), value: value.clone(), ..KeyValue::default() };
            ranges.write(&kv.key, Some(&kv), Revision(2));
            ranges.take_large().len()
        };
        assert_eq!([put("2/a"), put("2/a"), put("2/b")], [0, 0, 1]);
        assert!(!has(&ranges, 2));
    }
}
