//! The leases of clients, with the time at which each ends. Only the leader knows these times.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The time to live of a lease that has ended, but still has keys. It needs no format of its own in the
/// lease's record, because a leader of any version lets a lease with this time expire.
pub(super) const ENDED_TTL_S: i64 = 0;

#[derive(Default)]
pub(super) struct Leases(Mutex<LeaseTable>);

#[derive(Default)]
struct LeaseTable {
    leases: BTreeMap<i64, ClientLease>,
    /// When to look at each lease again. A renewal does not change it, so that it costs one lookup only.
    looks: BTreeSet<(Instant, i64)>,
}

struct ClientLease {
    ttl_s: i64,
    ends: Instant,
    /// The time in `looks`. `None` once the lease has ended and its keys are being deleted.
    look: Option<Instant>,
}

/// How long a lease lasts if nobody renews it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemainingTime {
    pub remaining_s: i64,
    pub granted_s: i64,
}

impl ClientLease {
    fn is_alive(&self) -> bool {
        self.look.is_some() && self.ttl_s != ENDED_TTL_S
    }

    fn duration(&self) -> Duration {
        Duration::from_secs(u64::try_from(self.ttl_s).unwrap_or_default())
    }
}

impl Leases {
    pub(super) fn insert(&self, id: i64, ttl_s: i64, now: Instant) {
        let mut lease = ClientLease { ttl_s, ends: now, look: None };
        lease.ends += lease.duration();
        lease.look = Some(lease.ends);
        let mut table = self.0.lock();
        table.looks.insert((lease.ends, id));
        table.leases.insert(id, lease);
    }

    pub(super) fn clear(&self) {
        *self.0.lock() = LeaseTable::default();
    }

    pub(super) fn remove(&self, id: i64) {
        let mut table = self.0.lock();
        if let Some(look) = table.leases.remove(&id).and_then(|lease| lease.look) {
            table.looks.remove(&(look, id));
        }
    }

    /// Ends a lease that has lost some of its keys. [`Self::take_due`] returns it, unless it is removed
    /// before.
    pub(super) fn mark_ended(&self, id: i64, now: Instant) {
        self.remove(id);
        self.insert(id, ENDED_TTL_S, now);
    }

    /// Whether a lease exists and has not ended.
    pub(super) fn has(&self, id: i64) -> bool {
        self.0.lock().leases.get(&id).is_some_and(ClientLease::is_alive)
    }

    /// Whether a lease has ended, but was not removed yet.
    pub(super) fn has_ended(&self, id: i64) -> bool {
        self.0.lock().leases.get(&id).is_some_and(|lease| !lease.is_alive())
    }

    pub(super) fn len(&self) -> usize {
        self.0.lock().leases.len()
    }

    /// Starts the time to live of a lease again, and returns it in seconds. `None` if the lease does not
    /// exist or has ended.
    pub(super) fn renew(&self, id: i64, now: Instant) -> Option<i64> {
        let mut table = self.0.lock();
        let lease = table.leases.get_mut(&id).filter(|lease| lease.is_alive())?;
        lease.ends = now + lease.duration();
        Some(lease.ttl_s)
    }

    pub(super) fn remaining(&self, id: i64, now: Instant) -> Option<RemainingTime> {
        let table = self.0.lock();
        let lease = table.leases.get(&id).filter(|lease| lease.is_alive())?;
        let remaining = lease.ends.saturating_duration_since(now).as_secs();
        Some(RemainingTime {
            remaining_s: i64::try_from(remaining).unwrap_or(i64::MAX),
            granted_s: lease.ttl_s,
        })
    }

    /// The leases that have not ended, in the order of their ends.
    pub(super) fn ids(&self) -> Vec<i64> {
        let table = self.0.lock();
        let mut ends: Vec<(Instant, i64)> = table
            .leases
            .iter()
            .filter(|(_, lease)| lease.is_alive())
            .map(|(id, lease)| (lease.ends, *id))
            .collect();
        ends.sort_unstable();
        ends.into_iter().map(|(_, id)| id).collect()
    }

    /// Marks the leases whose time is over as ended, and returns them. The caller removes them once their
    /// keys are deleted.
    pub(super) fn take_due(&self, now: Instant) -> Vec<i64> {
        let mut guard = self.0.lock();
        let table = &mut *guard;
        let mut ended = Vec::new();
        while let Some((_, id)) = table.looks.first().copied().filter(|(look, _)| *look <= now) {
            table.looks.pop_first();
            let Some(lease) = table.leases.get_mut(&id) else { continue };
            lease.look = (lease.ends > now).then_some(lease.ends);
            match lease.look {
                Some(look) => {
                    table.looks.insert((look, id));
                }
                None => ended.push(id),
            }
        }
        ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_lasts_as_long_as_it_is_kept_alive() {
        let (leases, start) = (Leases::default(), Instant::now());
        let at = |s| start + Duration::from_secs(s);
        leases.insert(7, 10, start);
        leases.insert(8, 5, start);
        assert_eq!((leases.ids(), leases.take_due(at(4))), (vec![8, 7], vec![]));
        assert_eq!(leases.renew(8, at(4)), Some(5));
        assert_eq!(leases.remaining(8, at(6)), Some(RemainingTime { remaining_s: 3, granted_s: 5 }));
        assert!(leases.take_due(at(8)).is_empty(), "it was renewed");
        assert_eq!(leases.take_due(at(9)), [8]);
        assert!(!leases.has(8) && leases.renew(8, at(9)).is_none() && leases.remaining(8, at(9)).is_none());
        assert_eq!((leases.take_due(at(9)), leases.len(), leases.ids()), (vec![], 2, vec![7]));
        leases.remove(8);
        leases.remove(7);
        assert_eq!((leases.take_due(at(99)), leases.len()), (vec![], 0));
        assert!(leases.0.lock().looks.is_empty());
    }

    #[test]
    fn a_lease_that_has_lost_keys_cannot_be_renewed_and_is_due() {
        let (leases, now) = (Leases::default(), Instant::now());
        leases.insert(7, 600, now);
        leases.mark_ended(7, now);
        assert!(!leases.has(7) && leases.renew(7, now).is_none() && leases.ids().is_empty());
        assert_eq!(leases.take_due(now), [7]);
        assert!(leases.has_ended(7));
        leases.remove(7);
        assert!(!leases.has_ended(7), "it is gone");
        leases.insert(7, 600, now);
        assert!(!leases.has_ended(7), "a new lease has its ID");
    }
}
