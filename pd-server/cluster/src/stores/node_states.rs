//! Decides when a new store changes from Preparing to Serving.

use proto::metapb::NodeState;

use crate::stores::StoreRecords;

/// In a cluster with fewer Regions, a store goes into service without preparation.
const PREPARING_REGIONS: usize = 100;
/// A store goes into service once it holds 90% of its even share.
const PREPARED_PER_MILLE: u128 = 900;

/// How much data the cluster holds.
pub struct Fill<F> {
    /// Number of Regions that sent heartbeats.
    pub regions: usize,
    /// True if each key belongs to a known Region.
    pub is_complete: bool,
    /// True if the replicas of each store are known, or the wait for them has ended. Before that, sizes are
    /// not reliable.
    pub is_prepared: bool,
    /// A store goes into service after this many seconds in any case.
    pub preparing_max_s: i64,
    /// Returns the size of the Regions on a store, in bytes.
    pub size_of: F,
}

impl<F: Fn(u64) -> u64> Fill<F> {
    /// The stores that can go into service at `now_s` (seconds since 1970).
    pub fn ready(&self, records: &StoreRecords, now_s: i64) -> Vec<u64> {
        if records.up().all(|record| record.meta.node_state() != NodeState::Preparing) {
            return Vec::new();
        }
        let sizes: Vec<(u64, u64)> =
            records.up().map(|record| (record.meta.id, (self.size_of)(record.meta.id))).collect();
        let needed = prepared_bytes(sizes.iter().map(|(_, size)| *size));
        let preparing = records.up().zip(&sizes).filter(|(r, _)| r.meta.node_state() == NodeState::Preparing);
        let ready = preparing.filter(|(record, (_, size))| {
            let started = record.meta.start_timestamp;
            let is_old = started > 0 && now_s - started >= self.preparing_max_s;
            let has_few = self.regions < PREPARING_REGIONS && (self.is_complete || self.is_prepared);
            has_few || is_old || (self.is_prepared && *size >= needed)
        });
        ready.map(|(record, _)| record.meta.id).collect()
    }
}

/// Bytes that a store must hold to go into service. `sizes` has the bytes of each store that is preparing or
/// serving.
pub fn prepared_bytes(sizes: impl Iterator<Item = u64>) -> u64 {
    let (count, total) =
        sizes.fold((0_u128, 0), |(count, total), size| (count + 1, total + u128::from(size)));
    u64::try_from((total * PREPARED_PER_MILLE).div_ceil((count * 1_000).max(1))).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use proto::metapb::{NodeState, Store};
    use semver::Version;

    use super::{Fill, PREPARING_REGIONS};
    use crate::stores::StoreRecords;

    #[test]
    fn a_store_serves_once_it_is_filled_or_there_is_nothing_to_wait_for() {
        let store = |id, state: NodeState, start_timestamp| Store {
            id,
            node_state: state.into(),
            start_timestamp,
            ..Default::default()
        };
        let now_s = 1_000_000_000;
        let stores = vec![
            store(1, NodeState::Serving, 0),
            store(2, NodeState::Preparing, now_s),
            store(3, NodeState::Preparing, now_s - 3_600),
            store(4, NodeState::Removing, 0),
        ];
        let records = StoreRecords::new(stores, Version::new(8, 5, 0));
        // Three stores that hold 300 together have an even share of 100.
        let ready = |regions, is_prepared, on_second: u64| {
            let size_of = move |id| if id == 2 { on_second } else { (300 - on_second) / 2 };
            let is_complete = regions > 1;
            Fill { regions, is_complete, is_prepared, preparing_max_s: 3_600, size_of }.ready(&records, now_s)
        };
        assert_eq!(ready(PREPARING_REGIONS - 1, false, 0), [2, 3], "few Regions");
        assert_eq!(ready(1, false, 0), [3], "a new leader has no reports of the others yet");
        assert_eq!(ready(PREPARING_REGIONS, false, 100), [3], "sizes are not known yet");
        assert_eq!(ready(PREPARING_REGIONS, true, 88), [3], "not filled");
        assert_eq!(ready(PREPARING_REGIONS, true, 90), [2, 3], "filled");
    }
}
