//! Tests with the real TiKV, TiDB and their tools. They are all ignored, because the gate does not have
//! these programs, and `make test-real` runs them.

mod careless;
mod changefeed;
mod clients;
mod comparison;
mod deployment;
mod failover;
mod hot_regions;
mod kubernetes;
mod monitoring;
mod on_call;
mod prometheus;
mod recovery;
mod regions;
mod resource_groups;
mod round_trip;
mod scaling;
mod security;
mod shadow;
mod soak;
mod statements;
mod store_faults;
mod switch;
mod tidb_dashboard;
mod tiup;
mod tools;
mod two_sites;
