//! Faults in the cluster, and changes by users.

use std::collections::BTreeSet;

use scheduler::{Config, Input, PeerId, PeerRole, Rate, RegionId, StoreId, StoreLimit};

use super::{SimCluster, SimStore};

/// A Region that waits must have a reason after this time in ms, in which the planner has checked it once.
const EXPLAINED_MS: u64 = 1_500;

impl SimCluster {
    /// True when each Region keeps a majority of voters with all entries if this store dies.
    pub fn may_lose(&self, store: u64) -> bool {
        self.regions.values().all(|region| {
            let keeps = |leaving: PeerRole| {
                let peers = region.report.meta.peers.iter();
                let voters = peers.filter(|p| p.role == PeerRole::Voter || p.role == leaving);
                let lives = voters.clone().filter(|p| {
                    p.store.0 != store && self.alive(p.store) && !region.catching_up.contains_key(&p.id)
                });
                lives.count() * 2 > voters.count()
            };
            keeps(PeerRole::IncomingVoter) && keeps(PeerRole::DemotingVoter)
        })
    }

    pub fn revive_all(&mut self) {
        let dead: Vec<u64> = self.stores.iter().filter(|(_, s)| !s.alive).map(|(id, _)| id.0).collect();
        dead.into_iter().for_each(|store| self.revive(store));
    }

    pub fn set_full(&mut self, store: u64, is_full: bool) {
        self.stores.get_mut(&StoreId(store)).unwrap().is_full = is_full;
    }

    pub fn store(&mut self, store: u64) -> &mut SimStore {
        self.stores.get_mut(&StoreId(store)).unwrap()
    }

    /// Closes the stream of a store, as TiKV does when it connects to a new leader twice in a row.
    pub fn reconnect_twice(&mut self, store: u64) {
        self.send(Input::StreamOpened(StoreId(store)));
        self.send(Input::StreamClosed(StoreId(store)));
    }

    /// Damages the replica of a Region on a store, if there is one.
    pub fn damage(&mut self, store: u64, region: u64) {
        let peer = self.region(region).meta.peer_on(StoreId(store)).map(|peer| peer.id);
        self.store(store).damaged.extend(peer);
    }

    pub fn has_damage(&self) -> bool {
        self.stores.values().any(|store| store.alive && !store.damaged.is_empty())
    }

    /// Sends the damaged Regions of a store heartbeat.
    pub(super) fn report_damage(&mut self, store: StoreId) {
        let damaged = &mut self.stores.get_mut(&store).unwrap().damaged;
        if damaged.is_empty() {
            return;
        }
        let replicas =
            self.regions.iter().filter_map(|(id, r)| Some((*id, r.report.meta.peer_on(store)?.id)));
        let (regions, peers): (Vec<RegionId>, BTreeSet<PeerId>) =
            replicas.filter(|(_, peer)| damaged.contains(peer)).unzip();
        *damaged = peers;
        self.send(Input::DamagedRegions { store, regions });
    }

    /// Makes followers and learners on the store fall behind.
    pub fn delay(&mut self, store: u64, ms: u64) {
        let until = self.now.after_ms(ms);
        for region in self.regions.values_mut() {
            let peer = region.report.meta.peer_on(StoreId(store)).map(|p| p.id);
            if let Some(peer) = peer.filter(|id| *id != region.report.leader.id) {
                region.catching_up.entry(peer).and_modify(|at| *at = until.max(*at)).or_insert(until);
                region.heartbeat_at = self.now;
            }
        }
    }

    pub fn limit(&mut self, rate: Rate) {
        let default_store_limit = StoreLimit { add_peer: rate, remove_peer: rate };
        self.send(Input::Config(Config { default_store_limit, ..self.planner.config().clone() }));
    }

    /// Checks that each Region that needs a repair has an operator or a reason.
    pub fn check_explained(&mut self) {
        let before = self.unexplained();
        let log = self.operator_log().count();
        self.run(EXPLAINED_MS);
        let seen: BTreeSet<RegionId> = self.operator_log().skip(log).map(|e| e.region).collect();
        let still = self.unexplained();
        let silent: Vec<_> = before.intersection(&still).filter(|r| !seen.contains(r)).collect();
        assert!(silent.is_empty(), "nothing is done for {silent:?}, and no reason is given");
    }

    fn unexplained(&self) -> BTreeSet<RegionId> {
        let is = |id: &&RegionId| {
            let Some(why) = self.planner.explain_region(self.now, **id) else { return false };
            // The Region may wait for its turn although the limit currently has room for one operator.
            let was_explained = why.kept.last().is_some_and(|n| self.now.ms_since(n.at) <= EXPLAINED_MS);
            !why.is_healthy && why.operator.is_none() && why.now.is_empty() && !was_explained
        };
        self.regions.keys().filter(is).copied().collect()
    }
}
