//! The lease of a leader (rule 1): how long it may respond without asking other members.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::BootTime;

/// Term and end of the lease. The Raft thread writes them, and any thread can read them.
#[derive(Debug, Default)]
pub struct Lease {
    // The writer clears `term`, writes `until_ns`, and then sets `term`. While `term` has one value,
    // `until_ns` belongs to that term. So a reader that sees the same term before and after has a matching
    // pair.
    term: AtomicU64,
    until_ns: AtomicU64,
    /// The commit index in the leader's last messages.
    sent_commit: AtomicU64,
    /// When the end was last moved. Only for display, like `lapses`.
    renewed_ns: AtomicU64,
    /// How often the lease ended while its holder stayed leader.
    lapses: AtomicU64,
}

impl Lease {
    /// The term in which this member may respond at `now`, if any. The caller must take its requests first,
    /// then read the clock and call this, and then respond. It must not admit further requests after the call
    /// (rule 1, item 10).
    pub fn check(&self, now: BootTime) -> Option<u64> {
        let term = self.term.load(Ordering::Acquire);
        let until = self.until_ns.load(Ordering::Acquire);
        (term != 0 && now.0 < until && self.term.load(Ordering::Acquire) == term).then_some(term)
    }

    /// The last index that this leader has allowed others to apply. They can be faster than its own state
    /// machine, and may show their state to clients. So a linearizable read waits until this index is applied
    /// (rule 1, item 11).
    pub fn read_index(&self) -> u64 {
        self.sent_commit.load(Ordering::Acquire)
    }

    /// How long the lease still lasts at `now` if nothing renews it, and how long ago it was last renewed.
    /// `None` without a lease. Only for display: decisions need [`Lease::check`].
    pub fn age(&self, now: BootTime) -> Option<(Duration, Duration)> {
        self.check(now)?;
        let left = self.until_ns.load(Ordering::Relaxed).saturating_sub(now.0);
        let age = now.0.saturating_sub(self.renewed_ns.load(Ordering::Relaxed));
        Some((Duration::from_nanos(left), Duration::from_nanos(age)))
    }

    /// How often the lease ended while its holder stayed leader, since the process began.
    pub fn lapses(&self) -> u64 {
        self.lapses.load(Ordering::Relaxed)
    }

    /// Call it before any message carries this commit.
    pub(crate) fn set_sent_commit(&self, index: u64) {
        self.sent_commit.store(index, Ordering::Release);
    }

    /// Grants the lease to `term` until the given time. A lease of another term ends first.
    pub(crate) fn grant(&self, term: u64, until: BootTime, now: BootTime) {
        let before = self.until_ns.load(Ordering::Relaxed);
        let is_same_term = self.term.load(Ordering::Relaxed) == term;
        if !is_same_term {
            self.void();
        } else if before <= now.0 {
            self.lapses.fetch_add(1, Ordering::Relaxed);
        }
        if !is_same_term || until.0 > before {
            self.renewed_ns.store(now.0, Ordering::Relaxed);
        }
        self.until_ns.store(until.0, Ordering::Release);
        self.term.store(term, Ordering::Release);
    }

    /// Ends the lease now, because the leader could not renew it. This counts as a lapse.
    pub(crate) fn lapse(&self) {
        if self.term.load(Ordering::Relaxed) != 0 {
            self.lapses.fetch_add(1, Ordering::Relaxed);
        }
        self.void();
    }

    /// Ends the lease now.
    pub(crate) fn void(&self) {
        self.term.store(0, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_holds_until_its_end_and_not_at_it() {
        let lease = Lease::default();
        assert_eq!(lease.check(BootTime(0)), None);
        lease.grant(4, BootTime(100), BootTime(20));
        assert_eq!(lease.check(BootTime(99)), Some(4));
        assert_eq!(lease.check(BootTime(100)), None);
        assert_eq!(lease.age(BootTime(50)), Some((Duration::from_nanos(50), Duration::from_nanos(30))));
        lease.void();
        assert_eq!(lease.check(BootTime(1)), None);
        assert_eq!(lease.age(BootTime(1)), None);
    }

    #[test]
    fn a_lapse_is_counted_once_however_it_is_noticed() {
        let lease = Lease::default();
        lease.grant(4, BootTime(100), BootTime(0));
        lease.grant(4, BootTime(150), BootTime(50));
        assert_eq!(lease.lapses(), 0, "renewed in time");
        lease.grant(4, BootTime(300), BootTime(200));
        assert_eq!(lease.lapses(), 1, "renewed too late");
        lease.lapse();
        lease.lapse();
        lease.grant(4, BootTime(500), BootTime(400));
        assert_eq!(lease.lapses(), 2, "missed, found again later");
        lease.void();
        lease.grant(5, BootTime(900), BootTime(800));
        assert_eq!(lease.lapses(), 2, "leadership was lost in between");
    }
}
