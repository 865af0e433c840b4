//! Shared code of tests, the playground and benchmarks: clusters of real processes, and recorded responses of tikv/pd.

pub mod bad_days;
pub mod bench;
pub mod certificates;
pub mod cluster;
pub mod coverage;
pub mod disk_image;
pub mod etcd;
pub mod format_1;
pub mod membership;
pub mod mock_stores;
pub mod pages;
pub mod pattern;
pub mod playground;
pub mod power_cut;
pub mod real;
pub mod replay;
pub mod shadow;
// The tests of the crate `scheduler` use it, too.
#[path = "../../scheduler/tests/planner/simulated/mod.rs"]
mod simulated;
pub mod simulation;
pub mod stalled_client;
pub mod switch;
pub mod tikv_pd;
pub mod timestamp_clients;
pub mod tools;
pub mod writes;
