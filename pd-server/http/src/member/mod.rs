//! The members of the group, their leader, and the probes and CPU profile of one member.

mod leader;
pub mod members;
mod profile;
pub mod readiness;

use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    [leader::routes(), members::routes(), profile::routes(), readiness::routes()].concat()
}
