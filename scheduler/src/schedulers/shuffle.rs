//! Moves leaders and replicas and merges Regions for no reason, so that tests can run against a changing
//! cluster. The planner has no randomness, so a counter picks them in turn.

use super::merge_regions::merge;
use super::start::{start_move, start_transfer};
use crate::balance::{Move, Transfer};
use crate::cluster::{Cluster, SchedulerName, may_give_leader, may_lead};
use crate::explain::Subject;
use crate::index::{ListRole, Slot, flag, scattered};
use crate::model::{LoadKind, StoreId, StoreState, Time};
use crate::operator::{Cause, OperatorController, OperatorKind, TargetRole};
use crate::refusal::Refusal;

/// Stores that are tried as the target of a move.
const TARGETS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Shuffle {
    /// Number of changes that were tried.
    turn: usize,
}

impl Shuffle {
    /// Starts at most one change per scheduler.
    pub fn run(&mut self, control: &mut OperatorController, now: Time) {
        let runs = |control: &OperatorController, scheduler: SchedulerName| {
            control.cluster.check_scheduler(scheduler, now).is_ok()
                && control.may_start(scheduler.operators()).is_ok()
        };
        if runs(control, SchedulerName::ShuffleLeader) {
            self.turn = self.turn.wrapping_add(1);
            if let Some(transfer) = next_transfer(&control.cluster, self.turn, now)
                && let Err(refusal) = start_transfer(control, now, &transfer, Cause::ShuffleLeader, None)
            {
                control.notes.refused(Subject::Region(transfer.region), refusal, now);
            }
        }
        if runs(control, SchedulerName::ShuffleRegion) {
            self.turn = self.turn.wrapping_add(1);
            shuffle_region(control, self.turn, now);
        }
        let moving = control.count(OperatorKind::HotRegion);
        if moving < control.cluster.config.scheduler_settings.shuffled_hot_regions
            && runs(control, SchedulerName::ShuffleHotRegion)
        {
            self.turn = self.turn.wrapping_add(1);
            shuffle_hot_region(control, self.turn, now);
        }
        if runs(control, SchedulerName::RandomMerge) {
            self.turn = self.turn.wrapping_add(1);
            if let Some((left, right)) = next_pair(&control.cluster, self.turn)
                && let Err(refusal) = merge(control, now, left, right, Cause::RandomMerge)
            {
                let region = control.cluster.index.counters(left).id();
                control.notes.refused(Subject::Region(region), refusal, now);
            }
        }
    }
}

/// The transfer of a leadership to the store whose turn it is.
fn next_transfer(cluster: &Cluster, turn: usize, now: Time) -> Option<Transfer> {
    let stores = cluster.stores.iter().filter(|store| may_lead(cluster, store, now).is_ok());
    let stores: Vec<StoreId> = stores.map(|store| store.meta.id).collect();
    let to = *stores.get(turn.checked_rem(stores.len())?)?;
    let index = &cluster.index;
    let leader_of = |slot: Slot| {
        let leader = index.replicas(slot).into_iter().find(|(_, role)| *role == ListRole::Leader)?;
        let from = cluster.stores.get(index.store_id(leader.0))?;
        may_give_leader(cluster, from).is_ok().then_some(from.meta.id)
    };
    let mut free = free_regions(cluster, to, ListRole::Follower, turn);
    free.find_map(|slot| Some(Transfer { region: index.counters(slot).id(), from: leader_of(slot)?, to }))
}

/// Moves a replica off the store whose turn it is, to the next store that can take it.
fn shuffle_region(control: &mut OperatorController, turn: usize, now: Time) {
    let cluster = &control.cluster;
    let Some((stores, from)) = store_in_turn(cluster, turn) else { return };
    let roles = cluster.config.scheduler_settings.shuffled_roles.iter().map(|role| match role {
        TargetRole::Leader => ListRole::Leader,
        TargetRole::Voter | TargetRole::Follower => ListRole::Follower,
        TargetRole::Learner => ListRole::Learner,
    });
    let roles: Vec<ListRole> = roles.collect();
    // Each store has its turn with each role.
    let round = turn / stores.len();
    let Some(first) = round.checked_rem(roles.len()) else { return };
    let mut in_turn = roles[first..].iter().chain(&roles[..first]);
    let Some(slot) = in_turn.find_map(|role| free_regions(cluster, from, *role, turn).next()) else { return };
    move_off(control, now, slot, from, &stores, round, Cause::ShuffleRegion);
}

/// Moves a hot Region off the store that leads it, if it is the turn of this store.
fn shuffle_hot_region(control: &mut OperatorController, turn: usize, now: Time) {
    let cluster = &control.cluster;
    let Some((stores, from)) = store_in_turn(cluster, turn) else { return };
    let hot = [LoadKind::Read, LoadKind::Write].into_iter().flat_map(|kind| cluster.heat.regions(from, kind));
    let is_free = |slot: &Slot| {
        cluster.index.role_on(*slot, from) == Some(ListRole::Leader)
            && !cluster.index.counters(*slot).has(flag::OPERATOR | flag::UNHEALTHY_PEERS)
    };
    let free: Vec<Slot> = hot.filter_map(|region| cluster.index.find(region)).filter(is_free).collect();
    let round = turn / stores.len();
    let Some(slot) = round.checked_rem(free.len()).and_then(|nth| free.get(nth)).copied() else { return };
    move_off(control, now, slot, from, &stores, round, Cause::ShuffleHotRegion);
}

/// A Region that the store leads whose turn it is, and the Region behind it.
fn next_pair(cluster: &Cluster, turn: usize) -> Option<(Slot, Slot)> {
    let (_, store) = store_in_turn(cluster, turn)?;
    let is_free = |slot: Slot| {
        !cluster.index.counters(slot).has(flag::OPERATOR | flag::UNHEALTHY_PEERS)
            && !cluster.is_placed_by_load(slot)
    };
    let with_next = |slot: Slot| {
        let end_key = Some(cluster.index.range(slot).end_key).filter(|key| !key.is_empty())?;
        let next = *cluster.index.page_from(&end_key).0.first()?;
        is_free(next).then_some((slot, next))
    };
    let mut led = free_regions(cluster, store, ListRole::Leader, turn).filter(|slot| is_free(*slot));
    led.find_map(with_next)
}

/// The stores in service, and the one whose turn it is.
fn store_in_turn(cluster: &Cluster, turn: usize) -> Option<(Vec<StoreId>, StoreId)> {
    let stores = cluster.stores.iter().filter(|store| store.state() == StoreState::Up);
    let stores: Vec<StoreId> = stores.map(|store| store.meta.id).collect();
    let store = *stores.get(turn.checked_rem(stores.len())?)?;
    Some((stores, store))
}

/// Moves a replica off a store, to the next one that can take it.
fn move_off(
    control: &mut OperatorController,
    now: Time,
    slot: Slot,
    from: StoreId,
    stores: &[StoreId],
    round: usize,
    cause: Cause,
) {
    let cluster = &control.cluster;
    let (region, weight_kib) = (cluster.index.counters(slot).id(), cluster.weight_kib(slot));
    let mut last: Option<Refusal> = None;
    for to in stores.iter().cycle().skip(round % stores.len()).take(stores.len().min(TARGETS_MAX)) {
        if control.cluster.index.role_on(slot, *to).is_some() {
            continue;
        }
        let wanted = Move::new(region, from, *to, weight_kib);
        match start_move(control, now, &wanted, cause) {
            Ok(()) => return,
            Err(refusal) => last = Some(refusal),
        }
    }
    if let Some(refusal) = last {
        control.notes.refused(Subject::Region(region), refusal, now);
    }
}

/// Healthy Regions without an operator that have a replica in this role on the store. Any of them may come
/// first, whatever its size.
fn free_regions(
    cluster: &Cluster,
    store: StoreId,
    role: ListRole,
    turn: usize,
) -> impl Iterator<Item = Slot> + '_ {
    let lists = cluster.index.store(store).into_iter();
    let mut sample: Vec<Slot> = lists.flat_map(|lists| lists.role(role).sample(turn)).collect();
    let first = scattered(turn).checked_rem(sample.len()).unwrap_or(0);
    sample.rotate_left(first);
    sample
        .into_iter()
        .filter(move |slot| !cluster.index.counters(*slot).has(flag::OPERATOR | flag::UNHEALTHY_PEERS))
}
