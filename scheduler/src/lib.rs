//! The planner of a placement driver. It learns from heartbeats where every Region is, and sends commands to
//! stores.
//!
//! The planner is a pure state machine: no clock, random numbers, threads, I/O or protocol types. The caller
//! passes events and the time (`Planner::handle_*`, `Planner::tick`), drains the [`Effect`]s after each call,
//! and calls `tick` again at `Planner::next_wakeup`. Other threads look up Regions through a
//! [`RegionReader`], which never blocks the planner.
//!
//! ```
//! use scheduler::{Config, Planner, Time};
//!
//! let mut planner = Planner::new(Config::default(), 7, Time(0));
//! planner.tick(Time(0));
//! while let Some(effect) = planner.poll_effect() {
//!     drop(effect); // carry it out
//! }
//! ```

mod balance;
mod checker;
mod cluster;
mod config;
mod dr_auto_sync;
mod dump;
mod effect;
mod event;
mod explain;
mod forecast;
mod heat;
mod index;
mod last_hour;
pub mod model;
mod operator;
mod placement;
mod planner;
mod recovery;
mod refusal;
mod region_index;
mod rules;
mod schedulers;
mod serving;
mod store_map;
mod survey;

pub use cluster::{
    CheckerName, DISCONNECTED_MS, GroupStores, LimitState, NetworkSlowStore, Pause, RECORD_MS_MAX,
    SchedulerName, SchedulerState,
};
pub use config::{Config, HotBalance, KeyRange, RangeJob, SchedulerSettings, Spread};
pub use dr_auto_sync::{DrOrder, DrState, DrView};
pub use dump::{BadDump, DumpedInput};
pub use effect::{
    Action, Command, Effect, OperatorChange, OperatorEvent, PeerChange, PeerChangeKind, SplitPolicy,
    StoreEvent,
};
pub use event::Input;
pub use explain::{
    BalanceCause, BalanceCost, BalancePeriod, LoadEffect, LoadLevel, LoadVerdict, Noted, RegionExplanation,
    StoreChoice, StoreExplanation, StoreFit, StoreSummary,
};
pub use forecast::{
    CauseWork, ClusterChange, DurationBasis, Forecast, ForecastDuration, ForecastInput, StoreForecast,
    StoreLoad, UnplacedRegion,
};
pub use heat::{HotPeer, WorkKind};
pub use index::{
    RangeFilter, RegionBatch, RegionCursor, RegionReader, RegionRef, RegionSummaries, ReplicaRules,
    ScannedRegions,
};
pub use last_hour::LastHour;
pub use model::{
    DownPeer, Flow, LimitKind, Load, LoadKind, LoadMeasure, NodeState, OnRecord, OperatorId, Peer, PeerId,
    PeerRole, Queries, Rate, RegionEpoch, RegionId, RegionMeta, RegionReport, RegionView, SlowTrend,
    SnapshotTime, StoreHealth, StoreId, StoreLabel, StoreLimit, StoreMeta, StoreProblem, StoreState,
    StoreStats, StoreTraffic, StoreWeights, Time, Traffic, Weight, is_compute_label, is_tiflash_label,
};
pub use operator::{
    Cause, EndReason, Gain, IdRange, Measure, OperatorKind, OperatorRequest, OperatorView, Step, StepBlock,
    TargetRole,
};
pub use placement::{
    PeerFit, PeerHealth, PeerState, Place, Placement, ProblemKinds, RegionFit, RuleFit, Shortage,
    StoreStatus, Surplus, Voters,
};
pub use planner::{Isolation, Planner, SplitGrant, SplitIds, StoreProgress, StoreRefusals};
pub use recovery::{
    Demotion, ForceLeaders, LogPosition, Recovery, RecoveryError, RecoveryRequest, RecoveryStage,
    ReplicaReport, StageRecord, StorePlan,
};
pub use refusal::{Refusal, RefusalKind};
pub use region_index::{RegionIndex, RegionLoader};
pub use rules::{
    AffinityGroup, CompactLabelRule, CompactRule, ConstraintOp, LabelConstraint, LabelRule, LabelsOverlap,
    PlacementRule, PlacementRules, RankedRule, RegionLabel, RegionLabels, RuleContents, RuleError, RuleGroup,
    RuleName, differences,
};
pub use schedulers::MergeObstacle;
pub use serving::{
    Absence, BrokenLink, EndangeredRegion, NamedRegions, Partition, Purpose, Serving, SiteCensus, Sites,
    StopVerdict, StoreLoss,
};
pub use survey::{
    By, Cell, CellTrouble, ClusterHealth, Drain, Finding, FindingKind, FindingSubject, HeatBand, HeatMeasure,
    KeyMap, LocationLabels, MapRequest, Outage, Outlook, REGION_SILENT_MS, RegionCause, RegionProblem,
    RepairStop, ReportProgress, RuleState, Survey, SurveyInput, SurveyStore, Survives, Unconfirmed,
    UnmetRules, heat_bands, leaderless_ms,
};
