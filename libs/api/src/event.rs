//! The events of the last 30 days.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Code, Severity, words};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum EventKind {
    /// A health check has begun, or has spread to further stores or members.
    Began,
    /// A health check has ended, or no longer affects some stores or members.
    Ended,
    /// Another member leads, or the group was recovered.
    Leader,
    /// The leader has served no timestamps for a moment, without an election.
    Pause,
    Member,
    Store,
    /// A setting, rule, mute or hold has changed.
    Config,
    /// The state of DR Auto-Sync has changed.
    Dr,
    /// The operators of one cause that ended in one minute.
    Operators,
    /// A kind that only a newer version knows.
    #[default]
    #[serde(other)]
    Other,
}

words! { EventKind:
    Began "began", Ended "ended", Leader "leader", Pause "pause", Member "member", Store "store", Config "config", Dr "dr",
    Operators "operators", Other "other"
}

/// Something that happened in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// When the leader recorded it, in ms since 1970.
    pub at_ms: u64,
    pub kind: EventKind,
    /// The event in one sentence.
    pub text: String,
    /// The code of the health check that began or ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<Code>,
    /// The headline of that check when it began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headline: Option<String>,
    /// The severity of that check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// When the problem, the time without a leader, the pause or the minute of the operators started, in ms
    /// since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// True if a check has ended only for some of the stores, members or rules with which it began.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    /// The stores that it is about.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stores: Vec<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventList {
    /// Time of the response, in ms since 1970.
    pub as_of_ms: u64,
    /// The member that has read its copy of the events.
    pub from: String,
    /// The oldest comes first.
    pub events: Vec<Event>,
    /// True if older events were left out because of the limit.
    pub more: bool,
}
