//! Regions: lookups, lists, statistics, splitting and scattering.

mod accelerate;
mod hotspot;
mod region_checks;
mod region_list;
mod region_rank;
pub mod region_view;
pub mod regions;
pub mod scatter;
mod split;
mod stats;

use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    [
        accelerate::routes(),
        hotspot::routes(),
        region_checks::routes(),
        region_rank::routes(),
        regions::routes(),
        scatter::routes(),
        split::routes(),
        stats::routes(),
    ]
    .concat()
}
