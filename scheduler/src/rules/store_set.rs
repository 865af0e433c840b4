//! A set of stores, one bit each.

use crate::index::StoreSlot;

/// A set of stores by their numbers in the index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoreSet(Box<[u64]>);

impl StoreSet {
    pub fn contains(&self, store: StoreSlot) -> bool {
        let at = usize::from(store.0);
        self.0.get(at / 64).is_some_and(|word| word >> (at % 64) & 1 == 1)
    }

    /// The numbers of the stores, in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = StoreSlot> + '_ {
        let all = 0..u16::try_from(self.0.len() * 64).unwrap_or(u16::MAX);
        all.map(StoreSlot).filter(|store| self.contains(*store))
    }
}

/// Collects one response per store, in the order of their numbers.
impl FromIterator<bool> for StoreSet {
    fn from_iter<T: IntoIterator<Item = bool>>(stores: T) -> StoreSet {
        let mut words = Vec::new();
        for (at, is_in) in stores.into_iter().enumerate() {
            if at % 64 == 0 {
                words.push(0);
            }
            if let Some(word) = words.last_mut() {
                *word |= u64::from(is_in) << (at % 64);
            }
        }
        StoreSet(words.into_boxed_slice())
    }
}
