//! Shows what the loss of a store would mean: which Regions would have no healthy replica left, only one, or
//! no majority. It is computed on request, in one pass over the Regions. To keep these numbers for every
//! store would slow down each heartbeat, and users rarely need them.

use super::Survey;
use crate::index::StoreSlot;
use crate::model::{RegionId, StoreId, Time};

/// At most this many Regions are listed.
const NAMED_MAX: usize = 20;

/// The Regions with a replica on a store, and their state without it. A replica counts as healthy when it
/// votes, is not lost, and does not need a snapshot to catch up. `REGION_LAST_REPLICA` uses the same
/// definition. If the store is already silent, this is the state if it never comes back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreLoss {
    /// Time of the last refresh.
    pub at: Time,
    /// Regions with a replica on the stores.
    pub regions: u64,
    /// Regions that would have no healthy replica. Their newest data would be lost.
    pub lost: u64,
    /// Regions that would have exactly one healthy replica.
    pub on_one_replica: u64,
    /// Regions that would have no majority, with or without data loss. They could be neither read nor
    /// written.
    pub without_majority: u64,
    /// Some of the Regions that count in any of these three fields, at most 20. Those in `lost` come first.
    pub named: Vec<RegionId>,
}

impl Survey {
    /// What the loss of `stores` would mean. It uses the known Regions, and the state of the stores at the
    /// last refresh.
    #[must_use]
    pub fn loss_of(&self, stores: &[StoreId]) -> StoreLoss {
        let mut loss = StoreLoss { at: self.input.at, ..StoreLoss::default() };
        let store_ids = self.reader.store_ids();
        let is_lost: Vec<bool> = store_ids.iter().map(|id| stores.contains(id)).collect();
        let is_lost = |slot: &StoreSlot| is_lost.get(usize::from(slot.0)) == Some(&true);
        let without =
            self.input.placement.without((0..=u16::MAX).map(StoreSlot).take(store_ids.len()).filter(is_lost));
        let (mut lost, mut others) = (Vec::new(), Vec::new());
        self.reader.for_each_region(|region| {
            if !region.store_slots().iter().any(is_lost) {
                return;
            }
            loss.regions += 1;
            let unhealthy_peers = region.is_unhealthy().then(|| region.shared_unhealthy_peers()).flatten();
            let left =
                without.fit(&region, without.rules().list_of(&region), unhealthy_peers.as_deref()).voters();
            loss.lost += u64::from(left.healthy == 0);
            loss.on_one_replica += u64::from(left.healthy == 1);
            loss.without_majority += u64::from(!left.has_majority);
            if left.healthy == 0 && lost.len() < NAMED_MAX {
                lost.push(region.id());
            } else if (left.healthy == 1 || !left.has_majority) && others.len() < NAMED_MAX {
                others.push(region.id());
            }
        });
        lost.extend(others);
        lost.truncate(NAMED_MAX);
        StoreLoss { named: lost, ..loss }
    }
}
