//! Decides when the leader compacts the history of the state, and how much of it.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use pd_kv::state::Revision;
use tokio::time::{Instant, sleep};

/// How much history is kept for watchers that have fallen behind. This is also etcd's default.
const HISTORY_KEPT: Duration = Duration::from_secs(60 * 60);

/// Interval at which old history is removed.
const COMPACTION_PAUSE: Duration = Duration::from_secs(5 * 60);

/// Runs for one term. It compacts first and pauses afterwards, because a term may be shorter than the pause.
pub(super) async fn keep_compacting<F: Future<Output = ()>>(
    retention: &Mutex<Retention>,
    revision: impl Fn() -> Revision,
    compact: impl Fn(Revision) -> F,
) {
    loop {
        let start = retention.lock().advance(Instant::now(), revision());
        if let Some(start) = start {
            compact(start).await;
        }
        sleep(COMPACTION_PAUSE).await;
    }
}

/// Remembers the revisions of the last hour, at most one per [`COMPACTION_PAUSE`].
#[derive(Default)]
pub(crate) struct Retention {
    samples: VecDeque<(Instant, Revision)>,
}

impl Retention {
    /// Records the current revision, and returns the newest one that is old enough to compact up to. It
    /// returns that one again until a newer one is old enough, because the compaction may fail.
    fn advance(&mut self, now: Instant, revision: Revision) -> Option<Revision> {
        if self.samples.back().is_none_or(|(at, _)| now.duration_since(*at) >= COMPACTION_PAUSE) {
            self.samples.push_back((now, revision));
        }
        let old = self.samples.partition_point(|(at, _)| now.duration_since(*at) >= HISTORY_KEPT);
        self.samples.drain(..old.checked_sub(1)?);
        self.samples.front().map(|(_, revision)| *revision)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::timeout;

    use super::*;

    /// Each term begins with a call, so the steps stand for terms of any length. The revision counts seconds.
    #[test]
    fn about_an_hour_of_history_is_kept_however_short_the_terms_are() {
        let (start, kept, pause) = (Instant::now(), HISTORY_KEPT.as_secs(), COMPACTION_PAUSE.as_secs());
        for step in 1..=pause {
            let mut retention = Retention::default();
            for second in (0..3 * kept).step_by(step as usize) {
                let found = retention.advance(start + Duration::from_secs(second), Revision(second));
                let age = found.map(|revision| second - revision.0);
                assert_eq!(age.is_some(), second >= kept, "step {step}, second {second}");
                assert!(age.is_none_or(|age| (kept..kept + 2 * pause).contains(&age)), "{step}: {age:?}");
                assert!(retention.samples.len() as u64 <= kept / pause + 1);
            }
        }
    }

    #[tokio::test]
    async fn a_new_term_immediately_repeats_a_compaction_that_may_have_failed() {
        let retention = Mutex::new(Retention::default());
        assert_eq!(retention.lock().advance(Instant::now() - HISTORY_KEPT, Revision(7)), None);
        let compacted = Cell::new(None);
        let compact = |revision| {
            compacted.set(Some(revision));
            async {}
        };
        for _term in 0..2 {
            timeout(Duration::ZERO, keep_compacting(&retention, || Revision(90), compact)).await.unwrap_err();
            assert_eq!(compacted.take(), Some(Revision(7)));
        }
    }
}
