//! The tables of TiDB.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The keys of a table. Those of a partitioned table reach from its first to its last partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableRange {
    /// Such as `shop.orders`, or `table 118` if no TiDB knows the name.
    pub name: String,
    /// The first key in upper-case hex.
    pub start_hex: String,
    /// The first key after the table in upper-case hex.
    pub end_hex: String,
    /// The names of its indexes by their IDs, as far as they are known.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, String>)]
    pub indexes: BTreeMap<i64, String>,
}
