//! A rate limiter that uses the generic cell rate algorithm (GCRA).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::permits;

pub struct RateLimiter {
    /// Time between two requests at the highest rate.
    interval: Duration,
    /// Requests that come faster do not wait until they are this far ahead.
    burst: Duration,
    wait_max: Duration,
    /// When the next request would begin if all came at the highest rate.
    next: Mutex<Instant>,
}

impl RateLimiter {
    pub fn new(interval: Duration, burst: Duration, wait_max: Duration) -> Self {
        Self { interval, burst, wait_max, next: Mutex::new(Instant::now()) }
    }

    /// Waits until the next `requests` are within the rate. Returns false if that would take too long.
    pub async fn acquire(&self, requests: usize) -> bool {
        let Some(wait) = self.reserve(Instant::now(), requests) else { return false };
        if !wait.is_zero() {
            // Boxed, so that requests that do not wait need no memory for it.
            Box::pin(sleep(wait)).await;
        }
        true
    }

    /// Returns how long the next `requests` must wait. If that is too long, it returns `None` and they do not
    /// count.
    pub fn reserve(&self, now: Instant, requests: usize) -> Option<Duration> {
        let mut next = self.next.lock();
        let begin = now.max(*next);
        let wait = begin.duration_since(now).saturating_sub(self.burst);
        if wait > self.wait_max {
            return None;
        }
        *next = begin + self.interval * permits(requests);
        Some(wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_beyond_the_rate_wait_and_then_are_rejected() {
        let ms = Duration::from_millis;
        let rate = RateLimiter::new(ms(10), ms(20), ms(100));
        let now = Instant::now() + ms(1_000);
        let waits: Vec<Option<Duration>> = (0..5).map(|_| rate.reserve(now, 1)).collect();
        assert_eq!(waits, [0, 0, 0, 10, 20].map(|wait| Some(ms(wait))));
        assert_eq!([rate.reserve(now, 100), rate.reserve(now, 1)], [Some(ms(30)), None]);
        assert_eq!(rate.reserve(now + ms(1_050), 1), Some(ms(0)), "time pays for them");
    }
}
