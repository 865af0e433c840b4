//! Checks whether a Region satisfies its placement rules. Without rules, there is one that follows from
//! `max-replicas`.
//!
//! [`fit::fit`] is the only function that decides this. The planner calls it with its own stores. All other
//! code that shows Regions uses a [`Placement`], a copy of the rules and the stores, and gets the same
//! [`RegionFit`]. [`all_voters_stay`] only skips it for the usual healthy Region. Debug builds check that
//! both agree.

mod compliance;
mod fit;
mod kinds;
mod peer;
mod places;
mod rule_matcher;
mod shortage;
#[cfg(test)]
mod tests;
mod witnesses;
mod zones;

pub use fit::{PeerFit, Place, RegionFit, RuleFit, Surplus, Voters};
pub(crate) use fit::{PeerOnStore, fit};
pub use kinds::ProblemKinds;
pub use peer::{PeerHealth, PeerState, StoreStatus};
pub(crate) use peer::{Reported, keeps_voters};
pub use shortage::Shortage;
pub(crate) use zones::Zones;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::config::KeyRange;
use crate::index::{Counters, RegionRef, StoreSlot, UnhealthyPeers};
use crate::model::PeerId;
use crate::rules::{ListNo, PlacementRules, ResolvedList, ResolvedRule, ResolvedRules};
use peer::NOT_YET_KNOWN;

/// The times after which the planner replaces peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RepairTimes {
    /// A peer without contact for this long is replaced.
    pub max_store_down_time_ms: u64,
    /// Time since this planner started. It does not know which learners the previous planner created, so it
    /// gives each of them time to catch up.
    pub planner_age_ms: u64,
}

/// The rules and the stores at one moment. With it, readers on other threads compute the same fits as the
/// planner.
#[derive(Clone, Debug, Default, Eq)]
pub struct Placement {
    rules: Arc<ResolvedRules>,
    times: RepairTimes,
    /// See [`Reported::confirmed_down`].
    confirmed_down: Arc<BTreeSet<PeerId>>,
    /// Indexed by the store numbers of the index.
    stores: Vec<StoreStatus>,
    /// The result of [`StoreStatus::keeps_voters`] for each store. Same indexes.
    keeps_voters: Vec<bool>,
    /// The zones of each rule list, indexed by `ListNo`.
    zones: Vec<Zones>,
}

/// Equal placements give the same result for each Region. The times in them change with each heartbeat and
/// are ignored.
impl PartialEq for Placement {
    fn eq(&self, other: &Self) -> bool {
        self.rules == other.rules && self.has_same_stores(other)
    }
}

impl Placement {
    pub(crate) fn new(
        rules: Arc<ResolvedRules>,
        times: RepairTimes,
        confirmed_down: Arc<BTreeSet<PeerId>>,
        stores: Vec<StoreStatus>,
        zones: Vec<Zones>,
    ) -> Placement {
        let keeps_voters = stores.iter().map(StoreStatus::keeps_voters).collect();
        Placement { rules, times, confirmed_down, keeps_voters, stores, zones }
    }

    /// The key ranges, in key order, outside of which each Region has the same result as with `old`. None if
    /// any Region may have another one.
    pub(crate) fn changed_since(&self, old: &Placement) -> Option<Vec<KeyRange>> {
        self.rules.reassigned_since(&old.rules).filter(|_| self.has_same_stores(old))
    }

    fn has_same_stores(&self, other: &Placement) -> bool {
        let key = |s: &StoreStatus| {
            (s.health.problem(), s.health.problem_of_missed(), s.is_offline, s.is_exclusive)
        };
        self.stores.iter().map(key).eq(other.stores.iter().map(key)) && self.zones == other.zones
    }

    pub(crate) fn store(&self, slot: StoreSlot) -> StoreStatus {
        self.stores.get(usize::from(slot.0)).copied().unwrap_or(NOT_YET_KNOWN)
    }

    /// The fit of a Region with this rule list. None when a quick check shows that the Region satisfies its
    /// rules.
    pub(crate) fn fit_if_unhealthy(
        &self,
        region: &RegionRef<'_>,
        list: ListNo,
        unhealthy_peers: Option<&UnhealthyPeers>,
    ) -> Option<RegionFit> {
        let is_satisfied = unhealthy_peers.is_none() && self.all_voters_stay(region, list);
        let fit = || self.fit(region, list, unhealthy_peers);
        debug_assert!(
            !is_satisfied || fit().kinds() == ProblemKinds::default(),
            "the quick check agrees with the fit"
        );
        (!is_satisfied).then(fit)
    }

    /// Like `fit_if_unhealthy`, but without the quick check.
    pub(crate) fn fit(
        &self,
        region: &RegionRef<'_>,
        list: ListNo,
        unhealthy_peers: Option<&UnhealthyPeers>,
    ) -> RegionFit {
        let on_store = |(peer, slot): (_, &StoreSlot)| {
            let status = self.store(*slot);
            PeerOnStore { peer, slot: Some(*slot), status }
        };
        let peers = region.peers().zip(region.store_slots()).map(on_store);
        let (down, pending) =
            unhealthy_peers.map_or((&[][..], &[][..]), |a| (a.down.as_slice(), a.pending.as_slice()));
        let leader = region.leader().id;
        let size_mib = u64::from(region.counters(Counters::size_kib)).div_ceil(1 << 10);
        let confirmed_down = &self.confirmed_down;
        let region =
            Reported { leader, down, confirmed_down, pending, size_mib, start_key: &[], end_key: &[] };
        fit(&region, self.rules.list(list), &self.times, peers, &[])
    }

    /// True if the Region has several voters in one zone, and another zone has room. False
    /// while its peers change, and when several rules place its voters.
    pub(crate) fn is_crowded(&self, region: &RegionRef<'_>, list: ListNo) -> bool {
        let Some(voters) = region.plain_voters() else { return false };
        self.zones.get(list.index()).is_some_and(|zones| zones.are_crowded(voters))
    }

    pub(crate) fn rules(&self) -> &ResolvedRules {
        &self.rules
    }

    /// The placement rules without the stores. Empty when the configured rule applies to all keys.
    pub(crate) fn written_rules(&self) -> &PlacementRules {
        self.rules.written()
    }

    fn all_voters_stay(&self, region: &RegionRef<'_>, list: ListNo) -> bool {
        let keeps_voters = |slot: StoreSlot| self.keeps_voters.get(usize::from(slot.0)) == Some(&true);
        let stay = |voters: &[StoreSlot]| {
            all_voters_stay(voters, self.rules.list(list), keeps_voters) && !region.has_witness()
        };
        region.plain_voters().is_some_and(stay)
    }
}

/// A quick check that only reads the stores of the voters. It is enough for most Regions. `voters` are all
/// peers of the Region, and `keeps_voters` returns [`StoreStatus::keeps_voters`] for a store.
pub(crate) fn all_voters_stay(
    voters: &[StoreSlot],
    list: &ResolvedList,
    keeps_voters: impl Fn(StoreSlot) -> bool,
) -> bool {
    let keeps = |rule: &ResolvedRule| voters.iter().all(|slot| list.keeps(rule, Some(*slot)));
    voters.len() == list.voters
        && list.plain_rule().is_some_and(keeps)
        && voters.iter().all(|slot| keeps_voters(*slot))
}
