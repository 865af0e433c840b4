//! The Regions on a store, by ID and by range.
//!
//! A peer holds its range from before its record names the range until after its data is removed. This
//! includes peers without data and peers that are being removed. No two peers hold the same key, and a peer
//! removes and writes only keys that it holds. So no peer is created over a range that is still being
//! removed, or that another Region here still holds.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use proto::metapb::Region;

use crate::region::Peer;
use crate::{KeyRange, RegionId};

#[derive(Default)]
pub struct Regions {
    inner: RwLock<Inner>,
}

#[derive(Default)]
struct Inner {
    peers: HashMap<RegionId, Arc<Peer>>,
    // By start key. The ranges never overlap.
    ranges: BTreeMap<Bytes, (KeyRange, RegionId)>,
    // The start key of each holder's range.
    starts: HashMap<RegionId, Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("region {0} holds a part of the range")]
pub struct RangeHeld(pub RegionId);

impl Regions {
    pub fn get(&self, region: RegionId) -> Option<Arc<Peer>> {
        self.inner.read().peers.get(&region).cloned()
    }

    pub fn all(&self) -> Vec<Arc<Peer>> {
        self.inner.read().peers.values().cloned().collect()
    }

    pub fn len(&self) -> usize {
        self.inner.read().peers.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn holding(&self, key: &[u8]) -> Option<Arc<Peer>> {
        let inner = self.inner.read();
        let (_, (range, region)) = inner
            .ranges
            .range::<[u8], _>((std::ops::Bound::Unbounded, std::ops::Bound::Included(key)))
            .next_back()?;
        if range.contains(key) { inner.peers.get(region).cloned() } else { None }
    }

    /// The Regions here that share a key with `range`, from left to right.
    pub fn overlapping(&self, range: &KeyRange) -> Vec<Arc<Region>> {
        let inner = self.inner.read();
        let ids = inner.touching(range);
        ids.iter().filter_map(|id| inner.peers.get(id)).map(|peer| peer.region()).collect()
    }

    pub fn insert(&self, peer: Arc<Peer>) -> Result<(), RangeHeld> {
        let mut inner = self.inner.write();
        if inner.knows(peer.region_id()) {
            return Err(RangeHeld(peer.region_id()));
        }
        inner.claim(peer.region_id(), peer.range())?;
        inner.peers.insert(peer.region_id(), peer);
        Ok(())
    }

    /// Adds a peer whose range is held by others. It holds no key, so its removal deletes none.
    pub fn insert_without_range(&self, peer: Arc<Peer>) {
        self.inner.write().peers.insert(peer.region_id(), peer);
    }

    /// Replaces the range that a Region holds, unless others hold a part of the new one.
    pub fn resize(&self, region: RegionId, range: KeyRange) -> Result<(), RangeHeld> {
        self.inner.write().claim(region, range)
    }

    /// Extends the range that a Region holds until it covers `range`, and returns the result.
    pub fn extend(&self, region: RegionId, range: &KeyRange) -> Result<KeyRange, RangeHeld> {
        let mut inner = self.inner.write();
        let all = inner.held(region).map_or_else(|| range.clone(), |held| held.hull(range));
        inner.claim(region, all.clone())?;
        Ok(all)
    }

    /// The range that a Region holds. No other Region writes or removes keys in it.
    pub fn held(&self, region: RegionId) -> Option<KeyRange> {
        self.inner.read().held(region).cloned()
    }

    /// Applies a split. The parent keeps `rest`, and the new peers take their ranges from the parent's.
    pub fn split(&self, parent: RegionId, rest: KeyRange, made: &[Arc<Peer>]) -> Result<(), RangeHeld> {
        let mut inner = self.inner.write();
        if let Some(known) = made.iter().find(|peer| inner.knows(peer.region_id())) {
            return Err(RangeHeld(known.region_id()));
        }
        for range in made.iter().map(|peer| peer.range()).chain([rest.clone()]) {
            inner.check_free(parent, &range)?;
        }
        inner.claim(parent, rest)?;
        for peer in made {
            inner.claim(peer.region_id(), peer.range())?;
            inner.peers.insert(peer.region_id(), peer.clone());
        }
        Ok(())
    }

    /// Applies a merge. The target takes the range of the source, whose peer stays until it is removed.
    pub fn merge(&self, source: RegionId, target: RegionId, all: KeyRange) -> Result<(), RangeHeld> {
        let mut inner = self.inner.write();
        let parts = [source, target];
        if let Some(other) = inner.touching(&all).into_iter().find(|id| !parts.contains(id)) {
            return Err(RangeHeld(other));
        }
        inner.drop_range(source);
        inner.claim(target, all)
    }

    /// Removes a peer. Its range stays held until [`Regions::release`].
    pub fn detach(&self, region: RegionId) -> Option<Arc<Peer>> {
        self.inner.write().peers.remove(&region)
    }

    pub fn release(&self, region: RegionId) {
        self.inner.write().drop_range(region);
    }
}

impl Inner {
    fn touching(&self, range: &KeyRange) -> Vec<RegionId> {
        let overlaps = |(_, (held, _)): &(&Bytes, &(KeyRange, RegionId))| held.overlaps(range);
        let before = self.ranges.range(..range.start.clone()).next_back().filter(overlaps);
        let from = self.ranges.range(range.start.clone()..).take_while(overlaps);
        before.into_iter().chain(from).map(|(_, (_, id))| *id).collect()
    }

    /// Whether a peer of the Region is here, or an earlier one still holds the range until it is removed.
    fn knows(&self, region: RegionId) -> bool {
        self.peers.contains_key(&region) || self.starts.contains_key(&region)
    }

    fn held(&self, region: RegionId) -> Option<&KeyRange> {
        self.starts.get(&region).and_then(|start| self.ranges.get(start)).map(|(range, _)| range)
    }

    fn check_free(&self, region: RegionId, range: &KeyRange) -> Result<(), RangeHeld> {
        match self.touching(range).into_iter().find(|other| *other != region) {
            Some(other) => Err(RangeHeld(other)),
            None => Ok(()),
        }
    }

    fn claim(&mut self, region: RegionId, range: KeyRange) -> Result<(), RangeHeld> {
        self.check_free(region, &range)?;
        self.drop_range(region);
        self.starts.insert(region, range.start.clone());
        self.ranges.insert(range.start.clone(), (range, region));
        Ok(())
    }

    fn drop_range(&mut self, region: RegionId) {
        if let Some(start) = self.starts.remove(&region) {
            self.ranges.remove(&start);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PeerId;
    use crate::region::Stage;

    fn peer(id: u64, start: &'static str, end: &'static str) -> Arc<Peer> {
        let region = Region { id, start_key: start.into(), end_key: end.into(), ..Region::default() };
        Peer::new(PeerId(id + 1), region, Stage::Normal)
    }

    #[test]
    fn no_two_peers_share_a_key() {
        let regions = Regions::default();
        regions.insert(peer(1, "b", "d")).unwrap();
        regions.insert(peer(2, "d", "")).unwrap();
        for (start, end) in [("a", "c"), ("c", "d"), ("", ""), ("x", "y"), ("z", "")] {
            assert!(regions.insert(peer(9, start, end)).is_err(), "[{start}, {end})");
        }
        regions.insert(peer(3, "", "b")).unwrap();
        assert_eq!(regions.holding(b"c").unwrap().region_id(), RegionId(1));
        assert_eq!(regions.holding(b"d").unwrap().region_id(), RegionId(2));
        let met = regions.overlapping(&KeyRange::new("a", "e"));
        assert_eq!(met.iter().map(|region| region.id).collect::<Vec<_>>(), [3, 1, 2]);
    }

    #[test]
    fn a_detached_peer_holds_its_range_until_it_is_released() {
        let regions = Regions::default();
        regions.insert(peer(1, "b", "d")).unwrap();
        regions.detach(RegionId(1)).unwrap();
        assert!(regions.get(RegionId(1)).is_none() && regions.holding(b"c").is_none());
        assert_eq!(regions.insert(peer(9, "c", "")), Err(RangeHeld(RegionId(1))));
        regions.release(RegionId(1));
        regions.insert(peer(9, "c", "")).unwrap();
    }

    #[test]
    fn a_split_hands_ranges_over() {
        let regions = Regions::default();
        regions.insert(peer(1, "b", "z")).unwrap();
        let made = [peer(4, "b", "f"), peer(5, "f", "m")];
        regions.split(RegionId(1), KeyRange::new("m", "z"), &made).unwrap();
        for (key, id) in [(&b"b"[..], 4), (b"g", 5), (b"m", 1)] {
            assert_eq!(regions.holding(key).unwrap().region_id(), RegionId(id));
        }
        assert_eq!(regions.resize(RegionId(1), KeyRange::new("l", "z")), Err(RangeHeld(RegionId(5))));
        assert_eq!(regions.holding(b"m").unwrap().region_id(), RegionId(1), "a refusal changes nothing");
    }

    #[test]
    fn a_split_that_meets_another_region_changes_nothing() {
        let regions = Regions::default();
        regions.insert(peer(1, "f", "z")).unwrap();
        regions.insert(peer(4, "b", "f")).unwrap();
        for made in [peer(5, "e", "m"), peer(4, "f", "m")] {
            let refused = regions.split(RegionId(1), KeyRange::new("m", "z"), &[made]);
            assert_eq!(refused, Err(RangeHeld(RegionId(4))));
            assert_eq!(regions.held(RegionId(1)), Some(KeyRange::new("f", "z")));
        }
    }

    #[test]
    fn a_merge_joins_two_ranges_and_no_third_one() {
        let regions = Regions::default();
        for (id, start, end) in [(1, "b", "f"), (4, "f", "m"), (5, "m", "")] {
            regions.insert(peer(id, start, end)).unwrap();
        }
        let merge = |end: &'static str| regions.merge(RegionId(4), RegionId(1), KeyRange::new("b", end));
        assert_eq!(merge("n"), Err(RangeHeld(RegionId(5))));
        assert_eq!(regions.holding(b"g").unwrap().region_id(), RegionId(4), "a refusal changes nothing");
        merge("m").unwrap();
        assert_eq!(regions.holding(b"g").unwrap().region_id(), RegionId(1));
        assert!(regions.held(RegionId(4)).is_none() && regions.get(RegionId(4)).is_some());
    }

    #[test]
    fn a_region_extends_only_into_free_keys() {
        let regions = Regions::default();
        regions.insert(peer(1, "f", "m")).unwrap();
        regions.insert(peer(4, "", "b")).unwrap();
        assert_eq!(regions.extend(RegionId(1), &KeyRange::new("b", "g")), Ok(KeyRange::new("b", "m")));
        assert_eq!(regions.extend(RegionId(1), &KeyRange::new("h", "k")), Ok(KeyRange::new("b", "m")));
        assert_eq!(regions.extend(RegionId(1), &KeyRange::new("a", "")), Err(RangeHeld(RegionId(4))));
        assert_eq!(regions.held(RegionId(1)), Some(KeyRange::new("b", "m")));
    }
}
