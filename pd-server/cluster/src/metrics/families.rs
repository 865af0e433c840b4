//! Builds `prometheus` metric families from values that are read at scrape time.

use std::collections::HashMap;

use prometheus::TextEncoder;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType};
use raft_core::Tally;

/// Metric families: each has a name, a help text and its samples.
#[derive(Debug, Default)]
pub struct Families(pub(super) Vec<MetricFamily>);

impl Families {
    /// Begins a family of gauges, or continues the one with this name.
    pub fn gauges(&mut self, name: &str, help: &str) -> Family<'_> {
        self.family(name, help, MetricType::GAUGE)
    }

    pub fn counters(&mut self, name: &str, help: &str) -> Family<'_> {
        self.family(name, help, MetricType::COUNTER)
    }

    pub fn histograms(&mut self, name: &str, help: &str) -> Family<'_> {
        self.family(name, help, MetricType::HISTOGRAM)
    }

    /// Adds families with other names.
    pub fn append(&mut self, other: Families) {
        self.0.extend(other.0);
    }

    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: f64) {
        self.gauges(name, help).put(&[], value);
    }

    /// Adds a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: f64) {
        self.counters(name, help).put(&[], value);
    }

    /// Adds a histogram without labels. `unit` converts the counted values to the exported unit.
    pub fn histogram(&mut self, name: &str, help: &str, tally: &Tally, unit: f64) {
        self.histograms(name, help).tally(&[], tally, unit);
    }

    /// The text format. The encoder rejects a family without samples, so those are left out.
    pub fn into_text(mut self) -> String {
        self.0.retain(|family| !family.get_metric().is_empty());
        TextEncoder.encode_to_string(&self.0).expect("each family has a name and samples")
    }

    fn family(&mut self, name: &str, help: &str, kind: MetricType) -> Family<'_> {
        let at = self.0.iter().position(|family| family.name() == name).unwrap_or_else(|| {
            let mut family = MetricFamily::default();
            family.set_name(name.to_owned());
            family.set_help(help.to_owned());
            family.set_field_type(kind);
            self.0.push(family);
            self.0.len() - 1
        });
        Family(self.0[at].mut_metric())
    }
}

pub struct Family<'a>(&'a mut Vec<Metric>);

impl Family<'_> {
    /// Adds the value of a counter or gauge.
    pub fn put(&mut self, labels: &[(&str, &str)], value: f64) {
        let (mut counter, mut gauge) = (Counter::default(), Gauge::default());
        counter.set_value(value);
        gauge.set_value(value);
        let metric = self.add(labels);
        // The encoder reads the one that the family's type names.
        metric.set_counter(counter);
        metric.set_gauge(gauge);
    }

    /// Adds a histogram. `unit` converts the counted values to the exported unit.
    pub fn tally(&mut self, labels: &[(&str, &str)], tally: &Tally, unit: f64) {
        let bucket = |(bound, count): &(u64, u64)| {
            let mut bucket = Bucket::default();
            // Nine digits: 62.5 us must not become 0.000062500000001 s.
            bucket.set_upper_bound((*bound as f64 * unit * 1e9).round() / 1e9);
            bucket.set_cumulative_count(*count);
            bucket
        };
        let mut histogram = Histogram::default();
        histogram.set_bucket(tally.up_to.iter().map(bucket).collect());
        histogram.set_sample_count(tally.count);
        histogram.set_sample_sum(tally.sum as f64 * unit);
        self.add(labels).set_histogram(histogram);
    }

    fn add(&mut self, labels: &[(&str, &str)]) -> &mut Metric {
        let pair = |(name, value): &(&str, &str)| {
            let mut pair = LabelPair::default();
            pair.set_name((*name).to_owned());
            pair.set_value((*value).to_owned());
            pair
        };
        self.0.push_mut(Metric::from_label(labels.iter().map(pair).collect()))
    }
}

/// Reads lock-free counters at each scrape.
pub(super) struct CounterReader<F> {
    descs: Vec<Desc>,
    read: F,
}

impl<F: Fn(&mut Families)> CounterReader<F> {
    /// `read` must begin the same families each time: the registry learns their names from a first reading.
    pub(super) fn new(read: F) -> prometheus::Result<Self> {
        let mut families = Families::default();
        read(&mut families);
        let desc = |family: &MetricFamily| {
            Desc::new(family.name().to_owned(), family.help().to_owned(), Vec::new(), HashMap::new())
        };
        Ok(Self { descs: families.0.iter().map(desc).collect::<Result<_, _>>()?, read })
    }
}

impl<F: Fn(&mut Families) + Send + Sync> Collector for CounterReader<F> {
    fn desc(&self) -> Vec<&Desc> {
        self.descs.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut families = Families::default();
        (self.read)(&mut families);
        families.0
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use raft_core::Durations;

    use super::*;

    #[test]
    fn the_text_is_valid_whatever_a_label_holds() {
        let mut families = Families::default();
        let mut family = families.gauges("a_b", "Help.");
        family.put(&[], 1.5);
        family.put(&[("x", "say \"a\\b\"\nc"), ("y", "")], 3.0);
        families.counters("empty", "Has no samples.");
        let times = Durations::default();
        times.record_time(Duration::from_millis(3), 2);
        families.histogram("t_seconds", "Times.", &times.tally(), 1e-9);
        let text = families.into_text();
        let start = "# HELP a_b Help.\n# TYPE a_b gauge\na_b 1.5\na_b{x=\"say \\\"a\\\\b\\\"\\nc\",y=\"\"} 3\n\
                     # HELP t_seconds Times.\n# TYPE t_seconds histogram\nt_seconds_bucket{le=\"0.0000625\"} 0\n";
        assert!(text.starts_with(start), "{text}");
        for line in [
            "t_seconds_bucket{le=\"0.002\"} 0",
            "t_seconds_bucket{le=\"0.004\"} 2",
            "t_seconds_bucket{le=\"8.192\"} 2",
            "t_seconds_bucket{le=\"+Inf\"} 2",
            "t_seconds_sum 0.006",
            "t_seconds_count 2",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is missing in\n{text}");
        }
    }
}
