//! Forecasts: what the planner would do after a change, such as the removal of a store.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The moves that a change causes. Nothing has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Forecast {
    /// The result in one sentence.
    pub summary: String,
    /// False if the planning took too long, or some Regions have not reported. The numbers are too low then.
    pub complete: bool,
    /// Replicas that are copied to another store.
    pub moves: u64,
    /// Size of these replicas.
    pub bytes: u64,
    /// Leaderships that go to another store.
    pub leader_transfers: u64,
    /// Expected duration in ms. Null if nothing moves, or if no store limit applies and no speed was
    /// measured.
    pub takes_ms: Option<u64>,
    /// What the duration was computed from: `measured`, the speed at which a store filled up or emptied in
    /// the last 10 min, or `store-limits`.
    pub basis: Option<String>,
    /// All stores, ordered by ID. Those that would join come last.
    pub stores: Vec<ForecastStore>,
    /// Regions with a replica that cannot be placed, or without a quorum.
    pub unplaced: u64,
    /// At most 20 of these Regions.
    pub named: Vec<ForecastRegion>,
    /// The reasons for the changes, repairs first.
    #[serde(default)]
    pub causes: Vec<ForecastCause>,
}

/// What the operators of one cause do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ForecastCause {
    /// The name of the operators, such as `balance-region`.
    pub cause: String,
    pub operators: u64,
    /// Replicas that are copied to another store.
    pub moves: u64,
    /// Size of these replicas.
    pub bytes: u64,
    /// Replicas that are removed without a replacement.
    pub removed: u64,
    pub leader_transfers: u64,
}

/// A store before and after the change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ForecastStore {
    pub store: u64,
    pub before: ForecastLoad,
    pub after: ForecastLoad,
}

/// What a store holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ForecastLoad {
    /// Replicas, including leaders.
    pub replicas: u64,
    pub leaders: u64,
    /// Size of all replicas.
    pub bytes: u64,
    /// Used part of its disk, in per cent. Null if the store has not reported its disk.
    #[serde(default)]
    pub disk_percent: Option<u64>,
}

/// A Region that does not satisfy its placement rules in the end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ForecastRegion {
    pub region: u64,
    /// Why the planner does not repair it.
    pub why: String,
}
