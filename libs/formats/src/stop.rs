//! Safe stops of stores: the check, and holds that reserve stores for a stop.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Whether some stores may stop now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StopCheck {
    /// True if every Region keeps its quorum without these stores and those on hold, and PD without its
    /// members on their hosts.
    pub ok: bool,
    /// True if the stores may stop as soon as DR Auto-Sync has made way for their hold. That takes two
    /// heartbeats of each store.
    #[serde(default)]
    pub awaits_dr_state: bool,
    /// The result in one sentence.
    pub summary: String,
    /// The selected stores.
    pub stores: Vec<u64>,
    /// Regions that would lose their quorum, their writes, or all of several learners.
    pub endangered: u64,
    /// One sentence for each of the first few of these Regions.
    pub reasons: Vec<String>,
    /// Some of the selected stores that may stop together. Null unless `max` was given.
    pub batch: Option<Vec<u64>>,
    /// Suggested next commands.
    pub next: Vec<String>,
    /// The same steps, each with its purpose or condition. Missing if an older version responds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<crate::Step>,
}

/// Stores that are reserved for a stop. They lose their leaders and get no replicas, and their replicas are
/// not replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Hold {
    /// The selector of the request. Stores that have matched it only later are not on hold.
    pub selector: String,
    pub stores: Vec<u64>,
    /// Those that had failed before they were put on hold. Their absence does not count as maintenance.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<u64>,
    /// In ms since 1970.
    pub since_ms: u64,
    /// In ms since 1970.
    pub until_ms: u64,
    /// Who requested it, as given in the request.
    pub by: String,
    /// The user who ran the command, if `by` names somebody else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HoldRequest {
    /// IDs or labels, such as `4,7` or `zone=z1`.
    pub stores: String,
    /// Duration in seconds, at most 7 days.
    #[schema(minimum = 1, maximum = 604_800)]
    pub for_s: u64,
    /// Who requests it, in 1 to 64 characters.
    #[schema(min_length = 1, max_length = 64)]
    pub by: String,
    /// The user who runs the command, if `by` names somebody else. This user can end the hold without naming
    /// the holder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 64)]
    pub user: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HoldList {
    /// The holds in force, the oldest first.
    pub holds: Vec<Hold>,
    /// For each hold, the number of Regions that its connected stores still lead.
    pub leaders: Vec<u64>,
}
