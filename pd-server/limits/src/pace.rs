//! Spreads requests over time.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::permits;

/// Longest time for which a connection has a low priority after the load has ended.
const ANSWERS_CALM_WITHIN: Duration = Duration::from_secs(1);

/// The highest rate of requests.
pub struct Pace {
    /// Time between two requests at this rate.
    interval: Duration,
    /// Requests that come closer together do not wait before they have used up this time.
    burst: Duration,
    /// Longest wait.
    within: Duration,
    /// Time at which the next request would begin if all came at this rate.
    next: Mutex<Instant>,
}

impl Pace {
    pub fn new(interval: Duration, burst: Duration, within: Duration) -> Self {
        Self { interval, burst, within, next: Mutex::new(Instant::now()) }
    }

    /// The rate of answers above which connections get a low priority. Each byte counts as a request.
    pub fn of_answers(bytes_per_second: usize, burst: Duration) -> Self {
        Self::new(Duration::from_secs(1) / permits(bytes_per_second), burst, ANSWERS_CALM_WITHIN)
    }

    /// Returns how long the next `requests` must wait. `None` if that is too long, and then they do not count.
    pub fn take(&self, now: Instant, requests: usize) -> Option<Duration> {
        let mut next = self.next.lock();
        let begin = now.max(*next);
        let wait = begin.duration_since(now).saturating_sub(self.burst);
        if wait > self.within {
            return None;
        }
        *next = begin + self.interval * permits(requests);
        Some(wait)
    }

    /// Counts `requests` that do not wait. Returns whether they are beyond the rate. That ends at most `within` after the
    /// last ones.
    pub fn is_exceeded_with(&self, now: Instant, requests: usize) -> bool {
        let mut next = self.next.lock();
        let end_of_burst = now + self.burst;
        *next = (now.max(*next) + self.interval * permits(requests)).min(end_of_burst + self.within);
        *next > end_of_burst
    }

    /// Waits until the next `requests` are within the rate. Returns false if that would take too long.
    pub async fn turn(&self, requests: usize) -> bool {
        let Some(wait) = self.take(Instant::now(), requests) else { return false };
        if !wait.is_zero() {
            // Boxed, so that requests that do not wait need no memory for it.
            Box::pin(sleep(wait)).await;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_beyond_the_rate_wait_and_then_are_refused() {
        let ms = Duration::from_millis;
        let pace = Pace::new(ms(10), ms(20), ms(100));
        let now = Instant::now() + ms(1_000);
        let waits: Vec<Option<Duration>> = (0..5).map(|_| pace.take(now, 1)).collect();
        assert_eq!(waits, [0, 0, 0, 10, 20].map(|wait| Some(ms(wait))));
        assert_eq!([pace.take(now, 100), pace.take(now, 1)], [Some(ms(30)), None]);
        assert_eq!(pace.take(now + ms(1_050), 1), Some(ms(0)), "time pays for them");
    }

    #[test]
    fn the_rate_is_exceeded_until_a_limited_time_after_the_last_requests() {
        let ms = Duration::from_millis;
        let pace = Pace::new(ms(10), ms(20), ms(100));
        let now = Instant::now() + ms(1_000);
        assert_eq!([2, 1, 1_000].map(|requests| pace.is_exceeded_with(now, requests)), [false, true, true]);
        assert_eq!([99, 100].map(|later| pace.is_exceeded_with(now + ms(later), 0)), [true, false]);
    }
}
