//! Judges the witnesses of a Region. A witness votes and keeps the log, but stores no data. A *copy* is a
//! voter that stores the data.

use super::fit::{PeerFit, Place, RegionFit};
use crate::model::{Peer, PeerRole};
use crate::operator::Cause;

impl RegionFit {
    /// True when the planner treats the peer as a witness.
    #[must_use]
    pub const fn is_witness(&self, peer: &Peer) -> bool {
        self.copies.is_some() && peer.is_witness
    }

    /// True when the leader has no data, so that it can neither respond to reads nor send snapshots.
    pub(crate) fn is_led_by_witness(&self) -> bool {
        self.peers.iter().any(|p| p.health.leads && p.peer.is_witness)
    }

    /// The voters that store data and are not known to fail.
    pub(crate) fn working_copies(&self) -> impl Iterator<Item = &PeerFit> {
        self.peers.iter().filter(|p| self.is_copy(p) && p.health.works() != Some(false))
    }

    /// Number of copies that the rules ask for, and that are missing or lost. Pending ones count as there,
    /// because a new leader reports all other peers as pending.
    pub(crate) fn lacking_copies(&self) -> usize {
        let living = self.peers.iter().filter(|p| self.is_copy(p) && !p.health.state().is_lost());
        self.copies.map_or(0, |wanted| wanted.saturating_sub(living.count()))
    }

    /// Whether the rules ask for more copies, and at most one is left beside the witnesses.
    pub(crate) fn has_last_copy(&self) -> bool {
        let lacking = self.lacking_copies();
        lacking > 0 && self.copies.is_some_and(|wanted| wanted - lacking <= 1)
    }

    fn is_copy(&self, of: &PeerFit) -> bool {
        of.peer.role == PeerRole::Voter && !self.is_witness(&of.peer)
    }

    /// Marks the peers that have to become witnesses or full replicas. All peers have their places already.
    /// Without `enable-witness`, no rule asks for a witness, so all of them become full replicas.
    pub(super) fn classify_witnesses(&mut self) {
        self.leader_fits &= !self.is_led_by_witness();
        for of in self.peers.iter_mut().filter(|of| of.place == Place::Kept) {
            of.switch = match (of.peer.is_witness, of.rule.is_some_and(|nth| self.rules[nth].is_witness)) {
                (false, true) => Some(Cause::FixWitness),
                (true, false) => Some(Cause::FixNonWitness),
                (true, true) | (false, false) => None,
            };
        }
        let Some(wanted) = self.copies else { return };
        // A copy that is down is replaced only after `max-store-down-time`. Meanwhile, a witness gets the
        // data. Copies that are only behind count, so that no further witness gets it while the first one
        // catches up. TiKV's witness accepts no entries until it has the snapshot, so writes that need its
        // vote pause meanwhile. That is the price for not leaving the data on a single store for half an
        // hour.
        let copies = || self.peers.iter().filter(|of| self.is_copy(of));
        // A new leader can report a healthy peer as down, so the store must be silent, too.
        let down = copies().filter(|of| of.health.down_s.is_some() && of.health.is_silent()).count();
        let coming = self.peers.iter().filter(|of| of.switch == Some(Cause::FixNonWitness)).count();
        if down == 0 || copies().count() - down + coming >= wanted {
            return;
        }
        let is_ready = |of: &&mut PeerFit| {
            let is_voting_witness = of.peer.is_witness && of.peer.role == PeerRole::Voter;
            is_voting_witness && of.place == Place::Kept && of.health.works() == Some(true)
        };
        if let Some(witness) = self.peers.iter_mut().find(is_ready) {
            witness.switch.get_or_insert(Cause::PromoteWitnessForDown);
        }
    }
}
