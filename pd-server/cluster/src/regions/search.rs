//! Searches and counts that read only the pages of the index that matter for their result.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use scheduler::{KeyRange, RangeFilter, RegionCursor, RegionReader, RegionRef, RegionSummaries};

use crate::Cluster;

/// Work after which other tasks get a turn. Reading a Region counts as 1.
const WORK_PER_TURN: usize = 4_096;
/// The work of reaching a page.
const PAGE_WORK: usize = 4;

/// Iterates in key order over the Regions that may belong to a result. A clone continues independently.
#[derive(Clone)]
pub struct RegionSearch {
    reader: RegionReader,
    /// The ranges to read next.
    ranges: VecDeque<KeyRange>,
    /// Regions that start before this key are skipped, because they may have merged with one that was already
    /// visited.
    read_until: Bytes,
    source: Option<RangeSource>,
}

/// The source of further ranges.
#[derive(Clone)]
struct RangeSource {
    summaries: Arc<Mutex<RegionSummaries>>,
    filter: RangeFilter,
    /// `None` at the end of the key space.
    next: Option<Bytes>,
}

impl RegionSearch {
    /// The Regions that have keys in these ranges, which must be in key order and must not overlap.
    pub fn within(reader: &RegionReader, ranges: impl IntoIterator<Item = KeyRange>) -> Self {
        Self {
            reader: reader.clone(),
            ranges: ranges.into_iter().collect(),
            read_until: Bytes::new(),
            source: None,
        }
    }

    pub fn is_over(&self) -> bool {
        self.ranges.is_empty() && self.source.as_ref().is_none_or(|source| source.next.is_none())
    }

    /// Advances to the next range that must be read. Returns false if there is none.
    pub async fn has_candidates(&mut self) -> bool {
        while self.refill() && self.ranges.is_empty() && !self.is_over() {
            tokio::task::yield_now().await;
        }
        !self.ranges.is_empty()
    }

    /// Visits as many Regions as one turn allows. If `visit` returns false, the turn ends with the current
    /// page.
    pub fn turn(&mut self, mut visit: impl FnMut(&RegionRef<'_>) -> bool) {
        self.refill();
        let filter = self.source.as_ref().map(|source| &source.filter);
        let mut left = WORK_PER_TURN;
        while left > 0
            && let Some(range) = self.ranges.pop_front()
        {
            let mut cursor =
                RegionCursor::new(&range.start_key, &range.end_key).without_overlaps(&self.read_until);
            while left > 0
                && let Some(batch) = cursor.next_batch(&self.reader)
            {
                batch.visit_candidates(filter, |region| {
                    left = if visit(&region) { left.saturating_sub(1) } else { 0 };
                });
                left = left.saturating_sub(PAGE_WORK);
            }
            let rest = cursor.position().map(Bytes::copy_from_slice);
            self.read_until = rest.clone().unwrap_or_else(|| range.end_key.clone());
            if let Some(start_key) = rest {
                self.ranges.push_front(KeyRange { start_key, ..range });
            }
        }
    }

    /// Visits all remaining Regions, and yields to other tasks between its turns. If `visit` returns false,
    /// it stops after the current page and can be continued.
    pub async fn visit(&mut self, mut visit: impl FnMut(&RegionRef<'_>) -> bool) {
        let mut should_continue = true;
        loop {
            self.turn(|region| {
                should_continue &= visit(region);
                should_continue
            });
            if !should_continue || self.is_over() {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Asks the summaries for more ranges if none is left. Returns whether it did.
    fn refill(&mut self) -> bool {
        let Some(source) = self.source.as_mut().filter(|_| self.ranges.is_empty()) else { return false };
        let Some(from) = &source.next else { return false };
        let (ranges, next) =
            one_turn(&source.summaries, |summaries| summaries.matching_ranges(&source.filter, from));
        (self.ranges, source.next) = (ranges.into(), next);
        true
    }
}

/// Passes the lock to a waiting thread afterwards, because a pass would lock again before that has woken up.
fn one_turn<T>(summaries: &Mutex<RegionSummaries>, read: impl FnOnce(&mut RegionSummaries) -> T) -> T {
    let mut summaries = summaries.lock();
    let result = read(&mut summaries);
    MutexGuard::unlock_fair(summaries);
    result
}

impl Cluster {
    /// The Regions of the key ranges that pass the filter.
    pub fn search(&self, filter: RangeFilter) -> RegionSearch {
        let summaries = Arc::clone(&self.region_summaries);
        let source = Some(RangeSource { summaries, filter, next: Some(Bytes::new()) });
        RegionSearch { source, ..RegionSearch::within(self.regions().reported(), []) }
    }

    /// The number of reported Regions that have keys from `start` up to `end`. An empty `end` means the end
    /// of the key space.
    pub async fn count_regions(&self, start: &[u8], end: &[u8]) -> u64 {
        let reader = self.regions().reported();
        if start.is_empty() && end.is_empty() {
            return reader.len() as u64;
        }
        if !end.is_empty() && start >= end {
            return 0;
        }
        let first = reader.scan_refs(start, end, 1);
        let Some(mut from) = first.iter().next().map(|region| region.start_key()) else { return 0 };
        let mut sum = 0;
        loop {
            let (count, next) = one_turn(&self.region_summaries, |summaries| summaries.count(&from, end));
            sum += count;
            let Some(next) = next else { return sum };
            from = next;
            tokio::task::yield_now().await;
        }
    }

    /// The first `limit` key ranges without a reported Region.
    pub async fn holes(&self, limit: usize) -> Vec<KeyRange> {
        let (mut search, mut holes) = (self.search(RangeFilter::HOLES), Vec::<KeyRange>::new());
        // The last hole is complete only once the next one is known, because it may continue on the next
        // page.
        while holes.len() <= limit && search.has_candidates().await {
            for hole in search.ranges.drain(..).flat_map(|range| search.reader.holes_within(&range)) {
                match holes.last_mut().filter(|last| last.end_key == hole.start_key) {
                    Some(last) => last.end_key = hole.end_key,
                    None => holes.push(hole),
                }
            }
            if !search.is_over() {
                tokio::task::yield_now().await;
            }
        }
        holes.truncate(limit);
        holes
    }
}
