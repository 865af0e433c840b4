//! The snapshot of all stores that handlers read.

use std::sync::Arc;

use pd_records::config::version;
use proto::metapb;
use semver::Version;

use super::{StoreTable, labels};

/// The stores as the owner published them. This value never changes: each change is published as a new one.
#[derive(Debug)]
pub struct Stores {
    pub table: Arc<StoreTable>,
    /// The item `cluster-version` of the stored configuration.
    pub cluster_version: Version,
}

impl Stores {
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
