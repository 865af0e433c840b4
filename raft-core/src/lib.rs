#![doc = include_str!("../README.md")]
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
mod flushes;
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
pub use machine::{Committed, Flusher, Mark, Outcome, SnapshotWriter, StateMachine, UnknownEntry};
pub use stall::STALL_LIMIT;
pub use status::{Counters, GroupStatus, Progress, Role, SurvivorState, Timing};
pub use transport::{Destination, Router, Transport};

// The foreign types of the API, so that this crate is the only dependency that its users need.
pub use bytes::Bytes;
pub use disk::{Cipher, FrameReader, FrameWriter, Free, Full, Secret, Space};
pub use proto::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState};
pub use proto::raftcore::Envelope;
pub use {prost, tokio, tonic};

pub mod wire {
    //! The protobuf messages inside an [`Envelope`](crate::Envelope), and the generated gRPC service. Messages
    //! can gain fields, so create them with `..Default::default()`.
    pub use proto::{eraftpb, raftcore};
}

/// Index and term before the first entry of a bootstrapped group, as if a snapshot ended there. They are
/// not 0. Otherwise, a member that is added later could get the log from its very start, and would miss the
/// first membership. So it gets a snapshot.
pub const BOOTSTRAP_INDEX: u64 = 1;
