//! A model of TiKV in two data centres, because our `store` program has no DR Auto-Sync. It talks to the real
//! members, and follows these rules of TiKV:
//!
//! - A store sends Raft messages only to the available stores, if it was given any.
//! - In `sync` and `async_wait`, a write or a change of peers needs voters in both data centres.
//! - In `sync_recover`, a Region begins to need them once the other one is less than 50 entries behind, even if
//!   that store is dead.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::channel::mpsc;
use proto::eraftpb::ConfChangeType;
use proto::metapb::{self, Peer, PeerRole};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{RegionHeartbeatRequest, RegionHeartbeatResponse, StoreHeartbeatRequest, StoreStats};
use proto::replication_modepb::{
    DrAutoSync, DrAutoSyncState, RegionReplicationState, RegionReplicationStatus, StoreDrAutoSyncStatus,
};
use tokio::time::{sleep, timeout};

use crate::world::World;

pub const HEARTBEAT: Duration = Duration::from_secs(1);
const CAUGHT_UP_ENTRIES: u64 = 50;

pub struct Store {
    pub site: &'static str,
    pub is_up: bool,
    pub told: Option<DrAutoSync>,
}

#[derive(Debug, Default)]
pub struct Region {
    pub meta: metapb::Region,
    pub leader: u64,
    term: u64,
    /// When each write was acknowledged.
    pub log: Vec<Duration>,
    /// How many writes each store has. One that waits for a snapshot is missing.
    matched: BTreeMap<u64, usize>,
    /// The state in which it has caught up.
    synced_in: u64,
}

pub struct Model {
    pub stores: BTreeMap<u64, Store>,
    pub regions: Vec<Region>,
}

impl Region {
    pub fn new(meta: metapb::Region) -> Self {
        let matched = meta.peers.iter().map(|peer| (peer.store_id, 0)).collect();
        Self { leader: meta.peers[0].store_id, term: 6, meta, matched, ..Self::default() }
    }

    fn halves(&self) -> [Vec<u64>; 2] {
        [PeerRole::IncomingVoter, PeerRole::DemotingVoter].map(|joint| {
            let voters =
                self.meta.peers.iter().filter(|peer| [PeerRole::Voter, joint].contains(&peer.role()));
            voters.map(|peer| peer.store_id).collect()
        })
    }

    pub fn has_quorum(&self, counts: impl Fn(u64) -> bool) -> bool {
        self.halves().iter().all(|half| 2 * half.iter().filter(|id| counts(**id)).count() > half.len())
    }

    fn change_peers(&mut self, changes: &[proto::pdpb::ChangePeer]) {
        let (peers, is_joint) = (&mut self.meta.peers, changes.len() > 1);
        for peer in peers.iter_mut().filter(|_| changes.is_empty()) {
            let votes = matches!(peer.role(), PeerRole::Voter | PeerRole::IncomingVoter);
            peer.set_role(if votes { PeerRole::Voter } else { PeerRole::Learner });
        }
        for (kind, peer) in changes.iter().filter_map(|it| Some((it.change_type(), it.peer?))) {
            peers.retain(|known| known.id != peer.id);
            let role = match (kind, is_joint) {
                (ConfChangeType::AddNode, true) => PeerRole::IncomingVoter,
                (ConfChangeType::AddNode, false) => PeerRole::Voter,
                (ConfChangeType::AddLearnerNode, true) => PeerRole::DemotingVoter,
                (ConfChangeType::AddLearnerNode, false) => PeerRole::Learner,
                (ConfChangeType::RemoveNode, _) => continue,
            };
            peers.push(Peer { role: role.into(), ..peer });
        }
        self.matched.retain(|store, _| peers.iter().any(|peer| peer.store_id == *store));
        self.meta.region_epoch.get_or_insert_default().conf_ver +=
            if changes.is_empty() { 2 } else { changes.len() as u64 };
    }
}

impl Model {
    fn reaches(&self, one: u64, other: u64) -> bool {
        let sends = |from, to| {
            let Store { is_up, told, .. } = &self.stores[&from];
            let available = told.as_ref().map_or(&[][..], |told| &told.available_stores);
            *is_up && (from == to || available.is_empty() || available.contains(&to))
        };
        sends(one, other) && sends(other, one)
    }

    fn can_lead(&self, region: &Region, store: u64) -> bool {
        let has_log = region.matched.get(&store) == Some(&region.log.len());
        has_log
            && region.halves().concat().contains(&store)
            && region.has_quorum(|other| self.reaches(store, other))
    }

    fn commits(&self, region: &Region) -> bool {
        let needs_both = self.stores[&region.leader].told.as_ref().is_some_and(|told| match told.state() {
            DrAutoSyncState::Sync | DrAutoSyncState::AsyncWait => true,
            DrAutoSyncState::SyncRecover => region.synced_in == told.state_id,
            DrAutoSyncState::Async => false,
        });
        let reaches_all_sites = |half: &Vec<u64>| {
            let reached = half.iter().filter(|id| self.reaches(region.leader, **id));
            let reached: BTreeSet<_> = reached.map(|id| self.stores[id].site).collect();
            half.iter().all(|id| reached.contains(self.stores[id].site))
        };
        self.can_lead(region, region.leader) && (!needs_both || region.halves().iter().all(reaches_all_sites))
    }

    /// The number of writes that both data centres have.
    pub fn in_both(&self, region: &Region) -> usize {
        let newest = |site| {
            region.matched.iter().filter(|(id, _)| self.stores[*id].site == site).map(|it| *it.1).max()
        };
        newest("east").min(newest("west")).unwrap_or(0)
    }

    /// Lets each Region elect a leader if necessary, and try one write.
    pub fn step(&mut self) {
        let mut regions = std::mem::take(&mut self.regions);
        for region in &mut regions {
            let stores: Vec<u64> = region.meta.peers.iter().map(|peer| peer.store_id).collect();
            let mut candidates = [region.leader].into_iter().chain(stores.iter().copied());
            let Some(leader) = candidates.find(|id| self.can_lead(region, *id)) else { continue };
            region.term += u64::from(leader != region.leader);
            region.leader = leader;

            let acknowledged = self.commits(region).then(sim_os::now);
            region.log.extend(acknowledged);
            let reached = stores.into_iter().filter(|id| self.reaches(leader, *id));
            region.matched.extend(reached.map(|id| (id, region.log.len())));
            let is_close = ((region.log.len() - self.in_both(region)) as u64) < CAUGHT_UP_ENTRIES;
            if let Some(told) = self.stores[&leader].told.as_ref().filter(|_| is_close) {
                region.synced_in = told.state_id;
            }
        }
        self.regions = regions;
    }

    fn reports(&self, store: u64) -> Vec<RegionHeartbeatRequest> {
        let led = self.regions.iter().filter(|it| it.leader == store && self.can_lead(it, store));
        let state = RegionReplicationState::IntegrityOverLabel.into();
        let report = |region: &Region| {
            let peers = || region.meta.peers.iter().copied();
            RegionHeartbeatRequest {
                region: Some(region.meta.clone()),
                leader: peers().find(|peer| peer.store_id == store),
                pending_peers: peers().filter(|peer| !region.matched.contains_key(&peer.store_id)).collect(),
                term: region.term,
                approximate_size: 96 << 20,
                replication_status: Some(RegionReplicationStatus { state, state_id: region.synced_in }),
                ..Default::default()
            }
        };
        led.map(report).collect()
    }

    fn obey(&mut self, command: RegionHeartbeatResponse) {
        let is_meant =
            |it: &Region| (it.meta.id, it.meta.region_epoch) == (command.region_id, command.region_epoch);
        let Some(at) = self.regions.iter().position(|it| is_meant(it) && self.commits(it)) else { return };
        let successor = command.transfer_leader.and_then(|it| it.peer).map(|peer| peer.store_id);
        if let Some(store) = successor.filter(|store| self.can_lead(&self.regions[at], *store)) {
            self.regions[at].leader = store;
            self.regions[at].term += 1;
        }
        if let Some(changes) =
            command.change_peer_v2.map(|it| it.changes).or(command.change_peer.map(|it| vec![it]))
        {
            self.regions[at].change_peers(&changes);
        }
    }
}

/// Sends the heartbeats of one store whenever it is up, until it is dropped.
pub async fn run(world: &World, model: &RefCell<Model>, store: u64) {
    loop {
        if model.borrow().stores[&store].is_up {
            Box::pin(talk_to_leader(world, model, store)).await;
        }
        sleep(HEARTBEAT / 2).await;
    }
}

async fn talk_to_leader(world: &World, model: &RefCell<Model>, store: u64) -> Option<()> {
    let (header, client) = (world.header().await, PdClient::new(world.leader()?.0.channel.clone()));
    let (reports, stream) = mpsc::unbounded();
    let commands = async {
        let mut commands = client.clone().region_heartbeat(stream).await.ok()?.into_inner();
        while let Some(command) = commands.message().await.ok()? {
            model.borrow_mut().obey(command);
        }
        Some(())
    };
    let heartbeats = async {
        while model.borrow().stores[&store].is_up {
            let state_id = model.borrow().stores[&store].told.as_ref().map_or(0, |told| told.state_id);
            let request = StoreHeartbeatRequest {
                header: header.clone(),
                stats: Some(StoreStats {
                    store_id: store,
                    capacity: 1 << 40,
                    available: 1 << 39,
                    ..Default::default()
                }),
                dr_autosync_status: Some(StoreDrAutoSyncStatus { state_id, ..Default::default() }),
                ..Default::default()
            };
            let response =
                timeout(2 * HEARTBEAT, client.clone().store_heartbeat(request)).await.ok()?.ok()?;
            if let Some(status) = response.into_inner().replication_status {
                model.borrow_mut().stores.get_mut(&store)?.told = status.dr_auto_sync;
            }
            for report in model.borrow().reports(store) {
                reports.unbounded_send(RegionHeartbeatRequest { header: header.clone(), ..report }).ok()?;
            }
            sleep(HEARTBEAT).await;
        }
        Some(())
    };
    tokio::select! {
        ended = commands => ended,
        ended = heartbeats => ended,
    }
}
