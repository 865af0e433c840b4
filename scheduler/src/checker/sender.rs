//! Spreads the sending of snapshots over the stores during a drain. A snapshot is sent by the Region's
//! leader, so if a few stores lead most Regions of the drained store, their bandwidth would limit the drain
//! while other stores are idle. Traffic between zones is billed, so the leaving store sends to its own zone
//! as far as its bandwidth reaches.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::cluster::{
    Cluster, SchedulerName, Store, check_has_leaders, check_senders, may_give_leader, may_lead, sends_little,
};
use crate::index::Slot;
use crate::model::{Peer, PeerRole, RegionId, RegionView, StoreHealth, StoreId, StoreState, Time};
use crate::operator::Step;

/// A smaller snapshot is not worth two leader transfers to keep it within its zone.
const NEAR_SNAPSHOT_KIB_MIN: u64 = 20 << 10;

/// Orders the Regions at the start of a turn that only wait for a drain. Regions whose stores all hold many
/// of the others come first. A store that holds few of them can send no others, so it would be idle at the
/// end if its Regions went first.
pub(super) fn order_for_senders(cluster: &Cluster, turn: &mut [RegionId]) {
    let index = &cluster.index;
    let stores = |slot| index.replicas(slot).into_iter().map(|(store, _)| index.store_id(store));
    let is_leaving = |id| cluster.stores.get(id).is_some_and(|store| store.state() == StoreState::Offline);
    let drained = |region: &RegionId| index.find(*region).filter(|slot| stores(*slot).any(is_leaving));
    let mut slots: Vec<_> = turn.iter().map_while(drained).collect();
    let mut held: BTreeMap<_, usize> = BTreeMap::new();
    for store in slots.iter().flat_map(|slot| stores(*slot)) {
        *held.entry(store).or_default() += 1;
    }
    slots.sort_by_cached_key(|slot| {
        Reverse(stores(*slot).filter_map(|store| held.get(&store)).min().copied())
    });
    for (region, slot) in turn.iter_mut().zip(slots) {
        *region = index.counters(slot).id();
    }
}

/// Changes the steps that replace `old` if its store is leaving, and the store that would send the snapshot
/// is loaded or in another zone.
pub(super) fn relieve_sender(
    cluster: &Cluster,
    now: Time,
    view: &RegionView,
    old: Peer,
    steps: &mut Vec<Step>,
) {
    let (sender, new, transfers_first) = match steps[..] {
        [Step::AddLearner(new), ..] if view.leader.id != old.id => (view.leader.store, new, false),
        [Step::TransferLeader { to, .. }, Step::AddLearner(new), ..] => (to.store, new, true),
        _ => return,
    };
    let leaving = cluster.stores.get(old.store).filter(|store| store.state() == StoreState::Offline);
    let (Some(leaving), Some(slot)) = (leaving, cluster.index.find(view.meta.id)) else { return };

    let weight_kib = cluster.weight_kib(slot);
    let is_nearer = cluster.share_zone(old.store, new.store)
        && !cluster.share_zone(sender, new.store)
        && cluster.peer_kib(&new, weight_kib) > NEAR_SNAPSHOT_KIB_MIN
        && sends_little(cluster, old.store);
    if sends_little(cluster, sender) && !is_nearer || !is_healthy(cluster, now, view) {
        return;
    }

    let can_send = !old.is_witness && can_send_snapshot(cluster, leaving);
    if transfers_first && can_send {
        // The leaving store sends the snapshot itself, and transfers its leadership afterwards.
        steps.swap(0, 1);
    }

    let may_transfer = || may_add_transfer(cluster, now, view, slot, sender);
    let is_blocked = check_senders(cluster, view, steps, weight_kib).is_err();
    // For bandwidth alone, it must save a noticeable time.
    let needs_sender = is_blocked && (transfers_first || cluster.has_slow_snapshots && may_transfer());

    let from = view.leader.store;
    let to_leaving = Step::TransferLeader { from, to: old };
    let idle = (needs_sender && !(is_nearer && can_send)).then(|| idle_voter(cluster, now, view)).flatten();
    if let Some(to) = idle {
        steps.retain(|step| !matches!(step, Step::TransferLeader { .. }));
        steps.insert(0, Step::TransferLeader { from, to });
    } else if !transfers_first
        && (needs_sender || is_nearer && may_transfer())
        && can_send
        && old.role == PeerRole::Voter
        && cluster.leader_weight(old.store).0 > 0
        && leaving.check_accepts_leaders(now).is_ok()
        && cluster.stores.get(from).is_some_and(|store| may_lead(cluster, store, now).is_ok())
        && check_senders(cluster, view, &[to_leaving.clone(), steps[0].clone()], weight_kib).is_ok()
        && cluster.leader_fits(view, old.id, now)
    {
        // The leaving store leads while it sends the snapshot.
        steps.insert(0, to_leaving);
        steps.insert(2, Step::TransferLeader { from: old.store, to: view.leader });
    }
}

/// True if no peer is down or pending. The leader of an idle Region reports late that a store has failed, so
/// the stores are checked too.
fn is_healthy(cluster: &Cluster, now: Time, view: &RegionView) -> bool {
    let is_connected = |peer: &Peer| {
        cluster
            .stores
            .get(peer.store)
            .is_some_and(|store| store.health(now, &cluster.config) == StoreHealth::Connected)
    };
    view.down.is_empty() && view.pending.is_empty() && view.meta.peers.iter().all(is_connected)
}

fn can_send_snapshot(cluster: &Cluster, store: &Store) -> bool {
    !store.is_unreached
        && store.check_space(&cluster.config).is_ok()
        && !store.stats.is_busy
        && !store.stats.is_stopping
        && check_has_leaders(cluster, store).is_ok()
}

/// Whether the leadership may leave `sender` only to relieve it. An additional transfer interrupts clients,
/// so it must not move a leader that was placed on purpose.
fn may_add_transfer(cluster: &Cluster, now: Time, view: &RegionView, slot: Slot, sender: StoreId) -> bool {
    cluster.check_scheduler(SchedulerName::BalanceLeader, now).is_ok()
        && cluster.config.leader_schedule_limit > 0
        && cluster.stores.get(sender).is_some_and(|store| may_give_leader(cluster, store).is_ok())
        && cluster.check_balance(slot).is_ok()
        && !cluster.is_placed_by_load(slot)
        && !cluster.is_in_spread_range(slot)
        && !cluster.scattered.holds(view.meta.id, now)
}

/// The follower that may lead and sends least, if it sends little.
fn idle_voter(cluster: &Cluster, now: Time, view: &RegionView) -> Option<Peer> {
    let is_idle = |peer: &&Peer| {
        peer.id != view.leader.id
            && peer.role == PeerRole::Voter
            && !peer.is_witness
            && cluster.leader_weight(peer.store).0 > 0
            && sends_little(cluster, peer.store)
            && cluster.stores.get(peer.store).is_some_and(|store| may_lead(cluster, store, now).is_ok())
            && cluster.leader_fits(view, peer.id, now)
    };
    let idle = view.meta.peers.iter().filter(is_idle);
    idle.min_by_key(|peer| (cluster.influence_on(peer.store).outgoing_kib, peer.store)).copied()
}
