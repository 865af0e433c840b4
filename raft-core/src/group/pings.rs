//! The pings between the members of a group with a lease, and the timeouts that follow from them (rule 9).

use std::time::Duration;

use proto::raftcore::Envelope;

use super::Group;
use super::election_timeout::MEMORY;
use super::listening::announcement;
use crate::BootTime;
use crate::env::Env;

const PING_EVERY: Duration = Duration::from_millis(250);

impl Group {
    /// See [`crate::Handle::set_election_timeout`].
    pub fn set_election_timeout(&mut self, minimum: Duration) {
        if self.lease.is_some() {
            self.timeout.set_minimum(minimum);
        }
    }

    pub(super) fn ping_if_due(&mut self, env: &Env) {
        if env.now < self.next_ping {
            return;
        }
        self.next_ping = env.now + PING_EVERY;
        let is_voter = |id| self.membership.other_voters().any(|voter| voter == id);
        let round_trip = self.round_trips.end_interval(is_voter, env.now);
        let before = self.timeout.get();
        self.timeout.adapt(round_trip, &env.delays.within(MEMORY, env.now), env.now);
        let timing = self.timeout.timing(env.now);
        if timing.election_timeout != before {
            tracing::info!(
                timeout_ms = timing.election_timeout.as_millis(),
                round_trip_ms = round_trip.as_millis(),
                "the election timeout has adapted to the network and to freezes of this process"
            );
        }
        self.transfer.set_slack(timing.slack());
        for voter in self.membership.other_voters() {
            env.transport
                .send(Envelope { ping_ns: env.now.0, ..announcement(self.id, &self.raw.raft, voter) });
        }
    }

    /// Responds to a ping, or measures the round trip of a response. Ignores other messages.
    pub(super) fn note_ping(&mut self, from: u64, envelope: &Envelope, env: &Env) {
        if envelope.ping_ns != 0 {
            let pong_ns = envelope.ping_ns;
            env.transport.send(Envelope { pong_ns, ..announcement(self.id, &self.raw.raft, from) });
        } else if envelope.pong_ns != 0 {
            self.round_trips.responded(from, BootTime(envelope.pong_ns), env.now);
        }
    }
}
