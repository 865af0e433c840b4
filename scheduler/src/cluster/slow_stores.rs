//! Decides which stores lose their leaders because they are slow. A store judges its own disk with a slow
//! score, and reports how its latency and its throughput change. `slow_network.rs` judges the connections
//! between stores.

use std::collections::BTreeMap;

use super::slow_network::SlowNetwork;
use super::{Cluster, SchedulerName, Store};
use crate::model::{SlowTrend, StoreHealth, StoreId, StoreState, Time};
use crate::refusal::Refusal;

/// The slow score at which a store loses its leaders, and the one at which it recovers.
const SCORE_SLOW: u64 = 100;
const SCORE_RECOVERED: u64 = 1;
/// Trends are compared only between at least this many stores.
const TREND_STORES_MIN: usize = 3;

/// A store that gets no leaders because it is slow.
#[derive(Clone, Debug)]
struct SlowStore {
    /// The scheduler that has found it.
    by: SchedulerName,
    /// Since when the store may recover.
    recovers_since: Time,
}

/// The slow stores. Only this planner knows them. A new one finds those that are still slow.
#[derive(Clone, Debug, Default)]
pub(crate) struct SlowStores {
    all: BTreeMap<StoreId, SlowStore>,
    /// A store whose trend looks slow, and since when. The other stores must confirm it with their next
    /// heartbeats.
    suspect: Option<(StoreId, Time)>,
    pub network: SlowNetwork,
}

impl SlowStores {
    /// The scheduler that keeps leaders off the store.
    pub fn found_by(&self, store: StoreId) -> Option<SchedulerName> {
        self.all.get(&store).map(|slow| slow.by)
    }

    /// Checks that neither the disk nor the network of the store is slow. The error is `StoreSlow` or
    /// `NetworkSlow`.
    pub fn check(&self, store: StoreId) -> Result<(), Refusal> {
        if let Some(scheduler) = self.found_by(store) {
            return Err(Refusal::StoreSlow { store, scheduler });
        }
        let has_slow_network = self.network.slow_store().is_some_and(|slow| slow.store == store);
        if has_slow_network { Err(Refusal::NetworkSlow(store)) } else { Ok(()) }
    }

    /// All slow stores, with the scheduler that has found them.
    pub fn iter(&self) -> impl Iterator<Item = (StoreId, SchedulerName)> + '_ {
        self.all.iter().map(|(store, slow)| (*store, slow.by))
    }

    /// Adds stores that have become slow, and drops those that have recovered or are down. While a scheduler
    /// is paused, its other stores stay as they are.
    pub fn update(&mut self, cluster: &Cluster, now: Time) {
        self.network.update(cluster, now);
        self.all.retain(|id, slow| {
            let known = cluster.stores.get(*id).filter(|store| !store.health(now, &cluster.config).is_dead());
            known.is_some_and(|store| match cluster.check_scheduler(slow.by, now) {
                Ok(()) => !slow.has_recovered(store, cluster, now),
                Err(refusal) => !matches!(refusal, Refusal::SchedulerRemoved(_)),
            })
        });
        let per_mille = cluster.config.scheduler_settings.slow_stores_per_mille;
        let part = (in_service(cluster, now).count() as u64).saturating_mul(per_mille);
        let most = usize::try_from(part / 1_000).unwrap_or(usize::MAX).max(1);
        let mut found = Vec::new();
        if cluster.check_scheduler(SchedulerName::EvictSlowStore, now).is_ok() {
            let slow = in_service(cluster, now).filter(|store| store.stats.slow_score >= SCORE_SLOW);
            found.extend(slow.map(|store| (store.meta.id, SchedulerName::EvictSlowStore)));
        }
        if cluster.check_scheduler(SchedulerName::EvictSlowTrend, now).is_ok() {
            found.extend(self.slow_by_trend(cluster, now).map(|id| (id, SchedulerName::EvictSlowTrend)));
        }
        for (id, by) in found {
            if self.all.len() < most {
                self.all.entry(id).or_insert(SlowStore { by, recovers_since: now });
            }
        }
    }

    /// The store that is slow by its trend, once most other stores have sent a heartbeat since it was first
    /// suspected.
    fn slow_by_trend(&mut self, cluster: &Cluster, now: Time) -> Option<StoreId> {
        let trends = Trends::of(cluster, now);
        let Some((suspect, since)) = self.suspect else {
            self.suspect = trends.suspect(cluster).map(|store| (store, now));
            return None;
        };
        if trends.is_fast(suspect) || !trends.0.contains_key(&suspect) {
            self.suspect = None;
            return None;
        }
        let others = cluster.stores.iter().filter(|store| trends.0.contains_key(&store.meta.id));
        let have_confirmed = others.filter(|store| store.last_heartbeat.is_some_and(|at| at > since)).count();
        if have_confirmed < trends.0.len().div_ceil(2) {
            return None;
        }
        self.suspect = None;
        Some(suspect)
    }
}

impl SlowStore {
    fn has_recovered(&mut self, store: &Store, cluster: &Cluster, now: Time) -> bool {
        let settings = &cluster.config.scheduler_settings;
        let (is_fast, recovery_ms) = if self.by == SchedulerName::EvictSlowTrend {
            (Trends::of(cluster, now).is_fast(store.meta.id), settings.slow_trend_recovery_ms)
        } else {
            let is_fast = store.stats.slow_score <= SCORE_RECOVERED;
            if !is_fast {
                // The score must stay low for the whole time.
                self.recovers_since = now;
            }
            (is_fast, settings.slow_store_recovery_ms)
        };
        is_fast && now.ms_since(self.recovers_since) >= recovery_ms
    }
}

/// The stores that are neither being removed nor down. The last heartbeat of a store that is down says
/// nothing about its speed, and its leaders have left it anyway.
fn in_service(cluster: &Cluster, now: Time) -> impl Iterator<Item = &Store> {
    let serves = move |store: &&Store| {
        store.state() == StoreState::Up && store.health(now, &cluster.config) != StoreHealth::Down
    };
    cluster.stores.iter().filter(serves)
}

/// The trends of all stores in service that report one.
struct Trends(BTreeMap<StoreId, SlowTrend>);

impl Trends {
    fn of(cluster: &Cluster, now: Time) -> Trends {
        let trend = |store: &Store| Some((store.meta.id, store.stats.slow_trend?));
        Trends(in_service(cluster, now).filter_map(trend).collect())
    }

    /// The only store whose latency rises while its throughput falls, if it is slower than two thirds of the
    /// stores and enough others are affected.
    fn suspect(&self, cluster: &Cluster) -> Option<StoreId> {
        let count = self.0.len();
        let mut slow = self.0.iter().filter(|(_, trend)| trend.latency_rises && trend.throughput_falls);
        let (Some((store, trend)), None) = (slow.next(), slow.next()) else { return None };
        let affected = self.0.values().filter(|trend| trend.throughput_falls).count() as u64;
        let per_mille = cluster.config.scheduler_settings.slow_stores_per_mille;
        let is_felt = affected * 1_000 >= (count as u64).saturating_mul(per_mille);
        let faster = self.0.values().filter(|other| other.latency < trend.latency).count();
        let is_slowest = faster >= (count * 2).div_ceil(3);
        (count >= TREND_STORES_MIN && is_felt && is_slowest).then_some(*store)
    }

    /// True when the latency of the store is at most a tenth above that of half of the others.
    fn is_fast(&self, store: StoreId) -> bool {
        let Some(own) = self.0.get(&store) else { return false };
        let others = self.0.iter().filter(|(id, _)| **id != store);
        let slower =
            others.filter(|(_, other)| own.latency <= other.latency.saturating_add(other.latency / 10));
        slower.count() >= self.0.len().div_ceil(2)
    }
}
