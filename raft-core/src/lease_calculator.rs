//! Computes how long a leader may trust its lease (rule 1, items 4 to 7). It has no clock of its own: callers pass in
//! echoes, own writes and clock readings.
//!
//! Why this is safe: a voter that echoes `s` has received a message that the leader sent at or after `s`. From then on,
//! it helps no other member to become leader for `election_tick - 1` whole ticks of its own clock. Once every quorum
//! contains such a voter, no other member can lead before `s` plus that time. The lease is shorter than that by the
//! largest difference between the rates of the two clocks.

use std::collections::VecDeque;
use std::time::Duration;

use proto::eraftpb::ConfState;

use crate::BootTime;

/// Assumed error of a clock's rate, in percent (rule 1, item 1). Hardware clocks are far better.
const RATE_ERROR_PERCENT: u64 = 1;
/// An own write that takes longer than this ends the lease, because the disk or the quorum is unhealthy (rule 1, item
/// 6).
const WRITE_LIMIT: Duration = Duration::from_secs(1);
/// Interval at which an idle leader proves that it can still write.
const PROBE_EVERY: Duration = Duration::from_millis(250);
/// Writes that begin within this time of each other are tracked as one, with the start time of the first. This keeps
/// the queue short under load.
const WRITE_GRAIN: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct LeaseCalculator {
    /// Length of the lease, counted from the echoed time.
    length: Duration,
    /// 0 while this member does not lead.
    term: u64,
    /// The latest time that each member has echoed.
    echoes: Vec<(u64, BootTime)>,
    /// Own writes that are not applied yet: the last index, and when the first of them began.
    unfinished: VecDeque<(u64, BootTime)>,
    last_write: BootTime,
    own_entry_applied: bool,
    revoked: bool,
}

impl LeaseCalculator {
    /// There is no lease before [`LeaseCalculator::begin_term`].
    pub fn new(election_tick: usize, tick: Duration) -> Self {
        let ticks = u32::try_from(election_tick.saturating_sub(1)).unwrap_or(u32::MAX);
        Self {
            length: shortest(tick.saturating_mul(ticks)),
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

    /// A member's response of this term echoes `s`. This is the leader's own clock before it sent the message.
    pub fn echoed(&mut self, from: u64, s: BootTime, now: BootTime) {
        if self.term == 0 || s.0 == 0 || s > now {
            return;
        }
        match self.echoes.iter_mut().find(|(id, _)| *id == from) {
            Some((_, newest)) => *newest = (*newest).max(s),
            None => self.echoes.push((from, s)),
        }
    }

    /// Another membership is in force. Echoes from before do not count any more.
    pub fn membership_changed(&mut self) {
        self.echoes.clear();
    }

    /// MsgTimeoutNow is about to be sent. From now on, its receiver can be elected at any time, whatever leases the
    /// voters have granted.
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

    /// This member has applied the entries up to `index`. `own` says whether that entry is of this leader's term.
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
        let until = self.quorum_echo(me, conf, now)? + self.length;
        let until = match self.unfinished.front() {
            Some((_, began)) => until.min(*began + WRITE_LIMIT),
            None => until,
        };
        (now < until).then_some((self.term, until))
    }

    /// Whether the echoes are too old for a lease, in a group whose other voters could form a quorum by themselves.
    pub fn is_out_of_reach(&self, me: u64, conf: &ConfState, now: BootTime) -> bool {
        is_quorum(conf, |id| id != me)
            && self.quorum_echo(me, conf, now).is_none_or(|s| s + self.length <= now)
    }

    /// The largest time `s` for which this member and all members with an echo of at least `s` form a quorum.
    fn quorum_echo(&self, me: u64, conf: &ConfState, now: BootTime) -> Option<BootTime> {
        let mut candidates: Vec<BootTime> = self.echoes.iter().map(|(_, s)| *s).collect();
        candidates.push(now);
        candidates.sort_unstable();
        let echoed =
            |id: u64, s: BootTime| id == me || self.echoes.iter().any(|(of, at)| *of == id && *at >= s);
        candidates.into_iter().rev().find(|s| is_quorum(conf, |id| echoed(id, *s)))
    }
}

/// Whether the members for which `has` is true form a quorum. In a joint membership, they must be a majority of both
/// halves.
fn is_quorum(conf: &ConfState, has: impl Fn(u64) -> bool) -> bool {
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
