//! Stores.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{WhyLoad, words};

/// A page of stores, sorted by ID.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StoreList {
    /// Time of the data, in ms since 1970.
    pub as_of_ms: u64,
    /// The member that reported the data.
    pub from: String,
    /// Number of matching rows on all pages.
    pub total: usize,
    /// The rows of this page.
    pub rows: Vec<StoreRow>,
    /// The cursor of the next page. Null on the last page.
    pub next: Option<String>,
}

/// The administrative state of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub enum StoreState {
    /// In service.
    #[default]
    Up,
    /// Being removed.
    Offline,
    /// Removed permanently.
    Tombstone,
}

words! { StoreState: Up "Up", Offline "Offline", Tombstone "Tombstone" }

/// The administrative state in more detail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub enum NodeState {
    /// New, and still receiving its share of the data.
    Preparing,
    /// In service.
    #[default]
    Serving,
    /// Its replicas are being moved to other stores.
    Removing,
    /// Removed permanently.
    Removed,
}

words! { NodeState: Preparing "Preparing", Serving "Serving", Removing "Removing", Removed "Removed" }

/// Whether a store sends heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub enum Liveness {
    /// The last heartbeat is at most 20 s old.
    Connected,
    /// The last heartbeat is older than 20 s.
    Disconnected,
    /// The last heartbeat is older than `max-store-down-time`.
    Down,
    /// No heartbeat since this leader took over.
    #[default]
    #[serde(other)]
    Unknown,
}

words! { Liveness: Connected "Connected", Disconnected "Disconnected", Down "Down", Unknown "Unknown" }

/// One store. Its fields change only with a heartbeat or a decision, so the row of an idle store stays the
/// same.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StoreRow {
    pub id: u64,
    /// The address for clients.
    pub address: String,
    /// The address of its status page. Empty if it has none.
    pub status_address: String,
    pub labels: BTreeMap<String, String>,
    /// The administrative state.
    pub state: StoreState,
    /// The administrative state in more detail.
    pub node_state: NodeState,
    /// Whether it sends heartbeats.
    pub liveness: Liveness,
    /// Size of its data in bytes, as it reports it.
    pub used_bytes: Option<u64>,
    /// Free space on its disk, in bytes.
    pub available_bytes: Option<u64>,
    /// Size of its disk, in bytes.
    pub capacity_bytes: Option<u64>,
    /// Seconds until its disk is full, at the rate of the last hour and without the replicas that PD moved.
    /// Needs data of at least 5 min. Null if the disk does not fill up, or if the time is unknown.
    pub full_in_s: Option<u64>,
    /// Number of its replicas, including leaders.
    pub regions: Option<u64>,
    /// Number of Regions that it leads.
    pub leaders: Option<u64>,
    /// Number of its replicas that are learners.
    pub learners: Option<u64>,
    /// Number of its replicas that lag behind.
    pub pending: Option<u64>,
    /// The score for balancing Regions: the size of its Regions in bytes.
    pub region_score: Option<u64>,
    /// The score for balancing leaders: the number of Regions that it leads.
    pub leader_score: Option<u64>,
    /// 1 is fast, 100 is very slow.
    pub slow_score: Option<u64>,
    /// Snapshots that it is sending now.
    pub sending_snaps: Option<u64>,
    /// Snapshots that it is receiving now.
    pub receiving_snaps: Option<u64>,
    /// How many replicas per minute may move to and from the store.
    pub limits: Vec<LimitRow>,
    /// The version of its program.
    pub version: String,
    /// When its process started, in ms since 1970.
    pub started_ms: Option<u64>,
    /// Time of its last heartbeat, in ms since 1970.
    pub last_heartbeat_ms: Option<u64>,
    /// Its mean load. Null if it has not reported any, or is not connected.
    #[serde(default)]
    pub load: Option<WhyLoad>,
}

impl StoreRow {
    /// Used space of the store's disk in per cent, including the data of other programs. `None` if it is
    /// unknown. Alarms use the same value.
    #[must_use]
    pub fn used_percent(&self) -> Option<u64> {
        let (capacity, available) = (self.capacity_bytes?, self.available_bytes?);
        capacity.saturating_sub(available).saturating_mul(100).checked_div(capacity)
    }
}

/// A store limit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LimitRow {
    /// `add-peer` or `remove-peer`.
    pub kind: String,
    /// Most replicas per minute. Null means no limit.
    pub rate: Option<f64>,
    /// How often operators waited for this limit in the last hour, or since this leader took over if that is
    /// later.
    #[serde(default)]
    pub refused_1h: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_as_full_as_it_is_whoever_fills_it() {
        let row = |available_bytes, capacity| StoreRow {
            available_bytes,
            capacity_bytes: Some(capacity),
            ..StoreRow::default()
        };
        assert_eq!(row(Some(200), 1_000).used_percent(), Some(80));
        assert_eq!(row(None, 1_000).used_percent(), None);
        assert_eq!(row(Some(200), 0).used_percent(), None);
    }
}
