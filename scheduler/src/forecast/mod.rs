//! Predicts what the planner does after a change, such as the removal of a store. A copy of the planner gets
//! the change and plans until nothing is left to do. Each of its operators is carried out at once. The
//! balance of sizes can plan millions of moves, so these are carried out in large batches, without operators.
//!
//! The planner's thread only copies stores, settings and the list of hot Regions ([`ForecastInput`]). The
//! Regions themselves are read like by any other reader (`copy`), and the rest is computed on the caller's
//! thread (`trial`).

mod copy;
mod duration;
mod trial;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::cluster::{Cluster, SlowStores, Stores};
use crate::config::Config;
use crate::explain::LoadLevel;
use crate::heat::Heat;
use crate::index::{ListRole, RegionReader, StoreLists};
use crate::model::{RegionId, StoreId, StoreLabel, Time};
use crate::operator::{Cause, OperatorController, OperatorView, Step};
use crate::planner::StoreProgress;
use crate::refusal::Refusal;
use crate::rules::{PlacementRules, RegionLabels};
use crate::store_map::StoreMap;
pub use duration::{DurationBasis, ForecastDuration};
use trial::Trial;

/// At most this many Regions without a place are named.
const NAMED_MAX: usize = 20;

/// A change of the cluster to try out. The default changes nothing, and then the forecast shows what the
/// planner does anyway.
#[derive(Clone, Debug, Default)]
pub struct ClusterChange {
    /// These stores are removed. They give their replicas away.
    pub drained: Vec<StoreId>,
    /// These stores are lost for good.
    pub lost: Vec<StoreId>,
    /// The labels of empty stores that join.
    pub joined: Vec<Vec<StoreLabel>>,
    /// The new configuration.
    pub config: Option<Config>,
    /// The new placement rules.
    pub rules: Option<Arc<PlacementRules>>,
}

/// What a forecast needs from the planner. The Regions are read later, so it is cheap to make.
#[derive(Clone, Debug)]
pub struct ForecastInput {
    now: Time,
    config: Config,
    stores: Stores,
    rules: Arc<PlacementRules>,
    labels: Arc<RegionLabels>,
    heat: Heat,
    slow: SlowStores,
    regions: RegionReader,
    /// The leaders of each store. In the copy, lost stores have none from the start.
    leaders: StoreMap<u64>,
    /// How fast a store filled up or emptied in the last 10 min. None if no store did.
    measured_bytes_per_s: Option<u64>,
    /// Number of Regions that the balance leaves alone for now, because they were scattered.
    recently_scattered: u64,
    /// Regions that have an extra peer, because a replica is moving.
    moving: BTreeSet<RegionId>,
    knows_all_regions: bool,
}

/// What the planner does after a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// False if the planning was ended early. Then all numbers show only the part that was planned.
    pub is_complete: bool,
    /// False if some Regions have not reported. What would happen to those is missing.
    pub knows_all_regions: bool,
    /// All stores, ordered by ID. Those that join have the highest IDs.
    pub stores: Vec<StoreForecast>,
    /// Replicas that are copied to another store.
    pub moves: u64,
    /// Size of these replicas.
    pub moved_bytes: u64,
    /// Working replicas that are removed without a new one on another store.
    pub removed: u64,
    pub leader_transfers: u64,
    /// The reasons for all of that.
    pub causes: BTreeMap<Cause, CauseWork>,
    /// None if nothing moves, or if nothing limits the speed.
    pub duration: Option<ForecastDuration>,
    /// The idlest of the stores that join, after the moves that balance load. None if there are no such
    /// moves.
    pub joined_load: Option<LoadLevel>,
    /// How long the store limits delay the moves that balance load, in ms. These moves come first. None if no
    /// limit does.
    pub load_ms: Option<u64>,
    /// Regions that do not satisfy their rules in the end, because a replica finds no place or a majority is
    /// lost.
    pub unplaced: u64,
    /// Those of them that have no majority. They can be neither read nor written.
    pub without_majority: u64,
    /// The widest location label, and the number of Regions that end with their majority in one such domain.
    pub fragile: Option<(String, u64)>,
    /// Some of them, at most 20.
    pub named: Vec<UnplacedRegion>,
    /// Regions that the balance moves only after a few minutes, because they were just scattered. The
    /// forecast does not wait for that.
    pub recently_scattered: u64,
}

/// What the operators of one cause do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CauseWork {
    pub operators: u64,
    pub moves: u64,
    pub moved_bytes: u64,
    pub removed: u64,
    pub leader_transfers: u64,
}

/// A store before and after the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreForecast {
    pub store: StoreId,
    pub before: StoreLoad,
    pub after: StoreLoad,
}

/// What a store holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreLoad {
    /// Replicas, including leaders.
    pub replicas: u64,
    pub leaders: u64,
    /// Size of all replicas. Each counts as at least 1 MiB.
    pub bytes: u64,
}

/// A Region that does not satisfy its rules in the end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnplacedRegion {
    pub region: RegionId,
    /// Why the planner does not repair it. None if no reason is known.
    pub why: Option<Refusal>,
}

impl ForecastInput {
    pub(crate) fn new(
        control: &OperatorController,
        progress: impl Iterator<Item = StoreProgress>,
        now: Time,
    ) -> ForecastInput {
        let cluster = &control.cluster;
        ForecastInput {
            now,
            config: cluster.config.clone(),
            stores: cluster.stores.clone(),
            rules: Arc::clone(cluster.rules.written()),
            labels: Arc::clone(&cluster.labels),
            heat: cluster.heat.clone(),
            slow: cluster.slow.clone(),
            regions: cluster.index.reader(),
            leaders: cluster
                .stores
                .iter()
                .map(|store| (store.meta.id, load(cluster, store.meta.id).leaders))
                .collect(),
            measured_bytes_per_s: duration::measured_bytes_per_s(progress),
            recently_scattered: cluster.scattered.held(now).count() as u64,
            moving: control
                .operators()
                .filter(|it| has_extra_peer(cluster, it))
                .map(|it| it.region)
                .collect(),
            knows_all_regions: knows_all_regions(cluster),
        }
    }

    /// Tries out the change. This takes as much memory as the Region index, and seconds for a million
    /// Regions, so do not call it on the planner's thread. `should_continue` is called before each operator
    /// and move. Once it returns false, the planning ends.
    ///
    /// # Errors
    /// `UnknownStore`, `StoreLeaves` for a store that was removed for good, or `Full` for too many stores.
    pub fn forecast(
        &self,
        change: &ClusterChange,
        should_continue: impl FnMut() -> bool,
    ) -> Result<Forecast, Refusal> {
        self.forecast_while(change, || true, should_continue)
    }

    /// Like [`Self::forecast`], but it also calls `should_copy` before it copies each page of Regions. Once
    /// that returns false, the result is of no use.
    pub fn forecast_while(
        &self,
        change: &ClusterChange,
        should_copy: impl FnMut() -> bool,
        mut should_continue: impl FnMut() -> bool,
    ) -> Result<Forecast, Refusal> {
        let config = change.config.as_ref().unwrap_or(&self.config);
        let mut trial =
            Trial::new(copy::planner_after(self, change, should_copy)?, self.now, config, &change.lost);
        trial.moving.clone_from(&self.moving);
        trial.counts_learners = change.rules.is_some() || self.config.halt_scheduling;
        let ids: Vec<StoreId> = trial.cluster().stores.iter().map(|store| store.meta.id).collect();
        let before = |id: &StoreId| StoreLoad {
            leaders: self.leaders.get(*id).copied().unwrap_or(0),
            ..load(trial.cluster(), *id)
        };
        let before: Vec<StoreLoad> = ids.iter().map(before).collect();
        let is_complete = trial.run(&mut should_continue);
        let joined = trial.levels_for_load.iter().filter(|level| self.stores.get(level.store).is_none());
        let joined_load = joined.min_by_key(|level| level.percent).copied();
        // From here on, limits and reasons are those of the real configuration.
        trial.restore_config(config);
        let after = ids.iter().map(|id| load(trial.cluster(), *id));
        let stores = ids.iter().zip(before).zip(after);
        let has_same_limits = config.default_store_limit == self.config.default_store_limit
            && config.store_limits == self.config.store_limits;
        let measured = self.measured_bytes_per_s.filter(|_| has_same_limits);
        Ok(Forecast {
            is_complete,
            knows_all_regions: self.knows_all_regions,
            stores: stores.map(|((id, before), after)| StoreForecast { store: *id, before, after }).collect(),
            moves: trial.sum(|work| work.moves),
            moved_bytes: trial.sum(|work| work.moved_bytes),
            removed: trial.sum(|work| work.removed),
            leader_transfers: trial.sum(|work| work.leader_transfers),
            causes: trial.causes.clone(),
            duration: duration::of(trial.cluster(), &trial.work, measured),
            joined_load,
            load_ms: duration::of(trial.cluster(), &trial.work_for_load, None).map(|it| it.ms),
            unplaced: trial.cluster().unhealthy.len() as u64,
            without_majority: trial.without_majority(),
            fragile: trial.fragile(),
            named: trial.unplaced(NAMED_MAX),
            // A store that joins ends the hold.
            recently_scattered: if change.joined.is_empty() { self.recently_scattered } else { 0 },
        })
    }
}

fn has_extra_peer(cluster: &Cluster, operator: &OperatorView) -> bool {
    let Some(slot) = cluster.index.find(operator.region) else { return false };
    let (region, steps) = (cluster.index.view(slot).meta, || operator.steps.iter());
    steps().any(|step| matches!(step, Step::AddLearner(peer) if region.peer(peer.id).is_some()))
        && steps().any(|step| matches!(step, Step::RemovePeer(peer) if region.peer(peer.id).is_some()))
}

/// After a recovery, the index can cover all keys with outdated Regions. Scheduling is halted then, so the
/// stores' own counts must roughly agree with it.
fn knows_all_regions(cluster: &Cluster) -> bool {
    let stores = || cluster.stores.iter().filter(|store| store.last_heartbeat.is_some());
    let reported: u64 = stores().map(|store| store.stats.region_count).sum();
    let known: u64 = stores().map(|store| load(cluster, store.meta.id).replicas).sum();
    cluster.index.is_complete() && (!cluster.config.halt_scheduling || reported <= known + known / 10)
}

fn load(cluster: &Cluster, store: StoreId) -> StoreLoad {
    let of = |lists: &StoreLists| StoreLoad {
        replicas: lists.count(),
        leaders: lists.role(ListRole::Leader).count,
        bytes: lists.weight_kib() << 10,
    };
    cluster.index.store(store).map(of).unwrap_or_default()
}
