//! The cluster of an incident: how its owner means it to be, and how it really is.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use api::{Health, Severity};
use proto::metapb::{self, Peer, RegionEpoch};
use serde_json::json;
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::machines::{self, Machine};
use super::members::Group;
use crate::chance::percent;
use crate::node::{Kind, Node};
use crate::report::{self, check};
use crate::site_stores::{Model, Region, SITES};
use crate::world::{FIRST_STORE, World};

pub const ZONES: [&str; 3] = ["z1", "z2", "z3"];
pub const SNAPSHOT: &str = "/pd.snap";
const REGIONS: u64 = 24;
/// How long a new cluster may take to become healthy.
const DEPLOYED_WITHIN: Duration = Duration::from_secs(150);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    NoLabels,
    ThreeZones,
    /// With DR Auto-Sync.
    TwoSites,
}

/// Something that the owner has got wrong. They correct it once the status names it.
pub struct Mistake {
    /// The status must contain one of these texts.
    pub names: Vec<String>,
    pub correction: String,
    /// True if the status must name it even while no Region suffers.
    pub is_harmful: bool,
    /// For a pause, the term of the leader that granted it, because it ends with that term.
    pub term: Option<u64>,
}

pub struct Scene {
    pub world: &'static World,
    pub layout: Layout,
    /// The number of replicas that the owner wants.
    pub replicas: usize,
    /// The lowest number that they have asked for, even by mistake.
    pub fewest_replicas: Cell<usize>,
    pub model: RefCell<Model>,
    pub machines: RefCell<Vec<Machine>>,
    pub group: Group,
    pub mistakes: RefCell<Vec<Mistake>>,
    /// The stores that PD has agreed to drain.
    pub drained: RefCell<BTreeSet<u64>>,
    /// When a person or a fault last changed anything, which voids PD's predictions.
    pub changed: Cell<Duration>,
    pub has_struck: Cell<bool>,
    /// The primary site has acknowledged writes alone.
    pub was_async: Cell<bool>,
    /// Suggested commands that have printed JSON.
    pub unreadable: RefCell<BTreeSet<String>>,
}

/// The status, as people and as programs read it.
pub struct Status {
    pub text: String,
    /// Empty if no member responds.
    pub health: Health,
    pub is_green: bool,
}

/// A key in TiKV's encoding. The first and the last Region have open ends.
pub fn key(region: u64) -> Vec<u8> {
    if region.is_multiple_of(REGIONS) { Vec::new() } else { vec![b'k', region as u8, 0, 0, 0, 0, 0, 0, 0xF9] }
}

impl Scene {
    pub async fn deploy(world: &'static World) -> &'static Scene {
        let scene: &Scene = Box::leak(Box::new(Scene::draw(world)));
        report::note("PLAN", format_args!("{:?} with {} replicas", scene.layout, scene.replicas));
        world.repeat(async |_| (scene.ctl("store").await.1 == 0).then_some(())).await;
        scene.order("config set max-store-down-time 2m").await;
        if scene.layout == Layout::ThreeZones {
            scene.order("config set location-labels zone,host").await;
            if scene.replicas == 3 && percent(40) {
                scene.order("config set isolation-level zone").await;
            }
        }

        let stores = scene.machines.borrow().len();
        (0..stores).for_each(|at| drop(spawn_local(machines::run(scene, at))));
        while !scene.machines.borrow().iter().all(|machine| machine.is_registered) {
            sleep(Duration::from_secs(1)).await;
        }
        if scene.layout == Layout::TwoSites {
            scene.assign_sites().await;
        }
        // With five replicas, the snapshot is outdated.
        scene.order(&format!("snapshot save {SNAPSHOT}")).await;
        if scene.replicas != 3 {
            scene.order(&format!("config set max-replicas {}", scene.replicas)).await;
        }
        scene.model.borrow_mut().regions = (0..REGIONS).map(|number| scene.region(number)).collect();
        spawn_local(machines::replicate(scene));

        loop {
            let status = scene.status().await;
            if status.health.verdict == Severity::Ok && status.health.survives.is_some() {
                break;
            }
            check!(sim_os::now() < DEPLOYED_WITHIN, "a healthy cluster raises an alarm:\n{}", status.text);
            sleep(Duration::from_secs(3)).await;
        }
        scene.note_change();
        scene
    }

    fn draw(world: &'static World) -> Scene {
        let needed = world.plan.ingredients.iter().find_map(|ingredient| ingredient.layout());
        let layout = needed.unwrap_or(if percent(65) { Layout::ThreeZones } else { Layout::NoLabels });
        let replicas = if layout != Layout::TwoSites && percent(25) { 5 } else { 3 };
        let stores = match (layout, replicas) {
            (Layout::TwoSites, _) | (Layout::ThreeZones, 5) => 6,
            _ => replicas + rand::random_range(0..=3),
        };
        let scene = Scene {
            world,
            layout,
            replicas,
            fewest_replicas: replicas.into(),
            model: RefCell::new(Model { stores: [].into(), regions: Vec::new() }),
            machines: RefCell::default(),
            group: Group::new(world),
            mistakes: RefCell::default(),
            drained: RefCell::default(),
            changed: Cell::default(),
            has_struck: Cell::default(),
            was_async: Cell::default(),
            unreadable: RefCell::default(),
        };
        for at in 0..stores {
            let zone =
                if layout == Layout::TwoSites { SITES[usize::from(at % 3 == 2)] } else { ZONES[at % 3] };
            let machine = Machine { id: FIRST_STORE + 10 * at as u64, ..Machine::new(at, zone, layout) };
            scene.model.borrow_mut().add_store(machine.id, zone);
            scene.machines.borrow_mut().push(machine);
        }
        scene
    }

    /// A Region that is placed as well as the stores allow.
    fn region(&self, number: u64) -> Region {
        let (id, machines) = (FIRST_STORE + 1_000 + 10 * number, self.machines.borrow());
        let peer = |at: usize| {
            let turn = number as usize + at;
            let store = match self.layout {
                Layout::NoLabels => turn % machines.len(),
                _ => {
                    let in_zone = Vec::from_iter((turn % 3..machines.len()).step_by(3));
                    in_zone[(number as usize / 3 + at / 3) % in_zone.len()]
                }
            };
            Peer { id: id + 1 + at as u64, store_id: machines[store].id, ..Peer::default() }
        };
        let meta = metapb::Region {
            id,
            start_key: key(number).into(),
            end_key: key(number + 1).into(),
            region_epoch: Some(RegionEpoch { conf_ver: 9, version: 9 }),
            peers: (0..self.replicas).map(peer).collect(),
            ..Default::default()
        };
        Region::new(meta, None)
    }

    async fn assign_sites(&self) {
        let rule = |site: &str, count: u64| {
            let constraint = json!({"key": "zone", "op": "in", "values": [site]});
            json!({"group_id": "pd", "id": site, "role": "voter", "count": count, "label_constraints": [constraint]})
        };
        let bundle = json!({"group_id": "pd", "rules": [rule(SITES[0], 2), rule(SITES[1], 1)]});
        check!(self.post("/config/placement-rule/pd", &bundle).await, "PD rejects the rules of the sites");
        let sites =
            json!({"label-key": "zone", "primary": SITES[0], "dr": SITES[1], "wait-store-timeout": "30s"});
        let mode = json!({"replication-mode": "dr-auto-sync", "dr-auto-sync": sites});
        check!(self.post("/config/replication-mode", &mode).await, "PD rejects DR Auto-Sync");
    }

    pub async fn post(&self, path: &str, body: &serde_json::Value) -> bool {
        let Some((leader, _)) = self.world.leader() else { return false };
        self.world.http(leader, &format!("POST {path}"), &body.to_string()).await == Some(200)
    }

    /// Runs `pd-ctl` with the addresses of all members. Returns its output and its exit code.
    pub async fn ctl(&self, line: &str) -> (String, u8) {
        let members = self.world.nodes(Kind::Member).into_iter().map(Node::address);
        Box::pin(pd_ctl::output(&format!("-u {} {line}", Vec::from_iter(members).join(",")))).await
    }

    /// Runs a command as a person, and records it in the timeline. Returns the output if it succeeds.
    pub async fn run(&self, line: &str) -> Result<String, String> {
        let (output, code) = self.ctl(line).await;
        report::note("operator", format_args!("$ pd-ctl {line}\n{output}exit code {code}"));
        if code != 0 {
            return Err(output);
        }
        self.mistakes.borrow_mut().retain(|mistake| mistake.correction != line);
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["store", "delete", id, ..] => self.drained.borrow_mut().extend(id.parse::<u64>()),
            ["store", "cancel-delete", id] => self.drained.borrow_mut().retain(|it| it.to_string() != id),
            _ => {}
        }
        Ok(output)
    }

    async fn order(&self, line: &str) {
        let done = self.run(line).await;
        check!(done.is_ok(), "`pd-ctl {line}` fails in a healthy cluster: {done:?}");
    }

    pub async fn status(&self) -> Status {
        let (json, _) = self.ctl("-o json status").await;
        let health: Option<Health> = serde_json::from_str(&json).ok();
        let is_green = health.as_ref().is_some_and(|it| it.by_leader && it.verdict >= Severity::Learning);
        let (text, _) = self.ctl("status --all").await;
        if let Some((_, term)) = self.world.leader() {
            self.mistakes.borrow_mut().retain(|mistake| mistake.term.is_none_or(|own| own == term));
        }
        Status { text, health: health.unwrap_or_default(), is_green }
    }

    pub fn note_change(&self) {
        self.changed.set(sim_os::now());
    }

    /// For how long neither a person nor a fault has changed anything.
    pub fn calm_for(&self) -> Duration {
        sim_os::now() - self.changed.get()
    }

    pub fn machine(&self, store: u64) -> Option<Machine> {
        self.machines.borrow().iter().find(|machine| machine.id == store).cloned()
    }

    pub fn machines_where(&self, is_meant: impl Fn(&Machine) -> bool) -> Vec<Machine> {
        self.machines.borrow().iter().filter(|machine| is_meant(machine)).cloned().collect()
    }

    /// Changes a machine, and counts that as a change of the scene if it is one.
    pub fn change(&self, at: usize, change: impl FnOnce(&mut Machine)) {
        let machine = &mut self.machines.borrow_mut()[at];
        let before = machine.clone();
        change(machine);
        if *machine != before {
            report::note("MACHINE", format_args!("{machine:?}"));
            self.note_change();
        }
    }

    /// Starts a store on a new machine. Returns the number of the machine.
    pub fn add_machine(&'static self, zone: &'static str) -> usize {
        let at = self.machines.borrow().len();
        self.machines.borrow_mut().push(Machine::new(at, zone, self.layout));
        report::note("MACHINE", format_args!("machine {at} is new in zone {zone}"));
        self.note_change();
        spawn_local(machines::run(self, at));
        at
    }

    pub fn replicas_on(&self, store: u64) -> usize {
        let has_it = |region: &&Region| region.meta.peers.iter().any(|peer| peer.store_id == store);
        self.model.borrow().regions.iter().filter(has_it).count()
    }
}
