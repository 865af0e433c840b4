//! Remembers for a while where scattered Regions were placed. Clients scatter a group one Region at a time
//! without naming its key range, so the next Region is placed according to how much of the group each store
//! already has.
//!
//! Size and leader balancing leave these Regions alone meanwhile, because a client is about to fill them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::scatter_queue::ScatterQueue;
use crate::model::{RegionId, StoreId, Time};
use crate::refusal::Refusal;

/// A group is forgotten this long after its last Region was scattered, in ms. tikv/pd has the same time.
const GROUP_MS: u64 = 180_000;
/// Maximum number of groups and Regions that are remembered. The group that was not used for the longest time
/// goes first.
const GROUPS_MAX: usize = 1_024;
const REGIONS_MAX: usize = 65_536;

/// The replicas and leaders of a group that were put on one store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupShare {
    pub replicas: u64,
    pub leaders: u64,
}

#[derive(Debug, Default)]
struct ScatterGroup {
    shares: BTreeMap<StoreId, GroupShare>,
    used: Time,
}

#[derive(Debug)]
struct Scattered {
    group: Arc<str>,
    stores: Vec<StoreId>,
    leader: StoreId,
    /// False once a store has joined that the scatter could not consider.
    is_held: bool,
}

/// The groups that were scattered recently. A Region belongs to the last group with which it was scattered.
#[derive(Debug, Default)]
pub(crate) struct ScatterGroups {
    groups: BTreeMap<Arc<str>, ScatterGroup>,
    regions: BTreeMap<RegionId, Scattered>,
    pub queue: ScatterQueue,
}

impl ScatterGroups {
    /// The replicas and leaders of the group that were put on the store.
    pub fn share(&self, group: &str, store: StoreId) -> GroupShare {
        self.groups.get(group).and_then(|group| group.shares.get(&store)).copied().unwrap_or_default()
    }

    /// True while the balance leaves the Region where the scatter has put it.
    pub fn holds(&self, region: RegionId, now: Time) -> bool {
        self.check_balance(region, now).is_err()
    }

    /// Checks that no recent scatter keeps the balance from moving the Region. The error is `ScatterQueued`
    /// or `RecentlyScattered`.
    pub fn check_balance(&self, region: RegionId, now: Time) -> Result<(), Refusal> {
        if self.queue.contains(region) {
            return Err(Refusal::ScatterQueued(region));
        }
        let held = self.regions.get(&region).filter(|scattered| scattered.is_held);
        let group = held.and_then(|scattered| self.groups.get(&scattered.group));
        match group.map_or(0, |group| GROUP_MS.saturating_sub(now.ms_since(group.used))) {
            0 => Ok(()),
            left_ms => Err(Refusal::RecentlyScattered { region, left_ms }),
        }
    }

    /// The Regions that the balance leaves where the scatter has put them.
    pub fn held(&self, now: Time) -> impl Iterator<Item = RegionId> + '_ {
        self.regions.keys().copied().filter(move |region| self.holds(*region, now))
    }

    /// Lets the balance move all Regions again, because a store has joined. Otherwise it would fill that
    /// store with other Regions only. The Regions still count for their groups.
    pub fn release_all(&mut self) {
        self.regions.values_mut().for_each(|scattered| scattered.is_held = false);
    }

    /// Prepares to scatter a Region: forgets where it was put before, and all old groups.
    pub fn forget(&mut self, region: RegionId, now: Time) {
        if let Some(old) = self.regions.remove(&region)
            && let Some(group) = self.groups.get_mut(&old.group)
        {
            group.count(&old, |number| *number = number.saturating_sub(1));
        }
        if self.groups.values().any(|group| group.is_old(now)) {
            self.groups.retain(|_, group| !group.is_old(now));
            self.regions.retain(|_, scattered| self.groups.contains_key(&scattered.group));
        }
    }

    /// Remembers where a Region of the group is put. Call [`Self::forget`] first.
    pub fn put(&mut self, name: &str, region: RegionId, stores: Vec<StoreId>, leader: StoreId, now: Time) {
        while self.regions.len() >= REGIONS_MAX
            || self.groups.len() >= GROUPS_MAX && !self.groups.contains_key(name)
        {
            self.forget_oldest();
        }
        let group: Arc<str> = name.into();
        let scattered = Scattered { group: Arc::clone(&group), stores, leader, is_held: true };
        let group = self.groups.entry(group).or_default();
        group.count(&scattered, |number| *number += 1);
        group.used = now;
        self.regions.insert(region, scattered);
    }

    fn forget_oldest(&mut self) {
        let oldest = self.groups.iter().min_by_key(|(_, group)| group.used).map(|(name, _)| Arc::clone(name));
        if let Some(name) = oldest {
            self.groups.remove(&name);
            self.regions.retain(|_, scattered| scattered.group != name);
        }
    }
}

impl ScatterGroup {
    fn is_old(&self, now: Time) -> bool {
        now.ms_since(self.used) >= GROUP_MS
    }

    /// Changes the numbers of all stores that hold the Region.
    fn count(&mut self, region: &Scattered, change: impl Fn(&mut u64)) {
        for store in &region.stores {
            change(&mut self.shares.entry(*store).or_default().replicas);
        }
        change(&mut self.shares.entry(region.leader).or_default().leaders);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(groups: &mut ScatterGroups, name: &str, region: u64, at: u64) {
        groups.forget(RegionId(region), Time(at));
        groups.put(name, RegionId(region), vec![StoreId(1), StoreId(2)], StoreId(2), Time(at));
    }

    #[test]
    fn a_region_counts_once_and_only_in_its_last_group() {
        let mut groups = ScatterGroups::default();
        put(&mut groups, "a", 1, 0);
        put(&mut groups, "a", 1, 0);
        put(&mut groups, "a", 2, 0);
        assert_eq!(groups.share("a", StoreId(2)), GroupShare { replicas: 2, leaders: 2 });
        assert_eq!(groups.share("a", StoreId(1)), GroupShare { replicas: 2, leaders: 0 });
        put(&mut groups, "b", 1, 0);
        assert_eq!(groups.share("a", StoreId(2)), GroupShare { replicas: 1, leaders: 1 });
        assert_eq!(groups.share("b", StoreId(2)), GroupShare { replicas: 1, leaders: 1 });
    }

    #[test]
    fn groups_are_forgotten_after_a_while() {
        let mut groups = ScatterGroups::default();
        put(&mut groups, "a", 1, 0);
        put(&mut groups, "b", 2, 1_000);
        assert!(groups.holds(RegionId(1), Time(GROUP_MS - 1)) && !groups.holds(RegionId(1), Time(GROUP_MS)));
        put(&mut groups, "b", 3, GROUP_MS);
        assert_eq!(groups.share("a", StoreId(1)), GroupShare::default());
        assert_eq!((groups.groups.len(), groups.regions.len()), (1, 2));
    }

    #[test]
    fn the_memory_is_limited() {
        let mut groups = ScatterGroups::default();
        for n in 0..=GROUPS_MAX as u64 {
            put(&mut groups, &n.to_string(), n + 1, n);
        }
        assert_eq!((groups.groups.len(), groups.regions.len()), (GROUPS_MAX, GROUPS_MAX));
        assert!(!groups.holds(RegionId(1), Time(0)) && groups.holds(RegionId(2), Time(0)));
    }
}
