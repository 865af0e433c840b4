//! Sending of messages to other members. `net` has the real transport, over gRPC, with a limited queue for
//! each address.

use std::path::PathBuf;

use bytes::Bytes;
use proto::raftcore::Envelope;

/// Where a peer can be reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// `host:port` of its Raft service.
    pub address: String,
    /// Data that the other owner needs to create a missing peer. It is sent in the envelope, and may be
    /// empty.
    pub context: Bytes,
}

/// Finds the addresses of members. The owner of the runtime implements it.
pub trait Router: Send + Sync + 'static {
    /// Address of member `to` of `group`. If it is `None`, the message is dropped.
    fn route(&self, group: u64, to: u64) -> Option<Destination>;
}

/// Sends messages to other members. It never blocks. It may drop messages, because Raft repeats them.
///
/// It is best to send an [`Envelope`] in its protobuf encoding, because later versions can add fields. These
/// are only hints, since members of different versions work together, so a transport that copies just the
/// fields of version 1.0 stays correct. Its leaders then take a slow log for a full stall, and do not learn
/// which members are loading or installing a snapshot.
pub trait Transport: Send + Sync + 'static {
    /// Sends one message.
    fn send(&self, envelope: Envelope);

    /// Sends a snapshot message with its file. The transport reports the result with
    /// [`crate::Handle::report_snapshot`].
    fn send_snapshot(&self, envelope: Envelope, file: PathBuf);

    /// Member `to` of `group` has started, at `started_ns` of its own clock. Connections to it are from
    /// before the start, and must be made again at once. This is called more than once for each start.
    fn renew(&self, group: u64, to: u64, started_ns: u64) {
        let _ = (group, to, started_ns);
    }
}
