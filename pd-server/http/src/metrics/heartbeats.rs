//! Histograms of the traffic in Region heartbeats. Dashboards show their rates, but counting each heartbeat
//! would slow it down. So each Region counts once per second instead, and the rate of a bucket is its number
//! of Regions.

use std::time::{Duration, Instant};

use pd_cluster::metrics::Families;
use raft_core::{Doubling, Sizes, Tally};
use scheduler::RegionRef;

/// The last bucket ends at 2 GiB per heartbeat.
type ByteCounts = Doubling<{ 16 << 10 }>;
/// The last bucket ends at about 2 million keys per heartbeat.
type KeyCounts = Doubling<16>;

/// The last heartbeat of each Region.
#[derive(Default)]
pub struct Heartbeats {
    read_bytes: ByteCounts,
    written_bytes: ByteCounts,
    read_keys: KeyCounts,
    written_keys: KeyCounts,
    intervals: Sizes,
}

impl Heartbeats {
    pub fn add(&self, region: &RegionRef<'_>) {
        // A Region that has not reported to this leader has no interval.
        let (interval_s @ 1.., flow) = (region.interval_s(), region.flow()) else { return };
        self.intervals.record(interval_s, 1);
        self.read_bytes.record(flow.bytes_read, 1);
        self.written_bytes.record(flow.bytes_written, 1);
        self.read_keys.record(flow.keys_read, 1);
        self.written_keys.record(flow.keys_written, 1);
    }
}

/// The sums of [`Heartbeats`] over all seconds, which only grow, as Prometheus expects of a histogram.
#[derive(Default)]
pub struct RegionSeconds {
    counted_until: Option<Instant>,
    totals: [Option<Tally>; 5],
}

impl RegionSeconds {
    /// Adds the heartbeats once for each second since the last call.
    pub fn write(&mut self, out: &mut Families, heartbeats: &Heartbeats, now: Instant) {
        let until = self.counted_until.get_or_insert(now);
        let seconds = now.saturating_duration_since(*until).as_secs();
        *until += Duration::from_secs(seconds);
        let present = [
            ("pd_scheduler_read_byte_hist", "bytes read in", heartbeats.read_bytes.tally()),
            ("pd_scheduler_write_byte_hist", "bytes written in", heartbeats.written_bytes.tally()),
            ("pd_scheduler_read_key_hist", "keys read in", heartbeats.read_keys.tally()),
            ("pd_scheduler_write_key_hist", "keys written in", heartbeats.written_keys.tally()),
            (
                "pd_scheduler_region_heartbeat_interval_hist",
                "seconds covered by",
                heartbeats.intervals.tally(),
            ),
        ];
        for ((name, what, present), total) in present.into_iter().zip(&mut self.totals) {
            let total = total.get_or_insert_with(|| Tally {
                up_to: present.up_to.iter().map(|(bound, _)| (*bound, 0)).collect(),
                count: 0,
                sum: 0,
            });
            let add =
                |total: &mut u64, value: u64| *total = total.saturating_add(value.saturating_mul(seconds));
            for ((_, total), (_, count)) in total.up_to.iter_mut().zip(present.up_to) {
                add(total, count);
            }
            add(&mut total.count, present.count);
            add(&mut total.sum, present.sum);
            let help = format!("Regions by the {what} their last heartbeat. Each counts once per second.");
            out.histogram(name, &help, total, 1.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_the_number_of_regions_however_often_prometheus_scrapes() {
        let (heartbeats, began) = (Heartbeats::default(), Instant::now());
        heartbeats.intervals.record(60, 3);
        for step_ms in [400, 1_500, 30_000] {
            let (mut totals, mut out) = (RegionSeconds::default(), Families::default());
            for ms in (0..=60_000).step_by(step_ms) {
                out = Families::default();
                totals.write(&mut out, &heartbeats, began + Duration::from_millis(ms));
            }
            let text = out.into_text();
            assert!(text.contains("interval_hist_bucket{le=\"64\"} 180\n"), "{step_ms}: {text}");
        }
    }
}
