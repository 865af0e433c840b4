//! Lock-free Region lookups for threads other than the planner's.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use arc_swap::ArcSwap;

use super::changes::Changes;
use super::columns::{CounterTable, Counters, SharedColumns, Slot, UnhealthyPeers, flag};
use super::directory::SharedDirectory;
use super::fences::Fences;
use super::former::Former;
use super::ids::SharedIds;
use super::page::{Page, PageNo};
use crate::model::{RegionId, RegionView, StoreId};

/// How often a lookup may start again because the writer changed the page under it. Each new start means that
/// the writer has moved on, so this many in a row do not happen. The limit only guarantees that the loop
/// ends.
const STARTS_MAX: usize = 1_000;
/// Pages that a lookup follows to the right or through merges before it starts again.
const HOPS_MAX: usize = 64;

/// The data that the writer shares with readers.
#[derive(Debug)]
pub(crate) struct Shared {
    pub fences: ArcSwap<Fences>,
    pub directory: Arc<SharedDirectory>,
    pub columns: Arc<SharedColumns>,
    pub ids: Arc<SharedIds>,
    /// The IDs of the stores, indexed by their numbers. It only grows.
    pub store_ids: ArcSwap<Vec<StoreId>>,
    /// The stores that were removed for good. It only grows.
    pub removed_stores: ArcSwap<BTreeSet<StoreId>>,
    /// The Regions that were doubted last.
    pub undone_regions: ArcSwap<Vec<RegionId>>,
    pub len: AtomicUsize,
    pub changes: Changes,
    pub former: Former,
}

/// Looks up Regions while the planner changes them. Neither blocks the other. Cheap to clone.
///
/// Range, epoch, peers and leader of a Region are always consistent with each other. Its counters may be
/// slightly newer.
#[derive(Clone, Debug)]
pub struct RegionReader {
    pub(super) shared: Arc<Shared>,
}

impl RegionReader {
    pub(crate) fn new(shared: Arc<Shared>) -> RegionReader {
        RegionReader { shared }
    }

    /// The Region whose range contains `key`. In a hole, the Region that contained the key before, if that is
    /// known.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<RegionView> {
        let (page, at) = self.place(key)?;
        self.view(&page, at)
    }

    /// The Region just before the one that contains `key`. None when either is missing.
    #[must_use]
    pub fn get_prev(&self, key: &[u8]) -> Option<RegionView> {
        let (page, at) = self.place_before(key)?;
        self.view(&page, at)
    }

    #[must_use]
    pub fn get_by_id(&self, id: RegionId) -> Option<RegionView> {
        let (page, at) = self.place_of_id(id)?;
        self.view(&page, at)
    }

    /// True when the Region is one of the hottest of a store. Only the reader of a running planner knows
    /// this.
    #[must_use]
    pub fn is_hot(&self, id: RegionId) -> bool {
        let is_hot = |slot| self.shared.columns.with_counters(slot, |counters, _| counters.has(flag::HOT));
        self.slot_of(id).and_then(is_hot).unwrap_or(false)
    }

    /// Regions in key order, from the one that contains `start_key` up to `end_key`, at most `limit`. An
    /// empty `end_key` means the end of the key space. Holes are left out. The result may be slightly stale,
    /// but its Regions never overlap.
    #[must_use]
    pub fn scan(&self, start_key: &[u8], end_key: &[u8], limit: usize) -> Vec<RegionView> {
        self.scan_refs(start_key, end_key, limit).iter().map(|region| region.view()).collect()
    }

    /// The stores that were removed for good, as far as the index has learned it. If most voters of a Region
    /// were there, unsafe recovery can replace the Region by an older state.
    #[must_use]
    pub fn removed_stores(&self) -> Arc<BTreeSet<StoreId>> {
        self.shared.removed_stores.load_full()
    }

    /// The Regions whose heartbeat an operator has undone. A copy of the index may still have the wrong one.
    #[must_use]
    pub fn undone_regions(&self) -> Arc<Vec<RegionId>> {
        self.shared.undone_regions.load_full()
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.shared.len.load(Relaxed)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The IDs of the stores, indexed by their numbers.
    pub(crate) fn store_ids(&self) -> Arc<Vec<StoreId>> {
        self.shared.store_ids.load_full()
    }

    pub(crate) fn counter_table(&self) -> CounterTable {
        self.shared.columns.table()
    }

    /// The Regions with peers that are down or pending, by their page and sorted by ID.
    pub(crate) fn unhealthy_by_page(&self) -> BTreeMap<PageNo, Vec<(RegionId, Arc<UnhealthyPeers>)>> {
        let (columns, mut by_page) = (&self.shared.columns, BTreeMap::<_, Vec<_>>::new());
        columns.each_unhealthy(|slot, peers| {
            if let Some((id, no)) = columns.with_counters(slot, |it, _| (it.id(), it.page())) {
                by_page.entry(no).or_default().push((id, Arc::clone(peers)));
            }
        });
        by_page.values_mut().for_each(|regions| regions.sort_unstable_by_key(|(id, _)| *id));
        by_page
    }

    /// The page of this Region, according to its counters.
    pub(crate) fn page_of_region(&self, id: RegionId) -> Option<PageNo> {
        self.shared.columns.with_counters(self.slot_of(id)?, |counters, _| counters.page())
    }

    fn slot_of(&self, id: RegionId) -> Option<Slot> {
        let columns = &self.shared.columns;
        self.shared.ids.find(id, |slot| columns.with_counters(slot, |it, _| it.id() == id).unwrap_or(false))
    }

    /// Repeats a lookup until it finds a consistent state.
    pub(super) fn again<T>(&self, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
        (0..STARTS_MAX).find_map(|_| {
            let found = attempt();
            if found.is_none() {
                std::hint::spin_loop();
            }
            found
        })
    }

    fn page(&self, no: PageNo) -> Option<Arc<Page>> {
        self.shared.directory.page(no)
    }

    /// Page and entry of the Region that contains `key`, or contained it before.
    pub(super) fn place(&self, key: &[u8]) -> Option<(Arc<Page>, usize)> {
        let (page, at) = self.again(|| self.locate(key))?;
        if !page.entries()[at].is_hole() {
            return Some((page, at));
        }
        // If no earlier Region is known, look again: the Region may have arrived since.
        self.shared.former.find(key).or_else(|| self.again(|| self.locate(key)))
    }

    /// Page and entry just before the one that contains `key`. None when that is a hole or the first entry.
    pub(super) fn place_before(&self, key: &[u8]) -> Option<(Arc<Page>, usize)> {
        self.again(|| {
            let (page, at) = self.locate(key)?;
            if page.entries()[at].is_hole() {
                return Some(None);
            }
            if at > 0 {
                return Some(Some((page, at - 1)));
            }
            let start = page.start_key(0);
            if start.is_empty() {
                return Some(None);
            }
            let before = self.page_ending_at(&start)?;
            let last = before.len().checked_sub(1)?;
            Some(Some((before, last)))
        })?
    }

    /// Page and entry of this Region. None when the Region is unknown.
    pub(super) fn place_of_id(&self, id: RegionId) -> Option<(Arc<Page>, usize)> {
        if id.0 == 0 {
            return None;
        }
        self.again(|| {
            let Some(slot) = self.slot_of(id) else { return Some(None) };
            let mut no = self.shared.columns.with_counters(slot, |counters, _| counters.page())?;
            for _ in 0..HOPS_MAX {
                let page = self.page(no)?;
                if let Some(at) = page.find_id(id) {
                    return Some(Some((page, at)));
                }
                no = page.forward.or(page.next)?;
            }
            None
        })?
    }

    /// Page and entry that contain `key`. None when the writer changed the pages meanwhile.
    pub(super) fn locate(&self, key: &[u8]) -> Option<(Arc<Page>, usize)> {
        self.locate_numbered(key).map(|(_, page, at)| (page, at))
    }

    /// Like `locate`, with the number of the page.
    pub(super) fn locate_numbered(&self, key: &[u8]) -> Option<(PageNo, Arc<Page>, usize)> {
        let mut no = self.shared.fences.load().page_of(key);
        for _ in 0..HOPS_MAX {
            let page = self.page(no)?;
            if let Some(into) = page.forward {
                no = into;
                continue;
            }
            let at = page.find(key)?;
            // Only the last entry can end before the key. For all others, the end of the page need not be
            // read.
            if at + 1 == page.len() && page.ends_before(key) {
                no = page.next?;
            } else {
                return Some((no, page, at));
            }
        }
        None
    }

    /// The page that ends where the page with start key `start` begins. It also finds that page during a
    /// split.
    fn page_ending_at(&self, start: &[u8]) -> Option<Arc<Page>> {
        let fences = self.shared.fences.load();
        let starts = [fences.page_before(start), Some(fences.page_of(start))];
        starts.into_iter().flatten().find_map(|no| {
            let mut page = self.page(no)?;
            for _ in 0..HOPS_MAX {
                if page.forward.is_none() && page.end_key() == start {
                    return Some(page);
                }
                if page.forward.is_none() && page.ends_before(start) || page.forward.is_some() {
                    page = self.page(page.forward.or(page.next)?)?;
                } else {
                    return None;
                }
            }
            None
        })
    }

    /// The Region at this entry. None for a hole. If another Region reuses the slot, this Region was just
    /// removed: the result then has no counters, and the rest is its last state.
    pub(super) fn view(&self, page: &Page, at: usize) -> Option<RegionView> {
        let entry = page.entries()[at];
        if entry.is_hole() {
            return None;
        }
        let store_ids = self.shared.store_ids.load();
        let mut view = bare_view(page, at, &store_ids);
        let is_same = self.shared.columns.with_counters(entry.slot, |counters, unhealthy_peers| {
            fill_counters(&mut view, counters, unhealthy_peers.as_deref());
            counters.id() == entry.id
        });
        if is_same == Some(true) { Some(view) } else { Some(bare_view(page, at, &store_ids)) }
    }
}

pub(super) fn bare_view(page: &Page, at: usize, store_ids: &[StoreId]) -> RegionView {
    RegionView { meta: page.meta(at, store_ids), leader: page.leader(at, store_ids), ..RegionView::default() }
}

pub(super) fn fill_counters(
    view: &mut RegionView,
    counters: &Counters,
    unhealthy_peers: Option<&UnhealthyPeers>,
) {
    view.term = counters.term();
    view.flow = counters.flow();
    view.interval_s = counters.interval_s();
    view.cpu_percent = counters.cpu_percent();
    view.size_bytes = u64::from(counters.size_kib()) << 10;
    view.keys = counters.keys();
    view.last_heartbeat = counters.last_heartbeat();
    if let Some(unhealthy_peers) = unhealthy_peers {
        view.down.clone_from(&unhealthy_peers.down);
        view.pending.clone_from(&unhealthy_peers.pending);
    }
}
