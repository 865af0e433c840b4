//! Drills: one fault at a time in a healthy group, each with the longest pause that it may cause. Random
//! faults overlap, so `service` can give them only one generous bound.

use std::ops::RangeInclusive;
use std::time::Duration;

use clap::ValueEnum;
use futures::future::join_all;
use raft_core::STALL_LIMIT;
use sim_os::{Crash, Host};
use tokio::time::{sleep, timeout};

use crate::chance::{millis, one_of};
use crate::faults::{MEMBER_STATE, set_hung, set_round_trip, starve};
use crate::invariants::linearizable::client_of;
use crate::invariants::pauses::Meter;
use crate::invariants::slow_members;
use crate::node::{Kind, Node};
use crate::report::{self, check};
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Drill {
    /// The disks of the leader, of a majority or of all members stall three times for up to 3 s.
    Stalls,
    StuckDisk,
    /// Only the files of the leader's state hang, so it still writes its log.
    StuckState,
    SlowDisk,
    KilledLeader,
    FrozenLeader,
    /// The leader freezes, together with the followers, so that nobody replaces it.
    FrozenGroup,
    /// The followers freeze, so the leader steps down before any of them misses it.
    FrozenFollowers,
    PartitionedLeader,
    LostFollower,
    Transfer,
    /// The leader is killed during an outage of DNS.
    SilentDns,
    Distance,
    /// The leader of a distant group is killed.
    DistantFailover,
    /// The followers restart, and reach only each other, while the leader still trusts their long promises.
    RestartedFollowers,
    Starvation,
    CutFromClients,
    /// No client or store reaches any member.
    NoClients,
    /// The member with the highest priority loses its link for 1 s in every 6 s.
    FlappingFavourite,
    /// Each disk and each link has its own speed, and some members have a priority.
    SlowMembers,
    /// The member with the highest priority is far from the others.
    DistantFavourite,
    /// Only the leader's links become slow, so gradually that the timeouts follow.
    SickLink,
    /// The leader is killed, and all other members but one need seconds for a sync.
    SlowVoters,
    /// All disks are slow, and the leader is asked to resign.
    SlowTransfer,
    /// All disks are slow, and then the files of the leader's state hang.
    SlowAndStuck,
}

/// What a drill may cost.
#[derive(Debug)]
pub struct Bounds {
    /// The longest pause of timestamps and lookups.
    pub reads: Duration,
    /// The longest pause of writes.
    pub writes: Duration,
    pub leader_changes: RangeInclusive<usize>,
    /// Words of the event that explains it.
    pub cause: Option<String>,
}

/// No more than the time between two probes.
const NONE_MS: u64 = 150;
/// An election takes up to 0.6 s, and as much again for each split vote.
const FAILOVER_MS: u64 = 2_500;
/// A new leader serves after five writes in a row. Each may wait for a sync in progress, and a new log file
/// or a sync of the state takes about five more.
const ELECTION_SYNCS: u32 = 15;
/// The first write after that, including one that has failed at the old leader.
const WRITE_SYNCS: u32 = 5;
/// With other clients, up to ten writes of three syncs each can come first: calls that read before they
/// write take turns, and a new leader completes the parts of an interrupted change of rules before any lookup.
const QUEUED_SYNCS: u32 = 30;
/// A leader whose writes fit into memory gives up on a hanging sync of its state after 30 s.
const REPLACED_WITHIN: Duration = Duration::from_secs(45);
/// Members have measured a new distance or starvation within this time.
const ADAPTED_AFTER: Duration = Duration::from_secs(6);

impl Drill {
    /// Whether writes must wait for slow syncs, whichever member leads.
    pub fn slows_a_majority(self) -> bool {
        matches!(self, Self::SlowMembers | Self::SlowVoters | Self::SlowTransfer | Self::SlowAndStuck)
    }

    /// Returns once the fault is over.
    pub async fn run(self, world: &'static World, leader: &'static Node, meter: &Meter) -> Bounds {
        let members: Vec<Host> = world.nodes(Kind::Member).iter().map(|node| node.host).collect();
        let followers: Vec<Host> = members.iter().copied().filter(|host| *host != leader.host).collect();
        let stores = world.nodes(Kind::Store).into_iter().map(|node| node.host);
        let clients: Vec<Host> = stores.chain([world.clients]).collect();
        let (host, name, second) = (leader.host, &leader.name, Duration::from_secs(1));
        let bounds = |reads_ms, writes_ms, leader_changes, cause: &str| Bounds {
            reads: Duration::from_millis(reads_ms),
            writes: Duration::from_millis(writes_ms),
            leader_changes,
            cause: (!cause.is_empty()).then(|| cause.to_owned()),
        };
        let failover = |cause: &str| bounds(FAILOVER_MS, FAILOVER_MS, 1..=1, cause);
        // If a majority is slow, no leader can be faster than its disks, so these bounds are counted in syncs.
        let after_syncs = |sync: Duration, noticed: Duration, leader_changes, cause: &str| {
            let queued = if world.plan.is_bare { 0 } else { QUEUED_SYNCS };
            let reads = noticed + (ELECTION_SYNCS + queued) * sync;
            Bounds { reads, writes: reads + WRITE_SYNCS * sync, ..bounds(0, 0, leader_changes, cause) }
        };
        match self {
            Self::Stalls => {
                let stalled = one_of([vec![host], followers, members]).unwrap_or_default();
                for _ in 0..3 {
                    set_hung(&stalled, true);
                    sleep(one_of([millis(500, 3_000), 3 * second]).unwrap_or_default()).await;
                    set_hung(&stalled, false);
                    sleep(millis(1_000, 2_000)).await;
                }
                bounds(NONE_MS, 3_500, 0..=0, "")
            }
            Self::StuckDisk => {
                set_hung(&[host], true);
                sleep(9 * second).await;
                set_hung(&[host], false);
                bounds(FAILOVER_MS, 4_000 + FAILOVER_MS, 1..=1, &format!("the disk of {name} stalled"))
            }
            Self::StuckState => {
                hang_state(leader, second).await;
                sleep(9 * second).await;
                set_hung(&[host], false);
                bounds(FAILOVER_MS, 4_000 + FAILOVER_MS, 1..=1, &format!("the disk of {name} stalled"))
            }
            Self::SlowDisk => {
                let sync = millis(400, 1_500);
                host.change_disk(|disk| disk.shortest_sync = sync);
                sleep(10 * second).await;
                check!(
                    world.leader().is_some_and(|(it, _)| it.host != host),
                    "nobody has replaced {name} in 10 s"
                );
                host.change_disk(|disk| disk.shortest_sync = Duration::ZERO);
                // A transfer begins only between two writes, and the last one may itself take up to the stall
                // limit.
                bounds(FAILOVER_MS, 10_000, 1..=1, &format!("the disk of {name} stalled"))
            }
            Self::KilledLeader => {
                host.crash(Crash::Kill);
                sleep(4 * second).await;
                failover(&format!("the process of {name} had exited"))
            }
            Self::FrozenLeader => {
                host.pause();
                sleep(4 * second).await;
                host.resume();
                failover(&format!("the process of {name} had been frozen"))
            }
            Self::FrozenGroup => {
                members.iter().for_each(|host| host.pause());
                sleep(second).await;
                members.iter().for_each(|host| host.resume());
                bounds(1_000 + NONE_MS, 1_500, 0..=0, &format!("the process of {name} was frozen"))
            }
            Self::FrozenFollowers => {
                followers.iter().for_each(|host| host.pause());
                sleep(3 * second).await;
                followers.iter().for_each(|host| host.resume());
                sleep(2 * second).await;
                bounds(3_000 + FAILOVER_MS, 3_000 + FAILOVER_MS, 1..=1, " s, and the process of")
            }
            Self::PartitionedLeader => {
                cut(&[host], &followers, 4 * second).await;
                failover(&format!("the network or the host of {name}"))
            }
            Self::LostFollower => {
                cut(&followers[..1], &members, 3 * second).await;
                followers[0].crash(Crash::PowerCut);
                bounds(NONE_MS, 500, 0..=0, "")
            }
            Self::Transfer => {
                world.http(leader, "POST /leader/resign", "").await;
                bounds(300, 500, 1..=1, "because of a planned transfer")
            }
            Self::SilentDns => {
                members.iter().for_each(|host| host.set_silent_dns(true));
                // The new leader must connect again, too.
                followers[0].reset_connections(1.0);
                let outage = millis(2_000, 70_000);
                sleep(outage).await;
                let health = world.exchange(leader, "GET /pd/api/v2/health", "").await.unwrap_or_default().1;
                check!(
                    !health.contains("MEMBER_WRONG_URL"),
                    "an outage of DNS looks like a wrong URL: {health}"
                );
                check!(
                    outage < 25 * second || health.contains("DNS_FAILING"),
                    "DNS is not reported: {health}"
                );
                meter.reset();
                host.crash(Crash::Kill);
                sleep(4 * second).await;
                members.iter().for_each(|host| host.set_silent_dns(false));
                failover(&format!("the process of {name} had exited"))
            }
            Self::Distance | Self::DistantFailover => {
                let round_trip = one_of([millis(80, 500), Duration::from_millis(300)]).unwrap_or_default();
                set_round_trip(&members, round_trip);
                sleep(ADAPTED_AFTER).await;
                meter.reset();
                if let Some((leader, _)) = world.leader().filter(|_| self == Self::DistantFailover) {
                    leader.host.crash(Crash::Kill);
                }
                sleep(20 * second).await;
                set_round_trip(&members, Duration::ZERO);
                if self == Self::Distance {
                    // A write waits for each call of another client that reads before it writes, such as the
                    // end of a lease.
                    let round_trips = if world.plan.is_bare { 2 } else { 10 };
                    bounds(NONE_MS, 2 * NONE_MS + round_trips * round_trip.as_millis() as u64, 0..=0, "")
                } else {
                    bounds(15_000, 17_000, 1..=2, "")
                }
            }
            Self::RestartedFollowers => {
                set_round_trip(&members, Duration::from_millis(700));
                sleep(2 * ADAPTED_AFTER).await;
                set_round_trip(&members, Duration::ZERO);
                sleep(3 * second).await;
                meter.reset();
                let host = world.leader().map_or(host, |(leader, _)| leader.host);
                world
                    .nodes(Kind::Member)
                    .into_iter()
                    .filter(|node| node.host != host)
                    .for_each(Node::kill_and_restart);
                cut(&[host], &members, 15 * second).await;
                bounds(12_000, 15_000, 1..=1, "")
            }
            Self::Starvation => {
                let starved = join_all(members.iter().map(|host| starve(*host, Duration::from_millis(400))));
                let measured = async {
                    sleep(ADAPTED_AFTER).await;
                    meter.reset();
                    sleep(10 * second).await;
                };
                tokio::select! { _ = starved => {}, () = measured => {} }
                members.iter().for_each(|host| host.resume());
                bounds(1_000, 3_000, 0..=0, "was frozen or without CPU")
            }
            Self::CutFromClients => {
                cut(&[host], &clients, 30 * second).await;
                bounds(20_000, 20_000, 1..=1, &format!("cut clients off from {name}"))
            }
            Self::NoClients => {
                cut(&members, &clients, 30 * second).await;
                bounds(40_000, 40_000, 0..=0, "")
            }
            Self::SlowMembers => {
                slow_members::check(world, meter).await;
                bounds(6_000, 10_000, 0..=2, "")
            }
            Self::DistantFavourite => {
                let voters = leader.status().map(|it| it.conf_state.voters).unwrap_or_default();
                let votes = |node: &&Node| node.status().is_some_and(|it| voters.contains(&it.id));
                let others = world.nodes(Kind::Member).into_iter().filter(|node| node.host != host);
                let favourite = one_of(others.filter(votes)).unwrap_or(leader);
                set_distance(favourite.host, &members, millis(250, 600));
                sleep(ADAPTED_AFTER).await;
                set_priority(world, favourite, 5).await;
                sleep(15 * second).await;
                set_round_trip(&members, Duration::ZERO);
                // Without its priority, a leader that still seems distant would hand over.
                sleep(2 * second).await;
                set_priority(world, favourite, 0).await;
                bounds(4_000, 6_000, 1..=1, "higher priority")
            }
            Self::SickLink => {
                for step in 1..=20 {
                    set_distance(host, &members, step * second / 15);
                    sleep(second).await;
                }
                sleep(10 * second).await;
                set_round_trip(&members, Duration::ZERO);
                bounds(FAILOVER_MS, 10_000, 1..=1, &format!("the network of {name} was slow"))
            }
            Self::SlowVoters => {
                let sync = millis(700, 2_000);
                let bounds = after_syncs(sync, Duration::from_millis(FAILOVER_MS), 1..=3, "");
                host.crash(Crash::Kill);
                let _down = leader.keep_down(None);
                set_sync(&followers[1..], sync);
                sleep(30 * second).await;
                meter.until_served(bounds.writes).await;
                set_sync(&followers, Duration::ZERO);
                bounds
            }
            Self::SlowTransfer => {
                let sync = millis(260, 500);
                let bounds = after_syncs(sync, Duration::ZERO, 1..=1, "");
                set_sync(&members, sync);
                sleep(10 * second).await;
                let resigned = leader.exchange("POST /pd/api/v1/leader/resign", "").await;
                check!(matches!(resigned, Some((200, _))), "{name} does not resign: {resigned:?}");
                meter.until_served(bounds.writes).await;
                set_sync(&members, Duration::ZERO);
                bounds
            }
            Self::SlowAndStuck => {
                let sync = millis(260, 400);
                let bounds = after_syncs(sync, STALL_LIMIT, 1..=1, &format!("the disk of {name} stalled"));
                set_sync(&members, sync);
                sleep(10 * second).await;
                hang_state(leader, 3 * second).await;
                let replaced = async {
                    while world.leader().is_none_or(|(it, _)| it.host == host) {
                        sleep(second).await;
                    }
                };
                check!(timeout(REPLACED_WITHIN, replaced).await.is_ok(), "nobody has replaced {name}");
                meter.until_served(bounds.writes).await;
                set_hung(&[host], false);
                set_sync(&members, Duration::ZERO);
                bounds
            }
            Self::FlappingFavourite => {
                let others = || world.nodes(Kind::Member).into_iter().filter(|node| node.host != host);
                set_priority(world, leader, 5).await;
                let mut deputy = None;
                for _ in 0..5 {
                    cut(&[host], &followers, second).await;
                    // A member that has not replaced the favourite itself must not trust it either.
                    let successor = world.leader().map(|(node, _)| node.host).filter(|it| *it != host);
                    if deputy.is_none()
                        && let Some(other) = others().find(|node| successor.is_some_and(|it| it != node.host))
                    {
                        set_priority(world, deputy.insert(other), 3).await;
                    }
                    sleep(5 * second).await;
                }
                for node in [leader].into_iter().chain(deputy) {
                    set_priority(world, node, 0).await;
                }
                bounds(FAILOVER_MS, FAILOVER_MS, 2..=2, "")
            }
        }
    }
}

/// The state machine waits only once its buffer is full, which a write that takes `limit` shows.
async fn hang_state(member: &'static Node, limit: Duration) {
    member.host.change_disk(|disk| disk.hung = Some(MEMBER_STATE));
    let (client, value) = (client_of(member), "x".repeat(256 << 10));
    while let Ok(Ok(_)) = timeout(limit, client.put("ballast", &value)).await {}
}

fn set_distance(host: Host, others: &[Host], round_trip: Duration) {
    others.iter().for_each(|other| set_round_trip(&[host, *other], round_trip));
}

fn set_sync(hosts: &[Host], sync: Duration) {
    report::note("FAULT", format_args!("{} members sync in {sync:?}", hosts.len()));
    hosts.iter().for_each(|host| host.change_disk(|disk| disk.shortest_sync = sync));
}

pub async fn set_priority(world: &World, member: &Node, priority: i32) {
    let (route, body) = (
        format!("POST /pd/api/v1/members/name/{}", member.name),
        format!(r#"{{"leader-priority": {priority}}}"#),
    );
    let set =
        async |_| world.exchange(world.leader()?.0, &route, &body).await.filter(|(status, _)| *status == 200);
    world.repeat(set).await;
}

pub async fn cut(some: &[Host], others: &[Host], length: Duration) {
    let set = |blocks| {
        for (one, other) in some.iter().flat_map(|one| others.iter().map(move |other| (*one, *other))) {
            if one != other {
                one.change_link(other, |link| link.blocks = blocks);
                other.change_link(one, |link| link.blocks = blocks);
            }
        }
    };
    set(1);
    sleep(length).await;
    set(0);
}
