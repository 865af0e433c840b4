//! Inputs of the planner as values, with which tests, benchmarks and the simulator script a cluster.

use std::sync::Arc;

use bytes::Bytes;

use crate::cluster::{CheckerName, SchedulerName};
use crate::config::{Config, KeyRange};
use crate::model::{
    RegionEpoch, RegionId, RegionReport, StoreId, StoreMeta, StoreStats, StoreTraffic, StoreWeights, Time,
};
use crate::operator::{IdRange, OperatorRequest};
use crate::planner::Planner;
use crate::refusal::Refusal;
use crate::rules::{PlacementRules, RegionLabels};

/// A call of a planner method, with its arguments. [`Planner::handle`] shows which method a variant stands
/// for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    RegionHeartbeat(RegionReport),
    StoreMeta(StoreMeta),
    StoreHeartbeat(StoreStats),
    StoreTraffic(StoreTraffic),
    NetworkScores { store: StoreId, scores: Vec<(StoreId, u64)> },
    DamagedRegions { store: StoreId, regions: Vec<RegionId> },
    SplitKey { region: RegionId, key: Bytes },
    HotBucket { region: RegionId, bucket: Option<(KeyRange, u64)> },
    StreamOpened(StoreId),
    StreamClosed(StoreId),
    Config(Config),
    Rules(PlacementRules),
    Labels(RegionLabels),
    Ids(IdRange),
    SplitRequest { region: RegionId, epoch: RegionEpoch, count: u64 },
    AddOperator(OperatorRequest),
    CancelOperator(RegionId),
    CancelAllOperators,
    StoreWeights { store: StoreId, weights: StoreWeights },
    RecordedJob { job: u64, began: Time },
    RecordedHeartbeat { store: StoreId, heard: Time },
    PauseScheduler { scheduler: SchedulerName, for_ms: u64 },
    PauseScatterRange { range: String, for_ms: u64 },
    PauseChecker { checker: CheckerName, for_ms: u64 },
    Tick,
}

impl Planner {
    /// Calls the method that the input stands for. There can be effects to poll even after a refusal.
    pub fn handle(&mut self, now: Time, input: Input) -> Result<(), Refusal> {
        match input {
            Input::RegionHeartbeat(report) => self.handle_region_heartbeat(now, &report)?,
            Input::StoreMeta(meta) => self.handle_store_meta(now, meta)?,
            Input::StoreHeartbeat(stats) => self.handle_store_heartbeat(now, stats)?,
            Input::StoreTraffic(traffic) => self.handle_store_traffic(now, &traffic)?,
            Input::NetworkScores { store, scores } => self.handle_network_scores(now, store, &scores)?,
            Input::DamagedRegions { store, regions } => self.handle_damaged_regions(now, store, &regions)?,
            Input::SplitKey { region, key } => self.handle_split_key(now, region, key),
            Input::HotBucket { region, bucket } => self.handle_hot_bucket(now, region, bucket),
            Input::StreamOpened(store) => self.handle_stream_opened(now, store),
            Input::StreamClosed(store) => self.handle_stream_closed(now, store),
            Input::Config(config) => self.handle_config(now, config),
            Input::Rules(rules) => self.handle_rules(now, rules),
            Input::Labels(labels) => self.handle_labels(now, Arc::new(labels)),
            Input::Ids(ids) => self.handle_ids(now, ids),
            Input::SplitRequest { region, epoch, count } => {
                self.handle_split_request(now, region, epoch, count)?;
            }
            Input::AddOperator(request) => _ = self.add_operator(now, request)?,
            Input::CancelOperator(region) => self.cancel_operator(now, region)?,
            Input::CancelAllOperators => _ = self.cancel_all_operators(now),
            Input::StoreWeights { store, weights } => self.handle_store_weights(now, store, weights)?,
            Input::RecordedJob { job, began } => self.handle_recorded_job(now, job, began),
            Input::RecordedHeartbeat { store, heard } => self.handle_recorded_heartbeat(now, store, heard)?,
            Input::PauseScheduler { scheduler, for_ms } => self.pause_scheduler(now, scheduler, for_ms),
            Input::PauseScatterRange { range, for_ms } => self.pause_scatter_range(now, &range, for_ms),
            Input::PauseChecker { checker, for_ms } => self.pause_checker(now, checker, for_ms),
            Input::Tick => self.tick(now),
        }
        Ok(())
    }
}
