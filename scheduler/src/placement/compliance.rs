//! Decides whether the replicas of a Region are where its placement rules require. Users wait for this before
//! they shut down a data centre, so every constraint counts, but the health of the replicas does not.

use super::{PeerFit, Place, Placement};
use crate::index::{RegionRef, StoreSlot};
use crate::model::PeerRole;
use crate::operator::TargetRole;

impl Placement {
    /// True when each place of the rules has a peer in the right role on an allowed store, the Region has no
    /// other peer, the right peer leads, and no other rules apply to a part of the Region.
    pub(crate) fn is_followed_by(&self, region: &RegionRef<'_>) -> bool {
        self.complies(region, false)
    }

    /// Like [`Self::is_followed_by`], but it accepts what every move causes: spare peers on allowed stores,
    /// and a joint state.
    pub(crate) fn is_followed_apart_from_moves(&self, region: &RegionRef<'_>) -> bool {
        self.complies(region, true)
    }

    fn complies(&self, region: &RegionRef<'_>, accepts_moves: bool) -> bool {
        let written = self.rules.written();
        if self.rules.are_written() && written.crosses(&region.start_key(), &region.end_key()) {
            return false;
        }
        let list = self.rules.list_of(region);
        if self.all_voters_stay(region, list) {
            return true;
        }
        let (list, fit) = (self.rules.list(list), self.fit(region, list, None));
        if fit.is_joint() {
            return accepts_moves;
        }
        let rule_of = |peer: &PeerFit| peer.rule.and_then(|nth| list.rules.get(nth));
        // A misplaced voter fills a place until it is replaced, so having a rule is not enough.
        let is_placed = |(of, store): (&PeerFit, &StoreSlot)| match (of.place, rule_of(of)) {
            (Place::KeptApart, _) => true,
            (Place::Kept | Place::ToReplace(_), Some(rule)) => {
                list.keeps(rule, Some(*store))
                    && rule.votes() == (of.peer.role == PeerRole::Voter)
                    && rule.is_witness == of.peer.is_witness
            }
            (Place::Kept | Place::ToReplace(_), None) => false,
            (_, _) => accepts_moves && list.rules.iter().any(|rule| list.keeps(rule, Some(*store))),
        };
        // Unlike the checker, this does not accept another leader while the wanted one cannot take over.
        let names_leader = list.rules.iter().any(|rule| rule.role == TargetRole::Leader);
        let leading_role = if names_leader { TargetRole::Leader } else { TargetRole::Voter };
        let leader_rule = fit.peers().iter().find(|peer| peer.health.leads).and_then(rule_of);
        fit.rules().iter().all(|rule| rule.empty == 0)
            && fit.peers().iter().zip(region.store_slots()).all(is_placed)
            && (!list.limits_leaders
                || leader_rule.is_some_and(|rule| rule.role == leading_role && !rule.is_witness))
    }
}
