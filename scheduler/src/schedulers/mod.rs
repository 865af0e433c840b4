//! Schedulers balance stores, evict leaders, gather the Regions of a group, or merge and split Regions. Each
//! one reads the cluster and starts operators within the limits. A new scheduler needs a row in
//! `cluster/scheduler_name.rs`, a call in [`Schedulers::run`], and an arm in
//! `pd-server/records/src/config/schedulers/table.rs` for its settings.

mod balance_hot_region;
mod balance_leader;
mod balance_region;
mod balance_witness;
mod census;
mod evict_leader;
mod gather_groups;
mod grant_hot_region;
mod grant_leader;
mod merge_regions;
mod preparation;
mod shuffle;
mod split_bucket;
mod spread_range;
mod spread_replicas;
mod start;
mod transfer_witness_leader;

use balance_hot_region::BalanceHotRegion;
use balance_leader::BalanceLeader;
use balance_region::BalanceRegion;
use balance_witness::BalanceWitness;
use census::Census;
pub(crate) use evict_leader::evictions_by_own_state;
use evict_leader::{evict_leaders, evictions};
use gather_groups::GatherGroups;
use grant_hot_region::grant_hot_regions;
use grant_leader::grant_leaders;
pub use merge_regions::MergeObstacle;
use merge_regions::MergeRegions;
use preparation::{Preparation, check_load_is_known};
use shuffle::Shuffle;
use split_bucket::split_buckets;
use spread_range::SpreadRange;
use spread_replicas::SpreadReplicas;
pub(crate) use start::{MoveOutcome, move_outcome};
use transfer_witness_leader::TransferWitnessLeader;

use crate::balance::{Move, Targets};
use crate::cluster::Cluster;
use crate::explain::LoadVerdict;
use crate::model::{RegionId, StoreId, Time};
use crate::operator::{Cause, OperatorController, OperatorKind};
use crate::refusal::Refusal;

/// The state of all schedulers.
#[derive(Debug)]
pub(crate) struct Schedulers {
    preparation: Preparation,
    /// See [`check_load_is_known`].
    knows_load: bool,
    targets: Targets,
    census: Census,
    /// The last run has found stores that must lose their leaders. Reading all stores again after each
    /// operator would take too long.
    has_evictions: bool,
    witness_leaders: TransferWitnessLeader,
    witnesses: BalanceWitness,
    spread: SpreadReplicas,
    ranges: SpreadRange,
    groups: GatherGroups,
    shuffle: Shuffle,
    regions: BalanceRegion,
    leaders: BalanceLeader,
    merges: MergeRegions,
    hot: BalanceHotRegion,
}

impl Schedulers {
    pub fn new(now: Time) -> Schedulers {
        Schedulers {
            preparation: Preparation::default(),
            knows_load: false,
            targets: Targets::default(),
            census: Census::default(),
            has_evictions: false,
            witness_leaders: TransferWitnessLeader::default(),
            witnesses: BalanceWitness::default(),
            spread: SpreadReplicas::default(),
            ranges: SpreadRange::default(),
            groups: GatherGroups::default(),
            shuffle: Shuffle::default(),
            regions: BalanceRegion::new(now),
            leaders: BalanceLeader::new(now),
            merges: MergeRegions::default(),
            hot: BalanceHotRegion::default(),
        }
    }

    /// True once the balance may run: all routes are known, or the planner has waited long enough.
    pub fn is_prepared(&self) -> bool {
        self.preparation.is_done()
    }

    /// True while a scheduler has not looked at all Regions yet. Without a place for its operators, it does
    /// not go on.
    pub fn is_searching(&self, control: &OperatorController, now: Time) -> bool {
        let may_start = |kind| control.may_start(kind).is_ok();
        may_start(OperatorKind::Region) && (self.spread.is_under_way() || self.ranges.is_under_way())
            || may_start(OperatorKind::Affinity) && self.groups.is_under_way()
            || self.hot.is_deciding(control, now)
    }

    /// See [`SpreadRange::resume_job`].
    pub fn resume_job(&mut self, job: u64, began: Time) {
        self.ranges.resume_job(job, began);
    }

    /// Makes new plans where they are due, and starts operators.
    pub fn run(&mut self, control: &mut OperatorController, now: Time) {
        self.preparation.advance(control, now);
        self.knows_load = check_load_is_known(&control.cluster, now).is_ok();
        control.cluster.check_slow_stores(now);
        control.cluster.check_group_stores(now);
        control.cluster.heat.forget_moves(now);
        if self.is_prepared() {
            self.targets.refresh(&control.cluster, now);
            self.hot.evaluate(&mut control.cluster, now, &self.targets);
            self.census.run(control, now);
        }
        self.has_evictions = !evictions(&control.cluster).is_empty();
        evict_leaders(control, now);
        self.witness_leaders.run(control, now);
        grant_leaders(control, now);
        if !control.cluster.config.halt_scheduling && self.is_prepared() {
            self.spread.run(control, now);
            self.ranges.run(control, now);
            self.groups.run(control, now);
            self.witnesses.run(control, now);
            if self.hot.run(control, now, &self.targets) {
                self.regions.drop_plan();
            }
            if self.knows_load {
                self.regions.run(control, now, &self.targets, &self.hot);
            }
            self.balance_leaders(control, now);
            self.merges.run(control, now);
            split_buckets(control, now);
            grant_hot_regions(control, now);
            self.shuffle.run(control, now);
        }
    }

    /// Starts planned operators after others have ended.
    pub fn use_free_places(&mut self, control: &mut OperatorController, now: Time) {
        if self.hot.start_changes(control, now, &self.targets) {
            self.regions.drop_plan();
        }
        self.regions.start_moves(control, now, &self.hot);
        if self.has_evictions {
            evict_leaders(control, now);
        }
        grant_leaders(control, now);
        if self.is_prepared() {
            self.balance_leaders(control, now);
            self.shuffle.run(control, now);
        }
    }

    fn balance_leaders(&mut self, control: &mut OperatorController, now: Time) {
        if !self.knows_load || self.regions.waits_for_load(control, now, &self.hot) {
            return;
        }
        let is_quiet = is_quiet(control, &self.hot);
        self.leaders.run(control, now, &self.regions, &self.targets, is_quiet);
    }

    /// Counts all tables without a pause. A forecast does so before it plans anything.
    pub fn count_tables(&mut self, control: &mut OperatorController, now: Time) {
        while !self.census.run(control, now) {}
    }

    /// From now on, the balance of sizes starts no operators. A forecast calls [`Schedulers::take_moves`]
    /// after each run.
    pub fn keep_moves(&mut self) {
        self.regions.keep_moves();
    }

    /// Returns the planned moves of the balance of sizes with their cause, and ends their plan.
    pub fn take_moves(&mut self) -> (Cause, Vec<Move>) {
        self.regions.take_moves()
    }

    /// A new store has sent its first heartbeat, and others may follow.
    pub fn handle_new_store(&mut self, now: Time) {
        // The store was registered a moment ago. A plan that was made since then shares the data out without
        // it.
        self.regions.drop_plan();
        self.leaders.wait_for_more_stores(now);
    }

    /// An affinity group was created, changed or deleted.
    pub fn handle_affinity_groups(&mut self) {
        self.groups.run_at_once();
    }

    /// Drops all plans, because the cluster has changed. Running operators continue.
    pub fn drop_plans(&mut self) {
        self.spread.run_at_once();
        self.groups.run_at_once();
        self.merges.run_at_once();
        self.regions.drop_plan();
        self.leaders.drop_plan();
        self.hot.drop_plan();
    }

    /// See [`MergeRegions::obstacles`].
    pub fn merge_obstacles(
        &self,
        control: &OperatorController,
        now: Time,
        region: RegionId,
    ) -> Vec<MergeObstacle> {
        self.merges.obstacles(control, now, region)
    }

    /// Size that the balance aims for, in bytes. None before the balance may run, or when the store takes no
    /// part in it.
    pub fn target_bytes(&self, cluster: &Cluster, store: StoreId, now: Time) -> Option<u64> {
        self.targets.kib(cluster, store, now).map(|kib| kib << 10)
    }

    /// The store that is furthest from its target size, and its size in percent of that target.
    pub fn furthest_from_target(&self, cluster: &Cluster, now: Time) -> Option<(StoreId, u64)> {
        let percent = |(store, target_kib)| {
            Some((
                store,
                cluster.index.store(store)?.weight_kib().saturating_mul(100).checked_div(target_kib)?,
            ))
        };
        let targets = self.targets.by_pool(cluster, &Default::default(), now).into_iter().flatten();
        targets.filter_map(percent).max_by_key(|(_, percent)| percent.abs_diff(100))
    }

    /// Why the balance of sizes leaves out a store that serves.
    pub fn exclusion(&self, cluster: &Cluster, store: StoreId, now: Time) -> Option<Refusal> {
        if !self.is_prepared() {
            return preparation::awaited(cluster, now).map(|(_, refusal)| refusal);
        }
        let excluded = self.targets.exclusion(cluster, cluster.stores.get(store)?);
        excluded.or_else(|| check_load_is_known(cluster, now).err())
    }

    /// What the balance of load does about a store that has a share.
    pub fn load_verdict(&self, control: &OperatorController, now: Time, store: StoreId) -> LoadVerdict {
        self.hot.verdict(control, now, store)
    }
}

/// True when no repair and no change for load runs or waits for a limit. Only then are tables spread.
fn is_quiet(control: &OperatorController, load: &BalanceHotRegion) -> bool {
    let unhealthy = &control.cluster.unhealthy;
    control.count(OperatorKind::Replica) + control.count(OperatorKind::HotRegion) == 0
        && load.reserved().is_empty()
        && unhealthy.turn().next().is_none_or(|region| !control.cluster.awaits_repair(region))
}
