//! The sizes that the stores of a pool would have after the moves that are planned so far.

use std::cmp::Reverse;

use super::fill::{real, signed};
use super::worth::ENTER_PER_MILLE;
use crate::cluster::Cluster;
use crate::model::StoreId;

/// Two stores that are both this close to their targets exchange nothing. In per mille of the target.
const EXIT_PER_MILLE: i64 = 5;

/// Numbers of a store while the plan grows. Sizes are in KiB.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bin {
    pub store: StoreId,
    pub load: i64,
    /// The load before the plan.
    pub before: i64,
    pub target: i64,
    pub count: i64,
    /// Leaders that the store has beyond its share.
    pub spare_leaders: i64,
}

impl Bin {
    /// The store after all running operators are done.
    pub fn of(cluster: &Cluster, store: StoreId, target_kib: u64, leader_share: u64) -> Bin {
        let (load, count) = (signed(cluster.virtual_weight_kib(store)), signed(cluster.virtual_count(store)));
        let spare_leaders = signed(cluster.virtual_leaders(store)) - signed(leader_share);
        Bin { store, load, before: load, target: signed(target_kib), count, spare_leaders }
    }

    pub fn excess(&self) -> i64 {
        self.load - self.target
    }

    pub fn is_close(&self) -> bool {
        self.excess().abs() * 1000 <= self.target * EXIT_PER_MILLE
    }
}

/// Averages over all stores. They make numbers of Regions and bytes comparable.
pub(super) struct Scales {
    pub load: f64,
    pub count: f64,
}

/// The stores that exchange replicas. A move changes two of them, so their order is kept instead of sorting
/// all again.
pub(super) struct Bins {
    /// Ordered by store ID.
    all: Vec<Bin>,
    /// Indexes of all stores, in the order of [`Bins::sources`] and [`Bins::sinks`], with the excess that
    /// they are sorted by.
    fullest: Vec<(Reverse<i64>, usize)>,
    emptiest: Vec<(i64, usize)>,
    pub scales: Scales,
}

impl Bins {
    /// `all` is ordered by store ID.
    pub fn new(all: Vec<Bin>) -> Bins {
        let mean = |sum: i64| (real(sum) / all.len() as f64).max(1.0);
        let scales = Scales {
            load: mean(all.iter().map(|b| b.target).sum()),
            count: mean(all.iter().map(|b| b.count).sum()),
        };
        let mut emptiest: Vec<_> = all.iter().map(Bin::excess).zip(0..).collect();
        let mut fullest: Vec<_> = emptiest.iter().map(|(excess, at)| (Reverse(*excess), *at)).collect();
        emptiest.sort_unstable();
        fullest.sort_unstable();
        Bins { all, fullest, emptiest, scales }
    }

    pub fn all(&self) -> &[Bin] {
        &self.all
    }

    /// The stores above their targets, the largest excess first.
    pub fn sources(&self) -> impl Iterator<Item = &Bin> {
        self.fullest.iter().take_while(|(Reverse(excess), _)| *excess > 0).map(|(_, at)| &self.all[*at])
    }

    /// The stores below their targets, the largest deficit first.
    pub fn sinks(&self) -> impl Iterator<Item = &Bin> + Clone {
        self.emptiest.iter().take_while(|(excess, _)| *excess < 0).map(|(_, at)| &self.all[*at])
    }

    /// Adds replicas to a store, or takes them away with negative numbers. Returns the store afterwards.
    pub fn add(&mut self, store: StoreId, kib: i64, count: i64, leaders: i64) -> Option<&Bin> {
        let at = self.all.binary_search_by_key(&store, |bin| bin.store).ok()?;
        let bin = &mut self.all[at];
        let old = bin.excess();
        (bin.load, bin.count) = (bin.load + kib, bin.count + count);
        bin.spare_leaders += leaders;
        replace(&mut self.emptiest, (old, at), (bin.excess(), at));
        replace(&mut self.fullest, (Reverse(old), at), (Reverse(bin.excess()), at));
        Some(bin)
    }
}

/// Replaces a value of a sorted list, which stays sorted.
fn replace<T: Ord + Copy>(sorted: &mut [T], old: T, new: T) {
    let (from, to) = (sorted.partition_point(|v| *v < old), sorted.partition_point(|v| *v < new));
    if to > from {
        sorted.copy_within(from + 1..to, from);
        sorted[to - 1] = new;
    } else {
        sorted.copy_within(to..from, to + 1);
        sorted[to] = new;
    }
}

const _: () =
    assert!(EXIT_PER_MILLE < ENTER_PER_MILLE, "what stops the fill must lie inside the band that starts it");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_and_sinks_stay_in_order() {
        let bin = |id| Bin { store: StoreId(id), load: 9, before: 9, target: 9, count: 1, spare_leaders: 0 };
        let mut bins = Bins::new((1..=7).map(bin).collect());
        for n in 0..200_u64 {
            bins.add(StoreId(1 + n * n % 13 % 7), signed(n * 5 % 7) - 3, 0, 0);
            let sorted = |sign: i64| {
                let mut all: Vec<_> = bins.all().iter().map(|b| (sign * b.excess(), b.store)).collect();
                all.sort_unstable();
                all.into_iter().filter(|(excess, _)| *excess < 0).map(|(_, store)| store)
            };
            assert!(bins.sinks().map(|b| b.store).eq(sorted(1)));
            assert!(bins.sources().map(|b| b.store).eq(sorted(-1)));
        }
    }
}
