//! Sets of Regions that need some work, with notifications. A set contains each Region at most once, so the
//! number of Regions limits its size.

use std::collections::HashSet;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::RegionId;

/// A set of Regions that notifies a task when one is added.
#[derive(Default)]
pub struct Marked {
    regions: Mutex<HashSet<RegionId>>,
    added: Notify,
}

impl Marked {
    pub fn add(&self, region: RegionId) {
        self.regions.lock().insert(region);
        self.added.notify_one();
    }

    pub fn add_all(&self, regions: impl IntoIterator<Item = RegionId>) {
        self.regions.lock().extend(regions);
        self.added.notify_one();
    }

    pub fn take(&self) -> Vec<RegionId> {
        self.regions.lock().drain().collect()
    }

    /// Waits until a Region was added since the last call. Only one task can wait at a time.
    pub async fn wait_for_added(&self) {
        self.added.notified().await;
    }
}

#[derive(Default)]
pub struct Signals {
    /// Range, peers or leader changed. PD must receive a heartbeat at once.
    pub changed: Marked,
    /// The peer here was removed from its Region, or replaced by a newer one.
    pub to_remove: Marked,
    /// PD must be asked whether the peer here still belongs to its Region.
    pub doubtful: Marked,
}
