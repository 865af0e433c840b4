//! The check for stores that cannot be reached at the addresses that they announce.

use api::{Check, Code};
use input::number_text::count;
use pd_cluster::UnreachedStore;

use super::constructors::of_stores;
use super::steps;

/// One check for all of these stores. It names the first one with its address.
pub fn check(unreached: &[UnreachedStore], now_ms: u64) -> Option<Check> {
    let first = unreached.iter().min_by_key(|one| one.since_ms)?;
    let others = unreached.len() as u64 - 1;
    let and_others = if others == 0 {
        String::new()
    } else {
        format!("; the same applies to {}", count(others, "other store"))
    };
    let summary = format!(
        "store {} cannot be reached at {}, its advertised address ({}), so it gets no replicas{and_others}",
        first.store, first.address, first.reason
    );
    let stores: Vec<u64> = unreached.iter().map(|one| one.store).collect();
    let steps = vec![steps::show_store(first.store)];
    Some(Check { steps, ..of_stores(Code::StoreUnreachable, summary, &stores, first.since_ms, now_ms) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_that_is_not_reached_is_named_with_its_address() {
        let one = |store, since_ms| UnreachedStore {
            store,
            address: format!("10.0.0.{store}:20160"),
            reason: "connection refused".to_owned(),
            since_ms,
        };
        assert_eq!(check(&[], 1_000), None);
        let found = check(&[one(4, 900), one(5, 800)], 1_000).unwrap();
        let reported = "store 5 cannot be reached at 10.0.0.5:20160, its advertised address (connection refused), so it gets no \
                    replicas; the same applies to 1 other store";
        assert_eq!((found.summary.as_str(), found.count, found.oldest_ms), (reported, 2, Some(200)));
    }
}
