//! An async client for the placement driver (PD) of a TiKV cluster.
//!
//! Give [`Client::connect`] the address of any member, and the client finds the leader and follows it across
//! failovers. Applications use it to get timestamps and IDs and to look up Regions, as
//! `examples/quick_start.rs` shows. Stores also use it to register, send heartbeats and split Regions.
//!
//! A [`Client`] is cheap to clone, and concurrent requests for timestamps are batched on one stream. A failed
//! call is retried with backoff until its deadline. Each attempt has its own timeout ([`Options`]), so a
//! leader that hangs delays a call only briefly.

#![warn(missing_docs)]

mod channel;
mod client;
mod credentials;
mod discovery;
mod endpoint;
mod error;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod gc;
mod header;
mod heartbeat;
mod lookup;
pub mod old_group;
mod options;
mod retry;
mod stores;
mod tso;

pub use client::Client;
pub use credentials::Credentials;
pub use discovery::Leader;
pub use error::{Error, Result};
pub use heartbeat::{HeartbeatEvent, HeartbeatEvents, HeartbeatSender, NotSent};
pub use lookup::Route;
pub use options::Options;
pub use tls::{Settings as TlsSettings, SettingsError as TlsError, Tls};
pub use tso::{Timestamp, TimestampRange};
