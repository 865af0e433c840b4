//! Unsafe recovery: makes Regions usable again that have lost the majority of their voters for good.
//!
//! It goes in steps. In each step, every store that is left receives a plan, carries it out, and reports the
//! logs of its replicas. The next step follows from these reports, until nothing is left to do:
//!
//! 1. For each Region without a majority, the replica with the newest log leads without the lost voters.
//! 2. This leader demotes the lost voters. The replicas that are left are a majority then.
//! 3. For keys that no replica has, a Region without data is created.
//!
//! On request, steps 1 and 2 also recover Regions that have lost no store. If so many voters have lost
//! entries that the others are no majority, those that are not needed count as lost.
//!
//! This module decides. It does not know how plans reach the stores, nor that scheduling is halted meanwhile.

mod decide;
mod newest;
mod plan;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use plan::{Demotion, ForceLeaders, LogPosition, ReplicaReport, StorePlan};

use crate::model::{RegionId, RegionMeta, StoreId, Time};
use crate::operator::IdRange;
use decide::Decision;

/// Maximum number of steps of a recovery. Each Region needs two, and some need another attempt.
const STEPS_MAX: u64 = 100;
/// Longest time in which the stores end what a failed recovery has begun, in ms.
const EXIT_WITHIN_MS: u64 = 60_000;

const NO_IDS: IdRange = IdRange { first: 0, count: 0 };

/// Stages of tikv/pd. They show what the current plans are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryStage {
    CollectReport,
    /// Removes learners on a TiFlash that have the newest log, because a TiFlash cannot lead.
    TombstoneTiFlashLearner,
    /// The first leaders are those that still have to merge another Region into theirs.
    ForceLeaderForCommitMerge,
    ForceLeader,
    DemoteFailedVoter,
    CreateEmptyRegion,
    /// All voters count again, also where the lost ones were not demoted.
    ExitForceLeader,
    Finished,
    Failed,
}

/// Why a recovery has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    #[error("aborted by a user")]
    Aborted,
    /// The stores whose report is missing.
    #[error("timeout; no report from stores {}", list(.0))]
    Timeout(Vec<StoreId>),
    #[error(
        "store {store} has an old or incomplete replica of Region {region} with keys that would otherwise be lost; check whether \
         you need its data, or start again with disable-paranoid-check, which removes it"
    )]
    OldReplica { store: StoreId, region: RegionId },
    /// The replica belongs to a Region that works. Once it applies a split, it may bring back the Region that
    /// is missing.
    #[error(
        "store {store} has not yet applied a change of Region {region}, and may still have keys that would otherwise be lost; start \
         again in a minute"
    )]
    LateReplica { store: StoreId, region: RegionId },
    #[error("no store is left that can hold a new Region")]
    NoStore,
    #[error("still not finished after {0} steps")]
    TooManySteps(u64),
}

/// What a person requests, and what PD knows about it.
#[derive(Clone, Debug, Default)]
pub struct RecoveryRequest {
    /// The stores that are left, and whether their replicas can lead. All other stores are lost.
    pub stores: BTreeMap<StoreId, bool>,
    /// Longest time of the whole recovery.
    pub timeout_ms: u64,
    /// A plan is sent again after this time without a report.
    pub plan_timeout_ms: u64,
    /// Fail if an old replica has keys that no newer one has. Otherwise, it is removed.
    pub keeps_old_replicas: bool,
    /// Also recover Regions that have lost no store, but so many entries of their logs that they cannot elect
    /// a leader.
    pub recovers_damaged: bool,
    /// The Regions of which PD knows no replica on a store that is left, in the order of their keys.
    pub lost: Vec<RegionMeta>,
}

/// A stage that was entered, with its plans.
#[derive(Clone, Debug)]
pub struct StageRecord {
    pub at: Time,
    pub stage: RecoveryStage,
    /// Only for stores that have something to do besides their report.
    pub plans: BTreeMap<StoreId, Arc<StorePlan>>,
    /// Set if the recovery has failed.
    pub error: Option<RecoveryError>,
}

#[derive(Debug)]
pub struct Recovery {
    request: RecoveryRequest,
    step: u64,
    deadline: Time,
    /// When each store received the plan of this step.
    sent: BTreeMap<StoreId, Time>,
    reports: BTreeMap<StoreId, Vec<ReplicaReport>>,
    /// For new Regions.
    ids: IdRange,
    ids_needed: u64,
    error: Option<RecoveryError>,
    /// The last one is the current stage.
    records: Vec<StageRecord>,
}

impl Recovery {
    /// Begins by collecting the reports of all stores that are left.
    #[must_use]
    pub fn start(now: Time, request: RecoveryRequest) -> Recovery {
        let mut recovery = Recovery {
            deadline: now.after_ms(request.timeout_ms),
            request,
            step: 0,
            sent: BTreeMap::new(),
            reports: BTreeMap::new(),
            ids: NO_IDS,
            ids_needed: 0,
            error: None,
            records: Vec::new(),
        };
        recovery.enter(now, RecoveryStage::CollectReport, BTreeMap::new());
        recovery
    }

    #[must_use]
    pub fn is_running(&self) -> bool {
        !matches!(self.stage(), RecoveryStage::Finished | RecoveryStage::Failed)
    }

    /// All stages so far. The last one is the current stage.
    #[must_use]
    pub fn records(&self) -> &[StageRecord] {
        &self.records
    }

    /// The stores that have not reported in the current step, and the number of all stores that are left.
    #[must_use]
    pub fn missing_reports(&self) -> (Vec<StoreId>, usize) {
        let stores = self.request.stores.keys().copied();
        (stores.filter(|store| !self.reports.contains_key(store)).collect(), self.request.stores.len())
    }

    /// The Regions that were lost as a whole and had keys of this new one.
    pub fn lost_in<'a>(&'a self, created: &'a RegionMeta) -> impl Iterator<Item = &'a RegionMeta> {
        let lost = &self.request.lost;
        let first = lost.partition_point(|region| !newest::reaches(region, &created.start_key));
        lost[first..].iter().take_while(move |region| newest::reaches(created, &region.start_key))
    }

    /// The plan for a store that has sent a heartbeat, with the number of its step. `None` if it has nothing
    /// to do, or is still carrying it out.
    pub fn plan_for(&mut self, now: Time, store: StoreId) -> Option<(u64, Arc<StorePlan>)> {
        let waits =
            self.sent.get(&store).is_some_and(|sent| now.ms_since(*sent) < self.request.plan_timeout_ms);
        let survives = self.request.stores.contains_key(&store);
        if !self.is_running() || !survives || waits || self.reports.contains_key(&store) {
            return None;
        }
        self.sent.insert(store, now);
        let plan = self.records.last().and_then(|record| record.plans.get(&store));
        Some((self.step, plan.cloned().unwrap_or_default()))
    }

    /// Takes the replicas that a store has after it has carried out its plan. Reports of earlier steps have
    /// no effect.
    pub fn handle_report(&mut self, now: Time, store: StoreId, step: u64, replicas: Vec<ReplicaReport>) {
        if !self.is_running() || step != self.step || !self.request.stores.contains_key(&store) {
            return;
        }
        self.reports.entry(store).or_insert(replicas);
        if self.reports.len() == self.request.stores.len() {
            self.advance(now);
        }
    }

    /// How many IDs the next step needs. 0 if it needs none.
    #[must_use]
    pub fn ids_needed(&self) -> u64 {
        self.ids_needed
    }

    /// Takes reserved IDs. IDs that are not needed any more are dropped.
    pub fn handle_ids(&mut self, now: Time, ids: IdRange) {
        if self.is_running() && self.ids_needed > 0 {
            (self.ids, self.ids_needed) = (ids, 0);
            self.advance(now);
        }
    }

    /// Fails if the time is over. Call it about once a second.
    pub fn tick(&mut self, now: Time) {
        if self.is_running() && now >= self.deadline {
            self.fail(now, RecoveryError::Timeout(self.missing_reports().0));
        }
    }

    pub fn abort(&mut self, now: Time) {
        if self.is_running() {
            self.fail(now, RecoveryError::Aborted);
        }
    }

    fn stage(&self) -> RecoveryStage {
        self.records.last().map_or(RecoveryStage::CollectReport, |record| record.stage)
    }

    /// All stores have reported.
    fn advance(&mut self, now: Time) {
        if self.stage() == RecoveryStage::ExitForceLeader {
            self.end(now);
            return;
        }
        match self.decide() {
            Ok(Decision::Plan(..)) if self.step >= STEPS_MAX => {
                self.fail(now, RecoveryError::TooManySteps(STEPS_MAX));
            }
            Ok(Decision::Plan(stage, plans)) => self.enter(now, stage, plans),
            Ok(Decision::NeedIds(count)) => self.ids_needed = count,
            Ok(Decision::ExitForceLeader) => {
                self.enter(now, RecoveryStage::ExitForceLeader, BTreeMap::new());
            }
            Ok(Decision::Finish) => self.end(now),
            Err(error) => self.fail(now, error),
        }
    }

    fn enter(&mut self, now: Time, stage: RecoveryStage, plans: BTreeMap<StoreId, StorePlan>) {
        self.step += 1;
        self.sent.clear();
        self.reports.clear();
        (self.ids, self.ids_needed) = (NO_IDS, 0);
        let plans = plans.into_iter().map(|(store, plan)| (store, Arc::new(plan))).collect();
        self.records.push(StageRecord { at: now, stage, plans, error: self.error.clone() });
    }

    /// Lets the stores end what they have begun, if there can be something.
    fn fail(&mut self, now: Time, error: RecoveryError) {
        let was = self.stage();
        self.error.get_or_insert(error);
        if matches!(was, RecoveryStage::CollectReport | RecoveryStage::ExitForceLeader) {
            self.end(now);
        } else {
            self.deadline = now.after_ms(EXIT_WITHIN_MS);
            self.enter(now, RecoveryStage::ExitForceLeader, BTreeMap::new());
        }
    }

    fn end(&mut self, now: Time) {
        let stage = if self.error.is_some() { RecoveryStage::Failed } else { RecoveryStage::Finished };
        self.enter(now, stage, BTreeMap::new());
    }
}

fn list(stores: &[StoreId]) -> String {
    stores.iter().map(StoreId::to_string).collect::<Vec<_>>().join(", ")
}
