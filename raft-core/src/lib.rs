//! An embeddable Raft runtime built on raft-rs, for one group or ten thousand in a process.
//!
//! raft-rs provides the algorithm. This crate adds what you need to run it: a durable log, snapshots,
//! membership changes, linearizable reads, leader leases and a gRPC transport. You provide the replicated
//! state, and the crate never looks inside your log entries.
//!
//! 1. Implement [`StateMachine`] for your state.
//! 2. Start a [`Runtime`], which owns the threads and the log, with a [`Transport`] such as the one in
//!    [`net`].
//! 3. Create a group with [`Handle::create`], write with [`Handle::propose`], and read after
//!    [`Handle::read_index`].
//!
//! `examples/replicated_kv.rs` builds a key-value store this way. Comments such as "rule 3" refer to
//! `docs/internals/raft.md`.

#![warn(missing_docs)]

mod apply;
mod clock;
mod config;
mod convert;
mod delays;
mod doubling;
mod driver;
mod env;
mod error;
mod fatal;
#[doc(hidden)]
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz {
    //! Entry points for `tests/fuzz/`, which test parsers with any bytes.
    pub use crate::log::fuzz::PARSERS;
}
mod group;
mod handle;
mod inbox;
mod lease;
mod lease_calculator;
mod log;
mod logger;
mod machine;
mod membership;
pub mod net;
mod snapshots;
mod stall;
mod start;
mod status;
mod transport;

pub use clock::BootTime;
pub use config::{GroupConfig, RuntimeConfig, RuntimeOptions};
pub use delays::{Delay, DelayKind};
pub use doubling::{Doubling, Durations, Sizes, Tally};
pub use error::{Busy, Error, ProposeError, Result};
pub use fatal::FatalError;
pub use handle::{Applied, Handle, Runtime, Start};
pub use lease::Lease;
pub use log::rewrite;
pub use machine::{Committed, Mark, Outcome, SnapshotWriter, StateMachine, UnknownEntry};
pub use stall::STALL_LIMIT;
pub use status::{Counters, GroupStatus, Progress, Role, SurvivorState, Timing};
pub use transport::{Destination, Router, Transport};

/// Index and term before the first entry of a bootstrapped group, as if a snapshot ended there. They are
/// not 0. Otherwise, a member that is added later could get the log from its very start, and would miss the
/// first membership. So it gets a snapshot.
pub const BOOTSTRAP_INDEX: u64 = 1;
