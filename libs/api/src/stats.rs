//! The figures of the Overview.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The figures, with their values of the last hour.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Stats {
    /// Time of the data, in ms since 1970.
    pub as_of_ms: u64,
    /// The member that reported the data.
    pub from: String,
    /// In the order in which the page shows them.
    pub figures: Vec<Figure>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Figure {
    /// A stable name for programs.
    pub name: String,
    /// The name for people.
    pub label: String,
    /// `/s`, `bytes`, `bytes/s`, or empty for a count.
    pub unit: String,
    /// The current value.
    pub value: Option<f64>,
    /// Additional information, such as the worst case.
    pub note: Option<String>,
    /// Values of the last hour, oldest first, with null for unknown ones. Between two samples, a stream sends
    /// null instead of the list, and the previous list stays valid.
    pub series: Option<Vec<Option<f64>>>,
    /// Time between two values of `series`, in milliseconds.
    pub step_ms: u64,
}
