//! The mean load of a Region over its most recent reports.

use crate::model::Load;

/// Number of reports over which the mean is taken.
const REPORTS: u64 = 3;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Average {
    pub mean: Load,
    /// Number of all reports.
    pub reports: u64,
}

impl Average {
    pub fn add(&mut self, load: Load) {
        self.reports = self.reports.saturating_add(1);
        // The first report usually began before the load did, so the second one replaces it.
        let count = (self.reports - 1).clamp(1, REPORTS) as f64;
        self.mean = self.mean.with(load, |mean, new| mean + (new - mean) / count);
    }

    /// The next report replaces all earlier ones.
    pub fn restart(&mut self) {
        self.reports = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_forgets_what_was_before() {
        let mut average = Average::default();
        [1.0, 10.0, 20.0].into_iter().for_each(|bytes| average.add(Load { bytes, ..Load::default() }));
        assert_eq!(average.mean.bytes, 15.0);
        average.restart();
        average.add(Load { bytes: 3.0, ..Load::default() });
        assert_eq!((average.reports, average.mean.bytes), (1, 3.0));
    }
}
