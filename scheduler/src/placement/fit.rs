//! Shows how the peers of a Region fill the places of its rules, and why some do not.

use smallvec::SmallVec;

use super::peer::{PeerHealth, Reported, StoreStatus};
use super::rule_matcher::RuleMatcher;
use super::{ProblemKinds, RepairTimes};
use crate::index::StoreSlot;
use crate::model::{Peer, PeerId, PeerRole, StoreHealth};
use crate::operator::{Cause, Step, TargetRole};
use crate::rules::ResolvedList;
use crate::serving::has_majority;

/// How a Region fits its rules. With up to four peers and two rules it allocates no heap memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionFit {
    /// Number of voters that the rules require.
    pub wanted: usize,
    /// Places without a voter for which no learner is being prepared.
    pub missing: usize,
    /// Number of required voters that store data. None when witnesses count like full replicas.
    pub(crate) copies: Option<usize>,
    /// Number of all replicas that the rules require.
    pub(super) replicas: usize,
    /// False when the rules want another peer to lead, and one can.
    pub(crate) leader_fits: bool,
    /// True when other rules apply to a part of the Region, so that it must be split first.
    pub(crate) crosses: bool,
    pub(super) rules: SmallVec<[RuleFit; 2]>,
    pub(super) peers: SmallVec<[PeerFit; 4]>,
}

/// How many places of a rule have no peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RuleFit {
    pub role: TargetRole,
    /// True when witnesses fill the places of the rule.
    pub is_witness: bool,
    /// Places without a peer in the role.
    pub empty: usize,
    /// Places among them for which no learner is being prepared.
    pub missing: usize,
}

/// A peer with its place in the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerFit {
    pub peer: Peer,
    /// How the peer counts for the rules.
    pub place: Place,
    /// The rule whose place the peer fills, or will fill: its index in the Region's rule list. None when it
    /// fills none, and during a joint state.
    pub rule: Option<usize>,
    pub health: PeerHealth,
    /// Why the peer has to become a witness, or to stop being one. None when it stays as it is.
    pub switch: Option<Cause>,
    /// Why the peer has to leave. None when it stays.
    pub(crate) must_go: Option<Cause>,
}

/// How a peer counts for the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// It fills a place.
    Kept,
    /// It fills a place until another peer replaces it.
    ToReplace(Cause),
    /// A learner that can become a voter at once.
    Joining,
    /// A learner that becomes a voter when it has caught up.
    CatchingUp,
    /// It loses its vote: when the joint state ends, or because its rule asks for a learner.
    Demoting,
    /// A learner during a joint state. It is checked again afterwards.
    Undecided,
    /// A learner on a store that is reserved by a label. Without placement rules, the planner leaves it
    /// there.
    KeptApart,
    /// It is removed without a replacement.
    Surplus(Surplus),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Surplus {
    /// It is down, and its vote is not needed.
    Down,
    /// Its store is being removed, and its vote is not needed.
    StoreLeaves,
    /// The Region has too many voters, and the others are needed more.
    ExtraVoter,
    /// A learner without a vacant place.
    NoPlace,
    /// A learner whose store sends no heartbeats or is on hold. A new learner is ready sooner.
    Silent,
    /// A learner that is far behind and belongs to no operator. A new learner replaces it.
    Behind,
}

/// The voters of a Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voters {
    /// All voters, dead or alive. In a joint state, those of the new half.
    pub count: usize,
    /// Voters among them that are not lost.
    pub living: usize,
    /// Peers with a vote in either half that are neither lost nor far behind, and no witnesses. Each of them
    /// has the newest data.
    pub healthy: usize,
    /// True when a majority is alive. In a joint state, this must be true for both halves.
    pub has_majority: bool,
}

/// A peer with what is known about its store.
pub(crate) struct PeerOnStore {
    pub peer: Peer,
    /// Number of the store in the index. None for a store that the index does not know.
    pub slot: Option<StoreSlot>,
    pub status: StoreStatus,
}

/// Computes the fit of a Region from its rules, its peers and their stores. `under_way` are the steps of its
/// operator. If there are too many voters, those that the operator removes become surplus first, because the
/// load of their stores no longer includes them.
///
/// Among all ways to fill the places, it prefers those that leave fewer places empty. Then healthy peers come
/// before others, and peers in free locations before those that share one.
pub(crate) fn fit(
    region: &Reported<'_>,
    list: &ResolvedList,
    times: &RepairTimes,
    peers: impl Iterator<Item = PeerOnStore>,
    under_way: &[Step],
) -> RegionFit {
    let mut slots: SmallVec<[Option<StoreSlot>; 4]> = SmallVec::new();
    let peers = peers.map(|PeerOnStore { peer, slot, status }| {
        slots.push(slot);
        let health = PeerHealth::new(&peer, status, region);
        PeerFit { peer, place: Place::Kept, rule: None, health, switch: None, must_go: health.must_go(times) }
    });
    let peers = peers.collect();
    let mut fit = RegionFit {
        wanted: list.voters,
        missing: 0,
        copies: list.copies,
        replicas: list.replicas,
        leader_fits: true,
        crosses: false,
        rules: SmallVec::new(),
        peers,
    };
    if fit.is_joint() {
        fit.missing = fit.wanted.saturating_sub(fit.voters().count);
        for peer in &mut fit.peers {
            peer.place = match peer.peer.role {
                PeerRole::Voter | PeerRole::IncomingVoter => Place::Kept,
                PeerRole::DemotingVoter => Place::Demoting,
                PeerRole::Learner => Place::Undecided,
            };
        }
        return fit;
    }
    RuleMatcher::new(region, list, times, under_way, slots).match_all(&mut fit);
    fit
}

impl RegionFit {
    /// The peers, in the order of the Region's heartbeat.
    #[must_use]
    pub fn peers(&self) -> &[PeerFit] {
        &self.peers
    }

    /// The rules of the Region, in the order in which they apply. Empty during a joint state.
    #[must_use]
    pub fn rules(&self) -> &[RuleFit] {
        &self.rules
    }

    /// True when other placement rules apply to a part of the Region. It will be split there.
    #[must_use]
    pub const fn crosses_rules(&self) -> bool {
        self.crosses
    }

    pub(crate) fn peer(&self, id: PeerId) -> Option<&PeerFit> {
        self.peers.iter().find(|p| p.peer.id == id)
    }

    /// True when the Region needs no repair.
    pub(crate) fn is_satisfied(&self) -> bool {
        let stays = |p: &PeerFit| matches!(p.place, Place::Kept | Place::KeptApart) && p.switch.is_none();
        let is_full = self.missing == 0 && self.rules.iter().all(|rule| rule.missing == 0);
        is_full && self.leader_fits && !self.crosses && !self.is_joint() && self.peers.iter().all(stays)
    }

    pub(crate) fn is_joint(&self) -> bool {
        self.peers.iter().any(|p| p.peer.role.is_joint())
    }

    #[must_use]
    pub fn voters(&self) -> Voters {
        let lives = |peer: &PeerFit| !peer.health.state().is_lost();
        let (mut count, mut living, mut healthy) = (0, 0, 0);
        for peer in self.peers.iter().filter(|p| p.peer.role != PeerRole::Learner) {
            let is_in_new_half = peer.peer.role != PeerRole::DemotingVoter;
            count += usize::from(is_in_new_half);
            living += usize::from(is_in_new_half && lives(peer));
            healthy += usize::from(lives(peer) && !peer.health.is_pending && !self.is_witness(&peer.peer));
        }
        let has_majority = has_majority(self.peers.iter().map(|p| (p.peer.role, lives(p))));
        Voters { count, living, healthy, has_majority }
    }

    /// True when a voter is missing, or is lost and due to be replaced. One whose store may be restarting
    /// does not count.
    pub(crate) fn has_lost_voter(&self) -> bool {
        let is_gone = |p: &&PeerFit| p.must_go.is_some() && p.health.state().is_lost();
        self.peers.iter().filter(|p| p.peer.role != PeerRole::Learner && !is_gone(p)).count() < self.wanted
    }

    /// True when a voter only stays until there is a store that its rule allows.
    pub(crate) fn has_misplaced_peer(&self) -> bool {
        self.peers.iter().any(|p| p.place == Place::ToReplace(Cause::ReplaceMisplacedPeer))
    }

    /// The ways in which the Region does not satisfy its rules.
    #[must_use]
    pub fn kinds(&self) -> ProblemKinds {
        let voters = self.voters();
        let placed = self.peers.iter().filter(|p| p.place != Place::KeptApart).count();
        let any = |is: fn(&PeerFit) -> bool| self.peers.iter().any(is);
        let is_unplaced_learner = |p: &PeerFit| {
            let is_placed = matches!(p.place, Place::KeptApart | Place::Kept | Place::ToReplace(_));
            p.peer.role == PeerRole::Learner && !is_placed
        };
        let moves_away =
            |p: &PeerFit| p.health.store.is_offline && p.health.store.health != StoreHealth::Removed;
        let mut kinds = ProblemKinds::default();
        kinds.add_if(voters.count < self.wanted, ProblemKinds::MISSING);
        kinds.add_if(any(|p| p.health.state().is_lost()), ProblemKinds::DOWN);
        kinds.add_if(any(|p| p.health.is_pending), ProblemKinds::PENDING);
        kinds.add_if(any(moves_away), ProblemKinds::OFFLINE);
        let is_unplaced = self.is_joint() || voters.count > self.wanted || any(is_unplaced_learner);
        kinds.add_if(is_unplaced || self.has_misplaced_peer(), ProblemKinds::UNPLACED);
        kinds.add_if(!voters.has_majority, ProblemKinds::UNAVAILABLE);
        kinds.add_if(placed < self.replicas, ProblemKinds::MISS_PEER);
        kinds.add_if(placed > self.replicas, ProblemKinds::EXTRA_PEER);
        kinds
    }
}

impl PeerFit {
    /// Sorts surplus voters. The highest value is removed first, by these criteria in order: the peer is
    /// down, its store sends no heartbeats, the peer does not work, its store is being removed, the peer is
    /// not the leader, its store is the fullest.
    pub(crate) fn dispensable(&self) -> impl Ord + use<> {
        (self.weakness(), self.spare())
    }

    /// True when the replica fills a place and can be relied on, so that others should be elsewhere.
    pub(crate) const fn protects(&self) -> bool {
        matches!(self.place, Place::Kept | Place::ToReplace(Cause::ReplaceOfflinePeer))
            && self.rule.is_some()
            && !self.health.store.health.is_dead()
    }

    /// The part of `dispensable` that is about health. It counts more than the location.
    pub(super) fn weakness(&self) -> impl Ord + use<> {
        let health = &self.health;
        (
            self.must_go == Some(Cause::ReplaceDownPeer),
            health.is_silent(),
            health.works() == Some(false),
            health.store.is_offline,
        )
    }

    /// The part of `dispensable` that decides between equally healthy peers.
    pub(super) fn spare(&self) -> impl Ord + use<> {
        (!self.health.leads, self.health.store.load, self.peer.id)
    }
}

impl Surplus {
    pub(super) const fn of(cause: Cause) -> Surplus {
        if matches!(cause, Cause::ReplaceDownPeer) { Surplus::Down } else { Surplus::StoreLeaves }
    }
}
