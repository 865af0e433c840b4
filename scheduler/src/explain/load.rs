//! Explains the load of stores and Regions with the model that the decisions use.

use crate::cluster::{Cluster, Share, check_move};
use crate::heat::{Measures, Shift, meaning};
use crate::index::{ListRole, Slot};
use crate::model::{LoadKind, LoadMeasure, StoreId, Time};
use crate::refusal::Refusal;

/// A smaller fall of the strain is only a rounding error or noise.
const GAIN_MIN: f64 = 0.005;

/// A load compared with the share of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoadLevel {
    pub store: StoreId,
    pub kind: LoadKind,
    /// The measure of this kind in which the load stands out most.
    pub measure: LoadMeasure,
    pub percent: u64,
}

/// What the balance of load does about a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadVerdict {
    /// The store is as close to its share as the settings ask for, give or take the noise of its reports.
    Even,
    /// The store is uneven, and the planner waits a few seconds to see whether that lasts.
    Watching,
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
    standing_out(store, cluster.levels(store, Measures::default()).collect(), 1.0)
}

/// The reads and the writes of a Region on the store of its leader.
pub(super) fn region_levels(cluster: &Cluster, slot: Slot, store: StoreId) -> Vec<LoadLevel> {
    let (load, share) = (cluster.region_load(slot, store), cluster.shares.get(store));
    let levels = (0..load.0.len()).filter_map(|m| Some((m, share?.level(&load, m)?)));
    standing_out(store, levels.filter(|(_, level)| *level > 0.0).collect(), 0.0)
}

/// True if the stores would be more even with another leader, or with one of the Region's replicas on another
/// store that its rules allow.
pub(super) fn is_worth_moving(cluster: &Cluster, slot: Slot, now: Time) -> bool {
    let Some(footprint) = cluster.heat.footprint(slot, &cluster.index) else { return false };
    let view = cluster.index.view(slot);
    let gains = |shift: Shift| {
        let strain = shift.iter().map(|(store, by)| cluster.added_strain(*store, by, Measures::default()));
        shift.iter().all(|(store, _)| cluster.shares.get(*store).is_some()) && strain.sum::<f64>() < -GAIN_MIN
    };
    footprint.places().any(|(from, role)| {
        let is_free = |(to, share): &(StoreId, &Share)| {
            footprint.places().all(|(store, _)| store != *to)
                && cluster.shares.get(from).is_some_and(|own| own.exchanges_replicas(share))
        };
        role == ListRole::Follower && gains(footprint.transfer(from))
            || cluster.shares.iter().filter(is_free).any(|(to, _)| {
                gains(footprint.relocation(from, to)) && check_move(cluster, &view, from, to, now).is_ok()
            })
    })
}

/// For each kind of load, the level that is furthest from the usual one.
fn standing_out(store: StoreId, levels: Vec<(usize, f64)>, usual: f64) -> Vec<LoadLevel> {
    let furthest = |kind| {
        let of_kind = levels.iter().filter(|(m, _)| meaning(*m).0 == kind);
        // Among measures that show the same percent, the first one is named.
        let (m, level) =
            of_kind.rev().max_by_key(|(_, level)| ((level - usual).abs() * 100.0).round() as u64)?;
        Some(LoadLevel { store, kind, measure: meaning(*m).1, percent: (level * 100.0).round() as u64 })
    };
    [LoadKind::Read, LoadKind::Write].into_iter().filter_map(furthest).collect()
}
