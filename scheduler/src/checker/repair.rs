//! Creates operators for the fixes that the checker finds, within the limits.

use smallvec::SmallVec;

use super::sender::{order_for_senders, relieve_sender};
use super::{PlacementFix, recheck};
use crate::cluster::{
    Cluster, LastResort, Opening, Side, Urgency, choose_any_leader, choose_fitting_leader,
    choose_next_leader, choose_store, is_good_leader, may_lead, may_take_as, substitutes,
};
use crate::effect::SplitPolicy;
use crate::explain::Subject;
use crate::index::{Slot, flag};
use crate::model::{Peer, PeerId, PeerRole, RegionView, Time};
use crate::operator::build::{self, IncomingPeer};
use crate::operator::{Cause, OperatorController, OperatorKind, OperatorPlan, Step, guard};
use crate::refusal::Refusal;
use crate::rules::ResolvedRule;

/// Maximum number of keys at which an operator splits a Region. The parts are split further by their own
/// operators.
const SPLIT_KEYS_MAX: usize = 1_024;

/// Checks a Region without an operator, and starts its repair if possible.
pub(crate) fn check_region(control: &mut OperatorController, now: Time, slot: Slot) {
    let view = control.cluster.index.view(slot);
    let fixes = recheck(&view, &mut control.cluster, now);
    repair_or_note(control, now, slot, &view, fixes);
}

/// Tries to repair the next `count` unhealthy Regions of each urgency, the most urgent first.
pub(crate) fn repair_next(control: &mut OperatorController, now: Time, count: usize) {
    for (lane, turn) in control.cluster.unhealthy.turns(count) {
        let mut ordered = turn.clone();
        if lane.urgency == Urgency::Routine && !lane.is_stuck {
            order_for_senders(&control.cluster, &mut ordered);
        }
        // The queue moves on by its own order, so that no Region is left out for good.
        for (position, region) in turn.into_iter().zip(ordered) {
            let Some(slot) = control.cluster.index.find(region) else {
                control.cluster.unhealthy.remove(region);
                continue;
            };
            if control.cluster.index.counters(slot).has(flag::OPERATOR) {
                continue;
            }
            if let Err(refusal) = control.may_start(OperatorKind::Replica) {
                control.cluster.unhealthy.continue_with(lane, position);
                control.notes.refused(Subject::Region(region), refusal, now);
                return;
            }
            control.cluster.unhealthy.continue_after(lane, position);
            check_region(control, now, slot);
        }
    }
}

/// Starts the first repair that need not wait. While a lost or missing voter waits for a store, no learner is
/// added: its snapshot would delay the voter by minutes, and the Region could lose its majority. No witness
/// is added while any voter waits, even for a drain, because it could take the store that the voter waits
/// for.
fn repair_or_note(
    control: &mut OperatorController,
    now: Time,
    slot: Slot,
    view: &RegionView,
    fixes: SmallVec<[PlacementFix; 2]>,
) {
    let (mut first, mut is_stuck, mut voter_waits) = (None, true, false);
    for fix in fixes {
        let rules = &control.cluster.rules_of(view).rules;
        let rule = fix.rule().and_then(|nth| rules.get(nth));
        let votes = rule.map(ResolvedRule::votes);
        let lacks_voters = || {
            let fit = control.cluster.fit(view, &[], now);
            fit.voters().living < fit.wanted
        };
        if voter_waits && rule.is_some_and(|rule| rule.is_witness || !rule.votes() && lacks_voters()) {
            continue;
        }
        let mut stores = Vec::new();
        let repaired = repair(control, now, slot, view, fix, &mut stores);
        // `NoTarget` is also the error when all stores are busy.
        let may_pass = stores.iter().any(Refusal::may_pass);
        for refusal in stores {
            control.notes.count(&refusal, now);
        }
        match repaired {
            Ok(()) => return,
            Err(refusal) => {
                let is_final = matches!(
                    refusal,
                    Refusal::NoTarget { .. }
                        | Refusal::BreaksRules { .. }
                        | Refusal::NoLeaderTarget(_)
                        | Refusal::WitnessInterval { .. }
                );
                // A voter on a store that its rule does not allow still works.
                let is_misplaced =
                    matches!(fix, PlacementFix::Replace { cause: Cause::ReplaceMisplacedPeer, .. });
                voter_waits |= votes == Some(true) && !is_misplaced && (may_pass || !is_final);
                is_stuck &= is_final;
                first = first.or(Some(refusal));
            }
        }
    }
    if let Some(refusal) = first {
        if is_stuck && control.cluster.rules.are_written() {
            control.cluster.unhealthy.set_stuck(view.meta.id);
        }
        control.notes.refused(Subject::Region(view.meta.id), refusal, now);
    }
}

fn repair(
    control: &mut OperatorController,
    now: Time,
    slot: Slot,
    view: &RegionView,
    fix: PlacementFix,
    stores: &mut Vec<Refusal>,
) -> Result<(), Refusal> {
    match control.may_start(OperatorKind::Replica) {
        // The removal copies no data, and the store fails if it has to wait for long.
        Err(Refusal::OperatorLimit { .. }) if matches!(fix, PlacementFix::RemoveDamaged(_)) => {}
        allowed => allowed?,
    }
    fix.check_allowed(&control.cluster, now)?;
    control.cluster.check_majority(view, now)?;
    crate::survey::check_leader(&control.cluster, view, now)?;

    let urgency = control.cluster.unhealthy.urgency(view.meta.id);
    let (cause, steps) = steps_of(fix, &control.cluster, now, slot, view, stores).inspect_err(|_| {
        stores.iter().for_each(|refusal| control.cluster.claims.note(Side::Receives, refusal, urgency, now));
    })?;
    let started = control.start(now, slot, view, OperatorPlan::new(cause, steps));
    // The receiver was chosen because it is free.
    if let Err(refusal @ Refusal::MovesInFlight { .. }) = &started {
        control.cluster.claims.note(Side::Sends, refusal, urgency, now);
    }
    started.map(drop)
}

/// The steps of a fix. A new peer still has ID 0. The reasons of stores that refuse the new peer are added to
/// `stores`.
pub(crate) fn steps_of(
    fix: PlacementFix,
    cluster: &Cluster,
    now: Time,
    slot: Slot,
    view: &RegionView,
    stores: &mut Vec<Refusal>,
) -> Result<(Cause, Vec<Step>), Refusal> {
    let mut incoming_peer = || choose_new_peer(fix, cluster, now, slot, view, stores);

    match fix {
        PlacementFix::LeaveJoint => {
            let demoting = view.meta.peer(view.leader.id).filter(|p| p.role == PeerRole::DemotingVoter);
            let next = demoting.map(|p| choose_any_leader(cluster, view, p.id, now)).transpose()?;
            Ok((Cause::LeaveJoint, build::leave_joint(view, next)))
        }
        PlacementFix::Split => {
            let start_key = view.meta.start_key.clone();
            let end_key = view.meta.end_key.clone();
            let keys = cluster.split_keys(&start_key, &end_key, SPLIT_KEYS_MAX);
            let split = Step::SplitRegion { policy: SplitPolicy::UseKey, keys, start_key, end_key };
            Ok((Cause::SplitAtRules, vec![split]))
        }

        PlacementFix::Replace { old, cause, learner, .. } => {
            let new = match learner {
                Some(learner) => IncomingPeer::Present(learner),
                None => IncomingPeer::New(incoming_peer()?),
            };
            Ok((cause, replacement(cluster, now, view, old, new)?))
        }
        PlacementFix::Remove { old, cause } => {
            guard::check_removable(&old, view, cluster, now)?;
            let next = choose_next_leader(cluster, view, old.id, now)?;
            Ok((cause, build::remove(view, old, next)))
        }
        PlacementFix::RemoveDamaged(old) => {
            guard::check_discardable(&old, view, cluster, now)?;
            let leads = view.leader.id == old.id;
            let next = leads.then(|| choose_any_leader(cluster, view, old.id, now)).transpose()?;
            Ok((Cause::RemoveDamagedPeer, build::remove(view, old, next)))
        }

        PlacementFix::Add { votes: true, .. } => {
            Ok((Cause::AddMissingPeer, build::add(IncomingPeer::New(incoming_peer()?))))
        }
        PlacementFix::Add { votes: false, .. } => {
            Ok((Cause::AddMissingPeer, vec![Step::AddLearner(incoming_peer()?)]))
        }
        PlacementFix::Promote { learner, .. } => {
            Ok((Cause::PromoteLearner, build::add(IncomingPeer::Present(learner))))
        }
        PlacementFix::WaitFor { learner, .. } => Err(Refusal::PeerUnhealthy(learner)),

        PlacementFix::TransferLeader => {
            let to = if view.leader.is_witness {
                choose_any_leader(cluster, view, view.leader.id, now)?
            } else {
                choose_fitting_leader(cluster, view, now)?
            };
            Ok((Cause::FixLeaderRole, vec![Step::TransferLeader { from: view.leader.store, to }]))
        }
        PlacementFix::Demote(old) => {
            guard::check_removable(&old, view, cluster, now)?;
            let next = choose_next_leader(cluster, view, old.id, now)?;
            Ok((Cause::DemoteVoter, build::demote(view, old, next)))
        }
        PlacementFix::SwitchWitness { old, cause } => {
            let new = Peer { is_witness: !old.is_witness, ..old };
            check_switch(&new, cluster, now, slot, view)?;
            Ok((cause, vec![Step::SwitchWitness(new)]))
        }
    }
}

/// The learner that a fix adds. If no store may fill the fix's own place, the places of substitute rules are
/// tried. The reasons of stores that refuse the first place are added to `stores`.
fn choose_new_peer(
    fix: PlacementFix,
    cluster: &Cluster,
    now: Time,
    slot: Slot,
    view: &RegionView,
    stores: &mut Vec<Refusal>,
) -> Result<Peer, Refusal> {
    let weight = cluster.weight_kib(slot);
    let opening = fix.opening().ok_or(Refusal::NothingToDo(view.meta.id))?;

    let is_witness =
        |opening: Opening| cluster.rules_of(view).rules.get(opening.rule).is_some_and(|rule| rule.is_witness);
    let peer = |store, filled| Peer {
        // The peer that changes its rule may have to drop its data, or may have none. The new one has it
        // in that case.
        is_witness: is_witness(opening) && is_witness(filled),
        ..Peer::learner(PeerId(0), store)
    };

    let chosen = choose_store(cluster, view, opening, weight, now, stores);
    chosen.map(|store| peer(store, opening)).or_else(|refusal| {
        let others = substitutes(cluster, view, opening.rule, now).into_iter();
        let mut openings = others.map(|rule| Opening { rule, ..opening });
        let chosen = |other| choose_store(cluster, view, other, weight, now, &mut Vec::new()).ok();
        openings.find_map(|other| Some(peer(chosen(other)?, other))).ok_or(refusal)
    })
}

/// Checks whether the switch of a peer to this witness flag may start now.
fn check_switch(
    new: &Peer,
    cluster: &Cluster,
    now: Time,
    slot: Slot,
    view: &RegionView,
) -> Result<(), Refusal> {
    let region = view.meta.id;
    guard::check_switch(new, view, cluster, now)?;
    if !new.is_witness {
        let store = cluster.stores.get(new.store).ok_or(Refusal::UnknownStore(new.store))?;
        // Only this store can give the witness its data.
        return may_take_as(LastResort::Slow, cluster, store, cluster.weight_kib(slot), now);
    }
    if view.leader.id == new.id {
        // The repair that transfers the leadership was tried before.
        return Err(Refusal::NoLeaderTarget(region));
    }
    cluster.witness_switches.check(region, now, cluster.config.switch_witness_interval_ms)
}

/// The steps that replace `old` by `new` in a repair. If `old` is the leader, a voter that the rules want to
/// lead takes over. If the rules want `new` to lead, and it cannot, another voter leads for a while.
pub(crate) fn replacement(
    cluster: &Cluster,
    now: Time,
    view: &RegionView,
    old: Peer,
    new: IncomingPeer,
) -> Result<Vec<Step>, Refusal> {
    let next = choose_next_leader(cluster, view, old.id, now).unwrap_or_default();
    let fitting = next.filter(|next| is_good_leader(cluster, view, next, now));
    let mut steps = replace_steps(cluster, now, view, old, new, fitting)
        .or_else(|_| replace_steps(cluster, now, view, old, new, next))?;
    relieve_sender(cluster, now, view, old, &mut steps);
    Ok(steps)
}

/// The steps that replace `old` by `new`. If `old` is the leader, `next_leader` takes over, or `new` when
/// `next_leader` is none. The error says why the store of `new` may not have the leader then.
pub(crate) fn replace_steps(
    cluster: &Cluster,
    now: Time,
    view: &RegionView,
    old: Peer,
    new: IncomingPeer,
    next_leader: Option<Peer>,
) -> Result<Vec<Step>, Refusal> {
    if view.leader.id == old.id && next_leader.is_none() {
        let (IncomingPeer::Present(peer) | IncomingPeer::New(peer)) = new;
        if cluster.config.is_witness(&peer) {
            return Err(Refusal::NoLeaderTarget(view.meta.id));
        }
        let store = cluster.stores.get(peer.store).ok_or(Refusal::UnknownStore(peer.store))?;
        may_lead(cluster, store, now)?;
    }
    Ok(build::replace(view, old, new, next_leader))
}
