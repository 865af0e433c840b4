//! Starts single leader transfers and moves of replicas that a scheduler has planned, if both stores allow them now.

use crate::balance::{Move, Transfer};
use crate::checker::replace_steps;
use crate::cluster::{
    check_move, choose_next_leader, leaders_after_one_more, may_give_leader, may_give_replica, may_lead,
    may_take,
};
use crate::index::{ListRole, flag};
use crate::model::{Peer, PeerId, Time};
use crate::operator::build::Newcomer;
use crate::operator::{Cause, Gain, Measure, OperatorController, OperatorPlan, Step};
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
    let region = wanted.region;
    let slot = cluster.index.find(region).ok_or(Refusal::UnknownRegion(region))?;
    if cluster.index.line(slot).has(flag::OPERATOR) {
        return Err(Refusal::OperatorRuns(region));
    }
    // Check the most frequent refusal first, because it is cheap.
    let store = cluster.stores.get(wanted.to).ok_or(Refusal::UnknownStore(wanted.to))?;
    let is_witness = cause == Cause::BalanceWitness
        || cluster.config.enable_witness
            && cluster.index.role_on(slot, wanted.from) == Some(ListRole::Witness);
    let new = Peer { is_witness, ..Peer::learner(PeerId(0), wanted.to) };
    let weight = cluster.peer_kib(&new, cluster.weight_kib(slot));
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
    check_move(cluster, &view, wanted.from, wanted.to, now)?;
    let next = choose_next_leader(cluster, &view, old.id, now).unwrap_or_default();
    // Skip this transfer if the target store will have fewer leaders than `next`: the leadership would soon move there
    // anyway.
    let next = next.filter(|next| {
        may_lead(cluster, store, now).is_err()
            || cluster.leader_fits(&view, next.id, now)
                && leaders_after_one_more(cluster, next.store) <= leaders_after_one_more(cluster, wanted.to)
    });
    let steps = replace_steps(cluster, now, &view, old, Newcomer::New(new), next)?;
    let score = |store| (store, cluster.virtual_weight_kib(store) << 10);
    let gain = (cause == Cause::BalanceSize)
        .then(|| Gain::of(Measure::Bytes, score(wanted.from), score(wanted.to), weight << 10));
    control.start(now, slot, &view, OperatorPlan { cause, steps, gain })?;
    Ok(())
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
        let wanted = Move { region: RegionId(1), from: StoreId(1), to: StoreId(4), weight_kib: 10 << 10 };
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
