//! What happens to PD's members in an incident, and what a person does on their machines.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use sim_os::{Crash, End};
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::scene::SNAPSHOT;
use crate::node::{DATA_DIR, KeptDown, Kind, Node};
use crate::report::{self, check};
use crate::world::World;

pub struct Group {
    world: &'static World,
    stopped: RefCell<BTreeMap<String, KeptDown>>,
    /// Members whose disks are nearly full, or whose clocks are wrong.
    pub neglected: RefCell<BTreeSet<String>>,
    /// Members whose machines are lost.
    pub lost: RefCell<BTreeSet<String>>,
    /// The group has lost its state, and runs as a new cluster.
    pub is_empty: Cell<bool>,
    pub was_recovered: Cell<bool>,
}

impl Group {
    pub fn new(world: &'static World) -> Group {
        Group {
            world,
            stopped: RefCell::default(),
            neglected: RefCell::default(),
            lost: RefCell::default(),
            is_empty: Cell::default(),
            was_recovered: Cell::default(),
        }
    }

    pub fn all(&self) -> Vec<&'static Node> {
        self.world.nodes(Kind::Member)
    }

    pub fn named(&self, name: &str) -> Option<&'static Node> {
        self.all().into_iter().find(|member| member.name == name)
    }

    /// The members that have the group's state on their disks.
    pub fn with_state(&self) -> Vec<&'static Node> {
        let has_state = |member: &&Node| member.status().is_some_and(|status| status.applied > 0);
        self.all().into_iter().filter(has_state).collect()
    }

    pub fn working(&self) -> Vec<&'static Node> {
        self.with_state().into_iter().filter(|it| it.host.is_running() && it.has_started()).collect()
    }

    pub fn stop(&self, member: &'static Node) {
        self.stopped.borrow_mut().insert(member.name.clone(), member.keep_down(Some(Crash::Kill)));
    }

    /// Does what a person does who finds this member named. Returns whether there was anything to do.
    pub fn look_after(&self, name: &str) -> bool {
        let was_neglected = self.neglected.borrow_mut().remove(name);
        if let Some(member) = self.named(name).filter(|_| was_neglected) {
            member.host.fill_disk(None);
            member.host.set_wall_clock_error(0);
        }
        self.stopped.borrow_mut().remove(name).is_some() || was_neglected
    }

    pub fn lose_machine(&self, member: &Node) {
        self.lost.borrow_mut().insert(member.name.clone());
        self.destroy(member);
    }

    /// The service manager starts the member again, and it asks to join.
    pub fn lose_disk(&self, member: &Node) {
        let empty = self.with_empty_disk(member);
        self.world.join(empty);
    }

    /// The only member starts as a new cluster.
    pub fn lose_all(&self) {
        self.is_empty.set(true);
        self.start_alone(self.with_empty_disk(self.all()[0]));
    }

    pub fn add(&self) {
        let member = self.world.add(Kind::Member);
        member.state.lock().may_fail = true;
        self.world.join(member);
    }

    pub fn force_new_cluster(&self, survivor: &Node) {
        report::note("operator", format_args!("restarts {} with --force-new-cluster", survivor.name));
        self.was_recovered.set(true);
        self.lost.borrow_mut().clear();
        survivor.state.lock().is_forced = true;
        survivor.kill_and_restart();
    }

    pub async fn restore(&self) {
        report::note("operator", "restores the snapshot");
        let (member, file) =
            (self.with_empty_disk(self.all()[0]), std::fs::read(SNAPSHOT).expect("a snapshot"));
        member.host.start(move || {
            // This is all that `pd-ctl snapshot restore` does.
            let target = Path::new(DATA_DIR).join(api::RESTORED_FILE);
            std::fs::create_dir(DATA_DIR)
                .and_then(|()| std::fs::write(target, file))
                .map_err(|error| error.to_string())
        });
        while member.host.is_running() {
            sleep(Duration::from_millis(100)).await;
        }
        check!(
            member.host.end() == Some(End::Returned(Ok(()))),
            "the restore fails: {:?}",
            member.host.end()
        );
        self.is_empty.set(false);
        self.was_recovered.set(true);
        self.start_alone(member);
    }

    fn start_alone(&self, member: &'static Node) {
        let founders = format!("{}={}", member.name, member.advertised_peer_url(&self.world.plan));
        spawn_local(member.supervise(self.world, move || ["--initial-cluster".into(), founders.clone()]));
    }

    fn with_empty_disk(&self, member: &Node) -> &'static Node {
        self.destroy(member);
        member.host.replace_disk();
        let empty = self.world.add_on(member.name.clone(), Kind::Member, member.host);
        empty.state.lock().may_fail = true;
        empty
    }

    fn destroy(&self, member: &Node) {
        member.state.lock().is_gone = true;
        member.host.set_wall_clock_error(0);
        member.host.crash(Crash::PowerCut);
        self.stopped.borrow_mut().remove(&member.name);
        self.neglected.borrow_mut().remove(&member.name);
    }
}
