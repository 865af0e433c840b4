//! Remembers the stores at whose address PD has rejected a new store. This usually means that a store has
//! lost its disk, and only the new store's log would say so.

use pd_kv::wall_clock::now_ms;
use proto::metapb::NodeState;

use crate::Cluster;

impl Cluster {
    pub(crate) fn note_rejected_replacement(&self, old_store: u64) {
        self.rejected_replacements.lock().insert(old_store, now_ms());
    }

    /// The stores that still block their replacement, and have sent no heartbeat since it was rejected.
    pub fn stores_blocking_replacement(&self) -> Vec<u64> {
        let stores = self.stores();
        let mut rejected = self.rejected_replacements.lock();
        rejected.retain(|id, at_ms| {
            stores.table.get(id).is_some_and(|record| {
                let meta = &record.meta;
                let has_returned = meta.last_heartbeat.unsigned_abs() / 1_000_000 > *at_ms;
                !has_returned && !meta.physically_destroyed && meta.node_state() != NodeState::Removed
            })
        });
        rejected.keys().copied().collect()
    }
}
