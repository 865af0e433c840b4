//! How much data each disk has room for. Regions report other sizes than they take on disk, because their
//! data is compressed, and logs and garbage lie beside it. What a store holds counts with the space that it
//! really takes there, and what it may still get counts with the mean of the cluster.

use std::collections::VecDeque;

use super::{Cluster, Store};
use crate::index::StoreLists;
use crate::model::Time;
use crate::store_map::StoreMap;

/// A store frees the space of removed replicas only by compacting. For this long, in ms, space that it still
/// uses does not count as a sign that its remaining data compresses badly. It would give away too much
/// otherwise.
const FREEING_MS: u64 = 10 * 60_000;
/// Space counts as used for good once all heartbeats of this time in ms have shown it, because compactions take
/// more for a moment. A longer time would delay the relief of a disk that is really filling up.
const LASTING_MS: u64 = 75_000;

/// The room on each disk at its recent heartbeats, the oldest first.
pub(super) type RecentCaps = StoreMap<VecDeque<(Time, u64)>>;

/// Ratio between the sizes that Regions report and the space on disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Density {
    regions_kib: u128,
    disk_kib: u128,
}

/// What a store held at one time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskUse {
    weight_kib: u64,
    disk_bytes: u64,
    at: Time,
}

impl Density {
    pub(super) const UNKNOWN: Density = Density { regions_kib: 1, disk_kib: 1 };

    /// The weight in KiB of Regions that take this many bytes on disk.
    fn weight_kib(self, disk_bytes: u64) -> u64 {
        u64::try_from(u128::from(disk_bytes >> 10) * self.regions_kib / self.disk_kib).unwrap_or(u64::MAX)
    }

    /// The bytes on disk of Regions with this weight.
    pub fn disk_bytes(self, weight_kib: u64) -> u64 {
        let disk_kib = u128::from(weight_kib) * self.disk_kib / self.regions_kib;
        u64::try_from(disk_kib << 10).unwrap_or(u64::MAX)
    }
}

impl DiskUse {
    fn is_denser_than(self, other: DiskUse) -> bool {
        u128::from(self.disk_bytes) * u128::from(other.weight_kib)
            > u128::from(other.disk_bytes) * u128::from(self.weight_kib)
    }
}

impl Cluster {
    /// Notes what the stores hold now. Reading all of them for each new replica would take too long.
    pub fn measure_disks(&mut self, now: Time) {
        let mut all = Density { regions_kib: 0, disk_kib: 0 };
        for store in self.stores.iter_mut().filter(|store| store.stats.capacity_bytes > 0) {
            let weight_kib = self.index.store(store.meta.id).map_or(0, StoreLists::weight_kib);
            let new = DiskUse { weight_kib, disk_bytes: store.own_bytes(), at: now };
            let is_freeing = |old: &DiskUse| {
                new.weight_kib < old.weight_kib
                    && new.is_denser_than(*old)
                    && now.ms_since(old.at) < FREEING_MS
            };
            store.disk_use = store.disk_use.filter(is_freeing).or(Some(new));
            if store.exclusive_label().is_none() {
                all.regions_kib += u128::from(weight_kib);
                all.disk_kib += u128::from(new.disk_bytes >> 10);
            }
        }
        self.density = if all.regions_kib == 0 || all.disk_kib == 0 { Density::UNKNOWN } else { all };

        for store in self.stores.iter() {
            let Some((heard, cap)) = store.last_heartbeat.zip(self.disk_cap_kib(store)) else { continue };
            // Until a new planner has watched for long enough, each disk may have had room for what it holds.
            let held = (self.began, store.disk_use.map_or(0, |it| it.weight_kib));
            let caps = self.recent_caps.get_or_insert_with(store.meta.id, || VecDeque::from([held]));
            caps.retain(|(at, _)| *at != heard && now.ms_since(*at) < LASTING_MS);
            caps.push_back((heard, cap));
        }
    }

    /// The weight that the store's disk has room for, in KiB. None when the disk size is unknown.
    pub fn disk_cap_kib(&self, store: &Store) -> Option<u64> {
        let allowed = store.allowed_bytes(&self.config)?;
        let (weight_kib, used) = store.disk_use.map_or((0, 0), |it| (it.weight_kib, it.disk_bytes));
        Some(match allowed.checked_sub(used) {
            Some(room) => weight_kib.saturating_add(self.density.weight_kib(room)),
            None => (u128::from(weight_kib) * u128::from(allowed) / u128::from(used)) as u64,
        })
    }

    /// The highest [`Cluster::disk_cap_kib`] of the store's recent heartbeats.
    pub fn lasting_cap_kib(&self, store: &Store) -> Option<u64> {
        let recent = self.recent_caps.get(store.meta.id).into_iter().flatten();
        Some(recent.map(|(_, cap)| *cap).fold(self.disk_cap_kib(store)?, u64::max))
    }

    /// True unless a replica of this weight would take the store beyond the room on its disk.
    pub fn has_room(&self, store: &Store, weight_kib: u64) -> bool {
        let after = self.virtual_weight_kib(store.meta.id).saturating_add(weight_kib);
        self.disk_cap_kib(store).is_none_or(|cap| after <= cap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_cluster;
    use crate::index::{fingerprint, report};
    use crate::model::{RegionReport, StoreId};

    #[test]
    fn space_that_is_freed_late_does_not_lower_the_cap() {
        let mut cluster = test_cluster(&[1], &[]);
        let mut cap_gib = |weight_gib: u64, at| {
            let region = RegionReport { size_bytes: weight_gib << 30, ..report(1, "", "", (5, 5), &[1]) };
            cluster.index.put(&region, fingerprint(&region), Time(0)).unwrap();
            let stats = &mut cluster.stores.get_mut(StoreId(1)).unwrap().stats;
            (stats.capacity_bytes, stats.used_bytes, stats.available_bytes) = (100 << 30, 90 << 30, 10 << 30);
            cluster.measure_disks(Time(at));
            cluster.disk_cap_kib(cluster.stores.get(StoreId(1)).unwrap()).unwrap() >> 20
        };
        assert_eq!(
            [cap_gib(180, 0), cap_gib(153, FREEING_MS - 1), cap_gib(153, FREEING_MS)],
            [160, 160, 136]
        );
    }
}
