//! Estimates how long a set of moves takes, which is determined by the store that finishes last.

use crate::cluster::Cluster;
use crate::model::{LimitKind, Time};
use crate::planner::StoreProgress;
use crate::store_map::StoreMap;

/// A store must have been filled or drained for this long before its speed counts, in ms.
const MEASURED_MS_MIN: u64 = 60_000;

/// The expected duration of all moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForecastDuration {
    pub ms: u64,
    pub basis: DurationBasis,
}

/// What an expected duration was computed from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DurationBasis {
    /// The speed at which a store filled up or emptied in the last 10 min.
    Measured,
    /// The store limits. Snapshots of large Regions can take longer.
    StoreLimits,
}

/// The work that moves cause for a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct StoreWork {
    pub received_bytes: u64,
    pub given_bytes: u64,
    /// What the moves cost of each store limit.
    add_units: u64,
    remove_units: u64,
}

impl StoreWork {
    pub fn add_units(&mut self, kind: LimitKind, units: u64) {
        match kind {
            LimitKind::AddPeer => self.add_units += units,
            LimitKind::RemovePeer => self.remove_units += units,
        }
    }

    const fn units(&self, kind: LimitKind) -> u64 {
        match kind {
            LimitKind::AddPeer => self.add_units,
            LimitKind::RemovePeer => self.remove_units,
        }
    }
}

/// The speed of the store that filled up or emptied fastest. None if there was none.
pub(super) fn measured_bytes_per_s(progress: impl Iterator<Item = StoreProgress>) -> Option<u64> {
    let long = progress.filter(|store| store.within_ms >= MEASURED_MS_MIN);
    let speeds = long.map(|store| store.moved_bytes.saturating_mul(1_000) / store.within_ms);
    speeds.max().filter(|speed| *speed > 0)
}

/// The duration of this work. None if there is none, or if nothing limits its speed.
pub(super) fn of(
    cluster: &Cluster,
    work: &StoreMap<StoreWork>,
    measured_bytes_per_s: Option<u64>,
) -> Option<ForecastDuration> {
    let bytes = work.values().map(|work| work.received_bytes.max(work.given_bytes)).max()?;
    let measured = measured_bytes_per_s.and_then(|speed| bytes.saturating_mul(1_000).checked_div(speed));
    let limits = work.iter().flat_map(|(store, work)| LimitKind::ALL.map(|kind| (store, work, kind)));
    let limited = limits.filter_map(|(store, work, kind)| {
        let (rate, _) = cluster.limit(store, kind, Time(0));
        work.units(kind).saturating_mul(60_000).checked_div(rate.0)
    });
    // A measurement can include the first burst, which the limits do not allow again.
    let (ms, basis) = match (measured, limited.max()) {
        (Some(ms), limited) if Some(ms) >= limited => (ms, DurationBasis::Measured),
        (_, limited) => (limited?, DurationBasis::StoreLimits),
    };
    (ms > 0).then_some(ForecastDuration { ms, basis })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_cluster;
    use crate::model::{NodeState, StoreId};

    #[test]
    fn the_store_that_is_ready_last_decides() {
        let cluster = test_cluster(&[1, 2], &[]);
        let mut work: StoreMap<StoreWork> = StoreMap::default();
        assert_eq!(of(&cluster, &work, Some(10)), None);
        for (store, replicas) in [(1, 1), (2, 30)] {
            let work = work.get_or_insert_with(StoreId(store), StoreWork::default);
            work.received_bytes = replicas * 100;
            work.add_units(LimitKind::AddPeer, replicas * 1_000);
        }
        let limited = ForecastDuration { ms: 120_000, basis: DurationBasis::StoreLimits };
        assert_eq!(of(&cluster, &work, None), Some(limited), "15 replicas per minute");
        let measured = ForecastDuration { ms: 300_000, basis: DurationBasis::Measured };
        assert_eq!(of(&cluster, &work, Some(10)), Some(measured));
        assert_eq!(of(&cluster, &work, Some(1_000)), Some(limited), "a burst does not last");
    }

    #[test]
    fn the_speed_of_a_store_counts_after_a_minute() {
        let progress = |moved_bytes, within_ms| StoreProgress {
            store: StoreId(1),
            node_state: NodeState::Removing,
            began_bytes: 0,
            bytes: 0,
            moved_bytes,
            within_ms,
        };
        let speed = |stores: &[StoreProgress]| measured_bytes_per_s(stores.iter().copied());
        assert_eq!(speed(&[progress(9_000, 10_000)]), None);
        assert_eq!(speed(&[progress(0, 60_000)]), None);
        assert_eq!(speed(&[progress(60_000, 60_000), progress(600_000, 120_000)]), Some(5_000));
    }
}
