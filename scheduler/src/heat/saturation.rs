//! Finds out whether a store keeps up with its reads, by comparing its reports with the reads that Regions
//! have brought and taken away.
//!
//! A store counts only the reads that it serves, so it looks idle when it cannot keep up. Its reports then
//! neither rise when it gets more, nor fall when it loses that excess again. The first can be chance, because
//! its other load may have fallen, so only the second confirms a limit.

use std::collections::VecDeque;

use super::gauge::{Gauge, IDLE_WORK, PERIODS};
use crate::model::Time;

/// A store can be filled so slowly that it takes this many periods to notice.
const SAMPLES_MAX: usize = 90;
/// Reads that a store has not confirmed delay further ones for this many periods.
const FILLING_PERIODS: usize = 18;
/// Reports must differ from the prediction for this many periods, because noise seldom lasts so long.
const MISSING_PERIODS: usize = 5;
/// Snapshots take capacity away for a moment, so the highest of this many periods counts.
const PEAK_PERIODS: usize = 3;
/// At least this many periods with this part of the present reads tell how noisy those are.
const NOISE_PERIODS_MIN: usize = 8;
const SIMILAR_PART: f64 = 0.6;
/// Reports follow a change of the load if they show this part of it.
const SHOWN_PART_MIN: f64 = 0.4;
/// What is missing must exceed this many times the usual step between two periods, but within these parts of
/// the store's reads.
const MISSING_STEPS_MIN: f64 = 4.5;
const MISSING_PARTS: (f64, f64) = (0.1, 0.25);
/// The busiest Regions move first, so their load tends to be overestimated. That cannot explain an excess of
/// this part of the store's reads.
const EXCESS_PART_MIN: f64 = 0.08;
/// A store at its limit reports within this part of it.
const LIMIT_BAND: f64 = 0.1;
/// A limit is remembered for this time in ms after the store has last been at it.
const LIMIT_MS: u64 = 30 * 60_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct Saturation {
    /// The newest comes first.
    samples: VecDeque<Sample>,
    limit: Option<Limit>,
}

/// The reads of a store in one period.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub served: f64,
    /// The sum of the reads that Regions have brought and taken away so far.
    pub moved: f64,
    /// The reads of Regions whose load has ended in this period.
    pub ended: f64,
}

#[derive(Clone, Copy, Debug)]
struct Limit {
    reads: f64,
    until: Time,
    /// The [`Sample::unexplained`] reads that would confirm it. None once they have.
    proof: Option<f64>,
}

impl Sample {
    /// Stays the same while the reports follow the moves.
    fn unexplained(&self) -> f64 {
        self.served - self.moved
    }
}

impl Saturation {
    /// The reads beyond which the store's reports did not rise.
    pub fn limit(&self) -> Option<f64> {
        self.limit.map(|limit| limit.reads)
    }

    pub fn is_confirmed(&self) -> bool {
        self.limit.is_some_and(|limit| limit.proof.is_none())
    }

    /// The reads that the store has got lately, and how much its reports have risen in that time.
    pub(super) fn filling(&self, moved: f64) -> (f64, f64) {
        let served = self.samples.front().map_or(0.0, |last| last.served);
        let recent = self.samples.iter().take(FILLING_PERIODS);
        recent.fold((0.0, 0.0), |(got, rise), it| (got.max(moved - it.moved), rise.max(served - it.served)))
    }

    /// The reads that a store with a limit would have served in the last period, had no snapshot been in the
    /// way.
    pub(super) fn undisturbed(&self) -> Option<f64> {
        let (limit, last) = self.limit().zip(self.samples.front())?;
        let recent = self.samples.iter().take(MISSING_PERIODS);
        Some(recent.map(|it| (it.unexplained() + last.moved).min(limit)).fold(last.served, f64::max))
    }

    /// The reports have had a gap, so later ones cannot be compared with earlier ones.
    pub(super) fn forget_samples(&mut self) {
        self.samples.clear();
    }

    pub(super) fn add(&mut self, sample: Sample, now: Time) {
        self.samples.truncate(SAMPLES_MAX - 1);
        self.samples.push_front(sample);

        let until = now.after_ms(LIMIT_MS);
        let Some(mut limit) = self.limit.take().filter(|limit| now < limit.until) else {
            self.limit = self.plateau(until);
            return;
        };
        let recent = || self.samples.iter().take(MISSING_PERIODS);
        limit.proof.take_if(|proof| recent().all(|it| it.unexplained() >= *proof));
        if sample.served > limit.reads * (1.0 - LIMIT_BAND / 2.0) {
            limit.until = until;
        }

        let has_outgrown = sample.served > limit.reads * (1.0 + LIMIT_BAND);
        let has_followed = |proof| {
            recent().all(|it| it.served < limit.reads * (1.0 - LIMIT_BAND) && it.unexplained() < proof)
        };
        if has_outgrown || limit.proof.is_some_and(has_followed) {
            self.samples.truncate(MISSING_PERIODS);
        } else {
            self.limit = Some(limit);
        }
    }

    /// The level at which the reports have stayed although the store got more.
    fn plateau(&self, until: Time) -> Option<Limit> {
        let recent = self.samples.iter().take(MISSING_PERIODS);
        let mut expected = recent.map(|it| it.moved).reduce(f64::min)?;
        let present = self.peak(0);
        let (mut highest, mut rise) = (0.0_f64, 0.0_f64);
        for (age, sample) in self.samples.iter().enumerate() {
            highest = highest.max(sample.served);
            rise = rise.max(highest - self.peak(age));
            if present < (highest * (1.0 - LIMIT_BAND)).max(IDLE_WORK) {
                return None;
            }

            let got = expected - sample.moved;
            let missing = got - rise;
            if rise < got * SHOWN_PART_MIN
                && missing > highest * MISSING_PARTS.0
                && missing > (self.noise_at(present)? * MISSING_STEPS_MIN).min(highest * MISSING_PARTS.1)
            {
                let excess = (missing * SHOWN_PART_MIN).max(highest * EXCESS_PART_MIN);
                let proof = highest - self.samples.front()?.moved + excess;
                return Some(Limit { reads: highest, until, proof: Some(proof) });
            }
            expected -= sample.ended;
        }
        None
    }

    /// The most reads in a period of this age and those just before it.
    fn peak(&self, age: usize) -> f64 {
        self.samples.range(age..).take(PEAK_PERIODS).map(|it| it.served).fold(0.0, f64::max)
    }

    /// The usual step of the reads at about this level. None if the store has not been there for long enough,
    /// because less load has less noise.
    fn noise_at(&self, reads: f64) -> Option<f64> {
        let similar = self.samples.iter().take(PERIODS).take_while(|it| it.served >= reads * SIMILAR_PART);
        let history: Vec<f64> = similar.map(Sample::unexplained).collect();
        (history.len() >= NOISE_PERIODS_MIN).then(|| Gauge::usual_step(&history))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A store has served 0.5 for a minute. Each phase has its periods, and its moved and served reads.
    fn after(phases: &[(usize, f64, f64)]) -> (Option<f64>, bool) {
        let mut saturation = Saturation::default();
        let phases = [(6, 0.0, 0.5)].iter().chain(phases);
        let samples =
            phases.flat_map(|&(count, moved, served)| vec![Sample { served, moved, ended: 0.0 }; count]);
        (1..).zip(samples).for_each(|(nth, sample)| saturation.add(sample, Time(nth * 10_000)));
        (saturation.limit(), saturation.is_confirmed())
    }

    #[test]
    fn a_store_whose_reports_do_not_rise_is_limited_until_they_do() {
        assert_eq!(after(&[(4, 0.1, 0.5)]), (None, false));
        assert_eq!(after(&[(5, 0.1, 0.5)]), (Some(0.5), false));
        assert_eq!(after(&[(5, 0.1, 0.5), (1, 0.1, 0.6)]), (None, false));
        assert_eq!(after(&[(2, 0.1, 0.6), (6, 0.1, 0.5)]), (None, false), "the load has come and gone");
        assert_eq!(after(&[(8, 0.1, 0.3)]), (None, false), "all load has fallen");
    }

    #[test]
    fn taking_the_excess_back_confirms_or_refutes_a_limit() {
        assert_eq!(after(&[(5, 0.1, 0.5), (5, -0.1, 0.4)]), (Some(0.5), true));
        assert_eq!(after(&[(5, 0.1, 0.5), (5, 0.0, 0.4)]), (None, false));
        assert_eq!(after(&[(5, 0.1, 0.5), (180, -0.1, 0.4)]), (None, false), "half an hour has passed");
    }

    #[test]
    fn small_steps_add_up() {
        assert_eq!(after(&[(20, 0.02, 0.5), (20, 0.04, 0.5), (20, 0.06, 0.5)]), (Some(0.5), false));
    }
}
