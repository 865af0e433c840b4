//! A member's replicated key-value state, with etcd's data model: the Raft state machine and its files, the
//! names of PD's keys, leases and transactions of etcd clients, and the import of a snapshot.
//!
//! This crate does not know who leads, which members exist, or how requests arrive. A caller proves its
//! leadership with the term of its [`state::Writer`].

pub mod audit_record;
pub mod data_dir;
pub mod encryption;
pub mod etcd;
pub mod keys;
pub mod redaction;
pub mod restore;
pub mod snapshot;
pub mod state;
pub mod term;
pub mod wall_clock;

/// The ID of the Raft group that the members form.
pub const PD_GROUP: u64 = 1;
