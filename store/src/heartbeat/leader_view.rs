//! The state of a Region that its leader reports to PD.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::metapb;
use proto::pdpb::PeerStats;
use raft_core::GroupStatus;

use super::schedule::Reported;
use crate::region::epoch_of;

pub struct LeaderView {
    /// The Region from which the other fields were derived. It may have changed since.
    pub region: Arc<metapb::Region>,
    pub term: u64,
    pub applied: u64,
    /// Peers that have been silent for `max-peer-down-duration`.
    pub down: Vec<PeerStats>,
    /// Peers that need a snapshot.
    pub pending: Vec<metapb::Peer>,
    /// Every peer has responded to the leader within an election timeout, and all have the whole log. The
    /// group can then sleep.
    pub settled: bool,
    /// This peer does not lead yet, but will in a moment.
    pub successor: bool,
}

impl LeaderView {
    /// `known_since` says when this leader first knew of each other peer. This function keeps it up to date.
    pub fn new(
        region: Arc<metapb::Region>,
        status: &GroupStatus,
        known_since: &mut Vec<(u64, Instant)>,
        max_down: Duration,
        election_timeout: Duration,
    ) -> Self {
        let (mut down, mut pending, mut settled) = (Vec::new(), Vec::new(), true);
        let now = Instant::now();
        let others = || region.peers.iter().filter(|peer| peer.id != status.id);
        known_since.retain(|(id, _)| others().any(|peer| peer.id == *id));
        for peer in others() {
            let since = match known_since.iter().find(|(id, _)| *id == peer.id) {
                Some((_, since)) => *since,
                None => {
                    known_since.push((peer.id, now));
                    now
                }
            };
            let Some(progress) = status.progress.iter().find(|progress| progress.id == peer.id) else {
                // The peer was added after the status was written, so it has no data yet. If it were not
                // reported as pending, PD would take it for a full replica. PD could then let it vote, or
                // remove another peer because of it.
                pending.push(*peer);
                settled = false;
                continue;
            };
            // Silence counts only from when this leader first knew of the peer. A new peer has never sent a
            // message, but it is not down.
            let silent = Duration::from_millis(progress.heard_ms).min(now.duration_since(since));
            if silent >= max_down {
                down.push(PeerStats { peer: Some(*peer), down_seconds: silent.as_secs() });
            }
            // The log no longer has the entries that this peer lacks, so the peer waits for a snapshot.
            if progress.snapshot || progress.matched + 1 < status.first {
                pending.push(*peer);
            }
            settled &= !progress.snapshot && progress.matched >= status.last && silent < election_timeout;
        }
        Self { region, term: status.term, applied: status.applied, down, pending, settled, successor: false }
    }

    /// The view of a Region that was just split off on this store and will have its leader here in a moment.
    /// It is reported at once, so that PD can already name it to clients.
    pub fn successor(region: Arc<metapb::Region>) -> Self {
        let term = raft_core::BOOTSTRAP_INDEX;
        Self {
            region,
            term,
            applied: 0,
            down: Vec::new(),
            pending: Vec::new(),
            settled: false,
            successor: true,
        }
    }

    /// The part that decides when the next report is due.
    pub fn reported(&self) -> Reported {
        let down = self.down.iter().filter_map(|stats| stats.peer);
        let lagging = down.chain(self.pending.iter().copied()).map(|peer| peer.id).collect();
        Reported { term: self.term, epoch: epoch_of(&self.region), lagging }
    }
}

#[cfg(test)]
mod tests {
    use proto::metapb::{Peer, Region};
    use raft_core::Role;

    use super::*;

    const MAX_DOWN: Duration = Duration::from_secs(20);
    const ELECTION: Duration = Duration::from_secs(5);

    /// The status of a leader. Each other peer is (ID, matched index, ms since its last message, whether a
    /// snapshot is in transit).
    fn status(others: &[(u64, u64, u64, bool)]) -> GroupStatus {
        let mut status =
            GroupStatus { id: 3, role: Role::Leader, term: 6, first: 50, last: 90, ..GroupStatus::default() };
        status.progress = vec![Default::default(); others.len()];
        for (progress, (id, matched, heard_ms, snapshot)) in status.progress.iter_mut().zip(others) {
            (progress.id, progress.matched) = (*id, *matched);
            (progress.heard_ms, progress.snapshot) = (*heard_ms, *snapshot);
        }
        status
    }

    fn view(peers: &[u64], status: &GroupStatus, known_since: &mut Vec<(u64, Instant)>) -> LeaderView {
        let peers = peers.iter().map(|id| Peer { id: *id, store_id: *id, ..Peer::default() }).collect();
        let region = Arc::new(Region { id: 2, peers, ..Region::default() });
        LeaderView::new(region, status, known_since, MAX_DOWN, ELECTION)
    }

    fn down(view: &LeaderView) -> Vec<u64> {
        view.down.iter().filter_map(|stats| stats.peer).map(|peer| peer.id).collect()
    }

    fn pending(view: &LeaderView) -> Vec<u64> {
        view.pending.iter().map(|peer| peer.id).collect()
    }

    fn long_ago(ids: &[u64]) -> Vec<(u64, Instant)> {
        ids.iter().map(|id| (*id, Instant::now().checked_sub(MAX_DOWN * 2).unwrap())).collect()
    }

    #[test]
    fn pending_and_down_peers_as_the_leader_sees_them() {
        let all = [(4, 49, 100, false), (5, 48, 600_000, false), (6, 90, 0, true), (9, 0, 0, false)];
        let view = view(&[3, 4, 5, 6], &status(&all), &mut long_ago(&[4, 5, 6, 8]));
        assert_eq!(pending(&view), [5, 6], "4 has all that was compacted; 9 is no peer");
        assert_eq!(down(&view), [5]);
        assert!(view.down[0].down_seconds >= 40, "{:?}", view.down);
        assert_eq!(view.reported().lagging, [5, 5, 6]);
    }

    #[test]
    fn a_peer_that_the_status_does_not_know_yet_has_nothing() {
        let view = view(&[3, 4, 5], &status(&[(4, 90, 0, false)]), &mut Vec::new());
        assert_eq!((pending(&view), view.settled), (vec![5], false));
    }

    #[test]
    fn a_peer_just_added_is_not_down() {
        let never_heard = status(&[(4, 0, 9_999_999, false)]);
        let mut known_since = Vec::new();
        assert!(down(&view(&[3, 4], &never_heard, &mut known_since)).is_empty());
        known_since[0].1 = Instant::now().checked_sub(MAX_DOWN).unwrap();
        assert_eq!(down(&view(&[3, 4], &never_heard, &mut known_since)), [4]);
    }

    #[test]
    fn a_group_sleeps_only_when_all_have_everything() {
        let settled = |progress| view(&[3, 4], &status(&[progress]), &mut long_ago(&[4])).settled;
        assert!(settled((4, 90, 1_000, false)));
        assert!(!settled((4, 89, 0, false)), "it lacks an entry");
        assert!(!settled((4, 90, 6_000, false)), "it is silent");
    }
}
