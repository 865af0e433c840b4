//! The rules that say where Regions belong.

mod affinity_groups;
mod region_labels;
mod rules;

use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    [affinity_groups::routes(), region_labels::routes(), rules::routes()].concat()
}
