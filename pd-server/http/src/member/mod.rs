//! The members of the group, their leader, and the probes of one member.

pub mod leader;
pub mod members;
pub mod readiness;
