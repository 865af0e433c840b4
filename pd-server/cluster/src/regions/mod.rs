//! Lookups and scans of Regions, and the data that the leader keeps about them besides the planner.

pub(crate) mod buckets;
pub(crate) mod hot;
pub mod hot_history;
pub(crate) mod keyspaces;
pub(crate) mod kinds;
pub(crate) mod routes;
pub(crate) mod scan;
pub(crate) mod search;
