//! Judges what a move that balances sizes does to the load of its stores and to its table, after the earlier
//! moves of its plan.

use std::collections::BTreeMap;

use super::fill::Move;
use crate::cluster::{Cluster, Counted, Merit, Table};
use crate::heat::Measures;
use crate::index::Slot;
use crate::model::StoreId;
use crate::store_map::StoreMap;

/// What the moves of a plan add to each store.
#[derive(Default)]
pub(super) struct PlannedEffects {
    loads: StoreMap<Measures>,
    replicas: BTreeMap<(Table, StoreId), f64>,
}

impl PlannedEffects {
    /// The merit of the move for the load, and for its table.
    pub fn merits(&self, cluster: &Cluster, slot: Slot, wanted: &Move) -> (Merit, Merit) {
        let planned = |store| self.loads.get(store).copied().unwrap_or_default();
        let of_load = cluster.heat.footprint(slot, &cluster.index).map(|footprint| {
            cluster.merit_for_load(&cluster.copy_of(&footprint, slot, wanted.from, wanted.to), planned)
        });
        let of_table = cluster.large_table(slot).map(|(table, counts)| {
            let planned = |store| (store, self.replicas.get(&(table, store)).copied().unwrap_or(0.0));
            cluster.merit_for_table(counts, Counted::Replicas, planned(wanted.from), planned(wanted.to))
        });
        (of_load.unwrap_or(Merit::Neutral), of_table.unwrap_or(Merit::Neutral))
    }

    pub fn add(&mut self, cluster: &Cluster, slot: Slot, planned: &Move) {
        let load = cluster.region_load(slot, planned.from);
        if load != Measures::default() {
            *self.loads.get_or_insert_with(planned.from, Measures::default) -= load;
            *self.loads.get_or_insert_with(planned.to, Measures::default) += load;
        }
        if let Some((table, _)) = cluster.large_table(slot) {
            *self.replicas.entry((table, planned.from)).or_default() -= 1.0;
            *self.replicas.entry((table, planned.to)).or_default() += 1.0;
        }
    }
}
