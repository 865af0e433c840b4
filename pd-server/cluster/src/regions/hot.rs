//! The load of the stores and their hot Regions, as users see them.

use std::collections::BTreeSet;

use scheduler::{HotPeer, Load, LoadKind, StoreId, Time};

use crate::{CallError, Cluster};

/// The load of a store, and the hot Regions that cause most of it.
pub struct HotStore {
    pub store: StoreId,
    pub total: Load,
    pub peers: Vec<HotPeer>,
}

impl Cluster {
    /// The stores with these IDs, or all if there are none. A hot Region is listed after
    /// `hot-region-cache-hits-threshold` reports. The time is the planner's, like those of the reports.
    pub async fn hot_stores(
        &self,
        kind: LoadKind,
        asked: BTreeSet<u64>,
    ) -> Result<(Vec<HotStore>, Time), CallError> {
        let reports_min = self.replicated_config.now().schedule.hot_region_cache_hits_threshold;
        self.plan(move |planner, now| {
            let loads =
                planner.store_loads().filter(|(store, ..)| asked.is_empty() || asked.contains(&store.0));
            let hot_store = |(store, read, written): (StoreId, Load, Load)| {
                let mut peers = planner.hot_peers(store, kind);
                peers.retain(|peer| peer.reports >= reports_min);
                let total = if kind == LoadKind::Read { read } else { written };
                HotStore { store, total, peers }
            };
            let stores: Vec<HotStore> = loads.map(hot_store).collect();
            (stores, now)
        })
        .await
    }
}
