//! Decides when the leader of a Region reports it to PD, by the same rules as TiKV.
//!
//! Some changes are reported at once. All others wait for the regular report, which is sent one interval
//! after it was scheduled. Nothing moves it in the meantime. A Region that is awake then schedules the next
//! one.

use std::time::{Duration, Instant};

use proto::metapb::RegionEpoch;

/// Interval at which an idle Region schedules a report, so that PD learns of peers that are down. TiKV does
/// so every `peer-stale-state-check-interval`.
const IDLE_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// The part of a report that decides whether the next one can wait.
#[derive(Clone, Debug, PartialEq)]
pub struct Reported {
    pub term: u64,
    /// Changes with each split and each change of membership.
    pub epoch: RegionEpoch,
    /// Peers that are pending or down.
    pub lagging: Vec<u64>,
}

/// When to report one Region that this store leads.
#[derive(Debug)]
pub struct Schedule {
    interval: Duration,
    last: Option<Reported>,
    regular: Option<Instant>,
    idle_check: Instant,
}

impl Schedule {
    /// The first report is due at once.
    pub fn new(interval: Duration, now: Instant) -> Self {
        Self { interval, last: None, regular: None, idle_check: now + IDLE_INTERVAL }
    }

    /// Schedules the regular report, unless it is already scheduled.
    pub fn plan(&mut self, now: Instant) {
        self.regular.get_or_insert(now + self.interval);
    }

    pub fn is_due(&mut self, now: Instant, awake: bool, state: &Reported) -> bool {
        if now >= self.idle_check {
            self.idle_check = now + IDLE_INTERVAL;
            self.plan(now);
        }
        if awake {
            self.plan(now);
        }
        self.regular.is_some_and(|at| at <= now) || self.is_urgent(state)
    }

    /// A new leader, a changed Region or a peer that has caught up is reported at once. A peer that has
    /// fallen behind can wait.
    fn is_urgent(&self, state: &Reported) -> bool {
        self.last.as_ref().is_none_or(|last| {
            last.term != state.term
                || last.epoch != state.epoch
                || last.lagging.iter().any(|peer| !state.lagging.contains(peer))
        })
    }

    pub fn sent(&mut self, now: Instant, state: Reported) {
        self.last = Some(state);
        self.regular = self.regular.filter(|at| *at > now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(60);

    fn state(term: u64, version: u64, lagging: &[u64]) -> Reported {
        Reported { term, epoch: RegionEpoch { conf_ver: 5, version }, lagging: lagging.to_vec() }
    }

    /// A Region that was reported at `start`, when it got its leader, and has been idle since.
    fn idle(start: Instant) -> Schedule {
        let mut schedule = Schedule::new(INTERVAL, start);
        assert!(schedule.is_due(start, true, &state(6, 3, &[])), "a new leader reports at once");
        schedule.sent(start, state(6, 3, &[]));
        schedule
    }

    /// Seconds after `start` at which a report is sent, up to `end`, for a Region that is awake at the
    /// seconds of `awake`.
    fn reports(schedule: &mut Schedule, start: Instant, end: u64, awake: impl Fn(u64) -> bool) -> Vec<u64> {
        let mut reports = Vec::new();
        for second in 0..=end {
            let now = start + Duration::from_secs(second);
            if schedule.is_due(now, awake(second), &state(6, 3, &[])) {
                schedule.sent(now, state(6, 3, &[]));
                reports.push(second);
            }
        }
        reports
    }

    #[test]
    fn an_idle_region_reports_once_more_and_then_each_5_minutes() {
        let start = Instant::now();
        assert_eq!(reports(&mut idle(start), start, 1_000, |_| false), [60, 360, 660, 960]);
    }

    #[test]
    fn a_region_that_is_awake_reports_each_interval() {
        let start = Instant::now();
        assert_eq!(reports(&mut idle(start), start, 200, |_| true), [60, 121, 182]);
        let start = Instant::now();
        assert_eq!(
            reports(&mut idle(start), start, 250, |second| second == 130),
            [60, 190],
            "a write wakes it"
        );
    }

    #[test]
    fn a_new_stream_schedules_a_report_and_moves_none() {
        let start = Instant::now();
        let mut schedule = idle(start);
        schedule.plan(start + Duration::from_secs(50));
        assert_eq!(reports(&mut schedule, start, 100, |_| false), [60], "it was scheduled before");
        schedule.plan(start + Duration::from_secs(100));
        assert_eq!(reports(&mut schedule, start, 200, |_| false), [160], "nothing at once");
    }

    #[test]
    fn elections_and_changes_are_reported_at_once() {
        let start = Instant::now();
        let mut schedule = idle(start);
        let mut due = |term, version, lagging: &[u64]| {
            let state = state(term, version, lagging);
            let due = schedule.is_due(start, false, &state);
            if due {
                schedule.sent(start, state);
            }
            due
        };
        assert!(!due(6, 3, &[]));
        assert!(due(7, 3, &[]), "another term: it was elected again");
        assert!(due(7, 4, &[]), "a split");
        assert!(!due(7, 4, &[8]), "a peer that falls behind can wait");
        assert!(due(7, 5, &[8, 9]));
        assert!(due(7, 5, &[9]), "a peer that has caught up");
        assert_eq!(schedule.regular, Some(start + INTERVAL), "the regular report stays where it is");
    }
}
