//! Errors of the client.

use std::time::Duration;

use proto::pdpb::ErrorType;

use crate::Timestamp;

/// The result of a call.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a call failed. Failures that another attempt can solve were retried before.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// An endpoint is not a valid address.
    #[error("`{endpoint}` is not the address of a PD: {reason}; expected for example http://127.0.0.1:2379")]
    BadEndpoint {
        /// The endpoint as given.
        endpoint: String,
        /// Why the endpoint is not valid.
        reason: String,
    },
    /// No endpoint was given, or too many.
    #[error("{given} addresses of PD given; expected 1 to {max}")]
    EndpointCount {
        /// Number of endpoints given.
        given: usize,
        /// Most endpoints allowed.
        max: usize,
    },
    /// An argument has a value that no PD accepts.
    #[error("{call}: {what}")]
    BadArgument {
        /// Name of the call.
        call: &'static str,
        /// Describes the wrong value and the expected one.
        what: String,
    },
    /// The endpoints belong to different clusters.
    #[error("{first} belongs to cluster {first_id}, but {other} to cluster {other_id}")]
    MixedClusters {
        /// One endpoint.
        first: String,
        /// Cluster ID of `first`.
        first_id: u64,
        /// Another endpoint.
        other: String,
        /// Cluster ID of `other`.
        other_id: u64,
    },
    /// A response came from another cluster than this client's.
    #[error("{call}: the response is from cluster {got}, but this client belongs to cluster {ours}")]
    WrongCluster {
        /// Name of the call.
        call: &'static str,
        /// Cluster ID in the response's header.
        got: u64,
        /// Cluster ID of this client.
        ours: u64,
    },
    /// PD refused the request with an error in the response's header.
    #[error("{call}: {message} ({kind:?})")]
    Header {
        /// Name of the call.
        call: &'static str,
        /// Type of the error. A type that this client does not know becomes `Unknown`.
        kind: ErrorType,
        /// PD's error message.
        message: String,
    },
    /// PD refused the call with a gRPC status that another attempt does not change.
    #[error("{call}: {member} responded with {code:?}: {message}")]
    Refused {
        /// Name of the call.
        call: &'static str,
        /// Name of the member that refused.
        member: String,
        /// The gRPC status code.
        code: tonic::Code,
        /// PD's error message.
        message: String,
    },
    /// The call did not succeed before its deadline.
    #[error("{call}: no response within {}; last: {last}", seconds(*.waited))]
    Deadline {
        /// Name of the call.
        call: &'static str,
        /// Time spent on all attempts.
        waited: Duration,
        /// Why the last attempt failed.
        last: String,
    },
    /// A response violates the protocol.
    #[error("{call}: malformed response: {what}")]
    Malformed {
        /// Name of the call.
        call: &'static str,
        /// How the response violates the protocol.
        what: String,
    },
    /// PD returned a timestamp that is not above an earlier one. Callers never receive it.
    #[error("PD gave timestamp {got}, not above {previous} that it gave before")]
    TimestampFell {
        /// The highest timestamp that this client has received.
        previous: Timestamp,
        /// The lowest timestamp of the new response.
        got: Timestamp,
    },
    /// The client's own task has ended, because its runtime is shutting down.
    #[error("the client is closed")]
    Closed,
}

impl Error {
    /// The type of the error in the response's header, if PD refused in that way.
    pub fn header_kind(&self) -> Option<ErrorType> {
        match self {
            Error::Header { kind, .. } => Some(*kind),
            Error::BadEndpoint { .. }
            | Error::EndpointCount { .. }
            | Error::BadArgument { .. }
            | Error::MixedClusters { .. }
            | Error::WrongCluster { .. }
            | Error::Refused { .. }
            | Error::Deadline { .. }
            | Error::Malformed { .. }
            | Error::TimestampFell { .. }
            | Error::Closed => None,
        }
    }
}

fn seconds(waited: Duration) -> String {
    format!("{:.1} s", waited.as_secs_f64())
}
