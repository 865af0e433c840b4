//! The Regions of the simulated cluster, with what each store holds and when each Region has something to do.
//! So a step reads only the Regions that change, and a cluster can have a million of them.

use std::collections::BTreeSet;
use std::collections::btree_map::{self, BTreeMap};
use std::ops::Deref;

use scheduler::{Peer, PeerId, RegionId, RegionReport, StoreId, Time};

#[derive(Clone)]
pub struct SimRegion {
    pub report: RegionReport,
    /// When each peer that is behind will have caught up.
    pub catching_up: BTreeMap<PeerId, Time>,
    /// When the leader will know the progress of the other peers.
    pub sure_at: Option<Time>,
    pub heartbeat_at: Time,
}

impl SimRegion {
    /// When the Region has something to do next.
    fn due_at(&self) -> Time {
        self.catching_up.values().copied().chain(self.sure_at).fold(self.heartbeat_at, Time::min)
    }
}

/// The data that a peer of the Region stores.
pub fn data_bytes(report: &RegionReport, peer: &Peer) -> u64 {
    if peer.is_witness { 0 } else { report.size_bytes }
}

/// The replicas on a store.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeldReplicas {
    pub replicas: u64,
    pub bytes: u64,
}

/// A `BTreeMap` whose mutable access marks Regions as changed.
#[derive(Default)]
pub struct SimRegions {
    all: BTreeMap<RegionId, SimRegion>,
    /// Regions that may have changed. `held` and `due` leave them out until somebody needs these.
    changed: BTreeSet<RegionId>,
    held: BTreeMap<StoreId, HeldReplicas>,
    /// It may also have earlier times of a Region. A visit at such a time changes nothing.
    due: BTreeSet<(Time, RegionId)>,
    /// Rises whenever a Region may have changed.
    pub version: u64,
}

impl SimRegions {
    pub fn insert(&mut self, id: RegionId, region: SimRegion) {
        self.set_changed(id);
        self.all.insert(id, region);
    }

    pub fn remove(&mut self, id: &RegionId) -> Option<SimRegion> {
        self.set_changed(*id);
        self.all.remove(id)
    }

    pub fn get_mut(&mut self, id: &RegionId) -> Option<&mut SimRegion> {
        self.set_changed(*id);
        self.all.get_mut(id)
    }

    pub fn values_mut(&mut self) -> btree_map::ValuesMut<'_, RegionId, SimRegion> {
        let ids: Vec<RegionId> = self.all.keys().copied().collect();
        ids.into_iter().for_each(|id| self.set_changed(id));
        self.all.values_mut()
    }

    /// What the store holds.
    pub fn held(&mut self, store: StoreId) -> HeldReplicas {
        self.note_changes();
        self.held.get(&store).copied().unwrap_or_default()
    }

    /// Visits the Regions that have something to do by now, ordered by ID. `visit` must not change peers or
    /// sizes.
    pub fn visit_due(&mut self, now: Time, mut visit: impl FnMut(&mut SimRegion)) {
        self.note_changes();
        let mut due = BTreeSet::new();
        while self.due.first().is_some_and(|(at, _)| *at <= now) {
            due.extend(self.due.pop_first().map(|(_, id)| id));
        }
        for id in due {
            if let Some(region) = self.all.get_mut(&id) {
                visit(region);
                self.due.insert((region.due_at(), id));
            }
        }
    }

    /// Call this before the Region changes.
    fn set_changed(&mut self, id: RegionId) {
        self.version += 1;
        if self.changed.insert(id)
            && let Some(region) = self.all.get(&id)
        {
            for peer in &region.report.meta.peers {
                let held = self.held.entry(peer.store).or_default();
                held.replicas -= 1;
                held.bytes -= data_bytes(&region.report, peer);
            }
        }
    }

    fn note_changes(&mut self) {
        for id in std::mem::take(&mut self.changed) {
            let Some(region) = self.all.get(&id) else { continue };
            for peer in &region.report.meta.peers {
                let held = self.held.entry(peer.store).or_default();
                held.replicas += 1;
                held.bytes += data_bytes(&region.report, peer);
            }
            self.due.insert((region.due_at(), id));
        }
    }
}

impl Deref for SimRegions {
    type Target = BTreeMap<RegionId, SimRegion>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl<'a> IntoIterator for &'a SimRegions {
    type Item = (&'a RegionId, &'a SimRegion);
    type IntoIter = btree_map::Iter<'a, RegionId, SimRegion>;

    fn into_iter(self) -> Self::IntoIter {
        self.all.iter()
    }
}
