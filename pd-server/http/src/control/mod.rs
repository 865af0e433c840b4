//! The cluster as a whole: its status, configuration and maintenance.

mod admin;
mod cluster;
pub mod config;
mod maintenance;
mod markers;
mod service_middleware;

use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    [
        admin::routes(),
        cluster::routes(),
        config::routes(),
        maintenance::routes(),
        markers::routes(),
        service_middleware::routes(),
    ]
    .concat()
}
