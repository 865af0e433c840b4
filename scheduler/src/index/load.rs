//! Bulk-loads an empty index from Regions in key order, which is ten times as fast as adding them one by one.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::columns::Slot;
use super::draft::Draft;
use super::fences::{Fence, Fences};
use super::lists::Listed;
use super::page::PageNo;
use super::placement::{ListRole, StoreSlot};
use super::{Index, fingerprint, weight};
use crate::model::{RegionReport, Time};

/// Entries per page. The page has room to grow.
const PAGE_ENTRIES_LOADED: usize = 96;

/// An index that is being filled. Readers must not use it yet.
#[derive(Debug)]
pub(crate) struct Loading {
    index: Index,
    now: Time,
    /// The page that is being filled, and its number.
    draft: Draft,
    page: PageNo,
    fences: Vec<Fence>,
    /// End key of the last Region.
    end: Vec<u8>,
    /// True once a Region reaches the end of the key space.
    is_at_end: bool,
    /// Stores of one Region. Kept to reuse the memory.
    stores: Vec<StoreSlot>,
    listed: Vec<[Vec<Listed>; ListRole::ALL.len()]>,
    /// Regions that do not come after the last one in key order.
    others: Vec<RegionReport>,
}

impl Loading {
    /// All Regions count as reported at `now`. `regions` is the number of Regions for which memory is
    /// reserved.
    pub fn new(now: Time, regions: usize) -> Loading {
        let mut index = Index::new();
        index.ids.reserve(regions);
        let page = index.fences.page_of(b"");
        Loading {
            index,
            now,
            draft: Draft::default(),
            page,
            fences: vec![Fence { start: Bytes::new(), page }],
            end: Vec::new(),
            is_at_end: false,
            stores: Vec::new(),
            listed: Vec::new(),
            others: Vec::new(),
        }
    }

    /// Adds a Region. If it does not come after the last one in key order, `finish` adds it like a heartbeat.
    pub fn push(&mut self, report: &RegionReport) {
        self.index.note_ids_of(report);
        let meta = &report.meta;
        let mut stores = std::mem::take(&mut self.stores);
        stores.clear();
        stores.extend(meta.peers.iter().map_while(|peer| self.index.store_slot(peer.store).ok()));
        let is_behind = !self.is_at_end && *meta.start_key >= *self.end;
        if is_behind && stores.len() == meta.peers.len() && self.index.find(meta.id).is_none() {
            self.push_behind(report, &stores);
        } else {
            self.others.push(report.clone());
        }
        self.stores = stores;
    }

    fn push_behind(&mut self, report: &RegionReport, stores: &[StoreSlot]) {
        let meta = &report.meta;
        if *meta.start_key > *self.end {
            self.push_hole();
        }
        self.make_room(&meta.start_key);
        let index = &mut self.index;
        let slot = index.columns.take_slot();
        index.write_counters(slot, report, stores, fingerprint(report), self.now);
        self.draft.push_region(meta, stores, report.leader.id, slot);
        let columns = &index.columns;
        index.ids.insert(meta.id, slot, |slot| columns.counters(slot).id());
        self.list(report, stores, slot);
        self.end.clear();
        self.end.extend_from_slice(&meta.end_key);
        self.is_at_end = meta.end_key.is_empty();
    }

    /// Adds a hole from the end of the last Region on.
    fn push_hole(&mut self) {
        let end = std::mem::take(&mut self.end);
        self.make_room(&end);
        self.draft.push_hole(&end);
        self.end = end;
    }

    fn list(&mut self, report: &RegionReport, stores: &[StoreSlot], slot: Slot) {
        let weight_kib = weight(self.index.counters(slot).size_kib.load(Relaxed));
        self.index.total_weight_kib += weight_kib;
        for (store, peer) in stores.iter().zip(&report.meta.peers) {
            let store = usize::from(store.0);
            if store >= self.listed.len() {
                self.listed.resize_with(store + 1, Default::default);
            }
            // The planner lists the witnesses later, when it knows the configuration.
            let role = ListRole::of(peer, report.leader.id, false);
            self.listed[store][role.place()].push(Listed { id: report.meta.id, slot, weight_kib });
        }
    }

    /// Publishes the page when it is full. `next` is the start key of the next entry.
    fn make_room(&mut self, next: &[u8]) {
        if self.draft.len() >= PAGE_ENTRIES_LOADED {
            let no = self.index.directory.take_no();
            self.publish(next, Some(no));
            self.fences.push(Fence { start: Bytes::copy_from_slice(next), page: no });
            self.page = no;
        }
    }

    fn publish(&mut self, end: &[u8], next: Option<PageNo>) {
        let len = self.draft.len();
        let page = self.draft.build(0..len, end, next);
        self.index.directory.publish(self.page, Arc::new(page));
        self.index.name_page(&self.draft, 0..len, self.page);
        self.draft.clear();
    }

    /// Returns the index with all Regions.
    pub fn finish(mut self) -> Index {
        if !self.is_at_end {
            self.push_hole();
        }
        self.publish(&[], None);
        let Loading { mut index, now, fences, listed, others, .. } = self;
        index.holes = index.directory.holes();
        index.fences = Arc::new(Fences::filled(&fences));
        index.shared.fences.store(Arc::clone(&index.fences));
        for (lists, listed) in index.lists.iter_mut().zip(listed) {
            for (role, listed) in ListRole::ALL.into_iter().zip(listed) {
                lists.fill(role, &listed);
            }
        }
        index.shared.len.store(index.ids.len(), Relaxed);
        for report in others {
            // A Region from an older file may be stale. It is skipped.
            let _ = index.put(&report, fingerprint(&report), now);
        }
        index.take_dropped();
        index
    }
}

#[cfg(test)]
mod tests {
    use super::Loading;
    use crate::index::{Index, fingerprint, report};
    use crate::model::{RegionReport, Time};

    /// Adjacent Regions, with a hole before every tenth one.
    fn regions(count: u64) -> Vec<RegionReport> {
        let key = |n: u64| if n == 0 || n == count { String::new() } else { format!("k{n:06}") };
        let one = |n: u64| {
            let start = if n % 10 == 9 { format!("{}x", key(n)) } else { key(n) };
            let mut one = report(1 + n * 7 % count, &start, &key(n + 1), (5, 5), &[1 + n % 3, 4, 5 + n % 2]);
            one.size_bytes = n << 16;
            one
        };
        (0..count).map(one).collect()
    }

    #[test]
    fn an_index_loaded_at_once_is_that_of_single_heartbeats() {
        for count in [0, 1, 95, 96, 97, 10_000] {
            let regions = regions(count);
            let (mut loading, mut one_by_one) = (Loading::new(Time(0), 100), Index::new());
            for region in &regions {
                loading.push(region);
                one_by_one.put(region, fingerprint(region), Time(0)).unwrap();
            }
            let loaded = loading.finish();
            loaded.check();
            assert_eq!((loaded.len(), loaded.holes), (one_by_one.len(), one_by_one.holes));
            assert_eq!(loaded.total_weight_kib(), one_by_one.total_weight_kib());
            let all = |index: &Index| index.reader().scan(b"", b"", usize::MAX);
            assert_eq!(all(&loaded), all(&one_by_one));
        }
    }

    #[test]
    fn regions_in_any_order_are_loaded_too() {
        let mut regions = regions(1_000);
        regions.reverse();
        // The newer one of two overlapping Regions stays.
        let mut newer = regions[3].clone();
        newer.meta.epoch.version += 1;
        regions.push(newer.clone());
        let mut loading = Loading::new(Time(0), 100);
        regions.iter().for_each(|region| loading.push(region));
        let loaded = loading.finish();
        loaded.check();
        assert_eq!(loaded.len(), 1_000);
        assert_eq!(loaded.reader().get_by_id(newer.meta.id).unwrap().meta, newer.meta);
    }
}
