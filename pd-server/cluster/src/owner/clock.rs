//! The planner's monotonic clock, and its relation to the wall clock.

use std::time::{Duration, Instant};

use pd_records::tso::WallClock;
use scheduler::Time;

use crate::operators::ClockOrigin;

/// The wall time in nanoseconds since 1970, by the clock that the members keep in step. Use it for times that
/// are stored, because the next leader reads them.
pub(crate) fn guarded_ns(clock: &WallClock) -> i64 {
    i64::try_from(clock.now_ns()).unwrap_or(i64::MAX)
}

/// The planner's clock in one leader term. It follows the monotonic clock, so changes of the wall clock do
/// not affect it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannerClock {
    began: Instant,
    begin: Time,
    wall_ns: i64,
}

impl PlannerClock {
    /// Starts the clock at `begin`, when the wall clock shows `wall_ns`. This must be the time of
    /// [`guarded_ns`], because it is compared with times that earlier leaders stored.
    pub fn start(begin: Time, wall_ns: i64) -> PlannerClock {
        PlannerClock { began: Instant::now(), begin, wall_ns }
    }

    pub fn now(&self) -> Time {
        self.begin.after_ms(u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// The moment at which this clock shows `at`, but not before its start.
    pub fn instant(&self, at: Time) -> Instant {
        self.began + Duration::from_millis(at.ms_since(self.begin))
    }

    /// Converts wall time, in nanoseconds since 1970, to the time of this clock.
    pub fn time(&self, wall_ns: i64) -> Time {
        let since_zero_ns = wall_ns.saturating_sub(self.origin().wall_ns);
        Time(u64::try_from(since_zero_ns / 1_000_000).unwrap_or(0))
    }

    /// Relates times of this clock to wall time.
    pub fn origin(&self) -> ClockOrigin {
        let begin_ns = i64::try_from(self.begin.0).unwrap_or(i64::MAX).saturating_mul(1_000_000);
        ClockOrigin { wall_ns: self.wall_ns.saturating_sub(begin_ns), began: self.begin }
    }
}

#[cfg(test)]
mod tests {
    use pd_kv::wall_clock;
    use pd_member::region_sync::BEGIN;

    use super::*;

    #[test]
    fn times_before_the_start_are_converted() {
        let clock = PlannerClock::start(BEGIN, wall_clock::now_ns());
        let hour_ns = 3_600 * 1_000_000_000;
        let before = clock.time(clock.wall_ns - hour_ns);
        assert_eq!(BEGIN.ms_since(before), 3_600_000);
        assert!((clock.origin().wall_ns(before) - (clock.wall_ns - hour_ns)).abs() < 1_000_000);
        assert_eq!(clock.time(0), Time(0), "longer ago than it can show");
        assert!(clock.now() >= BEGIN && clock.instant(Time(0)) == clock.began);
    }
}
