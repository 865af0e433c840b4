//! Checks the cluster before a command is sent. The peers that a step relies on must work, and enough healthy
//! voters must remain. The checks run again before each command, because stores can fail in between.

use super::{Cause, Step, StepBlock, merge};
use crate::cluster::{Cluster, check_leaders_allowed};
use crate::model::{Peer, PeerId, PeerRole, RegionId, RegionView, StoreHealth, StoreState, Time};
use crate::placement::{PeerFit, RegionFit};
use crate::refusal::Refusal;
use crate::serving::{Needs, PeerSet, Purpose};

/// Checks the stores that a step relies on. They must be Up, not on hold, and connected or perhaps
/// restarting. The store of a new leader must be connected, but may be leaving. If the transfer comes
/// directly after a snapshot, that store was chosen long ago. It must then still be fit for leaders.
///
/// A step that removes a peer also relies on the new replicas from the steps in `before`, the operator's
/// earlier steps. The error is `StoreLost`, and it ends the operator.
pub(super) fn check_stores(
    step: &Step,
    before: &[Step],
    cluster: &Cluster,
    now: Time,
) -> Result<(), StepBlock> {
    let needs_heartbeats = matches!(step, Step::TransferLeader { .. });
    let is_there = |peer: &&Peer| {
        cluster.stores.get(peer.store).is_some_and(|store| {
            if needs_heartbeats {
                let is_fit = || {
                    store.state() == StoreState::Up
                        && !store.stats.is_stopping
                        && check_leaders_allowed(cluster, store).is_ok()
                };
                store.health(now, &cluster.config).sends_heartbeats()
                    && store.held_until.is_none()
                    && (!matches!(
                        before,
                        [Step::AddLearner(_)] | [Step::TransferLeader { .. }, Step::AddLearner(_)]
                    ) || is_fit())
            } else {
                store.state() == StoreState::Up && store.may_be_restarting(now) && store.held_until.is_none()
            }
        })
    };
    let goes_for = if matches!(step, Step::RemovePeer(_)) { before } else { &[] };
    match step.relies_on().iter().chain(incoming_peers(goes_for)).find(|peer| !is_there(peer)) {
        Some(peer) => Err(StepBlock::StoreLost(peer.store)),
        None => Ok(()),
    }
}

/// Checks that no step would end the operator if the Region and the stores stayed as they are. Otherwise, the
/// same operator would be created and cancelled again and again, perhaps after a snapshot.
pub(crate) fn check_start(
    steps: &[Step],
    region: &RegionView,
    cluster: &Cluster,
    now: Time,
) -> Result<(), Refusal> {
    let known = |id| cluster.stores.get(id).ok_or(Refusal::UnknownStore(id));
    for (nth, step) in steps.iter().enumerate() {
        // A running operator waits for a store that may be restarting, but a new one need not count on it.
        if let Step::AddLearner(peer) = step {
            known(peer.store)?.check_connected(now, &cluster.config)?;
        }
        if let Err(StepBlock::StoreLost(id)) = check_stores(step, &steps[..nth], cluster, now) {
            let store = known(id)?;
            store.check_connected(now, &cluster.config)?;
            store.check_not_held()?;
            check_leaders_allowed(cluster, store)?;
            return Err(Refusal::StoreStopping(id));
        }
    }
    let Some(first) = steps.first() else { return Ok(()) };
    if let Err(StepBlock::CannotLead(peer)) = first.check(region) {
        return Err(Refusal::PeerUnhealthy(peer));
    }
    check_holds(first, region, cluster, now)
}

/// The peers that these steps added or promoted.
fn incoming_peers(steps: &[Step]) -> impl Iterator<Item = &Peer> {
    steps.iter().filter(|step| !matches!(step, Step::TransferLeader { .. })).flat_map(Step::relies_on)
}

/// Checks a step that removes votes. A leader that was just elected may wrongly report voters as pending.
/// Until it has had time to learn their progress, the error is `PeerUnhealthy` for such a voter.
pub(super) fn check_pending(step: &Step, region: &RegionView, leader_knows: bool) -> Result<(), Refusal> {
    let votes = |id: PeerId| region.meta.peer(id).is_some_and(|p| p.role == PeerRole::Voter);
    let takes_votes = match step {
        Step::RemovePeer(old) => votes(old.id),
        Step::EnterJoint { demote, .. } => !demote.is_empty(),
        Step::AddLearner(_)
        | Step::SwitchWitness(_)
        | Step::PromoteLearner(_)
        | Step::TransferLeader { .. }
        | Step::LeaveJoint { .. }
        | Step::SplitRegion { .. }
        | Step::MergeRegion { .. } => false,
    };
    let behind = region.pending.iter().copied().find(|id| votes(*id));
    behind.filter(|_| takes_votes && !leader_knows).map_or(Ok(()), |id| Err(Refusal::PeerUnhealthy(id)))
}

/// Checks whether the command of the step may be sent now. `before` are the operator's earlier steps, which
/// added the replacement for a peer that is removed.
///
/// The error says what the step waits for until its deadline: `TooFewHealthy`, or for a new peer
/// `PeerUnhealthy`, `StoreLeaves` or `StoreSilent`. A merge has further ones.
pub(super) fn may_go(
    cause: Cause,
    step: &Step,
    before: &[Step],
    region: &RegionView,
    cluster: &Cluster,
    now: Time,
) -> Result<(), Refusal> {
    let works = |peer: &Peer| check_works(peer, region, cluster, now);
    check_holds(step, region, cluster, now)?;
    match step {
        Step::PromoteLearner(peer) => works(peer),
        Step::EnterJoint { promote, demote } => {
            promote.iter().try_for_each(works)?;
            let fit = cluster.fit(region, &[], now);
            check_exchange(promote.len(), demote, region.meta.id, &fit)?;
            check_copies(promote, demote, region.meta.id, &fit)
        }
        Step::SwitchWitness(_) if step.action(region).is_none() => Ok(()),
        Step::SwitchWitness(peer) => check_switch(peer, region, cluster, now),
        Step::RemovePeer(old) if cause.discards_replica() => check_discardable(old, region, cluster, now),
        Step::RemovePeer(old) => {
            let fit = cluster.fit(region, &[], now);
            if fit.peer(old.id).is_none_or(|p| p.health.works() != Some(false)) {
                incoming_peers(before).try_for_each(works)?;
            }
            check_removable(old, region, cluster, now)
        }
        // It is better to leave a joint state than to keep it. A leader that cannot be reached receives no
        // transfer anyway.
        Step::AddLearner(_)
        | Step::TransferLeader { .. }
        | Step::LeaveJoint { .. }
        | Step::SplitRegion { .. } => Ok(()),
        Step::MergeRegion { source, target, .. } if *source == region.meta.id => {
            merge::check_ready(region, *target, cluster)
        }
        Step::MergeRegion { .. } => Ok(()),
    }
}

/// Checks that a Region that survives the stop of all held stores still does so after the step: with the
/// peers that work now, and also once all others are back.
fn check_holds(step: &Step, region: &RegionView, cluster: &Cluster, now: Time) -> Result<(), Refusal> {
    let is_held =
        |peer: &Peer| cluster.stores.get(peer.store).is_some_and(|store| store.held_until.is_some());
    let Some(held) = region.meta.peers.iter().find(|peer| is_held(peer)) else { return Ok(()) };
    let fit = cluster.fit(region, &[], now);
    // Other checks wait for the new voters, so only a hold counts against them here.
    let works = |peer: &Peer| {
        let is_new = step.relies_on().iter().any(|new| new.id == peer.id) && peer.role != PeerRole::Voter;
        fit.peer(peer.id).is_some_and(|p| p.health.stays_up()) || is_new && !is_held(peer)
    };
    let mut after = region.meta.peers.to_vec();
    step.change_roles(&mut after);
    let is_no_worse = |counts: &dyn Fn(&Peer) -> bool| {
        let survives = |peers: &[Peer]| {
            Needs::of(peers.iter().copied()).are_met(Purpose::Quorum, PeerSet::of(peers, counts))
        };
        survives(&after) || !survives(&region.meta.peers)
    };
    if is_no_worse(&works) && is_no_worse(&|peer| !is_held(peer)) {
        Ok(())
    } else {
        Err(Refusal::StoreHeld(held.store))
    }
}

/// Checks a joint change that demotes voters. As many healthy voters must remain as there are now, or as the
/// rule requires if that is less.
fn check_exchange(coming: usize, demote: &[Peer], region: RegionId, fit: &RegionFit) -> Result<(), Refusal> {
    let voters = fit.peers().iter().filter(|p| p.peer.role == PeerRole::Voter);
    let stays = |p: &&PeerFit| demote.iter().all(|old| old.id != p.peer.id);
    let works = |p: &PeerFit| p.health.works();
    let healthy = coming + voters.clone().filter(stays).filter(|p| works(p) == Some(true)).count();
    let needed = voters.filter(|p| works(p) != Some(false)).count().min(fit.wanted);
    if healthy >= needed { Ok(()) } else { Err(Refusal::TooFewHealthy { region, healthy, needed }) }
}

/// Checks a change in which the voters in `going` lose their vote or their data. As many healthy voters with
/// data must remain as there are now, or as the rules require if that is less.
fn check_copies(coming: &[Peer], going: &[Peer], region: RegionId, fit: &RegionFit) -> Result<(), Refusal> {
    let Some(wanted) = fit.copies else { return check_last_copy(coming, going, region, fit) };
    let stays = |p: &&PeerFit| going.iter().all(|old| old.id != p.peer.id);
    if fit.working_copies().all(|p| stays(&p)) {
        return Ok(());
    }
    let coming = coming.iter().filter(|peer| !peer.is_witness).count();
    let healthy = coming + fit.working_copies().filter(stays).filter(|p| surely_works(p)).count();
    let needed = fit.working_copies().count().min(wanted);
    if healthy >= needed { Ok(()) } else { Err(Refusal::TooFewHealthy { region, healthy, needed }) }
}

/// Without `enable-witness`, witnesses count as replicas. They have no data all the same, so one full replica
/// must remain.
fn check_last_copy(
    coming: &[Peer],
    going: &[Peer],
    region: RegionId,
    fit: &RegionFit,
) -> Result<(), Refusal> {
    let has_data = |peer: &Peer| !peer.is_witness;
    let keeps_data = |p: &PeerFit| {
        let stays = going.iter().all(|old| old.id != p.peer.id);
        stays && has_data(&p.peer) && p.peer.role == PeerRole::Voter && p.health.works() == Some(true)
    };
    let is_safe = fit.peers().iter().all(|p| has_data(&p.peer))
        || !going.iter().any(has_data)
        || coming.iter().any(has_data)
        || fit.peers().iter().any(keeps_data);
    if is_safe { Ok(()) } else { Err(Refusal::TooFewHealthy { region, healthy: 0, needed: 1 }) }
}

/// Checks whether a peer may get the witness flag that it has here. It must work. Before it drops its data,
/// no peer may be behind, and enough other voters must have the data.
pub(crate) fn check_switch(
    peer: &Peer,
    region: &RegionView,
    cluster: &Cluster,
    now: Time,
) -> Result<(), Refusal> {
    check_works(peer, region, cluster, now)?;
    if !peer.is_witness {
        return Ok(());
    }
    if !cluster.config.enable_witness {
        return Err(Refusal::SwitchedOff("enable-witness"));
    }
    if let Some(behind) = region.pending.first() {
        return Err(Refusal::PeerUnhealthy(*behind));
    }
    check_copies(&[], &[*peer], region.meta.id, &cluster.fit(region, &[], now))
}

/// Checks whether a peer may be removed. Enough other voters must be healthy: a majority, and as many as the
/// rules require if the peer itself works.
///
/// A peer that seems dead to PD may still be alive for its leader, and take part in the change that removes
/// it. The others must be able to continue without it then.
///
/// The error is `TooFewHealthy`, or `StoreSilent` for a learner whose state is not known yet.
pub(crate) fn check_removable(
    old: &Peer,
    region: &RegionView,
    cluster: &Cluster,
    now: Time,
) -> Result<(), Refusal> {
    let fit = cluster.fit(region, &[], now);
    let Some(PeerFit { peer: old, health, .. }) = fit.peer(old.id) else { return Ok(()) };
    let works = health.works();
    if old.role != PeerRole::Voter {
        let awaited = cluster.stores.get(old.store).filter(|_| works.is_none());
        return awaited.map_or(Ok(()), |store| Err(store.silence(now, &cluster.config)));
    }
    check_copies(&[], &[*old], region.meta.id, &fit)?;
    let needed = if works == Some(false) { 0 } else { fit.wanted };
    check_other_voters(old, needed, region.meta.id, &fit)
}

/// Checks whether a bad replica may be removed without a replacement. A majority of the other voters must
/// work, and one of them must have undamaged data. The error is `TooFewHealthy`.
pub(crate) fn check_discardable(
    old: &Peer,
    region: &RegionView,
    cluster: &Cluster,
    now: Time,
) -> Result<(), Refusal> {
    let (fit, id) = (cluster.fit(region, &[], now), region.meta.id);
    if fit.peer(old.id).is_none_or(|p| p.peer.role != PeerRole::Voter) {
        return Ok(());
    }
    check_other_voters(old, 0, id, &fit)?;
    let is_whole =
        |p: &PeerFit| surely_works(p) && !p.peer.is_witness && !cluster.damage.affects(id, p.peer.store);
    if other_voters(old, &fit).any(is_whole) {
        Ok(())
    } else {
        Err(Refusal::TooFewHealthy { region: id, healthy: 0, needed: 1 })
    }
}

/// Checks that a majority of the voters other than `old` works, and at least `wanted` of them.
fn check_other_voters(old: &Peer, wanted: usize, region: RegionId, fit: &RegionFit) -> Result<(), Refusal> {
    let healthy = other_voters(old, fit).filter(|p| surely_works(p)).count();
    let needed = wanted.max(other_voters(old, fit).count() / 2 + 1);
    if healthy >= needed { Ok(()) } else { Err(Refusal::TooFewHealthy { region, healthy, needed }) }
}

fn other_voters<'a>(old: &'a Peer, fit: &'a RegionFit) -> impl Iterator<Item = &'a PeerFit> {
    fit.peers().iter().filter(|p| p.peer.id != old.id && p.peer.role == PeerRole::Voter)
}

/// A store whose stream has just closed may be dead. That is no reason for a repair yet, but a reason to
/// wait.
fn surely_works(peer: &PeerFit) -> bool {
    peer.health.works() == Some(true) && peer.health.store.health != StoreHealth::StreamClosed
}

fn check_works(peer: &Peer, region: &RegionView, cluster: &Cluster, now: Time) -> Result<(), Refusal> {
    if region.is_unhealthy(peer.id) {
        return Err(Refusal::PeerUnhealthy(peer.id));
    }
    let store = cluster.stores.get(peer.store).ok_or(Refusal::UnknownStore(peer.store))?;
    store.check_connected(now, &cluster.config)
}
