//! Plans the moves that remain after the fill. These may overshoot a target, provided that they reduce the
//! combined distance of both stores from their targets.

use std::cmp::Reverse;

use super::bins::Bin;
use super::fill::{CANDIDATES_MAX, Chosen, Fill, Move, mean_region_kib, real, signed};
use crate::index::ListRole;

/// A store this close to its target needs no polish, in per mille of the target.
const POLISH_PER_MILLE: i64 = 10;
/// The same for a store that is off by less than a Region. A move gains little there.
const POLISH_CRUMB_PER_MILLE: i64 = 20;
/// Pairs of stores that are examined for one move, the most unequal first.
const PAIRS_MAX: usize = 64;
/// Fixed cost of a move in KiB: an operator, four heartbeats and the start of a snapshot.
const MOVE_COST_KIB: f64 = 8.0 * 1024.0;

impl Fill<'_> {
    /// Finds the best move for the most unequal pair of stores that has one.
    pub(super) fn polish_move(&self, bins: &[Bin], rotation: usize) -> Option<Chosen> {
        let region_kib = mean_region_kib(bins);
        let needs = |b: &Bin| {
            let off = b.excess().abs();
            let per_mille = if off > region_kib { POLISH_PER_MILLE } else { POLISH_CRUMB_PER_MILLE };
            off * 1000 > b.target * per_mille
        };
        if !bins.iter().any(needs) {
            // With 1,000 stores, there are a million pairs.
            return None;
        }
        let mut pairs: Vec<(i64, &Bin, &Bin)> = bins
            .iter()
            .flat_map(|s| bins.iter().map(move |t| (s.excess() - t.excess(), s, t)))
            .filter(|(gap, s, t)| *gap > 0 && (needs(s) || needs(t)))
            .collect();
        pairs.sort_by_key(|(gap, s, t)| (-gap, s.store, t.store));
        let exchanging = pairs.into_iter().filter(|(_, s, t)| self.share_rule(s.store, t.store));
        exchanging.take(PAIRS_MAX).find_map(|(gap, source, sink)| {
            [ListRole::Follower, ListRole::Leader, ListRole::Learner]
                .into_iter()
                .find_map(|role| self.best_between(source, sink, gap, role, rotation))
        })
    }

    fn best_between(
        &self,
        source: &Bin,
        sink: &Bin,
        gap: i64,
        role: ListRole,
        rotation: usize,
    ) -> Option<Chosen> {
        let index = &self.cluster.index;
        let list = index.store(source.store)?.role(role);
        let looked_at = self.unmoved(list, gap, rotation).take(CANDIDATES_MAX);
        let legal = looked_at.filter(|s| {
            self.fits(*s, gap - 1)
                && index.role_on(*s, sink.store).is_none()
                && self.keeps_apart(*s, self.rules_of(*s), source.store, sink.store)
        });
        let scored = legal.filter_map(|slot| {
            let wanted =
                Move::new(index.counters(slot).id(), source.store, sink.store, index.weight_kib(slot));
            let weight = signed(wanted.weight_kib);
            // How much the sum of the squared deviations falls, divided by the cost of the move.
            let fall = real(weight) * real(gap - weight) / (real(weight) + MOVE_COST_KIB);
            Some((fall, Reverse((self.merits(slot, &wanted)?, wanted.region)), (slot, wanted)))
        });
        scored.max_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1))).map(|(.., chosen)| chosen)
    }
}
