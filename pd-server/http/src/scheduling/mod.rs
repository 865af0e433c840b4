//! Schedulers, checkers and their operators.

pub mod checkers;
pub mod leader_stores;
pub mod operator_text;
pub mod operators;
pub mod range_schedulers;
pub mod scheduler_config;
pub mod schedulers;
