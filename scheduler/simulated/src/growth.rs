//! Regions that grow, and that their stores split when they are too large.

use bytes::Bytes;
use scheduler::{RegionId, Time};

use super::SimCluster;

/// The new data of a Region.
#[derive(Clone, Copy, Debug)]
pub struct SimGrowth {
    pub bytes_per_s: u64,
    pub until: Time,
    /// All new keys come after the old ones, so after a split only the last part grows.
    pub at_end: bool,
}

impl SimCluster {
    /// The key in the middle of a Region. In the simulation, it halves data and load.
    pub fn middle_key(&self, region: RegionId) -> Bytes {
        let meta = &self.regions[&region].report.meta;
        let (start, end) = (&meta.start_key[..], &meta.end_key[..]);
        let common = start.iter().zip(end).take_while(|(a, b)| a == b).count();
        // The 16 bytes after the common ones.
        let number = |key: &[u8]| {
            u128::from_be_bytes(std::array::from_fn(|at| key.get(common + at).copied().unwrap_or_default()))
        };
        let last = if end.is_empty() { u128::MAX } else { number(end) };
        let middle = number(start) + (last - number(start)) / 2;
        [&start[..common], &middle.to_be_bytes()].concat().into()
    }

    /// Adds the new data of one second, and splits the Regions that are too large.
    pub(super) fn grow(&mut self) {
        let now = self.now;
        self.growth.retain(|_, growth| growth.until >= now);
        let mut too_large = Vec::new();
        for (id, growth) in &self.growth {
            // A Region that has merged into another one does not grow.
            let Some(region) = self.regions.get_mut(id) else { continue };
            // Without its leader, a Region takes no writes.
            if !self.stores[&region.report.leader.store].alive {
                continue;
            }
            region.report.size_bytes += growth.bytes_per_s;
            if region.report.size_bytes >= self.split_bytes {
                too_large.push(*id);
            }
        }
        for id in too_large {
            self.halve(id);
        }
    }

    /// Splits a Region in the middle, with IDs from PD, and returns the new part. None if that is not
    /// possible now.
    pub fn halve(&mut self, id: RegionId) -> Option<RegionId> {
        // Otherwise, both parts would have the unfinished change of the operator.
        if self.planner.operator(id).is_some() {
            return None;
        }
        let (key, meta) = (self.middle_key(id), &self.region(id.0).meta);
        let epoch = meta.epoch;
        // After very many splits at the same end, no key is left.
        if !meta.can_split_at(&key) {
            return None;
        }
        let grant = self.planner.handle_split_request(self.now, id, epoch, 1).ok()?;
        self.regions.get_mut(&id).unwrap().report.size_bytes /= 2;
        self.split(id, &[key], &grant.pieces);
        Some(grant.pieces[0].region)
    }
}
