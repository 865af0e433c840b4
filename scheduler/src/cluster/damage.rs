//! The replicas that stores report as damaged. TiKV names the Regions that overlap a corrupt SST file in each
//! heartbeat. It deletes the file once none of them is left on the store, and panics if that takes longer
//! than an hour. It also panics if the file holds the store's own records, is the third damaged one, or
//! cannot be deleted.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{Peer, RegionId, RegionMeta, StoreId, Time};
use crate::refusal::Refusal;

/// TiKV checks every 10 s whether a corrupt file is free, and a new replica could overlap the file again. So
/// the store gets no replicas for this time in ms after its damaged ones are gone.
const CLEAN_UP_MS: u64 = 20_000;

#[derive(Debug, Default)]
pub(crate) struct Damage {
    /// The Regions in the last heartbeat of each store. No set is empty.
    named: BTreeMap<StoreId, BTreeSet<RegionId>>,
    /// When a store stopped naming Regions.
    ended: BTreeMap<StoreId, Time>,
}

impl Damage {
    /// Records the Regions in a heartbeat, and returns those that the previous one did not name.
    pub fn report(&mut self, store: StoreId, regions: &[RegionId], now: Time) -> Vec<RegionId> {
        let before = self.named.remove(&store).unwrap_or_default();
        if !regions.is_empty() {
            self.named.insert(store, regions.iter().copied().collect());
        } else if !before.is_empty() {
            self.ended.insert(store, now);
        }
        regions.iter().copied().filter(|region| !before.contains(region)).collect()
    }

    pub fn forget(&mut self, store: StoreId) {
        self.named.remove(&store);
        self.ended.remove(&store);
    }

    /// Number of Regions that the store names.
    pub fn count(&self, store: StoreId) -> u64 {
        self.named.get(&store).map_or(0, |regions| regions.len() as u64)
    }

    pub fn affects(&self, region: RegionId, store: StoreId) -> bool {
        self.named.get(&store).is_some_and(|regions| regions.contains(&region))
    }

    /// True when any store names the Region. Quick checks for healthy Regions must ask this, because Region
    /// heartbeats do not show damage.
    pub fn names(&self, region: RegionId) -> bool {
        self.named.values().any(|regions| regions.contains(&region))
    }

    /// The damaged replicas of a Region.
    pub fn peers<'a>(&'a self, region: &'a RegionMeta) -> impl Iterator<Item = Peer> + 'a {
        region.peers.iter().copied().filter(|peer| self.affects(region.id, peer.store))
    }

    /// Checks that the store has no damaged data, and has had time to delete it. The error is `StoreDamaged`.
    pub fn check(&self, store: StoreId, now: Time) -> Result<(), Refusal> {
        let cleans_up = self.ended.get(&store).is_some_and(|ended| now.ms_since(*ended) < CLEAN_UP_MS);
        if cleans_up || self.named.contains_key(&store) { Err(Refusal::StoreDamaged(store)) } else { Ok(()) }
    }
}
