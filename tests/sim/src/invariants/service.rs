//! A healthy majority keeps serving, whatever is wrong with the other members. After the last fault, every
//! member catches up and serves.

use std::cell::Cell;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::join_all;
use proto::eraftpb::ConfState;
use proto::etcdserverpb::RangeRequest;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{AllocIdRequest, ErrorType, GetOperatorRequest, GetRegionRequest};
use raft_core::STALL_LIMIT;
use tokio::time::{sleep, timeout};

use super::linearizable::client_of;
use super::timestamps;
use crate::faults::Fault;
use crate::node::{Kind, Node};
use crate::report::{self, check, violation};
use crate::world::{Phase, World};

/// The longest time without service while a majority is healthy, and the time to recover after the last
/// fault.
const OUTAGE_MAX: Duration = Duration::from_secs(5);
/// Added for each second by which timeouts have grown: one for a restarted member's promise, and two for each
/// of two elections.
const PER_EXTENSION: u32 = 5;
const PROBE_INTERVAL: Duration = Duration::from_millis(400);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

pub async fn check(world: &'static World) {
    // The last time at which some member served all kinds of calls.
    let served: &'static _ = Box::leak(Box::new(Cell::new(Duration::ZERO)));
    let probes = world.at_each_member(|node| async move {
        while world.think(PROBE_INTERVAL / 2).await && !node.is_gone() {
            if sim_os::now() - served.get() > PROBE_INTERVAL
                && timeout(PROBE_TIMEOUT, serves(world, node)).await == Ok(true)
            {
                served.set(sim_os::now());
            }
        }
    });
    let judge = async {
        let (mut excused, mut extension) = (Duration::ZERO, Duration::ZERO);
        let may_hang = world
            .plan
            .faults
            .iter()
            .any(|it| matches!(it, Fault::HungDisk | Fault::SlowDisk | Fault::FullDisk));
        // A leader waits for its own disk before it gives up.
        let outage_max = if may_hang { OUTAGE_MAX + STALL_LIMIT } else { OUTAGE_MAX };
        while world.phase() < Phase::Over {
            sleep(PROBE_INTERVAL).await;
            let is_served = sim_os::now() - served.get() < 2 * PROBE_INTERVAL;
            extension = world.timeout_extension().max(if is_served { Duration::ZERO } else { extension });
            let Some((since, names)) = healthy_majority(world) else {
                excused = sim_os::now();
                continue;
            };
            // After a change of the membership, members may form a majority that were none before.
            excused = excused.max(since);
            let outage = sim_os::now() - excused.max(served.get());
            check!(
                outage <= outage_max + PER_EXTENSION * extension,
                "{names:?} have been healthy since {since:?}, but nobody served for {outage:?}"
            );
            report::checked("service", usize::from(sim_os::now() - since > OUTAGE_MAX));
        }
    };
    tokio::join!(probes, judge);
}

/// Call it once all faults are healed.
pub async fn has_returned(world: &World) {
    sleep(OUTAGE_MAX).await;
    sleep(PER_EXTENSION * world.timeout_extension()).await;
    let catch_up = async |node: &Node| {
        let client = client_of(node);
        // A connection that no client has used since a fault reports that fault first.
        let _ = client.revision().await;
        let written = client.put("probe", "").await?;
        sleep(PROBE_INTERVAL).await;
        let local = RangeRequest { key: "probe".into(), serializable: true, ..Default::default() };
        let applied = client.kv().range(local).await?.into_inner().header.map(|header| header.revision);
        anyhow::ensure!(applied >= Some(written), "it is at revision {applied:?} instead of {written}");
        let linearizable = client.revision().await?;
        anyhow::ensure!(linearizable >= written, "it read revision {linearizable} after {written}");
        Ok(())
    };
    let members = world.nodes(Kind::Member);
    let results = join_all(members.iter().map(|node| timeout(PROBE_TIMEOUT, Box::pin(catch_up(node))))).await;
    for (node, result) in members.iter().zip(results) {
        if let Err(error) = result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            violation!("{} does not serve {OUTAGE_MAX:?} after the last fault: {error:#}", node.name);
        }
    }
}

/// Whether the member gives a timestamp, an ID and a route, has a planner that responds, and commits a write.
async fn serves(world: &World, node: &Node) -> bool {
    if timestamps::ask(world, node, &mut None, 1).await.is_none() {
        return false;
    }
    let (header, mut pd) = (world.header().await, PdClient::new(node.channel.clone()));
    let id = pd.alloc_id(AllocIdRequest { header: header.clone(), count: 1 }).await;
    id.is_ok_and(|response| response.into_inner().id != 0)
        && look_up(world, node).await.is_some()
        && pd.get_operator(GetOperatorRequest { header, region_id: 1 }).await.is_ok()
        && client_of(node).put("probe", "").await.is_ok()
}

/// Succeeds if the member serves a lookup. With stores it may lack the Region, because they report a split in
/// two parts.
pub async fn look_up(world: &World, node: &Node) -> Option<()> {
    let was_bootstrapped = world.is_bootstrapped.load(Relaxed);
    let request = GetRegionRequest { header: world.header().await, ..Default::default() };
    let response = PdClient::new(node.channel.clone()).get_region(request).await.ok()?.into_inner();
    world.is_bootstrapped.fetch_or(response.region.is_some(), Relaxed);
    let is_served = match response.header?.error {
        Some(error) => error.r#type() == ErrorType::NotBootstrapped && !was_bootstrapped,
        None => response.region.is_some() || world.plan.stores > 0,
    };
    is_served.then_some(())
}

/// The majority that has been healthy for longest, with that time. It must be one in the newest membership,
/// and in each that its members know, because they may not have learned of a change before the others failed.
fn healthy_majority(world: &World) -> Option<(Duration, Vec<&'static str>)> {
    let members: Vec<_> =
        world.nodes(Kind::Member).into_iter().filter_map(|node| Some((node, node.status()?))).collect();
    let (_, newest) = members.iter().max_by_key(|(_, status)| status.applied)?;
    // Clients must also reach the leader, because leadership stays with one that its stores reach. A drill
    // covers the rest.
    let leader_reachable_since =
        world.leader().map_or(Duration::ZERO, |(node, _)| world.link_healthy_since(world.clients, node.host));
    let majorities = (1..1u32 << members.len()).filter_map(|chosen| {
        let group: Vec<_> = members
            .iter()
            .enumerate()
            .filter(|(at, _)| chosen >> at & 1 == 1)
            .map(|(_, member)| member)
            .collect();
        let ids: Vec<_> = group.iter().map(|(_, status)| status.id).collect();
        let hosts: Vec<_> = group.iter().map(|(node, _)| node.host).chain([world.clients]).collect();
        let is_majority = group
            .iter()
            .map(|(_, status)| status)
            .chain([newest])
            .all(|status| is_quorum(&ids, &status.conf_state));
        let names = || group.iter().map(|(node, _)| node.name.as_str()).collect();
        is_majority.then(|| (world.healthy_since(&hosts).max(leader_reachable_since), names()))
    });
    majorities.min()
}

fn is_quorum(ids: &[u64], membership: &ConfState) -> bool {
    let has_majority =
        |voters: &[u64]| 2 * voters.iter().filter(|id| ids.contains(id)).count() > voters.len();
    has_majority(&membership.voters)
        && (membership.voters_outgoing.is_empty() || has_majority(&membership.voters_outgoing))
}
