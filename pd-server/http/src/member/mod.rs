//! The members of the group, their leader, and the probes of one member.

mod leader;
pub mod members;
pub mod readiness;

use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    [leader::routes(), members::routes(), readiness::routes()].concat()
}
