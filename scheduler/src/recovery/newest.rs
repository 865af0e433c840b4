//! Derives the newest state of each Region from the reports of the surviving stores.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;

use super::ReplicaReport;
use crate::config::KeyRange;
use crate::model::{RegionId, RegionMeta, StoreId};

pub(super) struct Newest<'a> {
    replicas: BTreeMap<RegionId, Vec<(StoreId, &'a ReplicaReport)>>,
    /// By start key. They never overlap: a Region with a lower version than its neighbour does not know a
    /// split or merge yet, and is left out.
    regions: BTreeMap<Bytes, &'a RegionMeta>,
}

impl<'a> Newest<'a> {
    pub fn of(reports: &'a BTreeMap<StoreId, Vec<ReplicaReport>>) -> Newest<'a> {
        let mut replicas: BTreeMap<RegionId, Vec<(StoreId, &'a ReplicaReport)>> = BTreeMap::new();
        for (store, reported) in reports {
            for replica in reported {
                replicas.entry(replica.region.id).or_default().push((*store, replica));
            }
        }
        let mut newest: Vec<&'a RegionMeta> = Vec::with_capacity(replicas.len());
        for of_region in replicas.values() {
            let complete = of_region.iter().filter(|(_, replica)| !replica.is_incomplete);
            newest.extend(complete.map(|(_, replica)| &replica.region).max_by_key(|region| age(region)));
        }
        newest.sort_by_key(|region| Reverse((age(region), region.id)));
        let mut regions = BTreeMap::new();
        for region in newest {
            if is_free(&regions, region) {
                regions.insert(region.start_key.clone(), region);
            }
        }
        Newest { replicas, regions }
    }

    /// Leaves these Regions out, so that their keys are holes.
    pub fn without(mut self, is_lost: impl Fn(&RegionMeta) -> bool) -> Newest<'a> {
        self.regions.retain(|_, region| !is_lost(region));
        self
    }

    /// The Regions in the order of their keys.
    pub fn regions(&self) -> impl Iterator<Item = &'a RegionMeta> {
        self.regions.values().copied()
    }

    /// The replica with the newest log. Among equal ones, a voter comes first, and a witness last. A witness
    /// with a newer log must lead, because it would not vote for the others.
    ///
    /// A replica that the Region has removed does not count. Its term can be the highest, because it
    /// campaigns in vain.
    pub fn best_of(&self, region: &RegionMeta) -> Option<(StoreId, &'a ReplicaReport)> {
        let of_region = self.replicas.get(&region.id)?.iter().copied();
        let members = of_region
            .filter(|(store, replica)| !replica.is_incomplete && replica.is_member_of(region, *store));
        let has_data = |store: StoreId| region.peer_on(store).is_none_or(|peer| !peer.is_witness);
        members.max_by_key(|(store, replica)| {
            (replica.log, replica.votes(*store), has_data(*store), Reverse(*store))
        })
    }

    /// The store among these whose replica has the newest log. `None` if no replica on them can vote.
    pub fn newest_among(&self, region: RegionId, stores: &[StoreId]) -> Option<StoreId> {
        let of_region = self.replicas.get(&region)?.iter();
        let running = of_region.filter(|(store, replica)| {
            stores.contains(store) && !replica.is_incomplete && replica.log.last > 0
        });
        running.max_by_key(|(store, replica)| (replica.log, Reverse(*store))).map(|(store, _)| *store)
    }

    /// The store whose replica leads without the lost voters.
    pub fn led_without_majority(&self, region: RegionId) -> Option<StoreId> {
        let of_region = self.replicas.get(&region)?;
        of_region.iter().find(|(_, replica)| replica.leads_without_majority).map(|(store, _)| *store)
    }

    /// Whether the store has reported a replica of the Region.
    pub fn has_replica(&self, region: RegionId, store: StoreId) -> bool {
        self.replicas.get(&region).into_iter().flatten().any(|(on, _)| *on == store)
    }

    /// Whether the Region's replica on this store has lost entries.
    pub fn has_lost_entries(&self, region: RegionId, store: StoreId) -> bool {
        let of_region = self.replicas.get(&region).into_iter().flatten();
        of_region.filter(|(on, _)| *on == store).any(|(_, replica)| replica.lost_entries)
    }

    /// Whether any replica leads without a majority.
    pub fn is_any_forced(&self) -> bool {
        self.replicas.values().flatten().any(|(_, replica)| replica.leads_without_majority)
    }

    /// The keys without a Region, from left to right.
    pub fn holes(&self) -> Vec<KeyRange> {
        let mut holes = Vec::new();
        // `None` once the end of the key space is reached.
        let mut from = Some(Bytes::new());
        for (start, region) in &self.regions {
            if let Some(start_key) = from.filter(|from| from < start) {
                holes.push(KeyRange { start_key, end_key: start.clone() });
            }
            from = Some(region.end_key.clone()).filter(|end| !end.is_empty());
        }
        holes.extend(from.map(|start_key| KeyRange { start_key, end_key: Bytes::new() }));
        holes
    }

    /// The replicas that have keys of these holes. They are older than the Regions around the holes, are
    /// incomplete, or belong to a Region without a full replica.
    pub fn old_replicas(&self, holes: &[KeyRange]) -> Vec<(StoreId, &'a ReplicaReport)> {
        let is_old = |region: &RegionMeta| {
            let is_before = |hole: &KeyRange| !hole.end_key.is_empty() && hole.end_key <= region.start_key;
            let next = holes.get(holes.partition_point(is_before));
            next.is_some_and(|hole| reaches(region, &hole.start_key))
        };
        let all = self.replicas.values().flatten().copied();
        all.filter(|(_, replica)| is_old(&replica.region)).collect()
    }

    /// The highest version of all replicas.
    pub fn version(&self) -> u64 {
        let versions = self.replicas.values().flatten().map(|(_, replica)| replica.region.epoch.version);
        versions.max().unwrap_or_default()
    }
}

fn age(region: &RegionMeta) -> (u64, u64) {
    (region.epoch.version, region.epoch.conf_ver)
}

/// Whether the Region shares no key with those that are in the map.
fn is_free(regions: &BTreeMap<Bytes, &RegionMeta>, region: &RegionMeta) -> bool {
    let before = regions.range(..=region.start_key.clone()).next_back();
    let behind = regions.range(region.start_key.clone()..).next();
    let overlaps =
        |other: &RegionMeta| reaches(other, &region.start_key) && reaches(region, &other.start_key);
    !before.into_iter().chain(behind).any(|(_, other)| overlaps(other))
}

/// Whether the Region ends after `key`.
pub(super) fn reaches(region: &RegionMeta, key: &Bytes) -> bool {
    region.end_key.is_empty() || *key < region.end_key
}
