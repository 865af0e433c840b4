//! The cluster as checkers and schedulers see it: the state from heartbeats, the settings of users, and the
//! effect of running operators.

mod affinity;
mod choose_leader;
mod choose_store;
mod claims;
mod crashes;
mod damage;
mod departures;
mod disks;
mod disposition;
mod free_locations;
mod hanging_stores;
mod last_resort;
mod limits;
mod missed_peers;
mod pauses;
mod payoff;
mod repair_queue;
mod scatter_groups;
mod scatter_queue;
mod scheduler_name;
mod send_window;
mod shares;
mod slow_network;
mod slow_stores;
mod stores;
mod substitutes;
mod tables;
mod witness_switches;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

pub(crate) use affinity::Availability;
pub use affinity::GroupStores;
pub(crate) use choose_leader::{
    choose_any_leader, choose_fitting_leader, choose_leader, choose_next_leader, equal_leaders,
    is_good_leader, leaders_after_one_more,
};
pub(crate) use choose_store::{
    Opening, Vacancy, check_move, check_opening, choose_store, comes_nearer, last_resort, leaves_nearer,
};
pub(crate) use claims::Side;
pub(crate) use disks::Density;
pub(crate) use disposition::{
    Disposition, all_refusals, check_has_leaders, check_leaders_allowed, check_senders, may_give_leader,
    may_give_replica, may_lead, may_lead_hot, may_take, may_take_as, may_take_hot, sends_little,
};
pub(crate) use free_locations::FreeLocations;
pub(crate) use last_resort::LastResort;
pub use limits::LimitState;
pub use pauses::{CheckerName, Pause, SchedulerState};
pub(crate) use payoff::{LoadMove, Merit, Payoff};
pub(crate) use repair_queue::{RepairQueue, Urgency};
pub(crate) use scatter_groups::{GroupShare, ScatterGroups};
pub(crate) use scatter_queue::ScatterRequest;
pub use scheduler_name::SchedulerName;
pub(crate) use shares::{Capacity, Peers, Share};
pub use slow_network::NetworkSlowStore;
pub(crate) use slow_stores::SlowStores;
pub use stores::{DISCONNECTED_MS, RECORD_MS_MAX};
pub(crate) use stores::{LEARNING_MS_MAX, Store, Stores, Stream};
pub(crate) use substitutes::substitutes;
pub(crate) use tables::{Counted, Table, TableCounts};

use crate::config::Config;
use crate::heat::{Heat, Measures};
use crate::index::{Index, ListRole, Slot, StoreLists, StoreSlot, flag};
use crate::model::{
    LimitKind, Peer, PeerId, PeerRole, Rate, RegionId, RegionMeta, RegionReport, RegionView, StoreHealth,
    StoreId, StoreState, Time, Weight,
};
use crate::operator::{Step, TargetRole};
use crate::placement::{
    self, PeerFit, PeerOnStore, Placement, RegionFit, RepairTimes, Reported, StoreStatus,
};
use crate::refusal::Refusal;
use crate::rules::{ConfiguredRule, PlacementRules, RegionLabels, ResolvedList, ResolvedRule, ResolvedRules};
use crate::store_map::StoreMap;
use crate::survey::Unconfirmed;
use claims::Claims;
use damage::Damage;
use departures::Departures;
use disposition::copies;
use hanging_stores::HangingStores;
use limits::{Limits, mib};
use missed_peers::MissedPeers;
use pauses::Pauses;
use witness_switches::WitnessSwitches;

/// All Regions report to a new planner within this time in ms. TiKV reports an idle Region within 60 s of a
/// new stream.
pub(crate) const REGIONS_REPORT_MS: u64 = 90_000;

/// How the running operators will still change a store.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Influence {
    pub weight_kib: i64,
    pub count: i64,
    pub leaders: i64,
    /// Replicas in flight to this store, and their weight.
    pub incoming: u64,
    pub incoming_kib: u64,
    /// Snapshots that this store has to send for other replicas, and their weight.
    pub outgoing: u64,
    pub outgoing_kib: u64,
    /// Merges of Regions with a replica on this store.
    pub merges: u64,
    pub load: Measures,
}

impl Influence {
    fn add(&mut self, other: &Influence) {
        self.weight_kib += other.weight_kib;
        self.count += other.count;
        self.leaders += other.leaders;
        self.incoming += other.incoming;
        self.incoming_kib += other.incoming_kib;
        self.outgoing += other.outgoing;
        self.outgoing_kib += other.outgoing_kib;
        self.merges += other.merges;
        self.load += other.load;
    }

    fn take(&mut self, other: &Influence) {
        self.weight_kib -= other.weight_kib;
        self.count -= other.count;
        self.leaders -= other.leaders;
        self.incoming -= other.incoming;
        self.incoming_kib -= other.incoming_kib;
        self.outgoing -= other.outgoing;
        self.outgoing_kib -= other.outgoing_kib;
        self.merges -= other.merges;
        self.load -= other.load;
    }
}

#[derive(Debug)]
pub(crate) struct Cluster {
    pub config: Config,
    /// When the planner started. It does not know which operators ran before.
    pub began: Time,
    /// True once the first heartbeat of a store has shown that the cluster is older than the planner.
    pub is_inherited: bool,
    pub index: Index,
    pub stores: Stores,
    /// The placement rules, resolved for these stores.
    pub rules: Arc<ResolvedRules>,
    /// Rises with each change of `rules`.
    pub rules_version: u64,
    pub labels: Arc<RegionLabels>,
    pub pauses: Pauses,
    /// Known Regions that do not satisfy their rules.
    pub unhealthy: RepairQueue,
    pub claims: Claims,
    /// True from a snapshot of a repair that takes a second or more, until no repair runs.
    pub has_slow_snapshots: bool,
    /// Regions that were scattered recently.
    pub scattered: ScatterGroups,
    /// The load of the stores, and the hot Regions.
    pub heat: Heat,
    /// How much of the load each store should have.
    pub shares: shares::Shares,
    pub tables: tables::Tables,
    pub departures: Departures,
    /// Stores that get no leaders because they are slow.
    pub slow: SlowStores,
    pub hanging: HangingStores,
    pub damage: Damage,
    pub missed: MissedPeers,
    /// Stores that can have the Regions of affinity groups.
    pub group_stores: GroupStores,
    /// Regions whose replicas may not become witnesses yet.
    pub witness_switches: WitnessSwitches,
    /// Where searches start. It changes, so that each of many equal candidates has its turn.
    pub rotation: usize,
    /// The mean of all disks.
    pub density: Density,
    recent_caps: disks::RecentCaps,
    influence: StoreMap<Influence>,
    limits: Limits,
}

impl Cluster {
    pub fn new(config: Config, rotation: usize, began: Time, index: Index) -> Cluster {
        let mut cluster = Cluster {
            config: Config::default(),
            began,
            is_inherited: false,
            index,
            stores: Stores::default(),
            rules: Arc::default(),
            rules_version: 0,
            labels: Arc::default(),
            pauses: Pauses::default(),
            unhealthy: RepairQueue::default(),
            claims: Claims::default(),
            has_slow_snapshots: false,
            scattered: ScatterGroups::default(),
            heat: Heat::default(),
            shares: shares::Shares::default(),
            tables: tables::Tables::default(),
            departures: Departures::default(),
            slow: SlowStores::default(),
            hanging: HangingStores::default(),
            damage: Damage::default(),
            missed: MissedPeers::default(),
            group_stores: GroupStores::default(),
            witness_switches: WitnessSwitches::default(),
            rotation,
            density: Density::UNKNOWN,
            recent_caps: StoreMap::default(),
            influence: StoreMap::default(),
            limits: Limits::default(),
        };
        cluster.configure(config);
        cluster
    }

    pub fn configure(&mut self, config: Config) {
        self.stores.set_location_labels(&config.location_labels);
        if self.heat.configure(&config.scheduler_settings) {
            self.shares = Default::default();
        }
        self.index.list_witnesses(config.enable_witness);
        self.pauses.retain_ranges(|name| config.scheduler_settings.scatter_ranges.contains_key(name));
        self.config = config;
        self.resolve_rules(Arc::clone(self.rules.written()));
    }

    /// Replaces the placement rules, or resolves the present ones again after a store or the configuration
    /// has changed. Returns true when some Regions may need other replicas now.
    pub fn resolve_rules(&mut self, written: Arc<PlacementRules>) -> bool {
        let configured = ConfiguredRule {
            max_replicas: self.config.max_replicas,
            location_labels: self.config.location_labels.clone(),
            isolation_levels: self.config.isolation_levels,
        };
        let labels = |id: &StoreId| self.stores.get(*id).map(|store| &store.meta.labels[..]);
        let labels: Vec<_> = self.index.store_ids().iter().map(labels).collect();
        self.use_rules(ResolvedRules::new(written, configured, self.config.enable_witness, &labels))
    }

    /// Like [`Cluster::resolve_rules`], for new rules while the stores and the configuration stay the same.
    pub fn replace_rules(&mut self, written: Arc<PlacementRules>) -> bool {
        match self.rules.with_same_lists(&written) {
            Some(resolved) => self.use_rules(resolved),
            None => self.resolve_rules(written),
        }
    }

    fn use_rules(&mut self, resolved: ResolvedRules) -> bool {
        let has_changed = resolved != *self.rules;
        if has_changed {
            self.rules = Arc::new(resolved);
            self.rules_version += 1;
        }
        has_changed
    }

    /// True when a repair of the Region is expected, so that the balance leaves it alone. With placement
    /// rules, a Region may lack a replica for good, because no store matches. The balance does not wait for
    /// it.
    pub fn awaits_repair(&self, region: RegionId) -> bool {
        self.unhealthy.contains(region) && !(self.rules.are_written() && self.unhealthy.is_stuck(region))
    }

    /// Checks that the labels and the affinity group of the Region let the balance move it. The error is
    /// `LabelForbids`.
    pub fn check_balance(&self, slot: Slot) -> Result<(), Refusal> {
        // The balance asks this about thousands of Regions.
        if !self.labels.limit_balance() && !self.uses_groups() {
            return Ok(());
        }
        let (region, range) = (self.index.counters(slot).id(), self.index.range(slot));
        self.labels.check_balance(region, &range)?;
        self.check_affinity(region, &range)
    }

    /// Checks that the labels of the Region let it merge with a neighbour. Both Regions of a merge must pass,
    /// and the result must not contain [`Cluster::split_keys`]. The error is `LabelForbids`.
    pub fn check_merge(&self, slot: Slot) -> Result<(), Refusal> {
        self.labels.check_merge(self.index.counters(slot).id(), &self.index.range(slot))
    }

    /// The first `count` keys inside the range, after its start, at which Regions are split. Other placement
    /// rules or labels begin there.
    pub fn split_keys(&self, start_key: &[u8], end_key: &[u8], count: usize) -> Vec<Bytes> {
        let of_rules = self.rules.written().split_keys(start_key, end_key).take(count);
        let of_labels = self.labels.split_keys(start_key, end_key).take(count);
        let all: BTreeSet<&[u8]> = of_rules.chain(of_labels).collect();
        all.into_iter().take(count).map(Bytes::copy_from_slice).collect()
    }

    /// Notes the writes of a hot Region. For all others, this costs only a comparison.
    pub fn note_writes(&mut self, report: &RegionReport, slot: Slot, now: Time) {
        if !self.heat.is_cold(report) || self.index.counters(slot).has(flag::HOT) {
            self.heat.region_reported(report, &self.index, now);
        }
    }

    /// Notes which peers the leader misses although their stores are alive. Returns true if one of them now
    /// counts as lost.
    pub fn note_missed_peers(&mut self, report: &RegionReport, now: Time) -> bool {
        if report.down.is_empty() && self.missed.is_empty() {
            return false;
        }
        let is_alive = |store: &Store| !store.health(now, &self.config).is_silent();
        let down = report.down.iter().filter_map(|down| report.meta.peer(down.peer));
        let missed: SmallVec<[PeerId; 2]> = down
            .filter(|peer| self.stores.get(peer.store).is_none_or(is_alive))
            .map(|peer| peer.id)
            .collect();
        self.missed.report(report.meta.id, &missed, self.config.max_store_down_time_ms, now)
    }

    /// Why a store without known replicas may still have some. Unless the store itself confirms that it is
    /// empty, this can read all Regions. Its own count matters only at first, because TiKV also counts
    /// removed replicas that have not heard of their removal, for up to 20 min.
    pub fn unconfirmed(&self, store: &Store, now: Time) -> Option<Unconfirmed> {
        // A TiKV that hangs sends heartbeats that are marked as busy, with a count that may be too low.
        let has_counted = store.health(now, &self.config).sends_heartbeats() && !store.stats.is_busy;
        match has_counted.then_some(store.stats.region_count) {
            Some(0) => None,
            Some(count) if now.ms_since(self.began) < REGIONS_REPORT_MS => Some(Unconfirmed::Counts(count)),
            // After a power cut, the Regions that the planner started with may come from an old file.
            Some(_) | None => self.index.unheard_since(self.began).map(Unconfirmed::Inherited),
        }
    }

    /// True when the Region is placed by its load. It then moves only where that evens out the load, and does
    /// not merge.
    pub fn is_placed_by_load(&self, slot: Slot) -> bool {
        let by_load = [SchedulerName::BalanceHotRegion, SchedulerName::GrantHotRegion];
        self.heat.is_hot(slot, &self.index)
            && by_load.iter().any(|scheduler| self.config.schedulers.contains(scheduler))
    }

    /// True when a scheduler spreads the Region with its key range. The balance then leaves it alone. Only
    /// the first job runs, so the others do not count.
    pub fn is_in_spread_range(&self, slot: Slot) -> bool {
        let settings = &self.config.scheduler_settings;
        if settings.scatter_ranges.is_empty() && settings.range_jobs.is_empty() {
            return false;
        }
        let region = self.index.range(slot);
        let of_job = settings.range_jobs.first().into_iter().flat_map(|job| &job.ranges);
        let mut ranges = settings.scatter_ranges.values().chain(of_job);
        ranges.any(|range| range.contains(&region.start_key, &region.end_key))
    }

    /// Checks that a rule for one of these roles allows the store. The error is `Exclusive` or `RuleForbids`.
    pub fn check_rules(&self, store: &Store, roles: &[TargetRole]) -> Result<(), Refusal> {
        let id = store.meta.id;
        self.rules.check_store((id, self.index.slot_of(id)), &store.meta.labels, roles)
    }

    /// True unless the rules want another peer to lead, and one can.
    pub fn leader_fits(&self, region: &RegionView, leader: PeerId, now: Time) -> bool {
        !self.rules_of(region).limits_leaders || {
            let led = Reported { leader, ..region.into() };
            self.fit_peers(&region.meta.peers, &led, &[], now).leader_fits
        }
    }

    /// The stores of the Region's replicas that should be in other locations than the replicas of `rule`.
    /// `fit` is the present fit of the Region.
    pub fn neighbours<'a>(
        &'a self,
        fit: &'a RegionFit,
        list: &'a ResolvedList,
        rule: &'a ResolvedRule,
    ) -> impl Iterator<Item = StoreSlot> + 'a {
        let is_compared = move |p: &&PeerFit| {
            let other = p.rule.and_then(|nth| list.rules.get(nth));
            list.is_configured || other.is_some_and(|other| rule.is_apart_from(other))
        };
        fit.peers().iter().filter(is_compared).filter_map(|p| self.index.slot_of(p.peer.store))
    }

    /// The rules of a Region.
    pub fn rules_of(&self, region: &RegionView) -> &ResolvedList {
        self.rules.list_at(&region.meta.start_key)
    }

    /// How a Region fits its rules. `under_way` are the steps of its operator.
    pub fn fit(&self, region: &RegionView, under_way: &[Step], now: Time) -> RegionFit {
        self.fit_peers(&region.meta.peers, &region.into(), under_way, now)
    }

    /// Checks that a majority of a Region's voters lives. Otherwise no change of the Region can be completed.
    /// The error is `TooFewHealthy`.
    pub fn check_majority(&self, region: &RegionView, now: Time) -> Result<(), Refusal> {
        let voters = self.fit(region, &[], now).voters();
        if voters.has_majority {
            return Ok(());
        }
        let needed = voters.count / 2 + 1;
        Err(Refusal::TooFewHealthy { region: region.meta.id, healthy: voters.living, needed })
    }

    /// How these peers of a Region fit its rules.
    pub fn fit_peers(
        &self,
        peers: &[Peer],
        region: &Reported<'_>,
        under_way: &[Step],
        now: Time,
    ) -> RegionFit {
        let on_store = |peer: &Peer| {
            let (slot, status) = (self.index.slot_of(peer.store), self.store_status(peer.store, now));
            PeerOnStore { peer: *peer, slot, status }
        };
        let list = self.rules.list_at(region.start_key);
        let peers = peers.iter().map(on_store);
        let region = &Reported { confirmed_down: self.missed.confirmed(), ..*region };
        let mut fit = placement::fit(region, list, &self.repair_times(now), peers, under_way);
        fit.crosses = self.rules.written().crosses(region.start_key, region.end_key);
        fit
    }

    /// A quick check whether the Region that a heartbeat has just put into the index satisfies its rules. It
    /// finds most Regions that do, at a small part of the cost of `fit_peers`. False does not say that the
    /// Region needs a repair.
    pub fn is_plainly_satisfied(&self, report: &RegionReport, slot: Slot, now: Time) -> bool {
        let RegionMeta { start_key, end_key, peers, .. } = &report.meta;
        let are_healthy = report.down.is_empty() && report.pending.is_empty();
        if !are_healthy || peers.iter().any(|peer| peer.role != PeerRole::Voter || peer.is_witness) {
            return false;
        }
        let voters: SmallVec<[StoreSlot; 4]> =
            self.index.replicas(slot).into_iter().map(|(store, _)| store).collect();
        let keeps_voters = |slot: StoreSlot| self.keeps_voters(self.index.store_id(slot), now);
        placement::all_voters_stay(&voters, self.rules.list_at(start_key), keeps_voters)
            && !self.rules.written().crosses(start_key, end_key)
    }

    /// Computes [`StoreStatus::keeps_voters`] without the cost of a whole status.
    pub fn keeps_voters(&self, store: StoreId, now: Time) -> bool {
        let store = self.stores.get(store);
        store.is_some_and(|s| {
            placement::keeps_voters(s.health(now, &self.config), s.state() != StoreState::Up)
        })
    }

    /// A copy of the rules and the stores. Readers use it to check Regions without calling the planner for
    /// each.
    pub fn placement(&self, now: Time) -> Placement {
        let stores = self.index.store_ids().iter().map(|id| self.store_status(*id, now));
        let (rules, times) = (Arc::clone(&self.rules), self.repair_times(now));
        let confirmed_down = Arc::clone(self.missed.confirmed());
        Placement::new(rules, times, confirmed_down, stores.collect(), free_locations::zones(self, now))
    }

    fn repair_times(&self, now: Time) -> RepairTimes {
        RepairTimes {
            max_store_down_time_ms: self.config.max_store_down_time_ms,
            planner_age_ms: now.ms_since(self.began),
        }
    }

    pub fn store_status(&self, id: StoreId, now: Time) -> StoreStatus {
        let store = self.stores.get(id);
        StoreStatus {
            health: store.map_or(StoreHealth::Removed, |s| s.health(now, &self.config)),
            silent_since: store.map_or(self.began, |s| s.silent_since().min(now)),
            is_on_record: store.is_some_and(|s| s.last_heartbeat.or(s.recorded_heartbeat).is_some()),
            restarted_at: store.and_then(|s| s.restarted_at),
            is_offline: store.is_some_and(|s| s.state() != StoreState::Up),
            is_held: store.is_some_and(|s| s.held_until.is_some()),
            is_exclusive: store.is_some_and(|s| s.exclusive_label().is_some()),
            load: store.map_or(0, |s| s.weights.region.scale(self.virtual_weight_kib(id))),
        }
    }

    /// Finds out again which stores are slow.
    pub fn check_slow_stores(&mut self, now: Time) {
        let mut slow = std::mem::take(&mut self.slow);
        slow.update(self, now);
        self.slow = slow;
    }

    /// Judges the network of a store by the scores in its heartbeat.
    pub fn check_network(&mut self, store: StoreId, scores: &[(StoreId, u64)], now: Time) {
        self.note_broken_links(store, scores, now);
        let mut network = std::mem::take(&mut self.slow.network);
        network.store_reported(self, store, scores, now);
        self.slow.network = network;
    }

    /// Queues all Regions of this store for a check. Until then, each that has lost a voter there counts as
    /// most urgent.
    pub fn queue_store(&mut self, store: StoreId, now: Time) {
        let Some(lists) = self.index.store(store) else { return };
        let is_lost = self.store_status(store, now).health.is_dead();
        for role in ListRole::ALL {
            for slot in lists.role(role).all(0) {
                let region = self.index.counters(slot).id();
                let urgency = if is_lost && role != ListRole::Learner {
                    Urgency::Endangered { spare: 0 }
                } else {
                    self.unhealthy.urgency(region)
                };
                self.unhealthy.insert(region, urgency);
            }
        }
    }

    /// The state of a scheduler, from the configuration and the pauses.
    pub fn scheduler_state(&self, name: SchedulerName, now: Time) -> SchedulerState {
        if !self.config.schedulers.contains(&name) {
            return SchedulerState::Removed;
        }
        self.pauses.scheduler(name, now).map_or(SchedulerState::Runs, SchedulerState::Paused)
    }

    /// The state of one range of `scatter-range-scheduler`.
    pub fn range_state(&self, name: &str, now: Time) -> SchedulerState {
        if !self.config.schedulers.contains(&SchedulerName::ScatterRange)
            || !self.config.scheduler_settings.scatter_ranges.contains_key(name)
        {
            return SchedulerState::Removed;
        }
        self.pauses.range(name, now).map_or(SchedulerState::Runs, SchedulerState::Paused)
    }

    /// Checks whether the scheduler may create operators now. The error is `Halted`, `SchedulerRemoved` or
    /// `SchedulerPaused`.
    pub fn check_scheduler(&self, scheduler: SchedulerName, now: Time) -> Result<(), Refusal> {
        if self.config.halt_scheduling {
            return Err(Refusal::Halted);
        }
        match self.scheduler_state(scheduler, now) {
            SchedulerState::Runs => Ok(()),
            SchedulerState::Removed => Err(Refusal::SchedulerRemoved(scheduler)),
            SchedulerState::Paused(Pause { until, .. }) => {
                Err(Refusal::SchedulerPaused { scheduler, left_ms: until.ms_since(now) })
            }
        }
    }

    /// Checks whether the checker may create operators now. The error is `CheckerPaused`.
    pub fn check_checker(&self, checker: CheckerName, now: Time) -> Result<(), Refusal> {
        match self.pauses.checker(checker, now) {
            Some(Pause { until, .. }) => {
                Err(Refusal::CheckerPaused { checker, left_ms: until.ms_since(now) })
            }
            None => Ok(()),
        }
    }

    pub fn influence_on(&self, store: StoreId) -> Influence {
        self.influence.get(store).copied().unwrap_or_default()
    }

    /// Replaces the influence of an operator.
    pub fn change_influence(&mut self, old: &[(StoreId, Influence)], new: &[(StoreId, Influence)]) {
        for (store, influence) in new {
            self.influence.get_or_insert_with(*store, Influence::default).add(influence);
        }
        for (store, influence) in old {
            self.influence.get_or_insert_with(*store, Influence::default).take(influence);
        }
    }

    /// Weight of the store's replicas after all running operators are done, in KiB.
    pub fn virtual_weight_kib(&self, store: StoreId) -> u64 {
        let now = self.index.store(store).map_or(0, StoreLists::weight_kib);
        now.saturating_add_signed(self.influence_on(store).weight_kib)
    }

    /// Number of the store's replicas after all running operators are done.
    pub fn virtual_count(&self, store: StoreId) -> u64 {
        let now = self.index.store(store).map_or(0, StoreLists::count);
        now.saturating_add_signed(self.influence_on(store).count)
    }

    /// Number of the store's leaders after all running operators are done.
    pub fn virtual_leaders(&self, store: StoreId) -> u64 {
        let now = self.index.store(store).map_or(0, |s| s.role(ListRole::Leader).count);
        now.saturating_add_signed(self.influence_on(store).leaders)
    }

    /// True when both stores have the same value of the widest location label.
    pub fn share_zone(&self, one: StoreId, other: StoreId) -> bool {
        let zone =
            |id| self.stores.get(id).map(|store| store.location.widest()).filter(|zone| !zone.is_empty());
        zone(one).is_some_and(|one| Some(one) == zone(other))
    }

    /// The store's configured share of leaders, relative to other stores.
    pub fn leader_weight(&self, store: StoreId) -> Weight {
        self.stores.get(store).map_or_else(Weight::default, |s| s.weights.leader)
    }

    /// The weight of one replica of this Region.
    pub fn weight_kib(&self, slot: Slot) -> u64 {
        self.index.weight_kib(slot)
    }

    /// The weight of a peer whose Region has this weight.
    pub fn peer_kib(&self, peer: &Peer, region_kib: u64) -> u64 {
        if self.config.is_witness(peer) { ListRole::Witness.weight_kib(region_kib) } else { region_kib }
    }

    /// The rate of a store limit, and what is left of it now. A store that is being removed has no
    /// `remove-peer` limit, so its replicas leave as fast as possible.
    pub fn limit(&self, store: StoreId, kind: LimitKind, now: Time) -> (Rate, Option<u64>) {
        let rate = self.limit_rate(store, kind);
        (rate, self.limits.available(store, kind, rate, now))
    }

    /// True if a user has limited this store in particular to less than one replica a minute. Moves that
    /// could use another store avoid it.
    pub fn is_throttled(&self, store: StoreId, kind: LimitKind) -> bool {
        self.limit_rate(store, kind).0
            < Rate::per_minute(1.0).0.min(self.config.default_store_limit.of(kind).0)
    }

    /// Checks the steps against the limits of all stores that they load, including those that send snapshots,
    /// and against the claims of more urgent repairs. The error is `StoreLimit` or `MovesInFlight`.
    pub fn check_limits(
        &self,
        region: &RegionView,
        steps: &[Step],
        weight_kib: u64,
        now: Time,
    ) -> Result<(), Refusal> {
        let mut loads = steps.iter().filter_map(|step| self.load_of(step, weight_kib, now));
        loads.try_for_each(|(store, kind, units)| self.check_limit(store, kind, units, now))?;
        check_senders(self, region, steps, weight_kib)?;
        self.check_claims(region, steps, now)
    }

    /// Checks that no more urgent repair waits for a store that would send or receive a snapshot.
    pub fn check_claims(&self, region: &RegionView, steps: &[Step], now: Time) -> Result<(), Refusal> {
        if !self.claims.any(now) {
            return Ok(());
        }
        let urgency = Urgency::of(&self.fit(region, &[], now));
        copies(region, steps).try_for_each(|(sender, receiver)| {
            self.claims.check(receiver.store, Side::Receives, urgency, now)?;
            self.claims.check(sender, Side::Sends, urgency, now)
        })
    }

    /// Charges the steps to the store limits when the operator starts.
    pub fn take_limits(&mut self, steps: &[Step], weight_kib: u64, now: Time) {
        for step in steps {
            if let Some((store, kind, units)) = self.load_of(step, weight_kib, now) {
                let rate = self.limit_rate(store, kind);
                self.limits.take(store, kind, rate, units, now);
            }
        }
    }

    /// Drops the state of the limits of a store that was removed.
    pub fn forget_limits(&mut self, store: StoreId) {
        self.limits.forget(store);
    }

    fn limit_rate(&self, store: StoreId, kind: LimitKind) -> Rate {
        let leaves = self.stores.get(store).is_some_and(|s| s.state() != StoreState::Up);
        match kind {
            _ if self.config.paces_by_snapshots => Rate::UNLIMITED,
            LimitKind::RemovePeer if leaves => Rate::UNLIMITED,
            LimitKind::AddPeer | LimitKind::RemovePeer => self.config.store_limit(store).of(kind),
        }
    }

    /// The store limit that the step uses, and how many units of it. None for a step that uses none.
    pub fn load_of(&self, step: &Step, weight_kib: u64, now: Time) -> Option<(StoreId, LimitKind, u64)> {
        match step {
            Step::AddLearner(peer) => {
                Some((peer.store, LimitKind::AddPeer, limits::price(mib(self.peer_kib(peer, weight_kib)))))
            }
            Step::SwitchWitness(peer) => {
                let kind = if peer.is_witness { LimitKind::RemovePeer } else { LimitKind::AddPeer };
                Some((peer.store, kind, limits::price(mib(weight_kib))))
            }
            Step::RemovePeer(peer) => {
                let store = self.stores.get(peer.store);
                let is_down = store.is_some_and(|s| s.health(now, &self.config).is_dead());
                let price = if is_down { limits::price_off_dead } else { limits::price };
                Some((peer.store, LimitKind::RemovePeer, price(mib(self.peer_kib(peer, weight_kib)))))
            }
            Step::PromoteLearner(_)
            | Step::TransferLeader { .. }
            | Step::EnterJoint { .. }
            | Step::LeaveJoint { .. }
            | Step::SplitRegion { .. }
            | Step::MergeRegion { .. } => None,
        }
    }

    fn check_limit(&self, store: StoreId, kind: LimitKind, needed: u64, now: Time) -> Result<(), Refusal> {
        match self.limit(store, kind, now) {
            (rate, Some(available)) if available < needed => {
                Err(Refusal::StoreLimit { store, kind, rate, available, needed })
            }
            (_, _) => Ok(()),
        }
    }
}

/// A cluster for tests, at time 0. The stores are connected and empty but for the Regions.
#[cfg(test)]
pub(crate) fn test_cluster(stores: &[u64], regions: &[crate::model::RegionReport]) -> Cluster {
    let mut cluster = Cluster::new(Config::default(), 0, Time(0), Index::new());
    for id in stores.iter().copied().map(StoreId) {
        let meta = crate::model::StoreMeta { id, ..crate::model::StoreMeta::default() };
        cluster.index.store_slot(id).unwrap();
        cluster.stores.put(meta, Time(0));
        cluster.stores.get_mut(id).unwrap().last_heartbeat = Some(Time(0));
    }
    for report in regions {
        cluster.index.put(report, crate::index::fingerprint(report), Time(0)).unwrap();
    }
    cluster.resolve_rules(Arc::default());
    cluster
}
