//! Why the planner does something with a Region or a store, or does nothing.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Event, Severity, Subject, if_known};

const fn yes() -> bool {
    true
}

/// One reason of the planner.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reason {
    /// The reason in plain words, with number and limit.
    pub text: String,
    /// The kind of refusal, such as `LowSpace`. Null if it is not a refusal.
    pub kind: Option<String>,
    /// The severity, if it has one.
    pub severity: Option<Severity>,
    /// The number that was decisive.
    pub number: Option<u64>,
    /// The limit for that number.
    pub limit: Option<u64>,
    /// The store, Region or member that the reason is about.
    #[serde(default, deserialize_with = "if_known")]
    pub subject: Option<Subject>,
    /// When it last applied, in ms since 1970. Null if it applies now.
    pub at_ms: Option<u64>,
    /// How often it applied in a row.
    pub times: Option<u64>,
}

/// A replica of the Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WhyPeer {
    pub id: u64,
    /// The ID of its store.
    pub store: u64,
    /// `Voter`, `Learner`, `IncomingVoter` or `DemotingVoter`.
    pub role: String,
    /// `healthy`, `pending`, `down`, `disconnected` or `offline` (its store is being removed).
    pub state: String,
    /// Seconds since the Region's leader last received a message from it.
    pub down_s: Option<u64>,
    /// Its position in the placement rule: `voter`, `to-replace`, `joining`, `catching-up`, `demoting`,
    /// `undecided`, `kept-apart` or `surplus`.
    pub place: String,
    /// The position in plain words, with the reason.
    pub fit: String,
}

/// The Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WhyRegion {
    pub id: u64,
    /// The first key, in upper-case hex.
    pub start_hex: String,
    /// The first key after the Region, in upper-case hex. Empty at the end of the key space.
    pub end_hex: String,
    /// Its keys, decoded for people.
    #[serde(default)]
    pub keys_text: String,
    /// Its load at the last heartbeat.
    #[serde(default)]
    pub load: Option<WhyLoad>,
    /// Rises with each change of peers.
    pub conf_ver: u64,
    /// Rises with each split or merge.
    pub version: u64,
    /// The store of its leader. Null if unknown.
    pub leader: Option<u64>,
    /// False if it has lost the majority of its voters. It can then neither be read nor written.
    // An older server does not say. Its checks report a lost majority.
    #[serde(default = "yes")]
    pub available: bool,
    /// Number of voters that the placement rule asks for.
    pub wanted: u64,
    /// Number of missing voters for which no learner has been added yet.
    pub open: u64,
    /// Its replicas.
    pub peers: Vec<WhyPeer>,
    /// Estimated size in bytes.
    pub bytes: u64,
    /// Estimated number of keys.
    pub keys: u64,
    /// Time of its last heartbeat, in ms since 1970.
    pub heard_ms: u64,
}

/// A load per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WhyLoad {
    pub written_bytes: u64,
    pub read_bytes: u64,
    pub queries: u64,
}

/// A store limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WhyLimit {
    /// `add-peer` or `remove-peer`.
    pub kind: String,
    /// The limit per minute, or `unlimited`.
    pub rate: String,
    /// Units that are available now. A large replica costs 1,000. Null if there is no limit.
    pub available: Option<u64>,
    /// How often operators waited for this limit in the last hour, or since this leader took over if that is
    /// later.
    pub refused_1h: u64,
}

/// The store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WhyStore {
    pub id: u64,
    /// `Preparing`, `Serving`, `Removing` or `Removed`.
    pub node_state: String,
    /// `Connected`, `Disconnected` or `Down`, as in the health status. `Unknown` if a new leader has not
    /// received a heartbeat yet and has not waited for long, or if no heartbeat is expected any more.
    pub liveness: String,
    /// Number of Regions that it leads.
    pub leaders: u64,
    /// Number of its replicas.
    pub regions: u64,
    /// Number of its replicas that are learners.
    pub learners: u64,
    /// Number of its replicas that are pending.
    pub pending: u64,
    /// Size of its replicas in bytes.
    pub bytes: u64,
    /// The size that balancing aims for, in bytes. Null if balancing excludes the store.
    pub target_bytes: Option<u64>,
    /// Time of its last heartbeat, in ms since 1970, to this leader or else the last one on record. Null if
    /// there was none.
    pub last_heartbeat_ms: Option<u64>,
    /// How many replicas per minute may move to and from the store.
    pub limits: Vec<WhyLimit>,
    /// Its mean load. Null if it has not reported any.
    #[serde(default)]
    pub load: Option<WhyLoad>,
}

/// A running operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WhyOperator {
    /// Why it was created, such as `replace-down-peer`.
    pub cause: String,
    pub kind: String,
    /// Descriptions of its steps, in order.
    pub steps: Vec<String>,
    /// Index of the current step, from 0.
    pub step: u64,
    /// When it was created, in ms since 1970.
    pub created_ms: u64,
    /// Why it waits. Null if it does not wait.
    pub waits_for: Option<String>,
}

/// The response to a `why` request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Why {
    /// Time of the response, in ms since 1970.
    pub as_of_ms: u64,
    /// The Region or store that was asked about.
    pub subject: Subject,
    /// The explanation in one sentence.
    pub summary: String,
    /// True if there is nothing to do.
    pub healthy: bool,
    /// Whether the requested store may receive a replica of the Region now. Null if no store was requested.
    pub may_take: Option<bool>,
    /// What is missing or refused now, in the order in which the planner finds it.
    pub lines: Vec<Reason>,
    /// Earlier refusals and finished operators, oldest first.
    pub kept: Vec<Reason>,
    /// The newest events of the stores from the last 7 days, oldest first.
    #[serde(default)]
    pub events: Vec<Event>,
    /// Suggested next commands.
    pub next: Vec<String>,
    /// The same steps, each with its purpose or condition. Missing if an older version responds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<crate::Step>,
    /// The Region, if the request is about one that is known.
    pub region: Option<WhyRegion>,
    /// The store, if the request is about one.
    pub store: Option<WhyStore>,
    /// The Region's running operator.
    pub operator: Option<WhyOperator>,
}
