//! Each drill pauses the service no longer than its bound, causes no needless election, and is explained by
//! an event.

use std::cell::Cell;
use std::time::Duration;

use raft_core::Role;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::linearizable::client_of;
use super::{service, timestamps};
use crate::faults;
use crate::node::{Kind, Node};
use crate::report::{self, check};
use crate::world::{Phase, World};

const PROBE_INTERVAL: Duration = Duration::from_millis(40);
/// Above the time that a write takes with the slowest syncs, or the probe would miss its success.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// A group must have been healthy for this long before a drill, so that connections that an earlier one broke
/// are replaced.
const SETTLED_AFTER: Duration = Duration::from_secs(6);
const SETTLED_WITHIN: Duration = Duration::from_secs(90);
/// The time for a leader to record an event.
const RECORDED_AFTER: Duration = Duration::from_secs(3);

/// What the clients have seen since the last reset.
#[derive(Default)]
pub struct Meter {
    reads: Gaps,
    writes: Gaps,
    leader_changes: Cell<usize>,
}

#[derive(Default)]
struct Gaps {
    last: Cell<Duration>,
    longest: Cell<Duration>,
}

impl Gaps {
    /// Ends the current gap, and returns the longest.
    fn end(&self) -> Duration {
        let now = sim_os::now();
        self.longest.set(self.longest.get().max(now - self.last.replace(now)));
        self.longest.get()
    }
}

impl Meter {
    pub fn reset(&self) {
        for gaps in [&self.reads, &self.writes] {
            gaps.end();
            gaps.longest.take();
        }
        self.leader_changes.take();
    }

    /// Waits for the next read and write, so that the end of a fault cannot cut a pause short.
    pub async fn until_served(&self, limit: Duration) {
        let began = sim_os::now();
        while sim_os::now() - began < limit && self.reads.last.get().min(self.writes.last.get()) <= began {
            sleep(PROBE_INTERVAL).await;
        }
    }
}

pub async fn check(world: &'static World) {
    let meter: &'static Meter = Box::leak(Box::default());
    for node in world.nodes(Kind::Member) {
        spawn_local(read(world, node, meter));
        spawn_local(write(world, node, meter));
    }
    spawn_local(count_leaders(world, meter));
    for drill in &world.plan.drills {
        let settled = timeout(SETTLED_WITHIN, settle(world)).await;
        let Ok(leader) = settled else { report::violation!("the group does not settle before {drill:?}") };
        let earlier = events(world).await;
        report::fault(&format!("drill: {}", faults::name(drill)), format_args!("{} leads", leader.name));
        meter.reset();
        // Otherwise `service` would judge the drill too.
        let disturbed = world.disturb(world.clients, world.clients);
        let bounds = Box::pin(drill.run(world, leader, meter)).await;
        sleep(RECORDED_AFTER).await;
        drop(disturbed);
        let (reads, writes, changes) = (meter.reads.end(), meter.writes.end(), meter.leader_changes.get());
        report::note(
            "DRILL",
            format_args!("reads paused {reads:?}, writes {writes:?}, leader changes: {changes}"),
        );
        check!(bounds.leader_changes.contains(&changes), "{drill:?} changed the leader {changes} times");
        check!(reads <= bounds.reads, "{drill:?} paused timestamps and lookups for {reads:?}");
        check!(writes <= bounds.writes, "{drill:?} paused writes for {writes:?}");
        if let Some(cause) = bounds.cause {
            let events = events(world).await;
            let is_named = events.matches(&cause).count() > earlier.matches(&cause).count();
            check!(is_named, "no event after {drill:?} says {cause:?}: {events}");
        }
        report::checked("drills", 1);
    }
}

/// Returns the leader once all members run with their shortest timeouts.
async fn settle(world: &World) -> &'static Node {
    let mut unsettled = sim_os::now();
    loop {
        sleep(PROBE_INTERVAL).await;
        let all_run = world.nodes(Kind::Member).iter().all(|node| node.election_timeout().is_some());
        match world.leader().filter(|_| all_run && world.timeout_extension().is_zero()) {
            Some((leader, _)) if sim_os::now() - unsettled >= SETTLED_AFTER => return leader,
            Some(_) => {}
            None => unsettled = sim_os::now(),
        }
    }
}

async fn events(world: &World) -> String {
    let list = async |node| {
        world.exchange(node, "GET /pd/api/v2/events", "").await.filter(|(status, _)| *status == 200)
    };
    world.repeat(async |_| list(world.leader()?.0).await).await.1
}

async fn count_leaders(world: &World, meter: &Meter) {
    let mut known = 0;
    while world.phase() == Phase::Faults {
        sleep(PROBE_INTERVAL).await;
        if let Some((_, term)) = world.leader().filter(|(_, term)| *term > known) {
            known = term;
            meter.leader_changes.set(meter.leader_changes.get() + 1);
        }
    }
}

/// Waits until the member leads, so that the probes measure the group and not how fast a client finds its
/// leader.
async fn turn(world: &World, node: &Node) -> bool {
    loop {
        sleep(PROBE_INTERVAL).await;
        if world.phase() != Phase::Faults || node.status().is_some_and(|status| status.role == Role::Leader) {
            return world.phase() == Phase::Faults;
        }
    }
}

async fn read(world: &World, node: &Node, meter: &Meter) {
    let mut stream = None;
    while turn(world, node).await {
        let probe = async {
            timestamps::ask(world, node, &mut stream, 1).await?;
            service::look_up(world, node).await
        };
        if let Ok(Some(())) = timeout(PROBE_TIMEOUT, probe).await {
            meter.reads.end();
        }
    }
}

async fn write(world: &World, node: &Node, meter: &Meter) {
    while turn(world, node).await {
        if let Ok(Ok(_)) = timeout(PROBE_TIMEOUT, client_of(node).put("probe", "")).await {
            meter.writes.end();
            sleep(3 * PROBE_INTERVAL).await;
        }
    }
}
