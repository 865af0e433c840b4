//! Tests the services of a real server process with raw gRPC and HTTP clients.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod abandoned_writes;
mod boot;
mod broken_connections;
mod calls;
mod connections;
mod diagnostics;
mod disk;
mod dr_auto_sync;
mod etcd;
mod etcd_gateway;
mod global_config;
mod group;
mod health;
mod heartbeats;
mod json_requests;
mod keyspaces;
mod large_requests;
mod leader_reads;
mod leases;
mod locks;
mod members;
mod pages;
mod parameters;
mod placement_state;
mod region_searches;
mod resource_groups;
mod rule_records;
mod safe_points;
mod scatter;
mod schedulers;
mod server;
mod skewed_group;
mod takeover;
mod time_limits;
mod timestamps;
mod tools;
mod unknown_entries;
mod unserved_calls;
mod users;
mod watch_progress;
mod witnesses;
