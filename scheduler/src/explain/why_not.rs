//! Explains how a Region fits its rule, and why it gets no replica on a certain store.

use super::{StoreChoice, StoreFit};
use crate::checker::{self, PlacementFix};
use crate::cluster::{
    Cluster, LastResort, Opening, Store, Vacancy, all_refusals, check_opening, check_senders, choose_store,
    last_resort, substitutes,
};
use crate::model::{Peer, PeerId, RegionView, StoreId, Time};
use crate::operator::build::IncomingPeer;
use crate::operator::{OperatorController, OperatorKind, Step};
use crate::placement::RegionFit;
use crate::refusal::{Refusal, RefusalKind};

/// How the peers of a Region fit its rule.
pub(crate) fn region_fit(control: &OperatorController, now: Time, region: &RegionView) -> RegionFit {
    let steps = control.operator(region.meta.id).map_or_else(Vec::new, |operator| operator.steps);
    control.cluster.fit(region, &steps, now)
}

/// Checks whether the store would get a replica of the Region now, and lists all reasons against it. None
/// when the store is unknown. The error is `UnknownRegion` when the index does not have the Region. It checks
/// all stores at most three times.
pub(crate) fn why_not_store(
    control: &OperatorController,
    now: Time,
    region: &RegionView,
    store: StoreId,
    target_bytes: Option<u64>,
) -> Result<Option<StoreFit>, Refusal> {
    let cluster = &control.cluster;
    let id = region.meta.id;
    let slot = cluster.index.find(id).ok_or(Refusal::UnknownRegion(id))?;
    let Some(known) = cluster.stores.get(store) else { return Ok(None) };
    let weight = cluster.weight_kib(slot);
    let holds = region.meta.peer_on(store).is_some();
    let mut refuses: Vec<Refusal> = holds.then_some(Refusal::HoldsReplica(store)).into_iter().collect();
    let fix = checker::next_fix(region, cluster, now);
    let opening = fix.and_then(|fix| fix.opening());
    let needs = opening.is_some();
    let resort = opening.map_or(LastResort::No, |opening| last_resort(cluster, region, opening, weight, now));
    refuses.extend(all_refusals(resort, cluster, known, weight, now));
    // A store that no rule at all allows has its refusal already.
    let is_by_rule = |r: &Refusal| matches!(r.kind(), RefusalKind::Exclusive | RefusalKind::RuleForbids);
    if !holds && !refuses.iter().any(is_by_rule) {
        refuses.extend(refused_by_rules(cluster, region, opening, known, now));
    }
    let mut waits = Vec::new();
    if control.kind(id).is_some() {
        waits.push(Refusal::OperatorRuns(id));
    }
    if fix.is_none() && !cluster.is_placed_by_load(slot) {
        waits.extend(cluster.scattered.check_balance(id, now).err());
    }
    if let (true, Some(fix)) = (needs, fix) {
        waits.extend(control.may_start(OperatorKind::Replica).err());
        waits.extend(fix.check_allowed(cluster, now).err());
    }
    let new = Peer::learner(PeerId(0), store);
    let steps = match fix {
        Some(PlacementFix::Replace { old, .. }) => {
            checker::replacement(cluster, now, region, old, IncomingPeer::New(new))
        }
        Some(_) | None => Ok(vec![Step::AddLearner(new)]),
    };
    let sends = steps.and_then(|steps| {
        check_senders(cluster, region, &steps, weight)
            .and_then(|()| cluster.check_claims(region, &steps, now))
    });
    waits.extend(sends.err().filter(|refusal| !refuses.contains(refusal)));
    let chosen = opening.and_then(|opening| {
        let chosen = choose_store(cluster, region, opening, weight, now, &mut Vec::new()).ok()?;
        Some(StoreChoice { store: chosen, holds_bytes: cluster.virtual_weight_kib(chosen) << 10 })
    });
    Ok(Some(StoreFit {
        store,
        refuses,
        waits,
        needs_replica: needs,
        chosen,
        holds_bytes: cluster.virtual_weight_kib(store) << 10,
        target_bytes,
    }))
}

/// Why the rules of this Region keep a new replica off the store. `opening` is the place that a repair has to
/// fill.
fn refused_by_rules(
    cluster: &Cluster,
    region: &RegionView,
    opening: Option<Opening>,
    store: &Store,
    now: Time,
) -> Option<Refusal> {
    let check = |opening| check_opening(cluster, region, opening, store, now);
    let Some(opening) = opening else {
        // The balance may move any replica, so its location is not known yet, and any rule will do.
        let slot = cluster.index.slot_of(store.meta.id)?;
        let is_allowed = cluster.rules_of(region).rules.iter().any(|rule| rule.allows(slot));
        return if is_allowed { None } else { check(Opening::from(Vacancy::Missing)).err() };
    };
    let refusal = check(opening).err()?;
    let mut others = substitutes(cluster, region, opening.rule, now).into_iter();
    others.all(|rule| check(Opening { rule, ..opening }).is_err()).then_some(refusal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Influence, test_cluster};
    use crate::index::report;
    use crate::model::{NodeState, RegionId, StoreMeta};
    use crate::operator::IdRange;

    /// Store 1 leads the Region and is being removed, so any of the three stores can send the snapshot.
    #[test]
    fn a_repair_waits_for_the_store_that_sends_the_snapshot() {
        let mut cluster = test_cluster(&[1, 2, 3, 4], &[report(1, "", "", (5, 5), &[1, 2, 3])]);
        let leaving = StoreMeta { id: StoreId(1), node_state: NodeState::Removing, ..StoreMeta::default() };
        cluster.stores.put(leaving, Time(0));
        let mut control = OperatorController::new(cluster);
        control.ids.add(IdRange { first: 1_000, count: 10 });
        let slot = control.cluster.index.find(RegionId(1)).unwrap();
        let view = control.cluster.index.view(slot);
        let sends = Influence { outgoing: 4, outgoing_kib: 1 << 20, ..Influence::default() };

        control.cluster.change_influence(&[], &[1, 2, 3].map(|id| (StoreId(id), sends)));
        let fit = why_not_store(&control, Time(0), &view, StoreId(4), None).unwrap().unwrap();
        assert!(matches!(fit.waits[..], [Refusal::MovesInFlight { store: StoreId(1), .. }]), "{fit:?}");
        checker::check_region(&mut control, Time(0), slot);
        assert_eq!(control.operator(RegionId(1)), None);

        control.cluster.change_influence(&[(StoreId(3), sends)], &[]);
        let fit = why_not_store(&control, Time(0), &view, StoreId(4), None).unwrap().unwrap();
        assert_eq!(fit.waits, []);
        checker::check_region(&mut control, Time(0), slot);
        assert!(control.operator(RegionId(1)).is_some());
    }
}
