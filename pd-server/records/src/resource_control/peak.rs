//! The busiest recent second of a resource group, which a rate over several scrapes would hide.

use std::collections::VecDeque;

use proto::resource_manager::Consumption;
use raft_core::BootTime;

/// A second counts for this many seconds, as the title of the Grafana panel says.
const WINDOW_S: u64 = 20;

/// Request units that clients have reported within one second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RequestUnits {
    pub read: f64,
    pub write: f64,
}

/// The seconds of the window that had a report, oldest first.
#[derive(Default)]
pub(super) struct RecentSeconds(VecDeque<(u64, RequestUnits)>);

impl RecentSeconds {
    pub fn add(&mut self, spent: &Consumption, now: BootTime) {
        let present = second(now);
        if self.0.back().is_none_or(|(newest, _)| *newest < present) {
            self.0.retain(|(at, _)| at + WINDOW_S > present);
            self.0.push_back((present, RequestUnits::default()));
        }
        let valid = |units: f64| if units.is_finite() { units.max(0.0) } else { 0.0 };
        if let Some((_, sum)) = self.0.back_mut() {
            sum.read += valid(spent.r_r_u);
            sum.write += valid(spent.w_r_u);
        }
    }

    /// Reads and writes may have their peaks in different seconds.
    pub fn peak(&self, now: BootTime) -> RequestUnits {
        let recent = self.0.iter().filter(|(at, _)| at + WINDOW_S > second(now));
        recent.fold(RequestUnits::default(), |peak, (_, sum)| RequestUnits {
            read: peak.read.max(sum.read),
            write: peak.write.max(sum.write),
        })
    }
}

fn second(time: BootTime) -> u64 {
    time.0 / 1_000_000_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_peak_is_the_largest_sum_of_one_second_in_the_window() {
        let at = |ms: u64| BootTime(ms * 1_000_000);
        let mut recent = RecentSeconds::default();
        for (ms, r_r_u, w_r_u) in [(1_000, 5.0, 1.0), (1_900, 4.0, f64::NAN), (6_000, 7.0, 3.0)] {
            recent.add(&Consumption { r_r_u, w_r_u, ..Default::default() }, at(ms));
        }
        for (ms, read, write) in [(20_999, 9.0, 3.0), (21_000, 7.0, 3.0), (26_000, 0.0, 0.0)] {
            assert_eq!(recent.peak(at(ms)), RequestUnits { read, write }, "at {ms} ms");
        }
    }
}
