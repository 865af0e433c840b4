//! All inputs of the planner as values, so that they can be stored, sent and replayed. The same events always give the
//! same effects. `text` defines a format with one line per event.

mod text;

use std::sync::Arc;

use bytes::Bytes;

pub use text::BadEvent;

use crate::cluster::{CheckerName, SchedulerName};
use crate::config::{Config, KeyRange};
use crate::effect::Effect;
use crate::model::{
    RegionEpoch, RegionId, RegionReport, StoreId, StoreMeta, StoreStats, StoreTraffic, StoreWeights, Time,
};
use crate::operator::IdRange;
use crate::operator::OperatorRequest;
use crate::planner::Planner;
use crate::refusal::Refusal;
use crate::rules::{PlacementRules, RegionLabels};

/// One input with its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub at: Time,
    pub input: Input,
}

/// One variant for each input method of the planner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// See `handle_region_heartbeat`.
    RegionHeartbeat(RegionReport),
    /// See `handle_store_meta`.
    StoreMeta(StoreMeta),
    /// See `handle_store_heartbeat`.
    StoreHeartbeat(StoreStats),
    /// See `handle_store_traffic`.
    StoreTraffic(StoreTraffic),
    /// See `handle_network_scores`.
    NetworkScores { store: StoreId, scores: Vec<(StoreId, u64)> },
    /// See `handle_damaged_regions`.
    DamagedRegions { store: StoreId, regions: Vec<RegionId> },
    /// See `handle_split_key`.
    SplitKey { region: RegionId, key: Bytes },
    /// See `handle_hot_bucket`.
    HotBucket { region: RegionId, bucket: Option<(KeyRange, u64)> },
    /// See `handle_stream_opened`.
    StreamOpened(StoreId),
    /// See `handle_stream_closed`.
    StreamClosed(StoreId),
    /// See `handle_config`.
    Config(Config),
    /// See `handle_rules`.
    Rules(PlacementRules),
    /// See `handle_labels`.
    Labels(RegionLabels),
    /// See `handle_ids`.
    Ids(IdRange),
    /// See `handle_split_request`.
    SplitRequest {
        region: RegionId,
        epoch: RegionEpoch,
        /// Number of new Regions.
        count: u64,
    },
    /// See `add_operator`.
    AddOperator(OperatorRequest),
    /// See `cancel_operator`.
    CancelOperator(RegionId),
    /// See `cancel_all_operators`.
    CancelAllOperators,
    /// See `handle_store_weights`.
    StoreWeights { store: StoreId, weights: StoreWeights },
    /// See `handle_recorded_job`.
    RecordedJob { job: u64, began: Time },
    /// See `handle_recorded_heartbeat`.
    RecordedHeartbeat {
        store: StoreId,
        /// Time of the last recorded heartbeat.
        heard: Time,
    },
    /// See `handle_store_reach`.
    StoreReach {
        store: StoreId,
        /// True when other processes can reach the store.
        is_reached: bool,
    },
    /// See `pause_scheduler`.
    PauseScheduler {
        scheduler: SchedulerName,
        /// Length of the pause in ms.
        for_ms: u64,
    },
    /// See `pause_scatter_range`.
    PauseScatterRange {
        range: String,
        /// Length of the pause in ms.
        for_ms: u64,
    },
    /// See `pause_checker`.
    PauseChecker {
        checker: CheckerName,
        /// Length of the pause in ms.
        for_ms: u64,
    },
    /// See `tick`.
    Tick,
}

impl Planner {
    /// Handles an event. Returns the answer or refusal, and all effects in order. There can be effects even after a
    /// refusal.
    pub fn play(&mut self, event: Event) -> (Result<String, Refusal>, Vec<Effect>) {
        let at = event.at;
        let mut answer = Ok(String::new());
        match event.input {
            Input::RegionHeartbeat(report) => {
                answer = self.handle_region_heartbeat(at, &report).map(|()| String::new());
            }
            Input::StoreMeta(meta) => answer = self.handle_store_meta(at, meta).map(|()| String::new()),
            Input::StoreHeartbeat(stats) => {
                answer = self.handle_store_heartbeat(at, stats).map(|()| String::new());
            }
            Input::StoreTraffic(traffic) => {
                answer = self.handle_store_traffic(at, &traffic).map(|()| String::new());
            }
            Input::NetworkScores { store, scores } => {
                answer = self.handle_network_scores(at, store, &scores).map(|()| String::new());
            }
            Input::DamagedRegions { store, regions } => {
                answer = self.handle_damaged_regions(at, store, &regions).map(|()| String::new());
            }
            Input::SplitKey { region, key } => self.handle_split_key(at, region, key),
            Input::HotBucket { region, bucket } => self.handle_hot_bucket(at, region, bucket),
            Input::StreamOpened(store) => self.handle_stream_opened(at, store),
            Input::StreamClosed(store) => self.handle_stream_closed(at, store),
            Input::Config(config) => self.handle_config(at, config),
            Input::Rules(rules) => self.handle_rules(at, rules),
            Input::Labels(labels) => self.handle_labels(at, Arc::new(labels)),
            Input::Ids(ids) => self.handle_ids(at, ids),
            Input::SplitRequest { region, epoch, count } => {
                answer =
                    self.handle_split_request(at, region, epoch, count).map(|grant| format!("{grant:?}"));
            }
            Input::AddOperator(request) => {
                answer = self.add_operator(at, request).map(|id| format!("operator {id}"));
            }
            Input::CancelOperator(region) => {
                answer = self.cancel_operator(at, region).map(|()| String::new());
            }
            Input::CancelAllOperators => {
                answer = Ok(format!("{} operators", self.cancel_all_operators(at)));
            }
            Input::StoreWeights { store, weights } => {
                answer = self.handle_store_weights(at, store, weights).map(|()| String::new());
            }
            Input::RecordedJob { job, began } => self.handle_recorded_job(at, job, began),
            Input::RecordedHeartbeat { store, heard } => {
                answer = self.handle_recorded_heartbeat(at, store, heard).map(|()| String::new());
            }
            Input::StoreReach { store, is_reached } => {
                answer = self.handle_store_reach(at, store, is_reached).map(|()| String::new());
            }
            Input::PauseScheduler { scheduler, for_ms } => self.pause_scheduler(at, scheduler, for_ms),
            Input::PauseScatterRange { range, for_ms } => self.pause_scatter_range(at, &range, for_ms),
            Input::PauseChecker { checker, for_ms } => self.pause_checker(at, checker, for_ms),
            Input::Tick => self.tick(at),
        }
        let effects = std::iter::from_fn(|| self.poll_effect()).collect();
        (answer, effects)
    }
}
