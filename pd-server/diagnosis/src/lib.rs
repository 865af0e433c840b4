//! Explains a cluster to people: its [`health`], the list of [`events`], the [`heat_map`] and the names of
//! [`tables`]. [`AppState`] is here too, because it starts these parts together with those of the crates
//! below.
//!
//! This crate does not know gRPC calls or HTTP routes.

mod app_state;
pub mod events;
pub mod health;
pub mod heat_map;
pub mod tables;

pub use app_state::{AppState, Owners};
