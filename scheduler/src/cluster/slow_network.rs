//! Finds a store whose network is slow. Each store reports a score for its connection to each other store. A
//! high score alone does not say which end of the connection is slow, so the scores of the other connections
//! decide.

use std::collections::BTreeMap;

use super::{Cluster, SchedulerName, SchedulerState, Store};
use crate::model::{StoreHealth, StoreId, StoreState, Time};

/// The score of a connection without delays. Stores do not report it.
const SCORE_FAST: u64 = 1;
/// A connection is unsteady from this score on.
const SCORE_UNSTEADY: u64 = 10;
/// A connection is slow if one of its ends reports at least this score.
const SCORE_SLOW: u64 = 95;
/// Higher scores in a heartbeat count as this one.
const SCORE_MAX: u64 = 100;
/// A store must report delays on at least this many connections. Fewer scores do not show which end is slow.
const SCORES_MIN: usize = 3;
/// A slow connection is blamed on the end that has at least this many other connections that are unsteady.
const UNSTEADY_MIN: usize = 2;
/// The store loses its leaders after this many heartbeats with a mean score of at least
/// [`MEAN_SCORE_EVICTED`]. They take one minute in TiKV.
const EVICTED_AFTER_REPORTS: u64 = 6;
const MEAN_SCORE_EVICTED: u64 = 99;

/// The store whose network is slow. It gets no new leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NetworkSlowStore {
    pub store: StoreId,
    /// Its heartbeats in which nearly all connections had the highest score.
    worst_reports: u64,
    /// Since when it has reported delays on at most one connection.
    fast_since: Option<Time>,
}

impl NetworkSlowStore {
    /// True when the store also loses the leaders that it has.
    #[must_use]
    pub const fn is_evicted(&self) -> bool {
        self.worst_reports >= EVICTED_AFTER_REPORTS
    }
}

/// Only this planner knows the scores. A new one finds a store that is still slow.
#[derive(Clone, Debug, Default)]
pub(crate) struct SlowNetwork {
    /// The last scores above [`SCORE_FAST`], by the store that has reported them. At most one for each pair
    /// of known stores.
    scores: BTreeMap<StoreId, BTreeMap<StoreId, u64>>,
    /// At most one store is blamed. If several look slow, the network between them is slow, and no transfer
    /// helps.
    slow: Option<NetworkSlowStore>,
}

impl SlowNetwork {
    pub fn slow_store(&self) -> Option<NetworkSlowStore> {
        self.slow
    }

    /// Forgets everything when the detection is off, and a slow store that is down or being removed.
    pub fn update(&mut self, cluster: &Cluster, now: Time) {
        if !is_enabled(cluster, now) {
            *self = SlowNetwork::default();
        }
        let is_gone =
            |store: &Store| store.state() != StoreState::Up || store.health(now, &cluster.config).is_dead();
        self.slow.take_if(|slow| cluster.stores.get(slow.store).is_none_or(is_gone));
    }

    /// Judges a store by the scores in its heartbeat. While the scheduler is paused, the slow store stays as
    /// it is.
    pub fn store_reported(
        &mut self,
        cluster: &Cluster,
        store: StoreId,
        scores: &[(StoreId, u64)],
        now: Time,
    ) {
        if !is_enabled(cluster, now) {
            return;
        }
        let is_other = |other: &Store| other.meta.id != store && is_probed(other, cluster, now);
        let delayed = scores
            .iter()
            .filter(|(other, score)| *score > SCORE_FAST && cluster.stores.get(*other).is_some_and(is_other));
        let own: BTreeMap<StoreId, u64> =
            delayed.map(|(other, score)| (*other, SCORE_MAX.min(*score))).collect();
        let others = || cluster.stores.iter().filter(|other| is_other(other)).map(|other| other.meta.id);
        if cluster.check_scheduler(SchedulerName::EvictSlowStore, now).is_ok() {
            let serves = cluster
                .stores
                .get(store)
                .is_some_and(|store| store.state() == StoreState::Up && is_probed(store, cluster, now));
            if self.slow.is_none() && serves && self.is_to_blame(store, &own, others()) {
                self.slow = Some(NetworkSlowStore { store, worst_reports: 0, fast_since: None });
            }
            let recovery_ms = cluster.config.scheduler_settings.slow_store_recovery_ms;
            if let Some(slow) = self.slow.as_mut().filter(|slow| slow.store == store) {
                slow.add_report(&own, others().count() as u64, now);
                if slow.fast_since.is_some_and(|since| now.ms_since(since) >= recovery_ms) {
                    self.slow = None;
                }
            }
        }
        self.scores.insert(store, own);
    }

    /// True when all connections of the store are slow, or when some are slow and others are unsteady.
    fn is_to_blame(
        &self,
        store: StoreId,
        own: &BTreeMap<StoreId, u64>,
        others: impl Iterator<Item = StoreId>,
    ) -> bool {
        if own.len() < SCORES_MIN {
            return false;
        }
        let (mut slow, mut unsteady, mut all) = (0, 0, 0);
        for other in others {
            let score = own.get(&other).copied().unwrap_or(SCORE_FAST);
            let score_back = self.scores.get(&other).and_then(|scores| scores.get(&store)).copied();
            if score.max(score_back.unwrap_or(SCORE_FAST)) >= SCORE_SLOW {
                slow += 1;
            } else if score >= SCORE_UNSTEADY {
                unsteady += 1;
            }
            all += 1;
        }
        slow == all || slow > 0 && unsteady >= UNSTEADY_MIN
    }
}

impl NetworkSlowStore {
    /// Counts a heartbeat with these scores for some of the store's `connections`.
    fn add_report(&mut self, scores: &BTreeMap<StoreId, u64>, connections: u64, now: Time) {
        // One slow connection can be the fault of the other end, which cannot be blamed while this store is.
        if scores.len() <= 1 {
            self.fast_since.get_or_insert(now);
            if !self.is_evicted() {
                self.worst_reports = 0;
            }
            return;
        }
        self.fast_since = None;
        let fast = connections.saturating_sub(scores.len() as u64) * SCORE_FAST;
        if scores.values().sum::<u64>() + fast >= connections * MEAN_SCORE_EVICTED {
            self.worst_reports = self.worst_reports.saturating_add(1);
        }
    }
}

impl Cluster {
    /// Notes the connections with the worst score. That needs no setting, because it moves no leader.
    pub(super) fn note_broken_links(&mut self, store: StoreId, scores: &[(StoreId, u64)], now: Time) {
        let Some(known) = self.stores.get(store) else { return };
        let before: BTreeMap<StoreId, Time> = known.broken_links.iter().copied().collect();
        let broken = scores.iter().filter(|(to, score)| *score >= SCORE_MAX && self.is_connected(*to, now));
        let broken = broken.map(|(to, _)| (*to, before.get(to).copied().unwrap_or(now))).collect();
        if let Some(known) = self.stores.get_mut(store) {
            known.broken_links = broken;
        }
    }

    /// The running stores that a running one cannot reach, and for how many ms it has reported that.
    pub fn broken_links(&self, from: &Store, now: Time) -> impl Iterator<Item = (StoreId, u64)> {
        let both_run = move |to| self.is_connected(from.meta.id, now) && self.is_connected(to, now);
        let broken = from.broken_links.iter().filter(move |(to, _)| both_run(*to));
        broken.map(|(to, since)| (*to, from.silent_since().ms_since(*since)))
    }

    fn is_connected(&self, store: StoreId, now: Time) -> bool {
        self.stores.get(store).is_some_and(|it| it.health(now, &self.config) == StoreHealth::Connected)
    }
}

fn is_enabled(cluster: &Cluster, now: Time) -> bool {
    cluster.config.scheduler_settings.enable_network_slow_store
        && cluster.scheduler_state(SchedulerName::EvictSlowStore, now) != SchedulerState::Removed
}

/// True when the connections to the store count. Every connection to a stopped store looks slow, and TiFlash
/// has no leaders.
fn is_probed(store: &Store, cluster: &Cluster, now: Time) -> bool {
    let is_tiflash =
        store.meta.labels.iter().any(|label| label.key == "engine" && label.value.starts_with("tiflash"));
    !is_tiflash && store.health(now, &cluster.config).sends_heartbeats()
}
