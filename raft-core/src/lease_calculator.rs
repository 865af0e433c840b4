//! Computes how long a leader may trust its lease (rule 1, items 4 to 7). It has no clock of its own: callers
//! pass in echoes, own writes and clock readings.
//!
//! Why this is safe: a voter that echoes `s` has received a message that the leader sent at or after `s`.
//! From then on, it helps no other member to become leader for its promise, less one tick, on its own clock.
//! Once every quorum contains such a voter, no other member can lead before `s` plus that time. The lease is
//! shorter than that by the largest difference between the rates of the two clocks.

use std::collections::VecDeque;
use std::time::Duration;

use proto::eraftpb::ConfState;

use crate::BootTime;
use crate::stall::STALL_LIMIT;

/// Assumed error of a clock's rate, in percent (rule 1, item 1). Hardware clocks are far better.
const RATE_ERROR_PERCENT: u64 = 1;
/// Interval at which an idle leader proves that it can still write.
const PROBE_EVERY: Duration = Duration::from_millis(250);
/// Writes that begin within this time of each other are tracked as one, with the start time of the first.
/// This keeps the queue short under load.
const WRITE_GRAIN: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct LeaseCalculator {
    /// The shortest election timeout, which every member promises.
    election_timeout: Duration,
    tick: Duration,
    /// 0 while this member does not lead.
    term: u64,
    /// Until when the echoes of each member are worth a lease.
    echoes: Vec<(u64, BootTime)>,
    /// Own writes that are not applied yet: the last index, and when the first of them began.
    unfinished: VecDeque<(u64, BootTime)>,
    last_write: BootTime,
    own_entry_applied: bool,
    revoked: bool,
}

impl LeaseCalculator {
    /// There is no lease before [`LeaseCalculator::begin_term`].
    pub fn new(election_timeout: Duration, tick: Duration) -> Self {
        Self {
            election_timeout,
            tick,
            term: 0,
            echoes: Vec::new(),
            unfinished: VecDeque::new(),
            last_write: BootTime(0),
            own_entry_applied: false,
            revoked: false,
        }
    }

    /// This member became leader and appended its first entry.
    pub fn begin_term(&mut self, term: u64, first_index: u64, now: BootTime) {
        self.end_term();
        self.term = term;
        self.wrote(first_index, now);
    }

    /// The role or the term changed.
    pub fn end_term(&mut self) {
        self.term = 0;
        self.echoes.clear();
        self.unfinished.clear();
        self.own_entry_applied = false;
        self.revoked = false;
    }

    /// A member's response of this term echoes `s`. This is the leader's own clock before it sent the
    /// message. `promise` is zero if the member states none.
    pub fn echoed(&mut self, from: u64, s: BootTime, promise: Duration, now: BootTime) {
        if self.term == 0 || s.0 == 0 || s > now {
            return;
        }
        let until = s + self.length(if promise.is_zero() { self.election_timeout } else { promise });
        match self.echoes.iter_mut().find(|(id, _)| *id == from) {
            Some((_, latest)) => *latest = (*latest).max(until),
            None => self.echoes.push((from, until)),
        }
    }

    /// Another membership is in force. Echoes from before do not count any more.
    pub fn membership_changed(&mut self) {
        self.echoes.clear();
    }

    /// MsgTimeoutNow is about to be sent. From now on, its receiver can be elected at any time, whatever
    /// leases the voters have granted.
    pub fn revoke(&mut self) {
        self.revoked = true;
    }

    /// Whether [`LeaseCalculator::revoke`] was called in this term.
    pub fn is_revoked(&self) -> bool {
        self.revoked
    }

    /// This leader has appended an entry.
    pub fn wrote(&mut self, index: u64, now: BootTime) {
        self.last_write = now;
        match self.unfinished.back_mut() {
            Some((last, began)) if now < *began + WRITE_GRAIN => *last = index,
            Some(_) | None => self.unfinished.push_back((index, now)),
        }
    }

    /// This member has applied the entries up to `index`. `own` says whether that entry is of this leader's
    /// term.
    pub fn applied(&mut self, index: u64, own: bool) {
        self.own_entry_applied |= own && self.term != 0;
        while self.unfinished.front().is_some_and(|(unfinished, _)| *unfinished <= index) {
            self.unfinished.pop_front();
        }
    }

    /// Whether a probe entry should be written now.
    pub fn is_probe_due(&self, now: BootTime) -> bool {
        self.own_entry_applied
            && !self.revoked
            && self.unfinished.is_empty()
            && now >= self.last_write + PROBE_EVERY
    }

    /// Term and end of the lease at `now`, if there is one.
    pub fn lease(&self, me: u64, conf: &ConfState, now: BootTime) -> Option<(u64, BootTime)> {
        if self.term == 0 || !self.own_entry_applied || self.revoked {
            return None;
        }
        let until = self.quorum_until(me, conf, now)?;
        let until = self.writes_due().map_or(until, |due| until.min(due));
        (now < until).then_some((self.term, until))
    }

    /// An own write that is still unfinished at this time shows that the disk or the quorum is unhealthy
    /// (rule 1, item 6).
    pub fn writes_due(&self) -> Option<BootTime> {
        self.unfinished.front().map(|(_, began)| *began + STALL_LIMIT)
    }

    /// Whether the echoes are too old for a lease, in a group whose other voters could form a quorum by
    /// themselves.
    pub fn is_out_of_reach(&self, me: u64, conf: &ConfState, now: BootTime) -> bool {
        is_quorum(conf, |id| id != me) && self.quorum_until(me, conf, now).is_none_or(|until| until <= now)
    }

    /// The latest time until which this member and the echoes of others form a quorum.
    fn quorum_until(&self, me: u64, conf: &ConfState, now: BootTime) -> Option<BootTime> {
        let mut candidates: Vec<BootTime> = self.echoes.iter().map(|(_, until)| *until).collect();
        candidates.push(now + self.length(self.election_timeout));
        candidates.sort_unstable();
        let lasts = |id: u64, time: BootTime| {
            id == me || self.echoes.iter().any(|(of, until)| *of == id && *until >= time)
        };
        candidates.into_iter().rev().find(|time| is_quorum(conf, |id| lasts(id, *time)))
    }

    /// The lease that a promise is worth, counted from the echoed time.
    fn length(&self, promise: Duration) -> Duration {
        shortest(promise.saturating_sub(self.tick))
    }
}

/// Whether the members for which `has` is true form a quorum. In a joint membership, they must be a majority
/// of both halves.
pub(crate) fn is_quorum(conf: &ConfState, has: impl Fn(u64) -> bool) -> bool {
    let majority = |ids: &[u64]| 2 * ids.iter().filter(|id| has(**id)).count() > ids.len();
    majority(&conf.voters) && (conf.voters_outgoing.is_empty() || majority(&conf.voters_outgoing))
}

/// The shortest time that can pass on this clock while `length` passes on another one.
fn shortest(length: Duration) -> Duration {
    length.saturating_mul(100 - RATE_ERROR_PERCENT as u32) / (100 + RATE_ERROR_PERCENT as u32)
}

/// How long to wait on this clock until `length` has passed on another one, too.
pub(crate) fn wait_for(length: Duration) -> Duration {
    length.saturating_mul(100 + RATE_ERROR_PERCENT as u32) / 100
}

#[cfg(test)]
mod tests;
