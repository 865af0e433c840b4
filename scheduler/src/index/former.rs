//! Remembers which Region used to have the keys that no Region covers now. After a split, one of the two
//! Regions reports first, and the other may take up to a minute to report to a new PD leader. Until then,
//! lookups return the former Region, because its store knows the current Regions and sends them to the
//! client. It also keeps a late report of an even older Region out of the hole.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::page::Page;
use crate::model::RegionMeta;

/// Regions that are kept. Each one keeps a page of the index in memory, about 20 KB.
const KEPT_MAX: usize = 256;

/// Written by the planner, read by any number of threads.
#[derive(Debug, Default)]
pub(crate) struct Former(ArcSwap<Vec<Held>>);

/// A Region as it was: an entry of a page, which never changes.
#[derive(Clone, Debug)]
pub(super) struct Held {
    pub page: Arc<Page>,
    pub at: usize,
}

impl Held {
    fn holds(&self, key: &[u8]) -> bool {
        self.page.find(key) == Some(self.at) && !self.page.ends_before(key)
    }

    fn is_newer_than(&self, other: &RegionMeta) -> bool {
        let ends_after_start = |end: &[u8]| end.is_empty() || other.start_key < end;
        self.page.entries()[self.at].epoch.version > other.epoch.version
            && (other.end_key.is_empty() || self.page.compare_start(self.at, &other.end_key).is_lt())
            && ends_after_start(&self.page.end_key_of(self.at))
    }
}

impl Former {
    /// Keeps Regions whose old range now has a hole. Above the limit, the oldest are dropped.
    pub(super) fn keep(&self, regions: Vec<Held>) {
        let mut all = Vec::clone(&self.0.load());
        all.extend(regions);
        all.drain(..all.len().saturating_sub(KEPT_MAX));
        self.0.store(Arc::new(all));
    }

    pub fn clear(&self) {
        if !self.0.load().is_empty() {
            self.0.store(Arc::default());
        }
    }

    /// The Regions that had some keys of this one in a later version.
    pub(super) fn newer_than(&self, other: &RegionMeta) -> Vec<Held> {
        self.0.load().iter().filter(|held| held.is_newer_than(other)).cloned().collect()
    }

    /// The last Region that contained the key.
    pub(super) fn find(&self, key: &[u8]) -> Option<(Arc<Page>, usize)> {
        let all = self.0.load();
        all.iter().rev().find(|held| held.holds(key)).map(|held| (Arc::clone(&held.page), held.at))
    }
}

#[cfg(test)]
mod tests {
    use super::KEPT_MAX;
    use crate::index::{Index, fingerprint, report};
    use crate::model::{RegionReport, StoreId, Time};

    #[test]
    fn a_split_of_which_one_half_is_known_leaves_no_key_without_a_region() {
        // The Region that reports first keeps the left half, keeps the right half, or is the new one.
        for (first, second) in [
            (report(1, "", "m", (2, 1), &[1, 2, 3]), report(2, "m", "", (2, 1), &[1, 2, 3])),
            (report(1, "m", "", (2, 1), &[1, 2, 3]), report(2, "", "m", (2, 1), &[1, 2, 3])),
            (report(2, "m", "", (2, 1), &[1, 2, 3]), report(1, "", "m", (2, 1), &[1, 2, 3])),
        ] {
            let mut index = Index::new();
            let reader = index.reader();
            let mut put = |report: &RegionReport| {
                index.put(report, fingerprint(report), Time(1)).map(|_| index.is_complete())
            };
            assert_eq!(put(&report(1, "", "", (1, 1), &[1, 2, 3])), Ok(true));
            assert_eq!(put(&first), Ok(false));
            let ids = || [&b"a"[..], b"x"].map(|key| reader.get(key).map(|region| region.meta.id.0));
            let mut halves = [&first, &second];
            halves.sort_by_key(|half| half.meta.start_key.clone());
            let known = halves.map(|half| if half.meta.id == first.meta.id { first.meta.id.0 } else { 1 });
            assert_eq!(ids(), known.map(Some));
            assert_eq!(reader.scan(b"", b"", 9).len(), 1, "a list has only what is known to be true");
            assert_eq!(put(&second), Ok(true));
            assert_eq!(ids(), halves.map(|half| Some(half.meta.id.0)));
            assert!(reader.shared.former.find(b"a").is_none(), "forgotten");
        }
    }

    #[test]
    fn a_hole_accepts_no_older_region_than_it_had_unless_a_recovery_may_have_made_one() {
        let mut index = Index::new();
        let put = |index: &mut Index, report: RegionReport| {
            index.put(&report, fingerprint(&report), Time(1)).is_ok()
        };
        assert!(put(&mut index, report(1, "c", "x", (5, 9), &[1, 2, 3])));
        assert!(put(&mut index, report(2, "c", "f", (5, 10), &[1, 2, 3])));
        assert!(!put(&mut index, report(1, "m", "x", (5, 7), &[1, 2, 3])));
        assert!(put(&mut index, report(3, "", "c", (5, 7), &[1, 2, 3])));
        assert!(put(&mut index, report(4, "x", "", (5, 7), &[1, 2, 3])));
        index.note_removed_stores([StoreId(9)]);
        assert!(put(&mut index, report(1, "m", "x", (5, 7), &[1, 2, 3])));
    }

    #[test]
    fn only_the_last_ones_are_kept() {
        let mut index = Index::new();
        let key = |n: u64| if n == 0 { String::new() } else { format!("{n:05}") };
        let count = KEPT_MAX as u64 + 10;
        for n in 0..count {
            let whole = report(n + 1, &key(2 * n), &key(2 * n + 2), (1, 1), &[1]);
            index.put(&whole, fingerprint(&whole), Time(1)).unwrap();
        }
        for n in 0..count {
            let half = report(n + 1, &key(2 * n), &key(2 * n + 1), (2, 1), &[1]);
            index.put(&half, fingerprint(&half), Time(1)).unwrap();
        }
        let found = |n: u64| index.reader().get(key(2 * n + 1).as_bytes()).map(|region| region.meta.id.0);
        assert_eq!((found(9), found(10), found(count - 1)), (None, Some(11), Some(count)));
    }
}
