//! Read-only queries.

use super::{Planner, StoreProgress};
use crate::checker;
use crate::cluster::{
    CheckerName, GroupStores, LimitState, NetworkSlowStore, Pause, SchedulerName, SchedulerState,
};
use crate::config::Config;
use crate::explain::{self, RegionExplanation, StoreExplanation, StoreFit, StoreSummary};
use crate::forecast::ForecastInput;
use crate::heat::HotPeer;
use crate::index::ReplicaRules;
use crate::model::{Load, LoadKind, RegionId, RegionView, StoreId, Time};
use crate::operator::{OperatorKind, OperatorView};
use crate::placement::{Placement, RegionFit, Shortage};
use crate::refusal::Refusal;
use crate::rules::Location;
use crate::schedulers::{MergeObstacle, evictions_by_own_state};
use crate::serving::Serving;
use crate::survey::{Drain, SurveyInput, SurveyStore};

impl Planner {
    /// A copy of what decides whether Regions serve without some stores.
    #[must_use]
    pub fn serving(&self, now: Time) -> Serving {
        let step = |view: OperatorView| Some((view.region, view.steps.into_iter().nth(view.current)?));
        Serving::new(&self.control.cluster, self.reader(), self.operators().filter_map(step).collect(), now)
    }

    #[must_use]
    pub fn config(&self) -> &Config {
        &self.control.cluster.config
    }

    /// True when every key has a Region, so that no unknown Region can exist.
    #[must_use]
    pub fn knows_all_keys(&self) -> bool {
        self.control.cluster.index.is_complete()
    }

    /// True once the balance may run: all routes are known, or the planner has waited long enough.
    #[must_use]
    pub fn is_prepared(&self) -> bool {
        self.schedulers.is_prepared()
    }

    /// True until the Regions that a change affects are checked against their rules.
    #[must_use]
    pub fn is_checking_regions(&self) -> bool {
        self.sweep.has_urgent_work()
    }

    /// All running operators, ordered by Region ID.
    pub fn operators(&self) -> impl Iterator<Item = OperatorView> + '_ {
        self.control.operators()
    }

    #[must_use]
    pub fn operator(&self, region: RegionId) -> Option<OperatorView> {
        self.control.operator(region)
    }

    /// Number of running operators of this kind.
    #[must_use]
    pub fn operator_count(&self, kind: OperatorKind) -> usize {
        self.control.count(kind)
    }

    /// The schedulers with their states. Of those that are removed, only the default ones are listed.
    pub fn schedulers(&self, now: Time) -> impl Iterator<Item = (SchedulerName, SchedulerState)> + '_ {
        let state = move |name| (name, self.control.cluster.scheduler_state(name, now));
        let all = SchedulerName::ALL.into_iter().map(state);
        all.filter(|(name, state)| name.is_default() || *state != SchedulerState::Removed)
    }

    /// The names of the ranges of `scatter-range-scheduler`, with their states.
    pub fn scatter_ranges(&self, now: Time) -> impl Iterator<Item = (&str, SchedulerState)> + '_ {
        let cluster = &self.control.cluster;
        let names = cluster.config.scheduler_settings.scatter_ranges.keys();
        names.map(move |name| (name.as_str(), cluster.range_state(name, now)))
    }

    /// The stores that must lose their leaders, with the schedulers that move them away. A store with a slow
    /// network is in [`Planner::network_slow_store`] instead.
    pub fn evicted_stores(&self) -> impl Iterator<Item = (SchedulerName, StoreId)> {
        evictions_by_own_state(&self.control.cluster)
            .into_iter()
            .map(|eviction| (eviction.scheduler, eviction.store))
    }

    /// The store that gets no leaders because its network is slow.
    #[must_use]
    pub fn network_slow_store(&self) -> Option<NetworkSlowStore> {
        self.control.cluster.slow.network.slow_store()
    }

    /// The stores that can have the Regions of affinity groups. None while `affinity-schedule-limit` is 0.
    #[must_use]
    pub fn group_stores(&self) -> GroupStores {
        self.control.cluster.group_stores.clone()
    }

    /// All checkers with their pauses.
    pub fn checkers(&self, now: Time) -> impl Iterator<Item = (CheckerName, Option<Pause>)> + '_ {
        CheckerName::ALL.into_iter().map(move |name| (name, self.control.cluster.pauses.checker(name, now)))
    }

    /// How the peers of a Region fit its rule.
    #[must_use]
    pub fn region_fit(&self, now: Time, region: &RegionView) -> RegionFit {
        explain::region_fit(&self.control, now, region)
    }

    /// How far apart replicas on these stores are, as tikv/pd counts it.
    #[must_use]
    pub fn isolation_score(&self, stores: &[StoreId]) -> u64 {
        let known = &self.control.cluster.stores;
        let locations: Vec<_> = stores.iter().filter_map(|id| Some(&known.get(*id)?.location)).collect();
        Location::isolation_score(&locations)
    }

    /// Like `isolation_score`, by the location labels of a placement rule.
    #[must_use]
    pub fn isolation_score_by(&self, location_labels: &[String], stores: &[StoreId]) -> u64 {
        let known = stores.iter().filter_map(|id| self.control.cluster.stores.get(*id));
        let locations: Vec<_> =
            known.map(|store| Location::of(&store.meta.labels, location_labels)).collect();
        Location::isolation_score(&locations.iter().collect::<Vec<_>>())
    }

    /// The rule for voters that too few stores would match if this store were removed. None when enough would
    /// be left.
    #[must_use]
    pub fn too_few_stores_without(&self, now: Time, store: StoreId) -> Option<Shortage> {
        let cluster = &self.control.cluster;
        cluster.placement(now).too_few_stores_without(cluster.index.slot_of(store)?)
    }

    /// A copy of the rule and the stores. Readers use it to check Regions without calling the planner for
    /// each.
    #[must_use]
    pub fn placement(&self, now: Time) -> Placement {
        self.control.cluster.placement(now)
    }

    /// The rules of [`Planner::placement`]. This is cheaper, because it does not copy the stores.
    #[must_use]
    pub fn replica_rules(&self) -> ReplicaRules {
        ReplicaRules(std::sync::Arc::clone(&self.control.cluster.rules))
    }

    /// Explains the state of a Region. None when nothing is known about it.
    #[must_use]
    pub fn explain_region(&self, now: Time, region: RegionId) -> Option<RegionExplanation> {
        explain::explain_region(&self.control, now, region)
    }

    /// Why a small Region merges with none of its neighbours. Empty when it can merge, is not small or has no
    /// neighbour.
    #[must_use]
    pub fn merge_obstacles(&self, now: Time, region: RegionId) -> Vec<MergeObstacle> {
        self.schedulers.merge_obstacles(&self.control, now, region)
    }

    /// True when the Region needs a replica that no store can take, so that waiting does not help.
    #[must_use]
    pub fn lacks_store_for(&self, now: Time, region: RegionId) -> bool {
        let cluster = &self.control.cluster;
        let Some(slot) = cluster.index.find(region) else { return false };
        let view = cluster.index.view(slot);
        let finds_no_store = |fix| {
            let mut refusals = Vec::new();
            let steps = checker::steps_of(fix, cluster, now, slot, &view, &mut refusals);
            // `NoTarget` is also the error when the stores are only busy.
            matches!(steps, Err(Refusal::NoTarget { .. })) && !refusals.iter().any(Refusal::may_pass)
        };
        self.control.kind(region).is_none()
            && checker::next_fixes(&view, cluster, now).into_iter().any(finds_no_store)
    }

    /// Explains the state of a store. None when the store is unknown.
    #[must_use]
    pub fn explain_store(&self, now: Time, store: StoreId) -> Option<StoreExplanation> {
        explain::explain_store(&self.control, &self.schedulers, now, store)
    }

    /// Checks whether the store would get a replica of the Region now, and lists all reasons against it. None
    /// when the store is unknown. The error is `UnknownRegion` when the index does not have the Region. It
    /// checks all stores at most three times.
    pub fn why_not_store(
        &self,
        now: Time,
        region: &RegionView,
        store: StoreId,
    ) -> Result<Option<StoreFit>, Refusal> {
        explain::why_not_store(&self.control, now, region, store, self.target_bytes(now, store))
    }

    /// The numbers of a store. None when the store is unknown.
    #[must_use]
    pub fn store_summary(&self, now: Time, store: StoreId) -> Option<StoreSummary> {
        explain::store_summary(&self.control.cluster, now, store)
    }

    /// The limits of a store, and how much of each is left.
    #[must_use]
    pub fn store_limits(&self, now: Time, store: StoreId) -> [LimitState; 2] {
        explain::store_limits(&self.control, now, store)
    }

    /// The stores that are being drained or filled, ordered by ID.
    pub fn store_progress(&self, now: Time) -> impl Iterator<Item = StoreProgress> + '_ {
        self.drains.all(&self.control.cluster, now)
    }

    /// What a forecast needs from this planner. It does not read the Regions, so it takes little time.
    #[must_use]
    pub fn forecast_input(&self, now: Time) -> ForecastInput {
        ForecastInput::new(&self.control, self.store_progress(now), now)
    }

    /// The progress of a store's drain. None when the store is not being removed.
    #[must_use]
    pub fn drain_of(&self, now: Time, store: StoreId) -> Option<Drain> {
        explain::drain_of(&self.control, now, store)
    }

    /// The mean loads of the stores, for reads and for writes, ordered by ID. A store without a report is
    /// left out.
    pub fn store_loads(&self) -> impl Iterator<Item = (StoreId, Load, Load)> + '_ {
        self.control.cluster.heat.totals()
    }

    /// The hot Regions of a store: at most 64 with the most reads or writes. The one with the most bytes
    /// comes first.
    #[must_use]
    pub fn hot_peers(&self, store: StoreId, kind: LoadKind) -> Vec<HotPeer> {
        let cluster = &self.control.cluster;
        cluster.heat.peers(store, kind, &cluster.index)
    }

    /// The state of stores, drains and repairs for a survey.
    #[must_use]
    pub fn survey_input(&self, now: Time) -> SurveyInput {
        explain::survey_input(&self.control, now)
    }

    /// The state of one store. None when the store is unknown.
    #[must_use]
    pub fn survey_store(&self, now: Time, store: StoreId) -> Option<SurveyStore> {
        let cluster = &self.control.cluster;
        cluster.stores.get(store).map(|store| explain::survey_store(cluster, now, store))
    }

    fn target_bytes(&self, now: Time, store: StoreId) -> Option<u64> {
        self.schedulers.target_bytes(&self.control.cluster, store, now)
    }
}
