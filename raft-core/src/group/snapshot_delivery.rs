//! How long a leader waits for a member that receives a snapshot.
//!
//! After a file has arrived, the member still has to check and sync it. If raft-rs counted the snapshot as
//! received at once, the leader would cut the entries behind it. It would also send the snapshot again when
//! the member rejects these entries. So the leader waits as long again as the file took, and at least one
//! election timeout. It does not wait for longer, because the member may have refused the file.

/// A snapshot on its way to one member. All times are in ticks of the group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SnapshotDelivery {
    began: Option<u64>,
    /// The whole file has arrived. Until this tick, the leader waits for a sign that the member has accepted
    /// it.
    waits_until: Option<u64>,
}

impl SnapshotDelivery {
    /// The leader sends the snapshot.
    pub fn begin(&mut self, tick: u64) {
        *self = Self { began: Some(tick), waits_until: None };
    }

    /// The whole file has arrived. Returns false if no snapshot is on its way, so that there is nothing to
    /// wait for.
    pub fn arrived(&mut self, tick: u64, election_tick: u64) -> bool {
        let Some(began) = self.began else { return false };
        self.waits_until = Some(tick + (tick - began).max(election_tick));
        true
    }

    /// Whether the leader can stop waiting, because the member has accepted the snapshot or has had enough
    /// time for it. If so, the delivery is over.
    pub fn ends(&mut self, tick: u64, has_taken: impl FnOnce() -> bool) -> bool {
        let ends = self.waits_until.is_some_and(|until| has_taken() || tick >= until);
        if ends {
            *self = Self::default();
        }
        ends
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION_TICK: u64 = 50;

    fn arrived(began: u64, at: u64) -> SnapshotDelivery {
        let mut delivery = SnapshotDelivery::default();
        delivery.begin(began);
        assert!(!delivery.ends(at, || true), "the file is still on its way");
        assert!(delivery.arrived(at, ELECTION_TICK));
        delivery
    }

    #[test]
    fn the_leader_waits_as_long_again_and_at_least_one_election_timeout() {
        for (way, wait) in [(10, 50), (200, 200)] {
            let mut delivery = arrived(100, 100 + way);
            assert!(!delivery.ends(100 + way + wait - 1, || false));
            assert!(delivery.ends(100 + way + wait, || false));
            assert!(!delivery.ends(100 + way + wait, || false), "it ends once");
        }
    }

    #[test]
    fn the_leader_stops_waiting_once_the_member_has_taken_the_snapshot() {
        assert!(arrived(100, 110).ends(111, || true));
    }

    #[test]
    fn a_file_that_nobody_knows_of_is_not_waited_for() {
        assert!(!SnapshotDelivery::default().arrived(100, ELECTION_TICK));
    }
}
