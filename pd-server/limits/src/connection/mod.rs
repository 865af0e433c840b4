//! Incoming connections from clients (`server.rs`) and from other members (`member/listen.rs`): how they are accepted,
//! which threads serve them, and when they are closed.

mod accept;
mod authority;
mod descriptors;
mod give_way;
mod log_throttle;
mod prioritized_stream;
mod priority;
mod protocol_detection;
mod read_rate;
mod refusal_log;

pub use accept::Accepting;
pub use authority::AuthorityRepair;
pub use descriptors::take_all as take_all_descriptors;
pub use log_throttle::LogThrottle;
pub use prioritized_stream::PrioritizedStream;
pub use priority::{Priority, is_low_thread};
pub use read_rate::MinReadRate;
pub use refusal_log::{RefusalWatch, log_rejection};
