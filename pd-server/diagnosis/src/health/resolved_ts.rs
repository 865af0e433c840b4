//! The check for stores whose resolved timestamp has stopped.

use api::{Check, Code};
use input::number_text::duration;
use pd_cluster::store_names;
use pd_records::tso::LOGICAL_BITS;

use super::constructors::of_stores;
use super::steps;

/// It normally advances every 20 s, but a transaction of TiDB may hold its locks for an hour. In ms.
const AGE_MS_MIN: u64 = 2 * 3_600_000;

/// `resolved` has the stores with their timestamps, which are 0 until they report one.
pub fn check(resolved: &[(u64, u64)], now_ms: u64) -> Option<Check> {
    let reported = resolved.iter().filter(|(_, ts)| *ts > 0).map(|(store, ts)| (*store, ts >> LOGICAL_BITS));
    let (stores, times): (Vec<u64>, Vec<u64>) =
        reported.filter(|(_, at_ms)| now_ms.saturating_sub(*at_ms) >= AGE_MS_MIN).unzip();
    let since_ms = times.into_iter().min()?;
    let (names, age) = (store_names(&stores), duration(now_ms - since_ms));
    let summary =
        format!("the resolved timestamp of {names} is {age} old, so stale reads cannot see newer data there");
    let steps = vec![steps::oldest_transaction()];
    Some(Check { steps, ..of_stores(Code::ResolvedTsStalled, summary, &stores, since_ms, now_ms) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reported_timestamp_that_is_hours_old_counts() {
        const NOW_MS: u64 = 1_700_000_000_000;
        let aged = |minutes: u64| (NOW_MS - minutes * 60_000) << LOGICAL_BITS;
        assert_eq!(check(&[(1, 0), (2, aged(119)), (3, u64::MAX)], NOW_MS), None);
        let found = check(&[(1, aged(0)), (2, aged(180))], NOW_MS).unwrap();
        assert!(found.summary.starts_with("the resolved timestamp of store 2 is 3 h old"), "{found:?}");
    }
}
