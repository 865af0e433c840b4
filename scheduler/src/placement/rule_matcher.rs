//! Assigns the peers of a Region to its placement rules. The module `places` then decides which peers stay.
//!
//! This is maximum bipartite matching with augmenting paths (Kuhn's algorithm), in which a rule has as many
//! places as it asks for replicas. A peer that has a place keeps one, although it may move to another rule.
//! So the peers are matched in order of importance, and those that are left over are the ones that the Region
//! can best do without.

use smallvec::{SmallVec, smallvec};

use super::RepairTimes;
use super::fit::{PeerFit, RegionFit, RuleFit};
use super::peer::Reported;
use crate::index::StoreSlot;
use crate::model::PeerRole;
use crate::operator::{Step, TargetRole};
use crate::rules::{ResolvedList, ResolvedRule};

/// Maximum number of exchanges of peers between rules. Each leaves fewer peers in shared locations, so more
/// are hardly ever needed.
const EXCHANGES_MAX: usize = 64;

/// One value per rule.
type PerRule<T> = SmallVec<[T; 2]>;
/// Indexes of peers that have no place yet.
type Waiting = SmallVec<[usize; 8]>;

/// The places of a Region's rules while its peers are assigned to them.
pub(super) struct RuleMatcher<'a> {
    pub(super) region: &'a Reported<'a>,
    pub(super) list: &'a ResolvedList,
    pub(super) times: &'a RepairTimes,
    pub(super) under_way: &'a [Step],
    /// The stores of the peers.
    pub(super) slots: SmallVec<[Option<StoreSlot>; 4]>,
    /// Places without a peer.
    pub(super) free: PerRule<usize>,
    /// Places whose peer has to be replaced.
    pub(super) leaving: PerRule<usize>,
    /// While this is true, witnesses get only places of witnesses, and full replicas only the others.
    matches_witnesses: bool,
}

impl<'a> RuleMatcher<'a> {
    pub fn new(
        region: &'a Reported<'a>,
        list: &'a ResolvedList,
        times: &'a RepairTimes,
        under_way: &'a [Step],
        slots: SmallVec<[Option<StoreSlot>; 4]>,
    ) -> RuleMatcher<'a> {
        let free: PerRule<usize> = list.rules.iter().map(|rule| rule.count).collect();
        let leaving = smallvec![0; free.len()];
        RuleMatcher { region, list, times, under_way, slots, free, leaving, matches_witnesses: false }
    }

    pub fn match_all(mut self, fit: &mut RegionFit) {
        let peers = &mut fit.peers[..];
        self.match_role(peers, PeerRole::Voter);
        self.match_role(peers, PeerRole::Learner);
        if self.list.limits_leaders {
            self.match_leader(peers);
            self.match_next_leader(peers);
            fit.leader_fits = self.leader_fits(peers);
        }
        if self.list.mixes_locations {
            self.spread(peers);
        }
        self.place_voters(peers);
        let empty = self.free.clone();
        self.place_learners(peers, &empty);
        let counts = self.list.rules.iter().zip(empty).zip(&self.free);
        fit.rules = counts
            .map(|((rule, empty), free)| RuleFit {
                role: rule.role,
                is_witness: rule.is_witness,
                empty,
                missing: *free,
            })
            .collect();
        fit.missing =
            fit.rules.iter().filter(|rule| rule.role != TargetRole::Learner).map(|rule| rule.missing).sum();
        fit.classify_witnesses();
    }

    /// Assigns the peers of one role to rules for this role. If there are too few places, the least needed
    /// peers get none.
    fn match_role(&mut self, peers: &mut [PeerFit], role: PeerRole) {
        let waiting: Waiting = (0..peers.len())
            .filter(|at| peers[*at].peer.role == role && !self.is_set_apart(&peers[*at]))
            .collect();
        if self.list.is_configured && waiting.len() <= self.free[0] {
            // The usual case: the only rule has a place for each voter.
            self.free[0] -= waiting.len();
            waiting.iter().for_each(|at| peers[*at].rule = Some(0));
            return;
        }
        let votes = role == PeerRole::Voter;
        if self.list.copies.is_some() {
            // Peers that stay come first. Among them, those come first that need no switch to or from a
            // witness.
            let (staying, leaving) = waiting.iter().copied().partition(|at| peers[*at].must_go.is_none());
            self.match_with_witnesses(peers, staying, votes);
            self.match_with_witnesses(peers, leaving, votes);
        } else {
            self.match_in_order(peers, waiting, votes);
        }
    }

    fn match_with_witnesses(&mut self, peers: &mut [PeerFit], mut waiting: Waiting, votes: bool) {
        self.matches_witnesses = true;
        self.match_in_order(peers, waiting.clone(), votes);
        self.matches_witnesses = false;
        waiting.retain(|at| peers[*at].rule.is_none());
        self.match_in_order(peers, waiting, votes);
    }

    /// Matches the most needed peers first.
    fn match_in_order(&mut self, peers: &mut [PeerFit], mut waiting: Waiting, votes: bool) {
        while !waiting.is_empty() {
            let order = |at: &usize| {
                let peer = &peers[*at];
                let is_removed = self.under_way.iter().any(|step| step.removes(peer.peer.id));
                (is_removed, peer.weakness(), self.crowding(peers, *at), peer.spare())
            };
            let next = (0..waiting.len()).min_by_key(|nth| order(&waiting[*nth])).unwrap_or(0);
            let at = waiting.remove(next);
            self.augment(peers, at, votes, &mut self.untried());
        }
    }

    /// True for a learner that fills no learner's place. An operator promotes it, or a label reserves its
    /// store.
    fn is_set_apart(&self, peer: &PeerFit) -> bool {
        peer.peer.role == PeerRole::Learner
            && (self.list.is_configured || self.under_way.iter().any(|step| step.promotes(peer.peer.id)))
    }

    /// How crowded the location of the peer is, compared with the peers that have a place.
    fn crowding(&self, peers: &[PeerFit], at: usize) -> u64 {
        let Some(rule) = self.list.rules.iter().find(|rule| rule.has_locations()) else { return 0 };
        let Some(store) = self.slots[at] else { return 0 };
        let others = peers.iter().zip(&self.slots).filter(|(other, _)| other.rule.is_some());
        rule.crowding(store, others.filter_map(|(_, slot)| *slot))
    }

    pub(super) fn untried(&self) -> PerRule<bool> {
        smallvec![false; self.free.len()]
    }

    /// Searches depth first for an augmenting path: finds a place for the peer, and moves other peers to
    /// other rules if necessary. Each rule is tried once.
    pub(super) fn augment(
        &mut self,
        peers: &mut [PeerFit],
        at: usize,
        votes: bool,
        tried: &mut PerRule<bool>,
    ) -> bool {
        let (list, store) = (self.list, self.slots[at]);
        let (matches_witnesses, is_witness) = (self.matches_witnesses, peers[at].peer.is_witness);
        let accepts = |rule: &ResolvedRule| {
            rule.votes() == votes
                && list.keeps(rule, store)
                && (!matches_witnesses || rule.is_witness == is_witness)
        };
        // A peer that makes room could have to become a witness, or to stop being one. So a free place comes
        // first.
        if list.copies.is_some() && !matches_witnesses {
            let is_free = |nth: &usize| !tried[*nth] && self.free[*nth] > 0 && accepts(&list.rules[*nth]);
            if let Some(nth) = (0..self.free.len()).find(is_free) {
                self.free[nth] -= 1;
                peers[at].rule = Some(nth);
                return true;
            }
        }
        for (nth, rule) in list.rules.iter().enumerate() {
            if tried[nth] || !accepts(rule) {
                continue;
            }
            tried[nth] = true;
            if self.take_free(nth) || self.move_one(peers, nth, votes, tried) {
                peers[at].rule = Some(nth);
                return true;
            }
        }
        false
    }

    fn take_free(&mut self, rule: usize) -> bool {
        let is_free = self.free[rule] > 0;
        self.free[rule] -= usize::from(is_free);
        is_free
    }

    /// Moves a peer of this rule to another rule.
    fn move_one(
        &mut self,
        peers: &mut [PeerFit],
        rule: usize,
        votes: bool,
        tried: &mut PerRule<bool>,
    ) -> bool {
        (0..peers.len())
            .any(|other| peers[other].rule == Some(rule) && self.augment(peers, other, votes, tried))
    }

    /// Moves the leader to a place from which it may lead, if all others keep a place.
    fn match_leader(&mut self, peers: &mut [PeerFit]) {
        let Some(at) = peers.iter().position(|peer| peer.health.leads) else { return };
        let Some(old) = peers[at].rule else { return };
        let uses_witnesses = self.list.copies.is_some();
        if uses_witnesses && peers[at].peer.is_witness {
            return;
        }
        // Another peer may have to switch to or from a witness only if that frees the leader from a witness's
        // place.
        self.matches_witnesses = uses_witnesses && !self.list.rules[old].is_witness;
        'roles: for role in [TargetRole::Leader, TargetRole::Voter] {
            for (nth, rule) in self.list.rules.iter().enumerate() {
                let is_meant = rule.role == role && !rule.is_witness && self.list.keeps(rule, self.slots[at]);
                if is_meant && (nth == old || self.exchange(peers, at, old, nth)) {
                    break 'roles;
                }
            }
        }
        self.matches_witnesses = false;
    }

    /// If a place for the leader is empty, moves a peer that could lead there from another rule. So when
    /// rules compete for a store, the rule that decides about the leader gets it, and a follower is missing
    /// instead.
    fn match_next_leader(&mut self, peers: &mut [PeerFit]) {
        let list = self.list;
        for role in [TargetRole::Leader, TargetRole::Voter] {
            let is_meant = |nth: usize| list.rules[nth].role == role && !list.rules[nth].is_witness;
            if peers
                .iter()
                .any(|peer| peer.rule.is_some_and(is_meant) && (peer.health.leads || can_lead(peer)))
            {
                return;
            }
            for (at, peer) in peers.iter_mut().enumerate().filter(|(_, peer)| can_lead(peer)) {
                let Some(old) = peer.rule.filter(|old| !list.rules[*old].is_witness) else { continue };
                let is_open = |nth: &usize| {
                    is_meant(*nth) && self.free[*nth] > 0 && list.keeps(&list.rules[*nth], self.slots[at])
                };
                if let Some(new) = (0..list.rules.len()).find(is_open) {
                    self.free[old] += 1;
                    self.free[new] -= 1;
                    peer.rule = Some(new);
                    return;
                }
            }
        }
    }

    fn exchange(&mut self, peers: &mut [PeerFit], at: usize, old: usize, new: usize) -> bool {
        peers[at].rule = None;
        self.free[old] += 1;
        let mut tried = self.untried();
        tried[new] = true;
        let is_done = self.take_free(new) || self.move_one(peers, new, true, &mut tried);
        if !is_done {
            self.free[old] -= 1;
        }
        peers[at].rule = Some(if is_done { new } else { old });
        is_done
    }

    /// Exchanges peers between rules with different location labels while this leaves fewer of them in shared
    /// locations. Otherwise, a move that changes the assignment could make replicas share a location that did
    /// not before.
    fn spread(&self, peers: &mut [PeerFit]) {
        for _ in 0..EXCHANGES_MAX {
            let pairs = (0..peers.len()).flat_map(|one| (0..one).map(move |other| (one, other)));
            let Some((one, other)) =
                pairs.clone().find(|(one, other)| self.are_better_exchanged(peers, *one, *other))
            else {
                return;
            };
            (peers[one].rule, peers[other].rule) = (peers[other].rule, peers[one].rule);
        }
    }

    fn are_better_exchanged(&self, peers: &[PeerFit], one: usize, other: usize) -> bool {
        let rule = |at: usize| peers[at].rule.map(|nth| &self.list.rules[nth]);
        let (Some(ones), Some(others)) = (rule(one), rule(other)) else { return false };
        let leads = self.list.limits_leaders && (peers[one].health.leads || peers[other].health.leads);
        let is_kept = || self.list.keeps(ones, self.slots[other]) && self.list.keeps(others, self.slots[one]);
        let is_same_kind = (ones.votes(), ones.is_witness) == (others.votes(), others.is_witness);
        if leads || !is_same_kind || ones.is_apart_from(others) || !is_kept() {
            return false;
        }
        let crowding = |rule: &ResolvedRule, at: usize| {
            let rest = (0..peers.len()).filter(|at| *at != one && *at != other);
            let compared = rest
                .filter(|at| peers[*at].rule.is_some_and(|nth| rule.is_apart_from(&self.list.rules[nth])));
            self.slots[at].map_or(0, |store| rule.crowding(store, compared.filter_map(|at| self.slots[at])))
        };
        crowding(ones, other) + crowding(others, one) < crowding(ones, one) + crowding(others, other)
    }

    /// False when a working peer should lead instead of the present leader.
    fn leader_fits(&self, peers: &[PeerFit]) -> bool {
        let rule = |peer: &PeerFit| peer.rule.map(|nth| &self.list.rules[nth]);
        let role = |peer: &PeerFit| rule(peer).filter(|rule| !rule.is_witness).map(|rule| rule.role);
        let Some(leader) = peers.iter().find(|peer| peer.health.leads) else { return true };
        let has = |wanted| peers.iter().any(|peer| role(peer) == Some(wanted) && can_lead(peer));
        match role(leader) {
            // The leader cannot become a witness, so even a follower is better.
            None if rule(leader).is_some() && has(TargetRole::Follower) => false,
            Some(TargetRole::Leader) => true,
            Some(TargetRole::Voter) => !has(TargetRole::Leader),
            Some(TargetRole::Follower | TargetRole::Learner) | None => {
                !has(TargetRole::Leader) && !has(TargetRole::Voter)
            }
        }
    }
}

/// True for a working voter with data that stays on its store.
fn can_lead(peer: &PeerFit) -> bool {
    let is_full_voter = peer.peer.role == PeerRole::Voter && !peer.peer.is_witness;
    is_full_voter && peer.must_go.is_none() && peer.health.works() == Some(true)
}
