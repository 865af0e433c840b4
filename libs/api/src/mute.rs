//! Mutes for health checks. A muted check is still reported and counted, but it does not affect the health
//! status.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Code, Subject, known};

/// An active mute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Mute {
    /// The code of the muted checks.
    pub code: Code,
    /// Mutes only checks about this object. Null mutes all checks with the code.
    pub subject: Option<Subject>,
    /// End of the mute, in ms since 1970.
    pub until_ms: u64,
    /// Start of the mute, in ms since 1970.
    pub since_ms: u64,
    /// Who muted it, as given in the request.
    pub by: String,
}

/// A request to mute checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MuteRequest {
    /// The code of the checks to mute.
    pub code: Code,
    /// Mute only checks about this object. Without it, all checks with the code are muted.
    #[serde(default)]
    pub subject: Option<Subject>,
    /// Duration in seconds, at most 7 days, or 10 years for `OPEN_ACCESS`.
    #[schema(minimum = 1, maximum = 315_360_000)]
    pub for_s: u64,
    /// Who mutes it, in 1 to 64 characters.
    #[schema(min_length = 1, max_length = 64)]
    pub by: String,
}

/// All active mutes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MuteList {
    /// Sorted by age, the oldest first.
    #[serde(deserialize_with = "known")]
    pub mutes: Vec<Mute>,
}
