//! Checks of the repository itself: its layers, its manual, its generated pages and its scenarios.

mod coverage;
mod docs;
mod fields;
mod fuzz;
mod layers;
mod metrics;
mod simulate;
mod test_files;
