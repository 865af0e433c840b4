//! Empty stores whose tombstone could not be written: as a check of the health status, and as a line of
//! `why`.
//!
//! The planner has finished with these stores. Only the write fails, and it is repeated until it succeeds.

use api::{Check, Code, Reason, Step, Subject};
use input::number_text::{count, duration};
use pd_cluster::StoreRecord;

use super::constructors::of_stores;

/// Failures before a store is reported. A single failure can come from a change of the leader, and the next
/// attempt 10 s later succeeds.
const REPORTED_FROM: u64 = 2;

/// A store whose tombstone could not be written several times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedTombstone {
    pub store: u64,
    /// Time of the first failure, in ms since 1970.
    pub since_ms: u64,
    /// Number of failures.
    pub times: u64,
    /// Error of the last failure.
    pub error: String,
}

impl FailedTombstone {
    pub fn of(record: &StoreRecord) -> Option<Self> {
        let failed = record.without_tombstone.as_ref().filter(|failed| failed.times >= REPORTED_FROM)?;
        Some(Self {
            store: record.meta.id,
            since_ms: u64::try_from(failed.since_ns / 1_000_000).unwrap_or(0),
            times: failed.times,
            error: failed.error.clone(),
        })
    }

    /// The number of failures and the last error.
    pub fn reported(&self) -> String {
        format!(
            "the change to tombstone failed {}, most recently with: {}",
            count(self.times, "time"),
            self.error
        )
    }

    /// The same as a line of `why` at `now_ms`.
    pub fn reason(&self, now_ms: u64) -> Reason {
        Reason {
            text: format!(
                "{}; the first failure was {} ago",
                self.reported(),
                duration(now_ms.saturating_sub(self.since_ms))
            ),
            subject: Some(Subject::Store(self.store)),
            at_ms: Some(self.since_ms),
            times: Some(self.times),
            ..Reason::default()
        }
    }
}

/// One check for all of these stores, because they mostly have the same cause: a full disk, or a record that
/// is too large.
pub fn check(without_tombstone: &[FailedTombstone], now_ms: u64) -> Option<Check> {
    let first = without_tombstone.iter().min_by_key(|without_tombstone| without_tombstone.since_ms)?;
    let others = without_tombstone.len() as u64 - 1;
    let and_others =
        if others == 0 { String::new() } else { format!(" and of {}", count(others, "other store")) };
    let summary = format!(
        "the drain of store {}{and_others} is stuck although no replica is left: {}",
        first.store,
        first.reported()
    );
    let stores: Vec<u64> = without_tombstone.iter().map(|one| one.store).collect();
    let steps = vec![Step::why_store(first.store)];
    Some(Check { steps, ..of_stores(Code::DrainBlocked, summary, &stores, first.since_ms, now_ms) })
}

#[cfg(test)]
mod tests {

    use api::Severity;

    use super::super::constructors::SUBJECTS_MAX;
    use super::*;

    fn without_tombstone(store: u64, since_ms: u64) -> FailedTombstone {
        FailedTombstone { store, since_ms, times: 7, error: "state on disk: no space left".to_owned() }
    }

    #[test]
    fn stores_without_a_tombstone_are_one_line_that_names_the_error() {
        assert_eq!(check(&[], 1_000), None);
        let one = check(&[without_tombstone(5, 940_000)], 1_000_000).unwrap();
        let reported = "the drain of store 5 is stuck although no replica is left: the change to tombstone failed 7 times, most recently with: \
                    state on disk: no space left";
        assert_eq!(
            (one.summary.as_str(), one.code, one.severity),
            (reported, Code::DrainBlocked, Severity::Blocked)
        );
        assert_eq!((one.count, one.since_ms, one.oldest_ms, one.more), (1, Some(940_000), Some(60_000), 0));
        assert_eq!(one.steps, [Step::why_store(5)]);
        let many: Vec<_> = (1..=60).map(|store| without_tombstone(store, 2_000 - store)).collect();
        let many = check(&many, 10_000).unwrap();
        assert!(
            many.summary.starts_with("the drain of store 60 and of 59 other stores is stuck"),
            "{many:?}"
        );
        assert_eq!((many.count, many.subjects.len(), many.more), (60, SUBJECTS_MAX, 10));
    }
}
