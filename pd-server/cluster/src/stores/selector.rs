//! Selectors name stores by ID, address, host or label, such as `4,7`, `10.0.0.1:20160` or `zone=z1`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

use input::number_text::count;
use pd_records::address;
use proto::metapb::Store;

use crate::Stores;

/// A sentence names at most this many stores by ID.
const NAMED_MAX: usize = 4;

impl Stores {
    /// The stores that are named by ID, address or host, and those that have one of the given values for each
    /// given label, in the order of their IDs. The error is a sentence for people.
    pub fn select(&self, selector: &str) -> Result<Vec<u64>, String> {
        select(selector, self.table.values().map(|record| &record.meta).filter(|meta| self.has(meta.id)))
    }
}

fn select<'a>(selector: &str, stores: impl Iterator<Item = &'a Store> + Clone) -> Result<Vec<u64>, String> {
    let (mut ids, mut labels) = (BTreeSet::new(), BTreeMap::<String, Vec<&str>>::new());
    let has = |store: &Store, key: &str, values: &[&str]| {
        let mut labels = store.labels.iter().filter(|label| label.key.eq_ignore_ascii_case(key));
        labels.any(|label| values.iter().any(|value| value.eq_ignore_ascii_case(&label.value)))
    };
    for term in selector.split(',').map(str::trim).filter(|term| !term.is_empty()) {
        match (term.parse::<u64>(), term.split_once('=').map(|(key, value)| (key.trim(), value.trim()))) {
            (Ok(id), _) if stores.clone().any(|store| store.id == id) => drop(ids.insert(id)),
            (Ok(id), _) => return Err(format!("store {id} is not known, or was removed")),
            (_, Some((key, value))) if stores.clone().any(|store| has(store, key, &[value])) => {
                labels.entry(key.to_ascii_lowercase()).or_default().push(value);
            }
            (_, Some(_)) => return Err(format!("no store has the label {term:?}")),
            (_, None) => ids.extend(located_at(term, stores.clone())?),
        }
    }
    if !labels.is_empty() {
        // People would expect the labels to narrow the host down, but they would add stores elsewhere.
        if has_host(selector) {
            return Err(format!(
                "{selector:?} has both a host and a label; name the stores by address instead"
            ));
        }
        let matching = stores.filter(|store| labels.iter().all(|(key, values)| has(store, key, values)));
        let matching: Vec<u64> = matching.map(|store| store.id).collect();
        if matching.is_empty() {
            return Err(format!("no store has all the labels in {selector:?}"));
        }
        ids.extend(matching);
    }
    if ids.is_empty() {
        Err("name at least one store, such as 4,5 or zone=z1".to_owned())
    } else {
        Ok(ids.into_iter().collect())
    }
}

/// The store with this address, or all stores on this host.
fn located_at<'a>(term: &str, stores: impl Iterator<Item = &'a Store> + Clone) -> Result<Vec<u64>, String> {
    // A store that was deleted as lost has left its address to its replacement.
    let stores = stores.filter(|store| !store.physically_destroyed);
    let is_on =
        |store: &Store, host: &Option<String>| host.is_some() && address::host(&store.address) == *host;
    let host = bare_host(term);
    let found = stores.clone().filter(|store| is_on(store, &host) || address::is_same(term, &store.address));
    let found: Vec<u64> = found.map(|store| store.id).collect();
    if !found.is_empty() {
        return Ok(found);
    }

    // tiup names a TiFlash by its `tcp_port`, which is not the port of its store.
    let host = address::host(term);
    let nearby: Vec<&str> =
        stores.filter(|store| is_on(store, &host)).map(|store| store.address.as_str()).collect();
    Err(if nearby.is_empty() {
        format!(
            "{term:?} is not the ID, address, host or label of a store, such as 4, 10.0.0.1:20160 or zone=z1"
        )
    } else {
        format!("no store has the address {term:?}; those on its host have {}", nearby.join(", "))
    })
}

/// The host that a term without a port names.
fn bare_host(term: &str) -> Option<String> {
    let is_ipv6 = term.parse::<Ipv6Addr>().is_ok();
    address::host(&if is_ipv6 { format!("[{term}]:0") } else { format!("{term}:0") })
}

/// Whether a selector has a label or a host, and not only single stores.
pub(super) fn names_place(selector: &str) -> bool {
    selector.contains('=') || has_host(selector)
}

fn has_host(selector: &str) -> bool {
    let is_host =
        |term: &str| !term.contains('=') && term.parse::<u64>().is_err() && bare_host(term).is_some();
    selector.split(',').map(str::trim).any(is_host)
}

/// The stores for a sentence: by ID if there are few, otherwise as a number.
pub fn store_names(stores: &[u64]) -> String {
    match stores {
        [one] => format!("store {one}"),
        [some @ .., last] if stores.len() <= NAMED_MAX => {
            format!("stores {} and {last}", some.iter().map(u64::to_string).collect::<Vec<_>>().join(", "))
        }
        _ => count(stores.len() as u64, "store"),
    }
}

/// The selector that names these stores by ID.
pub(crate) fn of_ids(stores: &[u64]) -> String {
    stores.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use proto::metapb::StoreLabel;

    use super::*;

    #[test]
    fn labels_of_one_key_add_up_and_different_keys_narrow_down() {
        let store = |id, zone: &str, rack: &str| {
            let label = |key: &str, value: &str| StoreLabel { key: key.into(), value: value.into() };
            Store { id, labels: vec![label("zone", zone), label("rack", rack)], ..Store::default() }
        };
        let stores = [store(1, "z1", "r1"), store(2, "z1", "r2"), store(3, "z2", "r1"), store(4, "z3", "r1")];
        let selected = |selector| select(selector, stores.iter());
        assert_eq!(selected("4, 1,"), Ok(vec![1, 4]));
        assert_eq!(selected("Zone = Z1"), Ok(vec![1, 2]));
        assert_eq!(selected("zone=z1,zone=z2"), Ok(vec![1, 2, 3]));
        assert_eq!(selected("zone=z1,rack=r1,4"), Ok(vec![1, 4]));
        for wrong in ["", "9", "z1", "zone=z1,zone=z9", "zone=z3,rack=r2", "=", "-1"] {
            assert!(selected(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_address_names_one_store_and_a_host_all_of_its_stores() {
        let store = |id, address: &str| Store { id, address: address.into(), ..Store::default() };
        let tiflash = proto::metapb::StoreLabel { key: "engine".into(), value: "tiflash".into() };
        let stores = [
            Store { physically_destroyed: true, ..store(1, "10.0.0.1:20160") },
            store(2, "10.0.0.1:20160"),
            Store { labels: vec![tiflash], ..store(3, "10.0.0.1:3930") },
            store(4, "10.0.0.11:20160"),
            store(5, "kv-0.example:20160"),
            store(6, "[2001:db8::1]:20160"),
        ];
        let selected = |selector| select(selector, stores.iter());
        for (selector, ids, is_place) in [
            ("10.0.0.1:20160", vec![2], false),
            ("[2001:db8::1]:20160, 4,", vec![4, 6], false),
            ("10.0.0.1", vec![2, 3], true),
            ("KV-0.example,4", vec![4, 5], true),
            ("2001:db8::1", vec![6], true),
            ("10.0.0.11:20160,engine=tiflash", vec![3, 4], true),
        ] {
            assert_eq!((selected(selector), names_place(selector)), (Ok(ids), is_place), "{selector}");
        }
        assert!(selected("10.0.0.1:9000").unwrap_err().ends_with("10.0.0.1:20160, 10.0.0.1:3930"));
        assert!(selected("10.0.0.1,engine=tiflash").unwrap_err().contains("both a host and a label"));
        assert!(selected("10.0.0.2").is_err() && selected("kv-0").is_err());
    }
}
