//! The cluster as a whole: its status, configuration and maintenance.

pub mod admin;
pub mod cluster;
pub mod config;
pub mod maintenance;
pub mod markers;
pub mod service_middleware;
