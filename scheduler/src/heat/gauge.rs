//! Estimates the present load of a store. Its reports are late and noisy, so the estimate is their mean over
//! up to three minutes. When a Region arrives or leaves, the estimate changes by that Region's load
//! immediately. Decisions therefore need not wait until reports show the effect of earlier ones.

use super::measures::{MEASURES, Measures, meaning};
use crate::model::{LoadKind, Time};

/// The mean covers at most this many reports.
const REPORTS_MAX: f64 = 18.0;
/// A report is an outlier from this many standard deviations on, plus this part of the mean. Two outliers in
/// a row on the same side show that the load has changed.
const OUTLIER_DEVIATIONS: f64 = 3.0;
const OUTLIER_PART: f64 = 0.05;
/// The same for the first reports, which say too little about the noise.
const EARLY_OUTLIER_PART: f64 = 0.3;
/// The load of a Region is only roughly known, so a change may be wrong by this part.
const CHANGE_DOUBT: f64 = 0.3;
/// The noise of an estimate is this many times its standard error.
const NOISE_ERRORS: f64 = 1.5;
/// The load of a Region wanders slowly, so only one in this many reports tells something new.
const RELATED_REPORTS: f64 = 4.0;

#[derive(Clone, Debug, Default)]
pub(crate) struct Gauge {
    estimates: [Estimate; MEASURES],
    /// Number of all reports.
    pub reports: u64,
    reported: Time,
    /// The changes since the last report, each multiplied by the seconds between that report and the change.
    /// The next report lacks this much of the present load.
    unreported: Measures,
}

#[derive(Clone, Copy, Debug, Default)]
struct Estimate {
    mean: f64,
    variance: f64,
    /// Number of reports that the mean stands for.
    weight: f64,
    /// How far the last report was off if it was an outlier, and 0 otherwise.
    outlier: f64,
    /// How wrong the mean may be because of changes that no report has confirmed yet.
    doubt: f64,
}

impl Gauge {
    pub fn load(&self) -> Measures {
        Measures::from_fn(|m| self.estimates[m].mean)
    }

    /// How far the estimate may be from the true mean, because of noise or a change that only one report has
    /// shown so far.
    pub fn noise(&self) -> Measures {
        let noise = |it: Estimate| {
            NOISE_ERRORS * (it.variance / (1.0 + it.weight / RELATED_REPORTS)).sqrt() + it.outlier.abs()
        };
        Measures::from_fn(|m| noise(self.estimates[m]))
    }

    /// The number of reports that the estimate of a measure stands for. It is low after the load has changed.
    pub fn weight(&self, measure: usize) -> f64 {
        self.estimates[measure].weight.max(1.0)
    }

    /// Adds the mean load of the last `seconds`.
    pub fn report(&mut self, load: Measures, seconds: u64, now: Time) {
        let unreported = std::mem::take(&mut self.unreported);
        let is_next = seconds > 0 && now.ms_since(self.reported) < seconds.saturating_mul(2_000);
        let load = if is_next { load + unreported * (1.0 / seconds as f64) } else { load };
        (self.reports, self.reported) = (self.reports.saturating_add(1), now);
        for (estimate, load) in self.estimates.iter_mut().zip(load.0) {
            estimate.add(load.max(0.0), self.reports as f64);
        }
    }

    /// The next report shows the present load of this kind, not the mean of its interval.
    pub fn forget_changes(&mut self, kind: LoadKind) {
        self.unreported = Measures::from_fn(|m| if meaning(m).0 == kind { 0.0 } else { self.unreported[m] });
    }

    /// A Region has brought this load to the store, or taken it away.
    pub fn change(&mut self, by: Measures, now: Time) {
        self.unreported += by * (now.ms_since(self.reported) as f64 / 1_000.0);
        for (estimate, by) in self.estimates.iter_mut().zip(by.0).filter(|(_, by)| *by != 0.0) {
            estimate.doubt += CHANGE_DOUBT * by.abs();
            estimate.mean = (estimate.mean + by).max(0.0);
        }
    }
}

impl Estimate {
    fn add(&mut self, load: f64, reports: f64) {
        let (off, doubt) = (load - self.mean, std::mem::take(&mut self.doubt));
        let part = if reports > 3.0 { OUTLIER_PART } else { EARLY_OUTLIER_PART };
        let usual = OUTLIER_DEVIATIONS * self.variance.sqrt().hypot(doubt) + part * self.mean;
        let is_outlier = reports > 1.0 && off.abs() > usual;
        let last = std::mem::replace(&mut self.outlier, if is_outlier { off } else { 0.0 });
        if is_outlier && off * last > 0.0 {
            // Less load has less noise.
            self.variance *= if load < self.mean { (load / self.mean).powi(2) } else { 1.0 };
            (self.mean, self.weight, self.outlier) = (load, 1.0, 0.0);
            return;
        }
        // As in a Kalman filter, the earlier reports count the less, the larger the doubt is compared with
        // the noise.
        if doubt > 0.0 {
            let variance = self.variance + (OUTLIER_PART * self.mean).powi(2) + f64::EPSILON;
            self.weight *= variance / (variance + self.weight * doubt * doubt);
        }
        // A single outlier counts fully once it has proved to be a burst.
        for off in [(last != 0.0).then_some(last), (!is_outlier).then_some(off)].into_iter().flatten() {
            // This part of the difference is noise. The rest is an error of the mean.
            let noise = off * off * self.weight / (self.weight + 1.0);
            self.weight = (self.weight + 1.0).min(REPORTS_MAX);
            if self.weight >= 2.0 {
                self.variance += (noise - self.variance) / (reports - 1.0).clamp(1.0, REPORTS_MAX);
            }
            self.mean = (self.mean + off / self.weight).max(0.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(load: f64) -> Measures {
        Measures([load; MEASURES])
    }

    /// A report every 10 s.
    fn gauge_after(loads: &[f64]) -> Gauge {
        let mut gauge = Gauge::default();
        (1..).zip(loads).for_each(|(nth, load)| gauge.report(all(*load), 10, Time(nth * 10_000)));
        gauge
    }

    #[test]
    fn a_region_that_arrives_between_two_reports_counts_once() {
        let mut gauge = gauge_after(&[100.0; 6]);
        gauge.change(all(50.0), Time(66_000));
        assert_eq!(gauge.load(), all(150.0));
        gauge.report(all(120.0), 10, Time(70_000));
        gauge.report(all(150.0), 10, Time(80_000));
        assert_eq!((gauge.load(), gauge.noise()), (all(150.0), all(0.0)));
    }

    #[test]
    fn a_region_that_leaves_before_the_first_report_does_no_harm() {
        let mut gauge = Gauge::default();
        gauge.change(all(-50.0), Time(1_000));
        [20_000, 30_000, 40_000].into_iter().for_each(|at| gauge.report(all(100.0), 10, Time(at)));
        assert_eq!((gauge.load(), gauge.noise()), (all(100.0), all(0.0)));
    }

    #[test]
    fn the_noise_of_a_high_load_ends_with_it() {
        let gauge = gauge_after(&[&[900.0, 1_100.0].repeat(9)[..], &[50.0; 2]].concat());
        assert!(gauge.load()[0] == 50.0 && gauge.noise()[0] < 10.0, "{gauge:?}");
    }

    #[test]
    fn load_that_begins_during_the_first_reports_is_not_noise() {
        for reports in [[0.0, 0.0, 100.0, 100.0], [0.0, 40.0, 100.0, 100.0], [40.0, 100.0, 100.0, 100.0]] {
            let gauge = gauge_after(&reports);
            assert_eq!((gauge.load()[0], gauge.noise()[0]), (100.0, 0.0), "{reports:?}");
        }
    }

    #[test]
    fn a_burst_is_noise_and_two_high_reports_are_a_new_load() {
        let after = |last: &[f64]| gauge_after(&[&[100.0; 18], last].concat());
        assert_eq!(after(&[300.0]).load()[0], 100.0);
        let (burst, changed) = (after(&[300.0, 100.0]), after(&[300.0, 300.0]));
        assert!((110.0..112.0).contains(&burst.load()[0]) && burst.noise()[0] > 20.0, "{burst:?}");
        assert_eq!((changed.load()[0], changed.noise()[0], changed.weight(0)), (300.0, 0.0, 1.0));
    }
}
