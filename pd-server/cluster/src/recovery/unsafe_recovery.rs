//! Runs an unsafe recovery ([`scheduler::Recovery`]) while this member leads. Scheduling is halted meanwhile.
//!
//! The planner's thread takes no part, because the reports of all replicas of a large cluster take seconds to
//! compare. Nothing is stored: the recovery ends with the leader term, and a person starts it again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use input::number_text::duration;
use parking_lot::Mutex;
use pd_kv::term::Term;
use pd_records::author::Author;
use pd_records::ids::Ids;
use proto::metapb::{NodeState, StoreLabel};
use scheduler::{
    DISCONNECTED_MS, IdRange, Recovery, RecoveryRequest, RegionMeta, ReplicaReport, StoreHealth, StoreId,
    StorePlan, Time,
};
use tokio::sync::oneshot;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

use crate::owner::requests::{CallError, StoreResponse};
use crate::regions::scan::RegionScan;
use crate::stores::refusal::StoreRefusal;
use crate::{Cluster, LeaderSession, NotBootstrapped};

/// Interval at which the end of a recovery and its need for IDs are checked.
const LOOK: Duration = Duration::from_millis(200);

#[derive(Clone, Debug)]
pub struct RecoveryOrder {
    pub lost: BTreeSet<u64>,
    /// No store needs to be named. Regions whose replicas have damaged logs are recovered even if they
    /// have lost no store.
    pub auto_detect: bool,
    pub timeout: Duration,
    /// A plan is sent again after this time without a report.
    pub plan_timeout: Duration,
    /// Fail if an old replica has keys that no newer one has. Otherwise, it is removed.
    pub keeps_old_replicas: bool,
}

/// Why a recovery does not start. The texts are those of tikv/pd, as far as it has them.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryRefusal {
    #[error("[PD:unsaferecovery:ErrUnsafeRecoveryIsRunning]unsafe recovery is running")]
    Running,
    #[error("[PD:unsaferecovery:ErrUnsafeRecoveryInvalidInput]invalid input {0}")]
    Invalid(String),
    #[error(transparent)]
    NotBootstrapped(#[from] NotBootstrapped),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// The last recovery of this leader term.
#[derive(Default)]
pub struct UnsafeRecovery {
    is_running: AtomicBool,
    last: Mutex<Option<TimedRecovery>>,
}

/// A recovery whose time starts at 0.
pub struct TimedRecovery {
    pub recovery: Recovery,
    began: Instant,
    /// In nanoseconds since 1970.
    pub began_ns: i64,
    /// The stores that were given up.
    pub lost: Vec<u64>,
}

impl TimedRecovery {
    fn now(&self) -> Time {
        Time(u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX))
    }
}

impl UnsafeRecovery {
    /// Whether scheduling must halt.
    pub fn is_running(&self) -> bool {
        self.is_running.load(Ordering::Acquire)
    }

    /// The plan for a store that has sent a heartbeat. While reports are being compared, there is none yet.
    fn plan_for(&self, store: u64) -> Option<(u64, Arc<StorePlan>)> {
        if !self.is_running() {
            return None;
        }
        let mut last = self.last.try_lock()?;
        let timed = last.as_mut()?;
        let now = timed.now();
        timed.recovery.plan_for(now, StoreId(store))
    }
}

impl LeaderSession {
    /// Starts a recovery. Returns once the lost stores are removed permanently. The rest runs in the
    /// background, until it is done or this leader term is over.
    pub async fn remove_failed_stores(
        &self,
        order: RecoveryOrder,
        author: Author,
    ) -> Result<(), RecoveryRefusal> {
        let cluster = self.cluster()?;
        let (started, response) = oneshot::channel();
        let work = recover(cluster, self.pd.ids.clone(), self.term, order, author, started);
        let over = self.over();
        tokio::spawn(async move {
            if over.run_until_cancelled_owned(work).await.is_none() {
                warn!("the unsafe recovery stopped because this member lost its leadership; start it again");
            }
        });
        response.await.map_err(|_| CallError::Over)?
    }
}

impl Cluster {
    /// Ends a running recovery. Returns whether there is one.
    pub async fn abort_recovery(&self) -> Result<bool, CallError> {
        let aborted = self.with_recovery(|last| {
            let timed = last.as_mut().filter(|timed| timed.recovery.is_running())?;
            let now = timed.now();
            timed.recovery.abort(now);
            Some(())
        });
        Ok(aborted.await?.is_some())
    }

    /// Looks at the last recovery of this leader term, which may still run.
    pub async fn with_recovery<T: Send + 'static>(
        &self,
        visit: impl FnOnce(&mut Option<TimedRecovery>) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        let recovery = Arc::clone(&self.recovery);
        let looked = tokio::task::spawn_blocking(move || visit(&mut recovery.last.lock()));
        looked.await.map_err(|_| CallError::Over)
    }

    /// The plan of a running recovery for a store that has sent a heartbeat, with the number of its step.
    pub fn recovery_plan(&self, store: u64) -> Option<(u64, Arc<StorePlan>)> {
        self.recovery.plan_for(store)
    }

    /// Takes the replicas that a store reports for a recovery.
    pub async fn report_replicas(
        &self,
        store: u64,
        step: u64,
        replicas: Vec<ReplicaReport>,
    ) -> Result<StoreResponse, CallError> {
        let stores = self.stores();
        let record = stores.table.get(&store).ok_or(StoreRefusal::NotFound(store))?;
        let state = record.meta.node_state();
        if state == NodeState::Removed {
            return Err(StoreRefusal::Tombstone(store).into());
        }
        self.with_recovery(move |last| {
            if let Some(timed) = last {
                let now = timed.now();
                timed.recovery.handle_report(now, StoreId(store), step, replicas);
            }
        })
        .await?;
        Ok(StoreResponse {
            cluster_version: stores.cluster_version.to_string(),
            state,
            hanging_stores: Vec::new(),
        })
    }

    /// Returns the lost stores and the remaining ones. The flag of a remaining store says whether it can
    /// lead.
    async fn divide_stores(
        &self,
        order: &RecoveryOrder,
    ) -> Result<(Vec<u64>, BTreeMap<StoreId, bool>), RecoveryRefusal> {
        let summaries = self.summaries().await?;
        let now = self.plan(|_, now| now).await?;
        let summary = |id: u64| summaries.iter().find(|summary| summary.store.0 == id);
        let health = |id: u64| summary(id).map(|known| known.health);
        let stores = self.stores();
        if order.lost.is_empty() && !order.auto_detect {
            return Err(RecoveryRefusal::Invalid("no store specified".to_owned()));
        }
        for id in &order.lost {
            let refused = if !stores.table.contains_key(id) {
                "doesn't exist"
            } else if health(*id) == Some(StoreHealth::StreamClosed) {
                // The store may have been killed a moment ago.
                let last = summary(*id).and_then(|known| known.last_heartbeat).unwrap_or(now);
                return Err(RecoveryRefusal::Invalid(may_be_alive(*id, now.ms_since(last))));
            } else if health(*id).is_some_and(StoreHealth::sends_heartbeats) {
                "is up and connected"
            } else if health(*id).is_some_and(StoreHealth::is_awaited) {
                "may be alive: the PD leader has just changed; try again in a minute"
            } else {
                continue;
            };
            return Err(RecoveryRefusal::Invalid(format!("store {id} {refused}")));
        }
        let (mut lost, mut left) = (Vec::new(), BTreeMap::new());
        for (id, record) in stores.table.iter().filter(|(id, _)| stores.has(**id)) {
            let is_destroyed =
                record.meta.physically_destroyed && !health(*id).is_some_and(StoreHealth::sends_heartbeats);
            if order.lost.contains(id) || is_destroyed {
                lost.push(*id);
            } else {
                left.insert(StoreId(*id), can_lead(&record.meta.labels));
            }
        }
        if !left.values().any(|can_lead| *can_lead) {
            return Err(RecoveryRefusal::Invalid("no store would be left that can lead a region".to_owned()));
        }
        let left_that = |is_so: fn(StoreHealth) -> bool| {
            Vec::from_iter(left.keys().map(|id| id.0).filter(|id| health(*id).is_some_and(is_so)))
        };
        let (awaited, silent) = (left_that(StoreHealth::is_awaited), left_that(StoreHealth::is_silent));
        if !awaited.is_empty() {
            return Err(RecoveryRefusal::Invalid(format!(
                "the PD leader has not heard from {} yet; try again in a minute",
                crate::store_names(&awaited)
            )));
        }
        if !silent.is_empty() {
            return Err(RecoveryRefusal::Invalid(format!(
                "the recovery needs a report from every store, but PD gets no heartbeats from {}. Nothing was \
                 changed. Start each one, or name it too if it is lost for good",
                crate::store_names(&silent)
            )));
        }
        Ok((lost, left))
    }

    /// The Regions without a known replica on these stores, in the order of their keys.
    async fn regions_without(&self, left: &BTreeMap<StoreId, bool>) -> Vec<RegionMeta> {
        let mut lost = Vec::new();
        let mut scan = RegionScan::new(b"", b"");
        let visit = |region: &scheduler::RegionRef<'_>| {
            if !region.peers().any(|peer| left.contains_key(&peer.store)) {
                lost.push(RegionMeta {
                    id: region.id(),
                    start_key: region.start_key(),
                    end_key: region.end_key(),
                    epoch: region.epoch(),
                    peers: region.peers().collect(),
                });
            }
            true
        };
        scan.visit_remaining(self.regions().reported(), &self.limits.region_passes, visit).await;
        lost
    }

    /// Halts scheduling, and removes the lost stores permanently, so that they cannot come back with old
    /// data. Returns them, and what the recovery needs.
    async fn prepare(
        &self,
        order: &RecoveryOrder,
        author: &Author,
    ) -> Result<(Vec<u64>, RecoveryRequest), RecoveryRefusal> {
        let (lost, stores) = self.divide_stores(order).await?;
        // The planner halts first, so that it does not replace the replicas on these stores yet.
        self.apply_configuration().await;
        for id in &lost {
            self.give_up_store(*id, author.clone()).await?;
        }
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let request = RecoveryRequest {
            lost: self.regions_without(&stores).await,
            stores,
            timeout_ms: ms(order.timeout),
            plan_timeout_ms: ms(order.plan_timeout),
            keeps_old_replicas: order.keeps_old_replicas,
            recovers_damaged: order.auto_detect,
        };
        Ok((lost, request))
    }

    /// Waits for the end of the recovery, and reserves IDs for it.
    async fn follow_recovery(&self, ids: &Ids, term: Term) -> Result<(), CallError> {
        let mut looks = interval(LOOK);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            looks.tick().await;
            let needed = self.with_recovery(|last| {
                let timed = last.as_mut()?;
                let now = timed.now();
                timed.recovery.tick(now);
                timed.recovery.is_running().then(|| timed.recovery.ids_needed())
            });
            let Some(needed) = needed.await? else { return Ok(()) };
            if needed == 0 {
                continue;
            }
            let count = u32::try_from(needed).unwrap_or(u32::MAX);
            match ids.alloc(term, count).await {
                Ok(last_id) => {
                    let count = u64::from(count);
                    let reserved = IdRange { first: last_id - (count - 1), count };
                    // Otherwise, the planner would take the new Regions for recent splits until its stock of
                    // lower IDs is used up, and would not merge them.
                    self.plan(move |planner, _| planner.use_ids_above(last_id)).await?;
                    self.with_recovery(move |last| {
                        if let Some(timed) = last {
                            let now = timed.now();
                            timed.recovery.handle_ids(now, reserved);
                        }
                    })
                    .await?;
                }
                Err(error) => warn!(%error, "cannot reserve IDs for the recovery yet"),
            }
        }
    }
}

/// The refusal to give up a store whose connection broke after its last heartbeat.
fn may_be_alive(store: u64, silent_ms: u64) -> String {
    let left_ms = (DISCONNECTED_MS + 1_000).saturating_sub(silent_ms).max(1_000);
    format!(
        "store {store} may be alive: it sent its last heartbeat {} ago; try again in {}",
        duration(silent_ms),
        duration(left_ms)
    )
}

/// Runs a recovery from start to end. `started` receives whether it could start.
async fn recover(
    cluster: Arc<Cluster>,
    ids: Ids,
    term: Term,
    order: RecoveryOrder,
    author: Author,
    started: oneshot::Sender<Result<(), RecoveryRefusal>>,
) {
    if cluster.recovery.is_running.swap(true, Ordering::AcqRel) {
        let _ = started.send(Err(RecoveryRefusal::Running));
        return;
    }
    match cluster.prepare(&order, &author).await {
        Err(refusal) => {
            let _ = started.send(Err(refusal));
        }
        Ok((lost, request)) => {
            let (from, caller) = (&author.address, &author.caller);
            warn!(
                ?lost,
                from, caller, "unsafe recovery begins: data that only the lost stores held is discarded"
            );
            let began_ns = cluster.now_ns();
            let started_now = cluster.with_recovery(move |last| {
                let recovery = Recovery::start(Time(0), request);
                *last = Some(TimedRecovery { recovery, began: Instant::now(), began_ns, lost });
            });
            let _ = started.send(started_now.await.map_err(RecoveryRefusal::from));
            if let Err(error) = cluster.follow_recovery(&ids, term).await {
                warn!(%error, "unsafe recovery ends early");
            }
            info!("unsafe recovery has ended");
        }
    }
    cluster.recovery.is_running.store(false, Ordering::Release);
    cluster.apply_configuration().await;
}

/// False for all nodes of TiFlash. Its compute nodes register as `tiflash_compute`, and cannot hold a replica
/// at all.
fn can_lead(labels: &[StoreLabel]) -> bool {
    !labels.iter().any(|label| label.key == "engine" && label.value.starts_with("tiflash"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_node_of_tiflash_leads_or_gets_a_new_region() {
        let leads = |key: &str, value: &str| can_lead(&[StoreLabel { key: key.into(), value: value.into() }]);
        assert!(!leads("engine", "tiflash") && !leads("engine", "tiflash_compute"));
        assert!(leads("engine", "tikv") && leads("$mode", "cold") && can_lead(&[]));
    }
}
