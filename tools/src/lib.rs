//! The programs that people run from a checkout: the playground, the benchmarks and the planner's simulator.

pub mod bench;
pub mod playground;
pub mod simulator;
