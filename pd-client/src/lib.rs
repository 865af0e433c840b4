#![doc = include_str!("../README.md")]
#![warn(missing_docs)]

mod channel;
mod client;
mod credentials;
mod discovery;
mod endpoint;
mod error;
mod gc;
mod header;
mod heartbeat;
mod keyspace;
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
pub use keyspace::Keyspace;
pub use lookup::Route;
pub use options::Options;
pub use tso::{Timestamp, TimestampRange};

// The types of other crates that appear in the API, or in the fields of its messages.
pub use bytes::Bytes;
pub use proto::{
    apipb, encryptionpb, eraftpb, keyspacepb, metapb, mvccpb, pdpb, raft_serverpb, replication_modepb,
};
pub use tls::{
    Connector, Protocol, Settings as TlsSettings, SettingsError as TlsError, Socket, Stream, Tls, TlsFile,
};
pub use {serde_json, tonic};
