//! Compares `location-labels` with the labels that the stores have.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{StoreId, StoreLabel};

pub(super) const ZONE: &str = "zone";
/// The usual labels within a zone, the widest first.
const WITHIN_ZONE: [&str; 2] = ["rack", "host"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocationLabels {
    /// The configured keys that stores lack, with those stores.
    pub missing: Vec<(String, Vec<StoreId>)>,
    /// The configured keys that stores have, in their order, completed by the usual ones.
    pub fitting: Vec<String>,
    /// The other keys that stores have. One of them may be what a missing key means.
    pub others: Vec<String>,
    /// True if the stores have zones, but the setting does not name them, or only after something smaller.
    pub ignores_zones: bool,
}

pub(super) fn value<'a>(labels: &'a [StoreLabel], key: &str) -> Option<&'a str> {
    let label = labels.iter().find(|label| label.key.eq_ignore_ascii_case(key));
    label.map(|label| label.value.as_str()).filter(|value| !value.is_empty())
}

impl LocationLabels {
    pub(super) fn of(configured: &[String], stores: &[(StoreId, &[StoreLabel])]) -> LocationLabels {
        let is_used = |key: &str| stores.iter().any(|(_, labels)| value(labels, key).is_some());
        let position = |keys: &[String], key: &str| keys.iter().position(|it| it.eq_ignore_ascii_case(key));
        let contains_zones = |key: &str| {
            let mut of_zone = BTreeMap::new();
            let mut pairs =
                stores.iter().filter_map(|(_, labels)| value(labels, ZONE).zip(value(labels, key)));
            !WITHIN_ZONE.contains(&key) && pairs.all(|(zone, own)| *of_zone.entry(zone).or_insert(own) == own)
        };

        let mut fitting = Vec::from_iter(configured.iter().filter(|key| is_used(key)).cloned());
        let named_at = position(&fitting, ZONE);
        let wider =
            fitting.iter().take(named_at.unwrap_or(usize::MAX)).take_while(|key| contains_zones(key)).count();
        let ignores_zones = is_used(ZONE) && named_at != Some(wider);
        if ignores_zones {
            fitting.retain(|key| !key.eq_ignore_ascii_case(ZONE));
            fitting.insert(wider, ZONE.to_owned());
        }
        for (nth, key) in WITHIN_ZONE.into_iter().enumerate() {
            if is_used(key) && position(&fitting, key).is_none() {
                let smaller = WITHIN_ZONE.get(nth + 1).and_then(|next| position(&fitting, next));
                fitting.insert(smaller.unwrap_or(fitting.len()), key.to_owned());
            }
        }

        let without = |key: &String| {
            let lacking = stores.iter().filter(|(_, labels)| value(labels, key).is_none());
            (key.clone(), Vec::from_iter(lacking.map(|(id, _)| *id)))
        };
        let keys: BTreeSet<&str> =
            stores.iter().flat_map(|(_, labels)| *labels).map(|it| it.key.as_str()).collect();
        LocationLabels {
            missing: configured.iter().map(without).filter(|(_, stores)| !stores.is_empty()).collect(),
            others: keys
                .into_iter()
                .filter(|key| position(&fitting, key).is_none())
                .map(str::to_owned)
                .collect(),
            fitting,
            ignores_zones,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Six stores in three zones of one region, with `last` as the key of their machines.
    fn fitted(configured: &str, last: &str) -> (String, bool) {
        let of_store = |id: u64| {
            let labels = [("region", 0), (ZONE, id % 3), (last, id)];
            labels.map(|(key, value)| StoreLabel { key: key.into(), value: value.to_string() })
        };
        let labels = Vec::from_iter((0..6).map(of_store));
        let stores = Vec::from_iter((0..).map(StoreId).zip(labels.iter().map(|it| &it[..])));
        let found =
            LocationLabels::of(&Vec::from_iter(configured.split_terminator(',').map(str::to_owned)), &stores);
        (found.fitting.join(","), found.ignores_zones)
    }

    #[test]
    fn the_fitting_labels_never_put_something_smaller_before_the_zone() {
        for (configured, last, fitting, ignores_zones) in [
            ("region,zone,host", "host", "region,zone,host", false),
            ("zone,rack,machine", "machine", "zone,machine", false),
            ("zone,hots", "host", "zone,host", false),
            ("", "host", "zone,host", true),
            ("az,host", "host", "zone,host", true),
            ("machine,zone", "machine", "zone,machine", true),
            ("region,machine", "machine", "region,zone,machine", true),
        ] {
            assert_eq!(fitted(configured, last), (fitting.to_owned(), ignores_zones), "{configured}");
        }
    }
}
