//! Stores: their state, labels and limits, and the recovery after their loss.

pub mod labels;
pub mod progress;
pub mod recovery;
pub mod store_limits;
pub mod store_view;
pub mod stores;
