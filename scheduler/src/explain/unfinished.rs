//! Finds out why drains and repairs are stuck.

use std::collections::BTreeMap;

use super::{Subject, explain_region};
use crate::checker::{self, PlacementFix};
use crate::cluster::{Cluster, LEARNING_MS_MAX, Store};
use crate::index::{ListRole, Slot, StoreLists};
use crate::model::{NodeState, PeerRole, RegionId, RegionView, StoreId, StoreState, Time};
use crate::operator::{Cause, OperatorController};
use crate::placement::{PeerFit, Placement};
use crate::refusal::{Refusal, RefusalKind};
use crate::survey::{Drain, RepairStop, check_leader};

/// Regions that are examined for each drain, and for all repairs together. Each one needs a check of all
/// stores.
const DRAIN_CHECKS: usize = 8;
const REPAIR_CHECKS: usize = 16;
/// Regions that are examined for all drains together, at least one per drain. With more drains, each one gets
/// fewer.
const DRAINS_CHECKS: usize = 64;
/// The Regions to examine for repairs are chosen from this many, in the order of repair. Regions on a drained
/// store are skipped, because the drain reports them, and there may be many.
const REPAIR_SCAN: usize = 2_048;
/// A store limit that lets less than one replica pass in this time, in ms, is reported as a stop. Users would
/// not expect to wait longer for the next replica.
const REFILL_MS_MAX: u64 = 10 * 60 * 1_000;

/// For this many silent stores, a few Regions are examined to see whether they could be repaired.
const SILENT_STORES_CHECKED: usize = 8;
const SILENT_STORE_CHECKS: usize = 4;
/// Those Regions are the first with a majority among this many.
const SILENT_STORE_SCAN: usize = 32;

/// The progress of all stores that are being removed.
pub(super) fn all_drains(control: &OperatorController, now: Time) -> Vec<Drain> {
    let checks = checks_per_drain(&control.cluster);
    leaving(&control.cluster).map(|store| drain(control, now, store.meta.id, checks)).collect()
}

/// The progress of a store's drain. None when the store is not being removed.
pub(crate) fn drain_of(control: &OperatorController, now: Time, store: StoreId) -> Option<Drain> {
    let leaves = control.cluster.stores.get(store)?.state() == StoreState::Offline;
    leaves.then(|| drain(control, now, store, checks_per_drain(&control.cluster)))
}

fn leaving(cluster: &Cluster) -> impl Iterator<Item = &Store> + '_ {
    cluster.stores.iter().filter(|s| s.state() == StoreState::Offline)
}

fn checks_per_drain(cluster: &Cluster) -> usize {
    (DRAINS_CHECKS / leaving(cluster).count().max(1)).clamp(1, DRAIN_CHECKS)
}

/// True when the planner knows the stores well enough to report missing targets. A new planner has not
/// received their heartbeats yet.
fn knows_stores(cluster: &Cluster, now: Time) -> bool {
    let mut up = cluster.stores.iter().filter(|s| s.state() == StoreState::Up);
    now.ms_since(cluster.began) >= LEARNING_MS_MAX || up.all(|s| s.last_heartbeat.is_some())
}

fn drain(control: &OperatorController, now: Time, store: StoreId, checks: usize) -> Drain {
    let index = &control.cluster.index;
    let lists = index.store(store);
    let left = lists.map_or(0, StoreLists::count);
    let left_bytes = lists.map_or(0, |l| l.weight_kib() << 10);
    let checked: Vec<RegionId> =
        regions_on(&control.cluster, store).take(checks).map(|slot| index.counters(slot).id()).collect();
    let timeouts = |region| all_time_out(control, now, region).or_else(|| times_out(control, now, region));
    let waiting = held_up(control, now, &checked, timeouts);
    // The drain is stopped only if all examined Regions are stopped. One that makes progress or waits for its
    // turn shows that the drain continues.
    let stopped = stops(&waiting, checked.len(), left).into_iter().reduce(|mut all, other| {
        all.regions.extend(other.regions);
        all
    });
    let stopped = stopped.filter(|stop| stop.regions.len() == stop.looked);
    let for_long = waiting.iter().position(|(_, refusal)| lasts(refusal)).unwrap_or(0);
    let waits = waiting.into_iter().nth(for_long);
    let cluster = &control.cluster;
    let unconfirmed =
        cluster.stores.get(store).filter(|_| left == 0).and_then(|known| cluster.unconfirmed(known, now));
    Drain {
        store,
        left,
        left_bytes,
        unconfirmed,
        is_cause_known: knows_stores(&control.cluster, now),
        stopped,
        waits,
    }
}

/// The Regions that the store led come last, because they may only be waiting for an election.
fn regions_on(cluster: &Cluster, store: StoreId) -> impl Iterator<Item = Slot> + '_ {
    let mut roles = ListRole::ALL;
    roles.sort_by_key(|role| *role == ListRole::Leader);
    cluster
        .index
        .store(store)
        .into_iter()
        .flat_map(move |lists| roles.into_iter().flat_map(|it| lists.role(it).all(0)))
}

/// Tries out the repair that the silent stores will need, so that nobody is promised one that cannot start.
pub(super) fn without_targets(
    cluster: &Cluster,
    placement: &Placement,
    now: Time,
) -> Vec<(StoreId, Refusal)> {
    // A Region can always leave a joint state or drop the learner of an interrupted move, which says nothing
    // about the repair.
    let lost_replica = |store: StoreId, slot: Slot| {
        let view = cluster.index.view(slot);
        let lost = *cluster.fit(&view, &[], now).peers().iter().find(|it| it.peer.store == store)?;
        let is_leftover = lost.rule.is_none() && lost.peer.role == PeerRole::Learner;
        let is_repairable =
            !view.meta.is_joint() && !is_leftover && cluster.check_majority(&view, now).is_ok();
        is_repairable.then_some((slot, view, lost))
    };
    let no_target = |(slot, view, lost): (Slot, RegionView, PeerFit)| {
        let fix = match lost.rule {
            Some(rule) => {
                PlacementFix::Replace { old: lost.peer, cause: Cause::ReplaceDownPeer, learner: None, rule }
            }
            None => checker::next_fix(&view, cluster, now)?,
        };
        let mut stores = Vec::new();
        let refusal = checker::steps_of(fix, cluster, now, slot, &view, &mut stores).err()?;
        let is_busy = |it: &Refusal| it.may_pass() && it.kind() != RefusalKind::StoreSilent;
        match refusal {
            Refusal::NoTarget { .. } if !stores.iter().any(is_busy) => Some(refusal),
            // The planner would wait for that store, unless another one will do once it is down.
            Refusal::StoreSilent { .. } => placement.short_rule_at(&view.meta.start_key),
            _ => None,
        }
    };
    let of_store = |store: StoreId| {
        let scanned = regions_on(cluster, store).take(SILENT_STORE_SCAN);
        let all =
            scanned.filter_map(|slot| lost_replica(store, slot)).take(SILENT_STORE_CHECKS).map(no_target);
        Some((store, all.collect::<Option<Vec<_>>>()?.into_iter().next()?))
    };
    let is_silent = |store: &&Store| {
        store.state() != StoreState::Tombstone && store.health(now, &cluster.config).problem().is_some()
    };
    let silent = cluster.stores.iter().filter(is_silent).map(|store| store.meta.id);
    let with_replicas = silent.filter(|store| regions_on(cluster, *store).next().is_some());
    with_replicas.take(SILENT_STORES_CHECKED).filter_map(of_store).collect()
}

/// Returns the repairs that are held up for a lasting reason, the number of all repairs, and why one of them
/// waits. Regions on drained stores are left out, because the drain reports them.
pub(super) fn repairs(control: &OperatorController, now: Time) -> (Vec<RepairStop>, u64, Option<Refusal>) {
    let cluster = &control.cluster;
    let drained = |region: &RegionId| {
        cluster.index.find(*region).is_some_and(|slot| {
            cluster.index.replicas(slot).iter().any(|(store, _)| {
                let known = cluster.stores.get(cluster.index.store_id(*store));
                known.is_some_and(|s| s.meta.node_state == NodeState::Removing)
            })
        })
    };
    // In the order of repair, so that other Regions are examined as repairs continue.
    let turn = cluster.unhealthy.turn();
    let own: Vec<RegionId> = turn.take(REPAIR_SCAN).filter(|region| !drained(region)).collect();
    let beyond = cluster.unhealthy.len().saturating_sub(REPAIR_SCAN);
    let checked = &own[..own.len().min(REPAIR_CHECKS)];
    let waiting = held_up(control, now, checked, |region| all_time_out(control, now, region));
    // Those beyond the scan are assumed to be like the others.
    let left = own.len() + beyond * own.len() / REPAIR_SCAN;
    let stopped = stops(&waiting, checked.len(), (own.len() + beyond) as u64);
    (stopped, left as u64, waiting.into_iter().next().map(|(_, refusal)| refusal))
}

/// The refusal that decides about a Region without an operator.
fn refused(control: &OperatorController, now: Time, region: RegionId) -> Option<Refusal> {
    let cluster = &control.cluster;
    let view = cluster.index.view(cluster.index.find(region)?);
    if let Err(refusal) = cluster.check_majority(&view, now) {
        return knows_stores(cluster, now).then_some(refusal);
    }
    // Even a running operator gets nowhere then.
    if let Err(refusal) = check_leader(cluster, &view, now) {
        return Some(refusal);
    }
    let explained = explain_region(control, now, region).filter(|e| e.operator.is_none())?;
    let decided = deciding(&explained.now)?;
    (stops_all(decided) || knows_stores(&control.cluster, now)).then(|| decided.clone())
}

/// The Regions whose replicas do not move, each with a refusal or with repeated timeouts. The timeouts count
/// even while another operator runs.
fn held_up(
    control: &OperatorController,
    now: Time,
    regions: &[RegionId],
    timeouts: impl Fn(RegionId) -> Option<Refusal>,
) -> Vec<(RegionId, Refusal)> {
    let reason = |region| match refused(control, now, region) {
        Some(refusal) if lasts(&refusal) => Some(refusal),
        refusal => timeouts(region).or(refusal),
    };
    regions.iter().filter_map(|region| Some((*region, reason(*region)?))).collect()
}

fn times_out(control: &OperatorController, now: Time, region: RegionId) -> Option<Refusal> {
    control.notes.about(Subject::Region(region))?.timed_out.as_ref()?.refusal(now)
}

/// If the repairs of several Regions time out and none finishes, one that waits for its turn gets nowhere
/// either.
fn all_time_out(control: &OperatorController, now: Time, region: RegionId) -> Option<Refusal> {
    let series = control.notes.timed_out.as_ref().filter(|it| it.has_others || it.region == region)?;
    series.refusal(now).filter(|_| control.cluster.unhealthy.contains(series.region))
}

/// The refusal that decided: the first one that stops all repairs and lasts, otherwise that of a suitable
/// store that is still starting, otherwise the last one.
fn deciding(chain: &[Refusal]) -> Option<&Refusal> {
    let is_starting = |it: &&Refusal| it.kind() == RefusalKind::StoreSilent && !lasts(it);
    chain.iter().find(|it| stops_all(it)).or_else(|| chain.iter().find(is_starting)).or(chain.last())
}

/// True for a lasting refusal that does not depend on the stores.
fn stops_all(refusal: &Refusal) -> bool {
    let kind = refusal.kind();
    matches!(
        kind,
        RefusalKind::Halted
            | RefusalKind::SwitchedOff
            | RefusalKind::CheckerPaused
            | RefusalKind::OperatorLimit
    ) && lasts(refusal)
}

/// The Regions with lasting refusals, grouped by kind.
fn stops(waiting: &[(RegionId, Refusal)], looked: usize, in_all: u64) -> Vec<RepairStop> {
    let mut stops: BTreeMap<RefusalKind, RepairStop> = BTreeMap::new();
    for (region, refusal) in waiting.iter().filter(|(_, refusal)| lasts(refusal)) {
        let stop = stops.entry(refusal.kind()).or_insert_with(|| RepairStop {
            refusal: refusal.clone(),
            regions: Vec::new(),
            looked,
            waiting: in_all,
        });
        stop.regions.push(*region);
    }
    stops.into_values().collect()
}

/// True for refusals that remain when running operators end, because no operator can start, or hardly any.
fn lasts(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::OperatorLimit { limit, .. } => *limit == 0,
        // Use the whole time between two replicas, not the remaining time. Otherwise, the response would
        // change back and forth.
        Refusal::StoreLimit { .. } => refusal.refill_ms().is_some_and(|ms| ms > REFILL_MS_MAX),
        // TiKV registers up to 10 s before its first heartbeat.
        Refusal::StoreSilent { health, .. } => !health.is_awaited(),

        Refusal::Halted
        | Refusal::SwitchedOff(_)
        | Refusal::CheckerPaused { .. }
        | Refusal::NoTarget { .. }
        | Refusal::NoLeaderTarget(_)
        | Refusal::TooFewHealthy { .. }
        | Refusal::NoLeader(_)
        | Refusal::LeaderLost { .. }
        | Refusal::LowSpace { .. }
        | Refusal::DiskReserve { .. }
        | Refusal::AlmostFull(_)
        | Refusal::SpecialUse(_)
        | Refusal::StoreLeaves(_)
        | Refusal::Exclusive { .. }
        | Refusal::RuleForbids { .. }
        | Refusal::TooFewStores { .. }
        | Refusal::BreaksRules { .. }
        | Refusal::SharesLocation { .. }
        | Refusal::StoreUnreached(_)
        | Refusal::NotVoter(_)
        | Refusal::TimesOut { .. }
        | Refusal::Full { .. } => true,

        Refusal::UnknownRegion(_)
        | Refusal::UnknownStore(_)
        | Refusal::BadReport { .. }
        | Refusal::StaleEpoch { .. }
        | Refusal::StaleTerm { .. }
        | Refusal::SchedulerRemoved(_)
        | Refusal::SchedulerPaused { .. }
        | Refusal::Shadow(_)
        | Refusal::NotPrepared { .. }
        | Refusal::LoadUnknown { .. }
        | Refusal::IdsLacking { .. }
        | Refusal::TooManySplits { .. }
        | Refusal::OperatorRuns(_)
        | Refusal::NoOperator(_)
        | Refusal::NothingToDo(_)
        | Refusal::Joint(_)
        | Refusal::HoldsReplica(_)
        | Refusal::HoldsNoReplica(_)
        | Refusal::StoreBusy(_)
        | Refusal::StoreStopping(_)
        | Refusal::StoreHeld(_)
        | Refusal::StoreDamaged(_)
        | Refusal::IgnoredTransfer { .. }
        | Refusal::KeepsCrashing { .. }
        | Refusal::LeadersEvicted(_)
        | Refusal::StoreSlow { .. }
        | Refusal::NetworkSlow(_)
        | Refusal::LeadersRejected { .. }
        | Refusal::LeadersGranted(_)
        // Even with a limit of 0, one is allowed at a time.
        | Refusal::Snapshots { .. }
        | Refusal::PendingPeers { .. }
        | Refusal::MovesInFlight { .. }
        | Refusal::PeerUnhealthy(_)
        | Refusal::WitnessInterval { .. }
        | Refusal::RecentlyScattered { .. }
        | Refusal::RecentlyLeft { .. }
        | Refusal::Resting { .. }
        | Refusal::TooLargeToMove { .. }
        | Refusal::AboveTarget(_)
        | Refusal::BelowTarget(_)
        | Refusal::LacksLabel { .. }
        | Refusal::ScatterQueued(_)
        // A label stops no repair.
        | Refusal::LabelForbids { .. }
        | Refusal::BadRequest(_) => false,
    }
}
