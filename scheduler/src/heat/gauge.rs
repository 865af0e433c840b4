//! The work of a store in the last five minutes, as it would have been with the Regions that the store has
//! now.
//!
//! When a Region arrives or leaves, all of that history changes by its load, so no decision waits for the
//! effect of another. If the reports then disagree, the history is uneven, and the planner has to gather its
//! evidence again.

use std::collections::VecDeque;

use smallvec::SmallVec;

use super::measures::Work;
use super::measures::WorkKind::Reads;
use super::saturation::{Sample, Saturation};
use crate::model::Time;

/// The history has this many periods of this many seconds, which is the time between two heartbeats of TiKV.
pub(crate) const PERIODS: usize = 30;
pub(crate) const PERIOD_S: u64 = 10;
pub(crate) const HISTORY_S: f64 = (PERIODS as u64 * PERIOD_S) as f64;
/// Below this work, a store is far from any capacity.
pub(crate) const IDLE_WORK: f64 = 0.005;

#[derive(Clone, Debug, Default)]
pub(crate) struct Gauge {
    /// The newest comes first.
    periods: VecDeque<Period>,
    /// The sum of the work that Regions have brought and taken away.
    moved: Work,
    /// The next period, and the seconds that reports have covered of it. Its work is multiplied by them, and
    /// so is the difference between its `moved` and the present one.
    open: Period,
    open_s: u64,
    reported: Time,
    /// The reads of Regions whose load has ended in the next period.
    ended: f64,
    pub saturation: Saturation,
}

#[derive(Clone, Copy, Debug, Default)]
struct Period {
    work: Work,
    /// The mean of [`Gauge::moved`] during the period.
    moved: Work,
}

impl Gauge {
    /// The work in each period, the newest first.
    pub fn history(&self) -> impl ExactSizeIterator<Item = Work> + '_ {
        self.periods.iter().map(|period| period.work + (self.moved - period.moved))
    }

    pub fn moved(&self) -> Work {
        self.moved
    }

    /// The reads that the store has got lately, and how much its reports have risen in that time.
    pub fn filling(&self) -> (f64, f64) {
        self.saturation.filling(self.moved[Reads])
    }

    /// The difference between two periods in a row that a third of them exceed. A single change of the load
    /// leaves it as it is, unlike a job that keeps moving on.
    pub fn usual_step(levels: &[f64]) -> f64 {
        let mut steps: SmallVec<[f64; 32]> =
            levels.windows(2).map(|pair| (pair[0] - pair[1]).abs()).collect();
        let nth = steps.len().checked_sub(1).map(|last| last * 2 / 3);
        nth.map_or(0.0, |nth| *steps.select_nth_unstable_by(nth, f64::total_cmp).1)
    }

    /// A store without replicas has had no work, which needs no reports.
    pub fn set_empty(&mut self, now: Time) {
        self.periods.resize(PERIODS, Period { moved: self.moved, ..Period::default() });
        self.saturation.add(Sample { moved: self.moved[Reads], ..Sample::default() }, now);
        self.reported = now;
    }

    /// Adds the mean work of the last `seconds`, in which Regions with the `ended` reads have become idle.
    /// All stores together serve the `total` reads.
    pub fn report(&mut self, work: Work, ended: f64, total: f64, seconds: u64, now: Time) {
        let silent_s = now.ms_since(std::mem::replace(&mut self.reported, now)) / 1_000;
        if silent_s > seconds.saturating_add(PERIOD_S) || self.periods.is_empty() && self.open_s == 0 {
            (self.open, self.open_s) = (Period::default(), 0);
            self.periods.clear();
            self.saturation.forget_samples();
        }
        self.open.work += work * seconds as f64;
        self.ended += ended;
        self.open_s = self.open_s.saturating_add(seconds);

        // Stores count whole seconds, so the usual report may be a second short. A longer one is no
        // more evidence than that.
        if self.open_s.saturating_add(1) >= PERIOD_S {
            let (open, mean) =
                (std::mem::take(&mut self.open), 1.0 / std::mem::take(&mut self.open_s) as f64);
            let period = Period { work: open.work * mean, moved: self.moved + open.moved * mean };
            let ended = std::mem::take(&mut self.ended);
            self.saturation
                .add(Sample { served: period.work[Reads], moved: period.moved[Reads], ended, total }, now);
            self.periods.truncate(PERIODS - 1);
            self.periods.push_front(period);
        }
    }

    /// A Region has brought this work to the store, or taken it away.
    pub fn change(&mut self, by: Work, now: Time) {
        self.moved += by;
        self.open.moved -= by * (self.open_s as f64 + now.ms_since(self.reported) as f64 / 1_000.0);
    }

    /// The next report shows the present writes, not their mean since the last one.
    pub fn forget_written_changes(&mut self) {
        self.open.moved = Work::from_fn(|at| if at == Reads as usize { self.open.moved.0[at] } else { 0.0 });
    }
}

#[cfg(test)]
mod tests {
    use super::super::measures::Vector;
    use super::*;

    fn all(work: f64) -> Work {
        Vector([work; 3])
    }

    /// A report every 10 s. A Region with the work 0.25 arrives 6 s after the sixth.
    fn gauge_after(reports: &[f64]) -> Gauge {
        let mut gauge = Gauge::default();
        for (nth, work) in (1..).zip([0.5; 6].iter().chain(reports)) {
            gauge.report(all(*work), 0.0, 2.0, 10, Time(nth * 10_000));
            if nth == 6 {
                gauge.change(all(0.25), Time(66_000));
            }
        }
        gauge
    }

    #[test]
    fn a_region_that_arrives_between_two_reports_counts_once_in_all_periods() {
        let gauge = gauge_after(&[0.6, 0.75]);
        assert!(gauge.history().len() == 8 && gauge.history().all(|work| (work[Reads] - 0.75).abs() < 1e-9));
        assert_eq!((gauge.filling(), gauge_after(&[]).filling()), ((0.25, 0.25), (0.25, 0.0)));
    }

    #[test]
    fn one_long_report_does_not_show_a_capacity() {
        let mut gauge = gauge_after(&[]);
        gauge.report(all(0.5), 0.0, 2.0, 120, Time(180_000));
        assert_eq!((gauge.history().len(), gauge.saturation.limit()), (7, None));
    }

    #[test]
    fn frequent_reports_are_no_more_evidence_than_the_usual_ones() {
        let mut gauge = Gauge::default();
        (1..=30).for_each(|nth| gauge.report(all(0.5), 0.0, 2.0, 2, Time(nth * 2_000)));
        assert_eq!(gauge.history().collect::<Vec<_>>(), [all(0.5); 6]);
    }
}
