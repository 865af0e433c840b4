//! Timeouts of a client. The defaults suit a group on one network.

use std::time::Duration;

/// Timeouts of a [`Client`](crate::Client).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Limit for a whole call, with all attempts and pauses. `Client::with_deadline` changes it for some
    /// calls. It should be above the 3 s that an election can take on a loaded machine.
    pub call_timeout: Duration,
    /// Limit for one attempt of a unary call. A leader that is elected but not ready delays calls by up to 1
    /// s, so this must be longer.
    pub attempt_timeout: Duration,
    /// Limit for opening one connection.
    pub connect_timeout: Duration,
    /// If the leader owes a response for this long, the client asks the members who leads. This is necessary
    /// because a stopped process does not close its connections.
    ///
    /// A timestamp stream is then reopened to the leader that the members name. A unary call continues to
    /// wait, but moves as soon as they name another leader. Each timestamp stream that is dropped without a
    /// response doubles this limit for the next one, up to four times the value here, so that a slow leader
    /// is not asked in vain forever.
    pub silence: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            call_timeout: Duration::from_secs(10),
            attempt_timeout: Duration::from_secs(2),
            connect_timeout: Duration::from_secs(1),
            silence: Duration::from_millis(500),
        }
    }
}
