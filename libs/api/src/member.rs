//! The members of PD.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{LeaderChange, words};

/// All members, and information about the leader.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MemberList {
    /// Time of the data, in ms since 1970.
    pub as_of_ms: u64,
    /// The member that reports this. Each member has its own view.
    pub from: String,
    /// The leader's name. Null if there is none.
    pub leader: Option<String>,
    pub term: u64,
    /// When the leader became leader, in ms since 1970. The leader reports it, or this member observed it.
    /// Null if unknown.
    pub leads_since_ms: Option<u64>,
    /// Since when this member knows no leader that is ready to serve, in ms since 1970. Null while it knows
    /// one.
    pub no_leader_since_ms: Option<u64>,
    /// Sorted by ID.
    pub rows: Vec<MemberRow>,
    /// Leader changes that this member observed, newest first.
    pub changes: Vec<LeaderChange>,
    /// The state of timestamps, as the leader reports it.
    pub timestamps: Option<TimestampState>,
    /// The safe points that delay garbage collection.
    pub safe_points: Vec<SafePoint>,
    /// The setting `tidb-dashboard-url`. Null if it is empty.
    #[serde(default)]
    pub tidb_dashboard_url: Option<String>,
    /// The TiDB servers that have registered without a keyspace, at most 500, sorted by address.
    #[serde(default)]
    pub tidb_servers: Vec<TidbServer>,
}

/// A TiDB server, as it has registered itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TidbServer {
    /// The address for SQL clients.
    pub address: String,
    /// False once its lease has expired.
    pub running: bool,
    /// When its process started, in ms since 1970.
    pub started_ms: u64,
    /// The version of its program.
    pub version: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    /// Leads the group.
    Leader,
    /// Votes and follows the leader.
    Follower,
    /// Receives the log and does not vote.
    Learner,
    /// Does not respond.
    #[default]
    #[serde(other)]
    Unknown,
}

words! { MemberRole: Leader "leader", Follower "follower", Learner "learner", Unknown "unknown" }

/// One member, as it reports itself. If it does not respond, its last known data.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MemberRow {
    /// The ID in decimal.
    pub id: String,
    pub name: String,
    pub role: MemberRole,
    /// URLs for clients.
    pub client_urls: Vec<String>,
    /// Whether the member responds and has the state of the group. Null if unknown.
    pub healthy: Option<bool>,
    pub term: Option<u64>,
    /// Index of the last log entry that it applied.
    pub applied: Option<u64>,
    /// Number of log entries by which it is behind the most advanced member.
    pub lag: Option<u64>,
    /// Mean duration of a log sync in the last 30 s, in milliseconds. Null if there was none.
    pub fsync_mean_ms: Option<f64>,
    /// 99th percentile of the duration of a log sync in the last 30 s, in milliseconds. Null if there was
    /// none.
    pub fsync_p99_ms: Option<f64>,
    /// How far its clock is ahead of this member's clock, in milliseconds. Its accuracy depends on the
    /// round-trip time.
    pub clock_offset_ms: Option<i64>,
    /// Its clock when it responded, in ms since 1970.
    pub clock_ms: Option<u64>,
    /// The version of its program.
    pub version: String,
    /// Size of its data directory in bytes, measured about once per minute. Null before the first
    /// measurement.
    pub data_bytes: Option<u64>,
    /// Free space on the disk of its data directory, in bytes. Null if its version does not report it.
    pub free_bytes: Option<u64>,
    /// When it last responded, in ms since 1970.
    pub last_heard_ms: Option<u64>,
}

/// The state of timestamps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TimestampState {
    /// Timestamps per second.
    pub per_s: Option<f64>,
    /// Timestamps stay below a durable bound. How far it is ahead of the leader's clock or of the last
    /// timestamp, whichever is later, in milliseconds.
    pub bound_ahead_ms: Option<i64>,
    /// How far the last timestamp is ahead of the leader's clock, in milliseconds. Null if the last timestamp
    /// is old.
    pub offset_ms: Option<i64>,
}

/// A safe point that delays garbage collection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SafePoint {
    /// The service that set it.
    pub service: String,
    /// The timestamp in decimal.
    pub value: String,
    /// Age of the timestamp, in milliseconds.
    pub age_ms: u64,
}
