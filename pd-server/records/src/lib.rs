//! The records that PD keeps in the replicated state, each with its stored format and the rules for changing
//! it: settings, users, timestamps, IDs, placement and label rules, keyspaces, resource groups and GC safe
//! points.
//!
//! This crate does not know the other members, leadership, or the live state of stores and Regions.

pub mod access;
pub mod address;
pub mod audit;
pub mod author;
pub mod config;
pub mod failed_calls;
pub mod gc;
pub mod ids;
pub mod keyspaces;
pub mod maintenance;
pub mod markers;
pub mod mirror;
pub mod placement_rules;
pub mod region_labels;
pub mod resource_control;
mod revisions;
pub mod service_middleware;
pub mod stores;
pub mod tso;

/// The version of tikv/pd whose protocol this program implements. Clients are told the cluster version
/// instead, as soon as there is one.
pub const COMPATIBLE_VERSION: &str = "v9.0.0-beta.2";

/// The version of this program, for `--version` and the log.
pub const OWN_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The version of this program, followed by the build if `PD_BUILD` was set during the build, for example to
/// a commit. Members compare their versions.
pub fn program_version() -> String {
    // The build does not ask Git for the commit. The Git repository may be missing, and each commit would
    // cause a full rebuild.
    match option_env!("PD_BUILD") {
        Some(build) if !build.is_empty() => format!("{OWN_VERSION}+{build}"),
        Some(_) | None => OWN_VERSION.to_owned(),
    }
}
