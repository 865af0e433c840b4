//! Frequently changed data: one set of atomic counters per Region, addressed by its slot. A heartbeat that
//! changes only counters writes nothing else.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU32, AtomicU64, Ordering::Relaxed};

use arc_swap::{ArcSwap, ArcSwapOption};

use super::page::PageNo;
use super::rounded::Rounded;
use crate::model::{DownPeer, Flow, PeerId, Queries, RegionId, RegionReport, Time};

/// Index of a Region's counters. It is reused after the Region is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot(pub u32);

impl Slot {
    /// Slot of a hole.
    pub const NONE: Slot = Slot(u32::MAX);
}

/// Slots per allocation. Counters never move in memory.
const CHUNK_SLOTS: usize = 1024;
/// Slots that share one cell of the side table. A change copies only this cell.
const GROUP_SLOTS: usize = 64;

/// Peers that are down or pending. They are rare, so they are in a side table and not in the counters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UnhealthyPeers {
    pub down: Vec<DownPeer>,
    pub pending: Vec<PeerId>,
}

/// Flags in the upper bits of `cpu_percent`. Only the planner's thread writes them.
pub(crate) mod flag {
    /// The last heartbeat reported queries.
    pub const QUERIES: u16 = 1 << 12;
    /// The Region is one of the hottest of a store.
    pub const HOT: u16 = 1 << 13;
    /// The side table has an entry for the Region.
    pub const UNHEALTHY_PEERS: u16 = 1 << 14;
    /// The Region has an operator.
    pub const OPERATOR: u16 = 1 << 15;
    pub(super) const ALL: u16 = QUERIES | HOT | UNHEALTHY_PEERS | OPERATOR;
}

/// Highest CPU use that the counters can store, in percent of one core. A Region cannot use more.
const CPU_PERCENT_MAX: u16 = flag::QUERIES - 1;
/// Resolution of heartbeat times in ms. With it, 32 bits last for 17 years.
pub(crate) const HEARTBEAT_UNIT_MS: u64 = 128;

/// The counters of one Region, in one cache line. Each field is consistent by itself. A reader that needs all
/// fields from the same Region checks `id` after reading.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(crate) struct Counters {
    pub(super) id: AtomicU64,
    /// Hash of range, epoch, peers and leader. If it is equal, a heartbeat changed only counters.
    pub(super) fingerprint: AtomicU64,
    /// Stores and roles of up to three peers, see `placement`.
    pub(super) placement: AtomicU64,
    /// Size of the Region in KiB. At least 1 once it is known.
    pub(super) size_kib: AtomicU32,
    pub(super) page: AtomicU32,
    term: AtomicU32,
    last_heartbeat: AtomicU32,
    keys: Rounded,
    bytes_written: Rounded,
    keys_written: Rounded,
    bytes_read: Rounded,
    keys_read: Rounded,
    /// 65,535 also stands for longer intervals.
    interval_s: AtomicU16,
    /// CPU use up to `CPU_PERCENT_MAX`, and the flags.
    cpu_percent: AtomicU16,
}

const _: () = assert!(size_of::<Counters>() == 64);

impl Counters {
    pub fn id(&self) -> RegionId {
        RegionId(self.id.load(Relaxed))
    }

    pub fn page(&self) -> PageNo {
        PageNo(self.page.load(Relaxed))
    }

    /// The highest known term. A term that does not fit in 32 bits is stored as `u32::MAX`. From then on,
    /// only epochs distinguish newer leaders from older ones.
    pub fn term(&self) -> u64 {
        u64::from(self.term.load(Relaxed))
    }

    pub(super) fn set_term(&self, term: u64) {
        self.term.store(u32::try_from(term).unwrap_or(u32::MAX), Relaxed);
    }

    pub fn size_kib(&self) -> u32 {
        self.size_kib.load(Relaxed)
    }

    /// The size with which the Region counts in the size of a store.
    pub fn weight_kib(&self) -> u32 {
        u32::try_from(super::weight(self.size_kib())).unwrap_or(u32::MAX)
    }

    pub fn keys(&self) -> u64 {
        self.keys.load()
    }

    pub fn interval_s(&self) -> u64 {
        u64::from(self.interval_s.load(Relaxed))
    }

    pub fn cpu_percent(&self) -> u64 {
        u64::from(self.cpu_percent.load(Relaxed) & CPU_PERCENT_MAX)
    }

    /// Time of the last heartbeat, rounded down to a multiple of `HEARTBEAT_UNIT_MS`.
    pub fn last_heartbeat(&self) -> Time {
        Time(u64::from(self.last_heartbeat.load(Relaxed)) * HEARTBEAT_UNIT_MS)
    }

    pub fn was_heard_before(&self, time: Time) -> bool {
        self.last_heartbeat().after_ms(HEARTBEAT_UNIT_MS) <= time
    }

    /// True when at least one of the flags is set.
    pub fn has(&self, flags: u16) -> bool {
        self.cpu_percent.load(Relaxed) & flags != 0
    }

    pub fn set(&self, flag: u16, on: bool) {
        let known = self.cpu_percent.load(Relaxed);
        self.cpu_percent.store(if on { known | flag } else { known & !flag }, Relaxed);
    }

    /// Stores the counters of a heartbeat. `keys` is the number of keys after it.
    pub(super) fn set_counters(&self, report: &RegionReport, keys: u64, now: Time) {
        let flow = &report.flow;
        self.last_heartbeat.store(u32::try_from(now.0 / HEARTBEAT_UNIT_MS).unwrap_or(u32::MAX), Relaxed);
        self.keys.store(keys);
        self.interval_s.store(narrow(report.interval_s), Relaxed);
        let flags = self.cpu_percent.load(Relaxed) & flag::ALL;
        self.cpu_percent.store(narrow(report.cpu_percent).min(CPU_PERCENT_MAX) | flags, Relaxed);
        self.bytes_written.store(flow.bytes_written);
        self.keys_written.store(flow.keys_written);
        self.bytes_read.store(flow.bytes_read);
        self.keys_read.store(flow.keys_read);
    }

    pub fn flow(&self) -> Flow {
        Flow {
            bytes_written: self.bytes_written.load(),
            keys_written: self.keys_written.load(),
            bytes_read: self.bytes_read.load(),
            keys_read: self.keys_read.load(),
        }
    }
}

/// The queries of a Region. The counters have no room for them, and most Regions have none.
#[derive(Debug, Default)]
struct QueryCounts {
    read: Rounded,
    written: Rounded,
}

impl QueryCounts {
    fn load(&self) -> Queries {
        Queries { read: self.read.load(), written: self.written.load() }
    }
}

type UnhealthySlots = Vec<(Slot, Arc<UnhealthyPeers>)>;

/// A block of counters with its part of the side table.
#[derive(Debug)]
struct Chunk {
    counters: Box<[Counters]>,
    queries: Box<[QueryCounts]>,
    unhealthy_peers: Box<[ArcSwapOption<UnhealthySlots>]>,
}

impl Chunk {
    fn new() -> Chunk {
        Chunk {
            counters: (0..CHUNK_SLOTS).map(|_| Counters::default()).collect(),
            queries: (0..CHUNK_SLOTS).map(|_| QueryCounts::default()).collect(),
            unhealthy_peers: (0..CHUNK_SLOTS / GROUP_SLOTS).map(|_| ArcSwapOption::empty()).collect(),
        }
    }
}

/// The part that readers use.
#[derive(Debug, Default)]
pub(crate) struct SharedColumns {
    chunks: ArcSwap<Vec<Arc<Chunk>>>,
}

impl SharedColumns {
    /// Reads the counters in a slot. None when the slot does not exist yet.
    pub fn with_counters<T>(
        &self,
        slot: Slot,
        read: impl FnOnce(&Counters, Option<Arc<UnhealthyPeers>>) -> T,
    ) -> Option<T> {
        let chunks = self.chunks.load();
        let (chunk, at) = place(slot);
        let chunk = chunks.get(chunk)?;
        let counters = &chunk.counters[at];
        let unhealthy_peers =
            if counters.has(flag::UNHEALTHY_PEERS) { find_unhealthy_peers(chunk, slot, at) } else { None };
        Some(read(counters, unhealthy_peers))
    }

    /// The down and pending peers of this Region, if there are any. It reads the Region's counters only if
    /// the side table has an entry for the slot. This saves lookups that need no counters an expensive cache
    /// miss.
    pub fn unhealthy_peers(&self, slot: Slot, id: RegionId) -> Option<Arc<UnhealthyPeers>> {
        let chunks = self.chunks.load();
        let (chunk, at) = place(slot);
        let unhealthy_peers = find_unhealthy_peers(chunks.get(chunk)?, slot, at)?;
        (chunks[chunk].counters[at].id() == id).then_some(unhealthy_peers)
    }

    /// The queries in the Region's last heartbeat.
    pub fn queries(&self, slot: Slot, id: RegionId) -> Queries {
        let chunks = self.chunks.load();
        let (chunk, at) = place(slot);
        let Some(chunk) = chunks.get(chunk) else { return Queries::default() };
        let queries = chunk.queries[at].load();
        if chunk.counters[at].id() == id { queries } else { Queries::default() }
    }

    /// The counters of the slots that exist now.
    pub fn table(&self) -> CounterTable {
        CounterTable(self.chunks.load_full())
    }

    /// Calls `each` for all entries of the side table.
    pub fn each_unhealthy(&self, mut each: impl FnMut(Slot, &Arc<UnhealthyPeers>)) {
        for cell in self.chunks.load().iter().flat_map(|chunk| chunk.unhealthy_peers.iter()) {
            for (slot, unhealthy_peers) in cell.load().iter().flat_map(|group| group.iter()) {
                each(*slot, unhealthy_peers);
            }
        }
    }
}

/// A view for reading the counters of many Regions.
pub(crate) struct CounterTable(Arc<Vec<Arc<Chunk>>>);

impl CounterTable {
    /// The counters of all Regions with their queries, in the order of their slots. In a large index, this is
    /// much faster than key order, in which each Region misses the CPU cache.
    pub fn all(&self) -> impl Iterator<Item = (&Counters, Queries)> {
        let all = self.0.iter().flat_map(|chunk| chunk.counters.iter().zip(&chunk.queries));
        all.filter(|(counters, _)| counters.id().0 != 0).map(|(counters, counts)| (counters, counts.load()))
    }

    /// None for a slot that was created after this view.
    pub fn get(&self, slot: Slot) -> Option<&Counters> {
        let (chunk, at) = place(slot);
        self.0.get(chunk).map(|chunk| &chunk.counters[at])
    }
}

/// The part that the writer uses.
#[derive(Debug)]
pub(crate) struct Columns {
    shared: Arc<SharedColumns>,
    chunks: Vec<Arc<Chunk>>,
    free: Vec<Slot>,
    next: u32,
}

impl Columns {
    pub fn new(shared: Arc<SharedColumns>) -> Columns {
        Columns { shared, chunks: Vec::new(), free: Vec::new(), next: 0 }
    }

    pub fn counters(&self, slot: Slot) -> &Counters {
        let (chunk, at) = place(slot);
        &self.chunks[chunk].counters[at]
    }

    pub fn take_slot(&mut self) -> Slot {
        if let Some(slot) = self.free.pop() {
            return slot;
        }
        let slot = Slot(self.next);
        self.next += 1;
        if place(slot).0 == self.chunks.len() {
            self.chunks.push(Arc::new(Chunk::new()));
            self.shared.chunks.store(Arc::new(self.chunks.clone()));
        }
        slot
    }

    pub fn give_back(&mut self, slot: Slot) {
        self.set_unhealthy_peers(slot, None);
        self.set_queries(slot, Queries::default());
        let counters = self.counters(slot);
        counters.id.store(0, Relaxed);
        counters.fingerprint.store(0, Relaxed);
        counters.set(flag::ALL, false);
        counters.size_kib.store(0, Relaxed);
        counters.set_term(0);
        counters.keys.store(0);
        self.free.push(slot);
    }

    /// The queries in the Region's last heartbeat.
    pub fn queries(&self, slot: Slot) -> Queries {
        let (chunk, at) = place(slot);
        self.chunks[chunk].queries[at].load()
    }

    /// Stores the queries of a heartbeat. For a Region without queries, this costs only a comparison.
    pub fn set_queries(&self, slot: Slot, queries: Queries) {
        let (chunk, at) = place(slot);
        let chunk = &self.chunks[chunk];
        let (counters, has_any) = (&chunk.counters[at], queries != Queries::default());
        if has_any || counters.has(flag::QUERIES) {
            chunk.queries[at].read.store(queries.read);
            chunk.queries[at].written.store(queries.written);
            counters.set(flag::QUERIES, has_any);
        }
    }

    pub fn unhealthy_peers(&self, slot: Slot) -> Option<Arc<UnhealthyPeers>> {
        if !self.counters(slot).has(flag::UNHEALTHY_PEERS) {
            return None;
        }
        let (chunk, at) = place(slot);
        find_unhealthy_peers(&self.chunks[chunk], slot, at)
    }

    /// The Regions with down or pending peers.
    pub fn all_unhealthy_peers(&self) -> Vec<Slot> {
        let mut all = Vec::new();
        self.shared.each_unhealthy(|slot, _| all.push(slot));
        all
    }

    pub fn set_unhealthy_peers(&mut self, slot: Slot, unhealthy_peers: Option<UnhealthyPeers>) {
        let (chunk, at) = place(slot);
        let chunk = &self.chunks[chunk];
        let counters = &chunk.counters[at];
        if unhealthy_peers.is_none() && !counters.has(flag::UNHEALTHY_PEERS) {
            return;
        }
        let cell = &chunk.unhealthy_peers[at / GROUP_SLOTS];
        let mut group: UnhealthySlots = cell.load_full().map_or_else(Vec::new, |g| g.as_ref().clone());
        group.retain(|(s, _)| *s != slot);
        counters.set(flag::UNHEALTHY_PEERS, unhealthy_peers.is_some());
        group.extend(unhealthy_peers.map(|a| (slot, Arc::new(a))));
        cell.store((!group.is_empty()).then(|| Arc::new(group)));
    }

    /// Heap memory of the counters in bytes.
    #[cfg(test)]
    pub fn heap_bytes(&self) -> usize {
        self.chunks.len() * CHUNK_SLOTS * (size_of::<Counters>() + size_of::<QueryCounts>() + 8 / GROUP_SLOTS)
    }
}

fn narrow(value: u64) -> u16 {
    u16::try_from(value).unwrap_or(u16::MAX)
}

fn place(slot: Slot) -> (usize, usize) {
    (slot.0 as usize / CHUNK_SLOTS, slot.0 as usize % CHUNK_SLOTS)
}

fn find_unhealthy_peers(chunk: &Chunk, slot: Slot, at: usize) -> Option<Arc<UnhealthyPeers>> {
    let group = chunk.unhealthy_peers[at / GROUP_SLOTS].load();
    group.as_ref()?.iter().find(|(s, _)| *s == slot).map(|(_, unhealthy_peers)| Arc::clone(unhealthy_peers))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_leave_the_flags_alone_and_large_ones_stand_for_more() {
        let counters = Counters::default();
        counters.set(flag::OPERATOR, true);
        let report = RegionReport { cpu_percent: u64::MAX, interval_s: u64::MAX, ..RegionReport::default() };
        counters.set_counters(&report, u64::MAX, Time(HEARTBEAT_UNIT_MS * 3 + 1));
        assert!(counters.has(flag::OPERATOR) && !counters.has(flag::UNHEALTHY_PEERS));
        assert_eq!((counters.cpu_percent(), counters.interval_s()), (u64::from(CPU_PERCENT_MAX), 65_535));
        assert_eq!(counters.last_heartbeat(), Time(HEARTBEAT_UNIT_MS * 3));
        counters.set(flag::OPERATOR, false);
        counters.set(flag::UNHEALTHY_PEERS, true);
        assert!(!counters.has(flag::OPERATOR) && counters.has(flag::UNHEALTHY_PEERS));
        counters.set_counters(&RegionReport { cpu_percent: 350, ..RegionReport::default() }, 0, Time(0));
        assert_eq!((counters.cpu_percent(), counters.has(flag::UNHEALTHY_PEERS)), (350, true));
        counters.set_term(u64::MAX);
        assert_eq!(counters.term(), u64::from(u32::MAX));
    }
}
