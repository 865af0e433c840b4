//! Decides what becomes of each peer once the peers are assigned to rules: whether it stays, is replaced or
//! removed, and which learners become voters.

use smallvec::SmallVec;

use super::fit::{PeerFit, Place, Surplus};
use super::rule_matcher::RuleMatcher;
use crate::index::StoreSlot;
use crate::model::PeerRole;
use crate::operator::{Cause, Step};
use crate::rules::ResolvedRule;

impl RuleMatcher<'_> {
    pub(super) fn place_voters(&mut self, peers: &mut [PeerFit]) {
        let mut left: SmallVec<[usize; 4]> = SmallVec::new();
        for (at, peer) in peers.iter_mut().enumerate().filter(|(_, peer)| peer.peer.role == PeerRole::Voter) {
            match (peer.rule, peer.must_go) {
                (None, _) => left.push(at),
                (Some(rule), Some(cause)) => {
                    peer.place = Place::ToReplace(cause);
                    self.leaving[rule] += 1;
                }
                (Some(_), None) => peer.place = Place::Kept,
            }
        }
        left.sort_by_key(|at| peers[*at].dispensable());
        for at in left {
            peers[at].place = self.place_left_voter(peers, at);
        }
    }

    /// The place of a voter on a store where no rule asks for a voter.
    fn place_left_voter(&mut self, peers: &mut [PeerFit], at: usize) -> Place {
        let must_go = peers[at].must_go;
        if !self.list.is_configured
            && must_go.is_none()
            && self.augment(peers, at, false, &mut self.untried())
        {
            return Place::Demoting;
        }
        // Until another voter replaces it, its vote and its data are needed.
        let held = (0..self.free.len()).find(|rule| self.list.rules[*rule].votes() && self.free[*rule] > 0);
        match held {
            Some(rule) => {
                self.free[rule] -= 1;
                self.leaving[rule] += 1;
                peers[at].rule = Some(rule);
                Place::ToReplace(must_go.unwrap_or(Cause::ReplaceMisplacedPeer))
            }
            None => Place::Surplus(must_go.map_or(Surplus::ExtraVoter, Surplus::of)),
        }
    }

    /// `empty` are the places without a peer before learners are prepared for them.
    pub(super) fn place_learners(&mut self, peers: &mut [PeerFit], empty: &[usize]) {
        for at in 0..peers.len() {
            let learner = &peers[at];
            if learner.peer.role != PeerRole::Learner {
                continue;
            }
            let (place, rule) = match (learner.rule, learner.must_go) {
                (Some(_), Some(cause)) => (Place::ToReplace(cause), learner.rule),
                (Some(_), None) => (Place::Kept, learner.rule),
                (None, _) => {
                    let rule =
                        self.voters_rule(peers, at, empty).or_else(|| self.replaced_learner(peers, at));
                    let place = self.place_left_learner(learner, rule.is_some());
                    (place, rule.filter(|_| matches!(place, Place::Joining | Place::CatchingUp)))
                }
            };
            if let Some(rule) = rule.filter(|_| learner.rule.is_none()) {
                self.free[rule] = self.free[rule].saturating_sub(1);
            }
            (peers[at].place, peers[at].rule) = (place, rule);
        }
    }

    /// A rule that needs a voter on the store of this learner. Preferably one for which no other learner is
    /// prepared.
    fn voters_rule(&self, peers: &[PeerFit], at: usize, empty: &[usize]) -> Option<usize> {
        let needs = |nth: &usize| {
            let rule = &self.list.rules[*nth];
            let is_open = rule.votes() && empty[*nth] + self.leaving[*nth] > 0;
            // With several leaving voters, it is not known which one the learner replaces.
            let replaces = empty[*nth] == 0 && self.leaving.iter().sum::<usize>() == 1;
            is_open
                && (rule.is_witness || !self.is_witness(&peers[at]))
                && self.list.keeps(rule, self.slots[at])
                && self.is_isolated(rule, peers, at, replaces)
        };
        let open = || (0..self.free.len()).filter(needs);
        open().find(|nth| self.free[*nth] > 0).or_else(|| open().next())
    }

    /// A rule for learners whose learner leaves its store, so that this one can replace it.
    fn replaced_learner(&self, peers: &[PeerFit], at: usize) -> Option<usize> {
        (0..self.free.len()).find(|nth| {
            let rule = &self.list.rules[*nth];
            let leaves = |p: &PeerFit| p.rule == Some(*nth) && p.must_go == Some(Cause::ReplaceOfflinePeer);
            let is_enough = rule.is_witness || !self.is_witness(&peers[at]);
            !rule.votes() && is_enough && self.list.keeps(rule, self.slots[at]) && peers.iter().any(leaves)
        })
    }

    fn is_witness(&self, of: &PeerFit) -> bool {
        self.list.copies.is_some() && of.peer.is_witness
    }

    /// True when the isolation level of the rule allows another replica on the store of this peer. With
    /// `replaces`, the peer takes the place of the voter that has to leave, so that one does not count.
    fn is_isolated(&self, rule: &ResolvedRule, peers: &[PeerFit], at: usize, replaces: bool) -> bool {
        let Some(store) = self.slots[at].filter(|_| rule.isolation_levels > 0) else { return true };
        let is_near = |other: StoreSlot| other != store && rule.shared(store, other) >= rule.isolation_levels;
        let voters = peers.iter().zip(&self.slots).filter(|(other, _)| other.peer.role == PeerRole::Voter);
        let mut near = voters.filter(|(_, slot)| slot.is_some_and(is_near)).map(|(other, _)| other);
        let is_replaced = |other: &PeerFit| replaces && matches!(other.place, Place::ToReplace(_));
        // Without written rules, a replacement may stay in a location that was shared before.
        (self.list.is_configured && near.clone().any(is_replaced))
            || near.all(|other| is_replaced(other) || !other.protects())
    }

    /// The place of a learner without a learner's place. `is_needed` is true when it could become a voter.
    fn place_left_learner(&self, learner: &PeerFit, is_needed: bool) -> Place {
        let health = &learner.health;
        let works = health.works() == Some(true);
        let may_catch_up = || {
            self.times.planner_age_ms < Step::AddLearner(learner.peer).limit_ms(self.region.size_mib)
                && health.is_unhealthy()
                && !health.is_silent()
        };
        if self.list.is_configured && health.store.is_exclusive && !health.store.is_offline {
            Place::KeptApart
        } else if let Some(cause) = learner.must_go {
            Place::Surplus(Surplus::of(cause))
        } else if self.under_way.iter().any(|step| step.promotes(learner.peer.id)) {
            if works { Place::Joining } else { Place::CatchingUp }
        } else if !is_needed {
            Place::Surplus(Surplus::NoPlace)
        } else if health.store.is_held {
            Place::Surplus(Surplus::Silent)
        } else if works {
            Place::Joining
        } else if may_catch_up() {
            Place::CatchingUp
        } else if health.store.health.sends_heartbeats() {
            Place::Surplus(Surplus::Behind)
        } else {
            Place::Surplus(Surplus::Silent)
        }
    }
}
