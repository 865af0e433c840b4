//! Reads a range of the index in key order, while the planner changes it.

use std::cell::OnceCell;
use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;

use super::columns::CounterTable;
use super::page::{Page, PageNo};
use super::reader::RegionReader;
use super::region_ref::RegionRef;
use super::summary::RangeFilter;
use crate::config::KeyRange;
use crate::model::StoreId;
use crate::rules::{ListNo, ResolvedRules};

/// A position in a key range, from which Regions are read in batches of at most 128. It holds no lock, so the
/// caller may pause for any time between two batches. `K` is the type of its keys, owned or borrowed.
///
/// A batch shows its keys at one moment, and the next batch continues where it ended, so no key is missed. If
/// Regions merge across that border in the meantime, the next batch starts with the merged Region, which
/// overlaps Regions that were already returned. A caller that must not count any key twice uses
/// [`RegionCursor::without_overlaps`].
#[derive(Debug)]
pub struct RegionCursor<K = Bytes> {
    start: K,
    end: K,
    floor: Option<K>,
    /// The page of the last batch.
    last: Option<Arc<Page>>,
}

impl<K: AsRef<[u8]>> RegionCursor<K> {
    /// Starts at the Region that contains `start`, and stops at `end`. An empty `end` means the end of the
    /// key space.
    pub fn new(start: K, end: K) -> RegionCursor<K> {
        RegionCursor { start, end, floor: None, last: None }
    }

    /// Skips a Region that overlaps an earlier batch, and the first Region if it starts before `floor`. The
    /// keys that a skipped Region has gained by a merge are then missed.
    #[must_use]
    pub fn without_overlaps(self, floor: K) -> RegionCursor<K> {
        RegionCursor { floor: Some(floor), ..self }
    }

    /// The key at which the next batch starts, from which a new cursor can resume. None at the end of the
    /// range.
    pub fn position(&self) -> Option<&[u8]> {
        let Some(last) = &self.last else { return Some(self.start.as_ref()) };
        let (next, end) = (last.end_key(), self.end.as_ref());
        (!next.is_empty() && (end.is_empty() || next < end)).then_some(next)
    }

    /// None at the end of the range. A batch may have no Regions.
    pub fn next_batch<'a>(&mut self, reader: &'a RegionReader) -> Option<RegionBatch<'a>> {
        let key = self.position()?;
        // Following the link saves a search, unless that page has been merged or reused.
        let linked = self.last.as_ref().and_then(|last| last.next).and_then(|no| {
            let page = reader.shared.directory.page(no)?;
            let starts = page.forward.is_none() && page.len() > 0 && page.compare_start(0, key).is_eq();
            starts.then_some((no, page, 0))
        });
        let (no, page, mut first) = linked.or_else(|| reader.again(|| reader.locate_numbered(key)))?;
        if let Some(floor) = &self.floor {
            let floor = if self.last.is_some() { key } else { floor.as_ref() };
            first += usize::from(page.compare_start(first, floor).is_lt());
        }
        let entries = first..page.entries_before(self.end.as_ref()).max(first);
        self.last = Some(Arc::clone(&page));
        Some(RegionBatch { reader, no, page, entries, tables: OnceCell::new() })
    }

    /// All remaining batches.
    pub fn batches(mut self, reader: &RegionReader) -> impl Iterator<Item = RegionBatch<'_>> {
        std::iter::from_fn(move || self.next_batch(reader))
    }
}

impl RegionReader {
    /// The batches of a cursor over the whole key space.
    pub(crate) fn batches(&self) -> impl Iterator<Item = RegionBatch<'_>> {
        RegionCursor::new(b"", b"").batches(self)
    }

    /// Visits the Regions of a cursor over the whole key space.
    pub(crate) fn for_each_region(&self, mut visit: impl FnMut(RegionRef<'_>)) {
        self.batches().for_each(|batch| batch.regions().for_each(&mut visit));
    }

    /// The holes that start in the range. A hole that spans several pages comes in pieces.
    #[must_use]
    pub fn holes_within(&self, range: &KeyRange) -> Vec<KeyRange> {
        let cursor = RegionCursor::new(&range.start_key, &range.end_key).without_overlaps(&range.start_key);
        let mut holes = Vec::new();
        cursor.batches(self).for_each(|batch| holes.extend(batch.holes()));
        holes
    }
}

/// Adjacent Regions and holes at one moment. They are a part of one page, and are read in place.
pub struct RegionBatch<'a> {
    reader: &'a RegionReader,
    no: PageNo,
    pub(super) page: Arc<Page>,
    pub(super) entries: Range<usize>,
    /// Loaded after the page, so that they contain all of its stores and Regions, and only if a Region is
    /// read.
    tables: OnceCell<(Arc<Vec<StoreId>>, CounterTable)>,
}

impl RegionBatch<'_> {
    /// The Regions in key order.
    pub fn regions(&self) -> impl Iterator<Item = RegionRef<'_>> {
        self.entries().flatten()
    }

    /// Visits the Regions in key order, but may leave out those that `filter` does not look for.
    pub fn visit_candidates(&self, filter: Option<&RangeFilter>, mut visit: impl FnMut(RegionRef<'_>)) {
        let Some(store) = filter.and_then(RangeFilter::only_store) else {
            return self.regions().for_each(visit);
        };
        let entry = self.entry_reader();
        self.page.each_on(store, |at| {
            if let Some(region) = entry(at).filter(|_| self.entries.contains(&at)) {
                visit(region);
            }
        });
    }

    /// The Regions in key order, with `None` for each hole between them.
    pub(crate) fn entries(&self) -> impl Iterator<Item = Option<RegionRef<'_>>> {
        self.entries.clone().map(self.entry_reader())
    }

    /// The first key of each of the [`Self::entries`].
    pub(crate) fn start_keys(&self) -> impl Iterator<Item = Bytes> {
        self.entries.clone().map(|at| self.page.start_key(at))
    }

    /// The rule list of each of the [`Self::entries`], which is faster than a lookup for each.
    pub(crate) fn rule_lists<'a>(&'a self, rules: &'a ResolvedRules) -> impl Iterator<Item = ListNo> {
        self.page.rule_lists(rules, self.entries.clone())
    }

    /// The key ranges without a Region.
    pub(crate) fn holes(&self) -> impl Iterator<Item = KeyRange> {
        let holes = self.entries.clone().filter(|at| self.page.entries()[*at].is_hole());
        holes.map(|at| KeyRange { start_key: self.page.start_key(at), end_key: self.page.end_key_of(at) })
    }

    fn entry_reader<'a>(&'a self) -> impl Fn(usize) -> Option<RegionRef<'a>> {
        let (reader, page) = (self.reader, &*self.page);
        let (store_ids, table) = self.tables.get_or_init(|| (reader.store_ids(), reader.counter_table()));
        move |at| {
            let is_region = !page.entries()[at].is_hole();
            is_region.then_some(RegionRef { reader, page, at, store_ids, table: Some(table) })
        }
    }
}

/// Identifies the ranges, epochs, peers and leaders on a page, but not its counters. The weak reference keeps
/// a new page from getting the same address, without keeping the data of the old one.
#[derive(Clone, Debug, Default)]
pub(crate) struct PageVersion(Weak<Page>);

/// For callers that keep a result for each page, so that they can skip the pages that have not changed.
impl RegionBatch<'_> {
    pub(crate) fn page_no(&self) -> PageNo {
        self.no
    }

    pub(crate) fn page_version(&self) -> PageVersion {
        PageVersion(Arc::downgrade(&self.page))
    }

    pub(crate) fn has_version(&self, version: &PageVersion) -> bool {
        std::ptr::eq(version.0.as_ptr(), Arc::as_ptr(&self.page))
    }

    /// Extends the batch to all Regions of its page. After a merge of pages, earlier batches had some of
    /// them, too.
    pub(crate) fn whole_page(self) -> Self {
        RegionBatch { entries: 0..self.page.len(), ..self }
    }

    pub(crate) fn page_start(&self) -> Bytes {
        self.page.start_key(0)
    }

    /// Empty at the end of the key space.
    pub(crate) fn page_end(&self) -> &[u8] {
        self.page.end_key()
    }

    /// True if the page has keys of one of the ranges, which are in key order.
    pub(crate) fn page_overlaps(&self, ranges: &[KeyRange]) -> bool {
        let is_before = |range: &KeyRange| {
            !range.end_key.is_empty() && self.page.compare_start(0, &range.end_key).is_ge()
        };
        let first = ranges.get(ranges.partition_point(is_before));
        first.is_some_and(|range| !self.page.ends_before(&range.start_key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::{Index, fingerprint, report};
    use crate::model::{RegionView, Time};

    fn key(n: u64) -> String {
        if n == 0 || n == 1000 { String::new() } else { format!("{n:04}") }
    }

    /// Region `n + 1` starts at `key(n)`.
    fn thousand_regions() -> Index {
        let mut index = Index::new();
        for n in 0..1000 {
            let report = report(n + 1, &key(n), &key(n + 1), (1, 1), &[1 + n % 3, 4]);
            index.put(&report, fingerprint(&report), Time(1)).unwrap();
        }
        index
    }

    #[test]
    fn a_cursor_returns_each_region_once_and_in_key_order() {
        let reader = thousand_regions().reader();
        let pass = |start: &[u8], end: &[u8]| {
            let (mut seen, mut on_second) = (Vec::new(), 0);
            for batch in RegionCursor::new(start, end).batches(&reader) {
                for region in batch.regions() {
                    seen.push(region.id().0);
                    on_second += u32::from(region.peer_on(StoreId(2)).is_some());
                    assert_eq!(region.view().meta.start_key, region.start_key());
                    let mut copy = RegionView::default();
                    region.copy_without_keys(&mut copy);
                    (copy.meta.start_key, copy.meta.end_key) = (region.start_key(), region.end_key());
                    assert_eq!(copy, region.view());
                    assert_eq!(region.leader().store, region.peers().next().unwrap().store);
                }
            }
            (seen, on_second)
        };
        assert_eq!(pass(b"", b""), ((1..=1000).collect(), 333));
        assert_eq!(pass(b"0500", b"0510").0, (501..=510).collect::<Vec<_>>());
        assert_eq!(pass(b"0500", b"05005").0, [501]);
    }

    #[test]
    fn a_region_that_merges_across_the_position_is_returned_unless_overlaps_are_excluded() {
        let mut index = thousand_regions();
        let reader = index.reader();
        let whole = || RegionCursor::new(Bytes::new(), Bytes::new());
        let mut cursors = [whole(), whole().without_overlaps(Bytes::new())];
        let [read, _] = cursors.each_mut().map(|it| it.next_batch(&reader).unwrap().regions().count() as u64);
        let position = cursors[0].position().map(Bytes::copy_from_slice).unwrap();
        assert_eq!(position, key(read));
        let merged = report(read, &key(read - 1), &key(read + 1), (2, 2), &[1, 4]);
        index.put(&merged, fingerprint(&merged), Time(2)).unwrap();
        let rest = |cursor: RegionCursor| {
            let mut ids = Vec::new();
            cursor.batches(&reader).for_each(|batch| ids.extend(batch.regions().map(|it| it.id().0)));
            ids
        };
        let [plain, without_overlaps] = cursors.map(rest);
        assert_eq!(without_overlaps, (read + 2..=1000).collect::<Vec<_>>());
        assert_eq!(plain, [&[read], &without_overlaps[..]].concat());
        let resumed = || RegionCursor::new(position.clone(), Bytes::new());
        assert_eq!(rest(resumed()), plain);
        assert_eq!(rest(resumed().without_overlaps(position.clone())), without_overlaps);
    }
}
