//! The leader's complete data about the cluster. Members exchange it, so that each of them can show it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Figure, Health, OperatorRate, OperatorRow, StoreRow, TimestampState};

/// The cluster as its leader sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct View {
    /// Time of the data, in ms since 1970.
    pub as_of_ms: u64,
    /// The leader's name.
    pub from: String,
    /// When it became leader, in ms since 1970.
    #[serde(default)]
    pub leads_since_ms: Option<u64>,
    pub health: Health,
    /// Without time series, because each member keeps its own.
    pub figures: Vec<Figure>,
    pub timestamps: Option<TimestampState>,
    /// All stores, sorted by ID. Null if only figures were requested.
    pub stores: Option<Vec<StoreRow>>,
    /// Running operators first, then finished ones with the newest first. Null if only figures were
    /// requested.
    pub operators: Option<Vec<OperatorRow>>,
    /// Operators of the last hour, counted by kind. Empty if only figures were requested.
    #[serde(default)]
    pub operator_rates: Vec<OperatorRate>,
}
