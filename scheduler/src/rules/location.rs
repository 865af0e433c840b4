//! Locations of stores by `location-labels`. Stores in the same location can fail together.

use std::iter;

use crate::model::StoreLabel;

/// Only this many labels count for how crowded a location is. Their counters fit into a `u64`.
const LEVELS_MAX: usize = 9;
/// Bits of a counter of replicas with the same label. A Region has at most 64 replicas.
const LEVEL_BITS: usize = 7;

/// A store's values of the location labels, from the widest to the narrowest, in lower case. Empty where the
/// store lacks the label.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location(Vec<String>);

impl Location {
    /// The location of a store without known labels.
    pub const UNKNOWN: &Location = &Location(Vec::new());

    /// Label keys and the values of location labels ignore case, as in tikv/pd.
    pub fn of(labels: &[StoreLabel], location_labels: &[String]) -> Location {
        let value = |key: &String| {
            let label = labels.iter().find(|label| label.key.eq_ignore_ascii_case(key));
            label.map_or_else(String::new, |label| label.value.to_lowercase())
        };
        Location(location_labels.iter().map(value).collect())
    }

    /// The value of the widest label. Empty without location labels.
    pub fn widest(&self) -> &str {
        self.0.first().map_or("", String::as_str)
    }

    /// The location with only the first `labels` labels, which are the widest.
    pub fn first(&self, labels: usize) -> Location {
        Location(self.prefix(labels).to_vec())
    }

    /// The values of the first `labels` labels.
    pub fn prefix(&self, labels: usize) -> &[String] {
        &self.0[..labels.min(self.0.len())]
    }

    /// How many labels the two stores have in common, counted from the widest until the first that differs. A
    /// label that one of them lacks counts as equal.
    pub fn shared_with(&self, other: &Location) -> usize {
        let is_shared = |(a, b): &(&String, &String)| a.is_empty() || b.is_empty() || a == b;
        iter::zip(&self.0, &other.0).take_while(is_shared).count()
    }

    /// How far apart replicas at these locations are, as tikv/pd counts it. Each pair in different locations
    /// counts 100^n, where n is the number of labels after the first that differs.
    pub fn isolation_score(all: &[&Location]) -> u64 {
        let of_pair = |one: &Location, other: &Location| {
            let after = one.0.len().checked_sub(one.shared_with(other) + 1)?;
            Some(100_u64.saturating_pow(u32::try_from(after).unwrap_or(u32::MAX)))
        };
        let pairs =
            all.iter().enumerate().flat_map(|(at, one)| all[at + 1..].iter().map(move |other| (one, other)));
        pairs.filter_map(|(one, other)| of_pair(one, other)).fold(0, u64::saturating_add)
    }

    /// How crowded this location is when replicas are at `others`. Replicas that share the widest label weigh
    /// most, then those that also share the next one. Each label has its own counter in the result.
    pub fn crowding<'a>(&self, others: impl Iterator<Item = &'a Location>) -> u64 {
        let of_level = |level: usize| 1 << ((LEVELS_MAX - 1 - level) * LEVEL_BITS);
        others.flat_map(|other| (0..self.shared_with(other).min(LEVELS_MAX)).map(of_level)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(zone: &str, host: &str) -> Location {
        let label = |key: &str, value: &str| StoreLabel { key: key.to_owned(), value: value.to_owned() };
        let labels: Vec<StoreLabel> =
            [label("Zone", zone), label("host", host)].into_iter().filter(|l| !l.value.is_empty()).collect();
        Location::of(&labels, &["zone".to_owned(), "host".to_owned()])
    }

    #[test]
    fn hosts_with_the_same_name_in_two_zones_are_different() {
        assert_eq!(location("z1", "a").shared_with(&location("Z1", "a")), 2);
        assert_eq!(location("z1", "a").shared_with(&location("z1", "b")), 1);
        assert_eq!(location("z1", "a").shared_with(&location("z2", "a")), 0);
        assert_eq!(location("", "a").shared_with(&location("z2", "a")), 2, "a missing label counts as equal");
        assert_eq!(Location::default().shared_with(&Location::default()), 0);
    }

    #[test]
    fn replicas_in_other_zones_are_further_apart_than_on_other_hosts() {
        let all = [location("z1", "a"), location("z2", "b"), location("z1", "c"), location("", "a")];
        let score = |places: &[usize]| {
            Location::isolation_score(&places.iter().map(|at| &all[*at]).collect::<Vec<_>>())
        };
        assert_eq!(score(&[0, 1, 2]), 201);
        assert_eq!(score(&[0]), 0);
        assert_eq!(score(&[0, 3]), 0, "a missing label counts as equal");
        assert_eq!(Location::isolation_score(&[&Location::default(), &Location::default()]), 0);
    }

    #[test]
    fn another_zone_is_better_than_another_host() {
        let others = [location("z1", "a"), location("z1", "b"), location("z2", "c")];
        let crowding = |zone, host| location(zone, host).crowding(others.iter());
        assert_eq!(crowding("z3", "a"), 0);
        assert!(crowding("z2", "c") < crowding("z1", "d") && crowding("z1", "d") < crowding("z1", "a"));
    }
}
