//! The faults, and where and when they strike. Each one heals after a while, and at the latest when the calm
//! begins.

use std::time::Duration;

use clap::ValueEnum;
use sim_os::{Crash, Host, Trap};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::chance::{millis, one_of, percent};
use crate::node::{DATA_DIR, Kind, Node};
use crate::report;
use crate::world::{Phase, World};

/// A wall clock jumps by up to an hour.
pub const CLOCK_ERROR_MS_MAX: u32 = 3_600_000;

pub const MEMBER_STATE: &str = "/data/state";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    Delay,
    /// All members are far apart, so that their timeouts grow and shrink again.
    Distance,
    Reset,
    Partition,
    OneWayPartition,
    Pause,
    /// The process runs only now and then.
    Starvation,
    ClockJump,
    Stop,
    Kill,
    PowerCut,
    /// All hosts lose power together, so that no replica hides what another has lost.
    Blackout,
    CrashAtDiskCall,
    HungDisk,
    /// The disks of all members hang for up to 5 s.
    SharedStall,
    SlowDisk,
    FullDisk,
    FailedSync,
}

/// The name of a fault or command in the report.
pub fn name(kind: &impl ValueEnum) -> String {
    kind.to_possible_value().map(|value| value.get_name().replace('-', " ")).unwrap_or_default()
}

/// Lets faults strike until the calm begins, and returns when all of them are healed.
pub async fn strike(world: &'static World) {
    let (mut active, mut victims, mut wrong_clock) = (JoinSet::new(), Vec::new(), None);
    // Some runs also disturb the first start.
    world.endure(if percent(25) { Duration::ZERO } else { Duration::from_secs(1) }).await;
    loop {
        world.endure(world.plan.fault_interval.mul_f64(-rand::random::<f64>().max(1e-3).ln())).await;
        let Some(fault) = one_of(&world.plan.faults).filter(|_| world.phase() == Phase::Faults) else {
            break;
        };
        let mut node = target(world, &mut victims);
        if *fault == Fault::ClockJump && node.kind == Kind::Member && !world.plan.has_many_wrong_clocks {
            node = *wrong_clock.get_or_insert(node);
        }
        if !matches!(fault, Fault::Blackout | Fault::Distance | Fault::SharedStall)
            || !world.plan.spares_majority
        {
            active.spawn_local(fault.strike(world, node));
        }
    }
    active.join_all().await;
}

/// Prefers the leader. If the plan spares a majority, all faults go to the first members that were hit.
fn target(world: &World, victims: &mut Vec<&'static Node>) -> &'static Node {
    if let Some(store) = one_of(world.nodes(Kind::Store)).filter(|_| !world.plan.has_holds && percent(75)) {
        return store;
    }
    let node = if percent(60) { world.likely_leader() } else { world.any_member() };
    if !world.plan.spares_majority {
        return node;
    }
    victims.retain(|victim| !victim.is_gone());
    if victims.len() < (world.nodes(Kind::Member).len() - 1) / 2 {
        victims.push(node);
    }
    one_of(victims.iter().copied()).unwrap_or(node)
}

pub fn set_round_trip(hosts: &[Host], round_trip: Duration) {
    for (from, to) in hosts.iter().flat_map(|from| hosts.iter().map(move |to| (*from, *to))) {
        from.change_link(to, |link| link.distance = if from == to { Duration::ZERO } else { round_trip / 2 });
    }
}

pub fn set_hung(hosts: &[Host], is_hung: bool) {
    for host in hosts {
        host.change_disk(|disk| disk.hung = is_hung.then_some(DATA_DIR));
    }
}

/// Freezes a process once a second, as a CPU quota does. Whoever drops this must resume the host.
pub async fn starve(host: Host, freeze: Duration) {
    sleep(millis(1, 1_000)).await;
    loop {
        if host.is_running() {
            host.pause();
        }
        sleep(freeze).await;
        host.resume();
        sleep(Duration::from_secs(1).saturating_sub(freeze)).await;
    }
}

impl Fault {
    async fn strike(self, world: &'static World, node: &'static Node) {
        let host = node.host;
        if matches!(self, Self::Reset | Self::Pause | Self::Starvation | Self::Stop | Self::Kill)
            && !host.is_running()
        {
            return;
        }
        // A hung disk has an effect only once a buffer is full.
        let is_long = percent(if self == Self::HungDisk { 60 } else { 25 });
        let length = if is_long { millis(5_000, 15_000) } else { millis(20, 5_000) };
        let log = |detail: &str| report::fault(&name(&self), format_args!("{} {detail}", node.name));
        let endure = async |detail: &str| {
            log(&format!("for {length:?} {detail}"));
            world.endure(length).await;
            report::note("HEALED", format_args!("{}: {}", name(&self), node.name));
        };
        if let Self::Delay | Self::Partition | Self::OneWayPartition = self {
            let (links, delay) = (self.links(world, host), millis(2, 1_000));
            let _disturbed: Vec<_> = links.iter().map(|(from, to)| world.disturb(*from, *to)).collect();
            let set = |is_on: bool| {
                for (from, to) in &links {
                    from.change_link(*to, |link| match self {
                        Self::Delay => link.delay = if is_on { delay } else { Duration::ZERO },
                        _ => link.blocks = if is_on { link.blocks + 1 } else { link.blocks - 1 },
                    });
                }
            };
            let mut shown: Vec<_> =
                links.iter().map(|(from, to)| format!("{}>{}", from.name(), to.name())).collect();
            shown.extend((self == Self::Delay).then(|| format!("by up to {delay:?}")));
            set(true);
            endure(&shown.join(" ")).await;
            return set(false);
        }
        let members: Vec<Host> = world.nodes(Kind::Member).iter().map(|member| member.host).collect();
        let hosts =
            if matches!(self, Self::Distance | Self::SharedStall) { members.clone() } else { vec![host] };
        let _disturbed: Vec<_> = hosts.iter().map(|host| world.disturb(*host, *host)).collect();
        match self {
            Self::Delay | Self::Partition | Self::OneWayPartition => {}
            Self::Distance => {
                let round_trip = millis(80, 800);
                set_round_trip(&members, round_trip);
                endure(&format!("and all others by {round_trip:?}")).await;
                set_round_trip(&members, Duration::ZERO);
            }
            Self::Starvation => {
                tokio::select! {
                    () = starve(host, millis(100, 800)) => {}
                    () = endure("") => host.resume(),
                }
            }
            Self::SharedStall => {
                log("and all others");
                set_hung(&members, true);
                world.endure(millis(300, 5_000)).await;
                set_hung(&members, false);
            }
            Self::Reset => {
                log("loses connections");
                host.reset_connections(rand::random_range(0.2..=1.0));
            }
            Self::Pause => {
                host.pause();
                endure("").await;
                host.resume();
            }
            Self::ClockJump => {
                let error =
                    millis(10, CLOCK_ERROR_MS_MAX).as_millis() as i64 * if percent(50) { 1 } else { -1 };
                host.set_wall_clock_error(error);
                endure(&format!("by {error} ms")).await;
                host.set_wall_clock_error(0);
            }
            Self::Stop => {
                log("gets SIGTERM");
                node.terminate();
            }
            Self::Kill | Self::PowerCut => {
                log("");
                host.crash(if self == Self::Kill { Crash::Kill } else { Crash::PowerCut });
            }
            Self::Blackout => {
                log("and all others");
                for node in [Kind::Member, Kind::Store].into_iter().flat_map(|kind| world.nodes(kind)) {
                    node.host.crash(Crash::PowerCut);
                }
            }
            Self::CrashAtDiskCall => {
                let crash = if percent(70) { Crash::PowerCut } else { Crash::Kill };
                let trap = Trap { crash, after: rand::random_range(0..12), waits_for_name: percent(70) };
                host.change_disk(|disk| disk.trap = Some(trap));
                report::note("FAULT", format_args!("{}: {} for {length:?} {trap:?}", name(&self), node.name));
                world.endure(length).await;
                host.change_disk(|disk| disk.trap = None);
                if host.change_disk(|disk| std::mem::take(&mut disk.has_trapped)) {
                    report::count_fault(&name(&self));
                }
            }
            Self::HungDisk => {
                let state = if node.kind == Kind::Member { MEMBER_STATE } else { "/data/data" };
                let path = one_of([DATA_DIR, "/data/raft/log", "/data/raft/snap", state]);
                host.change_disk(|disk| disk.hung = path);
                endure(path.unwrap_or_default()).await;
                host.change_disk(|disk| disk.hung = None);
            }
            Self::SlowDisk => {
                let slowness = millis(10, 2_000);
                host.change_disk(|disk| disk.slowness = slowness);
                endure(&format!("by up to {slowness:?}")).await;
                host.change_disk(|disk| disk.slowness = Duration::ZERO);
            }
            Self::FullDisk => {
                // Another program may also take the space that the process frees by giving up its reserve.
                let (free, is_greedy) = (rand::random_range(0..100_000), percent(50));
                host.fill_disk(Some(free));
                let refill = async {
                    world.endure(length / 4).await;
                    if is_greedy {
                        host.fill_disk(Some(0));
                    }
                };
                let detail =
                    format!("with {free} bytes left{}", if is_greedy { ", and later none" } else { "" });
                tokio::join!(endure(&detail), refill);
                host.fill_disk(None);
            }
            // It is counted when it ends the process.
            Self::FailedSync => {
                host.change_disk(|disk| disk.fails_sync = true);
                report::note("FAULT", format_args!("{}: {} for {length:?}", name(&self), node.name));
                world.endure(length).await;
                host.change_disk(|disk| disk.fails_sync = false);
            }
        }
    }

    /// The links that a fault of the network strikes. They lead from one host, or from a group around it, to
    /// all or some others. Clients mostly keep their links, so that they can talk to both sides.
    fn links(self, world: &World, host: Host) -> Vec<(Host, Host)> {
        let nodes = [Kind::Member, Kind::Store].into_iter().flat_map(|kind| world.nodes(kind));
        let (mut inside, mut outside) = (vec![host], Vec::new());
        // A group could include stores, and cut them off from each other.
        let may_join = !world.plan.spares_majority && !world.plan.has_holds;
        let (joins, is_spared) = (may_join && percent(30), percent(30));
        for other in nodes.map(|node| node.host).filter(|other| *other != host) {
            if joins && percent(30) {
                inside.push(other);
            } else if !is_spared || percent(50) {
                outside.push(other);
            }
        }
        outside.extend((!world.plan.spares_majority && percent(15)).then_some(world.clients));
        let is_outgoing = percent(50);
        let pairs = inside.iter().flat_map(|one| outside.iter().map(move |other| (*one, *other)));
        let directions = pairs.flat_map(|(one, other)| [((one, other), true), ((other, one), false)]);
        let struck =
            directions.filter(|(_, outgoing)| self != Self::OneWayPartition || *outgoing == is_outgoing);
        struck.map(|(link, _)| link).collect()
    }
}
