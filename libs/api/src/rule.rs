//! Placement rules, and whether they are met.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleList {
    /// Time of the data, in ms since 1970.
    pub as_of_ms: u64,
    /// Number of all rules.
    pub total: usize,
    /// Number of all rules that are not met.
    pub unmet: usize,
    /// True while a new leader waits for reports. A rule without a problem is then not known to be met.
    #[serde(default)]
    pub learning: bool,
    /// The requested rules. Those that are not met come first.
    pub rows: Vec<RuleRow>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleRow {
    /// `group/id`.
    pub name: String,
    /// What it requires, such as `3 voters with zone in (z1, z2), each in its own zone`.
    pub requires: String,
    /// The tables or keys that it covers, for people.
    pub covers: String,
    /// The first key in upper-case hex.
    pub start_hex: String,
    /// The first key after its range in upper-case hex. Empty at the end of the key space.
    pub end_hex: String,
    /// Why it is not met. Null if it is.
    pub problem: Option<String>,
    /// A Region that does not follow it.
    pub region: Option<u64>,
}
