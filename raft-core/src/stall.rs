//! Detects that the apply thread or the log is slow or hangs (rule 2). Such a member still exchanges
//! heartbeats, so Raft alone would take it for healthy and let it lead.
//!
//! The measure is how long a job waits for the apply thread. All groups of a runtime share that thread, so
//! they stall together, and one measurement serves all of them. The time is counted in ticks, so a pause of
//! the whole process does not look like a stall. For the log, the measure is the sum of slow writes in a row.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// A member is stalled if a job waits for this many ticks, within the two limits below. That is 1 s for the
/// PD group, and 5 s for a store, where installing a snapshot takes seconds.
const LIMIT_TICKS: u32 = 50;
const LIMIT_MIN: Duration = Duration::from_secs(1);
const LIMIT_MAX: Duration = Duration::from_secs(5);
/// A leader stays in office during a stall of this length. Cloud volumes often stall for up to 3 s.
pub const STALL_LIMIT: Duration = Duration::from_secs(4);
/// A faster write ends a row of slow ones. A single one is also forgotten after twice this time with nothing
/// to write or apply.
const SLOW_WRITE: Duration = Duration::from_millis(250);

/// Why a member is stalled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stall {
    /// It can still serve, so it may take over from a leader that is as slow or that hangs.
    Log,
    Apply,
}

/// A stalled member puts this into the `priority` field of its responses to the leader. raft-rs reads that
/// field only in vote requests, so the report does not affect elections.
pub(crate) const STALLED_PRIORITY: i64 = -1;

/// The state of the apply thread that other threads can read.
#[derive(Default)]
pub(crate) struct ApplyProgress {
    finished_jobs: AtomicU64,
    stalled: AtomicBool,
    installs: AtomicBool,
    /// See [`crate::Handle::set_loading`].
    pub is_loading: AtomicBool,
    backlog_ms: AtomicU32,
}

impl ApplyProgress {
    pub fn job_finished(&self) {
        self.finished_jobs.fetch_add(1, Relaxed);
    }

    pub fn is_stalled(&self) -> bool {
        self.stalled.load(Relaxed)
    }

    pub fn installs(&self) -> bool {
        self.installs.load(Relaxed)
    }

    pub fn backlog(&self) -> Duration {
        Duration::from_millis(self.backlog_ms.load(Relaxed).into())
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
    /// How long the job before it waited. It still counts, so that a member with a slow disk stays stalled
    /// between two slow jobs.
    waited_before: Duration,
    /// The slow writes to the log in a row with the waits between them, the one under way, and the idle time
    /// since the last.
    slow_writes: Duration,
    current_write: Duration,
    without_write: Duration,
    /// How long the last two writes took.
    last_writes: [Duration; 2],
    /// A group is installing a snapshot.
    installs: bool,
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
            slow_writes: Duration::ZERO,
            current_write: Duration::ZERO,
            without_write: Duration::ZERO,
            last_writes: [Duration::ZERO; 2],
            installs: false,
        }
    }

    pub fn job_queued(&self) {
        self.queued_jobs.set(self.queued_jobs.get() + 1);
    }

    /// Called before each tick. The waits that an installation has caused end with it.
    pub fn set_installing(&mut self, installs: bool) {
        if std::mem::replace(&mut self.installs, installs) && !installs {
            (self.waited, self.waited_before) = (Duration::ZERO, Duration::ZERO);
        }
    }

    pub fn tick(&mut self) {
        if self.progress.finished_jobs.load(Relaxed) >= self.timed_job {
            self.waited_before = std::mem::take(&mut self.waited);
            self.timed_job = self.queued_jobs.get();
        } else {
            self.waited = self.waited.saturating_add(self.tick);
        }
        // A leader writes no probe while it waits for its apply thread, which uses the same slow disk.
        if self.is_log_slow() && self.is_apply_slow() {
            self.slow_writes = self.slow_writes.saturating_add(self.tick);
        } else {
            self.without_write = self.without_write.saturating_add(self.tick);
        }
        if self.without_write >= 2 * SLOW_WRITE && self.usual_write() < SLOW_WRITE {
            self.slow_writes = Duration::ZERO;
        }
        self.publish();
    }

    pub fn keeps_up(&self) -> bool {
        !self.is_apply_slow() && !self.is_log_slow()
    }

    /// Whether the timed job has waited for more than a tick.
    pub fn is_apply_slow(&self) -> bool {
        !self.waited.is_zero()
    }

    /// The write to the log has taken this long so far.
    pub fn writing(&mut self, waited: Duration) {
        self.current_write = waited;
        self.publish();
    }

    pub fn written(&mut self) {
        let took = std::mem::take(&mut self.current_write);
        self.slow_writes = if took < SLOW_WRITE { Duration::ZERO } else { self.slow_writes + took };
        self.without_write = Duration::ZERO;
        // No ticks come during a write, so a slow log would hide a job that hangs.
        if self.progress.finished_jobs.load(Relaxed) < self.timed_job {
            self.waited = self.waited.saturating_add(took);
        }
        self.last_writes = [took, self.last_writes[0]];
    }

    /// How long the next write is likely to take. A single stall does not count.
    pub fn usual_write(&self) -> Duration {
        self.last_writes[0].min(self.last_writes[1]).min(STALL_LIMIT / 2)
    }

    pub fn is_log_slow(&self) -> bool {
        !self.slow_writes.is_zero()
    }

    fn publish(&self) {
        let backlog = self.apply_delay().max(self.current_write);
        let installs = self.installs && self.current_write < STALL_LIMIT;
        // Readers must never see an installation's stall without its reason.
        self.progress.installs.fetch_or(installs, Relaxed);
        self.progress.backlog_ms.store(crate::convert::millis(backlog), Relaxed);
        let is_stalled = self.is_stalled();
        match (self.progress.stalled.swap(is_stalled, Relaxed), is_stalled) {
            (false, true) if installs => tracing::info!(
                "this member is installing a snapshot, so it does not take over leadership until it has caught up"
            ),
            (false, true) => tracing::warn!(
                waited_ms = self.delay().as_millis(),
                "this member is stalled: entries wait to be written or applied, so it does not take over \
                 leadership. Check its disk if it does not recover"
            ),
            (true, false) => tracing::info!("this member has recovered from its stall, so it can lead again"),
            (false, false) | (true, true) => {}
        }
        self.progress.installs.store(installs, Relaxed);
    }

    pub fn is_loading(&self) -> bool {
        self.progress.is_loading.load(Relaxed)
    }

    /// Whether this member should not become leader.
    pub fn is_stalled(&self) -> bool {
        self.delay() >= self.limit()
    }

    pub fn stall(&self) -> Option<Stall> {
        self.is_stalled().then(|| if self.apply_delay() >= self.limit() { Stall::Apply } else { Stall::Log })
    }

    /// The stall for which this member should give up leadership. This takes at least twice the limit,
    /// because all members apply the same entries: if these are slow everywhere, the followers have reported
    /// their stall by then, and the leader stays.
    pub fn lasting_stall(&self) -> Option<Stall> {
        let limit = STALL_LIMIT.max(2 * self.limit());
        (self.delay() >= limit).then(|| if self.apply_delay() >= limit { Stall::Apply } else { Stall::Log })
    }

    fn delay(&self) -> Duration {
        self.apply_delay().max(self.slow_writes + self.current_write)
    }

    fn apply_delay(&self) -> Duration {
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
        (detector.progress.is_stalled(), detector.lasting_stall().is_some())
    }

    #[test]
    fn a_member_reports_a_stall_before_it_resigns() {
        for (tick_ms, limit_ticks, further) in [(10, 100, 300), (100, 50, 50), (1_000, 5, 5)] {
            let mut detector = StallDetector::new(Duration::from_millis(tick_ms));
            assert_eq!(after(1_000, &mut detector), (false, false), "an idle thread is not stalled");
            detector.job_queued();
            assert_eq!(after(limit_ticks, &mut detector), (false, false));
            assert_eq!(after(1, &mut detector), (true, false));
            assert_eq!(after(further - 1, &mut detector), (true, false));
            assert_eq!(after(1, &mut detector), (true, true));
        }
    }

    #[test]
    fn an_installation_explains_a_stall_unless_the_log_hangs_and_takes_it_along_when_it_ends() {
        let mut detector = StallDetector::new(Duration::from_millis(10));
        detector.job_queued();
        detector.set_installing(true);
        assert_eq!((after(1_000, &mut detector), detector.progress.installs()), ((true, true), true));
        detector.writing(STALL_LIMIT);
        assert!(!detector.progress.installs());
        detector.writing(Duration::ZERO);
        detector.progress.job_finished();
        detector.set_installing(false);
        assert_eq!((after(1, &mut detector), detector.progress.installs()), ((false, false), false));
    }

    #[test]
    fn only_slow_writes_in_a_row_add_up() {
        let mut detector = StallDetector::new(Duration::from_millis(10));
        let mut write = |ms, ticks| {
            detector.writing(Duration::from_millis(ms));
            detector.written();
            after(ticks, &mut detector)
        };
        assert_eq!(
            [write(3_000, 1), write(5, 1), write(3_000, 50)],
            [(true, false), (false, false), (false, false)]
        );
        assert_eq!(
            [write(900, 1), write(2_000, 1), write(1_100, 1)],
            [(false, false), (true, false), (true, true)]
        );
    }

    #[test]
    fn slow_writes_and_slow_jobs_in_turn_add_up() {
        let mut detector = StallDetector::new(Duration::from_millis(10));
        let mut turn = || {
            detector.writing(Duration::from_millis(700));
            detector.written();
            detector.job_queued();
            after(70, &mut detector);
            detector.progress.job_finished();
            after(1, &mut detector)
        };
        assert_eq!([turn(), turn(), turn()], [(true, false), (true, false), (true, true)]);
        assert_eq!(detector.lasting_stall(), Some(Stall::Log));
        assert!(!detector.keeps_up(), "the reported delay must explain the resignation");
        assert_eq!(after(50, &mut detector), (true, true), "a pause does not show that the disk is faster");
        detector.written();
        assert_eq!(after(1, &mut detector), (false, false));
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
