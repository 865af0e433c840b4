//! The latest time of the leader's clock that a follower knows. The follower echoes it in its responses (rule
//! 1, item 3).

use std::time::Duration;

/// The latest send time among the messages that this member has received from the leader of a term. The time
/// is by the leader's own clock.
#[derive(Debug, Default)]
pub(super) struct LeaderClock {
    term: u64,
    leader: u64,
    sent_at_ns: u64,
    /// What this member promised when that message arrived.
    promise: Duration,
}

impl LeaderClock {
    /// raft-rs has accepted an append, heartbeat or snapshot from the leader of its term. Messages may arrive
    /// out of order.
    pub fn received(&mut self, term: u64, leader: u64, sent_at_ns: u64, promise: Duration) {
        if (self.term, self.leader) != (term, leader) || self.sent_at_ns < sent_at_ns {
            *self = Self { term, leader, sent_at_ns, promise };
        }
    }

    /// The time that a response of this term to member `to` echoes. It is 0 if `to` is not the leader.
    pub fn echo(&self, term: u64, to: u64) -> u64 {
        if (self.term, self.leader) == (term, to) { self.sent_at_ns } else { 0 }
    }

    /// The promise that belongs to the echo.
    pub fn promise(&self) -> Duration {
        self.promise
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_time_of_the_leader_is_echoed_to_it_alone() {
        let mut clock = LeaderClock::default();
        clock.received(5, 2, 70, Duration::from_secs(1));
        clock.received(5, 2, 60, Duration::from_secs(2));
        assert_eq!(clock.promise(), Duration::from_secs(1));
        assert_eq!([clock.echo(5, 2), clock.echo(5, 3), clock.echo(6, 2)], [70, 0, 0]);
    }

    #[test]
    fn the_time_of_a_former_leader_is_not_echoed_to_the_next() {
        let mut clock = LeaderClock::default();
        clock.received(5, 2, 70, Duration::ZERO);
        clock.received(6, 3, 10, Duration::ZERO);
        assert_eq!([clock.echo(6, 3), clock.echo(5, 2)], [10, 0]);
    }
}
