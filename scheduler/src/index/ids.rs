//! Maps Region IDs to slots. A hash table with open addressing and 32 bits per entry. The ID itself is only
//! in the columns, so each match is checked there.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Acquire, Ordering::Release};

use arc_swap::ArcSwap;

use super::columns::Slot;
use crate::model::RegionId;

const EMPTY: u32 = 0;
/// Marks a removed Region. A search continues after it.
const GONE: u32 = 1;
/// A slot is stored as its number plus this value.
const FIRST: u32 = 2;
/// Entries of the smallest table.
const CAPACITY_MIN: usize = 64;

/// The part that readers use. The writer only adds or marks entries in a table. When it is full, a new table
/// replaces it.
#[derive(Debug)]
pub(crate) struct SharedIds {
    table: ArcSwap<Vec<AtomicU32>>,
}

impl Default for SharedIds {
    fn default() -> Self {
        SharedIds { table: ArcSwap::from_pointee(new_table(CAPACITY_MIN)) }
    }
}

impl SharedIds {
    /// The slot of this Region. `is_it` returns true for a slot that belongs to the Region.
    pub fn find(&self, id: RegionId, is_it: impl Fn(Slot) -> bool) -> Option<Slot> {
        find(&self.table.load(), id, is_it)
    }
}

/// The part that the writer uses.
#[derive(Debug)]
pub(crate) struct Ids {
    shared: Arc<SharedIds>,
    table: Arc<Vec<AtomicU32>>,
    live: usize,
    gone: usize,
}

impl Ids {
    pub fn new(shared: Arc<SharedIds>) -> Ids {
        let table = shared.table.load_full();
        Ids { shared, table, live: 0, gone: 0 }
    }

    pub fn len(&self) -> usize {
        self.live
    }

    pub fn find(&self, id: RegionId, is_it: impl Fn(Slot) -> bool) -> Option<Slot> {
        find(&self.table, id, is_it)
    }

    /// Makes an empty table large enough for this many Regions.
    pub fn reserve(&mut self, regions: usize) {
        self.replace((regions * 3 / 2).next_power_of_two().max(CAPACITY_MIN), |_| RegionId(0));
    }

    /// Adds a Region that is not in the table. `id_of` returns the Region of a slot.
    pub fn insert(&mut self, id: RegionId, slot: Slot, id_of: impl Fn(Slot) -> RegionId) {
        // At most two thirds full, because longer searches would cost more than the memory.
        if (self.live + self.gone + 1) * 3 > self.table.len() * 2 {
            self.replace(((self.live + 1) * 2).next_power_of_two().max(CAPACITY_MIN), id_of);
        }
        put(&self.table, id, slot);
        self.live += 1;
    }

    pub fn remove(&mut self, id: RegionId, slot: Slot) {
        let mask = self.table.len() - 1;
        let mut at = home(id, self.table.len());
        loop {
            let cell = &self.table[at];
            match cell.load(Acquire) {
                EMPTY => return,
                found if found == slot.0 + FIRST => {
                    cell.store(GONE, Release);
                    self.live -= 1;
                    self.gone += 1;
                    return;
                }
                _ => at = (at + 1) & mask,
            }
        }
    }

    fn replace(&mut self, capacity: usize, id_of: impl Fn(Slot) -> RegionId) {
        let table = new_table(capacity);
        for cell in self.table.iter() {
            let found = cell.load(Acquire);
            if found >= FIRST {
                let slot = Slot(found - FIRST);
                put(&table, id_of(slot), slot);
            }
        }
        self.table = Arc::new(table);
        self.gone = 0;
        self.shared.table.store(Arc::clone(&self.table));
    }

    /// Heap memory of the table in bytes.
    #[cfg(test)]
    pub fn heap_bytes(&self) -> usize {
        self.table.len() * 4
    }
}

fn new_table(capacity: usize) -> Vec<AtomicU32> {
    (0..capacity).map(|_| AtomicU32::new(EMPTY)).collect()
}

/// Fibonacci hashing. IDs are allocated in sequence, and it spreads neighbours over the table.
fn home(id: RegionId, capacity: usize) -> usize {
    let bits = capacity.trailing_zeros();
    (id.0.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (64 - bits)) as usize
}

fn find(table: &[AtomicU32], id: RegionId, is_it: impl Fn(Slot) -> bool) -> Option<Slot> {
    let mask = table.len() - 1;
    let mut at = home(id, table.len());
    // A table always has empty entries, so the search ends before this limit.
    for _ in 0..table.len() {
        match table[at].load(Acquire) {
            EMPTY => return None,
            GONE => {}
            found => {
                let slot = Slot(found - FIRST);
                if is_it(slot) {
                    return Some(slot);
                }
            }
        }
        at = (at + 1) & mask;
    }
    None
}

fn put(table: &[AtomicU32], id: RegionId, slot: Slot) {
    let mask = table.len() - 1;
    let mut at = home(id, table.len());
    // A `GONE` entry is not reused: `insert` counts it as used, and a new table leaves it out.
    while table[at].load(Acquire) != EMPTY {
        at = (at + 1) & mask;
    }
    table[at].store(slot.0 + FIRST, Release);
}
