//! Everything that exists only while a member leads: the [`LeaderSession`] of a term, and the [`Cluster`]
//! with its stores, Regions, rules and operators. The planner belongs to a single thread, the owner, which
//! takes requests over channels and publishes snapshots that handlers read without waiting for it.
//!
//! This crate does not know gRPC calls, HTTP routes or the permissions of callers.

mod bootstrap;
mod cluster;
pub mod leader_changes;
mod leader_session;
mod member_changes;
pub mod metrics;
pub mod operators;
mod owner;
pub mod records;
mod recovery;
mod regions;
mod rules;
mod shadow;
mod stores;
mod tool_writes;

pub use bootstrap::BadBootstrap;
pub use cluster::Cluster;
pub use leader_session::{
    BootstrapError, LeaderSession, LeaderSessions, NotBootstrapped, TermState, WrongCluster,
};
pub use operators::log::{OperatorCounts, OperatorLogView};
pub use operators::scatter::{Scattered, percentage};
pub use operators::{OperatorRecord, OperatorStatus};
pub use owner::forecast::ForecastError;
pub use owner::load::{LoadView, QueueDepth};
pub use owner::queries::{KnownStore, PlannerQueries};
pub use owner::requests::{AskSplit, CallError, HeartbeatBatch, Request, StoreResponse};
pub use owner::streams::{Outbox, StoreMessage};
pub use recovery::dr_auto_sync::DrStatus;
pub use recovery::dr_state_file::keep_dr_state_file;
pub use recovery::unsafe_recovery::{RecoveryOrder, RecoveryRefusal, TimedRecovery};
pub use regions::buckets::{BucketReportResult, Buckets};
pub use regions::hot::HotStore;
pub use regions::hot_history;
pub use regions::keyspaces::KeyspaceCreationError;
pub use regions::kinds::{EMPTY_MIB, RegionKind, count_kinds};
pub use regions::routes::Routes;
pub use regions::scan::{RegionFilter, RegionScan};
pub use regions::search::RegionSearch;
pub use rules::affinity_groups::{GroupPhase, GroupState};
pub use rules::placement::RuleChangeError;
pub use shadow::follow_shadow;
pub use stores::growth::record_growth;
pub use stores::holds::{HOLDS_RECORD, HoldError, Holder, decode_holds, expire_holds};
pub use stores::labels::{LABELS_MAX, LabelChange};
pub use stores::log::{changed_store_fields, labels_text};
pub use stores::min_resolved::MinResolvedView;
pub use stores::node_states::prepared_bytes;
pub use stores::published::Stores;
pub use stores::reachability::{Reachability, UnreachedStore};
pub use stores::refusal::StoreRefusal;
pub use stores::rejections::RejectedStore;
pub use stores::scores::Scores;
pub use stores::selector::store_names;
pub use stores::weights::WeightChange;
pub use stores::{StoreHeartbeat, StoreRecord, StoreTable, TombstoneFailure, text};
pub use tool_writes::ClientTxnError;
