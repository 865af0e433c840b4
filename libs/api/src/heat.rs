//! The load of the key space over time.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::HeatLane;

/// A grid with a row for each range of keys and a column for each span of time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct HeatMap {
    /// Time of the response, in ms since 1970.
    pub as_of_ms: u64,
    /// `write`, `read` or `queries`.
    pub measure: String,
    /// Start of the first column, in ms since 1970.
    pub start_ms: u64,
    /// Duration of a column, in ms.
    pub step_ms: u64,
    pub columns: usize,
    /// Borders of the rows in upper-case hex, one more than there are rows. An empty last border is the end
    /// of the key space.
    pub keys: Vec<String>,
    /// The same borders, decoded for people.
    pub key_texts: Vec<String>,
    /// The table in which each row starts, or null.
    pub tables: Vec<Option<String>>,
    /// The index in which each row lies entirely, or null.
    #[serde(default)]
    pub indexes: Vec<Option<String>>,
    /// The load per Region in each cell, row after row: that of one of the hottest Regions, or else the mean
    /// of a range.
    pub cells: HeatLane,
    /// The ten Regions with the highest load, the hottest first.
    pub hottest: Vec<HotRegion>,
}

/// A Region at the time of its highest load.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct HotRegion {
    pub region: u64,
    /// The store of its leader.
    pub store: u64,
    /// Its first key in upper-case hex.
    pub start_hex: String,
    /// Its keys, decoded for people.
    pub keys_text: String,
    /// Its table, such as `shop.orders`, or `shop.orders or later tables` if it is known to hold others too.
    pub table: Option<String>,
    /// Its load, in the unit of the cells.
    pub rate: f64,
    /// In ms since 1970.
    pub at_ms: u64,
}
