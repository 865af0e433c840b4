//! What balancing has copied and transferred, and whether it helped.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The account of balancing under the present leader. Repairs, merges and requested operators do not count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BalanceAccount {
    /// Time of the response, in ms since 1970.
    pub as_of_ms: u64,
    /// The last hour, and then the last day if this leader has led for more than an hour.
    pub periods: Vec<BalancePeriod>,
    /// Which store is furthest from its target size now, in plain words. Null if no store has a target.
    pub sizes: Option<String>,
}

/// What balancing has done in the last hour or day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BalancePeriod {
    /// The length of the period in ms.
    pub period_ms: u64,
    /// The start of the period, or when this leader took over if that is later, in ms since 1970.
    pub since_ms: u64,
    /// The period in plain words, such as `in the last hour`.
    pub title: String,
    /// One row for each cause.
    pub causes: Vec<BalanceCost>,
    /// Whether the changes for load helped. Null if there were none, or if no store has load now.
    pub load: Option<BalanceEffect>,
}

/// The copies and transfers for one cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BalanceCost {
    /// `load`, `sizes`, `leaders` or `tables`.
    pub cause: String,
    /// Number of copied replicas.
    pub replicas: u64,
    /// Their estimated size in bytes.
    pub bytes: u64,
    /// Number of leader transfers, including those that a move needs.
    pub transfers: u64,
}

/// The load of the busiest store with and without the changes for load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BalanceEffect {
    /// The highest load of any store now, in percent of its share.
    pub percent: u64,
    /// The same if the moved Regions had their present load in their former places.
    pub percent_without: u64,
    /// The comparison in plain words.
    pub text: String,
}
