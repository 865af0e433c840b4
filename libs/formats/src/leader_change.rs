//! Changes of PD's leader.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A leader change that this member observed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaderChange {
    /// When this member learned of the new leader, in ms since 1970.
    pub at_ms: u64,
    /// The previous leader.
    pub from: Option<String>,
    /// The new leader.
    pub to: String,
    /// The term of the new leader.
    pub term: u64,
    /// Time without a known leader, in milliseconds.
    pub gap_ms: Option<u64>,
}
