//! The mean and the spread of a load over its most recent reports.

use crate::model::Load;

/// Number of reports over which the mean is taken.
const REPORTS: u64 = 3;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Average {
    pub mean: Load,
    variance: Load,
    /// Number of all reports.
    pub reports: u64,
}

impl Average {
    pub fn add(&mut self, load: Load) {
        self.reports = self.reports.saturating_add(1);
        let count = self.reports.min(REPORTS) as f64;
        let off = load.with(self.mean, |new, mean| new - mean);
        self.mean = self.mean.with(off, |mean, off| mean + off / count);
        self.variance =
            self.variance.with(off, |variance, off| (variance + off * off / count) * (count - 1.0) / count);
    }

    /// The next report replaces all earlier ones.
    pub fn restart(&mut self) {
        self.reports = 0;
    }

    /// The mean minus twice its standard error. The true mean is hardly ever lower.
    pub fn certain(&self) -> Load {
        let count = self.reports.clamp(1, REPORTS) as f64;
        self.mean.with(self.variance, |mean, variance| mean - 2.0 * (variance / count).sqrt())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn average(bytes: &[f64]) -> Average {
        let mut average = Average::default();
        for bytes in bytes {
            average.add(Load { bytes: *bytes, ..Load::default() });
        }
        average
    }

    #[test]
    fn equal_reports_are_certain_and_others_are_not() {
        let equal = average(&[0.1, 0.1, 0.1, 0.1]);
        assert_eq!((equal.mean.bytes, equal.certain().bytes), (0.1, 0.1));
        let two = average(&[10.0, 20.0]);
        assert_eq!(two.mean.bytes, 15.0);
        assert!(two.certain().bytes < 10.0, "{two:?}");
        assert_eq!(average(&[1e19, 1e19]).certain().bytes, 1e19);
    }

    #[test]
    fn a_restart_forgets_what_was_before() {
        let mut restarted = average(&[10.0, 20.0]);
        restarted.restart();
        restarted.add(Load { bytes: 3.0, ..Load::default() });
        assert_eq!((restarted.reports, restarted.mean.bytes, restarted.certain().bytes), (1, 3.0, 3.0));
    }
}
