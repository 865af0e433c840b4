//! Explains the load of stores and Regions with the model that the decisions use.

use crate::cluster::{Cluster, LoadMove, Share, check_move};
use crate::heat::{Measures, WorkKind};
use crate::index::{ListRole, Slot};
use crate::model::{LoadKind, StoreId, Time};
use crate::refusal::Refusal;

/// A store that is further from its share is visibly uneven.
const VISIBLE_LEVEL: f64 = 1.15;

/// A load compared with the share of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoadLevel {
    pub store: StoreId,
    pub kind: WorkKind,
    pub percent: u64,
    /// The share is lowered, because the store did not serve more reads when it got more.
    pub is_limited: bool,
}

/// What the balance of load does about a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadVerdict {
    /// The store is as close to its share as the settings ask for, give or take the noise of its reports.
    Even,
    /// The store is uneven, but so far from any capacity that this does not matter.
    Idle,
    /// The store is uneven, but not clearly or long enough to pay for a further move.
    Watching,
    /// The next change waits until this store reports the reads that it got.
    Confirming(StoreId),
    /// Changes are starting.
    Moving,
    /// The best change starts when this refusal has passed.
    Waiting(Refusal),
    /// No change that would help is allowed. This is the refusal of the best one.
    Blocked(Refusal),
    /// No Region that may move would make two stores more even.
    NothingHelps,
}

/// The reads and the writes of a store after its running operators, where they count.
pub(crate) fn store_levels(cluster: &Cluster, store: StoreId) -> Vec<LoadLevel> {
    standing_out(cluster, store, cluster.levels(store, Measures::default()).collect(), 1.0)
}

/// Why the balance of load sees no reason to act on a store.
pub(crate) fn calm_verdict(cluster: &Cluster, store: StoreId) -> LoadVerdict {
    let even = cluster.config.scheduler_settings.hot_balance.even_level().max(VISIBLE_LEVEL);
    let levels = cluster.standing(store).into_iter().flatten();
    let uneven = levels.filter(|level| level.now > even || level.now < 1.0 / even);
    match uneven.map(|level| level.pressure() > 0.0).max() {
        Some(true) => LoadVerdict::Watching,
        Some(false) => LoadVerdict::Idle,
        None => LoadVerdict::Even,
    }
}

/// The reads and the writes of a Region on the store of its leader.
pub(super) fn region_levels(cluster: &Cluster, slot: Slot, store: StoreId) -> Vec<LoadLevel> {
    let (work, standing) = (cluster.heat.work(cluster.region_load(slot, store)), cluster.standing(store));
    let part = |kind| Some((kind, standing[kind as usize]?.part(work[kind]))).filter(|(_, part)| *part > 0.0);
    standing_out(cluster, store, WorkKind::ALL.into_iter().filter_map(part).collect(), 0.0)
}

/// True if the stores would be more even with another leader, or with one of the Region's replicas on another
/// store that its rules allow.
pub(super) fn is_worth_moving(cluster: &Cluster, slot: Slot, now: Time) -> bool {
    let Some(footprint) = cluster.heat.footprint(slot, &cluster.index) else { return false };
    let view = cluster.index.view(slot);
    let helps = |load: LoadMove| cluster.payoff(&load, now).is_some();
    footprint.places().any(|(from, role)| {
        let is_free = |(to, share): &(StoreId, &Share)| {
            footprint.places().all(|(store, _)| store != *to)
                && cluster.shares.get(from).is_some_and(|own| own.exchanges_replicas(share))
        };
        role == ListRole::Follower && cluster.transfer_of(&footprint, from).is_some_and(helps)
            || cluster.shares.iter().filter(is_free).any(|(to, _)| {
                helps(cluster.copy_of(&footprint, slot, from, to))
                    && check_move(cluster, &view, from, to, now).is_ok()
            })
    })
}

/// For each kind of load, the level that is furthest from the usual one.
fn standing_out(
    cluster: &Cluster,
    store: StoreId,
    levels: Vec<(WorkKind, f64)>,
    usual: f64,
) -> Vec<LoadLevel> {
    let furthest = |load_kind| {
        let of_kind = levels.iter().filter(|(kind, _)| kind.load_kind() == load_kind);
        let (kind, level) =
            of_kind.max_by_key(|(_, level)| ((level - usual).abs() * 100.0).round() as u64)?;
        let is_limited = cluster.standing(store)[*kind as usize].is_some_and(|it| it.record.is_limited);
        Some(LoadLevel { store, kind: *kind, percent: (level * 100.0).round() as u64, is_limited })
    };
    [LoadKind::Read, LoadKind::Write].into_iter().filter_map(furthest).collect()
}
