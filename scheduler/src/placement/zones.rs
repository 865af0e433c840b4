//! Finds Regions that have more voters in one zone than necessary. A zone is a value of the first location
//! label.

use std::collections::{BTreeMap, BTreeSet};

use crate::index::StoreSlot;

/// The zones of all stores. The numbers of the zones are indexes of their sorted names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Zones {
    /// The zone of each store, by the store numbers of the index. None for a store without the label.
    of_stores: Vec<Option<usize>>,
    /// Zones with a store that can take replicas.
    free: Vec<usize>,
}

impl Zones {
    /// `stores` has the zone of each store, and whether the store can take replicas. An empty name is no
    /// zone.
    pub fn new(stores: &[(&str, bool)]) -> Zones {
        let names: BTreeSet<&str> =
            stores.iter().map(|(name, _)| *name).filter(|name| !name.is_empty()).collect();
        let numbers: BTreeMap<&str, usize> = names.into_iter().zip(0..).collect();
        let number = |name: &str| numbers.get(name).copied();
        let free: BTreeSet<usize> =
            stores.iter().filter(|(_, is_free)| *is_free).filter_map(|(name, _)| number(name)).collect();
        Zones {
            of_stores: stores.iter().map(|(name, _)| number(name)).collect(),
            free: free.into_iter().collect(),
        }
    }

    /// True if one of the voters could move to a less crowded zone.
    pub fn are_crowded(&self, voters: &[StoreSlot]) -> bool {
        if self.free.is_empty() {
            return false;
        }
        let zone = |slot: StoreSlot| self.of_stores.get(usize::from(slot.0)).copied().flatten();
        let count = |wanted: usize| voters.iter().filter(|slot| zone(**slot) == Some(wanted)).count();
        let most = voters.iter().filter_map(|slot| zone(*slot)).map(count).max().unwrap_or(0);
        most > 1 && self.free.iter().any(|free| count(*free) + 1 < most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_share_a_zone_only_if_another_one_has_room() {
        let stores = [("a", true), ("a", true), ("b", true), ("b", true), ("c", false), ("", true)];
        let are_crowded = |stores: &[(&str, bool)], voters: &[u16]| {
            let voters: Vec<StoreSlot> = voters.iter().map(|slot| StoreSlot(*slot)).collect();
            Zones::new(stores).are_crowded(&voters)
        };
        assert!(are_crowded(&stores, &[0, 1]));
        assert!(!are_crowded(&stores, &[0, 2]));
        assert!(!are_crowded(&stores, &[0, 1, 2]), "no store of zone c can take a replica");
        assert!(!are_crowded(&stores, &[5, 5]), "no zone is known");
        let all_free = stores.map(|(name, _)| (name, true));
        assert!(are_crowded(&all_free, &[0, 1, 2]));
        assert!(!are_crowded(&all_free, &[0, 1, 2, 3, 4]), "five voters in three zones");
        assert!(!are_crowded(&[("", true); 3], &[0, 1, 2]), "without location labels");
    }
}
