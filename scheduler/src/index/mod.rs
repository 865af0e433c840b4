//! The Region index. The planner is the only writer. Many readers use the index without locks: they never
//! block the planner, and it never blocks them.
//!
//! - Pages cover the key space without gaps, and entries cover each page. A range without a Region is a hole
//!   with its own entry (`page`, `fences`). A published page never changes.
//! - The counters of a Region are atomics in one cache line (`columns`). `ids` finds their slot by Region ID.
//! - Each store has lists of its Regions by role and size (`lists`). They can be derived from the counters,
//!   and `Index::check` compares both.
//! - Pages are private to the index. Readers get Regions from lookups (`reader`) and from a cursor
//!   (`cursor`).
//! - Searches and counts use `summaries`, which readers keep. The writer stamps each page whose summary it
//!   outdates.
//! - Order of publishing: a Region that leaves is removed before anything is added. When a page is split, the
//!   right part is published before the left one. The fence table comes last. A reader that finds a page in
//!   change continues to the right or starts again.

mod changes;
mod columns;
mod cursor;
mod directory;
mod draft;
mod fences;
mod fingerprint;
mod former;
mod ids;
mod lists;
mod load;
mod page;
mod peer_edits;
mod peer_ids;
mod placement;
mod preload;
mod reader;
mod region_ref;
mod rounded;
mod splice;
mod summaries;
mod summary;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use arc_swap::ArcSwap;
use smallvec::SmallVec;

pub(crate) use columns::{Counters, HEARTBEAT_UNIT_MS, Slot, UnhealthyPeers, flag};
pub(crate) use cursor::PageVersion;
pub use cursor::{RegionBatch, RegionCursor};
pub(crate) use fingerprint::fingerprint;
pub(crate) use lists::{RoleList, StoreLists, scattered};
pub(crate) use load::Loading;
pub(crate) use page::{PageNo, REGION_PEERS_MAX};
pub(crate) use peer_edits::PeerEdits;
pub(crate) use placement::{ListRole, Replicas, StoreSlot};
pub use reader::RegionReader;
pub use region_ref::{RegionRef, ScannedRegions};
pub use summaries::RegionSummaries;
pub use summary::{RangeFilter, ReplicaRules};
#[cfg(test)]
pub(crate) use tests::report;

use changes::Changes;
use columns::{Columns, SharedColumns};
use directory::{Directory, SharedDirectory};
use draft::Draft;
use fences::Fences;
use ids::{Ids, SharedIds};
use page::Page;
use reader::{Shared, bare_view, fill_counters};
use splice::RangePlace;

use crate::config::KeyRange;
use crate::model::{RegionEpoch, RegionId, RegionReport, RegionView, StoreId, Time};
use crate::refusal::Refusal;
use crate::rules::{ListNo, ResolvedRules};
use crate::store_map::StoreMap;

/// Minimum weight of a Region in KiB, because the Raft group of an empty Region has a cost too. tikv/pd
/// counts the same.
pub(crate) const WEIGHT_KIB_MIN: u64 = 1024;
/// Maximum number of stores in the index.
const STORES_MAX: usize = u16::MAX as usize;
/// Maximum number of Regions in the index. Far more than one cluster has, and a slot still fits in 32 bits.
const REGIONS_MAX: usize = 1 << 30;

/// How a heartbeat that changed more than counters affected the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Put {
    pub slot: Slot,
    /// True when key ranges changed. Regions may have been added or removed.
    pub range_changed: bool,
}

/// Allocation never reaches a higher ID, so it need not continue above one. If it did, a single wrong
/// heartbeat would leave only IDs that JavaScript cannot represent.
const FOLLOWED_ID_MAX: u64 = 1 << 52;

/// The index as its writer, the planner, uses it.
#[derive(Debug)]
pub(crate) struct Index {
    shared: Arc<Shared>,
    directory: Directory,
    fences: Arc<Fences>,
    columns: Columns,
    ids: Ids,
    store_ids: Vec<StoreId>,
    store_slots: StoreMap<StoreSlot>,
    lists: Vec<StoreLists>,
    /// True when witnesses have the role [`ListRole::Witness`].
    lists_witnesses: bool,
    /// Number of holes. With 0, every key has a Region.
    holes: usize,
    total_weight_kib: u64,
    dropped: Vec<RegionId>,
    /// The highest ID of a Region, peer or store that was ever put, up to [`FOLLOWED_ID_MAX`].
    highest_id: u64,
    /// See [`Index::doubt`].
    doubted: Vec<(RegionId, RegionEpoch)>,
    /// The last draft of a page. It is kept to reuse its memory.
    scratch: Draft,
}

impl Index {
    pub fn new() -> Index {
        let columns = Arc::new(SharedColumns::default());
        let ids = Arc::new(SharedIds::default());
        let shared_directory = Arc::new(SharedDirectory::default());
        let mut directory = Directory::new(Arc::clone(&shared_directory));
        let first = directory.take_no();
        directory.publish(first, Arc::new(Page::whole_space()));
        let fences = Arc::new(Fences::new(first));
        let shared = Arc::new(Shared {
            fences: ArcSwap::new(Arc::clone(&fences)),
            directory: shared_directory,
            columns: Arc::clone(&columns),
            ids: Arc::clone(&ids),
            store_ids: ArcSwap::from_pointee(Vec::new()),
            removed_stores: ArcSwap::from_pointee(BTreeSet::new()),
            undone_regions: ArcSwap::default(),
            len: AtomicUsize::new(0),
            changes: Changes::default(),
            former: former::Former::default(),
        });
        Index {
            shared,
            directory,
            fences,
            columns: Columns::new(columns),
            ids: Ids::new(ids),
            store_ids: Vec::new(),
            store_slots: StoreMap::default(),
            lists: Vec::new(),
            lists_witnesses: false,
            holes: 1,
            total_weight_kib: 0,
            dropped: Vec::new(),
            highest_id: 0,
            doubted: Vec::new(),
            scratch: Draft::default(),
        }
    }

    pub fn reader(&self) -> RegionReader {
        RegionReader::new(Arc::clone(&self.shared))
    }

    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// True when every key has a Region.
    pub fn is_complete(&self) -> bool {
        self.holes == 0
    }

    /// Sum of the weights of all Regions. Each Region counts once, not per replica.
    pub fn total_weight_kib(&self) -> u64 {
        self.total_weight_kib
    }

    /// The number of the store in the index. A new store gets the next number. The error is `Refusal::Full`
    /// when no number is left.
    pub fn store_slot(&mut self, store: StoreId) -> Result<StoreSlot, Refusal> {
        if let Some(slot) = self.store_slots.get(store) {
            return Ok(*slot);
        }
        if self.store_ids.len() >= STORES_MAX {
            let count = self.store_ids.len() as u64;
            return Err(Refusal::Full { what: "stores", count, limit: STORES_MAX as u64 });
        }
        let slot =
            StoreSlot(u16::try_from(self.store_ids.len()).expect("fewer than 65,535 stores, just checked"));
        self.store_ids.push(store);
        self.lists.push(StoreLists::default());
        // Publish the ID before any page uses the number.
        self.shared.store_ids.store(Arc::new(self.store_ids.clone()));
        self.store_slots.get_or_insert_with(store, || slot);
        Ok(slot)
    }

    /// The number of the store in the index. None for an unknown store.
    pub fn slot_of(&self, store: StoreId) -> Option<StoreSlot> {
        self.store_slots.get(store).copied()
    }

    /// Adds stores that were removed for good. Reports are not stale compared with Regions that had most
    /// voters there.
    pub fn note_removed_stores(&mut self, stores: impl IntoIterator<Item = StoreId>) {
        let known = self.shared.removed_stores.load_full();
        let mut all = BTreeSet::clone(&known);
        all.extend(stores);
        if all.len() > known.len() {
            self.shared.removed_stores.store(Arc::new(all));
            // The unknown Region in a hole may have been on these stores, and a recovery may bring back an
            // older one.
            self.shared.former.clear();
        }
    }

    /// Sets whether witnesses have lists of their own. A change reads all Regions.
    pub fn list_witnesses(&mut self, is_on: bool) {
        if self.lists_witnesses == is_on {
            return;
        }
        let of_page = |page: &Page| -> Vec<Slot> {
            (0..page.len()).filter(|at| page.has_witness(*at)).map(|at| page.entries()[at].slot).collect()
        };
        let slots: Vec<Slot> = self.pages().flat_map(of_page).collect();
        slots.iter().for_each(|slot| self.unlist(*slot));
        self.lists_witnesses = is_on;
        for slot in slots {
            let (page, at) = self.page_of(slot);
            let replicas: Replicas = roles_on(page, at, &self.store_ids, is_on).collect();
            self.counters(slot).placement.store(placement::pack(&replicas), Relaxed);
            self.list(slot);
        }
    }

    /// The Regions of a store. None for an unknown store.
    pub fn store(&self, store: StoreId) -> Option<&StoreLists> {
        self.store_slots.get(store).map(|slot| &self.lists[slot.0 as usize])
    }

    /// The IDs of the stores, indexed by their numbers.
    pub fn store_ids(&self) -> &[StoreId] {
        &self.store_ids
    }

    pub fn store_id(&self, slot: StoreSlot) -> StoreId {
        self.store_ids[slot.0 as usize]
    }

    pub fn find(&self, id: RegionId) -> Option<Slot> {
        self.ids.find(id, |slot| self.columns.counters(slot).id() == id)
    }

    pub fn counters(&self, slot: Slot) -> &Counters {
        self.columns.counters(slot)
    }

    pub fn weight_kib(&self, slot: Slot) -> u64 {
        weight(self.counters(slot).size_kib())
    }

    /// The queries in the Region's last heartbeat.
    pub fn queries(&self, slot: Slot) -> crate::model::Queries {
        self.columns.queries(slot)
    }

    /// Role of the Region's replica on this store. None when the store has no replica.
    pub fn role_on(&self, slot: Slot, store: StoreId) -> Option<ListRole> {
        let wanted = *self.store_slots.get(store)?;
        match placement::unpack(self.counters(slot).placement.load(Relaxed)) {
            Some(mut replicas) => replicas.find(|(s, _)| *s == wanted).map(|(_, role)| role),
            None => self.replicas(slot).into_iter().find(|(s, _)| *s == wanted).map(|(_, role)| role),
        }
    }

    /// Stores and roles of the Region's replicas.
    pub fn replicas(&self, slot: Slot) -> Replicas {
        if let Some(replicas) = placement::unpack(self.counters(slot).placement.load(Relaxed)) {
            return replicas.collect();
        }
        let (page, at) = self.page_of(slot);
        roles_on(page, at, &self.store_ids, self.lists_witnesses).collect()
    }

    /// First key of the Region.
    pub fn start_key(&self, slot: Slot) -> bytes::Bytes {
        let (page, at) = self.page_of(slot);
        page.start_key(at)
    }

    /// The keys of the Region.
    pub fn range(&self, slot: Slot) -> KeyRange {
        let (page, at) = self.page_of(slot);
        KeyRange { start_key: page.start_key(at), end_key: page.end_key_of(at) }
    }

    /// The numbers of the Region's stores, if all its peers are voters outside a joint change, and none is a
    /// witness.
    pub fn plain_voters(&self, slot: Slot) -> Option<&[StoreSlot]> {
        let (page, at) = self.page_of(slot);
        page.plain_voters(at).filter(|_| !page.has_witness(at))
    }

    /// A copy of everything that the index knows about the Region.
    pub fn view(&self, slot: Slot) -> RegionView {
        let (page, at) = self.page_of(slot);
        let mut view = bare_view(page, at, &self.store_ids);
        fill_counters(&mut view, self.counters(slot), self.columns.unhealthy_peers(slot).as_deref());
        view
    }

    /// All pages in key order. Each has at least one entry.
    fn pages(&self) -> impl Iterator<Item = &Page> {
        self.fences.pages().map(move |no| self.directory.page(no).as_ref())
    }

    /// The slots of all Regions in key order, each with its rule list.
    pub fn slots_with_rules<'a>(&'a self, rules: &'a ResolvedRules) -> impl Iterator<Item = (Slot, ListNo)> {
        let entries =
            self.pages().flat_map(|page| page.entries().iter().zip(page.rule_lists(rules, 0..page.len())));
        entries.filter(|(entry, _)| !entry.is_hole()).map(|(entry, list)| (entry.slot, list))
    }

    /// The start and end key of the page with this number, which the counters of a Region have.
    pub fn page_range(&self, no: PageNo) -> (bytes::Bytes, &[u8]) {
        let page = self.directory.page(no);
        (page.start_key(0), page.end_key())
    }

    /// The page whose range contains the key.
    fn page_at(&self, key: &[u8]) -> &Page {
        self.directory.page(self.fences.page_of(key))
    }

    /// Slots of the Regions of one page in key order, from `key` on. Also returns the key at which to
    /// continue, or none at the end.
    pub fn page_from(&self, key: &[u8]) -> (Vec<Slot>, Option<bytes::Bytes>) {
        let page = self.page_at(key);
        let from = page.find(key).unwrap_or(0);
        let slots = page.entries()[from..].iter().filter(|e| !e.is_hole()).map(|e| e.slot).collect();
        let end = page.end_key();
        (slots, (!end.is_empty()).then(|| bytes::Bytes::copy_from_slice(end)))
    }

    /// The number of Regions with keys in these ranges. It may stop counting once it has exceeded `limit`.
    pub fn count_up_to(&self, ranges: impl IntoIterator<Item = KeyRange>, limit: usize) -> usize {
        let mut count = 0;
        for range in ranges.into_iter().filter(|range| !range.is_point()) {
            let is_inside = |key: &bytes::Bytes| range.end_key.is_empty() || *key < range.end_key;
            let mut next = Some(range.start_key.clone());
            while let Some(key) = next.filter(is_inside) {
                let (slots, behind) = self.page_from(&key);
                // Even keys without a Region count, so that the limit also bounds the number of ranges.
                count += slots.partition_point(|slot| is_inside(&self.start_key(*slot))).max(1);
                if count > limit {
                    return count;
                }
                next = behind;
            }
        }
        count
    }

    /// Like [`Index::page_from`], but for the Regions whose start key lies in a group of adjacent keys, such
    /// as a table. Also returns the size of the page, as a measure of the work. The key is empty at the end.
    pub fn grouped_page_from<G: Copy + PartialEq>(
        &self,
        key: &[u8],
        buffer: &mut Vec<u8>,
        group_of: impl Fn(&[u8]) -> Option<G>,
    ) -> (Vec<(G, Slot)>, usize, bytes::Bytes) {
        let page = self.page_at(key);
        let mut group_at = |at: usize| {
            page.copy_start_key(at, buffer);
            group_of(buffer)
        };
        let (first, last) = (page.find(key).unwrap_or(0), page.len() - 1);
        // Decoding a key is expensive, and most pages lie within one group.
        let shared = group_at(first).filter(|group| group_at(last) == Some(*group));
        let regions = (first..=last).filter(|at| !page.entries()[*at].is_hole());
        let grouped =
            regions.filter_map(|at| Some((shared.or_else(|| group_at(at))?, page.entries()[at].slot)));
        (grouped.collect(), page.len(), bytes::Bytes::copy_from_slice(page.end_key()))
    }

    /// A Region whose last heartbeat came before this time.
    pub fn unheard_since(&self, time: Time) -> Option<RegionId> {
        let mut regions = self.pages().flat_map(Page::entries).filter(|entry| !entry.is_hole());
        regions.find(|entry| self.counters(entry.slot).was_heard_before(time)).map(|entry| entry.id)
    }

    pub fn highest_id(&self) -> u64 {
        self.highest_id
    }

    pub fn note_id(&mut self, id: u64) {
        if id <= FOLLOWED_ID_MAX {
            self.highest_id = self.highest_id.max(id);
        }
    }

    fn note_ids_of(&mut self, report: &RegionReport) {
        self.note_id(report.meta.id.0);
        report.meta.peers.iter().for_each(|peer| self.note_id(peer.id.0));
    }

    /// True when a heartbeat with this fingerprint and term changes only counters.
    pub fn is_known(&self, slot: Slot, hash: u64, term: u64) -> bool {
        let counters = self.counters(slot);
        counters.fingerprint.load(Relaxed) == hash && (term == 0 || term >= counters.term())
    }

    /// Updates the counters from a heartbeat whose fingerprint is already known.
    pub fn put_counters(&mut self, slot: Slot, report: &RegionReport, now: Time) {
        self.end_doubt(slot);
        let counters = self.columns.counters(slot);
        let keys = keys_after(counters, report);
        let (old, new) = (counters.size_kib(), size_kib(report.size_bytes));
        let summarised = (new != old || keys != counters.keys()).then(|| summary::coarse_counters(counters));
        counters.set_counters(report, keys, now);
        if report.term > 0 {
            counters.set_term(report.term);
        }
        self.columns.set_queries(slot, report.queries);
        let Some(summarised) = summarised else { return };
        if new != 0 && new != old {
            self.set_size(slot, old, new);
        }
        let counters = self.columns.counters(slot);
        if summary::coarse_counters(counters) != summarised {
            self.directory.stamp(counters.page());
        }
    }

    /// Records which peers are down or pending. Returns true when more than the seconds changed.
    pub fn put_unhealthy_peers(&mut self, slot: Slot, report: &RegionReport) -> bool {
        let old = self.columns.unhealthy_peers(slot);
        if old.is_none() && report.down.is_empty() && report.pending.is_empty() {
            return false;
        }
        let new = UnhealthyPeers { down: report.down.clone(), pending: report.pending.clone() };
        let same_peers = old.as_ref().is_some_and(|old| {
            old.pending == new.pending && old.down.iter().map(|d| d.peer).eq(new.down.iter().map(|d| d.peer))
        });
        if old.as_deref() == Some(&new) {
            return false;
        }
        if !same_peers {
            self.count_pending(slot, false);
        }
        let is_empty = new.down.is_empty() && new.pending.is_empty();
        self.columns.set_unhealthy_peers(slot, (!is_empty).then_some(new));
        if !same_peers {
            self.count_pending(slot, true);
            self.directory.stamp(self.counters(slot).page());
        }
        !same_peers
    }

    /// Clears which peers are down or pending. Only the leader of PD receives this information.
    pub fn forget_unhealthy_peers(&mut self) {
        for slot in self.columns.all_unhealthy_peers() {
            self.count_pending(slot, false);
            self.columns.set_unhealthy_peers(slot, None);
            self.directory.stamp(self.counters(slot).page());
        }
    }

    /// Applies a whole heartbeat, unless it is stale. The error is `StaleEpoch`, `StaleTerm` or `Full`, and
    /// then no Region has changed.
    pub fn put(&mut self, report: &RegionReport, hash: u64, now: Time) -> Result<Put, Refusal> {
        let place = self.place_unless_stale(report)?;
        self.put_at(place, report, hash, now)
    }

    /// Like `put`, but also applies a stale heartbeat. The error is `Full`.
    pub fn replace(&mut self, report: &RegionReport, hash: u64, now: Time) -> Result<Put, Refusal> {
        let place = self.place_of(report);
        self.put_at(place, report, hash, now)
    }

    fn put_at(
        &mut self,
        place: RangePlace,
        report: &RegionReport,
        hash: u64,
        now: Time,
    ) -> Result<Put, Refusal> {
        if self.len() >= REGIONS_MAX && matches!(place, RangePlace::Other { known: None, .. }) {
            let (count, limit) = (self.len() as u64, REGIONS_MAX as u64);
            return Err(Refusal::Full { what: "regions", count, limit });
        }
        self.note_ids_of(report);
        let peers = &report.meta.peers;
        let stores = peers.iter().map(|p| self.store_slot(p.store));
        let stores = stores.collect::<Result<SmallVec<[StoreSlot; 4]>, _>>()?;
        let (known, claim) = match place {
            RangePlace::Same(slot) => {
                self.end_doubt(slot);
                self.put_in_place(slot, report, &stores, hash, now);
                self.shared.changes.note(report.meta.id);
                return Ok(Put { slot, range_changed: false });
            }
            RangePlace::Other { known, claim } => (known, claim),
        };
        if let Some(slot) = known {
            self.unlist(slot);
        }
        let slot = known.unwrap_or_else(|| self.columns.take_slot());
        let cut = self.cut_by(known, report, &claim);
        if !cut.is_empty() {
            // Keep the old Regions before readers can see the hole.
            self.shared.former.keep(cut);
        }
        let window = self.make_room(known, report, claim);
        self.write_counters(slot, report, &stores, hash, now);
        self.splice_in(slot, report, &stores, window);
        if known.is_none() {
            let columns = &self.columns;
            self.ids.insert(report.meta.id, slot, |slot| columns.counters(slot).id());
        }
        self.list(slot);
        if self.holes == 0 || splice::is_recreated(&report.meta) {
            self.shared.former.clear();
        }
        self.shared.len.store(self.ids.len(), Relaxed);
        // Note the change after readers can see it. Otherwise a reader could look too early and miss it for
        // good.
        self.shared.changes.note(report.meta.id);
        Ok(Put { slot, range_changed: true })
    }

    /// Updates peers, leader or epoch of a Region whose range stays the same. Most lists stay the same too.
    fn put_in_place(
        &mut self,
        slot: Slot,
        report: &RegionReport,
        stores: &[StoreSlot],
        hash: u64,
        now: Time,
    ) {
        let before = self.replicas(slot);
        self.count_pending(slot, false);
        let (old, new) = (self.counters(slot).size_kib(), size_kib(report.size_bytes));
        if new != 0 && new != old {
            self.set_size(slot, old, new);
        }
        self.write_counters(slot, report, stores, hash, now);
        let no = self.counters(slot).page();
        let (page, at) = self.page_of(slot);
        let page = page.with_region(at, &report.meta, stores, report.leader.id);
        self.directory.publish(no, Arc::new(page));
        self.relist(slot, &before, &self.replicas(slot));
        self.count_pending(slot, true);
    }

    /// Moves the Region between the lists of its stores, after its replicas have changed.
    fn relist(&mut self, slot: Slot, before: &Replicas, after: &Replicas) {
        let (id, weight) = (self.counters(slot).id(), self.weight_kib(slot));
        for (store, role) in before.iter().filter(|r| !after.contains(r)) {
            self.lists[store.0 as usize].remove(*role, id, weight);
        }
        for (store, role) in after.iter().filter(|r| !before.contains(r)) {
            self.lists[store.0 as usize].insert(*role, id, slot, weight);
        }
    }

    /// Returns the Regions that were removed since the last call because others took over their range.
    pub fn take_dropped(&mut self) -> Vec<RegionId> {
        std::mem::take(&mut self.dropped)
    }

    /// Writes all counters before the page that refers to them is published.
    fn write_counters(
        &mut self,
        slot: Slot,
        report: &RegionReport,
        stores: &[StoreSlot],
        hash: u64,
        now: Time,
    ) {
        let counters = self.columns.counters(slot);
        let leader = report.leader.id;
        let roles = report.meta.peers.iter().map(|p| ListRole::of(p, leader, self.lists_witnesses));
        let replicas: Replicas = stores.iter().copied().zip(roles).collect();
        counters.placement.store(placement::pack(&replicas), Relaxed);
        counters.fingerprint.store(hash, Relaxed);
        if report.term > 0 {
            counters.set_term(report.term);
        }
        let size = match (size_kib(report.size_bytes), counters.size_kib()) {
            // The size was never computed. Count the Region as empty.
            (0, 0) => WEIGHT_KIB_MIN as u32,
            (0, inherited) => inherited,
            (reported, _) => reported,
        };
        let keys = keys_after(counters, report);
        counters.size_kib.store(size, Relaxed);
        counters.set_counters(report, keys, now);
        counters.id.store(report.meta.id.0, Relaxed);
        self.columns.set_queries(slot, report.queries);
        let unhealthy_peers = UnhealthyPeers { down: report.down.clone(), pending: report.pending.clone() };
        let is_empty = unhealthy_peers.down.is_empty() && unhealthy_peers.pending.is_empty();
        self.columns.set_unhealthy_peers(slot, (!is_empty).then_some(unhealthy_peers));
    }

    /// Forces full processing of the next heartbeat of each Region that this store leads.
    pub fn forget_led_by(&mut self, store: StoreId) {
        let Some(lists) = self.store(store) else { return };
        for slot in lists.role(ListRole::Leader).all(0) {
            self.counters(slot).fingerprint.store(0, Relaxed);
        }
    }

    fn page_of(&self, slot: Slot) -> (&Arc<Page>, usize) {
        page_of(&self.directory, &self.columns, slot)
    }

    fn set_size(&mut self, slot: Slot, old: u32, new: u32) {
        self.counters(slot).size_kib.store(new, Relaxed);
        let (from, to) = (weight(old), weight(new));
        if from == to {
            return;
        }
        self.total_weight_kib = self.total_weight_kib - from + to;
        let id = self.counters(slot).id();
        if !lists::is_same_size(from, to) {
            self.shared.changes.note(id);
        }
        let lists = &mut self.lists;
        let mut reweigh =
            |(store, role): (StoreSlot, ListRole)| lists[store.0 as usize].reweigh(role, id, slot, from, to);
        match placement::unpack(self.columns.counters(slot).placement.load(Relaxed)) {
            Some(replicas) => replicas.for_each(reweigh),
            None => {
                let (page, at) = page_of(&self.directory, &self.columns, slot);
                roles_on(page, at, &self.store_ids, self.lists_witnesses).for_each(&mut reweigh);
            }
        }
    }

    /// Adds the Region to the lists of its stores.
    fn list(&mut self, slot: Slot) {
        let (id, weight) = (self.counters(slot).id(), self.weight_kib(slot));
        for (store, role) in self.replicas(slot) {
            self.lists[store.0 as usize].insert(role, id, slot, weight);
        }
        self.total_weight_kib += weight;
        self.count_pending(slot, true);
    }

    /// Removes the Region from the lists of its stores.
    fn unlist(&mut self, slot: Slot) {
        self.count_pending(slot, false);
        let (id, weight) = (self.counters(slot).id(), self.weight_kib(slot));
        for (store, role) in self.replicas(slot) {
            self.lists[store.0 as usize].remove(role, id, weight);
        }
        self.total_weight_kib -= weight;
    }

    fn count_pending(&mut self, slot: Slot, add: bool) {
        let Some(unhealthy_peers) = self.columns.unhealthy_peers(slot) else { return };
        if unhealthy_peers.pending.is_empty() {
            return;
        }
        let (page, at) = self.page_of(slot);
        let pends = page.peers(at, &self.store_ids).map(|p| unhealthy_peers.pending.contains(&p.id));
        let stores = page.stores(at).iter().zip(pends);
        let stores: Vec<StoreSlot> = stores.filter(|(_, pends)| *pends).map(|(store, _)| *store).collect();
        for store in stores {
            let pending = &mut self.lists[store.0 as usize].pending;
            *pending = if add { *pending + 1 } else { *pending - 1 };
        }
    }
}

fn page_of<'a>(directory: &'a Directory, columns: &Columns, slot: Slot) -> (&'a Arc<Page>, usize) {
    let counters = columns.counters(slot);
    let page = directory.page(counters.page());
    let at = page.find_id(counters.id()).expect("the counters name the page that holds their Region");
    (page, at)
}

fn roles_on<'a>(
    page: &'a Page,
    at: usize,
    store_ids: &'a [StoreId],
    lists_witnesses: bool,
) -> impl Iterator<Item = (StoreSlot, ListRole)> + 'a {
    let leader = page.leader(at, store_ids).id;
    let roles = page.peers(at, store_ids).map(move |p| ListRole::of(&p, leader, lists_witnesses));
    page.stores(at).iter().copied().zip(roles)
}

/// Number of keys after this report. A leader that has not counted yet reports neither size nor keys. The
/// known value stays then.
fn keys_after(counters: &Counters, report: &RegionReport) -> u64 {
    let is_counted = report.size_bytes > 0 || report.keys > 0;
    if is_counted { report.keys } else { counters.keys() }
}

fn weight(size_kib: u32) -> u64 {
    u64::from(size_kib).max(WEIGHT_KIB_MIN)
}

fn size_kib(size_bytes: u64) -> u32 {
    u32::try_from(size_bytes.div_ceil(1024)).unwrap_or(u32::MAX)
}
