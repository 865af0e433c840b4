//! A member's replicated key-value state, with etcd's data model.

pub mod audit_record;
pub mod data_dir;
pub mod etcd;
pub mod keys;
pub mod redaction;
pub mod restore;
pub mod state;
pub mod takeover;
pub mod term;
pub mod wall_clock;

/// The ID of the Raft group that the members form.
pub const PD_GROUP: u64 = 1;
