//! After a restart, a member first only listens: it does not vote and does not campaign.
//!
//! There are two reasons. A leader may still rely on a lease that the member granted before the restart (rule
//! 1, item 8). And if the member has lost entries, its leader must be able to show it before the member's
//! vote counts (rule 3). So the member announces its start to the other voters. A leader responds with a
//! heartbeat at once, whatever state its connections are in.

use std::time::Duration;

use proto::eraftpb::{Message, MessageType};
use proto::raftcore::Envelope;
use raft::{Raft, Storage};

use crate::BootTime;
use crate::lease_calculator::wait_for;

/// Longest time for which a member listens, in shortest election timeouts. A member listens this long if it
/// receives nothing from a leader and some voter has not reported that it knows no leader. There may be a
/// leader that only this member cannot reach yet. So the time is longer than connecting takes (1 s). If a
/// whole group restarts and one member is missing, the others wait this long.
const LONGEST: u32 = 4;

/// This member has restarted and only listens.
#[derive(Debug)]
pub(super) struct Listening {
    started: BootTime,
    /// The member listens at least until then. After that, each lease that it granted before its start has
    /// ended.
    shortest: BootTime,
    longest: BootTime,
    /// The member has received a message from a leader since its start.
    has_leader: bool,
    /// Voters that know no leader.
    leaderless: Vec<u64>,
}

impl Listening {
    /// `promise` is the longest that the member may have given. It is longer than `election_timeout` on a
    /// slow network.
    pub fn begin(now: BootTime, election_timeout: Duration, promise: Duration) -> Self {
        Self {
            started: now,
            shortest: now + wait_for(promise),
            longest: now + wait_for(election_timeout.saturating_mul(LONGEST).max(promise.saturating_mul(2))),
            has_leader: false,
            leaderless: Vec::new(),
        }
    }

    /// Time of this start by the member's clock. It distinguishes this start from others.
    pub fn started_ns(&self) -> u64 {
        self.started.0
    }

    /// The member has received a message from a leader.
    pub fn leader_found(&mut self) {
        self.has_leader = true;
    }

    /// Whether the member must go on listening.
    pub fn should_continue(&self, now: BootTime, mut other_voters: impl Iterator<Item = u64>) -> bool {
        now < self.shortest
            || now < self.longest && !self.has_leader && !other_voters.all(|id| self.leaderless.contains(&id))
    }

    /// Whether the member must go on announcing its start. It does so until it has a leader, and for as long
    /// as it would drop MsgTimeoutNow. Its leader, or the next one, may have missed the first announcement.
    pub fn must_announce(&self, now: BootTime) -> bool {
        now < self.shortest || !self.has_leader
    }

    /// A voter has responded to the announcement of the start at `started_ns`. It knows no leader.
    pub fn voter_is_leaderless(&mut self, voter: u64, started_ns: u64) {
        if self.started.0 == started_ns && !self.leaderless.contains(&voter) {
            self.leaderless.push(voter);
        }
    }
}

/// Starts that other voters have announced. Each member keeps them, because it could become leader. A leader
/// must not transfer leadership to a member that drops MsgTimeoutNow.
#[derive(Debug, Default)]
pub(super) struct RecentStarts(Vec<RecentStart>);

#[derive(Debug)]
struct RecentStart {
    member: u64,
    /// Distinguishes this start from others.
    started_ns: u64,
    listens_until: BootTime,
}

impl RecentStarts {
    /// A voter announces its start. Repeated announcements of one start do not prolong the time.
    pub fn announced(
        &mut self,
        voter: u64,
        started_ns: u64,
        now: BootTime,
        listens: Duration,
        is_voter: impl Fn(u64) -> bool,
    ) {
        if self.0.iter().any(|start| (start.member, start.started_ns) == (voter, started_ns)) {
            return;
        }
        self.0.retain(|start| start.member != voter && is_voter(start.member));
        let listens_until = now + wait_for(listens);
        self.0.push(RecentStart { member: voter, started_ns, listens_until });
    }

    /// Whether a member has just started and would drop MsgTimeoutNow.
    pub fn listens(&self, member: u64, now: BootTime) -> bool {
        self.0.iter().any(|start| start.member == member && now < start.listens_until)
    }
}

/// An envelope for information that raft-rs has no message for. Its message has a type that raft-rs accepts
/// from no other member.
pub(super) fn announcement<T: Storage>(group: u64, raft: &Raft<T>, to: u64) -> Envelope {
    let msg_type = MessageType::MsgHup as i32;
    let message = Message { msg_type, from: raft.id, to, term: raft.term, ..Message::default() };
    Envelope { group_id: group, message: Some(message), ..Envelope::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);

    fn at(ms: u64) -> BootTime {
        BootTime(ms * 1_000_000)
    }

    fn listening() -> Listening {
        Listening::begin(at(1_000), ELECTION_TIMEOUT, ELECTION_TIMEOUT)
    }

    #[test]
    fn a_member_with_a_leader_listens_for_one_election_timeout() {
        let mut listening = listening();
        listening.leader_found();
        let should_continue = |ms| listening.should_continue(at(ms), [2, 3].into_iter());
        assert!(should_continue(1_302));
        assert!(!should_continue(1_303));
    }

    #[test]
    fn a_member_without_a_leader_listens_until_all_other_voters_have_said_that_they_know_none() {
        let mut listening = listening();
        let should_continue =
            |listening: &Listening, ms| listening.should_continue(at(ms), [2, 3].into_iter());
        assert!(should_continue(&listening, 2_211));
        assert!(!should_continue(&listening, 2_212), "4 election timeouts are the limit");
        listening.voter_is_leaderless(2, listening.started_ns());
        listening.voter_is_leaderless(3, 7);
        assert!(should_continue(&listening, 1_400), "member 3 has responded to an earlier start");
        listening.voter_is_leaderless(3, listening.started_ns());
        assert!(should_continue(&listening, 1_302), "what it granted before may still be relied on");
        assert!(!should_continue(&listening, 1_303));
    }

    #[test]
    fn a_member_announces_its_start_for_as_long_as_it_drops_timeout_now() {
        let mut listening = listening();
        assert!(listening.must_announce(at(1_303)), "it knows no leader");
        listening.leader_found();
        assert!(listening.must_announce(at(1_302)));
        assert!(!listening.must_announce(at(1_303)));
    }

    #[test]
    fn another_member_listens_for_one_election_timeout_from_the_first_announcement_of_each_start() {
        let mut starts = RecentStarts::default();
        starts.announced(2, 7, at(1_000), ELECTION_TIMEOUT, |_| true);
        starts.announced(2, 7, at(1_200), ELECTION_TIMEOUT, |_| true);
        assert!(starts.listens(2, at(1_302)) && !starts.listens(3, at(1_302)));
        assert!(!starts.listens(2, at(1_303)));
        starts.announced(2, 8, at(1_400), ELECTION_TIMEOUT, |_| true);
        assert!(starts.listens(2, at(1_700)));
    }

    #[test]
    fn starts_of_former_voters_are_forgotten() {
        let mut starts = RecentStarts::default();
        starts.announced(2, 7, at(1_000), ELECTION_TIMEOUT, |_| true);
        starts.announced(3, 7, at(1_000), ELECTION_TIMEOUT, |id| id != 2);
        assert_eq!(starts.0.len(), 1);
    }
}
