//! A map keyed by store ID and optimized for reads, because each decision looks up dozens of stores and new
//! stores are rare.

use crate::model::StoreId;

/// Marks a cell of the hash table without an entry.
const EMPTY: u32 = u32::MAX;

/// A lookup takes constant time. A new entry takes linear time, unless it has the highest ID.
#[derive(Clone, Debug)]
pub(crate) struct StoreMap<V> {
    /// Ordered by ID.
    entries: Vec<(StoreId, V)>,
    /// Indexes of the entries, in a hash table with open addressing. Its size is a power of two. At most half
    /// of it is used.
    table: Vec<u32>,
}

impl<V> Default for StoreMap<V> {
    fn default() -> Self {
        StoreMap { entries: Vec::new(), table: vec![EMPTY] }
    }
}

/// The first value of a store counts.
impl<V> FromIterator<(StoreId, V)> for StoreMap<V> {
    fn from_iter<I: IntoIterator<Item = (StoreId, V)>>(entries: I) -> Self {
        let mut map = StoreMap::default();
        for (id, value) in entries {
            map.get_or_insert_with(id, || value);
        }
        map
    }
}

impl<V> StoreMap<V> {
    pub fn get(&self, id: StoreId) -> Option<&V> {
        self.entries.get(self.table[self.cell(id)] as usize).map(|(_, value)| value)
    }

    pub fn get_mut(&mut self, id: StoreId) -> Option<&mut V> {
        let at = self.table[self.cell(id)] as usize;
        self.entries.get_mut(at).map(|(_, value)| value)
    }

    /// The value of the store. A store without one gets the result of `new`.
    pub fn get_or_insert_with(&mut self, id: StoreId, new: impl FnOnce() -> V) -> &mut V {
        let at = match self.table[self.cell(id)] {
            EMPTY => self.add(id, new()),
            at => at as usize,
        };
        &mut self.entries[at].1
    }

    /// All entries, ordered by ID.
    pub fn iter(&self) -> impl Iterator<Item = (StoreId, &V)> {
        self.entries.iter().map(|(id, value)| (*id, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (StoreId, &mut V)> {
        self.entries.iter_mut().map(|(id, value)| (*id, value))
    }

    /// All values, ordered by ID.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.entries.iter_mut().map(|(_, value)| value)
    }

    /// The cell with the index of this store, or the empty cell for it.
    fn cell(&self, id: StoreId) -> usize {
        const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;
        let mask = self.table.len() - 1;
        let mut cell = (id.0.wrapping_mul(GOLDEN) >> 32) as usize & mask;
        while self.entries.get(self.table[cell] as usize).is_some_and(|(other, _)| *other != id) {
            cell = (cell + 1) & mask;
        }
        cell
    }

    /// Adds a store that has no entry, and returns its index.
    fn add(&mut self, id: StoreId, value: V) -> usize {
        let at = self.entries.partition_point(|(other, _)| *other < id);
        self.entries.insert(at, (id, value));
        let len = self.entries.len();
        let mut first = at;
        if at + 1 < len || len * 2 > self.table.len() {
            self.table = vec![EMPTY; (len * 2).next_power_of_two()];
            first = 0;
        }
        for at in first..len {
            let cell = self.cell(self.entries[at].0);
            self.table[cell] = u32::try_from(at).unwrap_or(EMPTY);
        }
        at
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_has_the_entries_and_the_order_of_a_tree() {
        let (mut map, mut tree) = (StoreMap::default(), BTreeMap::new());
        let ids = (0..300).map(|n| n * 7 % 200).chain(1_000..1_100).chain((0..64).map(|bit| u64::MAX << bit));
        for id in ids.map(StoreId) {
            assert_eq!(map.get(id), tree.get(&id));
            *map.get_or_insert_with(id, || 0) += 1;
            *tree.entry(id).or_insert(0) += 1;
            assert!(tree.iter().all(|(id, value)| map.get(*id) == Some(value)));
        }
        assert!(map.iter().eq(tree.iter().map(|(id, value)| (*id, value))));
        assert_eq!(map.get_mut(StoreId(500)), None);
    }
}
