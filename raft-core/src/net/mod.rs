//! The transport over gRPC: the service `raftcore.Raft`, and its client.
//!
//! To set it up, call [`Peers::new`], pass the result to [`crate::Runtime::start`] as transport, call
//! [`Peers::attach`] with the runtime's handle, and add [`service`] to the owner's tonic router.

mod connection;
mod peers;
mod queue;
mod server;
mod snapshot;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::raftcore::raft_client::RaftClient;
use proto::raftcore::raft_server::{Raft, RaftServer};
use proto::raftcore::{Envelope, Greeting};
use tonic::transport::Channel;

use crate::Handle;

pub use peers::Peers;
pub use tls::{
    Connector, Protocol, Settings as TlsSettings, SettingsError as TlsSettingsError, Socket, Stream, Tls,
    TlsFile,
};

/// Largest message in either direction, in bytes. A batch with one entry of the largest size fits easily.
const MAX_MESSAGE_BYTES: usize = 64 << 20;
/// Longest wait for a connection to a peer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval at which a connection is checked. A stopped process or a cut cable sends no reset.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(2);
/// A connection that does not respond to such a check within this time is closed.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Metadata key of the caller's identity on streams, where the server checks it again.
const IDENTITY: &str = "raftcore-identity-bin";

/// Identifies this member to others, and decides which members may talk Raft with it. The owner of the
/// runtime implements it.
pub trait Handshake: Send + Sync + 'static {
    /// Identity of this member, below 8 KiB. This crate does not look into it.
    fn greeting(&self) -> Bytes;

    /// Returns an error if the other side may not talk Raft with this member. The text is sent to the other
    /// side and logged.
    fn admit(&self, theirs: &[u8]) -> Result<(), String>;

    /// More data for a side that was not admitted, below 1 KiB. The other side needs it for facts that it
    /// must not guess from a text. This crate does not look into it.
    fn notice(&self, theirs: &[u8]) -> Bytes {
        let _ = theirs;
        Bytes::new()
    }

    /// How connections to other members are protected. The owner of the server protects those that it
    /// accepts.
    fn tls(&self) -> Tls {
        Tls::default()
    }
}

/// Deprecated name of [`Handshake`], for programs that were written for the first release.
// Rust has no aliases of traits, and ignores `#[deprecated]` on a re-export. So the compiler cannot warn of
// this name.
pub use self::Handshake as Gatekeeper;

/// Receives messages and snapshots from the network. [`Handle`] implements it, and an owner can put its own
/// implementation in front.
pub trait Inbound: Send + Sync + 'static {
    /// Handles a message. Must not block.
    fn envelope(&self, envelope: Envelope);

    /// Handles a received snapshot. Its file is in `snapshot_dir`, and belongs to the receiver from now on.
    fn snapshot(&self, envelope: Envelope, file: PathBuf);

    /// Directory for received files.
    fn snapshot_dir(&self) -> PathBuf;

    /// Whether the disk of that directory is full. No snapshot is received then.
    fn disk_full(&self) -> bool {
        false
    }

    /// The cipher of the files in that directory.
    fn cipher(&self) -> disk::Cipher {
        disk::Cipher::default()
    }
}

impl Inbound for Handle {
    fn envelope(&self, envelope: Envelope) {
        self.step(envelope);
    }

    fn snapshot(&self, envelope: Envelope, file: PathBuf) {
        self.step_snapshot(envelope, file);
    }

    fn snapshot_dir(&self) -> PathBuf {
        Handle::snapshot_dir(self)
    }

    fn disk_full(&self) -> bool {
        Handle::disk_full(self)
    }

    fn cipher(&self) -> disk::Cipher {
        Handle::cipher(self)
    }
}

/// Why a handshake failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GreetError {
    /// There was no connection, or no response in time.
    #[error("{address} cannot be reached: {reason}")]
    Unreachable {
        /// Address of the other side.
        address: String,
        /// The cause of the failure.
        reason: String,
    },
    /// One side does not admit the other.
    #[error("{address} refuses us: {reason}")]
    Refused {
        /// Address of the other side.
        address: String,
        /// Reason of the side that refuses.
        reason: String,
        /// [`Handshake::notice`] of the other side. Empty if this member refuses.
        notice: Bytes,
    },
}

/// The gRPC service, for the owner's tonic router.
pub fn service(inbound: Arc<dyn Inbound>, handshake: Arc<dyn Handshake>) -> RaftServer<impl Raft> {
    RaftServer::new(server::Service::new(inbound, handshake))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// Does the handshake with the member at `address` (`host:port`), and returns its identity.
pub async fn greet(address: &str, identity: Bytes, timeout: Duration) -> Result<Bytes, GreetError> {
    greet_over(&Tls::default(), address, identity, timeout).await
}

/// Like [`greet`], on a connection that can be protected.
pub async fn greet_over(
    tls: &Tls,
    address: &str,
    identity: Bytes,
    timeout: Duration,
) -> Result<Bytes, GreetError> {
    let asked = tokio::time::timeout(timeout, async {
        let mut client = connect(tls, address).await?;
        greet_on(address, &mut client, identity).await
    });
    asked.await.unwrap_or_else(|_| {
        let reason = format!("no response within {} ms", timeout.as_millis());
        Err(GreetError::Unreachable { address: address.into(), reason })
    })
}

async fn connect(tls: &Tls, address: &str) -> Result<RaftClient<Channel>, GreetError> {
    let unreachable = |e: tonic::transport::Error| GreetError::Unreachable {
        address: address.into(),
        // tonic's own text is "transport error". The source says what happened.
        reason: std::error::Error::source(&e).map_or_else(|| e.to_string(), ToString::to_string),
    };
    let endpoint = tls.endpoint(address).map_err(unreachable)?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEPALIVE_EVERY)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true);
    let channel = tls.channel(&endpoint).await.map_err(unreachable)?;
    Ok(RaftClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES))
}

async fn greet_on(
    address: &str,
    client: &mut RaftClient<Channel>,
    identity: Bytes,
) -> Result<Bytes, GreetError> {
    match client.greet(Greeting { identity }).await {
        Ok(response) => Ok(response.into_inner().identity),
        Err(status) => Err(failure(address, &status)),
    }
}

/// Connects, and makes sure that both sides admit each other.
async fn connect_admitted(
    address: &str,
    handshake: &dyn Handshake,
) -> Result<RaftClient<Channel>, GreetError> {
    let asked = tokio::time::timeout(2 * CONNECT_TIMEOUT, async {
        let mut client = connect(&handshake.tls(), address).await?;
        let theirs = greet_on(address, &mut client, handshake.greeting()).await?;
        Ok((client, theirs))
    });
    let (client, theirs) = asked.await.unwrap_or_else(|_| {
        Err(GreetError::Unreachable {
            address: address.into(),
            reason: "no response to the handshake".into(),
        })
    })?;
    handshake.admit(&theirs).map_err(|ours| GreetError::Refused {
        address: address.into(),
        reason: format!("we refuse it: {ours}"),
        notice: Bytes::new(),
    })?;
    Ok(client)
}

fn failure(address: &str, status: &tonic::Status) -> GreetError {
    let (address, reason) = (address.to_owned(), status.message().to_owned());
    match status.code() {
        tonic::Code::FailedPrecondition => {
            GreetError::Refused { address, reason, notice: Bytes::copy_from_slice(status.details()) }
        }
        _ => GreetError::Unreachable { address, reason },
    }
}
