//! Changes of key ranges: Regions are added, removed, or take over ranges of others.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::Index;
use super::columns::Slot;
use super::draft::Draft;
use super::fences::Fence;
use super::former::Held;
use super::page::{Entry, PAGE_ENTRIES_MAX, Page, PageNo};
use super::placement::StoreSlot;
use crate::model::{RegionEpoch, RegionId, RegionMeta, RegionReport};
use crate::refusal::Refusal;

/// A page with fewer entries than this is merged with its right neighbour.
const MERGE_BELOW: usize = 24;

/// Regions that can be doubted at a time. Above the limit, the oldest doubt is dropped.
const DOUBTED_MAX: usize = 1_024;

/// A known Region that overlaps the range of a reported one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Overlapped {
    id: RegionId,
    slot: Slot,
    epoch: RegionEpoch,
}

/// Where a reported Region belongs in the index.
#[derive(Clone, Debug)]
pub(super) enum RangePlace {
    /// The Region is known with the same range.
    Same(Slot),
    /// The Region or its range is new.
    Other { known: Option<Slot>, claim: Claim },
}

/// The range of a reported Region, and the known Regions that it overlaps.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    window: Window,
    overlapped: Vec<Overlapped>,
}

/// The entries that a range touches: from `at` in the first page up to `behind` in the last, exclusive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    first: PageNo,
    at: usize,
    last: PageNo,
    behind: usize,
}

/// Unsafe recovery creates Regions with epoch 1/1. So does a bootstrap, but its Region covers the whole key
/// space.
pub(super) fn is_recreated(meta: &RegionMeta) -> bool {
    let is_whole_space = meta.start_key.is_empty() && meta.end_key.is_empty();
    meta.epoch.version == 1 && meta.epoch.conf_ver == 1 && !is_whole_space
}

impl Index {
    /// Decides whether a report is stale. If not, returns where the Region belongs. The error is `StaleEpoch`
    /// or `StaleTerm`.
    pub(super) fn place_unless_stale(&self, report: &RegionReport) -> Result<RangePlace, Refusal> {
        let meta = &report.meta;
        let place = self.place_of(report);
        if is_recreated(meta) {
            return Ok(place);
        }
        let stale = |known_region, known| Refusal::StaleEpoch {
            region: meta.id,
            given: meta.epoch,
            known_region,
            known,
        };
        let (known, overlapped) = match &place {
            RangePlace::Same(slot) => (Some(*slot), &[][..]),
            RangePlace::Other { known, claim } => (*known, &claim.overlapped[..]),
        };
        if let Some(slot) = known {
            let (page, at) = self.page_of(slot);
            let (epoch, term) = (page.entries()[at].epoch, self.counters(slot).term());
            let has_older_epoch = meta.epoch.is_older_than(epoch);
            let has_older_term = report.term > 0 && report.term < term;
            if (has_older_epoch || has_older_term) && !self.may_be_wrong(slot) {
                return Err(if has_older_epoch {
                    stale(meta.id, epoch)
                } else {
                    Refusal::StaleTerm { region: meta.id, given: report.term, known: term }
                });
            }
        }
        let newer = overlapped.iter().find(|other| {
            other.id != meta.id && meta.epoch.version < other.epoch.version && !self.may_be_wrong(other.slot)
        });
        if let Some(other) = newer {
            return Err(stale(other.id, other.epoch));
        }
        if matches!(place, RangePlace::Other { .. }) {
            let mut former = self.shared.former.newer_than(meta).into_iter();
            if let Some(Held { page, at }) = former.find(|held| !self.entry_may_be_wrong(&held.page, held.at))
            {
                return Err(stale(page.entries()[at].id, page.entries()[at].epoch));
            }
        }
        Ok(place)
    }

    /// Where the Region belongs, even if the report is stale.
    pub(super) fn place_of(&self, report: &RegionReport) -> RangePlace {
        let meta = &report.meta;
        let known = self.find(meta.id);
        if let Some(slot) = known {
            let (page, at) = self.page_of(slot);
            if page.has_range(at, &meta.start_key, &meta.end_key) {
                return RangePlace::Same(slot);
            }
        }
        let mut overlapped = Vec::new();
        let window = self.window(&meta.start_key, &meta.end_key, |other| overlapped.push(other));
        RangePlace::Other { known, claim: Claim { window, overlapped } }
    }

    /// Lets any report replace this Region as it is known now. No limit can tell a wrong epoch or term from a
    /// true one, so a person has to say so.
    pub fn doubt(&mut self, region: RegionId) {
        // The Region may also block the hole that it has left.
        self.shared.former.clear();
        let earlier = self.shared.undone_regions.load_full();
        let undone = [region].into_iter().chain(earlier.iter().copied()).take(DOUBTED_MAX).collect();
        self.shared.undone_regions.store(Arc::new(undone));
        if let Some(slot) = self.find(region) {
            let (page, at) = self.page_of(slot);
            self.doubted.push((region, page.entries()[at].epoch));
            self.doubted.drain(..self.doubted.len().saturating_sub(DOUBTED_MAX));
        }
    }

    /// A heartbeat confirms or corrects this entry. The doubt of an earlier state of its Region remains,
    /// because that state may still block the rest of its range.
    pub(super) fn end_doubt(&mut self, slot: Slot) {
        if !self.doubted.is_empty() {
            let (page, at) = self.page_of(slot);
            let Entry { id, epoch, .. } = page.entries()[at];
            self.doubted.retain(|doubted| *doubted != (id, epoch));
        }
    }

    fn may_be_wrong(&self, slot: Slot) -> bool {
        let (page, at) = self.page_of(slot);
        self.entry_may_be_wrong(page, at)
    }

    fn entry_may_be_wrong(&self, page: &Page, at: usize) -> bool {
        let entry = &page.entries()[at];
        self.doubted.contains(&(entry.id, entry.epoch)) || self.has_lost_majority(page, at)
    }

    /// Whether most voters of a known Region are on stores that were removed for good. Then only unsafe
    /// recovery can have changed the Region, and its newest replica that was left may be older than what PD
    /// knows.
    fn has_lost_majority(&self, page: &Page, at: usize) -> bool {
        let removed = self.shared.removed_stores.load();
        !removed.is_empty()
            && !page.meta(at, &self.store_ids).has_majority(|peer| !removed.contains(&peer.store))
    }

    /// The known Regions that this report cuts: those that reach beyond its new range. The rest of their
    /// range will have no Region. This includes the earlier state of the reported Region itself.
    pub(super) fn cut_by(&self, known: Option<Slot>, report: &RegionReport, claim: &Claim) -> Vec<Held> {
        let RegionMeta { start_key, end_key, .. } = &report.meta;
        let others = claim.overlapped.iter().map(|o| o.slot).filter(|slot| Some(*slot) != known);
        let held = known.into_iter().chain(others).map(|slot| {
            let (page, at) = self.page_of(slot);
            Held { page: Arc::clone(page), at }
        });
        let reaches_beyond = |held: &Held| {
            let end = held.page.end_key_of(held.at);
            held.page.compare_start(held.at, start_key).is_lt()
                || !end_key.is_empty() && (end.is_empty() || end > *end_key)
        };
        held.filter(reaches_beyond).collect()
    }

    /// Removes the Regions that the reported one overlaps. If the Region's old range does not touch its new
    /// one, the old range becomes a hole. The caller has already removed the Region from the lists. Returns
    /// the window after these changes.
    pub(super) fn make_room(&mut self, known: Option<Slot>, report: &RegionReport, claim: Claim) -> Window {
        let mut window = claim.window;
        if let Some(slot) = known
            && claim.overlapped.iter().all(|o| o.slot != slot)
        {
            self.splice_out(slot);
            window = self.window(&report.meta.start_key, &report.meta.end_key, |_| {});
        }
        for other in claim.overlapped {
            if Some(other.slot) != known {
                self.drop_region(other.id, other.slot);
            }
        }
        window
    }

    /// Inserts the Region at its range. Its counters must be written.
    pub(super) fn splice_in(
        &mut self,
        slot: Slot,
        report: &RegionReport,
        stores: &[StoreSlot],
        window: Window,
    ) {
        let meta = &report.meta;
        self.replace_range(window, &meta.start_key, &meta.end_key, |draft| {
            draft.push_region(meta, stores, report.leader.id, slot);
        });
    }

    /// Turns the old range of a Region into a hole. The Region itself stays known.
    fn splice_out(&mut self, slot: Slot) {
        let (page, at) = self.page_of(slot);
        let (start, end) = (page.start_key(at), page.end_key_of(at));
        let window = self.window(&start, &end, |_| {});
        self.replace_range(window, &start, &end, |draft| draft.push_hole(&start));
    }

    /// Removes a Region because another one takes over its range.
    fn drop_region(&mut self, id: RegionId, slot: Slot) {
        self.unlist(slot);
        self.ids.remove(id, slot);
        self.dropped.push(id);
        self.columns.give_back(slot);
    }

    /// Finds the entries that `start..end` touches, and calls `each` for the Regions among them.
    fn window(&self, start: &[u8], end: &[u8], mut each: impl FnMut(Overlapped)) -> Window {
        let first = self.fences.page_of(start);
        let at = self.directory.page(first).find(start).unwrap_or(0);
        let (mut last, mut from) = (first, at);
        loop {
            let page = self.directory.page(last);
            for behind in from..page.len() {
                if !end.is_empty() && page.compare_start(behind, end).is_ge() {
                    return Window { first, at, last, behind };
                }
                let entry = page.entries()[behind];
                if !entry.is_hole() {
                    each(Overlapped { id: entry.id, slot: entry.slot, epoch: entry.epoch });
                }
            }
            let ends_here = !end.is_empty() && page.end_key() >= end;
            match page.next {
                Some(next) if !ends_here => (last, from) = (next, 0),
                Some(_) | None => return Window { first, at, last, behind: page.len() },
            }
        }
    }

    /// Replaces `start..end` by the entries that `fill` adds. What remains of the entries at both ends
    /// becomes a hole.
    fn replace_range(&mut self, window: Window, start: &[u8], end: &[u8], fill: impl FnOnce(&mut Draft)) {
        let Window { first: first_no, at, last: last_no, behind } = window;
        let first = Arc::clone(self.directory.page(first_no));
        let last = Arc::clone(self.directory.page(last_no));
        let mut draft = std::mem::take(&mut self.scratch);
        draft.clear();
        if first.compare_start(at, start).is_lt() {
            draft.push_hole(&first.start_key(at));
        }
        fill(&mut draft);
        let ends_there =
            if behind < last.len() { last.compare_start(behind, end).is_eq() } else { last.end_key() == end };
        if !end.is_empty() && !ends_there {
            draft.push_hole(end);
        }
        if first_no != last_no || !self.splice_page(first_no, &first, at..behind, &draft) {
            let middle = std::mem::take(&mut draft);
            self.rebuild((first_no, &first, at), &middle, (last_no, &last, behind), &mut draft);
            draft = middle;
        }
        self.scratch = draft;
    }

    /// Handles the common case: the page keeps its range and stays within the size limits. Returns false in
    /// all other cases.
    fn splice_page(&mut self, no: PageNo, page: &Page, range: Range<usize>, draft: &Draft) -> bool {
        let entries = page.entries();
        let len = page.len() - range.len() + draft.len();
        let fits = len <= PAGE_ENTRIES_MAX && (len >= MERGE_BELOW || page.next.is_none());
        let is_hole = |entry: Option<&Entry>| entry.is_some_and(Entry::is_hole);
        // Adjacent holes must be joined, which this function does not do.
        let holes_meet = is_hole(draft.entries().first()) && is_hole(entries[..range.start].last())
            || is_hole(draft.entries().last()) && is_hole(entries.get(range.end));
        if !fits || holes_meet {
            return false;
        }
        let Some(spliced) = page.spliced(range.clone(), draft) else { return false };
        let holes = |entries: &[Entry]| entries.iter().filter(|e| e.is_hole()).count();
        self.holes = self.holes + holes(draft.entries()) - holes(&entries[range]);
        self.directory.publish(no, Arc::new(spliced));
        self.name_page(draft, 0..draft.len(), no);
        true
    }

    /// Builds new pages from the entries before the window, the entries in `middle`, and the entries after
    /// the window.
    fn rebuild(
        &mut self,
        (first_no, first, at): (PageNo, &Page, usize),
        middle: &Draft,
        (last_no, last, behind): (PageNo, &Page, usize),
        draft: &mut Draft,
    ) {
        let mut old = vec![first_no];
        let mut no = first_no;
        while no != last_no {
            no = self.directory.page(no).next.expect("the window's last page lies to the right of its first");
            old.push(no);
        }
        draft.push_entries(first_no, first, 0..at);
        draft.push_draft(middle);
        draft.push_entries(last_no, last, behind..last.len());
        let mut next = last.next;
        let mut end_key = Bytes::copy_from_slice(last.end_key());
        if draft.len() < MERGE_BELOW
            && let Some(right_no) = next
        {
            let right = Arc::clone(self.directory.page(right_no));
            if draft.len() + right.len() <= PAGE_ENTRIES_MAX {
                draft.push_entries(right_no, &right, 0..right.len());
                old.push(right_no);
                next = right.next;
                end_key = Bytes::copy_from_slice(right.end_key());
            }
        }
        self.publish(&old, draft, &end_key, next);
    }

    /// Replaces the `old` pages by the draft. The first page keeps its number and its start key.
    fn publish(&mut self, old: &[PageNo], draft: &Draft, end_key: &[u8], next: Option<PageNo>) {
        let first_no = old[0];
        let holes_before: usize = old
            .iter()
            .map(|no| self.directory.page(*no).entries().iter().filter(|e| e.is_hole()).count())
            .sum();
        let holes_after = draft.entries().iter().filter(|e| e.is_hole()).count();
        self.holes = self.holes + holes_after - holes_before;
        let cuts = draft.cuts();
        let numbers: Vec<PageNo> =
            (0..cuts.len()).map(|i| if i == 0 { first_no } else { self.directory.take_no() }).collect();
        let mut right = next;
        let mut end: &[u8] = end_key;
        for (cut, no) in cuts.iter().zip(&numbers).rev() {
            let page = draft.build(cut.clone(), end, right);
            self.directory.publish(*no, Arc::new(page));
            right = Some(*no);
            end = draft.start_key(cut.start);
        }
        for no in &old[1..] {
            self.directory.retire(*no, first_no);
        }
        for (cut, no) in cuts.iter().zip(&numbers) {
            self.name_page(draft, cut.clone(), *no);
        }
        if old.len() > 1 || numbers.len() > 1 {
            let added = cuts.iter().zip(&numbers).skip(1);
            let added = added
                .map(|(cut, no)| Fence {
                    start: Bytes::copy_from_slice(draft.start_key(cut.start)),
                    page: *no,
                })
                .collect();
            self.fences = Arc::new(self.fences.replaced(draft.start_key(0), old.len() - 1, added));
            self.shared.fences.store(Arc::clone(&self.fences));
        }
    }

    pub(super) fn name_page(&self, draft: &Draft, cut: Range<usize>, no: PageNo) {
        for at in cut {
            let entry = &draft.entries()[at];
            // Most entries stay in their page, so their counters need no change.
            if !entry.is_hole() && draft.source(at) != Some(no) {
                self.columns.counters(entry.slot).page.store(no.0, Relaxed);
            }
        }
    }
}
