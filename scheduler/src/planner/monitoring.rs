//! Read-only queries for metrics.

use std::collections::BTreeMap;

use super::Planner;
use crate::cluster::{Disposition, Store};
use crate::explain::BalancePeriod;
use crate::model::{NodeState, StoreId, Time, is_tiflash_label};
use crate::operator::OperatorKind;
use crate::refusal::{Refusal, RefusalKind};
use crate::rules::Location;

/// A replica of this size takes a whole permit of a store limit.
const FULL_REGION_KIB: u64 = 96 << 10;

/// Why a store cannot receive or give up leaders and replicas now. `None` where it can.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreRefusals {
    pub store: StoreId,
    pub receives_leaders: Option<RefusalKind>,
    pub receives_replicas: Option<RefusalKind>,
    pub gives_leaders: Option<RefusalKind>,
    pub gives_replicas: Option<RefusalKind>,
}

/// A copy of the locations of all stores except TiFlash's.
#[derive(Clone, Debug, Default)]
pub struct Isolation {
    /// The location labels, from the widest to the narrowest.
    pub labels: Vec<String>,
    locations: BTreeMap<StoreId, Location>,
}

impl Isolation {
    /// The position of the widest label at which all these stores are apart. The number of labels if there is
    /// none.
    pub fn level(&self, stores: impl Iterator<Item = StoreId>) -> usize {
        if self.labels.is_empty() {
            return 0;
        }
        let all: Vec<&Location> = stores.filter_map(|store| self.locations.get(&store)).collect();
        let shared =
            |(at, one): (usize, &&Location)| all[..at].iter().map(|other| one.shared_with(other)).max();
        all.iter().enumerate().filter_map(shared).max().unwrap_or(0)
    }
}

impl Planner {
    /// The number of refusals by kind.
    pub fn refusal_counts(&self) -> impl Iterator<Item = (RefusalKind, u64)> + '_ {
        self.control.notes.counts()
    }

    /// What the balance has done in the last hour and in the last day.
    #[must_use]
    pub fn balance_account(&self, now: Time) -> [BalancePeriod; 2] {
        self.control.account.periods(&self.control.cluster, now)
    }

    /// The store that is furthest from its target size, and its size in percent of that target.
    #[must_use]
    pub fn furthest_from_target_size(&self, now: Time) -> Option<(StoreId, u64)> {
        self.schedulers.furthest_from_target(&self.control.cluster, now)
    }

    /// The refusals of each store that is not removed.
    pub fn store_refusals(&self, now: Time) -> impl Iterator<Item = StoreRefusals> + '_ {
        let cluster = &self.control.cluster;
        let kind = |allowed: Result<(), Refusal>| allowed.err().map(|refusal| refusal.kind());
        cluster.stores.iter().filter(|store| store.meta.node_state != NodeState::Removed).map(move |store| {
            let disposition = Disposition::with_weight(cluster, store, FULL_REGION_KIB, now);
            StoreRefusals {
                store: store.meta.id,
                receives_leaders: kind(disposition.receives_leaders),
                receives_replicas: kind(disposition.receives_replicas),
                gives_leaders: kind(disposition.gives_leaders),
                gives_replicas: kind(disposition.gives_replicas),
            }
        })
    }

    /// True if operators of this kind run, and their limit allows no further one.
    #[must_use]
    pub fn is_at_limit(&self, kind: OperatorKind) -> bool {
        matches!(self.control.may_start(kind), Err(Refusal::OperatorLimit { running: 1.., .. }))
    }

    /// How long the last check of all Regions took.
    #[must_use]
    pub fn last_sweep_ms(&self) -> u64 {
        self.sweep.last_ms
    }

    /// The number of accepted Region heartbeats that changed more than counters.
    #[must_use]
    pub fn region_changes(&self) -> u64 {
        self.region_changes
    }

    #[must_use]
    pub fn isolation(&self) -> Isolation {
        let cluster = &self.control.cluster;
        let is_tiflash =
            |store: &Store| store.meta.labels.iter().any(|it| is_tiflash_label(&it.key, &it.value));
        let stores = cluster.stores.iter().filter(|store| !is_tiflash(store));
        Isolation {
            labels: cluster.config.location_labels.clone(),
            locations: stores.map(|store| (store.meta.id, store.location.clone())).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::model::{StoreLabel, StoreMeta};

    #[test]
    fn replicas_are_as_isolated_as_their_closest_pair() {
        let config = Config { location_labels: vec!["zone".into(), "host".into()], ..Config::default() };
        let mut planner = Planner::new(config, 1, Time(0));
        let stores = [
            ("z1", "a", "tikv"),
            ("z2", "a", "tikv"),
            ("z1", "b", "tikv"),
            ("z1", "a", "tikv"),
            ("z1", "a", "tiflash"),
        ];
        for (id, (zone, host, engine)) in (1..).zip(stores) {
            let labels = [("zone", zone), ("host", host), ("engine", engine)];
            let labels =
                labels.map(|(key, value)| StoreLabel { key: key.into(), value: value.into() }).into();
            let meta = StoreMeta { id: StoreId(id), node_state: NodeState::Serving, labels };
            planner.handle_store_meta(Time(0), meta).unwrap();
        }
        let isolation = planner.isolation();
        let level = |stores: &[u64]| isolation.level(stores.iter().copied().map(StoreId));
        assert_eq!([level(&[1]), level(&[1, 2]), level(&[1, 2, 3]), level(&[1, 2, 3, 4])], [0, 0, 1, 2]);
        assert_eq!(level(&[1, 2, 5]), 0, "TiFlash does not count");
    }
}
