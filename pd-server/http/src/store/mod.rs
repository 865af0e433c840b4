//! Stores: their state, labels and limits, and the recovery after their loss.

mod labels;
pub mod progress;
mod recovery;
pub mod store_limits;
pub mod store_view;
pub mod stores;

use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    [labels::routes(), progress::routes(), recovery::routes(), store_limits::routes(), stores::routes()]
        .concat()
}
