//! Reads all pages from another thread. Surveys of the whole cluster use this.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;

use super::columns::{CounterTable, Counters, Slot, UnhealthyPeers};
use super::page::{Page, PageNo, is_voter};
use super::placement::StoreSlot;
use super::reader::RegionReader;
use crate::config::KeyRange;
use crate::model::{RegionId, StoreId};

/// A page that a walk has reached.
#[derive(Clone, Debug)]
pub(crate) struct Walked {
    pub no: PageNo,
    pub page: Arc<Page>,
    /// Index of the first entry to read. The walk has already passed the entries before it.
    pub from: usize,
}

impl RegionReader {
    /// Calls `each` for the pages in key order, from the one that contains `start` up to `end`. An empty `end` means
    /// the end of the key space. Each key is passed once. Concurrent changes are seen either before or after they
    /// happen.
    pub(crate) fn walk(&self, start: &[u8], end: &[u8], mut each: impl FnMut(Walked) -> ControlFlow<()>) {
        let mut before: Option<Arc<Page>> = None;
        loop {
            let key = before.as_ref().map_or(start, |page| page.end_key());
            let hint = before.as_ref().and_then(|page| page.next);
            let linked = hint.and_then(|no| self.page_starting_at(no, key));
            let Some(walked) = linked.or_else(|| self.page_holding(key)) else { return };
            let page = Arc::clone(&walked.page);
            let next = page.end_key();
            if each(walked).is_break() || next.is_empty() || (!end.is_empty() && next >= end) {
                return;
            }
            before = Some(page);
        }
    }

    /// Calls `each` for the entries of each page that have keys from `start` up to `end`, until it returns false. Then it
    /// returns the key at which to continue. It skips an entry that starts before `floor` or in a page that it has passed.
    pub(super) fn walk_entries(
        &self,
        floor: &[u8],
        (start, end): (&[u8], &[u8]),
        mut each: impl FnMut(&Page, Range<usize>) -> bool,
    ) -> Option<Bytes> {
        let (mut before, mut is_stopped) = (None::<Arc<Page>>, false);
        self.walk(start, end, |Walked { page, from, .. }| {
            let floor = before.as_ref().map_or(floor, |before| before.end_key());
            let from = from + usize::from(page.compare_start(from, floor).is_lt());
            is_stopped = !each(&page, from..page.entries_before(end));
            before = Some(page);
            if is_stopped { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        let next = before.as_ref().filter(|_| is_stopped)?.end_key();
        (!next.is_empty() && (end.is_empty() || next < end)).then(|| Bytes::copy_from_slice(next))
    }

    /// The holes that start in the range. A hole that spans several pages comes in pieces.
    #[must_use]
    pub fn holes_within(&self, range: &KeyRange) -> Vec<KeyRange> {
        let mut holes = Vec::new();
        self.walk_entries(&range.start_key, (&range.start_key, &range.end_key), |page, entries| {
            let found = entries.filter(|at| page.entries()[*at].is_hole());
            holes.extend(
                found.map(|at| KeyRange { start_key: page.start_key(at), end_key: page.end_key_of(at) }),
            );
            true
        });
        holes
    }

    fn page_starting_at(&self, no: PageNo, key: &[u8]) -> Option<Walked> {
        let page = self.shared.directory.page(no)?;
        let starts = page.forward.is_none() && page.len() > 0 && page.compare_start(0, key).is_eq();
        starts.then_some(Walked { no, page, from: 0 })
    }

    fn page_holding(&self, key: &[u8]) -> Option<Walked> {
        self.again(|| self.locate_numbered(key)).map(|(no, page, from)| Walked { no, page, from })
    }

    /// The IDs of the stores, indexed by their numbers.
    pub(crate) fn store_ids(&self) -> Arc<Vec<StoreId>> {
        self.shared.store_ids.load_full()
    }

    pub(crate) fn read_counters<T>(&self, slot: Slot, read: impl FnOnce(&Counters) -> T) -> Option<T> {
        self.shared.columns.with_counters(slot, |counters, _| read(counters))
    }

    /// A view of the current lines, for reading many of them.
    pub(crate) fn counter_table(&self) -> CounterTable {
        self.shared.columns.table()
    }

    /// Calls `each` for all Regions with peers that are down or pending.
    pub(crate) fn each_unhealthy(&self, each: impl FnMut(Slot, &Arc<UnhealthyPeers>)) {
        self.shared.columns.each_unhealthy(each);
    }

    /// The page of this Region, according to its line.
    pub(crate) fn page_of_region(&self, id: RegionId) -> Option<PageNo> {
        let columns = &self.shared.columns;
        let is_it = |slot| columns.with_counters(slot, |counters, _| counters.id() == id).unwrap_or(false);
        let slot = self.shared.ids.find(id, is_it)?;
        columns.with_counters(slot, |counters, _| counters.page())
    }
}

impl Page {
    /// The number of the leader's store. None for a hole or an unknown leader.
    pub(crate) fn leader_slot(&self, at: usize) -> Option<StoreSlot> {
        self.stores(at).get(self.entries[at].leader as usize).copied()
    }

    /// The numbers of the Region's stores, if all its peers are voters outside a joint change.
    pub(crate) fn plain_voters(&self, at: usize) -> Option<&[StoreSlot]> {
        let peers = self.peer_range(at);
        self.roles[peers.clone()].iter().all(|role| is_voter(*role)).then(|| &self.stores[peers])
    }
}
