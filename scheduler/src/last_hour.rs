//! Counts events of the last hour, minute by minute. The caller passes the time.

use crate::model::Time;

/// Number of minutes that are kept, including the current one.
const MINUTES: usize = 60;
const MINUTE_MS: u64 = 60_000;

/// How often something happened in the last hour. The size is fixed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastHour {
    /// The newest minute with a count, in minutes since time 0.
    minute: u64,
    counts: [u32; MINUTES],
}

impl Default for LastHour {
    fn default() -> Self {
        LastHour { minute: 0, counts: [0; MINUTES] }
    }
}

impl LastHour {
    /// Counts one event at `now`.
    pub fn add(&mut self, now: Time) {
        let minute = now.0 / MINUTE_MS;
        // Clear the minutes that are more than an hour old. If the time goes back, the event counts in the
        // newest minute.
        for passed in (self.minute + 1..=minute).rev().take(MINUTES) {
            self.counts[place(passed)] = 0;
        }
        self.minute = self.minute.max(minute);
        let count = &mut self.counts[place(self.minute)];
        *count = count.saturating_add(1);
    }

    /// Number of events in the minute of `now` and the 59 minutes before it.
    #[must_use]
    pub fn total(&self, now: Time) -> u64 {
        let passed = (now.0 / MINUTE_MS).saturating_sub(self.minute);
        let kept = (MINUTES as u64).saturating_sub(passed);
        let minutes = (0..kept).filter_map(|ago| self.minute.checked_sub(ago));
        minutes.map(|minute| u64::from(self.counts[place(minute)])).sum()
    }
}

/// Index of a minute in `counts`.
const fn place(minute: u64) -> usize {
    (minute % MINUTES as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_later_it_is_forgotten_minute_by_minute() {
        let mut hour = LastHour::default();
        let minutes = |n: u64| Time(n * MINUTE_MS + 7);
        assert_eq!(hour.total(minutes(0)), 0);
        for at in [0, 0, 5, 59] {
            hour.add(minutes(at));
        }
        assert_eq!(hour.total(minutes(59)), 4);
        assert_eq!(hour.total(minutes(60)), 2, "the first minute is out");
        assert_eq!(hour.total(minutes(64)), 2);
        assert_eq!(hour.total(minutes(65)), 1);
        assert_eq!(hour.total(minutes(119)), 0);
        hour.add(minutes(61));
        assert_eq!((hour.total(minutes(61)), hour.total(minutes(118))), (3, 2));
        hour.add(minutes(10_000));
        assert_eq!(hour.total(minutes(10_000)), 1, "a long silence clears all");
        hour.add(minutes(9_000));
        assert_eq!(hour.total(minutes(10_000)), 2, "a time that goes back counts with the newest");
    }
}
