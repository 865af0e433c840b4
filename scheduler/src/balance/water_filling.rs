//! Distributes amounts over stores by water-filling: each amount raises the lowest levels first, on top of
//! the amounts that are already placed. The level of a store is its load divided by its weight.

/// Rounds over all amounts. Most clusters need 2 to 4.
const ROUNDS_MAX: usize = 32;
/// A round that changes less than this part of all amounts is the last one.
const CHANGE_MIN: f64 = 0.001;
/// Steps of the search for a level. With this many, halving alone is exact enough.
const STEPS_MAX: usize = 64;
/// The search ends when it has placed all but this part of the amount.
const PRECISION: f64 = 1e-10;

/// A store that takes parts of the amounts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recipient {
    pub weight: f64,
    /// The most that the store holds of all amounts together.
    pub most: f64,
}

/// An amount that some of the stores share.
#[derive(Clone, Debug)]
pub(super) struct Demand {
    pub amount: f64,
    /// The most that one store takes of it.
    pub most_per_store: f64,
    /// Least and most that one failure domain takes of it.
    pub per_domain: (f64, f64),
    /// The stores that may take it, as indexes, by failure domain.
    pub domains: Vec<Vec<usize>>,
}

/// Distributes all demands, and returns the load of each store. A later demand fills the gaps that earlier
/// ones have left, so those with the fewest stores should come first. What the limits do not allow is not
/// shared out.
pub(super) fn share_out(recipients: &[Recipient], demands: &[Demand]) -> Vec<f64> {
    let total: f64 = demands.iter().map(|demand| demand.amount).sum();
    let mut loads = vec![0.0; recipients.len()];
    let mut shares: Vec<Vec<f64>> = vec![Vec::new(); demands.len()];
    for _ in 0..ROUNDS_MAX {
        let mut changed = 0.0;
        for (demand, shares) in demands.iter().zip(&mut shares) {
            let stores = || demand.domains.iter().flatten().copied();
            for (store, share) in stores().zip(shares.iter()) {
                loads[store] -= share;
            }
            let new = demand.shares(recipients, &loads);
            for (nth, (store, share)) in stores().zip(&new).enumerate() {
                loads[store] += share;
                changed += (share - shares.get(nth).unwrap_or(&0.0)).abs();
            }
            *shares = new;
        }
        // A single demand has nothing to adapt to.
        if demands.len() < 2 || changed < total * CHANGE_MIN {
            break;
        }
    }
    loads
}

impl Demand {
    /// The share of each store, in the order of `domains`. `loads` is what the other demands have placed.
    fn shares(&self, recipients: &[Recipient], loads: &[f64]) -> Vec<f64> {
        let part = |store: &usize| {
            let (Recipient { weight, most }, floor) = (recipients[*store], loads[*store]);
            StoreCapacity { weight, floor, most: (most - floor).clamp(0.0, self.most_per_store) }
        };
        let mut parts: Vec<StoreCapacity> = self.domains.iter().flatten().map(part).collect();
        if parts.iter().all(|part| part.weight <= 0.0) {
            // All weights are 0, but the amount must go somewhere.
            parts.iter_mut().for_each(|part| part.weight = 1.0);
        }
        let mut rest = &parts[..];
        let mut domains = Vec::with_capacity(self.domains.len());
        for stores in &self.domains {
            let (own, others) = rest.split_at(stores.len());
            domains.push(Domain::new(own, self.per_domain));
            rest = others;
        }
        let level = level_of(self.amount, &domains);
        domains.iter().flat_map(|domain| domain.shares(level)).collect()
    }
}

/// What a store can take of one demand.
#[derive(Clone, Copy, Debug)]
struct StoreCapacity {
    weight: f64,
    /// Load by other demands.
    floor: f64,
    most: f64,
}

impl StoreCapacity {
    /// The share that brings the store to this level.
    fn at(&self, level: f64) -> f64 {
        (level * self.weight - self.floor).clamp(0.0, self.most)
    }

    /// True if the share grows with the level.
    fn grows_at(&self, level: f64) -> bool {
        let share = level * self.weight - self.floor;
        share >= 0.0 && share < self.most
    }
}

/// The stores of one failure domain, with limits for the sum of their shares.
#[derive(Clone, Copy, Debug)]
struct Domain<'a> {
    parts: &'a [StoreCapacity],
    least: f64,
    most: f64,
}

impl<'a> Domain<'a> {
    fn new(parts: &'a [StoreCapacity], (least, most): (f64, f64)) -> Domain<'a> {
        let room: f64 = parts.iter().filter(|part| part.weight > 0.0).map(|part| part.most).sum();
        Domain { parts, least: least.min(room), most }
    }

    /// The sum of the shares at this level, without the limits of the domain.
    fn unlimited(&self, level: f64) -> f64 {
        self.parts.iter().map(|part| part.at(level)).sum()
    }

    /// What the domain takes at this level, and how fast this grows with the level.
    fn at(&self, level: f64) -> (f64, f64) {
        let sum = self.unlimited(level);
        if sum < self.least {
            (self.least, 0.0)
        } else if sum > self.most {
            (self.most, 0.0)
        } else {
            let growing = self.parts.iter().filter(|part| part.grows_at(level));
            (sum, growing.map(|part| part.weight).sum())
        }
    }

    /// The share of each store when the level outside the domain is `level`.
    fn shares(&self, level: f64) -> Vec<f64> {
        let sum = self.unlimited(level);
        let level = if sum < self.least || sum > self.most {
            let amount = sum.clamp(self.least, self.most);
            level_of(amount, &[Domain { least: 0.0, most: f64::INFINITY, ..*self }])
        } else {
            level
        };
        self.parts.iter().map(|part| part.at(level)).collect()
    }
}

/// The level at which the domains take this amount together, or the highest level if they cannot take it all.
/// The sum consists of straight pieces, so that the search jumps to the right level once it has found its
/// piece.
fn level_of(amount: f64, domains: &[Domain<'_>]) -> f64 {
    let parts = || domains.iter().flat_map(|domain| domain.parts).filter(|part| part.weight > 0.0);
    let taken = |level: f64| {
        let add = |(sum, growth): (f64, f64), domain: &Domain<'_>| {
            let (more, faster) = domain.at(level);
            (sum + more, growth + faster)
        };
        domains.iter().fold((0.0, 0.0), add)
    };
    let full = parts().map(|part| (part.floor + part.most) / part.weight).fold(0.0, f64::max);
    if taken(full).0 <= amount {
        return full;
    }
    let (floors, weights) =
        parts().fold((0.0, 0.0), |(floors, weights), part| (floors + part.floor, weights + part.weight));
    let (mut low, mut high) = (0.0, full);
    let mut level = ((amount + floors) / weights).clamp(low, high);
    for _ in 0..STEPS_MAX {
        let (sum, growth) = taken(level);
        let left = amount - sum;
        if left.abs() <= amount * PRECISION {
            break;
        }
        if left > 0.0 {
            low = level;
        } else {
            high = level;
        }
        let next = level + left / growth;
        level = if next > low && next < high { next } else { f64::midpoint(low, high) };
    }
    level
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// One demand for all stores, which have these weights and limits.
    fn share(amount: f64, stores: &[(f64, f64)]) -> Vec<f64> {
        let recipients: Vec<Recipient> =
            stores.iter().map(|(weight, most)| Recipient { weight: *weight, most: *most }).collect();
        rounded(&recipients, &[demand(amount, f64::INFINITY, &(0..stores.len()).collect::<Vec<_>>())])
    }

    fn demand(amount: f64, most_per_store: f64, stores: &[usize]) -> Demand {
        Demand { amount, most_per_store, per_domain: (0.0, amount), domains: vec![stores.to_vec()] }
    }

    fn rounded(recipients: &[Recipient], demands: &[Demand]) -> Vec<f64> {
        share_out(recipients, demands).into_iter().map(f64::round).collect()
    }

    const EQUAL: Recipient = Recipient { weight: 1.0, most: 1e9 };

    #[test]
    fn shares_are_even_up_to_the_limits() {
        let even = |amount, limits: [f64; 3]| share(amount, &limits.map(|most| (1.0, most)));
        assert_eq!(even(90.0, [100.0, 100.0, 100.0]), [30.0, 30.0, 30.0]);
        assert_eq!(even(90.0, [100.0, 10.0, 100.0]), [40.0, 10.0, 40.0]);
        assert_eq!(even(1000.0, [100.0, 10.0, 100.0]), [100.0, 10.0, 100.0]);
        assert_eq!(share(10.0, &[]), Vec::<f64>::new());
    }

    #[test]
    fn shares_follow_the_weights() {
        assert_eq!(share(100.0, &[(1.0, 1000.0), (3.0, 1000.0)]), [25.0, 75.0]);
        assert_eq!(share(100.0, &[(1.0, 1000.0), (3.0, 50.0)]), [50.0, 50.0], "up to the limit");
        assert_eq!(share(100.0, &[(0.0, 1000.0), (1.0, 1000.0)]), [0.0, 100.0], "no weight, nothing");
        assert_eq!(share(100.0, &[(0.0, 1000.0), (0.0, 1000.0)]), [50.0, 50.0], "it must go somewhere");
    }

    #[test]
    fn a_demand_fills_the_gaps_that_others_leave() {
        let on_all = |amount| demand(amount, amount, &[0, 1, 2, 3]);
        let on_two = |amount| demand(amount, amount, &[0, 1]);
        assert_eq!(rounded(&[EQUAL; 4], &[on_two(200.0), on_all(400.0)]), [150.0; 4]);
        assert_eq!(rounded(&[EQUAL; 4], &[on_two(400.0), on_all(200.0)]), [200.0, 200.0, 100.0, 100.0]);
        assert_eq!(rounded(&[EQUAL; 4], &[on_all(400.0), on_two(200.0)]), [150.0; 4], "in any order");
    }

    #[test]
    fn overlapping_demands_settle_at_one_level() {
        let demands = [(300.0, [0, 1]), (60.0, [1, 2]), (30.0, [2, 3])];
        let loads = share_out(&[EQUAL; 4], &demands.map(|(amount, stores)| demand(amount, amount, &stores)));
        assert!((loads.iter().sum::<f64>() - 390.0).abs() < 1e-6, "{loads:?}");
        assert!((loads[0] - 150.0).abs() < 2.0 && (loads[1] - 150.0).abs() < 2.0, "{loads:?}");
        assert!((loads[2] - 60.0).abs() < 2.0 && (loads[3] - 30.0).abs() < 2.0, "{loads:?}");
    }

    #[test]
    fn a_store_holds_one_replica_of_each_region() {
        let recipients = [3.0, 1.0, 1.0].map(|weight| Recipient { weight, most: 1e9 });
        assert_eq!(rounded(&recipients, &[demand(200.0, 100.0, &[0, 1, 2])]), [100.0, 50.0, 50.0]);
    }

    #[test]
    fn a_failure_domain_takes_its_part_of_the_replicas() {
        // Three replicas of 100 in three zones, one of which has three stores.
        let domains = vec![vec![0, 1, 2], vec![3], vec![4]];
        let demand = Demand { amount: 300.0, most_per_store: 100.0, per_domain: (100.0, 100.0), domains };
        assert_eq!(rounded(&[EQUAL; 5], &[demand]), [33.0, 33.0, 33.0, 100.0, 100.0]);
        // In two zones, one zone gets two of the three replicas.
        let domains = vec![vec![0, 1, 2, 3], vec![4]];
        let demand = Demand { amount: 300.0, most_per_store: 100.0, per_domain: (100.0, 200.0), domains };
        assert_eq!(rounded(&[EQUAL; 5], &[demand]), [50.0, 50.0, 50.0, 50.0, 100.0]);
    }

    type Amounts = Vec<(u32, Vec<usize>)>;

    /// The weights of 2 to 6 stores, and amounts that some of the stores share.
    fn amounts() -> impl Strategy<Value = (Vec<u32>, Amounts)> {
        (2..=6_usize).prop_flat_map(|count| {
            let stores = prop::sample::subsequence((0..count).collect::<Vec<_>>(), 1..=count);
            let amounts = prop::collection::vec((1..1_000_u32, stores), 1..6);
            (prop::collection::vec(1..=4_u32, count), amounts)
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(20_261_221),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_store_is_higher_than_another_one_only_for_demands_that_the_other_cannot_take(
            (weights, amounts) in amounts(),
        ) {
            let recipients: Vec<Recipient> =
                weights.iter().map(|weight| Recipient { weight: f64::from(*weight), most: 1e9 }).collect();
            let demands: Vec<Demand> = amounts
                .iter()
                .map(|(amount, stores)| demand(f64::from(*amount), f64::from(*amount), stores))
                .collect();
            let loads = share_out(&recipients, &demands);
            let total: f64 = demands.iter().map(|demand| demand.amount).sum();
            prop_assert!((loads.iter().sum::<f64>() - total).abs() < 1e-3, "{loads:?}");
            let spare = total * 0.02;
            let level = |store: usize| loads[store] / recipients[store].weight;
            let all = 0..loads.len();
            for (one, other) in all.clone().flat_map(|one| all.clone().map(move |other| (one, other))) {
                let is_higher = level(one) > level(other) + spare;
                let only_one = amounts.iter().filter(|(_, on)| on.contains(&one) && !on.contains(&other));
                let only_one: f64 = only_one.map(|(amount, _)| f64::from(*amount)).sum();
                prop_assert!(!is_higher || loads[one] <= only_one + spare, "{one} and {other}: {loads:?}");
            }
        }
    }
}
