//! The tables of TiDB.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{RuleList, WhyLoad};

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

/// The largest and the busiest tables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableList {
    /// Time of the response, in ms since 1970.
    pub as_of_ms: u64,
    /// The first 25 tables by size, by writes, by reads and by queries, the largest first.
    pub rows: Vec<TableRow>,
    /// Number of further tables and partitions in which a Region starts.
    pub omitted: u64,
}

/// A table with all its partitions. Without TiDB, each partition counts as a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableRow {
    /// Such as `shop.orders`, or `table 118` if no TiDB knows the name.
    pub name: String,
    pub id: i64,
    /// The ID of its keyspace, if TiDB uses one.
    pub keyspace: Option<u32>,
    /// Number of its partitions. 0 if it is not known to have any.
    pub partitions: u64,
    /// True if its last Region is known to hold later tables too, which its totals then include.
    pub shared: bool,
    pub totals: TableTotals,
}

/// Sums over Regions. Each Region counts for the table in which it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableTotals {
    pub regions: u64,
    /// Estimated size of one copy in bytes.
    pub bytes: u64,
    /// Estimated number of keys.
    pub keys: u64,
    /// The load at the Regions' last heartbeats.
    pub load: WhyLoad,
}

/// The rows of a table, or one of its indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TablePart {
    /// `rows`, `index by_date`, or `mixed` for the Regions that may hold several of these.
    pub name: String,
    pub totals: TableTotals,
}

/// What one store has of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableStore {
    pub id: u64,
    pub replicas: u64,
    pub leaders: u64,
    /// Size of its replicas in bytes.
    pub bytes: u64,
    /// The load of the Regions that it leads.
    pub load: WhyLoad,
}

/// The size, load, spread and placement rules of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WhyTable {
    /// Time of the response, in ms since 1970.
    pub as_of_ms: u64,
    pub table: TableRow,
    /// Its size in one sentence.
    pub summary: String,
    /// Its spread and its hottest Regions in plain words, and what its totals include.
    pub lines: Vec<String>,
    /// Its rows and indexes, at most the 100 largest.
    pub parts: Vec<TablePart>,
    /// The stores that have replicas of it, the busiest first.
    pub stores: Vec<TableStore>,
    /// At most 20 of the rules that apply to it. Their states count only the Regions of this table, and `unmet` only the listed rules.
    pub rules: RuleList,
    /// Suggested next commands.
    pub next: Vec<String>,
    /// The same steps, each with its purpose or condition. Missing if an older version responds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<crate::Step>,
}
