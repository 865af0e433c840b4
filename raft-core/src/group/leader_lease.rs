//! The lease of this member (rule 1). The Raft thread computes it, and any thread can read it through the
//! published [`Lease`]. An event that ends the lease also ends the published one at once.

use std::sync::Arc;
use std::time::Duration;

use proto::eraftpb::ConfState;

use crate::lease_calculator::LeaseCalculator;
use crate::{BootTime, Lease};

/// A leader steps down once its echoes have been too old for this many election timeouts in a row (rule 2).
/// One that has a lease now and then stays, because it still serves, and an election on slow disks or links
/// may take long.
const LATE_ELECTION_TIMEOUTS_MAX: u32 = 5;

/// The lease that this member holds while it leads.
pub(super) struct LeaderLease {
    calculator: LeaseCalculator,
    published: Arc<Lease>,
    tick: Duration,
    /// The ticks in a row at which the echoes were too old for a lease.
    late: Duration,
    late_max: Duration,
    /// The end of the last lease that was published under this term and membership.
    granted_until: Option<BootTime>,
}

impl LeaderLease {
    pub fn new(election_tick: usize, tick: Duration, published: Arc<Lease>) -> Self {
        let election_timeout = tick.saturating_mul(u32::try_from(election_tick).unwrap_or(u32::MAX));
        Self {
            calculator: LeaseCalculator::new(election_timeout, tick),
            published,
            tick,
            late: Duration::ZERO,
            late_max: election_timeout.saturating_mul(LATE_ELECTION_TIMEOUTS_MAX),
            granted_until: None,
        }
    }

    /// This member became leader and appended its first entry.
    pub fn begin_term(&mut self, term: u64, first_index: u64, now: BootTime) {
        self.calculator.begin_term(term, first_index, now);
        self.late = Duration::ZERO;
    }

    /// This member is no longer the leader.
    pub fn end_term(&mut self) {
        self.calculator.end_term();
        self.void();
    }

    /// Another membership is in force.
    pub fn membership_changed(&mut self) {
        self.calculator.membership_changed();
        self.void();
    }

    /// MsgTimeoutNow is about to be sent. There is no lease for the rest of the term.
    pub fn revoke(&mut self) {
        self.calculator.revoke();
        self.void();
    }

    fn void(&mut self) {
        self.published.void();
        self.granted_until = None;
    }

    /// See [`LeaseCalculator::echoed`].
    pub fn echoed(&mut self, from: u64, sent_at: BootTime, promise: Duration, now: BootTime) {
        self.calculator.echoed(from, sent_at, promise, now);
    }

    /// See [`LeaseCalculator::wrote`].
    pub fn wrote(&mut self, index: u64, now: BootTime) {
        self.calculator.wrote(index, now);
    }

    /// See [`LeaseCalculator::applied`].
    pub fn applied(&mut self, index: u64, own: bool) {
        self.calculator.applied(index, own);
    }

    /// Whether an idle leader should append an empty entry now, to show that it can still write.
    pub fn is_probe_due(&self, now: BootTime) -> bool {
        self.calculator.is_probe_due(now)
    }

    /// When an unfinished write has ended the lease, if one has.
    pub fn overdue_since(&self, now: BootTime) -> Option<BootTime> {
        self.calculator.writes_due().filter(|due| *due <= now)
    }

    /// Counts a tick of the leader. Returns whether it must step down, because its round trips outlast its
    /// lease.
    pub fn tick(&mut self, me: u64, conf: &ConfState, slack: Duration, now: BootTime) -> bool {
        let is_late = self.calculator.is_out_of_reach(me, conf, now);
        self.late = if is_late { self.late + self.tick } else { Duration::ZERO };
        self.late >= self.late_max + slack
    }

    /// Publishes the lease as of now. `leads` says whether this member is the leader. If the lease holds
    /// again after a lapse, returns when it had ended.
    pub fn renew(&mut self, leads: bool, me: u64, conf: &ConfState, now: BootTime) -> Option<BootTime> {
        let lease = if leads { self.calculator.lease(me, conf, now) } else { None };
        match lease {
            Some((term, until)) => self.published.grant(term, until, now),
            None if leads && !self.calculator.is_revoked() => self.published.lapse(),
            None => self.void(),
        }
        self.granted_until.replace(lease?.1).filter(|ended| *ended < now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(10);

    fn at(ms: u64) -> BootTime {
        BootTime(ms * 1_000_000)
    }

    /// The only voter leads in term 7 and has published its lease.
    fn granted() -> (LeaderLease, Arc<Lease>, ConfState) {
        let published = Arc::new(Lease::default());
        let mut lease = LeaderLease::new(30, TICK, published.clone());
        let conf = ConfState { voters: vec![1], ..ConfState::default() };
        lease.begin_term(7, 100, at(1_000));
        lease.applied(100, true);
        lease.renew(true, 1, &conf, at(1_010));
        assert_eq!(published.check(at(1_010)), Some(7));
        (lease, published, conf)
    }

    #[test]
    fn the_published_lease_ends_together_with_the_lease() {
        for end in [LeaderLease::end_term, LeaderLease::membership_changed, LeaderLease::revoke] {
            let (mut lease, published, _) = granted();
            end(&mut lease);
            assert_eq!(published.check(at(1_010)), None);
        }
    }

    #[test]
    fn only_a_leader_that_could_not_renew_its_lease_counts_a_lapse() {
        let (mut lease, published, conf) = granted();
        lease.wrote(101, at(1_020));
        assert_eq!(lease.renew(true, 1, &conf, at(1_200)), None);
        assert_eq!(lease.renew(true, 1, &conf, at(5_020)), None);
        assert_eq!((published.check(at(5_020)), published.lapses()), (None, 1), "its write hangs");
        lease.applied(101, true);
        let ended = lease.renew(true, 1, &conf, at(6_000)).unwrap();
        assert_eq!(ended.since(at(1_200)).as_millis(), 284);

        let (mut lease, published, conf) = granted();
        lease.renew(false, 1, &conf, at(1_020));
        assert_eq!((published.check(at(1_020)), published.lapses()), (None, 0), "it does not lead");

        let (mut lease, published, conf) = granted();
        lease.revoke();
        lease.renew(true, 1, &conf, at(1_020));
        assert_eq!((published.check(at(1_020)), published.lapses()), (None, 0), "it transfers leadership");
    }
}
