//! Reads Regions in place, so that a pass over a million of them costs little memory and none of the
//! planner's time.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::columns::{CounterTable, Counters, UnhealthyPeers, flag};
use super::cursor::{RegionBatch, RegionCursor};
use super::page::{Entry, Page};
use super::placement::StoreSlot;
use super::reader::{RegionReader, fill_counters};
use crate::config::KeyRange;
use crate::model::{DownPeer, Flow, Peer, PeerId, Queries, RegionEpoch, RegionId, RegionView, StoreId, Time};
use crate::placement::{Placement, ProblemKinds};

/// A Region that is read in place.
#[derive(Clone, Copy)]
pub struct RegionRef<'a> {
    pub(super) reader: &'a RegionReader,
    pub(super) page: &'a Page,
    pub(super) at: usize,
    pub(super) store_ids: &'a [StoreId],
    /// The counters, if many Regions are read. A single Region looks them up only if it needs them.
    pub(super) table: Option<&'a CounterTable>,
}

impl<'a> RegionRef<'a> {
    #[must_use]
    pub fn id(&self) -> RegionId {
        self.entry().id
    }

    #[must_use]
    pub fn epoch(&self) -> RegionEpoch {
        self.entry().epoch
    }

    /// First key of the range.
    #[must_use]
    pub fn start_key(&self) -> Bytes {
        self.page.start_key(self.at)
    }

    /// First key after the range. Empty at the end of the key space.
    #[must_use]
    pub fn end_key(&self) -> Bytes {
        self.page.end_key_of(self.at)
    }

    /// Replaces the content of `key` by the first key of the range. A caller that reads many Regions reuses
    /// the memory.
    pub fn copy_start_key(&self, key: &mut Vec<u8>) {
        self.page.copy_start_key(self.at, key);
    }

    /// Replaces the content of `key` by the first key after the range.
    pub fn copy_end_key(&self, key: &mut Vec<u8>) {
        self.page.copy_end_key(self.at, key);
    }

    /// The replicas, in the order of the Region's heartbeat.
    pub fn peers(&self) -> impl ExactSizeIterator<Item = Peer> + 'a {
        self.page.peers(self.at, self.store_ids)
    }

    #[must_use]
    pub fn leader(&self) -> Peer {
        self.page.leader(self.at, self.store_ids)
    }

    /// The replica on `store`.
    #[must_use]
    pub fn peer_on(&self, store: StoreId) -> Option<Peer> {
        self.peers().find(|peer| peer.store == store)
    }

    /// Size in MiB as tikv/pd counts it: rounded up, at least 1.
    #[must_use]
    pub fn size_mib(&self) -> u64 {
        self.counters(|counters| u64::from(counters.size_kib()).div_ceil(1 << 10)).max(1)
    }

    /// Approximate number of keys.
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.counters(Counters::keys)
    }

    /// The Raft term, the size in KiB and the number of keys, all from one read of the counters.
    #[must_use]
    pub fn term_size_keys(&self) -> (u64, u64, u64) {
        self.counters(|counters| (counters.term(), u64::from(counters.size_kib()), counters.keys()))
    }

    /// Traffic in the last heartbeat.
    #[must_use]
    pub fn flow(&self) -> Flow {
        self.counters(Counters::flow)
    }

    /// The time that the last heartbeat covers.
    #[must_use]
    pub fn interval_s(&self) -> u64 {
        self.counters(Counters::interval_s)
    }

    /// Queries in the last heartbeat.
    #[must_use]
    pub fn queries(&self) -> Queries {
        self.reader.shared.columns.queries(self.entry().slot, self.id())
    }

    /// CPU use between the last two heartbeats, in percent of one core.
    #[must_use]
    pub fn cpu_percent(&self) -> u64 {
        self.counters(Counters::cpu_percent)
    }

    /// True when a replica is reported down or pending. [`RegionRef::unhealthy_peers`] returns which.
    #[must_use]
    pub fn is_unhealthy(&self) -> bool {
        self.counters(|counters| counters.has(flag::UNHEALTHY_PEERS))
    }

    /// The replicas that are reported down, and those that are pending. None when there are neither.
    #[must_use]
    pub fn unhealthy_peers(&self) -> Option<(Vec<DownPeer>, Vec<PeerId>)> {
        let unhealthy_peers = self.shared_unhealthy_peers()?;
        Some((unhealthy_peers.down.clone(), unhealthy_peers.pending.clone()))
    }

    /// The ways in which the Region does not satisfy its rule.
    #[must_use]
    pub fn kinds(&self, placement: &Placement) -> ProblemKinds {
        let (list, unhealthy_peers) = (placement.rules().list_of(self), self.shared_unhealthy_peers());
        let fit = placement.fit_if_unhealthy(self, list, unhealthy_peers.as_deref());
        fit.map_or_else(ProblemKinds::default, |fit| fit.kinds())
    }

    /// True when the replicas and the leader are where the placement rules want them, whether they are
    /// healthy or not.
    #[must_use]
    pub fn follows_rules(&self, placement: &Placement) -> bool {
        placement.is_followed_by(self)
    }

    /// A copy of everything that the index knows about the Region.
    #[must_use]
    pub fn view(&self) -> RegionView {
        // A `RegionRef` is never a hole, so there is always a view.
        self.reader.view(self.page, self.at).unwrap_or_default()
    }

    /// Replaces the content of `view` by that of [`RegionRef::view`], except for the keys. A caller that
    /// reads many Regions reuses the memory.
    pub fn copy_without_keys(&self, view: &mut RegionView) {
        let mut meta = std::mem::take(&mut view.meta);
        (meta.id, meta.epoch) = (self.id(), self.epoch());
        meta.peers.clear();
        meta.peers.extend(self.peers());
        let filled = self.counters(|counters| {
            let mut filled = RegionView::default();
            let unhealthy_peers = counters.has(flag::UNHEALTHY_PEERS).then(|| self.shared_unhealthy_peers());
            fill_counters(&mut filled, counters, unhealthy_peers.flatten().as_deref());
            filled
        });
        *view = RegionView { meta, leader: self.leader(), ..filled };
    }

    /// The position of the Region on its page. It holds for one [`PageVersion`](super::PageVersion).
    pub(crate) fn position(&self) -> usize {
        self.at
    }

    /// The stores of the peers.
    pub(crate) fn stores(&self) -> impl Iterator<Item = StoreId> {
        self.store_slots().iter().filter_map(|slot| self.store_ids.get(usize::from(slot.0)).copied())
    }

    /// The numbers of the stores, in the order of the peers.
    pub(crate) fn store_slots(&self) -> &'a [StoreSlot] {
        self.page.stores(self.at)
    }

    /// The number of the leader's store. None for an unknown leader.
    pub(crate) fn leader_slot(&self) -> Option<StoreSlot> {
        self.store_slots().get(usize::from(self.entry().leader)).copied()
    }

    /// The numbers of the stores, if all peers are voters outside a joint change.
    pub(crate) fn plain_voters(&self) -> Option<&'a [StoreSlot]> {
        self.page.plain_voters(self.at)
    }

    pub(crate) fn has_witness(&self) -> bool {
        self.page.has_witness(self.at)
    }

    /// Like [`RegionRef::unhealthy_peers`], without a copy.
    pub(crate) fn shared_unhealthy_peers(&self) -> Option<Arc<UnhealthyPeers>> {
        self.reader.shared.columns.unhealthy_peers(self.entry().slot, self.id())
    }

    /// True if the last heartbeat came before this time, even if the Region was just removed.
    pub(crate) fn was_heard_before(&self, time: Time) -> bool {
        self.read_slot(|counters| counters.was_heard_before(time)) == Some(true)
    }

    /// Reads the counters. Returns the default if the Region was just removed, because another one may reuse
    /// its slot.
    pub(crate) fn counters<T: Default>(&self, read: impl FnOnce(&Counters) -> T) -> T {
        let found = self.read_slot(|counters| {
            let value = read(counters);
            (counters.id() == self.id()).then_some(value)
        });
        found.flatten().unwrap_or_default()
    }

    fn read_slot<T>(&self, read: impl FnOnce(&Counters) -> T) -> Option<T> {
        let slot = self.entry().slot;
        match self.table {
            Some(table) => table.get(slot).map(read),
            None => self.reader.shared.columns.with_counters(slot, |counters, _| read(counters)),
        }
    }

    fn entry(&self) -> &'a Entry {
        &self.page.entries()[self.at]
    }
}

/// The result of a scan. It keeps the pages of its Regions instead of copying them.
pub struct ScannedRegions<'a> {
    reader: &'a RegionReader,
    /// Adjacent Regions of a page. No run is empty.
    runs: Vec<(Arc<Page>, Range<usize>)>,
    len: usize,
    store_ids: Arc<Vec<StoreId>>,
    table: CounterTable,
}

impl ScannedRegions<'_> {
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The Regions in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = RegionRef<'_>> {
        let (reader, store_ids, table) = (self.reader, self.store_ids.as_slice(), Some(&self.table));
        self.runs.iter().flat_map(move |(page, run)| {
            run.clone().map(move |at| RegionRef { reader, page, at, store_ids, table })
        })
    }

    /// The keys that the Regions cover, in key order. Adjacent ranges are not always joined.
    pub fn covered(&self) -> impl Iterator<Item = KeyRange> {
        self.runs.iter().map(|(page, run)| KeyRange {
            start_key: page.start_key(run.start),
            end_key: page.end_key_of(run.end - 1),
        })
    }
}

impl RegionReader {
    /// Like [`RegionReader::scan`], but the Regions are read in place. Unlike a cursor, it keeps all of them,
    /// so it can replace those that a later, merged Region overlaps.
    #[must_use]
    pub fn scan_refs(&self, start_key: &[u8], end_key: &[u8], limit: usize) -> ScannedRegions<'_> {
        let (mut runs, mut len) = (Vec::<(Arc<Page>, Range<usize>)>::new(), 0);
        for RegionBatch { page, entries, .. } in RegionCursor::new(start_key, end_key).batches(self) {
            while let Some((last, run)) = runs.last_mut()
                && page.compare_start(entries.start, &last.end_key_of(run.end - 1)).is_lt()
            {
                (run.end, len) = (run.end - 1, len - 1);
                runs.pop_if(|(_, run)| run.start == run.end);
            }
            let mut at = entries.start;
            for regions in page.entries()[entries].split(Entry::is_hole) {
                let taken = regions.len().min(limit - len);
                if taken > 0 {
                    runs.push((Arc::clone(&page), at..at + taken));
                }
                (at, len) = (at + regions.len() + 1, len + taken);
            }
            if len == limit {
                break;
            }
        }
        // Loaded after the pages, so that they contain all of their stores and Regions.
        ScannedRegions { reader: self, runs, len, store_ids: self.store_ids(), table: self.counter_table() }
    }

    /// Reads the Region whose range contains `key`. In a hole, it reads the Region that contained the key
    /// before, if that is known.
    pub fn region_ref<T>(&self, key: &[u8], visit: impl FnOnce(&RegionRef<'_>) -> T) -> Option<T> {
        self.visit_at(&self.place(key)?, visit)
    }

    /// Reads the Region just before the one that contains `key`. None when either is missing.
    pub fn region_ref_before<T>(&self, key: &[u8], visit: impl FnOnce(&RegionRef<'_>) -> T) -> Option<T> {
        self.visit_at(&self.place_before(key)?, visit)
    }

    /// Reads the Region with this ID.
    pub fn region_ref_by_id<T>(&self, id: RegionId, visit: impl FnOnce(&RegionRef<'_>) -> T) -> Option<T> {
        self.visit_at(&self.place_of_id(id)?, visit)
    }

    /// Reads the Regions with these IDs, in this order. Unknown Regions are left out. This is fastest with
    /// sorted IDs: neighbours often have consecutive IDs, and their page is then loaded only once.
    pub fn region_refs_by_id(&self, ids: &[RegionId], mut visit: impl FnMut(&RegionRef<'_>)) {
        // No Region has the ID 0. On a page, it stands for a hole.
        let mut ids = ids.iter().copied().filter(|id| id.0 != 0).peekable();
        while let Some(id) = ids.next() {
            let Some((page, mut at)) = self.place_of_id(id) else { continue };
            // Loaded after the page, so that they contain all of its stores and Regions.
            let (store_ids, table) = (self.shared.store_ids.load(), self.counter_table());
            loop {
                visit(&RegionRef {
                    reader: self,
                    page: &page,
                    at,
                    store_ids: &store_ids,
                    table: Some(&table),
                });
                match ids.peek().and_then(|next| page.find_id_from(at, *next)) {
                    Some(next) => at = next,
                    None => break,
                }
                ids.next();
            }
        }
    }

    fn visit_at<T>(
        &self,
        (page, at): &(Arc<Page>, usize),
        visit: impl FnOnce(&RegionRef<'_>) -> T,
    ) -> Option<T> {
        let store_ids = self.shared.store_ids.load();
        let is_region = !page.entries()[*at].is_hole();
        is_region
            .then(|| visit(&RegionRef { reader: self, page, at: *at, store_ids: &store_ids, table: None }))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::RegionRef;
    use crate::index::{Index, fingerprint, report};
    use crate::model::{DownPeer, Peer, RegionId, RegionView, Time};

    #[test]
    fn a_reference_to_a_region_shows_the_same_as_its_copy() {
        let mut index = Index::new();
        let key = |n: u64| if n == 0 { String::new() } else { format!("{n:04}") };
        // Every second Region is missing, which leaves holes. A few Regions have down and pending peers.
        for n in (0..1000).step_by(2) {
            let mut report = report(n + 1, &key(n), &key(n + 1), (1, 1), &[1 + n % 3, 4]);
            if n % 100 == 0 {
                report.pending = vec![report.meta.peers[1].id];
                report.down = vec![DownPeer { peer: report.meta.peers[0].id, seconds: n }];
            }
            index.put(&report, fingerprint(&report), Time(1)).unwrap();
        }
        let reader = index.reader();
        let seen = |region: &RegionRef<'_>| {
            let (down, pending) = region.unhealthy_peers().unwrap_or_default();
            let peers: Vec<Peer> = region.peers().collect();
            (
                (region.id(), region.start_key(), region.end_key(), region.epoch()),
                (peers, region.leader(), down, pending),
            )
        };
        let copied = |view: RegionView| {
            let meta = view.meta;
            (
                (meta.id, meta.start_key, meta.end_key, meta.epoch),
                (meta.peers, view.leader, view.down, view.pending),
            )
        };
        // Keys in holes, before the first Region and after the last one can be preloaded, too.
        let keys = (0..1002).map(|n| Bytes::from(key(n))).chain([Bytes::from_static(&[0xff])]);
        reader.preload(&keys.collect::<Vec<_>>());
        for n in 0..1000 {
            let inside = format!("{n:04}x");
            let inside = inside.as_bytes();
            assert_eq!(reader.region_ref(inside, seen), reader.get(inside).map(copied), "{n}");
            assert_eq!(reader.region_ref_before(inside, seen), reader.get_prev(inside).map(copied), "{n}");
            let id = RegionId(n + 1);
            assert_eq!(reader.region_ref_by_id(id, seen), reader.get_by_id(id).map(copied), "{n}");
            assert_eq!(reader.get_by_id(id).is_some(), n % 2 == 0);
            assert_eq!(reader.region_ref(inside, |region| region.id().0), (n % 2 == 0).then_some(id.0));
        }
        // Several on one page, one that is missing, and some in the wrong order.
        let (mut found, ids) = (Vec::new(), [1, 3, 4, 9, 701, 5, 3].map(RegionId));
        reader.region_refs_by_id(&ids, |region| found.push(region.id().0));
        assert_eq!(found, [1, 3, 9, 701, 5, 3]);
        assert!(
            !reader
                .region_ref_by_id(RegionId(101), |region| region.unhealthy_peers().unwrap().0)
                .unwrap()
                .is_empty()
        );
    }
}
