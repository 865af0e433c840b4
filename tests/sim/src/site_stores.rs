//! A model of TiKV in two data centres, because our `store` program has no DR Auto-Sync. It talks to the real
//! members, and follows these rules of TiKV:
//!
//! - A store sends Raft messages only to the available stores, if it was given any.
//! - In `sync` and `async_wait`, a write or a change of peers needs voters in both data centres.
//! - In `sync_recover`, each peer commits by majority until it has led the Region at a heartbeat and found the
//!   other data centre less than 50 entries behind, even if that store is dead. The peers of a new Region and
//!   of a restarted store begin again, and the first heartbeat of a new leader finds nothing.
//! - A Region with all voters in one data centre commits by majority, and never reports that it is in both.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::channel::mpsc;
use proto::eraftpb::ConfChangeType;
use proto::metapb::{self, Peer, PeerRole};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{
    PeerStats, RegionHeartbeatRequest, RegionHeartbeatResponse, StoreHeartbeatRequest, StoreStats,
};
use proto::replication_modepb::{
    DrAutoSync, DrAutoSyncState, RegionReplicationState, RegionReplicationStatus, StoreDrAutoSyncStatus,
};
use tokio::time::{sleep, timeout};

use crate::chance::{one_of, percent};
use crate::report;
use crate::world::World;

pub const SITES: [&str; 2] = ["east", "west"];
pub const HEARTBEAT: Duration = Duration::from_secs(1);
/// After this time, a leader reports a peer as down.
const MAX_PEER_DOWN: Duration = Duration::from_secs(120);
/// After this time, PD knows that a store whose stream has closed has failed.
const DISCONNECTED: Duration = Duration::from_secs(16);
const CAUGHT_UP_ENTRIES: usize = 50;
/// A split adds this to the ID of a Region, for that of the new one.
const SPLIT_ID_STEP: u64 = 50;

pub struct Store {
    pub site: &'static str,
    pub is_up: bool,
    /// It reaches no other store.
    pub is_isolated: bool,
    pub told: Option<DrAutoSync>,
}

#[derive(Clone, Debug, Default)]
pub struct Region {
    pub meta: metapb::Region,
    pub leader: u64,
    term: u64,
    /// When each write was acknowledged.
    pub log: Vec<Duration>,
    /// How many writes each store has. One that waits for a snapshot is missing.
    matched: BTreeMap<u64, usize>,
    /// The state in which the peer on each store has found that the Region has caught up.
    synced_in: BTreeMap<u64, u64>,
    reported_term: u64,
    /// Both data centres have had all its writes at some time since it got voters in both.
    pub is_covered: bool,
    /// When it last acknowledged a write that the state did not require in both data centres.
    pub last_by_majority: Duration,
    /// It elects no leader until one of its stores restarts.
    pub is_hung: bool,
    /// PD has sent it a change of peers since it last could commit.
    has_ignored_change: bool,
    /// When each peer last responded to the leader.
    responded: BTreeMap<u64, Duration>,
    /// Where it will split.
    split_key: Option<Vec<u8>>,
}

pub struct Model {
    pub stores: BTreeMap<u64, Store>,
    pub regions: Vec<Region>,
}

impl Region {
    pub fn new(meta: metapb::Region, split_key: Option<Vec<u8>>) -> Self {
        let matched = meta.peers.iter().map(|peer| (peer.store_id, 0)).collect();
        let leader = meta.peers[0].store_id;
        Self { leader, term: 6, meta, matched, split_key, ..Self::default() }
    }

    /// Returns the new Region, which has the first part of the keys.
    fn split(&mut self) -> Option<Region> {
        let key = self.split_key.take()?;
        self.meta.region_epoch.get_or_insert_default().version += 1;
        let mut new = Region { term: 6, reported_term: 0, synced_in: BTreeMap::new(), ..self.clone() };
        new.meta.id += SPLIT_ID_STEP;
        new.meta.peers.iter_mut().zip(new.meta.id + 1..).for_each(|(peer, id)| peer.id = id);
        (new.meta.end_key, self.meta.start_key) = (key.clone().into(), key.into());
        Some(new)
    }

    fn halves(&self) -> [Vec<u64>; 2] {
        [PeerRole::IncomingVoter, PeerRole::DemotingVoter].map(|joint| {
            let voters =
                self.meta.peers.iter().filter(|peer| [PeerRole::Voter, joint].contains(&peer.role()));
            voters.map(|peer| peer.store_id).collect()
        })
    }

    /// The stores whose peers vote once a change of peers is complete.
    pub fn voters(&self) -> impl Iterator<Item = u64> + use<> {
        let [new, _] = self.halves();
        new.into_iter()
    }

    /// Until then, PD cannot know that the Region depends on its leader's store.
    pub fn has_reported_leader(&self) -> bool {
        self.reported_term == self.term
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
    pub fn add_store(&mut self, id: u64, site: &'static str) {
        self.stores.insert(id, Store { site, is_up: false, is_isolated: false, told: None });
    }

    pub fn reaches(&self, one: u64, other: u64) -> bool {
        let sends = |from, to| {
            let Store { is_up, is_isolated, told, .. } = &self.stores[&from];
            let available = told.as_ref().map_or(&[][..], |told| &told.available_stores);
            *is_up && (from == to || !is_isolated && (available.is_empty() || available.contains(&to)))
        };
        sends(one, other) && sends(other, one)
    }

    fn can_lead(&self, region: &Region, store: u64) -> bool {
        let has_log = region.matched.get(&store) == Some(&region.log.len());
        has_log
            && !region.is_hung
            && region.halves().concat().contains(&store)
            && region.has_quorum(|other| self.reaches(store, other))
    }

    pub fn switch(&mut self, store: u64, is_up: bool) {
        self.stores.entry(store).and_modify(|it| it.is_up = is_up);
        for region in &mut self.regions {
            region.synced_in.remove(&store);
            region.is_hung &= !(is_up && region.voters().any(|voter| voter == store));
        }
    }

    pub fn has_voter_in(&self, region: &Region, site: &str) -> bool {
        region.halves().iter().all(|half| half.iter().any(|id| self.stores[id].site == site))
    }

    fn has_both_sites(&self, region: &Region) -> bool {
        SITES.iter().all(|site| self.has_voter_in(region, site))
    }

    fn has_group_commit(&self, region: &Region) -> bool {
        self.stores[&region.leader].told.as_ref().is_some_and(|told| match told.state() {
            DrAutoSyncState::Sync | DrAutoSyncState::AsyncWait => true,
            DrAutoSyncState::SyncRecover => region.synced_in.get(&region.leader) == Some(&told.state_id),
            DrAutoSyncState::Async => false,
        })
    }

    pub fn commits(&self, region: &Region) -> bool {
        let needs_both = self.has_group_commit(region);
        let reaches_all_sites = |half: &Vec<u64>| {
            let reached = half.iter().filter(|id| self.reaches(region.leader, **id));
            let reached: BTreeSet<_> = reached.map(|id| self.stores[id].site).collect();
            half.iter().all(|id| reached.contains(self.stores[id].site))
        };
        self.can_lead(region, region.leader) && (!needs_both || region.halves().iter().all(reaches_all_sites))
    }

    /// A move that needs a store which is cut off from the others, as its target or for the majority, waits for
    /// its timeout. PD cannot foresee that.
    pub fn has_stuck_move(&self, region: &Region) -> bool {
        let mut peers = region.meta.peers.iter();
        let is_needed = |peer: &Peer| peer.role() == PeerRole::Learner || region.has_ignored_change;
        peers.any(|peer| is_needed(peer) && self.stores[&peer.store_id].is_isolated)
    }

    /// The number of writes that both data centres have.
    pub fn in_both(&self, region: &Region) -> usize {
        let newest = |site| {
            region.matched.iter().filter(|(id, _)| self.stores[*id].site == site).map(|it| *it.1).max()
        };
        SITES.map(newest).into_iter().min().flatten().unwrap_or(0)
    }

    /// Lets each Region elect a leader if necessary or by chance, try one write, and perhaps split.
    pub fn step(&mut self) {
        let (mut regions, mut new) = (std::mem::take(&mut self.regions), Vec::new());
        for region in &mut regions {
            let stores: Vec<u64> = region.meta.peers.iter().map(|peer| peer.store_id).collect();
            let challenger = one_of(stores.iter().copied()).filter(|_| percent(2));
            let mut candidates = challenger.into_iter().chain([region.leader]).chain(stores.iter().copied());
            let Some(leader) = candidates.find(|id| self.can_lead(region, *id)) else { continue };
            region.term += u64::from(leader != region.leader);
            region.leader = leader;

            let acknowledged = self.commits(region).then(sim_os::now);
            region.log.extend(acknowledged);
            region.has_ignored_change &= acknowledged.is_none();
            for id in stores {
                let responded = region.responded.entry(id).or_insert(sim_os::now());
                if self.reaches(leader, id) {
                    *responded = sim_os::now();
                    region.matched.insert(id, region.log.len());
                }
            }
            region.is_covered = self.has_both_sites(region)
                && (region.is_covered || self.in_both(region) == region.log.len());
            if let Some(now) = acknowledged.filter(|_| !self.has_group_commit(region)) {
                region.last_by_majority = now;
            }
            if acknowledged.is_some() && percent(1) {
                new.extend(region.split());
            }
        }
        report::checked("splits in two data centres", new.len());
        regions.extend(new);
        self.regions = regions;
    }

    /// What the leader finds at a heartbeat.
    fn check_replication(&self, region: &mut Region) -> Option<RegionReplicationStatus> {
        let is_new = std::mem::replace(&mut region.reported_term, region.term) != region.term;
        let told = self.stores[&region.leader].told.as_ref()?;
        let is_close = region.log.len() - self.in_both(region) < CAUGHT_UP_ENTRIES;
        let state = match told.state() {
            DrAutoSyncState::Async => RegionReplicationState::SimpleMajority,
            _ if region.synced_in.get(&region.leader) == Some(&told.state_id) => {
                RegionReplicationState::IntegrityOverLabel
            }
            _ if is_new => RegionReplicationState::Unknown,
            _ if is_close && self.has_both_sites(region) => {
                region.synced_in.insert(region.leader, told.state_id);
                RegionReplicationState::IntegrityOverLabel
            }
            _ => RegionReplicationState::SimpleMajority,
        };
        Some(RegionReplicationStatus { state: state.into(), state_id: told.state_id })
    }

    pub fn reports(&mut self, store: u64) -> Vec<RegionHeartbeatRequest> {
        let mut regions = std::mem::take(&mut self.regions);
        let led = regions.iter_mut().filter(|it| it.leader == store && self.can_lead(it, store));
        let report = |region: &mut Region| {
            let replication_status = self.check_replication(region);
            let peers = || region.meta.peers.iter().copied();
            let down = |peer: Peer| {
                let silence = sim_os::now() - *region.responded.get(&peer.store_id)?;
                // Whole minutes, so that the report does not change all the time.
                let down_seconds = silence.as_secs() / 60 * 60;
                (silence >= MAX_PEER_DOWN).then_some(PeerStats { peer: Some(peer), down_seconds })
            };
            RegionHeartbeatRequest {
                down_peers: peers().filter_map(down).collect(),
                region: Some(region.meta.clone()),
                leader: peers().find(|peer| peer.store_id == store),
                pending_peers: peers().filter(|peer| !region.matched.contains_key(&peer.store_id)).collect(),
                term: region.term,
                approximate_size: 96 << 20,
                replication_status,
                ..Default::default()
            }
        };
        let reports = led.map(report).collect();
        self.regions = regions;
        reports
    }

    pub fn obey(&mut self, command: RegionHeartbeatResponse) {
        let is_meant =
            |it: &Region| (it.meta.id, it.meta.region_epoch) == (command.region_id, command.region_epoch);
        let Some(at) = self.regions.iter().position(is_meant) else { return };
        if !self.commits(&self.regions[at]) {
            self.regions[at].has_ignored_change |=
                command.change_peer.is_some() || command.change_peer_v2.is_some();
            return;
        }
        let successor = command.transfer_leader.and_then(|it| it.peer).map(|peer| peer.store_id);
        if let Some(store) = successor.filter(|store| self.can_lead(&self.regions[at], *store)) {
            self.regions[at].leader = store;
            self.regions[at].term += 1;
        }
        if let Some(changes) =
            command.change_peer_v2.map(|it| it.changes).or(command.change_peer.map(|it| vec![it]))
        {
            let had = self.in_both(&self.regions[at]);
            self.regions[at].change_peers(&changes);
            let region = &self.regions[at];
            let is_unlucky = self.in_both(region) < had
                && changes
                    .iter()
                    .filter_map(|it| it.peer)
                    .any(|removed| self.has_unnoticed_failure(region, self.stores[&removed.store_id].site));
            let stays_covered = self.has_both_sites(region) && !is_unlucky;
            self.regions[at].is_covered &= stays_covered;
        }
    }

    /// A removal commits with the votes of the old peers. So PD can remove the last complete copy in a site,
    /// if it cannot know yet that another store there has failed.
    fn has_unnoticed_failure(&self, region: &Region, site: &str) -> bool {
        region.voters().filter(|store| self.stores[store].site == site).any(|store| {
            let responded = region.responded.get(&store).copied().unwrap_or_default();
            !self.stores[&store].is_up && sim_os::now() - responded < DISCONNECTED
        })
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
            for report in model.borrow_mut().reports(store) {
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
