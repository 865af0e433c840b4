//! Finds the stores whose Raft threads may hang. Such a store still sends heartbeats, but it cannot transfer
//! its leaders, and the followers of its hibernated Regions would need up to 15 min to notice. So the other
//! stores are told to wake them.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{StoreId, Time};

/// The slow score at which a store may hang, as in tikv/pd.
const SCORE_HANGING: u64 = 80;
/// Waking all Regions is costly, so a store hears of the same hanging store only this often, in ms.
const WAKE_AGAIN_MS: u64 = 600_000;

#[derive(Debug, Default)]
pub(crate) struct HangingStores {
    all: BTreeSet<StoreId>,
    /// When the first store was last told about the second one.
    told: BTreeMap<(StoreId, StoreId), Time>,
}

impl HangingStores {
    pub fn report(&mut self, store: StoreId, slow_score: u64, is_slow_by_trend: bool) {
        if slow_score >= SCORE_HANGING || is_slow_by_trend {
            self.all.insert(store);
        } else {
            self.all.remove(&store);
        }
    }

    pub fn has(&self, store: StoreId) -> bool {
        self.all.contains(&store)
    }

    /// Drops a store that is down or was removed.
    pub fn forget(&mut self, store: StoreId) {
        self.all.remove(&store);
        self.told.retain(|(receiver, hanging), _| *receiver != store && *hanging != store);
    }

    /// Returns the hanging stores that `receiver` has to hear of now.
    pub fn tell(&mut self, receiver: StoreId, now: Time) -> Vec<StoreId> {
        if self.all.contains(&receiver) {
            return Vec::new();
        }
        let is_due = |store: &StoreId| {
            self.told.get(&(receiver, *store)).is_none_or(|at| now.ms_since(*at) >= WAKE_AGAIN_MS)
        };
        let due: Vec<StoreId> = self.all.iter().copied().filter(is_due).collect();
        self.told.extend(due.iter().map(|store| ((receiver, *store), now)));
        due
    }
}
