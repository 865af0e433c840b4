//! Transfers of leadership (rule 11).
//!
//! The transferee must be a voter that has sent something within 100 ms and has responded to a message sent
//! since the transfer began. It must have the whole log, and must not be listening after a start. Only one
//! transfer runs at a time, and a pause of one election timeout follows. Otherwise, transfers to alternating
//! members would keep an isolated leader in office for ever.
//!
//! A leader whose state machine is stalled transfers leadership by itself (rule 2), because its Raft thread
//! still sends heartbeats and no other member would campaign. So does a leader whose disk is full, because
//! sooner or later its state machine waits for room.

use std::time::Duration;

use crate::inbox::Done;
use crate::stall::Stall;
use crate::{BootTime, Busy, ProposeError};

/// The transferee must have sent something within this time.
const MAX_SILENCE: Duration = Duration::from_millis(100);
/// Longest time for which an accepted transfer waits until the transferee has responded and has all entries.
/// Proposals are refused during this time.
const MAX_WAIT: Duration = Duration::from_millis(500);
/// Number of entries that a transferee may lack when an unfit leader resigns. Proposals are refused until it
/// has them.
const MAX_LAG: u64 = 100;
/// The pause after failed transfers grows to 15 election timeouts.
const DOUBLINGS_MAX: u32 = 4;

/// How well a member can lead, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fitness {
    /// Its state machine hangs or is far behind, so it cannot serve.
    Stalled,
    /// Its log is slow.
    Slow,
    /// It can serve until its reserve of disk space is used up.
    DiskFull,
    Fit,
}

impl Fitness {
    pub fn of(stall: Option<Stall>, disk_full: bool) -> Self {
        match stall {
            Some(Stall::Apply) => Self::Stalled,
            Some(Stall::Log) => Self::Slow,
            None if disk_full => Self::DiskFull,
            None => Self::Fit,
        }
    }
}

/// The current transfer of leadership, if there is one, and the pause after it.
pub(super) struct LeadershipTransfer {
    tick: Duration,
    election_timeout: Duration,
    /// Added to each wait for the transferee, on a slow network.
    slack: Duration,
    /// Longest silence of a transferee when a transfer begins: two heartbeat intervals and [`MAX_SILENCE`]. A
    /// member that is silent for longer will not respond in time, so no caller has to wait for it.
    max_silence_at_start: Duration,
    pending: Option<Pending>,
    /// No transfer begins before this time.
    rests_until: BootTime,
    /// This unfit leader's own transfers that have failed in a row, and the time before which it begins no
    /// other. Requested transfers do not count, because they must not delay an urgent one.
    failures: u32,
    backs_off_until: BootTime,
    /// The tick at which MsgTimeoutNow was sent in this term.
    timeout_now_at: Option<u64>,
}

struct Pending {
    to: u64,
    stage: Stage,
    /// `None` if an unfit leader has begun the transfer by itself.
    done: Option<Done>,
}

#[derive(Clone, Copy)]
enum Stage {
    /// Heartbeats were sent at `since`. The transferee may have ended just before, or may lack entries.
    Preparing { since: BootTime },
    /// MsgTimeoutNow was sent. The transferee must take over before `until`.
    Ordered { until: BootTime },
}

/// The leader's view of a member that may become the next leader.
#[derive(Clone, Debug)]
pub(super) struct Transferee {
    pub id: u64,
    pub is_voter: bool,
    /// The member has just started and drops MsgTimeoutNow.
    pub listens: bool,
    pub fitness: Fitness,
    pub matched: u64,
    pub silence: Duration,
    /// When the leader sent the latest message that the member has responded to.
    pub answered: BootTime,
}

/// This member's own role and log position.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    pub me: u64,
    pub leads: bool,
    /// 0 if no leader is known.
    pub leader: u64,
    pub last_index: u64,
}

impl LeadershipTransfer {
    pub fn new(tick: Duration, election_tick: usize, heartbeat_tick: usize) -> Self {
        let ticks = |count: usize| tick.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX));
        Self {
            tick,
            election_timeout: ticks(election_tick),
            slack: Duration::ZERO,
            max_silence_at_start: ticks(2 * heartbeat_tick) + MAX_SILENCE,
            pending: None,
            rests_until: BootTime(0),
            failures: 0,
            backs_off_until: BootTime(0),
            timeout_now_at: None,
        }
    }

    pub fn set_slack(&mut self, slack: Duration) {
        self.slack = slack;
    }

    /// Whether a transfer to this voter may begin now. `own` is the fitness of this leader.
    pub fn check(&self, to: &Transferee, own: Fitness, now: BootTime) -> Result<(), ProposeError> {
        if self.pending.is_some() {
            return Err(ProposeError::Busy(Busy::Transferring));
        }
        if now < self.rests_until || self.timeout_now_at.is_some() {
            return Err(ProposeError::Busy(Busy::Resting));
        }
        if !to.is_voter {
            return Err(ProposeError::Refused(format!("{} is not a voter of this group", to.id)));
        }
        // The member would drop MsgTimeoutNow, and this leader would have given up its lease for nothing.
        if to.listens {
            return Err(ProposeError::Busy(Busy::Listening));
        }
        if to.fitness == Fitness::Stalled {
            return Err(is_stalled(to));
        }
        // The member would give leadership back at once.
        if to.fitness < own {
            let fault = if to.fitness == Fitness::Slow { "stalled" } else { "full" };
            return Err(ProposeError::Refused(format!("the disk of {} is {fault}", to.id)));
        }
        if to.silence > self.max_silence_at_start { Err(is_silent(to)) } else { Ok(()) }
    }

    /// The member to which an unfit leader transfers leadership: of those that can take it over now, the
    /// fittest, and then the one with the newest entries.
    pub fn choose(
        &self,
        others: impl Iterator<Item = Transferee>,
        own: Fitness,
        last_index: u64,
        now: BootTime,
    ) -> Option<u64> {
        if now < self.backs_off_until {
            return None;
        }
        let able = others.filter(|to| to.can_relieve(own, last_index) && self.check(to, own, now).is_ok());
        able.max_by_key(|to| (to.fitness, to.matched, to.id)).map(|to| to.id)
    }

    /// Begins a transfer that [`LeadershipTransfer::check`] allows. The caller must send heartbeats now. Only
    /// a response to them shows that the transferee is alive. It may have ended since its last message, and
    /// peers of a Region send only one per second.
    pub fn begin(&mut self, to: u64, done: Option<Done>, now: BootTime) {
        self.pending = Some(Pending { to, stage: Stage::Preparing { since: now }, done });
    }

    /// The member to which leadership is being transferred.
    pub fn transferee(&self) -> Option<u64> {
        self.pending.as_ref().map(|pending| pending.to)
    }

    /// Advances the pending transfer. Returns whether MsgTimeoutNow must be sent to the transferee now.
    pub fn advance(&mut self, to: &Transferee, position: Position, now: BootTime) -> bool {
        let Some(stage) = self.pending.as_ref().map(|pending| pending.stage) else { return false };
        let result = match stage {
            Stage::Preparing { since } => match self.is_ready(to, position, since, now) {
                Ok(true) => {
                    let until = now + self.election_timeout + self.slack;
                    if let Some(pending) = &mut self.pending {
                        pending.stage = Stage::Ordered { until };
                    }
                    return true;
                }
                Ok(false) => return false,
                Err(refusal) => Err(refusal),
            },
            Stage::Ordered { until } => {
                if position.leader == to.id && !position.leads {
                    Ok(())
                } else if position.leader != 0 && position.leader != position.me {
                    Err(ProposeError::Refused(format!("{} leads instead of {}", position.leader, to.id)))
                } else if now >= until {
                    let reason = format!("{} did not take over within one election timeout", to.id);
                    Err(ProposeError::Refused(reason))
                } else {
                    return false;
                }
            }
        };
        self.finish(result, now);
        false
    }

    /// Whether the transferee is ready for MsgTimeoutNow. Returns an error if the transfer has failed.
    fn is_ready(
        &self,
        to: &Transferee,
        position: Position,
        since: BootTime,
        now: BootTime,
    ) -> Result<bool, ProposeError> {
        if !position.leads {
            return Err(ProposeError::NotLeader { leader: position.leader });
        }
        if to.listens {
            return Err(ProposeError::Busy(Busy::Listening));
        }
        if to.fitness == Fitness::Stalled {
            return Err(is_stalled(to));
        }
        let has_responded = to.answered >= since;
        if has_responded && to.matched == position.last_index && to.silence <= MAX_SILENCE {
            return Ok(true);
        }
        let wait = if has_responded { MAX_WAIT } else { MAX_WAIT.min(self.max_silence_at_start) };
        if now < since + wait + self.slack {
            Ok(false)
        } else if has_responded && to.matched < position.last_index {
            let (id, matched, last) = (to.id, to.matched, position.last_index);
            Err(ProposeError::Refused(format!("{id} has entries up to {matched} of {last}")))
        } else {
            Err(is_silent(to))
        }
    }

    fn finish(&mut self, result: Result<(), ProposeError>, now: BootTime) {
        let Some(pending) = self.pending.take() else { return };
        if matches!(pending.stage, Stage::Ordered { .. }) {
            // raft-rs restarted the time of its quorum check when MsgTimeoutNow was requested.
            self.rests_until = now + self.election_timeout;
        }
        if let Some(done) = pending.done {
            // The caller may have given up.
            let _ = done.send(result);
        } else if result.is_err() {
            self.failures = self.failures.saturating_add(1);
            self.backs_off_until = now + self.pause();
        }
    }

    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// How long an unfit leader waits after its last failure. It repeats the first one immediately.
    pub fn pause(&self) -> Duration {
        self.election_timeout.saturating_mul((1 << self.failures.saturating_sub(1).min(DOUBLINGS_MAX)) - 1)
    }

    pub fn forget_failures(&mut self) {
        (self.failures, self.backs_off_until) = (0, BootTime(0));
    }

    /// Cancels the transfer, because the group ends.
    pub fn cancel(&mut self) {
        if let Some(done) = self.pending.take().and_then(|pending| pending.done) {
            let _ = done.send(Err(ProposeError::NoGroup));
        }
    }

    /// MsgTimeoutNow is about to be sent.
    pub fn sends_timeout_now(&mut self, tick: u64) {
        self.timeout_now_at = Some(tick);
    }

    /// Whether this leader must step down, because its transferee has had one election timeout to take over.
    pub fn must_step_down(&self, tick: u64) -> bool {
        let waited =
            |at: u64| self.tick.saturating_mul(u32::try_from(tick.saturating_sub(at)).unwrap_or(u32::MAX));
        self.timeout_now_at.is_some_and(|at| waited(at) >= self.election_timeout + self.slack)
    }

    /// The role or the term changed.
    pub fn term_changed(&mut self) {
        self.timeout_now_at = None;
        self.forget_failures();
    }

    /// Whether this leader refuses proposals for now.
    pub fn holds_proposals(&self) -> bool {
        self.pending.is_some() || self.timeout_now_at.is_some()
    }
}

impl Transferee {
    /// Whether a leader whose fitness is `own` gains by a transfer to this member. If the member has not
    /// responded in this term, the leader does not know its fitness.
    fn can_relieve(&self, own: Fitness, last_index: u64) -> bool {
        self.matched > 0 && self.matched + MAX_LAG >= last_index && self.fitness > own
    }
}

fn is_stalled(member: &Transferee) -> ProposeError {
    ProposeError::Refused(format!("the state machine of {} is stalled", member.id))
}

fn is_silent(member: &Transferee) -> ProposeError {
    let (id, silence) = (member.id, member.silence.as_millis());
    ProposeError::Refused(format!("{id} has sent nothing for {silence} ms"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot::{self, Receiver};

    type Outcome = Receiver<Result<(), ProposeError>>;

    const LEADER: Position = Position { me: 1, leads: true, leader: 1, last_index: 9 };

    fn at(ms: u64) -> BootTime {
        BootTime(ms * 1_000_000)
    }

    fn refused(reason: &str) -> ProposeError {
        ProposeError::Refused(reason.into())
    }

    /// A voter that has all entries and has responded to a message sent at this time.
    fn voter(responded_ms: u64) -> Transferee {
        Transferee {
            id: 2,
            is_voter: true,
            listens: false,
            fitness: Fitness::Fit,
            matched: 9,
            silence: Duration::ZERO,
            answered: at(responded_ms),
        }
    }

    /// A transfer to member 2 began at 1,000 ms. The election timeout is 300 ms, a heartbeat is due every 50
    /// ms.
    fn begun() -> (LeadershipTransfer, Outcome) {
        let mut transfer = LeadershipTransfer::new(Duration::from_millis(10), 30, 5);
        let (done, outcome) = oneshot::channel();
        assert_eq!(transfer.check(&voter(0), Fitness::Fit, at(1_000)), Ok(()));
        transfer.begin(2, Some(done), at(1_000));
        (transfer, outcome)
    }

    /// MsgTimeoutNow was sent at 1,010 ms.
    fn ordered() -> (LeadershipTransfer, Outcome) {
        let (mut transfer, outcome) = begun();
        assert!(transfer.advance(&voter(1_000), LEADER, at(1_010)));
        (transfer, outcome)
    }

    #[test]
    fn a_transfer_begins_only_to_a_live_voter_with_room_that_takes_leadership() {
        let transfer = LeadershipTransfer::new(Duration::from_millis(10), 30, 5);
        let check = |to: Transferee| transfer.check(&to, Fitness::Fit, at(1_000)).unwrap_err();
        let learner = Transferee { is_voter: false, ..voter(0) };
        assert_eq!(check(learner), refused("2 is not a voter of this group"));
        assert_eq!(check(Transferee { listens: true, ..voter(0) }), ProposeError::Busy(Busy::Listening));
        let full = Transferee { fitness: Fitness::DiskFull, ..voter(0) };
        assert_eq!(check(full.clone()), refused("the disk of 2 is full"));
        assert_eq!(
            transfer.check(&full, Fitness::DiskFull, at(1_000)),
            Ok(()),
            "the leader's disk is full as well"
        );
        let silent = |ms| Transferee { silence: Duration::from_millis(ms), ..voter(0) };
        assert_eq!(transfer.check(&silent(200), Fitness::Fit, at(1_000)), Ok(()));
        assert_eq!(check(silent(201)), refused("2 has sent nothing for 201 ms"));
    }

    #[test]
    fn one_transfer_runs_at_a_time_and_one_election_timeout_of_rest_follows() {
        let (mut transfer, mut outcome) = ordered();
        let check = |transfer: &LeadershipTransfer, ms| transfer.check(&voter(0), Fitness::Fit, at(ms));
        assert_eq!(check(&transfer, 1_020), Err(ProposeError::Busy(Busy::Transferring)));
        let follower = Position { leads: false, leader: 2, ..LEADER };
        assert!(!transfer.advance(&voter(1_000), follower, at(1_050)));
        assert_eq!(outcome.try_recv(), Ok(Ok(())));
        assert_eq!(check(&transfer, 1_349), Err(ProposeError::Busy(Busy::Resting)));
        assert_eq!(check(&transfer, 1_350), Ok(()));
    }

    #[test]
    fn the_transferee_must_have_responded_since_the_transfer_began_and_have_all_entries() {
        for not_ready in [
            voter(999),
            Transferee { matched: 8, ..voter(1_000) },
            Transferee { silence: Duration::from_millis(101), ..voter(1_000) },
        ] {
            let (mut transfer, _outcome) = begun();
            assert!(!transfer.advance(&not_ready, LEADER, at(1_010)), "{not_ready:?}");
            assert_eq!(transfer.transferee(), Some(2));
        }
    }

    #[test]
    fn a_transferee_that_does_not_become_ready_is_given_up() {
        let outcome_at = |to: &Transferee, position, ms| {
            let (mut transfer, mut outcome) = begun();
            assert!(!transfer.advance(to, position, at(ms)));
            outcome.try_recv().ok()
        };
        let dead = Transferee { silence: Duration::from_millis(200), ..voter(999) };
        assert_eq!(outcome_at(&dead, LEADER, 1_199), None);
        assert_eq!(outcome_at(&dead, LEADER, 1_200), Some(Err(refused("2 has sent nothing for 200 ms"))));
        let behind = Transferee { matched: 8, ..voter(1_000) };
        assert_eq!(outcome_at(&behind, LEADER, 1_499), None);
        assert_eq!(outcome_at(&behind, LEADER, 1_500), Some(Err(refused("2 has entries up to 8 of 9"))));
        let restarted = Transferee { listens: true, ..voter(1_000) };
        assert_eq!(outcome_at(&restarted, LEADER, 1_010), Some(Err(ProposeError::Busy(Busy::Listening))));
        let follower = Position { leads: false, leader: 3, ..LEADER };
        assert_eq!(
            outcome_at(&voter(1_000), follower, 1_010),
            Some(Err(ProposeError::NotLeader { leader: 3 }))
        );
    }

    #[test]
    fn the_caller_learns_that_another_member_leads_or_that_nobody_took_over() {
        let (mut transfer, mut outcome) = ordered();
        transfer.advance(&voter(1_000), Position { leads: false, leader: 3, ..LEADER }, at(1_050));
        assert_eq!(outcome.try_recv(), Ok(Err(refused("3 leads instead of 2"))));
        let (mut transfer, mut outcome) = ordered();
        transfer.advance(&voter(1_000), LEADER, at(1_309));
        assert!(outcome.try_recv().is_err());
        transfer.advance(&voter(1_000), LEADER, at(1_310));
        let refusal = refused("2 did not take over within one election timeout");
        assert_eq!(outcome.try_recv(), Ok(Err(refusal)));
    }

    #[test]
    fn after_timeout_now_a_leader_appends_nothing_and_steps_down_after_one_election_timeout() {
        let mut transfer = LeadershipTransfer::new(Duration::from_millis(10), 30, 5);
        assert!(!transfer.holds_proposals());
        transfer.sends_timeout_now(100);
        assert!(transfer.holds_proposals());
        assert!(!transfer.must_step_down(129) && transfer.must_step_down(130));
        assert_eq!(
            transfer.check(&voter(0), Fitness::Fit, at(1_000)),
            Err(ProposeError::Busy(Busy::Resting))
        );
        transfer.term_changed();
        assert!(!transfer.holds_proposals() && !transfer.must_step_down(130));
    }

    #[test]
    fn only_failed_resignations_of_this_term_delay_the_next_one() {
        let mut transfer = LeadershipTransfer::new(Duration::from_millis(10), 30, 5);
        let fail = |transfer: &mut LeadershipTransfer, is_requested: bool| {
            transfer.begin(2, is_requested.then(|| oneshot::channel().0), at(1_000));
            transfer.advance(&voter(0), LEADER, at(2_000));
        };
        let resigns = |transfer: &LeadershipTransfer, ms| {
            transfer.choose([voter(0)].into_iter(), Fitness::Stalled, 9, at(ms)).is_some()
        };
        (0..5).for_each(|_| fail(&mut transfer, true));
        assert!(resigns(&transfer, 2_000));
        (0..3).for_each(|_| fail(&mut transfer, false));
        assert_eq!(
            (transfer.failures(), resigns(&transfer, 2_899), resigns(&transfer, 2_900)),
            (3, false, true)
        );
        transfer.term_changed();
        assert!(resigns(&transfer, 2_000));
    }

    #[test]
    fn a_leader_leaves_a_full_disk_only_to_a_member_with_room_and_nearly_all_entries() {
        let can_relieve = |matched, disk_full| {
            Transferee { matched, fitness: Fitness::of(None, disk_full), ..voter(0) }
                .can_relieve(Fitness::DiskFull, 150)
        };
        assert_eq!(
            [can_relieve(49, false), can_relieve(50, false), can_relieve(50, true)],
            [false, true, false]
        );
        assert!(
            !Transferee { matched: 0, ..voter(0) }.can_relieve(Fitness::DiskFull, 9),
            "it has not responded in this term"
        );
        let transfer = LeadershipTransfer::new(Duration::from_millis(10), 30, 5);
        let others = [(2, 8, true), (3, 7, true), (4, 9, false)];
        let others = others.map(|(id, matched, is_voter)| Transferee { id, matched, is_voter, ..voter(0) });
        assert_eq!(
            transfer.choose(others.into_iter(), Fitness::DiskFull, 9, at(1_000)),
            Some(2),
            "member 4 is no voter"
        );
    }
}
