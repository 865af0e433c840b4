//! The machines of the stores. Like TiKV, a store registers when it starts, exits if PD rejects that, and
//! reports each Region when it changes and otherwise once a minute.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::channel::mpsc;
use proto::metapb::{self, StoreLabel};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{
    AllocIdRequest, ErrorType, PutStoreRequest, RegionHeartbeatRequest, StoreHeartbeatRequest, StoreStats,
};
use proto::replication_modepb::{DrAutoSyncState, StoreDrAutoSyncStatus};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use super::scene::{Layout, Scene};
use crate::report;
use crate::site_stores::Region;

const TICK: Duration = Duration::from_secs(2);
const STORE_HEARTBEAT: Duration = Duration::from_secs(10);
const REGION_HEARTBEAT: Duration = Duration::from_secs(60);
/// A flapping store runs for this long, and then stays down for as long.
const FLAP: Duration = Duration::from_secs(24);
const CAPACITY: u64 = 100 << 30;
const REGION_BYTES: u64 = 96 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    On,
    Off,
    /// The machine is lost with its disk, or PD has removed its store.
    Gone,
}

/// What can be wrong with a running store until a person repairs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// Other programs use this percentage of the disk.
    Disk(u64),
    CutFromPd,
    CutFromStores,
    Flaps,
    Slow,
    Damaged,
    WrongAddress,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// Its place in [`Scene::machines`].
    pub at: usize,
    /// The store in its data directory, or 0 while that is empty.
    pub id: u64,
    /// The store whose disk is merely not mounted.
    pub unmounted: Option<u64>,
    pub port: u16,
    /// Where it really is, whatever its labels say.
    pub zone: &'static str,
    pub labels: Vec<(String, String)>,
    pub version: &'static str,
    pub power: Power,
    /// The part of the disk that is in use without any defect.
    pub used_percent: u64,
    pub defect: Option<Defect>,
    /// A change restarts the process.
    pub starts: u32,
    pub is_registered: bool,
    pub is_rejected: bool,
}

impl Machine {
    pub fn new(at: usize, zone: &'static str, layout: Layout) -> Machine {
        Machine {
            at,
            id: 0,
            unmounted: None,
            port: port(at),
            zone,
            labels: labels(at, zone, layout),
            version: store::STORE_VERSION,
            power: Power::On,
            used_percent: 0,
            defect: None,
            starts: 0,
            is_registered: false,
            is_rejected: false,
        }
    }

    pub fn restart(&mut self) {
        if self.power != Power::Gone {
            (self.power, self.starts) = (Power::On, self.starts + 1);
        }
    }

    /// Whether PD keeps getting calls with this store's ID.
    pub fn calls_pd(&self) -> bool {
        self.power == Power::On && !matches!(self.defect, Some(Defect::CutFromPd | Defect::Flaps))
    }

    /// The defect affects only the replica of the first Region that it has had from the start.
    pub fn has_damaged(&self, region: &Region, peer: &metapb::Peer) -> bool {
        let is_original = peer.id > region.meta.id && peer.id < region.meta.id + 10;
        self.defect == Some(Defect::Damaged)
            && region.meta.start_key.is_empty()
            && peer.store_id == self.id
            && is_original
    }

    /// Whether PD may still replace a lost voter here, which it does until 90 % of the disk is used.
    pub fn has_room(&self, scene: &Scene) -> bool {
        self.used_bytes(scene) + REGION_BYTES <= CAPACITY / 100 * 90
    }

    fn used_bytes(&self, scene: &Scene) -> u64 {
        let percent = if let Some(Defect::Disk(percent)) = self.defect { percent } else { self.used_percent };
        CAPACITY / 100 * percent + scene.replicas_on(self.id) as u64 * REGION_BYTES
    }

    fn runs(&self) -> bool {
        let is_between_starts =
            self.defect == Some(Defect::Flaps) && sim_os::now().as_secs() / FLAP.as_secs() % 2 == 1;
        self.power == Power::On && !is_between_starts
    }

    fn address(&self, scene: &Scene) -> String {
        let offset = if self.defect == Some(Defect::WrongAddress) { 1_000 } else { 0 };
        format!("{}:{}", scene.world.clients.address(), self.port + offset)
    }
}

pub const fn port(at: usize) -> u16 {
    20_160 + at as u16
}

pub fn labels(at: usize, zone: &str, layout: Layout) -> Vec<(String, String)> {
    match layout {
        Layout::NoLabels => Vec::new(),
        _ => vec![("zone".into(), zone.into()), ("host".into(), format!("h{at}"))],
    }
}

/// Lets the Regions elect leaders and replicate.
pub async fn replicate(scene: &Scene) {
    loop {
        {
            let mut model = scene.model.borrow_mut();
            for machine in scene.machines.borrow().iter() {
                let Some(store) = model.stores.get_mut(&machine.id) else { continue };
                store.is_isolated =
                    matches!(machine.defect, Some(Defect::CutFromStores | Defect::WrongAddress));
            }
            model.step();
            let is_async =
                model.stores.values().flat_map(|it| &it.told).any(|it| it.state() == DrAutoSyncState::Async);
            scene.was_async.set(scene.was_async.get() || is_async);
        }
        sleep(TICK).await;
    }
}

/// Runs the store of one machine whenever it should, as a service manager does.
pub async fn run(scene: &Scene, at: usize) {
    let machine = || scene.machines.borrow()[at].clone();
    loop {
        let began = machine();
        if began.runs() {
            let is_stopped = async {
                while machine().runs() && machine().starts == began.starts {
                    sleep(TICK / 4).await;
                }
            };
            let mut id = began.id;
            tokio::select! {
                () = is_stopped => {}
                () = Box::pin(process(scene, at, &mut id)) => sleep(STORE_HEARTBEAT / 2).await,
            }
            scene.model.borrow_mut().switch(id, false);
            scene.machines.borrow_mut()[at].is_registered = false;
        }
        sleep(TICK).await;
    }
}

/// Returns when the process exits.
async fn process(scene: &Scene, at: usize, id: &mut u64) {
    let started_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let is_accepted = loop {
        match register(scene, at, started_s).await {
            Some(is_accepted) => break is_accepted,
            None => sleep(TICK).await,
        }
    };
    let port = {
        let machine = &mut scene.machines.borrow_mut()[at];
        (machine.is_registered, machine.is_rejected, *id) = (is_accepted, !is_accepted, machine.id);
        machine.port
    };
    if !is_accepted {
        return;
    }
    scene.model.borrow_mut().switch(*id, true);
    let listen = async {
        loop {
            // After a swap, the other store may still have the port.
            if let Ok(listener) = TcpListener::bind((scene.world.clients.address(), port)).await {
                while listener.accept().await.is_ok() {}
            }
            sleep(TICK).await;
        }
    };
    let talk = async {
        let mut reported = BTreeMap::new();
        while Box::pin(talk_to_leader(scene, at, started_s, &mut reported)).await.is_none() {
            sleep(TICK).await;
        }
    };
    tokio::select! {
        () = listen => {}
        () = talk => scene.machines.borrow_mut()[at].power = Power::Gone,
    }
}

fn leader(scene: &Scene, at: usize) -> Option<PdClient<Channel>> {
    let is_connected = scene.machines.borrow()[at].defect != Some(Defect::CutFromPd);
    Some(PdClient::new(scene.world.leader().filter(|_| is_connected)?.0.channel.clone()))
}

/// Returns whether PD accepts the store, or `None` if no leader of this cluster responds.
async fn register(scene: &Scene, at: usize, started_s: u64) -> Option<bool> {
    let (world, mut pd) = (scene.world, leader(scene, at)?);
    let header = world.header().await;
    if scene.machines.borrow()[at].id == 0 {
        let request = AllocIdRequest { header: header.clone(), ..Default::default() };
        let id = Some(world.call(pd.alloc_id(request)).await.ok()?.id).filter(|id| *id != 0)?;
        let machine = &mut scene.machines.borrow_mut()[at];
        machine.id = id;
        scene.model.borrow_mut().add_store(id, machine.zone);
    }
    let machine = scene.machines.borrow()[at].clone();
    let store = metapb::Store {
        id: machine.id,
        address: machine.address(scene),
        version: machine.version.into(),
        labels: machine.labels.into_iter().map(|(key, value)| StoreLabel { key, value }).collect(),
        start_timestamp: started_s.cast_signed(),
        ..Default::default()
    };
    let response = world.call(pd.put_store(PutStoreRequest { header, store: Some(store) })).await.ok()?;
    match response.header?.error {
        None => Some(true),
        Some(error) if error.r#type() == ErrorType::NotBootstrapped => None,
        Some(error) => {
            if !machine.is_rejected {
                report::note("store", format_args!("machine {at} is rejected: {}", error.message));
            }
            if error.r#type() == ErrorType::StoreTombstone {
                scene.machines.borrow_mut()[at].power = Power::Gone;
            }
            Some(false)
        }
    }
}

/// Returns `None` if the connection fails, and `Some` once the store has become a tombstone. `reported` has
/// the last report of each Region with its time.
async fn talk_to_leader(
    scene: &Scene,
    at: usize,
    started_s: u64,
    reported: &mut BTreeMap<u64, (RegionHeartbeatRequest, Duration)>,
) -> Option<()> {
    let (header, pd) = (scene.world.header().await, leader(scene, at)?);
    let (reports, stream) = mpsc::unbounded();
    let commands = async {
        let mut commands = pd.clone().region_heartbeat(stream).await.ok()?.into_inner();
        while let Some(command) = commands.message().await.ok()? {
            scene.model.borrow_mut().obey(command);
        }
        None
    };
    let heartbeats = async {
        let mut due = Duration::ZERO;
        loop {
            leader(scene, at)?;
            let (machine, now) = (scene.machines.borrow()[at].clone(), sim_os::now());
            if now >= due {
                due = now + STORE_HEARTBEAT;
                if timeout(STORE_HEARTBEAT, heartbeat(scene, &machine, pd.clone(), started_s))
                    .await
                    .ok()??
                {
                    return Some(());
                }
            }
            for report in scene.model.borrow_mut().reports(machine.id) {
                let id = report.region.as_ref()?.id;
                let is_known = |(last, at): &(_, Duration)| *last == report && now - *at < REGION_HEARTBEAT;
                if !reported.get(&id).is_some_and(is_known) {
                    reported.insert(id, (report.clone(), now));
                    reports
                        .unbounded_send(RegionHeartbeatRequest { header: header.clone(), ..report })
                        .ok()?;
                }
            }
            sleep(TICK).await;
        }
    };
    tokio::select! {
        ended = commands => ended,
        ended = heartbeats => ended,
    }
}

/// Returns whether the store is a tombstone.
async fn heartbeat(
    scene: &Scene,
    machine: &Machine,
    mut pd: PdClient<Channel>,
    started_s: u64,
) -> Option<bool> {
    let (header, id) = (scene.world.header().await, machine.id);
    let regions = scene.replicas_on(id) as u64;
    let first = scene.model.borrow().regions.first().cloned();
    let is_damaged = |region: &Region| region.meta.peers.iter().any(|peer| machine.has_damaged(region, peer));
    let damaged = first.filter(is_damaged).map(|region| region.meta.id);
    let stats = StoreStats {
        store_id: id,
        capacity: CAPACITY,
        // PD calls no disk low that holds little data and has 8 GiB left.
        used_size: machine.used_bytes(scene),
        available: CAPACITY.saturating_sub(machine.used_bytes(scene)),
        region_count: regions as u32,
        start_time: started_s as u32,
        slow_score: if machine.defect == Some(Defect::Slow) { 100 } else { 1 },
        damaged_regions_id: Vec::from_iter(damaged),
        ..Default::default()
    };
    let state_id = scene.model.borrow().stores.get(&id)?.told.as_ref().map_or(0, |told| told.state_id);
    let request = StoreHeartbeatRequest {
        header,
        stats: Some(stats),
        dr_autosync_status: Some(StoreDrAutoSyncStatus { state_id, ..Default::default() }),
        ..Default::default()
    };
    let response = pd.store_heartbeat(request).await.ok()?.into_inner();
    if let Some(status) = response.replication_status {
        scene.model.borrow_mut().stores.get_mut(&id)?.told = status.dr_auto_sync;
    }
    Some(response.header?.error.is_some_and(|error| error.r#type() == ErrorType::StoreTombstone))
}

pub fn timestamp_hours_ago(hours: u64) -> u64 {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
    (now_ms - hours * 3_600_000) << pd_records::tso::LOGICAL_BITS
}
