//! Decides whether to retry a call, on which member, and after which pause.

use std::time::Duration;

use rand::RngExt;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::{Error, Result};

/// Why an attempt failed, and what the next one should do.
#[derive(Debug)]
pub(crate) enum AttemptFailure {
    /// The member does not lead, is gone, or hangs. Ask all members for the leader, and retry there.
    NotLeader(String),
    /// The leader is overloaded. Pause, and retry on the same member.
    Busy(String),
    /// Another attempt would have the same result.
    Final(Error),
}

impl AttemptFailure {
    /// Classifies a status that `member` returned, or that the transport created.
    pub fn of_status(call: &'static str, member: &str, status: &Status) -> AttemptFailure {
        let said = || format!("{member}: {:?}: {}", status.code(), status.message());
        // The text is part of the protocol, because it comes with several codes.
        if says_not_leader(status.message()) {
            return AttemptFailure::NotLeader(said());
        }
        match status.code() {
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => AttemptFailure::NotLeader(said()),
            Code::ResourceExhausted => AttemptFailure::Busy(said()),
            // If a connection breaks during a call, the status has one of these codes, with the cause as its
            // source. A status from the server itself has no source.
            Code::Unknown | Code::Internal if std::error::Error::source(status).is_some() => {
                AttemptFailure::NotLeader(said())
            }
            Code::Ok
            | Code::Unknown
            | Code::Internal
            | Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::FailedPrecondition
            | Code::Aborted
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::DataLoss
            | Code::Unauthenticated => AttemptFailure::Final(Error::Refused {
                call,
                member: member.to_string(),
                code: status.code(),
                message: status.message().to_string(),
            }),
        }
    }
}

/// The likely cause of a status whose text does not name it, for the end of a message. Empty if there is
/// none.
pub(crate) fn likely_cause(status: &Status, uses_tls: bool) -> &'static str {
    match status.code() {
        Code::Cancelled if !uses_tls => {
            "; perhaps this port serves TLS only, and this program has no certificates"
        }
        Code::Unimplemented => "; this is not a PD client URL, but may be a peer URL",
        _ => "",
    }
}

pub(crate) fn says_not_leader(text: &str) -> bool {
    ["not leader", "no leader", "is not served", "not primary"].iter().any(|mark| text.contains(mark))
}

/// The attempts of one call, with the pauses between them and the reason of the last failure.
#[derive(Debug)]
pub(crate) struct Attempts {
    call: &'static str,
    started: Instant,
    limit: Duration,
    backoff: Backoff,
    last: String,
}

impl Attempts {
    /// `limit` is for all attempts together.
    pub fn new(call: &'static str, limit: Duration) -> Attempts {
        let last = "the first attempt got no response".to_string();
        Attempts { call, started: Instant::now(), limit, backoff: Backoff::new(), last }
    }

    pub fn deadline(&self) -> Instant {
        self.started + self.limit
    }

    /// Pauses before the next attempt. Fails if there must be no other attempt.
    pub async fn again(&mut self, failure: AttemptFailure) -> Result<()> {
        match failure {
            AttemptFailure::Final(error) => return Err(error),
            AttemptFailure::NotLeader(why) | AttemptFailure::Busy(why) => {
                tracing::debug!(call = self.call, why, "trying again");
                self.last = why;
            }
        }
        self.backoff.pause().await;
        Ok(())
    }

    /// The error of a call whose deadline has passed.
    pub fn out_of_time(self) -> Error {
        Error::Deadline { call: self.call, waited: self.started.elapsed(), last: self.last }
    }
}

/// Pauses that double from 10 ms to 250 ms. Each one is shortened at random, by up to half, so that clients
/// do not retry at the same moment. The maximum is low because a group elects a leader within a second, and a
/// longer pause would look like an outage.
#[derive(Debug)]
pub(crate) struct Backoff {
    next: Duration,
}

impl Backoff {
    const FIRST: Duration = Duration::from_millis(10);
    const LONGEST: Duration = Duration::from_millis(250);

    pub fn new() -> Backoff {
        Backoff { next: Self::FIRST }
    }

    /// Returns to the first pause after a success.
    pub fn reset(&mut self) {
        self.next = Self::FIRST;
    }

    pub async fn pause(&mut self) {
        tokio::time::sleep(self.draw()).await;
    }

    fn draw(&mut self) -> Duration {
        let full = self.next;
        self.next = (full * 2).min(Self::LONGEST);
        full.mul_f64(rand::rng().random_range(0.5..=1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statuses_are_judged_by_text_then_code() {
        let judge = |code, text: &str| AttemptFailure::of_status("Call", "pd-1", &Status::new(code, text));
        assert!(matches!(judge(Code::Unavailable, "not leader"), AttemptFailure::NotLeader(_)));
        assert!(matches!(judge(Code::Unknown, "[PD:tso] pd-1 is not leader"), AttemptFailure::NotLeader(_)));
        assert!(matches!(judge(Code::Unavailable, "server not started"), AttemptFailure::NotLeader(_)));
        assert!(matches!(judge(Code::ResourceExhausted, "rate limit"), AttemptFailure::Busy(_)));
        for code in [Code::FailedPrecondition, Code::InvalidArgument, Code::Unimplemented, Code::Unknown] {
            let AttemptFailure::Final(Error::Refused { call: "Call", member, code: kept, message }) =
                judge(code, "no")
            else {
                panic!("{code:?} would be tried again");
            };
            assert_eq!((member.as_str(), kept, message.as_str()), ("pd-1", code, "no"));
        }
    }

    #[test]
    fn a_status_without_a_clear_text_gets_its_likely_cause() {
        let cause = |code, uses_tls| likely_cause(&Status::new(code, ""), uses_tls);
        assert!(cause(Code::Cancelled, false).contains("TLS"));
        assert_eq!(cause(Code::Cancelled, true), "");
        assert!(cause(Code::Unimplemented, true).contains("peer URL"));
        assert_eq!(cause(Code::Unavailable, false), "");
    }

    #[test]
    fn pauses_grow_to_the_ceiling_and_start_over() {
        let mut backoff = Backoff::new();
        for full_ms in [10, 20, 40, 80, 160, 250, 250] {
            let full = Duration::from_millis(full_ms);
            let drawn = backoff.draw();
            assert!(drawn >= full / 2 && drawn <= full, "{drawn:?} of {full:?}");
        }
        backoff.reset();
        assert!(backoff.draw() <= Backoff::FIRST);
    }
}
