//! Finds out whether a store keeps up with its reads, by comparing its reports with the reads that Regions
//! have brought and taken away.
//!
//! A store counts only the reads that it serves, so it looks idle when it cannot keep up. Its reports then
//! neither rise when it gets more, nor fall when it loses that excess again. The first can be chance, because
//! its other load may have fallen, so only the second confirms a limit.
//!
//! Clients with a fixed number of connections all wait for such a store. The reads of the whole cluster then
//! fall when it gets more, which shows a limit that the store's own noise would hide.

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
/// A store holds up the cluster only if it got this many times the standard deviation of its reads.
const HOLDING_DEVIATIONS_MIN: f64 = 3.0;
/// The busiest Regions move first, so their load tends to be overestimated. That cannot explain an excess of
/// this part of the store's reads.
const EXCESS_PART_MIN: f64 = 0.08;
/// A store at its limit reports within this part of it.
const LIMIT_BAND: f64 = 0.1;
/// A limit is remembered for this time in ms after the store has last been at it.
const LIMIT_MS: u64 = 30 * 60_000;
/// Testing a limit again costs reads, so that time doubles with each expiry, but only this often, because a
/// store that was repaired waits as long for its share.
const DOUBLINGS_MAX: u32 = 2;

#[derive(Clone, Debug, Default)]
pub(crate) struct Saturation {
    /// The newest comes first.
    samples: VecDeque<Sample>,
    limit: Option<Limit>,
    /// The confirmed limits that have expired since the store has last outgrown one.
    expiries: u32,
}

/// The reads of a store in one period.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub served: f64,
    /// The sum of the reads that Regions have brought and taken away so far.
    pub moved: f64,
    /// The reads of Regions whose load has ended in this period.
    pub ended: f64,
    /// The reads that all stores have served.
    pub total: f64,
}

#[derive(Clone, Copy, Debug)]
struct Limit {
    reads: f64,
    until: Time,
    /// The [`Sample::unexplained`] reads that would confirm it. None once they have.
    proof: Option<f64>,
}

/// A store has stayed at these reads, although it should have served the missing ones too.
struct Shortfall {
    reads: f64,
    missing: f64,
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

    /// The reports have had a gap, so later ones cannot be compared with earlier ones.
    pub(super) fn forget_samples(&mut self) {
        self.samples.clear();
    }

    pub(super) fn add(&mut self, sample: Sample, now: Time) {
        self.samples.truncate(SAMPLES_MAX - 1);
        self.samples.push_front(sample);

        if self.is_confirmed() && self.limit.is_some_and(|limit| now >= limit.until) {
            self.expiries = (self.expiries + 1).min(DOUBLINGS_MAX);
        }
        let until = now.after_ms(LIMIT_MS << self.expiries);
        let Some(mut limit) = self.limit.take().filter(|limit| now < limit.until) else {
            self.limit = self.plateau().or_else(|| self.bottleneck()).map(|Shortfall { reads, missing }| {
                let excess = (missing * SHOWN_PART_MIN).max(reads * EXCESS_PART_MIN);
                Limit { reads, until, proof: Some(reads - sample.moved + excess) }
            });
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
        if has_outgrown {
            self.expiries = 0;
        }
        if has_outgrown || limit.proof.is_some_and(has_followed) {
            self.samples.truncate(MISSING_PERIODS);
        } else {
            self.limit = Some(limit);
        }
    }

    /// The level at which the reports have stayed although the store got more.
    fn plateau(&self) -> Option<Shortfall> {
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
                return Some(Shortfall { reads: highest, missing });
            }
            expected -= sample.ended;
        }
        None
    }

    /// The level at which the reports have stayed while the cluster lost about as large a part of its reads
    /// as the store got.
    fn bottleneck(&self) -> Option<Shortfall> {
        let after = self.mean(0).filter(|it| it.served >= IDLE_WORK)?;
        let (mut squares, mut highest) = (0.0, 0.0_f64);
        for (count, sample) in (1_usize..).zip(&self.samples) {
            let off = sample.served / after.served - 1.0;
            if off.abs() > LIMIT_BAND {
                return None;
            }
            squares += off * off;
            highest = highest.max(sample.served);
            if count < 2 * MISSING_PERIODS {
                continue;
            }

            let before = self.mean(count - MISSING_PERIODS)?;
            let got = (after.moved - before.moved) / after.served;
            let rise = 1.0 - before.served / after.served;
            let lost = before.total / after.total - 1.0;
            let least = ((squares / count as f64).sqrt() * HOLDING_DEVIATIONS_MIN).max(EXCESS_PART_MIN);
            if got.min(lost) > least && lost > got * SHOWN_PART_MIN && rise < got * SHOWN_PART_MIN {
                return Some(Shortfall { reads: highest, missing: got * after.served });
            }
        }
        None
    }

    /// The mean of a period of this age and those just before it. None if the samples do not reach so far.
    fn mean(&self, age: usize) -> Option<Sample> {
        let ages = age..age + MISSING_PERIODS;
        let mean = |of: fn(&Sample) -> f64| {
            self.samples.range(ages.clone()).map(of).sum::<f64>() / ages.len() as f64
        };
        (ages.end <= self.samples.len()).then(|| Sample {
            served: mean(|it| it.served),
            moved: mean(|it| it.moved),
            total: mean(|it| it.total),
            ended: 0.0,
        })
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
        let samples = phases.flat_map(|&(count, moved, served)| {
            vec![Sample { served, moved, ended: 0.0, total: 2.0 }; count]
        });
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
    fn reads_that_end_while_others_arrive_show_no_limit() {
        let mut saturation = Saturation::default();
        for nth in 1..=11 {
            let (moved, ended) = (if nth > 6 { 0.1 } else { 0.0 }, if nth == 7 { 0.1 } else { 0.0 });
            saturation.add(Sample { served: 0.5, moved, ended, total: 2.0 }, Time(nth * 10_000));
        }
        assert_eq!(saturation.limit(), None);
    }

    #[test]
    fn taking_the_excess_back_confirms_or_refutes_a_limit() {
        assert_eq!(after(&[(5, 0.1, 0.5), (5, -0.1, 0.4)]), (Some(0.5), true));
        assert_eq!(after(&[(5, 0.1, 0.5), (5, 0.0, 0.4)]), (None, false));
        assert_eq!(after(&[(5, 0.1, 0.5), (180, -0.1, 0.4)]), (None, false), "half an hour has passed");
    }

    #[test]
    fn a_limit_that_is_found_again_lasts_longer() {
        let again_for =
            |periods| after(&[(5, 0.1, 0.5), (190, -0.1, 0.4), (8, 0.2, 0.5), (periods, -0.1, 0.4)]);
        assert_eq!(again_for(350), (Some(0.5), true));
        assert_eq!(again_for(370), (None, false), "an hour has passed");
    }

    #[test]
    fn noise_does_not_hide_a_store_for_which_the_cluster_waits() {
        let has_limit = |served: f64, total: f64| {
            let mut saturation = Saturation::default();
            for nth in 0..16 {
                let (served, moved, total) = if nth < 8 { (0.5, 0.0, 2.0) } else { (served, 0.06, total) };
                let served = served + [0.01, -0.01][nth % 2];
                saturation.add(Sample { served, moved, ended: 0.0, total }, Time(nth as u64 * 10_000));
            }
            saturation.limit().is_some()
        };
        assert!(has_limit(0.5, 1.8));
        assert!(!has_limit(0.5, 2.0), "the cluster has lost nothing");
        assert!(!has_limit(0.56, 1.8), "the store has kept up");
    }

    #[test]
    fn a_job_that_ends_elsewhere_does_not_limit_a_store_that_has_kept_up() {
        let mut saturation = Saturation::default();
        for nth in 0..80 {
            let moved = if nth < 5 { 0.0 } else { 0.05 };
            let total = if nth < 75 { 2.0 } else { 1.8 };
            saturation.add(Sample { served: 0.5 + moved, moved, ended: 0.0, total }, Time(nth * 10_000));
            assert_eq!(saturation.limit(), None);
        }
    }

    #[test]
    fn small_steps_add_up() {
        assert_eq!(after(&[(20, 0.02, 0.5), (20, 0.04, 0.5), (20, 0.06, 0.5)]), (Some(0.5), false));
    }
}
