//! What one Region needs of its replicas. Every statement that a Region serves, or would serve without some
//! stores, comes from here.

use std::ops::{BitAnd, Sub};

use smallvec::SmallVec;

use crate::index::REGION_PEERS_MAX;
use crate::model::{Peer, PeerRole};

/// Some of a Region's peers, by their positions in its list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PeerSet(u64);

/// What a Region loses if a need is not met, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Reads and writes need a majority of the voters, and one voter that is not a witness.
    Quorum,
    /// A rule asks for several learners, as those for TiFlash do, so that one of them always serves.
    Learners,
    /// With DR Auto-Sync, a write needs voters in two data centres, except in the state `async`.
    TwoSites,
    /// A rule asks for one learner, so its readers have to live with a restart.
    OnlyLearner,
}

/// At least `count` of the peers `among` must work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Need {
    pub purpose: Purpose,
    pub among: PeerSet,
    pub count: u32,
}

#[derive(Clone, Debug)]
pub(crate) struct Needs {
    /// The voters of the new and of the old half of a joint membership. Otherwise both are the same.
    halves: [PeerSet; 2],
    all: SmallVec<[Need; 6]>,
}

impl PeerSet {
    pub fn of<T>(peers: impl IntoIterator<Item = T>, is_in: impl Fn(T) -> bool) -> PeerSet {
        let bits = (0..REGION_PEERS_MAX).zip(peers).map(|(at, peer)| u64::from(is_in(peer)) << at);
        PeerSet(bits.sum())
    }

    pub fn pick<T>(self, peers: &[T]) -> impl Iterator<Item = &T> {
        (0..REGION_PEERS_MAX).zip(peers).filter(move |(at, _)| self.0 >> at & 1 == 1).map(|(_, peer)| peer)
    }

    pub const fn len(self) -> u32 {
        self.0.count_ones()
    }

    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl BitAnd for PeerSet {
    type Output = PeerSet;

    fn bitand(self, other: PeerSet) -> PeerSet {
        PeerSet(self.0 & other.0)
    }
}

impl Sub for PeerSet {
    type Output = PeerSet;

    fn sub(self, other: PeerSet) -> PeerSet {
        PeerSet(self.0 & !other.0)
    }
}

impl Need {
    const fn majority(among: PeerSet) -> Need {
        Need { purpose: Purpose::Quorum, among, count: among.len() / 2 + 1 }
    }

    /// How many more of its peers may stop. Negative if the need is not met.
    pub fn spare(&self, working: PeerSet) -> i32 {
        (self.among & working).len().cast_signed() - self.count.cast_signed()
    }
}

impl Needs {
    /// What Raft needs.
    pub fn of(peers: impl Iterator<Item = Peer> + Clone) -> Needs {
        let halves = halves(peers.clone().map(|peer| peer.role));
        let mut all: SmallVec<_> = halves.into_iter().map(Need::majority).collect();
        all.dedup();
        if peers.clone().any(|peer| peer.is_witness) {
            all.push(Need { purpose: Purpose::Quorum, among: PeerSet::of(peers, is_copy), count: 1 });
        }
        Needs { halves, all }
    }

    /// Adds what TiKV's group commit needs in each half. `sites` has the data centre of each peer's store.
    pub fn across(&mut self, sites: &[Option<usize>]) {
        let labelled = PeerSet::of(sites, Option::is_some);
        for voters in self.halves {
            for site in voters.pick(sites) {
                let elsewhere = (voters & labelled) - PeerSet::of(sites, |other| other == site);
                let (among, count) = match (elsewhere.is_empty(), (voters - labelled).is_empty()) {
                    (false, _) => (elsewhere, 1),
                    // With all voters in one data centre, TiKV silently commits with a majority.
                    (true, true) => continue,
                    // A store without the label may be the other data centre, so TiKV waits for all.
                    (true, false) => (voters, voters.len()),
                };
                let need = Need { purpose: Purpose::TwoSites, among, count };
                if !self.all.contains(&need) {
                    self.all.push(need);
                }
            }
        }
    }

    /// Adds a rule that asks for `wanted` learners, and has these.
    pub fn add_learners(&mut self, among: PeerSet, wanted: usize) {
        let purpose = if wanted > 1 { Purpose::Learners } else { Purpose::OnlyLearner };
        self.all.extend((!among.is_empty()).then_some(Need { purpose, among, count: 1 }));
    }

    pub fn iter(&self) -> impl Iterator<Item = &Need> {
        self.all.iter()
    }

    pub fn are_met(&self, purpose: Purpose, working: PeerSet) -> bool {
        self.iter().all(|need| need.purpose != purpose || need.spare(working) >= 0)
    }

    /// Whether each half has a voter among these peers.
    pub fn has_voter_in(&self, peers: PeerSet) -> bool {
        self.halves.iter().all(|voters| !(*voters & peers).is_empty())
    }
}

/// Whether an acknowledged write may rely on this peer's data.
pub(crate) fn is_copy(peer: Peer) -> bool {
    peer.role != PeerRole::Learner && !peer.is_witness
}

/// Whether a leader can be elected. Each item is the role of a peer, and whether the peer counts.
pub(crate) fn has_majority(peers: impl Iterator<Item = (PeerRole, bool)> + Clone) -> bool {
    let working = PeerSet::of(peers.clone(), |(_, counts)| counts);
    halves(peers.map(|(role, _)| role)).iter().all(|voters| Need::majority(*voters).spare(working) >= 0)
}

fn halves(roles: impl Iterator<Item = PeerRole> + Clone) -> [PeerSet; 2] {
    [PeerRole::IncomingVoter, PeerRole::DemotingVoter]
        .map(|joint| PeerSet::of(roles.clone(), |role| role == PeerRole::Voter || role == joint))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_write_needs_two_sites_in_every_layout_that_has_two() {
        const VOTERS: u32 = 5;
        for layout in 0..4_usize.pow(VOTERS) {
            let sites = Vec::from_iter((0..VOTERS).map(|at| (layout / 4_usize.pow(at) % 4).checked_sub(1)));
            let spanned = |set: PeerSet| set.pick(&sites).flatten().collect::<BTreeSet<_>>().len();
            let mut needs = Needs::of(sites.iter().map(|_| Peer::default()));
            needs.across(&sites);

            for working in (0..1 << VOTERS).map(PeerSet) {
                let expected = match spanned(PeerSet(u64::MAX)) {
                    2.. => spanned(working) > 1,
                    _ => !sites.contains(&None) || working.len() == VOTERS,
                };
                assert_eq!(needs.are_met(Purpose::TwoSites, working), expected, "{sites:?} {working:?}");
                assert_eq!(needs.are_met(Purpose::Quorum, working), working.len() >= 3);
            }
        }
    }
}
