//! The planner with simulated stores, on simulated time.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod account;
mod affinity;
mod balance;
mod by_hand;
mod closed_loop;
mod conversation;
mod crashes;
mod damage;
mod determinism;
mod disks;
mod drains;
mod evictions;
mod extremes;
mod forecasts;
mod heartbeats;
mod hot_regions;
mod last_resorts;
mod locations;
mod merges;
mod properties;
mod refused_transfers;
mod repair;
mod rule_properties;
mod rules;
mod scatter;
mod snapshot_pacing;
mod stale_reports;
mod step_check;
mod switches;
mod urgency;
mod witnesses;

use simulated_stores as simulated;
