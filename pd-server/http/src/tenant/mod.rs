//! Keyspaces, and their garbage collection and resource groups.

mod gc;
mod keyspaces;
mod resource_group_json;
pub mod resource_groups;
mod service_limits;

use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    [gc::routes(), keyspaces::routes(), resource_groups::routes(), service_limits::routes()].concat()
}
