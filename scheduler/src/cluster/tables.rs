//! How many replicas and leaders of each large TiDB table each store has once the running operators are done.
//! A census counts them again and again, and each operator changes the counts when it starts.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::{Cluster, Merit};
use crate::heat::Places;
use crate::index::{ListRole, Slot, StoreSlot};
use crate::model::{StoreId, Weight};

/// The bytes with which all keys of a table begin, including its keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Table([u8; 14]);

/// What is counted of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Counted {
    Replicas,
    Leaders,
}

/// The replicas and leaders of one table, by the number of the store.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableCounts(Vec<[u32; 2]>);

pub(crate) type Tables = BTreeMap<Table, TableCounts>;

impl Table {
    /// None for a key that is not from TiDB.
    pub fn of(key: &[u8]) -> Option<Table> {
        // `t` and the ID of the table have 9 bytes, and `x` and the ID of a keyspace 4 more. The keys are
        // encoded in groups of 8 bytes with a marker after each.
        let prefix = match key {
            [b't', _, _, _, _, _, _, _, 0xFF, ..] => key.get(..10)?,
            [b'x', _, _, _, b't', _, _, _, 0xFF, ..] => key.get(..14)?,
            _ => return None,
        };
        let mut table = [0; 14];
        table[..prefix.len()].copy_from_slice(prefix);
        Some(Table(table))
    }

    /// No key of the table comes before this one.
    pub fn start_key(&self) -> &[u8] {
        &self.0[..if self.0[0] == b't' { 10 } else { 14 }]
    }
}

impl TableCounts {
    pub fn get(&self, store: StoreSlot, counted: Counted) -> u32 {
        self.0.get(usize::from(store.0)).map_or(0, |counts| counts[counted as usize])
    }

    /// Counts a replica, or takes it out with -1.
    pub fn add(&mut self, store: StoreSlot, role: ListRole, by: i32) {
        let at = usize::from(store.0);
        self.0.resize(self.0.len().max(at + 1), [0; 2]);
        let changes = [role != ListRole::Witness, role == ListRole::Leader];
        for (count, _) in self.0[at].iter_mut().zip(changes).filter(|(_, changes)| *changes) {
            *count = count.saturating_add_signed(by);
        }
    }
}

impl Cluster {
    /// The table of a Region, if it is large.
    pub fn large_table(&self, slot: Slot) -> Option<(Table, &TableCounts)> {
        if self.tables.is_empty() {
            return None;
        }
        let table = Table::of(&self.index.start_key(slot))?;
        Some((table, self.tables.get(&table)?))
    }

    /// What a store has of a table, plus `more`, divided by the store's weight.
    pub fn table_level(&self, counts: &TableCounts, counted: Counted, store: StoreId, more: f64) -> f64 {
        let count = self.index.slot_of(store).map_or(0, |slot| counts.get(slot, counted));
        let weights = self.stores.get(store).map(|store| store.weights).unwrap_or_default();
        let weight = if counted == Counted::Leaders { weights.leader } else { weights.region };
        (f64::from(count) + more) / weight.max(Weight(1)).as_f64()
    }

    /// What it does to a table if one store gives a replica or a leadership to another. Each store comes with
    /// the number that a plan has added to it so far.
    pub fn merit_for_table(
        &self,
        counts: &TableCounts,
        counted: Counted,
        from: (StoreId, f64),
        to: (StoreId, f64),
    ) -> Merit {
        let level =
            |(store, planned): (StoreId, f64), more| self.table_level(counts, counted, store, planned + more);
        match level(to, 0.5).total_cmp(&level(from, -0.5)) {
            Ordering::Less => Merit::Helps,
            Ordering::Equal => Merit::Neutral,
            Ordering::Greater => Merit::Harms,
        }
    }

    /// Counts a Region at the places that it will have, instead of those in the index.
    pub fn count_move(&mut self, slot: Slot, places: &Places) {
        let table = self.large_table(slot).map(|(table, _)| table);
        let Some(counts) = table.and_then(|table| self.tables.get_mut(&table)) else { return };
        for (store, role) in
            places.iter().filter_map(|(store, role)| Some((self.index.slot_of(*store)?, *role)))
        {
            counts.add(store, role, 1);
        }
        self.index.replicas(slot).into_iter().for_each(|(store, role)| counts.add(store, role, -1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_a_table_have_the_same_first_bytes() {
        let plain = |id: u8, rest: &[u8]| [&[b't', 0x80, 0, 0, 0, 0, 0, 0, 0xFF, id][..], rest].concat();
        assert_eq!(Table::of(&plain(5, b"_r")), Table::of(&plain(5, b"_i1")));
        assert_ne!(Table::of(&plain(5, b"_r")), Table::of(&plain(6, b"_r")));
        assert_eq!((Table::of(b"t"), Table::of(b"user-key-1234")), (None, None));
        let table = |keyspace: u8, id: u8, rest: &[u8]| {
            let key = [&[b'x', 0, 0, keyspace, b't', 0x80, 0, 0, 0xFF, 0, 0, 0, 0, id][..], rest].concat();
            Table::of(&key).filter(|table| key.starts_with(table.start_key())).unwrap()
        };
        assert_eq!(table(1, 5, b"_r"), table(1, 5, b"_i1"));
        assert!(table(1, 5, b"") != table(1, 6, b"") && table(1, 5, b"") != table(2, 5, b""));
    }
}
