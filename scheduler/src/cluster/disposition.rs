//! Decides whether a store may receive or give up leaders and replicas right now, and gives the reason if
//! not. Schedulers, checkers and `why` all use these checks.

use super::limits::{self, mib};
use super::{Cluster, LastResort, Store};
use crate::model::{LimitKind, Peer, RegionView, StoreId, Time};
use crate::operator::{Step, TargetRole};
use crate::refusal::Refusal;

/// A store may always receive this many replicas at a time, and send as many with store limit v1. This keeps
/// a disk busy.
const MOVES_MIN: u64 = 4;
/// A store may have more moves in flight while their total size is at most 64 MiB.
const SMALL_MOVES_KIB: u64 = 64 << 10;

/// Whether a store may receive and give leaders and replicas now. An error says why not.
pub(crate) struct Disposition {
    pub receives_leaders: Result<(), Refusal>,
    pub receives_replicas: Result<(), Refusal>,
    pub gives_leaders: Result<(), Refusal>,
    pub gives_replicas: Result<(), Refusal>,
}

impl Disposition {
    /// The disposition towards a replica without weight, which needs no part of a store limit.
    pub fn of(cluster: &Cluster, store: &Store, now: Time) -> Disposition {
        Disposition::with_weight(cluster, store, 0, now)
    }

    pub fn with_weight(cluster: &Cluster, store: &Store, weight_kib: u64, now: Time) -> Disposition {
        Disposition {
            receives_leaders: may_lead(cluster, store, now),
            receives_replicas: may_take(cluster, store, weight_kib, now),
            gives_leaders: may_give_leader(cluster, store),
            gives_replicas: may_give_replica(cluster, store, weight_kib, now),
        }
    }
}

/// Checks whether the store may get one more leader.
pub(crate) fn may_lead(cluster: &Cluster, store: &Store, now: Time) -> Result<(), Refusal> {
    may_lead_hot(cluster, store, now)?;
    store.check_general_use()
}

/// Like [`may_lead`], for the balance of hot Regions, which may also use the stores that are set aside for
/// it.
pub(crate) fn may_lead_hot(cluster: &Cluster, store: &Store, now: Time) -> Result<(), Refusal> {
    may_lead_if_needed(cluster, store, now)?;
    if !store.is_for_hot_regions() {
        store.check_general_use()?;
    }
    cluster.damage.check(store.meta.id, now)?;
    store.crashes.check(store.meta.id)?;
    store.check_accepts_leaders(now)
}

/// Checks whether the store may get a leader that has to move and has no better place to go.
pub(super) fn may_lead_if_needed(cluster: &Cluster, store: &Store, now: Time) -> Result<(), Refusal> {
    let id = store.meta.id;
    store.check_serves(now, &cluster.config)?;
    cluster.check_rules(store, &[TargetRole::Leader, TargetRole::Voter])?;
    if store.stats.is_stopping {
        return Err(Refusal::StoreStopping(id));
    }
    check_leaders_allowed(cluster, store)
}

/// Checks whether the store is to have leaders at all. Unlike [`may_lead`], it ignores states that soon pass.
pub(crate) fn check_has_leaders(cluster: &Cluster, store: &Store) -> Result<(), Refusal> {
    check_leaders_allowed(cluster, store)?;
    store.crashes.check(store.meta.id)
}

/// Like [`check_has_leaders`], for a leader that has to move. A store that keeps crashing is better than
/// none.
pub(crate) fn check_leaders_allowed(cluster: &Cluster, store: &Store) -> Result<(), Refusal> {
    let id = store.meta.id;
    if cluster.config.evict_leaders.contains_key(&id) {
        return Err(Refusal::LeadersEvicted(id));
    }
    store.check_not_held()?;
    cluster.slow.check(id)?;
    match cluster.config.scheduler_settings.reject_leaders.iter().find(|l| store.meta.labels.contains(l)) {
        Some(label) => {
            Err(Refusal::LeadersRejected { store: id, label: format!("{}={}", label.key, label.value) })
        }
        None => Ok(()),
    }
}

/// Checks whether the store may give one of its leaders away. Repairs and evictions need not ask.
pub(crate) fn may_give_leader(cluster: &Cluster, store: &Store) -> Result<(), Refusal> {
    let is_granted = cluster.config.scheduler_settings.grant_leaders.contains_key(&store.meta.id);
    if is_granted { Err(Refusal::LeadersGranted(store.meta.id)) } else { Ok(()) }
}

/// Checks whether a replica of this weight may leave the store now. Repairs need not ask.
pub(crate) fn may_give_replica(
    cluster: &Cluster,
    store: &Store,
    weight_kib: u64,
    now: Time,
) -> Result<(), Refusal> {
    store.check_idle()?;
    cluster.check_limit(store.meta.id, LimitKind::RemovePeer, limits::price(mib(weight_kib)), now)
}

/// Checks whether a store may get a replica of the given weight.
type Filter = fn(&Cluster, &Store, u64, Time) -> Result<(), Refusal>;

/// A store must pass all these filters to get a replica. The first filter that refuses gives the reason.
const FILTERS: [Filter; 12] = [
    |cluster, store, _, _| cluster.check_rules(store, &TargetRole::ALL),
    |cluster, store, _, now| store.check_connected(now, &cluster.config),
    |_, store, _, _| store.check_not_held(),
    |_, store, _, _| store.check_general_use(),
    |cluster, store, _, now| cluster.damage.check(store.meta.id, now),
    |_, store, _, _| store.check_idle(),
    |cluster, store, _, _| store.check_space(&cluster.config),
    |cluster, store, _, _| cluster.slow.check(store.meta.id),
    |cluster, store, _, _| store.check_snapshots(&cluster.config),
    |cluster, store, _, _| {
        let pending = cluster.index.store(store.meta.id).map_or(0, |lists| lists.pending);
        store.check_pending(&cluster.config, pending)
    },
    |cluster, store, weight_kib, now| {
        cluster.check_limit(store.meta.id, LimitKind::AddPeer, limits::price(mib(weight_kib)), now)
    },
    |cluster, store, weight_kib, _| {
        let i = cluster.influence_on(store.meta.id);
        check_in_flight(cluster, store.meta.id, (i.incoming, i.incoming_kib), MOVES_MIN, weight_kib)
    },
];

/// Checks whether the store may get a replica of this weight now. The error is that of the first filter that
/// refuses.
pub(crate) fn may_take(cluster: &Cluster, store: &Store, weight_kib: u64, now: Time) -> Result<(), Refusal> {
    FILTERS.iter().try_for_each(|filter| filter(cluster, store, weight_kib, now))
}

/// Like [`may_take`], for a repair that may have no better store.
pub(crate) fn may_take_as(
    resort: LastResort,
    cluster: &Cluster,
    store: &Store,
    weight_kib: u64,
    now: Time,
) -> Result<(), Refusal> {
    all_refusals(resort, cluster, store, weight_kib, now).next().map_or(Ok(()), Err)
}

/// Like [`may_take`], for the balance of hot Regions, which may also use the stores that are set aside for
/// it.
pub(crate) fn may_take_hot(
    cluster: &Cluster,
    store: &Store,
    weight_kib: u64,
    now: Time,
) -> Result<(), Refusal> {
    FILTERS.iter().try_for_each(|filter| match filter(cluster, store, weight_kib, now) {
        Err(Refusal::SpecialUse(_)) if store.is_for_hot_regions() => Ok(()),
        checked => checked,
    })
}

/// All reasons why the store may not get a replica of this weight now, in the order of the filters.
pub(crate) fn all_refusals(
    resort: LastResort,
    cluster: &Cluster,
    store: &Store,
    weight_kib: u64,
    now: Time,
) -> impl Iterator<Item = Refusal> {
    let refusals = FILTERS.iter().filter_map(move |filter| filter(cluster, store, weight_kib, now).err());
    refusals.filter_map(move |refusal| resort.remaining(refusal, cluster, store, weight_kib))
}

/// The snapshots of these steps, each with the store that sends it. That is the store of the Region's leader,
/// or of the new one after a leader transfer.
pub(super) fn copies<'a>(
    region: &RegionView,
    steps: &'a [Step],
) -> impl Iterator<Item = (StoreId, &'a Peer)> + use<'a> {
    let mut leader = region.leader.store;
    steps.iter().filter_map(move |step| {
        if let Step::TransferLeader { to, .. } = step {
            leader = to.store;
        }
        Some((leader, step.receiver()?))
    })
}

/// Checks whether the stores that send the snapshots for these steps may do so now. The error is
/// `MovesInFlight`.
pub(crate) fn check_senders(
    cluster: &Cluster,
    region: &RegionView,
    steps: &[Step],
    weight_kib: u64,
) -> Result<(), Refusal> {
    copies(region, steps)
        .try_for_each(|(sender, peer)| check_sender(cluster, sender, cluster.peer_kib(peer, weight_kib)))
}

fn check_sender(cluster: &Cluster, store: StoreId, weight_kib: u64) -> Result<(), Refusal> {
    let i = cluster.influence_on(store);
    check_in_flight(cluster, store, (i.outgoing, i.outgoing_kib), sends_max(cluster, store), weight_kib)
}

/// The number of snapshots of any size that the store may send at a time.
fn sends_max(cluster: &Cluster, store: StoreId) -> u64 {
    let paced = cluster.config.paces_by_snapshots.then(|| cluster.stores.get(store)).flatten();
    paced.map_or(MOVES_MIN, |store| store.send_window.0)
}

/// True while the store sends so few snapshots, or such small ones, that a part of its bandwidth may be
/// unused. A store that has enough to send lacks at most one snapshot, until the next one starts.
pub(crate) fn sends_little(cluster: &Cluster, store: StoreId) -> bool {
    let influence = cluster.influence_on(store);
    influence.outgoing + 1 < sends_max(cluster, store) || influence.outgoing_kib <= SMALL_MOVES_KIB
}

/// Checks the number and the weight of the replicas that a store sends or receives.
fn check_in_flight(
    cluster: &Cluster,
    store: StoreId,
    (count, kib): (u64, u64),
    limit: u64,
    weight_kib: u64,
) -> Result<(), Refusal> {
    let is_small = kib + weight_kib <= SMALL_MOVES_KIB && count < cluster.config.max_snapshot_count;
    if count < limit || is_small {
        return Ok(());
    }
    Err(Refusal::MovesInFlight { store, count, bytes: kib << 10, limit, limit_bytes: SMALL_MOVES_KIB << 10 })
}
