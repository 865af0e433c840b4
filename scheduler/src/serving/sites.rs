//! Counts the Regions by how they are spread over two data centres, for DR Auto-Sync.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use super::needs::{Needs, PeerSet, is_copy};
use super::{NAMED_MAX, Purpose, Replica, Replicas, Serving};
use crate::index::RegionRef;
use crate::model::{PeerRole, RegionId, StoreHealth, StoreId};

/// The data centres, and what the stores have been told about them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sites {
    /// Stores with the same value of the label have the same number. Those without the label have none.
    pub of_stores: BTreeMap<StoreId, usize>,
    pub dr: BTreeSet<StoreId>,
    /// TiKV sends Raft messages only to these stores, unless there are none.
    pub available: BTreeSet<StoreId>,
    /// No write waits for a second data centre.
    pub is_async: bool,
}

/// A replica is *lost* once it has been out of reach for `wait-store-timeout`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteCensus {
    /// Regions with a quorum that have a working voter in only one data centre.
    pub waiting: u64,
    /// Regions that would have a quorum if DR were not frozen.
    pub frozen_out: u64,
    /// The stores for which the Regions of both kinds wait.
    pub awaited: BTreeSet<StoreId>,
    /// For how long the first of them has been out of reach, in ms.
    pub waited_ms: u64,
    /// Regions with a quorum whose voters in one data centre are all lost.
    pub blocked: u64,
    /// Regions that would be blocked, or are, because of a store on hold.
    pub held: u64,
    /// Regions that are not proven to have a working voter in two data centres.
    pub unproven: u64,
    /// Those among them that wait for a store to send heartbeats.
    pub silent: u64,
    /// Regions that need DR's running stores, for their quorum or for a repair.
    pub needing_dr: u64,
    /// Regions without a voter that keeps their data in DR.
    pub outside_dr: NamedRegions,
    /// Regions whose voters are all in DR.
    pub only_in_dr: NamedRegions,
    /// Key ranges without a known Region.
    pub holes: u64,
    /// Regions that one more failed store could block.
    pub fragile: u64,
    /// The stores outside of DR that are not lost.
    pub primary: BTreeSet<StoreId>,
    /// The stores with voters that are not lost. Only these can lead, so no state waits for the others to
    /// confirm it.
    pub voting: BTreeSet<StoreId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedRegions {
    pub count: u64,
    /// The first of them in key order.
    pub first: Vec<RegionId>,
}

impl NamedRegions {
    fn add(&mut self, region: RegionId) {
        self.count += 1;
        self.first.extend((self.first.len() < NAMED_MAX).then_some(region));
    }
}

impl Sites {
    pub(super) fn is_listed(&self, store: StoreId) -> bool {
        self.available.is_empty() || self.available.contains(&store)
    }
}

impl Serving {
    /// A new leader gives each store the whole of `timeout_ms`, but takes none for working before it reports.
    #[must_use]
    pub fn census(&self, timeout_ms: u64) -> SiteCensus {
        let Some(sites) = &self.sites else { return SiteCensus::default() };
        let running = self.stores.iter().filter(|(_, store)| {
            store.status.health != StoreHealth::Removed && store.awaited_ms < timeout_ms
        });
        let (dr, primary): (BTreeSet<StoreId>, _) =
            running.map(|(id, _)| id).partition(|id| sites.dr.contains(id));
        let can_repair = dr.iter().any(|id| self.stores[id].status.health.sends_heartbeats());

        let mut census = SiteCensus { primary, ..SiteCensus::default() };
        self.visit(None, || true, |region| self.count(&region, sites, timeout_ms, can_repair, &mut census));
        let holes = self.reader.batches().map(|batch| batch.holes().count() as u64).sum::<u64>();
        SiteCensus { unproven: census.unproven + holes, silent: census.silent + holes, holes, ..census }
    }

    /// Visits the Regions with voters both inside and outside of DR, in key order. The others have nothing to
    /// catch up with, and TiKV never confirms those in a single data centre.
    pub fn visit_in_both_sites(&self, mut visit: impl FnMut(&RegionRef<'_>)) {
        let Some(sites) = &self.sites else { return };
        for batch in self.reader.batches() {
            for region in batch.entries().flatten() {
                let needs = Needs::of(region.peers().collect::<SmallVec<[_; 6]>>().iter().copied());
                let side = |is_dr| PeerSet::of(region.peers(), |it| sites.dr.contains(&it.store) == is_dr);
                if needs.has_voter_in(side(true)) && needs.has_voter_in(side(false)) {
                    visit(&region);
                }
            }
        }
    }

    fn count(
        &self,
        region: &Replicas<'_>,
        sites: &Sites,
        timeout_ms: u64,
        can_repair: bool,
        census: &mut SiteCensus,
    ) {
        let needs = self.needs(region);
        let has_quorum = |peers| needs.are_met(Purpose::Quorum, peers);
        let spans = |peers| needs.are_met(Purpose::TwoSites, peers);
        let in_dr = region.that(|it| sites.dr.contains(&it.peer.store));
        let voters = region.that(|it| it.peer.role != PeerRole::Learner);
        let held = voters & region.that(Replica::is_held);
        let kept = region.that(|it| self.out_of_reach_ms(it) < timeout_ms);
        let working = kept - region.that(Replica::has_failed);
        let running = region.that(|it| it.store.is_some_and(|store| store.awaited_ms < timeout_ms));
        let heard = running & region.that(|it| it.health().sends_heartbeats());
        let given_up =
            region.that(|it| it.health().is_dead() || it.store.is_some_and(|it| it.status.is_offline));

        census.blocked += u64::from(has_quorum(kept) && !spans(kept));
        census.held += u64::from(!held.is_empty() && has_quorum(kept - held) && !spans(kept - held));
        census.unproven += u64::from(!spans((working & heard) - held));
        census.silent += u64::from(!spans(heard));
        census.needing_dr += u64::from(!has_quorum(kept - in_dr) || can_repair && !spans(voters - given_up));
        if !needs.has_voter_in(in_dr & region.that(|it| is_copy(it.peer))) {
            census.outside_dr.add(region.id);
        } else if !needs.has_voter_in(voters - in_dr) {
            census.only_in_dr.add(region.id);
        }
        census.fragile +=
            u64::from(needs.iter().any(|it| it.purpose == Purpose::TwoSites && it.spare(working) == 0));
        census.voting.extend((voters & running).pick(&region.all).map(|it| it.peer.store));

        let unlisted = region.that(|it| it.is_unlisted);
        let (count, lacking, left) = match (has_quorum(working), has_quorum(working - unlisted)) {
            (true, false) => (&mut census.frozen_out, Purpose::Quorum, working - unlisted),
            (true, true) if !spans(working) => (&mut census.waiting, Purpose::TwoSites, working),
            (true | false, _) => return,
        };
        *count += 1;
        for need in needs.iter().filter(|it| it.purpose == lacking && it.spare(left) < 0) {
            let missing = || (need.among - working).pick(&region.all);
            census.awaited.extend(missing().map(|it| it.peer.store));
            let waited_ms = missing().map(|it| self.out_of_reach_ms(it)).min().unwrap_or(0);
            census.waited_ms = census.waited_ms.max(waited_ms);
        }
    }

    /// A single report proves nothing, because a new Region leader can call a healthy peer down.
    fn out_of_reach_ms(&self, replica: &Replica<'_>) -> u64 {
        let silent_ms = replica.store.map_or(self.now.ms_since(self.began), |store| store.awaited_ms);
        let reported_ms = self.missed.get(&replica.peer.id).copied().max(replica.partitioned_ms);
        silent_ms.max(reported_ms.unwrap_or(0))
    }
}
