//! The command line and the log of a member's process, and the dates in the names of its files.
//!
//! This crate does not know the replicated state, nor what a setting means.

mod flags;
pub mod logging;
pub mod utc;

pub use flags::Flags;
