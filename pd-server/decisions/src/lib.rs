//! The decisions of a member, as pure state machines. Observations and the time go in, and the next step comes
//! out. pd-member carries the steps out, and this crate's tests run the same machines through every order of
//! events in a model checker.
//!
//! This crate has no clock, randomness, I/O or wire types, and does not know how a step is carried out.

pub mod leader;
pub mod start;
pub mod switch;
