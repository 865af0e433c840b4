//! Detects that the apply thread hangs or has fallen far behind (rule 2). The log of such a member still works, so Raft
//! alone would take it for healthy and let it lead.
//!
//! The measure is how long a job waits for the apply thread. All groups of a runtime share that thread, so they stall
//! together, and one measurement serves all of them. The time is counted in ticks, so a pause of the whole process does
//! not look like a stall.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// A member is stalled if a job waits for this many ticks, within the two limits below. That is 1 s for the PD group,
/// whose leader loses its lease after the same time, and 5 s for a store, where installing a snapshot takes seconds.
const LIMIT_TICKS: u32 = 50;
const LIMIT_MIN: Duration = Duration::from_secs(1);
const LIMIT_MAX: Duration = Duration::from_secs(5);

/// The state of the apply thread that other threads can read.
#[derive(Default)]
pub(crate) struct ApplyProgress {
    finished_jobs: AtomicU64,
    stalled: AtomicBool,
}

impl ApplyProgress {
    pub fn job_finished(&self) {
        self.finished_jobs.fetch_add(1, Relaxed);
    }

    pub fn is_stalled(&self) -> bool {
        self.stalled.load(Relaxed)
    }
}

/// Times one job after another, each time the newest one in the queue. It belongs to the Raft thread.
pub(crate) struct StallDetector {
    pub progress: Arc<ApplyProgress>,
    tick: Duration,
    queued_jobs: Cell<u64>,
    /// Number of the job that is being timed, and how long it has waited so far.
    timed_job: u64,
    waited: Duration,
    /// How long the job before it waited. It still counts, so that a member with a slow disk stays stalled between two
    /// slow jobs.
    waited_before: Duration,
}

impl StallDetector {
    pub fn new(tick: Duration) -> Self {
        Self {
            progress: Arc::default(),
            tick,
            queued_jobs: Cell::new(0),
            timed_job: 0,
            waited: Duration::ZERO,
            waited_before: Duration::ZERO,
        }
    }

    pub fn job_queued(&self) {
        self.queued_jobs.set(self.queued_jobs.get() + 1);
    }

    pub fn tick(&mut self) {
        if self.progress.finished_jobs.load(Relaxed) >= self.timed_job {
            self.waited_before = std::mem::take(&mut self.waited);
            self.timed_job = self.queued_jobs.get();
        } else {
            self.waited = self.waited.saturating_add(self.tick);
        }
        let is_stalled = self.is_stalled();
        match (self.progress.stalled.swap(is_stalled, Relaxed), is_stalled) {
            (false, true) => tracing::warn!(
                waited_ms = self.delay().as_millis(),
                "the state machine is stalled: committed entries wait to be applied, so this member leaves \
                 leadership to the others. Check its disk if it does not recover"
            ),
            (true, false) => tracing::info!("the state machine has recovered, so this member can lead again"),
            (false, false) | (true, true) => {}
        }
    }

    /// Whether this member should not become leader.
    pub fn is_stalled(&self) -> bool {
        self.delay() >= self.limit()
    }

    /// Whether this member should give up leadership. This takes twice the limit, because all members apply the same
    /// entries: if these are slow everywhere, the followers have reported their stall by then, and the leader stays.
    pub fn must_resign(&self) -> bool {
        self.delay() >= 2 * self.limit()
    }

    fn delay(&self) -> Duration {
        self.waited.max(self.waited_before)
    }

    fn limit(&self) -> Duration {
        self.tick.saturating_mul(LIMIT_TICKS).clamp(LIMIT_MIN, LIMIT_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ticks, and returns whether the member is stalled and whether it must resign.
    fn after(ticks: u32, detector: &mut StallDetector) -> (bool, bool) {
        (0..ticks).for_each(|_| detector.tick());
        (detector.progress.is_stalled(), detector.must_resign())
    }

    #[test]
    fn a_member_reports_a_stall_before_it_resigns() {
        for (tick_ms, limit_ticks) in [(10, 100), (100, 50), (1_000, 5)] {
            let mut detector = StallDetector::new(Duration::from_millis(tick_ms));
            assert_eq!(after(1_000, &mut detector), (false, false), "an idle thread is not stalled");
            detector.job_queued();
            assert_eq!(after(limit_ticks, &mut detector), (false, false));
            assert_eq!(after(1, &mut detector), (true, false));
            assert_eq!(after(limit_ticks, &mut detector), (true, true));
        }
    }

    #[test]
    fn a_thread_that_is_always_busy_but_keeps_up_is_not_stalled() {
        let mut detector = StallDetector::new(Duration::from_millis(10));
        detector.job_queued();
        for _ in 0..100 {
            detector.job_queued();
            assert_eq!(after(30, &mut detector), (false, false));
            detector.progress.job_finished();
        }
    }

    #[test]
    fn a_stall_lasts_until_a_job_finishes_in_time() {
        let mut detector = StallDetector::new(Duration::from_millis(10));
        detector.job_queued();
        after(150, &mut detector);
        detector.job_queued();
        detector.progress.job_finished();
        assert_eq!(after(10, &mut detector), (true, false));
        detector.progress.job_finished();
        assert_eq!(after(1, &mut detector), (false, false));
    }
}
