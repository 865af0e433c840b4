//! The rules that say where Regions belong.

pub mod affinity_groups;
pub mod region_labels;
pub mod rules;
