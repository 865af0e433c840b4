//! Evens out the numbers of Regions by moving those that have next to no data. Each new table splits off the
//! last Region, so thousands can gather on three stores before they show in the sizes, and each costs a store
//! memory and heartbeats.

use std::collections::VecDeque;

use super::bins::{Bin, Bins};
use super::fill::{Fill, Move, PLAN_MOVES_MAX, real, signed};
use crate::index::{ListRole, WEIGHT_KIB_MIN, scattered};
use crate::model::StoreId;

/// A store gives tiny Regions away if it has this many times its share of the replicas, plus this many.
const CROWDED_RATIO: f64 = 1.2;
const CROWDED_REPLICAS: f64 = 100.0;

impl Fill<'_> {
    /// Plans the moves between stores whose sizes are even.
    pub(super) fn spread_tiny(&mut self, stores: &[Bin]) -> Vec<Move> {
        let sum = |of: fn(&Bin) -> i64| real(stores.iter().map(of).sum::<i64>().max(1));
        let (replicas_per_kib, unit) = (sum(|bin| bin.count) / sum(|bin| bin.target), signed(WEIGHT_KIB_MIN));
        // In these bins, every Region weighs as much as an empty one.
        let by_count = |bin: &Bin| {
            let (load, share) = (bin.count * unit, (real(bin.target) * replicas_per_kib) as i64);
            Bin { load, before: load, target: share * unit, ..*bin }
        };
        let is_crowded =
            |bin: &&Bin| real(bin.before) > real(bin.target) * CROWDED_RATIO + CROWDED_REPLICAS * real(unit);

        let (mut bins, mut moves) = (Bins::new(stores.iter().map(by_count).collect()), Vec::new());
        let mut sources: VecDeque<StoreId> = bins.sources().filter(is_crowded).map(|bin| bin.store).collect();
        // The stores take turns, and one that has nothing to give drops out.
        while let Some(store) = sources.pop_front().filter(|_| moves.len() < PLAN_MOVES_MAX) {
            let Some(source) = bins.sources().find(|bin| bin.store == store) else { continue };
            let rotation = scattered(self.cluster.rotation + moves.len());
            let best = |role| self.best_from(source, &bins.sinks(), &bins.scales, role, unit, rotation);
            let roles = [ListRole::Follower, ListRole::Leader, ListRole::Learner];
            let Some((slot, next)) = roles.into_iter().find_map(best) else { continue };
            sources.push_back(store);
            bins.add(next.from, -unit, -1, 0);
            bins.add(next.to, unit, 1, 0);
            self.note_moved(slot, &next);
            moves.push(next);
        }
        moves
    }
}
