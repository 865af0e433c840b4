//! The placement driver. Three parts own its data. Each has its own loop, and bounded channels connect them.
//!
//! 1. The Raft runtime: [`state`], a multi-version key-value machine, replicated by `raft-core`. Everything that must
//!    not be lost is a key in it ([`keys`]).
//! 2. The timestamps: [`tso`]. Callers share one lock, which never waits for the disk.
//! 3. The cluster owner: [`cluster`], which owns the planner by value.
//!
//! [`pd`] builds them in order. [`grpc`] and [`http`] decode requests, call an owner and encode the answers. They
//! contain no rules.
//!
//! This crate does not know how the data of a Region is stored.

pub mod access;
mod address;
mod adopt;
pub mod app_state;
mod author;
mod clock_check;
pub mod cluster;
pub mod config;
mod connection;
mod data_folder;
pub mod etcd;
#[doc(hidden)]
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod gc;
pub mod grpc;
pub mod health;
mod hot_history;
pub mod http;
pub mod ids;
pub mod keys;
pub mod keyspaces;
pub mod leadership;
mod lease_log;
pub mod limits;
pub mod logging;
mod machine;
pub mod member;
pub mod metrics;
mod page;
pub mod pd;
pub mod placement_rules;
pub mod redaction;
pub mod region_labels;
pub mod regions;
pub mod resource_control;
mod restore;
mod rpcs;
pub mod server;
pub mod service_middleware;
pub mod state;
mod take_over;
pub mod term;
mod trail;
pub mod tso;
mod wall_clock;

/// The version of tikv/pd whose protocol this program implements. Clients are told the cluster version instead, as soon
/// as there is one.
pub const COMPATIBLE_VERSION: &str = "v9.0.0-beta.2";

/// The version of this program, for `--version` and the log.
pub const OWN_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The version of this program, followed by the build if `PD_BUILD` was set during the build, for example to a commit.
/// Members compare their versions.
pub fn program_version() -> String {
    // The build does not ask Git for the commit. The Git repository may be missing, and each commit would cause a full
    // rebuild.
    match option_env!("PD_BUILD") {
        Some(build) if !build.is_empty() => format!("{OWN_VERSION}+{build}"),
        Some(_) | None => OWN_VERSION.to_owned(),
    }
}

pub const PD_GROUP: u64 = 1;
