//! Merges of two neighbouring Regions. Each of them has an operator, and both operators end together. The
//! source first gets its replicas on the stores of the target. Then its leader receives the command. The
//! target only waits, so that nothing else changes it.

use super::{Cause, OperatorController, OperatorKind, OperatorPlan, Step, build};
use crate::checker;
use crate::cluster::{Cluster, leaders_after_one_more};
use crate::index::Slot;
use crate::model::{OperatorId, Peer, PeerId, PeerRole, RegionId, RegionView, StoreId, Time};
use crate::refusal::Refusal;

/// Maximum number of concurrent merges of Regions with a replica on the same store. A store stalls when it
/// has too many.
const STORE_MERGES_MAX: u64 = 16;

/// Starts the merge of `source` into its neighbour `target`. Returns the ID of the source's operator. If it
/// is refused, nothing has changed.
pub(crate) fn start_merge(
    control: &mut OperatorController,
    now: Time,
    cause: Cause,
    source: RegionId,
    target: RegionId,
) -> Result<OperatorId, Refusal> {
    let cluster = &control.cluster;
    let find = |region| cluster.index.find(region).ok_or(Refusal::UnknownRegion(region));
    let (from_slot, into_slot) = (find(source)?, find(target)?);
    let (from, into) = check_merge(cluster, now, cause, from_slot, into_slot)?;
    let mut steps = moves(cluster, &from, &into);
    let moves_ms = steps.iter().map(|step| step.limit_ms(from.size_mib())).fold(0, u64::saturating_add);
    let merge = |wait_ms| {
        let source_key = from.meta.start_key.clone();
        Step::MergeRegion { source, target, source_key, wait_ms }
    };
    steps.push(merge(0));
    let id = control.start(now, from_slot, &from, OperatorPlan::new(cause, steps))?;
    if let Err(refusal) =
        control.start(now, into_slot, &into, OperatorPlan::new(cause, vec![merge(moves_ms)]))
    {
        control.cancel(now, source)?;
        return Err(refusal);
    }
    Ok(id)
}

/// Checks whether two Regions may begin to merge, and returns them.
pub(crate) fn check_merge(
    cluster: &Cluster,
    now: Time,
    cause: Cause,
    source: Slot,
    target: Slot,
) -> Result<(RegionView, RegionView), Refusal> {
    let (from, into) = (cluster.index.view(source), cluster.index.view(target));
    check_neighbours(cluster, &from, &into)?;
    check_unheld(cluster, [&from, &into])?;
    for region in [&from, &into] {
        check_healthy(region)?;
        if checker::next_fix(region, cluster, now).is_some() {
            let text = format!("region {} does not satisfy its placement rules", region.meta.id);
            return Err(Refusal::BadRequest(text.into()));
        }
    }
    if cause.kind() != OperatorKind::Admin {
        cluster.check_merge(source)?;
        cluster.check_merge(target)?;
        check_store_merges(cluster, &into)?;
    }
    Ok((from, into))
}

/// Checks whether the leader of the source may receive the command now: both Regions are healthy, and on the
/// same stores.
pub(super) fn check_ready(source: &RegionView, target: RegionId, cluster: &Cluster) -> Result<(), Refusal> {
    let slot = cluster.index.find(target).ok_or(Refusal::UnknownRegion(target))?;
    let target = cluster.index.view(slot);
    check_healthy(source)?;
    check_healthy(&target)?;
    if places(cluster, source) == places(cluster, &target) {
        Ok(())
    } else {
        Err(Refusal::BadRequest("the two regions have different stores".into()))
    }
}

/// Whether the Region can still merge, if it is the source of this step. It cannot after a split between the
/// two Regions, if other placement rules or labels begin there now, or during a hold. If the target is
/// unknown, its own operator ends soon.
pub(super) fn is_possible(step: &Step, region: &RegionView, cluster: &Cluster) -> bool {
    let target = match step {
        Step::MergeRegion { source, target, .. } if *source == region.meta.id => cluster.index.find(*target),
        _ => None,
    };
    target.map(|slot| cluster.index.view(slot)).is_none_or(|target| {
        check_neighbours(cluster, region, &target).and(check_unheld(cluster, [region, &target])).is_ok()
    })
}

/// The source serves nothing while it merges, and may wait for every replica, not just for a majority.
fn check_unheld(cluster: &Cluster, regions: [&RegionView; 2]) -> Result<(), Refusal> {
    let mut stores = regions.into_iter().flat_map(|region| region.meta.peers.iter()).map(|peer| peer.store);
    let held = stores.find(|id| cluster.stores.get(*id).is_some_and(|store| store.held_until.is_some()));
    held.map_or(Ok(()), |store| Err(Refusal::StoreHeld(store)))
}

fn check_neighbours(cluster: &Cluster, source: &RegionView, target: &RegionView) -> Result<(), Refusal> {
    let is_before = |left: &RegionView, right: &RegionView| {
        !left.meta.end_key.is_empty() && left.meta.end_key == right.meta.start_key
    };
    let (left, right) = match (is_before(source, target), is_before(target, source)) {
        (true, _) => (source, target),
        (false, true) => (target, source),
        (false, false) => return Err(Refusal::BadRequest("two regions are not adjacent".into())),
    };
    if !cluster.split_keys(&left.meta.start_key, &right.meta.end_key, 1).is_empty() {
        let what = "have keys with different placement rules or labels";
        return Err(Refusal::BreaksRules { region: target.meta.id, what });
    }
    Ok(())
}

/// The error is `Joint`, `NoLeader` or `TooFewHealthy`.
fn check_healthy(region: &RegionView) -> Result<(), Refusal> {
    let (id, peers) = (region.meta.id, &region.meta.peers);
    if region.meta.is_joint() {
        return Err(Refusal::Joint(id));
    }
    if region.leader.id == PeerId(0) {
        return Err(Refusal::NoLeader(id));
    }
    let healthy = peers.iter().filter(|peer| !region.is_unhealthy(peer.id)).count();
    if healthy < peers.len() {
        return Err(Refusal::TooFewHealthy { region: id, healthy, needed: peers.len() });
    }
    Ok(())
}

fn check_store_merges(cluster: &Cluster, target: &RegionView) -> Result<(), Refusal> {
    let merges = target.meta.peers.iter().map(|peer| cluster.influence_on(peer.store).merges).max();
    let running = merges.unwrap_or_default();
    if running < STORE_MERGES_MAX {
        return Ok(());
    }
    let (running, limit) = (running as usize, STORE_MERGES_MAX as usize);
    Err(Refusal::OperatorLimit { item: "merges per store", running, limit })
}

/// The steps after which the source has its replicas on the stores of the target, in the same roles. Empty if
/// it has them there already.
fn moves(cluster: &Cluster, source: &RegionView, target: &RegionView) -> Vec<Step> {
    if places(cluster, source) == places(cluster, target) {
        return Vec::new();
    }
    let placed = |there: &Peer| match source.meta.peer_on(there.store) {
        Some(own) if cluster.config.enable_witness => Peer { id: own.id, ..*there },
        Some(own) => Peer { role: there.role, ..*own },
        None => Peer { id: PeerId(0), ..*there },
    };
    let peers: Vec<Peer> = target.meta.peers.iter().map(placed).collect();
    let voters = peers.iter().filter(|peer| peer.role == PeerRole::Voter && !peer.is_witness);
    let stays = voters.clone().any(|peer| peer.id == source.leader.id);
    let follows_rules = cluster.rules_of(target).limits_leaders;
    // A replica that exists can take over at once. Otherwise, the store that leads the target is best.
    let next = voters.min_by_key(|peer| {
        let votes =
            source.meta.peer(peer.id).is_some_and(|own| own.role == PeerRole::Voter && !own.is_witness);
        let is_apart = peer.store != target.leader.store;
        let leaders = leaders_after_one_more(cluster, peer.store);
        (follows_rules && is_apart, !votes, is_apart, leaders, peer.store)
    });
    build::rearrange(source, &peers, next.filter(|_| !stays).copied())
}

/// The store and role of each peer, and whether it is a witness, in the order of the stores.
fn places(cluster: &Cluster, region: &RegionView) -> Vec<(StoreId, PeerRole, bool)> {
    let place = |peer: &Peer| (peer.store, peer.role, cluster.config.is_witness(peer));
    let mut places: Vec<_> = region.meta.peers.iter().map(place).collect();
    places.sort_unstable();
    places
}
