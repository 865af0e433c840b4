//! Checkers that receive the timestamps and IDs of all clients, and find those that PD must not give out.

mod ids;
mod timestamps;

pub use ids::IdChecker;
pub use timestamps::TimestampChecker;
