//! Explains a cluster to people: its [`health`], the list of [`events`], the [`heat_map`] and TiDB's
//! [`tables`] and [servers](tidb_servers).
//!
//! This crate does not know gRPC calls or HTTP routes.

pub mod events;
pub mod health;
pub mod heat_map;
pub mod tables;
pub mod tidb_servers;
