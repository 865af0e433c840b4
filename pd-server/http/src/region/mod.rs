//! Regions: lookups, lists, statistics, splitting and scattering.

pub mod accelerate;
pub mod hotspot;
pub mod region_checks;
pub mod region_list;
pub mod region_rank;
pub mod region_view;
pub mod regions;
pub mod scatter;
pub mod split;
pub mod stats;
