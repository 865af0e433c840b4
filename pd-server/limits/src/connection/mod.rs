//! Parts for accepting connections from clients and from other members, and for closing those that stall.

mod accept;
mod authority;
mod descriptors;
mod log_throttle;
mod protocol_detection;
mod read_rate;

pub use accept::Accepting;
pub use authority::AuthorityRepair;
pub use descriptors::take_all as take_all_descriptors;
pub use log_throttle::LogThrottle;
pub use read_rate::MinReadRate;
