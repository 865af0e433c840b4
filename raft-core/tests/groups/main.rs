//! Raft groups with real threads, files and clocks.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod cluster;
mod fatal;
mod lease;
mod membership;
mod network;
mod reads;
mod replication;
mod rules;
mod snapshots;
mod stalls;
mod transfer;
