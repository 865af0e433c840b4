//! Starts single leader transfers and moves of replicas that a scheduler has planned, if both stores allow
//! them now.

use smallvec::SmallVec;

use crate::balance::{Move, Transfer};
use crate::checker::replace_steps;
use crate::cluster::{
    Cluster, check_move, choose_next_leader, comes_nearer, is_good_leader, may_give_leader, may_give_replica,
    may_lead, may_take,
};
use crate::index::{ListRole, Slot, flag};
use crate::model::{Peer, PeerId, PeerRole, RegionView, StoreId, Time};
use crate::operator::build::IncomingPeer;
use crate::operator::{Cause, Gain, Measure, OperatorController, OperatorPlan, Step, check_outcome, outcome};
use crate::placement::all_voters_stay;
use crate::refusal::Refusal;

/// Transfers a leadership. The caller has checked that the target store may lead.
pub(super) fn start_transfer(
    control: &mut OperatorController,
    now: Time,
    wanted: &Transfer,
    cause: Cause,
    gain: Option<Gain>,
) -> Result<(), Refusal> {
    let cluster = &control.cluster;
    let slot = cluster.index.find(wanted.region).ok_or(Refusal::UnknownRegion(wanted.region))?;
    if cluster.index.role_on(slot, wanted.from) != Some(ListRole::Leader) {
        return Err(Refusal::NoLeader(wanted.region));
    }
    let from = cluster.stores.get(wanted.from).ok_or(Refusal::UnknownStore(wanted.from))?;
    may_give_leader(cluster, from)?;
    let view = cluster.index.view(slot);
    let to = *view.meta.peer_on(wanted.to).ok_or(Refusal::HoldsNoReplica(wanted.to))?;
    if to.is_witness {
        return Err(Refusal::NotVoter(to.id));
    }
    let steps = vec![Step::TransferLeader { from: wanted.from, to }];
    control.start(now, slot, &view, OperatorPlan { cause, steps, gain })?;
    Ok(())
}

/// Moves a replica. If it leads its Region, the best remaining replica or the new one becomes leader.
pub(super) fn start_move(
    control: &mut OperatorController,
    now: Time,
    wanted: &Move,
    cause: Cause,
) -> Result<(), Refusal> {
    let cluster = &control.cluster;
    let slot = cluster.index.find(wanted.region).ok_or(Refusal::UnknownRegion(wanted.region))?;
    if matches!(cause, Cause::BalanceSize | Cause::BalanceTable) {
        // The plan may be older than the scatter.
        cluster.scattered.check_balance(wanted.region, now)?;
    }
    let new = new_peer(cluster, slot, wanted, cause);
    let (view, old) = movable(cluster, now, slot, wanted, &new)?;
    let steps = move_steps(cluster, now, &view, old, new, wanted)?;
    let score = |store| (store, cluster.virtual_weight_kib(store) << 10);
    let bytes = cluster.peer_kib(&new, cluster.weight_kib(slot)) << 10;
    let gain = (cause == Cause::BalanceSize)
        .then(|| Gain::of(Measure::Bytes, score(wanted.from), score(wanted.to), bytes));
    control.start(now, slot, &view, OperatorPlan { cause, steps, gain })?;
    Ok(())
}

/// A Region before and after a move.
pub(crate) struct MoveOutcome {
    pub before: RegionView,
    /// The new peer has no valid ID yet.
    pub peers: Vec<Peer>,
    pub leader: StoreId,
}

/// The result of a move that the balance of sizes has planned. The error says why its operator would not
/// start. The limits of operators and of sending stores are not checked, because they only delay it.
pub(crate) fn move_outcome(
    cluster: &Cluster,
    now: Time,
    slot: Slot,
    wanted: &Move,
) -> Result<MoveOutcome, Refusal> {
    let new = new_peer(cluster, slot, wanted, Cause::BalanceSize);
    let (before, old) = movable(cluster, now, slot, wanted, &new)?;
    cluster.check_balance(slot)?;
    let by_steps = || {
        let steps = move_steps(cluster, now, &before, old, new, wanted)?;
        check_outcome(Cause::BalanceSize, &steps, &before, cluster, now)?;
        let (peers, leader) = outcome(&before, &steps);
        let leader = peers.iter().find(|peer| peer.id == leader).map_or(wanted.to, |peer| peer.store);
        Ok::<_, Refusal>((peers, leader))
    };
    let (peers, leader) = match plain_outcome(cluster, now, &before, old, wanted) {
        Some(plain) => {
            debug_assert_eq!(by_steps().as_ref(), Ok(&plain), "the shortcut agrees with the steps");
            plain
        }
        None => by_steps()?,
    };
    Ok(MoveOutcome { before, peers, leader })
}

/// The peers and the leader after the usual move, at a small part of the cost of its steps and fits: the only
/// rule of the Region asks for voters, and allows its stores and the target. None does not say that the move
/// is refused.
fn plain_outcome(
    cluster: &Cluster,
    now: Time,
    view: &RegionView,
    old: Peer,
    wanted: &Move,
) -> Option<(Vec<Peer>, StoreId)> {
    let (index, list, to) = (&cluster.index, cluster.rules_of(view), wanted.to);
    let (rule, ends) = (list.plain_rule()?, (index.slot_of(old.store)?, index.slot_of(to)?));
    let voters = view.meta.peers.iter().filter(|peer| peer.role == PeerRole::Voter && !peer.is_witness);
    let voters: SmallVec<[_; 4]> = voters.filter_map(|peer| index.slot_of(peer.store)).collect();
    let is_plain = voters.len() == view.meta.peers.len()
        && all_voters_stay(&voters, list, |store| cluster.keeps_voters(index.store_id(store), now))
        && rule.allows(ends.1)
        && comes_nearer(rule, voters.iter().copied(), ends).is_none();
    if !is_plain {
        return None;
    }
    let leader = match next_leader(cluster, now, view, old, wanted) {
        Some(next) => next.store,
        None if view.leader.id == old.id => {
            may_lead(cluster, cluster.stores.get(to)?, now).ok().map(|()| to)?
        }
        None => view.leader.store,
    };
    let mut peers = view.meta.peers.clone();
    peers.retain(|peer| peer.id != old.id);
    peers.push(Peer::voter(PeerId(u64::MAX - to.0), to));
    Some((peers, leader))
}

/// The peer that a move adds, still without an ID. A witness stays a witness.
fn new_peer(cluster: &Cluster, slot: Slot, wanted: &Move, cause: Cause) -> Peer {
    let is_witness = cause == Cause::BalanceWitness
        || cluster.config.enable_witness
            && cluster.index.role_on(slot, wanted.from) == Some(ListRole::Witness);
    Peer { is_witness, ..Peer::learner(PeerId(0), wanted.to) }
}

/// Checks that the Region and both stores allow a move now. Returns the Region and the peer that moves.
fn movable(
    cluster: &Cluster,
    now: Time,
    slot: Slot,
    wanted: &Move,
    new: &Peer,
) -> Result<(RegionView, Peer), Refusal> {
    let region = wanted.region;
    if cluster.index.counters(slot).has(flag::OPERATOR) {
        return Err(Refusal::OperatorRuns(region));
    }
    // Check the most frequent refusal first, because it is cheap.
    let store = cluster.stores.get(wanted.to).ok_or(Refusal::UnknownStore(wanted.to))?;
    let weight = cluster.peer_kib(new, cluster.weight_kib(slot));
    may_take(cluster, store, weight, now)?;
    let from = cluster.stores.get(wanted.from).ok_or(Refusal::UnknownStore(wanted.from))?;
    may_give_replica(cluster, from, weight, now)?;
    let view = cluster.index.view(slot);
    let old = *view.meta.peer_on(wanted.from).ok_or(Refusal::HoldsNoReplica(wanted.from))?;
    if view.meta.peer_on(wanted.to).is_some() {
        return Err(Refusal::HoldsReplica(wanted.to));
    }
    if let Some(unhealthy) = view.meta.peers.iter().find(|p| view.is_unhealthy(p.id)) {
        return Err(Refusal::PeerUnhealthy(unhealthy.id));
    }
    if view.meta.is_joint() {
        return Err(Refusal::Joint(region));
    }
    Ok((view, old))
}

/// The steps of a move. The error says which rule forbids it, or why no store can take the leadership.
fn move_steps(
    cluster: &Cluster,
    now: Time,
    view: &RegionView,
    old: Peer,
    new: Peer,
    wanted: &Move,
) -> Result<Vec<Step>, Refusal> {
    check_move(cluster, view, old.store, new.store, now)?;
    replace_steps(
        cluster,
        now,
        view,
        old,
        IncomingPeer::New(new),
        next_leader(cluster, now, view, old, wanted),
    )
}

/// The remaining replica that leads after `old` has moved. None if `old` does not lead, or if the new replica
/// takes over: as planned, or because it is the only good leader.
fn next_leader(cluster: &Cluster, now: Time, view: &RegionView, old: Peer, wanted: &Move) -> Option<Peer> {
    let next = choose_next_leader(cluster, view, old.id, now).unwrap_or_default();
    let may_take_over = || {
        let is_wanted =
            cluster.index.slot_of(wanted.to).is_some_and(|to| cluster.rules_of(view).lets_lead(to));
        is_wanted && cluster.stores.get(wanted.to).is_some_and(|store| may_lead(cluster, store, now).is_ok())
    };
    next.filter(|next| !wanted.with_leader && is_good_leader(cluster, view, next, now) || !may_take_over())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Influence, test_cluster};
    use crate::index::report;
    use crate::model::{RegionId, StoreId};
    use crate::operator::IdRange;

    /// Moves the leader's replica from store 1 to store 4 while `sender` sends four large snapshots.
    fn start_while_sending(sender: u64) -> Result<(), Refusal> {
        let region = report(1, "", "", (5, 5), &[1, 2, 3]);
        let mut control = OperatorController::new(test_cluster(&[1, 2, 3, 4], &[region]));
        control.ids.add(IdRange { first: 1_000, count: 10 });
        let sends = Influence { outgoing: 4, outgoing_kib: 1 << 20, ..Influence::default() };
        control.cluster.change_influence(&[], &[(StoreId(sender), sends)]);
        let wanted = Move::new(RegionId(1), StoreId(1), StoreId(4), 10 << 10);
        start_move(&mut control, Time(0), &wanted, Cause::BalanceSize)
    }

    /// Store 2 leads the Region before the snapshot is sent.
    #[test]
    fn the_next_leader_sends_the_snapshot_when_a_leader_moves() {
        assert_eq!(start_while_sending(1), Ok(()));
        let refused = start_while_sending(2);
        assert!(matches!(refused, Err(Refusal::MovesInFlight { store: StoreId(2), .. })), "{refused:?}");
    }
}
