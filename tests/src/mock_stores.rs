//! Hundreds of stores in three zones without any data. They send heartbeats for Regions with TiDB's keys, and
//! carry out transfers and changes of peers immediately.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use input::key_text::Table;
use pd_client::{Client, HeartbeatEvent};
use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, PeerRole, Region, RegionEpoch, Store, StoreLabel};
use proto::pdpb::{ChangePeer, RegionHeartbeatRequest, RegionHeartbeatResponse, StoreStats, TimeInterval};
use testkit::cluster::ports;
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// The settings that make PD use the labels of these stores.
pub const PD_TOML: &str = "[replication]\nlocation-labels = [\"zone\", \"host\"]\n";
pub const FIRST_TABLE: i64 = 100;
pub const REGIONS_PER_TABLE: u64 = 10;
pub const CAPACITY: u64 = 200 << 30;
const REGION_BYTES: u64 = 96 << 20;
/// A Region takes this part of its size on disk.
const COMPRESSION: u64 = 3;
/// Far above the IDs that PD allocates.
const FIRST_REGION: u64 = 1_000_000;
const STORES_PER_CONNECTION: u64 = 25;
const STORE_INTERVAL: Duration = Duration::from_secs(3);
const REGION_INTERVAL_S: u64 = 15;

/// Stores have the IDs from 1 on. Store 1 is in zone `z1`, store 2 in `z2`, and so on, and each has its own
/// host.
pub struct MockStores {
    shared: Arc<Shared>,
    _tasks: JoinSet<()>,
}

struct Shared {
    state: Mutex<State>,
    /// Wakes the store with this index.
    changed: Vec<Notify>,
}

#[derive(Default)]
pub struct State {
    pub regions: Vec<MockRegion>,
    pub stopped: BTreeSet<u64>,
    /// Stores whose files grow: since when, and by how many bytes per second.
    pub filling: BTreeMap<u64, (Instant, u64)>,
    /// Without the interval of the stores' reports, PD knows no load of stores, and lists no Region as hot.
    pub reports_interval: bool,
    /// Each set of peers that a Region has had since a test last took them.
    pub memberships: Vec<Vec<Peer>>,
}

pub struct MockRegion {
    pub meta: Region,
    pub leader: Peer,
    pub written_per_s: u64,
    pub lagging: Option<Peer>,
    term: u64,
    is_reported: bool,
}

impl MockStores {
    /// Bootstraps the cluster. The number of stores is a multiple of three.
    pub async fn start(endpoints: &[String], stores: u64, regions: u64) -> Result<MockStores> {
        let state = State {
            regions: (0..regions).map(|nth| MockRegion::new(nth, regions, stores)).collect(),
            ..State::default()
        };
        let shared = Arc::new(Shared {
            state: Mutex::new(state),
            changed: (0..stores).map(|_| Notify::new()).collect(),
        });
        let mut client = Client::connect(endpoints).await?;
        let peers = vec![Peer { id: 10 * FIRST_REGION, store_id: 1, ..Peer::default() }];
        let region_epoch = Some(RegionEpoch { conf_ver: 1, version: 1 });
        client
            .bootstrap(store(1)?, Region { id: FIRST_REGION, peers, region_epoch, ..Region::default() })
            .await?;
        for id in 1..=stores {
            client.put_store(store(id)?).await?;
        }
        let mut tasks = JoinSet::new();
        for id in 1..=stores {
            if id % STORES_PER_CONNECTION == 0 {
                client = Client::connect(endpoints).await?;
            }
            tasks.spawn(run(id, client.clone(), Arc::clone(&shared)));
        }
        Ok(MockStores { shared, _tasks: tasks })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state()
    }

    /// Changes the state. Regions then elect new leaders if they must, and all of them report.
    pub fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state();
        change(&mut state);
        let State { regions, stopped, .. } = &mut *state;
        for region in regions {
            let runs = |peer: &&Peer| !stopped.contains(&peer.store_id) && peer.role() != PeerRole::Learner;
            if let Some(next) =
                region.meta.peers.iter().find(runs).filter(|_| stopped.contains(&region.leader.store_id))
            {
                (region.leader, region.term) = (*next, region.term + 1);
            }
            region.is_reported = false;
        }
        self.shared.changed.iter().for_each(Notify::notify_one);
    }

    pub fn stop_zone(&self, zone: u64) {
        self.change(|state| state.stopped.extend((zone..=self.shared.changed.len() as u64).step_by(3)));
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn store(id: u64) -> Result<Store> {
    let label = |key: &str, value| StoreLabel { key: key.to_owned(), value };
    let labels = vec![label("zone", format!("z{}", (id - 1) % 3 + 1)), label("host", format!("h{id}"))];
    Ok(Store { id, address: ports::store_address(id)?, version: "8.5.0".into(), labels, ..Store::default() })
}

async fn run(id: u64, client: Client, shared: Arc<Shared>) {
    let changed = &shared.changed[id as usize - 1];
    loop {
        while shared.state().stopped.contains(&id) {
            changed.notified().await;
        }
        let (sender, mut events) = client.region_heartbeats();
        let mut store_ticks = tokio::time::interval(STORE_INTERVAL);
        let mut region_ticks = tokio::time::interval(Duration::from_secs(REGION_INTERVAL_S));
        while !shared.state().stopped.contains(&id) {
            let mut reports_all = false;
            tokio::select! {
                _ = store_ticks.tick() => {
                    let stats = shared.state().stats(id);
                    drop(client.store_heartbeat(stats).await);
                }
                _ = region_ticks.tick() => reports_all = true,
                () = changed.notified() => {}
                Some(event) = events.next() => match event {
                    HeartbeatEvent::Answer(command) => {
                        let leader = shared.state().carry_out(id, &command);
                        leader.into_iter().for_each(|store| shared.changed[store as usize - 1].notify_one());
                    }
                    HeartbeatEvent::Opened(_) => reports_all = true,
                    HeartbeatEvent::Lost(_) => {}
                },
            }
            let heartbeats = shared.state().heartbeats(id, reports_all);
            for heartbeat in heartbeats {
                // The next stream reports all Regions.
                let _ = sender.send(heartbeat).await;
            }
        }
    }
}

impl State {
    /// The bytes on the disk of a store.
    pub fn used(&self, store: u64) -> u64 {
        let grown = self.filling.get(&store).map_or(0, |(since, rate)| since.elapsed().as_secs() * rate);
        self.replicas(store) * REGION_BYTES / COMPRESSION + grown
    }

    pub fn replicas(&self, store: u64) -> u64 {
        self.regions
            .iter()
            .filter(|region| region.meta.peers.iter().any(|peer| peer.store_id == store))
            .count() as u64
    }

    fn stats(&self, store_id: u64) -> StoreStats {
        let (used_size, region_count) = (self.used(store_id), self.replicas(store_id) as u32);
        let available = CAPACITY.saturating_sub(used_size);
        StoreStats {
            store_id,
            capacity: CAPACITY,
            available,
            used_size,
            region_count,
            interval: self
                .reports_interval
                .then_some(TimeInterval { start_timestamp: 0, end_timestamp: STORE_INTERVAL.as_secs() }),
            ..StoreStats::default()
        }
    }

    fn heartbeats(&mut self, store: u64, all: bool) -> Vec<RegionHeartbeatRequest> {
        let led = self.regions.iter_mut().filter(|region| region.leader.store_id == store);
        led.filter_map(|region| {
            (!std::mem::replace(&mut region.is_reported, true) || all).then(|| region.heartbeat())
        })
        .collect()
    }

    /// Returns the store that leads the Region afterwards.
    fn carry_out(&mut self, store: u64, command: &RegionHeartbeatResponse) -> Option<u64> {
        let region = self.regions.get_mut(command.region_id.checked_sub(FIRST_REGION)? as usize)?;
        if region.leader.store_id != store || region.meta.region_epoch != command.region_epoch {
            return None;
        }
        if let Some(transfer) = &command.transfer_leader {
            (region.leader, region.term) = (transfer.peer?, region.term + 1);
        } else if let Some(change) = &command.change_peer {
            region.change(change, false);
        } else {
            let changes = &command.change_peer_v2.as_ref()?.changes;
            changes.iter().for_each(|change| region.change(change, changes.len() > 1));
            if changes.is_empty() {
                region.leave_joint_state();
            }
        }
        region.is_reported = false;
        self.memberships.push(region.meta.peers.clone());
        Some(region.leader.store_id)
    }
}

impl MockRegion {
    fn new(nth: u64, regions: u64, stores: u64) -> MockRegion {
        let key = |nth: u64| if nth == 0 || nth == regions { Vec::new() } else { key(nth) };
        // The replicas of a zone take turns at another pace in each zone, so that the Regions mix the stores.
        let peer = |zone: u64| {
            let turn = (nth + zone * (nth / (stores / 3))) % (stores / 3);
            Peer { id: 10 * (FIRST_REGION + nth) + zone, store_id: 3 * turn + zone + 1, ..Peer::default() }
        };
        let meta = Region {
            id: FIRST_REGION + nth,
            start_key: key(nth).into(),
            end_key: key(nth + 1).into(),
            region_epoch: Some(RegionEpoch { conf_ver: 5, version: 5 }),
            peers: [0, 1, 2].map(peer).into(),
            ..Region::default()
        };
        let leader = peer((nth + nth / (stores / 3)) % 3);
        MockRegion {
            meta,
            leader,
            written_per_s: 1_000 + nth % 7 * 300,
            lagging: None,
            term: 6,
            is_reported: false,
        }
    }

    fn heartbeat(&self) -> RegionHeartbeatRequest {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        RegionHeartbeatRequest {
            region: Some(self.meta.clone()),
            leader: self.meta.peers.iter().find(|peer| peer.id == self.leader.id).copied(),
            pending_peers: self.lagging.into_iter().collect(),
            bytes_written: self.written_per_s * REGION_INTERVAL_S,
            approximate_size: REGION_BYTES,
            approximate_keys: 900_000,
            interval: Some(TimeInterval { start_timestamp: now - REGION_INTERVAL_S, end_timestamp: now }),
            term: self.term,
            ..RegionHeartbeatRequest::default()
        }
    }

    fn change(&mut self, change: &ChangePeer, is_joint: bool) {
        let Some(mut peer) = change.peer else { return };
        self.meta.peers.retain(|known| known.id != peer.id);
        peer.set_role(match (change.change_type(), is_joint) {
            (ConfChangeType::AddNode, true) => PeerRole::IncomingVoter,
            (ConfChangeType::AddNode, false) => PeerRole::Voter,
            (_, true) => PeerRole::DemotingVoter,
            (_, false) => PeerRole::Learner,
        });
        self.meta.peers.extend((change.change_type() != ConfChangeType::RemoveNode).then_some(peer));
        self.meta.region_epoch.get_or_insert_default().conf_ver += 1;
    }

    fn leave_joint_state(&mut self) {
        for peer in &mut self.meta.peers {
            match peer.role() {
                PeerRole::IncomingVoter => peer.set_role(PeerRole::Voter),
                PeerRole::DemotingVoter => peer.set_role(PeerRole::Learner),
                PeerRole::Voter | PeerRole::Learner => continue,
            }
            self.meta.region_epoch.get_or_insert_default().conf_ver += 1;
        }
    }
}

/// The first key of a Region: the start of a table, or a row in it.
fn key(nth: u64) -> Vec<u8> {
    let mut key =
        Table { keyspace: None, id: FIRST_TABLE + (nth / REGIONS_PER_TABLE).cast_signed() }.start_key();
    let row = nth % REGIONS_PER_TABLE * 1_000_000;
    if row > 0 {
        // The last byte of the table's ID begins the second group of 8 bytes.
        let handle = (row | 1 << 63).to_be_bytes();
        key.truncate(10);
        key.extend([b"_r", &handle[..5], &[0xff], &handle[5..], &[0, 0, 0, 0, 0, 0xfa]].concat());
    }
    key
}
