//! The pings between the members of a group with a lease, and the timeouts that follow from them (rule 9).

use std::time::Duration;

use proto::raftcore::Envelope;

use super::Group;
use super::election_timeout::{LONGEST, MEMORY};
use super::listening::announcement;
use crate::env::Env;
use crate::{BootTime, Timing};

const PING_EVERY: Duration = Duration::from_millis(250);

impl Group {
    /// See [`crate::Handle::set_election_timeout`].
    pub fn set_election_timeout(&mut self, minimum: Duration) {
        if self.lease.is_some() {
            self.timeout.set_minimum(minimum);
        }
    }

    pub(super) fn timing(&self, env: &Env) -> Timing {
        Timing {
            election_timeout: self.timeout.get(),
            round_trip: self.round_trips.to_nearest(usize::MAX).min(LONGEST),
            majority_round_trip: self.round_trips.to_nearest(self.votes_needed()),
            log_write: env.stalls.usual_write(),
            promise_extension: self.timeout.promise_extension(env.now),
            unanswered_elections: self.candidacy.unanswered,
            failed_resignations: self.transfer.failures(),
            resignation_pause: self.transfer.pause(),
        }
    }

    /// How many other voters form a majority with this one.
    fn votes_needed(&self) -> usize {
        self.membership.conf().voters.len() / 2
    }

    pub(super) fn ping_if_due(&mut self, env: &Env) {
        if env.now < self.next_ping {
            return;
        }
        self.next_ping = env.now + PING_EVERY;
        let is_voter = |id| self.membership.other_voters().any(|voter| voter == id);
        self.round_trips.end_interval(is_voter, env.now);

        // This member needs its leader, and a majority even if the nearest voter fails.
        let raft = &self.raw.raft;
        let leader = if raft.leader_id == raft::INVALID_ID { raft.vote } else { raft.leader_id };
        let round_trip =
            self.round_trips.to(leader).max(self.round_trips.to_nearest(self.votes_needed() + 1));
        let before = self.timeout.get();
        self.timeout.adapt(round_trip, &env.delays.within(MEMORY, env.now), env.now);
        let timing = self.timing(env);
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
