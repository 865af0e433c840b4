//! Measures the round trips to the other voters with pings (rule 9).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::BootTime;

/// A round trip is the median of this many intervals, so that one late response does not change it.
const SAMPLES: usize = 5;
/// The first samples include the time to connect.
const SAMPLES_MIN: usize = 3;
/// A member that has been silent for this long may have been removed, or may come back somewhere else.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct RoundTrips(BTreeMap<u64, Samples>);

#[derive(Debug, Default)]
struct Samples {
    /// When the newest ping with a response was sent.
    newest: BootTime,
    /// The shortest round trip of this interval. After an outage, many old responses arrive together.
    shortest: Option<Duration>,
    earlier: VecDeque<Duration>,
    usual: Duration,
    /// The intervals in a row without a response.
    silences: usize,
}

impl RoundTrips {
    /// A member has responded to the ping that was sent at `sent`. A response may be reported twice.
    pub fn responded(&mut self, member: u64, sent: BootTime, now: BootTime) {
        let samples = self.0.entry(member).or_default();
        if samples.newest < sent && sent <= now {
            samples.newest = sent;
            samples.shortest = Some(now.since(sent).min(samples.shortest.unwrap_or(Duration::MAX)));
        }
    }

    /// Ends the interval between two pings.
    pub fn end_interval(&mut self, is_voter: impl Fn(u64) -> bool, now: BootTime) {
        self.0.retain(|member, samples| is_voter(*member) && now.since(samples.newest) < FORGOTTEN_AFTER);
        self.0.values_mut().for_each(Samples::end_interval);
    }

    pub fn to(&self, member: u64) -> Duration {
        self.0.get(&member).map(|samples| samples.usual).unwrap_or_default()
    }

    /// The time in which this many other voters respond, or that of the farthest if too few still do.
    pub fn to_nearest(&self, count: usize) -> Duration {
        let running = || self.0.values().filter(|it| it.silences < SAMPLES).map(|it| it.usual);
        let sufficient = running().filter(|time| running().filter(|other| other <= time).count() >= count);
        sufficient.min().or_else(|| self.0.values().map(|it| it.usual).max()).unwrap_or_default()
    }
}

impl Samples {
    fn end_interval(&mut self) {
        self.silences = if self.shortest.is_some() { 0 } else { self.silences + 1 };
        self.earlier.extend(self.shortest.take());
        if self.earlier.len() > SAMPLES {
            self.earlier.pop_front();
        }
        let mut sorted: Vec<Duration> = self.earlier.iter().copied().collect();
        sorted.sort_unstable();
        if sorted.len() >= SAMPLES_MIN {
            self.usual = sorted[(sorted.len() - 1) / 2];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> BootTime {
        BootTime(ms * 1_000_000)
    }

    /// Member 2 responds once in each interval, after these times. Returns the estimates.
    fn estimates(trips: &mut RoundTrips, from_ms: u64, took_ms: &[u64]) -> Vec<u128> {
        let interval = |(number, took): (u64, &u64)| {
            let now = at(from_ms + number * 1_000 + took);
            trips.responded(2, at(from_ms + number * 1_000), now);
            trips.end_interval(|_| true, now);
            trips.to(2).as_millis()
        };
        (0..).zip(took_ms).map(interval).collect()
    }

    #[test]
    fn a_lasting_change_counts_and_a_late_response_does_not() {
        let took = [900, 1, 1, 700, 1, 1, 1, 1, 1, 300, 300, 300];
        assert_eq!(
            estimates(&mut RoundTrips::default(), 1_000, &took),
            [0, 0, 1, 1, 1, 1, 1, 1, 1, 1, 1, 300]
        );
    }

    #[test]
    fn the_responses_that_waited_for_the_end_of_an_outage_are_one_sample() {
        let mut trips = RoundTrips::default();
        estimates(&mut trips, 1_000, &[1; 5]);
        for _ in 0..3 {
            (10..20).for_each(|second| trips.responded(2, at(second * 1_000), at(20_000)));
            trips.end_interval(|_| true, at(20_000));
            assert_eq!(trips.to(2).as_millis(), 1);
        }
    }

    #[test]
    fn a_distant_member_counts_only_if_it_is_needed() {
        let usual = |ms| Samples { usual: Duration::from_millis(ms), ..Samples::default() };
        let mut trips = RoundTrips((2..).zip([800, 1, 3, 1].map(usual)).collect());
        assert_eq!([2, 3, 4, 9].map(|count| trips.to_nearest(count).as_millis()), [1, 3, 800, 800]);
        for second in 1..=5 {
            trips.responded(2, at(second * 1_000), at(second * 1_000 + 800));
            trips.responded(3, at(second * 1_000), at(second * 1_000 + 1));
            trips.end_interval(|_| true, at(second * 1_000 + 800));
        }
        assert_eq!(trips.to_nearest(2).as_millis(), 800, "two near members have died");
    }

    #[test]
    fn members_that_are_gone_are_forgotten() {
        for (is_voter, now_ms, expected) in [(true, 62_000, 300), (true, 63_000, 0), (false, 4_000, 0)] {
            let mut trips = RoundTrips::default();
            estimates(&mut trips, 1_000, &[300; 3]);
            trips.end_interval(|_| is_voter, at(now_ms));
            assert_eq!(trips.to(2).as_millis(), expected);
        }
    }
}
