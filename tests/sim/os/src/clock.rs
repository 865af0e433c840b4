//! The clocks of a host, as functions of the true time.

use std::time::Duration;

/// The wall time at the start of every simulation: 15 January 2027.
const EPOCH: Duration = Duration::from_secs(1_800_000_000);
const MILLION: u64 = 1_000_000;

pub struct Clock {
    /// Its microseconds per true second.
    rate: u64,
    /// The true time of the last boot, and what the monotonic clock showed then.
    booted: (Duration, Duration),
    pub wall_error_ms: i64,
}

impl Clock {
    pub fn new(drift_ppm: i64, uptime: Duration) -> Self {
        let rate = MILLION.saturating_add_signed(drift_ppm);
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
        let nanos = (span.as_nanos() * u128::from(MILLION)).div_ceil(self.rate.into());
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    fn measure(&self, span: Duration) -> Duration {
        // Clocks are read so often that a division with 128 bits would be noticeable.
        Duration::from_nanos(
            span.as_secs() * self.rate * 1_000 + u64::from(span.subsec_nanos()) * self.rate / MILLION,
        )
    }
}
