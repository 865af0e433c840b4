//! A store that behaves like TiKV.
//!
//! A [`Node`] is one process that runs one or more stores. A store holds peers of Regions, and each Region is
//! a Raft group. Each store has its own data directory, address and ID. It starts in the same order as TiKV
//! and serves the raw key-value API. It reports to the placement driver (PD) with heartbeats, and executes
//! the operators in PD's responses: splits, merges, changes of peers and leadership transfers.
//!
//! This crate does not know how PD decides.

mod address;
mod boot;
mod config;
mod debug;
mod early_votes;
mod engine;
#[cfg(test)]
mod fake_pd;
mod heartbeat;
mod ident;
mod ids;
mod inbound;
mod keys;
mod leadership;
mod lifecycle;
mod merger;
mod node;
mod operator;
mod range;
mod raw;
mod readiness;
mod recovery;
mod region;
mod region_error;
mod regions;
mod roles;
mod server;
mod signals;
mod splitter;
mod status;
mod store;
mod store_core;

pub use config::{ConfigError, FileConfig, Flags, NodeConfig, StoreConfig, Tuning};
pub use ident::Ident;
pub use ids::{PeerId, RegionId, StoreId};
pub use node::{Node, NodeError};
pub use range::KeyRange;
pub use regions::{RangeHeld, Regions};
pub use signals::{Marked, Signals};
pub use store::Store;
pub use store_core::StoreCore;

/// The version of TiKV that a store reports, because its behaviour follows that version.
pub const STORE_VERSION: &str = "8.5.0";
