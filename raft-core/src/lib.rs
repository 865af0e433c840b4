//! An embedded Raft runtime on top of raft-rs, for one group or ten thousand in a process.
//!
//! A [`Runtime`] owns one Raft thread, one apply thread and the file threads. It runs groups, and each group has a
//! [`StateMachine`] from its owner. Callers use a [`Handle`], which is cheap to clone. A [`Transport`] sends messages
//! to other members. Received messages go to [`Handle::step`].
//!
//! This crate does not know what an entry contains, nor what a Region or a placement driver is. Its only gRPC service
//! is its own (`raftcore.Raft`, in `net`).

#![warn(missing_docs)]

mod apply;
mod clock;
mod config;
mod convert;
mod doubling;
mod driver;
mod env;
mod error;
#[doc(hidden)]
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz {
    //! Entry points for `fuzz/`, which test parsers with any bytes.
    pub use crate::log::fuzz::log_tail;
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
pub use config::{GroupConfig, RuntimeConfig};
pub use doubling::{Doubling, Durations, Sizes, Tally};
pub use error::{Busy, Error, ProposeError, Result};
pub use handle::{Applied, Handle, Runtime, Start};
pub use lease::Lease;
pub use machine::{Committed, Mark, Outcome, SnapshotWriter, StateMachine, UnknownEntry};
pub use status::{Counters, GroupStatus, Progress, Role, SurvivorState};
pub use transport::{Destination, Router, Transport};

/// Index and term before the first entry of a bootstrapped group, as if a snapshot ended there. They are not 0.
/// Otherwise, a member that is added later could get the log from its very start, and would miss the first membership.
/// So it gets a snapshot.
pub const BOOTSTRAP_INDEX: u64 = 1;
