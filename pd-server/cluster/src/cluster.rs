//! The handle of a running cluster. Handlers send requests to the owner through it, and read the Regions and
//! stores that the owner publishes.

use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{KeyRange, Kv, KvError, Revision};
use pd_kv::term::Term;
use pd_limits::{Bursts, Limits, SharedPasses};
use pd_member::pd::Pd;
use pd_member::region_sync::Loan;
use pd_records::config::ReplicatedConfig;
use pd_records::tso::WallClock;
use proto::metapb;
use scheduler::{
    Placement, Planner, RegionEpoch, RegionId, RegionIndex, RegionSummaries, SplitGrant, StoreId,
    StoreSummary, Time,
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{error, info};

use crate::metrics::Metrics;
use crate::operators::tally::OperatorTally;
use crate::owner::clock::{self, PlannerClock};
use crate::owner::load::OwnerLoad;
use crate::owner::requests::{
    self, AskSplit, CallError, HeartbeatBatch, ReplySender, Request, StoreResponse,
};
use crate::owner::{Owner, OwnerParts, TaskContext};
use crate::recovery::dr_auto_sync::DrAutoSync;
use crate::recovery::unsafe_recovery::UnsafeRecovery;
use crate::regions::routes::{self, Routes};
use crate::rules::labels::RegionLabelOwner;
use crate::rules::placement::PlacementRuleOwner;
use crate::rules::standby::{RuleRecords, RuleStandby};
use crate::rules::writer::RuleWriter;
use crate::stores::growth::Growth;
use crate::stores::holds::Holds;
use crate::stores::min_resolved::MinResolved;
use crate::stores::rejections::RejectedStore;
use crate::stores::{StoreHeartbeat, StoreRecords, changes, weights};
use crate::{OperatorLogView, Reachability, Stores};

/// Handle of a running cluster owner. The owner's thread ends when this value is dropped or the leader term
/// is over.
pub struct Cluster {
    pub(crate) requests: mpsc::Sender<Request>,
    pub(crate) heartbeats: mpsc::Sender<HeartbeatBatch>,
    /// Shared by all streams of Region heartbeats.
    pub heartbeat_bursts: Bursts,
    regions: Routes,
    pub(crate) region_summaries: Arc<Mutex<RegionSummaries>>,
    stores: Arc<ArcSwap<Stores>>,
    pub(crate) replicated_config: ReplicatedConfig,
    pub(crate) owner_load: Arc<OwnerLoad>,
    pub(crate) wall: Arc<WallClock>,
    pub(crate) members: pd_member::Members,
    reach: Reachability,
    /// The last rejected registration of each store.
    pub(crate) rejected_stores: Mutex<Vec<RejectedStore>>,
    pub(crate) rules: Arc<PlacementRuleOwner>,
    pub(crate) labels: Arc<RegionLabelOwner>,
    pub(crate) recovery: Arc<UnsafeRecovery>,
    pub(crate) dr_auto_sync: DrAutoSync,
    pub(crate) holds: Holds,
    pub(crate) growth: Mutex<Growth>,
    pub(crate) tally: Arc<Mutex<OperatorTally>>,
    /// For the leader's own passes over all Regions.
    pub(crate) limits: Arc<Limits>,
    /// Predictions of a loss, by the lost stores, each with its time in ms since 1970.
    pub(crate) losses: SharedPasses<Vec<u64>, (scheduler::StoreLoss, u64)>,
    pub(crate) metrics: Arc<Metrics>,
    _over: DropGuard,
}

impl Cluster {
    /// Loads the stored data of the cluster and starts its owner. Returns `None` before the cluster is
    /// bootstrapped.
    ///
    /// Call it on a thread of a runtime that may block, because it reads the disk. Cancelling `over` ends the
    /// owner. If the owner dies of a defect, it cancels `over` itself.
    pub(crate) fn start(
        pd: &Pd,
        term: Term,
        keys: &Keys,
        standby: &Arc<RuleStandby>,
        stored_rules: &RuleRecords,
        metrics: &Arc<Metrics>,
        over: &CancellationToken,
    ) -> Result<Option<Self>, KvError> {
        if pd.kv.get(&keys.cluster())?.is_none() {
            return Ok(None);
        }

        let stores = load_stores(&pd.kv, keys)?;
        let first = routes::first_region(&pd.kv, keys, &stores)?;
        let cluster_version = changes::read_cluster_version(&pd.kv, keys)?;
        let min_resolved = load_min_resolved(&pd.kv, keys)?;
        let seed = rand::random::<u64>();
        info!(term = term.0, seed, stores = stores.len(), %cluster_version, "the owner thread starts");

        // Subscribe before the settings are read, so that no change in between is missed.
        let changes = pd.replicated_config.changes();
        let settings = pd.replicated_config.now();
        let weights = stores.iter().map(|meta| (StoreId(meta.id), weights::load(&pd.kv, keys, meta.id)));
        let weights = weights.collect();

        let (known, loan) = pd.regions.lend();
        let clock =
            PlannerClock::start(RegionIndex::planner_start(pd.regions.now()), clock::guarded_ns(&pd.clock));
        let mut planner = Planner::with_regions(settings.planner_config(), seed, clock.now(), known);
        if pd.shadow.is_some() {
            planner.become_shadow();
        }

        let regions = Routes::new(planner.reader(), first);
        let records = StoreRecords::new(stores, cluster_version.clone());
        let published = Stores::new(Arc::clone(records.table()), cluster_version);
        let stores = Arc::new(ArcSwap::from_pointee(published));

        let (requests, asked) = mpsc::channel(pd_limits::PLANNER_REQUESTS_MAX);
        let (heartbeats, batches) = mpsc::channel(pd_limits::HEARTBEAT_BATCHES_MAX);
        let owner_load = Arc::new(OwnerLoad::default());

        let writer = |prefix| RuleWriter::new(pd.kv.writer(term), pd.members.clone(), prefix);
        let (rules, planned_rules) = PlacementRuleOwner::load(
            Arc::clone(standby),
            stored_rules,
            keys.clone(),
            writer(keys.staged_placement_rules()),
            pd.replicated_config.clone(),
            requests.clone(),
        );
        let rules = Arc::new(rules);
        let labels = RegionLabelOwner::load(
            Arc::clone(standby),
            stored_rules,
            keys.clone(),
            writer(keys.staged_region_labels()),
            pd.replicated_config.clone(),
            Arc::clone(&pd.clock),
            requests.clone(),
        );
        let labels = Arc::new(labels);

        let recovery = Arc::new(UnsafeRecovery::default());
        let holds = Holds::load(&pd.kv, keys, Arc::clone(&pd.clock))?;
        let growth = Growth::load(&pd.kv, keys)?;
        let tally = Arc::default();

        let mut owner = Owner::new(OwnerParts {
            holds: holds.in_force(),
            tally: Arc::clone(&tally),
            planner,
            clock,
            wall: Arc::clone(&pd.clock),
            records,
            weights,
            rules: planned_rules,
            labels: Arc::clone(&labels),
            min_resolved,
            stores: Arc::clone(&stores),
            tasks: task_context(pd, term, keys, &requests),
            recovery: Arc::clone(&recovery),
            metrics: Arc::clone(metrics),
            load: Arc::clone(&owner_load),
        });
        if let Some(shadow) = &pd.shadow {
            owner.copy_heartbeats(shadow.heartbeats());
        }
        spawn_owner(owner, loan, asked, batches, over.clone())?;

        let following =
            follow_configuration(requests.clone(), Arc::clone(&rules), Arc::clone(&labels), changes);
        tokio::spawn(over.clone().run_until_cancelled_owned(following));
        tokio::spawn(over.clone().run_until_cancelled_owned(Arc::clone(&labels).maintain()));
        let reach = Reachability::default();
        if pd.shadow.is_none() {
            let followed = reach.clone().follow(Arc::clone(&stores), requests.clone());
            tokio::spawn(over.clone().run_until_cancelled_owned(followed));
        }

        Ok(Some(Self {
            requests,
            members: pd.members.clone(),
            reach,
            rejected_stores: Mutex::default(),
            rules,
            labels,
            recovery,
            dr_auto_sync: DrAutoSync::default(),
            holds,
            growth: Mutex::new(growth),
            tally,
            limits: Arc::clone(&pd.limits),
            losses: SharedPasses::default(),
            heartbeats,
            heartbeat_bursts: Bursts::of_runtime(),
            region_summaries: Arc::new(Mutex::new(RegionSummaries::new(regions.reported().clone()))),
            regions,
            stores,
            replicated_config: pd.replicated_config.clone(),
            owner_load,
            wall: Arc::clone(&pd.clock),
            metrics: Arc::clone(metrics),
            _over: over.clone().drop_guard(),
        }))
    }

    /// Regions can be looked up here without asking the owner.
    pub fn regions(&self) -> &Routes {
        &self.regions
    }

    pub fn stores(&self) -> Arc<Stores> {
        self.stores.load_full()
    }

    /// True if scheduling is halted, by a user or by a recovery: the planner creates no operators and grants
    /// no splits.
    pub fn halted(&self) -> bool {
        self.replicated_config.now().schedule.halt_scheduling.0 || self.is_recovering()
    }

    /// True if an unsafe recovery runs. It halts scheduling until it ends.
    pub fn is_recovering(&self) -> bool {
        self.recovery.is_running()
    }

    /// The current time in nanoseconds since 1970, by the clock that also gives store heartbeats their time.
    pub fn now_ns(&self) -> i64 {
        clock::guarded_ns(&self.wall)
    }

    pub fn reach(&self) -> &Reachability {
        &self.reach
    }

    /// The rules and stores by which the planner checks Regions now.
    pub async fn placement(&self) -> Result<Arc<Placement>, CallError> {
        self.plan(|planner, now| Arc::new(planner.placement(now))).await
    }

    /// Returns once the owner uses the configuration that was read last, or once the leader term is over.
    pub(crate) async fn apply_configuration(&self) {
        self.rules.follow_configuration().await;
        self.labels.follow_configuration().await;
        let (done, response) = oneshot::channel();
        if self.requests.send(Request::Reconfigure(Some(done))).await.is_ok() {
            let _ = response.await;
        }
    }

    pub fn heartbeats(&self) -> &mpsc::Sender<HeartbeatBatch> {
        &self.heartbeats
    }

    /// Sends the owner a request that has no response.
    pub async fn notify(&self, request: Request) {
        let _ = self.requests.send(request).await;
    }

    pub async fn store_heartbeat(&self, stats: StoreHeartbeat) -> Result<StoreResponse, CallError> {
        self.call(|reply| Request::StoreHeartbeat { stats: Box::new(stats), reply }).await
    }

    pub async fn report_min_resolved_ts(&self, store: u64, ts: u64) -> Result<(), CallError> {
        self.call(|reply| Request::MinResolvedTs { store, ts, reply }).await
    }

    /// Reserves IDs for the new Regions of a split.
    pub async fn ask_split(
        &self,
        region: RegionId,
        epoch: RegionEpoch,
        count: u64,
    ) -> Result<SplitGrant, CallError> {
        self.call(|reply| Request::AskSplit(AskSplit { region, epoch, count, reply })).await
    }

    /// Runs `work` on the owner's thread, between two events. It can ask the planner something or carry out a
    /// user action. It must be short, because heartbeats wait for it.
    pub async fn plan<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Planner, Time) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        requests::plan(&self.requests, work).await
    }

    pub async fn summaries(&self) -> Result<Vec<StoreSummary>, CallError> {
        self.ask(Request::Summaries).await
    }

    /// The planner's data about one store.
    pub async fn summary(&self, store: u64) -> Result<Option<StoreSummary>, CallError> {
        self.plan(move |planner, now| planner.store_summary(now, StoreId(store))).await
    }

    /// The newest lines of the operator log, and the number of operators in the last hour.
    pub async fn operator_log(&self) -> Result<OperatorLogView, CallError> {
        self.ask(Request::OperatorLog).await
    }

    pub(crate) async fn call<T>(
        &self,
        request: impl FnOnce(ReplySender<T>) -> Request,
    ) -> Result<T, CallError> {
        self.ask(request).await?
    }

    pub(crate) async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, CallError> {
        requests::ask(&self.requests, request).await
    }
}

fn task_context(pd: &Pd, term: Term, keys: &Keys, requests: &mpsc::Sender<Request>) -> TaskContext {
    TaskContext {
        runtime: tokio::runtime::Handle::current(),
        writer: pd.kv.writer(term),
        ids: pd.ids.clone(),
        replicated_config: pd.replicated_config.clone(),
        keys: keys.clone(),
        requests: requests.clone(),
    }
}

/// Informs the owner of each change of the configuration. The end of a temporary value is a change, too.
async fn follow_configuration(
    requests: mpsc::Sender<Request>,
    rules: Arc<PlacementRuleOwner>,
    labels: Arc<RegionLabelOwner>,
    mut changes: watch::Receiver<Revision>,
) {
    // A change may have edited the default rule after the rules were read, and before `changes` was
    // subscribed.
    rules.follow_configuration().await;
    while changes.changed().await.is_ok() {
        rules.follow_configuration().await;
        labels.follow_configuration().await;
        if requests.send(Request::Reconfigure(None)).await.is_err() {
            return;
        }
    }
}

fn load_stores(kv: &Kv, keys: &Keys) -> Result<Vec<metapb::Store>, KvError> {
    let found = kv.range(&KeyRange::between(keys.stores(), keys.stores_end()), 0, None)?;
    let decode = |kv: pd_kv::state::KeyValue| {
        pd_records::stores::decode(kv.value)
            .map_err(|error| KvError::Storage(format!("{}: {error}", String::from_utf8_lossy(&kv.key))))
    };
    found.kvs.into_iter().map(decode).collect()
}

fn load_min_resolved(kv: &Kv, keys: &Keys) -> Result<MinResolved, KvError> {
    let durable = match kv.get(&keys.min_resolved_ts())? {
        Some(found) => keys::decode_hex(&found.value)
            .map_err(|error| KvError::Storage(format!("min_resolved_ts: {error}")))?,
        None => 0,
    };
    Ok(MinResolved::new(durable))
}

/// Starts the owner's thread. The thread has its own small runtime, so that no other work delays it.
fn spawn_owner(
    owner: Owner,
    loan: Loan,
    requests: mpsc::Receiver<Request>,
    heartbeats: mpsc::Receiver<HeartbeatBatch>,
    over: CancellationToken,
) -> Result<(), KvError> {
    let failed = |error: std::io::Error| KvError::Storage(format!("cannot start the owner thread: {error}"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().map_err(failed)?;
    let work = move || {
        // The leader term ends with this thread, whatever the cause: a member without an owner must not
        // continue to respond.
        let guard = over.clone().drop_guard();
        let planner = runtime.block_on(owner.run(requests, heartbeats, over));
        loan.give_back(planner.into_regions());
        drop(guard);
    };
    std::thread::Builder::new().name("cluster".to_owned()).spawn(work).map(|_| ()).map_err(|error| {
        error!(%error, "the owner thread cannot be started");
        failed(error)
    })
}
