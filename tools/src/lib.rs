//! The programs that people run from a checkout: the benchmarks and the planner's simulator.

pub mod bench;
pub mod simulator;
