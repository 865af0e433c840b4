//! The clocks of a host, as functions of the true time.

use std::time::Duration;

/// The wall time at the start of every simulation: 15 January 2027.
const EPOCH: Duration = Duration::from_secs(1_800_000_000);
const MILLION: u128 = 1_000_000;

pub struct Clock {
    /// Its microseconds per true second.
    rate: u128,
    /// The true time of the last boot, and what the monotonic clock showed then.
    booted: (Duration, Duration),
    pub wall_error_ms: i64,
}

impl Clock {
    pub fn new(drift_ppm: i64, uptime: Duration) -> Self {
        let rate = MILLION.saturating_add_signed(drift_ppm.into());
        Self { rate, booted: (Duration::ZERO, uptime), wall_error_ms: 0 }
    }

    pub fn reboot(&mut self, now: Duration, uptime: Duration) {
        self.booted = (now, uptime);
    }

    pub fn monotonic(&self, now: Duration) -> Duration {
        self.booted.1 + self.measure(now - self.booted.0)
    }

    pub fn wall(&self, now: Duration) -> Duration {
        let (time, error) =
            (EPOCH + self.measure(now), Duration::from_millis(self.wall_error_ms.unsigned_abs()));
        if self.wall_error_ms < 0 { time - error } else { time + error }
    }

    /// The true time in which this clock advances by at least `span`.
    pub fn true_span(&self, span: Duration) -> Duration {
        nanos((span.as_nanos() * MILLION).div_ceil(self.rate))
    }

    fn measure(&self, span: Duration) -> Duration {
        nanos(span.as_nanos() * self.rate / MILLION)
    }
}

fn nanos(count: u128) -> Duration {
    Duration::from_nanos(u64::try_from(count).unwrap_or(u64::MAX))
}
