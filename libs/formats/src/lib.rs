//! What members store or produce below their API, and `pd-ctl` reads: the snapshot file, the names of keys,
//! holds, audit records and the like. The module [`json`] holds the decoder for request bodies and for the
//! files of `pd-ctl`.
//!
//! The crate `api` exports all of this, and its rules for times and new fields apply here too. The two are
//! separate so that rewording a health check does not rebuild the server from its lowest crate.

mod audit;
mod cluster_keys;
mod config;
mod hand_back;
pub mod json;
mod leader_change;
mod shadow;
mod skipping;
mod snapshot_file;
mod step;
mod stop;

pub use audit::{AuditChange, AuditEntry, AuditList};
pub use cluster_keys::ClusterKeys;
pub use config::{ConfigItem, ConfigOrigin, ConfigView};
pub use hand_back::{EtcdLog, HandBack, HandBackRequest, HandedBack, NamedMember};
pub use leader_change::LeaderChange;
pub use shadow::ShadowState;
pub use skipping::{IDS_SKIPPED, KEYSPACES_MAX, continue_above};
pub use snapshot_file::{RESTORED_FILE, SnapshotEncoder, SnapshotHead, SnapshotReader, check_snapshot};
pub use step::{Step, without_comment};
pub use stop::{Hold, HoldList, HoldRequest, StopCheck};
