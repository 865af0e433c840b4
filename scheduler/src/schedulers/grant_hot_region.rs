//! Moves hot Regions to the stores that a user names, and their leaders to the first of these.
//! `balance-hot-region-scheduler` does not plan meanwhile.

use std::collections::BTreeSet;

use super::start::{start_move, start_transfer};
use crate::balance::{Move, Transfer};
use crate::cluster::{Cluster, SchedulerName, may_lead, may_take};
use crate::explain::Subject;
use crate::index::{ListRole, flag};
use crate::model::{LoadKind, RegionId, StoreId, Time};
use crate::operator::{Cause, OperatorController, OperatorKind};

/// The next change of a hot Region.
enum Change {
    Move(Move),
    Transfer(Transfer),
}

/// Starts the next change of each hot Region. `hot-region-schedule-limit` limits how many run at a time.
pub(super) fn grant_hot_regions(control: &mut OperatorController, now: Time) {
    if control.cluster.check_scheduler(SchedulerName::GrantHotRegion, now).is_err() {
        return;
    }
    for region in hot_regions(&control.cluster) {
        if control.may_start(OperatorKind::HotRegion).is_err() {
            return;
        }
        let started = match next_change(&control.cluster, region, now) {
            Some(Change::Move(wanted)) => start_move(control, now, &wanted, Cause::GrantHotRegion),
            Some(Change::Transfer(wanted)) => {
                start_transfer(control, now, &wanted, Cause::GrantHotRegion, None)
            }
            None => continue,
        };
        if let Err(refusal) = started {
            control.notes.refused(Subject::Region(region), refusal, now);
        }
    }
}

/// The hot Regions of all stores.
fn hot_regions(cluster: &Cluster) -> BTreeSet<RegionId> {
    let of_store = |store: StoreId| {
        [LoadKind::Read, LoadKind::Write].into_iter().flat_map(move |kind| cluster.heat.regions(store, kind))
    };
    cluster.stores.iter().flat_map(|store| of_store(store.meta.id)).collect()
}

/// First the replicas move to the named stores, then the leadership. Learners stay, because they serve other
/// purposes.
fn next_change(cluster: &Cluster, region: RegionId, now: Time) -> Option<Change> {
    let (index, named) = (&cluster.index, &cluster.config.scheduler_settings.hot_region_stores);
    let slot = index.find(region)?;
    // Another scheduler spreads the Regions of some key ranges, and would move them back.
    if index.counters(slot).has(flag::OPERATOR | flag::UNHEALTHY_PEERS) || cluster.is_in_spread_range(slot) {
        return None;
    }
    let mut outside = index.replicas(slot).into_iter().filter_map(|(store, role)| {
        let store = index.store_id(store);
        (role != ListRole::Learner && !named.contains(&store)).then_some(store)
    });
    let weight_kib = cluster.weight_kib(slot);
    let free = || named.iter().copied().filter(move |store| index.role_on(slot, *store).is_none());
    let takes_replica = |store: &StoreId| {
        cluster.stores.get(*store).is_some_and(|store| may_take(cluster, store, weight_kib, now).is_ok())
    };
    // If no store takes the replica now, the first one says why.
    let to = free().find(takes_replica).or_else(|| free().next());
    if let (Some(from), Some(to)) = (outside.next(), to) {
        return Some(Change::Move(Move::new(region, from, to, weight_kib)));
    }
    let to = *named.first()?;
    let takes_leaders = cluster.stores.get(to).is_some_and(|store| may_lead(cluster, store, now).is_ok());
    let from = index.view(slot).leader.store;
    (takes_leaders && index.role_on(slot, to) == Some(ListRole::Follower))
        .then_some(Change::Transfer(Transfer { region, from, to }))
}
