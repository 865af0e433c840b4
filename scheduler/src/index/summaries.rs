//! Summaries of the index on two levels: one for the key range of each page, and one for each part of the
//! fence table, which has up to 256 pages. Searches skip the ranges that they rule out, and counts add them
//! up.
//!
//! Summaries are kept beside the planner, which only stamps the pages that it changes. A query drops the
//! summaries of those pages and computes the missing ones that it needs. Its cost therefore follows its
//! result and the changes since the last query, and heartbeats pay almost nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::fences::Fences;
use super::reader::RegionReader;
use super::summary::{RangeFilter, Summary};
use crate::config::KeyRange;
use crate::rules::ResolvedRules;

/// Finds and counts Regions without reading all of them. Each call computes the summaries of at most one
/// part, so that it is short, and returns the key at which to continue.
#[derive(Debug)]
pub struct RegionSummaries {
    reader: RegionReader,
    /// The stamp up to which changes of pages have been taken into account.
    stamp: u64,
    fences: Arc<Fences>,
    rules: Arc<ResolvedRules>,
    /// By page number.
    pages: Vec<Option<Box<PageSummary>>>,
    /// In the order of the parts of `fences`. A part loses its summary together with any of its pages.
    parts: Vec<Option<Summary>>,
}

/// The summary of the range that the fence table gave a page. The page itself may have been split or merged
/// since.
#[derive(Debug)]
struct PageSummary {
    start: Bytes,
    end: Bytes,
    summary: Summary,
}

impl RegionSummaries {
    /// Nothing is computed before the first query.
    #[must_use]
    pub fn new(reader: RegionReader) -> RegionSummaries {
        let fences = reader.shared.fences.load_full();
        let parts = vec![None; fences.parts().len()];
        RegionSummaries { reader, stamp: 0, fences, rules: Arc::default(), pages: Vec::new(), parts }
    }

    /// The next key ranges from `from` on that pass the filter, in key order, and the key at which to
    /// continue.
    pub fn matching_ranges(&mut self, filter: &RangeFilter, from: &Bytes) -> (Vec<KeyRange>, Option<Bytes>) {
        self.follow_index();
        if let Some(rules) = filter.rules() {
            self.follow_rules(rules);
        }
        let fences = Arc::clone(&self.fences);
        let (first_part, first_page) = fences.place_of(from);
        let mut ranges: Vec<KeyRange> = Vec::new();
        for part in first_part..self.parts.len() {
            let was_known = self.parts[part].is_some();
            if filter.passes(self.of_part(part)) {
                for at in if part == first_part { first_page } else { 0 }..fences.pages_in(part) {
                    if filter.passes(self.of_page(part, at)) {
                        let (start, end) = fences.range_of(part, at);
                        match ranges.last_mut().filter(|last| last.end_key == start) {
                            Some(last) => last.end_key = end.clone(),
                            None => ranges
                                .push(KeyRange { start_key: start.max(from).clone(), end_key: end.clone() }),
                        }
                    }
                }
            }
            if !was_known || !ranges.is_empty() {
                return (ranges, fences.start_of_part(part + 1).cloned());
            }
        }
        (ranges, None)
    }

    /// Counts the next Regions that start from `from` on and before `end`, and returns the key at which to
    /// continue. An empty `end` means the end of the key space.
    pub fn count(&mut self, from: &[u8], end: &[u8]) -> (u64, Option<Bytes>) {
        self.follow_index();
        let fences = Arc::clone(&self.fences);
        let is_before_end = |key: &[u8]| end.is_empty() || key < end;
        let ends_inside = |until: &[u8]| end.is_empty() || !until.is_empty() && until <= end;
        let (first_part, first_page) = fences.place_of(from);
        let mut count = 0;
        for part in first_part..self.parts.len() {
            let next = fences.start_of_part(part + 1);
            let was_known = self.parts[part].is_some();
            if from <= fences.range_of(part, 0).0.as_ref() && ends_inside(next.map_or(&[], |next| next)) {
                count += self.of_part(part).regions;
            } else {
                for at in if part == first_part { first_page } else { 0 }..fences.pages_in(part) {
                    let (start, until) = fences.range_of(part, at);
                    count += if !is_before_end(start) {
                        break;
                    } else if from <= start.as_ref() && ends_inside(until) {
                        self.of_page(part, at).regions
                    } else {
                        let until = if ends_inside(until) { until.as_ref() } else { end };
                        Summary::of(&self.reader, &self.rules, from.max(start), until).regions
                    };
                }
            }
            let next = next.filter(|next| is_before_end(next));
            if next.is_none() || !was_known {
                return (count, next.cloned());
            }
        }
        (count, None)
    }

    /// Drops the summaries of the pages that changed.
    fn follow_index(&mut self) {
        // The stamp is read first, so that the fence table has every page whose counters changed until then.
        let shared = Arc::clone(&self.reader.shared);
        let stamp = shared.directory.stamp();
        let fences = shared.fences.load_full();
        if !Arc::ptr_eq(&fences, &self.fences) {
            let addresses = self.fences.parts().iter().map(Arc::as_ptr);
            let mut known: BTreeMap<_, _> = addresses.zip(std::mem::take(&mut self.parts)).collect();
            self.parts = fences.parts().iter().map(|part| known.remove(&Arc::as_ptr(part))?).collect();
            self.fences = fences;
        }
        if stamp != self.stamp {
            shared.directory.stamped_after(self.stamp, |no| self.forget(no.0 as usize));
            self.stamp = stamp;
        }
    }

    /// Drops the summaries of the pages whose rules changed.
    fn follow_rules(&mut self, rules: &Arc<ResolvedRules>) {
        if Arc::ptr_eq(rules, &self.rules) {
            return;
        }
        let old = std::mem::replace(&mut self.rules, Arc::clone(rules));
        if rules.configured().replicas != old.configured().replicas {
            self.pages.clear();
            self.parts.fill(None);
        } else if !Arc::ptr_eq(rules.written(), old.written()) {
            let fences = Arc::clone(&self.fences);
            for range in rules.written().changed_since(old.written()) {
                fences.pages_within(&range).for_each(|no| self.forget(no.0 as usize));
            }
        }
    }

    fn forget(&mut self, no: usize) {
        if let Some(page) = self.pages.get_mut(no).and_then(Option::take) {
            self.parts[self.fences.place_of(&page.start).0] = None;
        }
    }

    fn of_part(&mut self, part: usize) -> &Summary {
        if self.parts[part].is_none() {
            let mut sum = Summary::default();
            (0..self.fences.pages_in(part)).for_each(|at| sum.add(self.of_page(part, at)));
            self.parts[part] = Some(sum);
        }
        self.parts[part].get_or_insert_default()
    }

    fn of_page(&mut self, part: usize, at: usize) -> &Summary {
        let (no, (start, end)) = (self.fences.page_at(part, at).0 as usize, self.fences.range_of(part, at));
        if no >= self.pages.len() {
            self.pages.resize_with(no + 1, || None);
        }
        // A page is stamped before the fence table shows its new range.
        self.pages[no].take_if(|page| page.start != start || page.end != end);
        let compute = || {
            let summary = Summary::of(&self.reader, &self.rules, start, end);
            Box::new(PageSummary { start: start.clone(), end: end.clone(), summary })
        };
        &self.pages[no].get_or_insert_with(compute).summary
    }
}

#[cfg(test)]
mod tests;
