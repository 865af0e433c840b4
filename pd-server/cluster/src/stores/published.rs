//! The snapshot of all stores that handlers read.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use pd_records::config::version;
use prost::encoding::message;
use proto::metapb;
use semver::Version;

use super::{StoreRecord, StoreTable, labels};

/// The field number of `stores` in `GetAllStoresResponse`.
const STORES_FIELD: u32 = 2;

/// The stores as the owner published them. This value never changes: each change is published as a new one.
#[derive(Debug)]
pub struct Stores {
    pub table: Arc<StoreTable>,
    /// The item `cluster-version` of the stored configuration.
    pub cluster_version: Version,
    /// The list with and without tombstones, once a client has asked for it.
    encoded: [OnceLock<EncodedStores>; 2],
}

#[derive(Debug)]
struct EncodedStores {
    fields: Bytes,
    /// True if each store in the list has sent this leader a heartbeat.
    have_reported: bool,
}

impl Stores {
    pub(crate) fn new(table: Arc<StoreTable>, cluster_version: Version) -> Self {
        Self { table, cluster_version, encoded: Default::default() }
    }

    /// The stores as [`StoreRecord::meta_for_clients`] shows them, encoded as the list of
    /// `GetAllStoresResponse`.
    pub(crate) fn encoded(&self, excludes_tombstones: bool, leading_for: Duration, now_ns: i64) -> Bytes {
        let is_shown = |record: &&Arc<StoreRecord>| {
            !excludes_tombstones || record.meta.node_state() != metapb::NodeState::Removed
        };
        let shown = || self.table.values().filter(is_shown);
        let kept = self.encoded[usize::from(excludes_tombstones)].get_or_init(|| {
            let mut fields = Vec::new();
            shown().for_each(|record| message::encode(STORES_FIELD, &record.meta, &mut fields));
            EncodedStores {
                fields: fields.into(),
                have_reported: shown().all(|record| record.stats.is_some()),
            }
        });
        if kept.have_reported || leading_for >= Duration::from_millis(scheduler::DISCONNECTED_MS) {
            return kept.fields.clone();
        }
        let mut fields = Vec::with_capacity(kept.fields.len());
        for record in shown() {
            message::encode(STORES_FIELD, &record.meta_for_clients(leading_for, now_ns), &mut fields);
        }
        fields.into()
    }

    /// True if the store exists and is not removed.
    pub fn has(&self, id: u64) -> bool {
        self.table.get(&id).is_some_and(|record| record.meta.node_state() != metapb::NodeState::Removed)
    }

    pub fn present(&self) -> Vec<u64> {
        self.table.keys().copied().filter(|id| self.has(*id)).collect()
    }

    /// The highest version of all stores that are not removed.
    pub(crate) fn newest_version(&self) -> Option<Version> {
        let present = self.table.values().map(|record| &record.meta).filter(|meta| self.has(meta.id));
        present.filter_map(|meta| version::parse(&meta.version).ok()).max()
    }

    /// True if a store of TiFlash exists and is not removed.
    pub(crate) fn has_tiflash(&self) -> bool {
        let mut present = self.table.values().map(|record| &record.meta).filter(|meta| self.has(meta.id));
        present.any(|meta| labels::is_tiflash(&meta.labels))
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use proto::pdpb::GetAllStoresResponse;

    use super::*;
    use crate::stores::StoreRecords;

    #[test]
    fn the_encoded_list_has_the_stores_as_clients_see_them() {
        let store = |id| metapb::Store { id, last_heartbeat: 1, ..Default::default() };
        let removed = metapb::Store { node_state: metapb::NodeState::Removed.into(), ..store(2) };
        let records = StoreRecords::new(vec![store(1), removed, store(3)], Version::new(0, 0, 0));
        let stores = Stores::new(Arc::clone(records.table()), Version::new(0, 0, 0));
        let listed = |excludes_tombstones, leading_s| {
            let fields = stores.encoded(excludes_tombstones, Duration::from_secs(leading_s), 60_000_000_000);
            let list = GetAllStoresResponse::decode(fields).unwrap().stores;
            list.iter().map(|store| (store.id, store.last_heartbeat)).collect::<Vec<_>>()
        };
        assert_eq!(listed(true, 0), [(1, 0), (3, 0)], "a new leader omits an outdated time");
        assert_eq!(listed(true, 60), [(1, 1), (3, 1)]);
        assert_eq!(listed(false, 60), [(1, 1), (2, 1), (3, 1)]);
    }
}
