//! Writes values that are read at scrape time in the text format of Prometheus. A scrape can have 100,000
//! samples, so each becomes text immediately, without an allocation of its own.

use std::fmt::Write;

use prometheus::{Registry, TextEncoder};
use raft_core::Tally;

/// Metric families: each has a name, a help text and its samples.
#[derive(Debug, Default)]
pub struct Families(Vec<FamilyText>);

#[derive(Debug)]
struct FamilyText {
    name: String,
    text: String,
    has_samples: bool,
}

impl Families {
    /// Reads the counters of a registry, which leaves out families without samples.
    pub(super) fn of(registry: &Registry) -> Self {
        let families = registry.gather().into_iter().map(|family| FamilyText {
            name: family.name().to_owned(),
            text: TextEncoder.encode_to_string(&[family]).expect("each family has a name and samples"),
            has_samples: true,
        });
        Self(families.collect())
    }

    /// Begins a family of gauges, or continues the one with this name.
    pub fn gauges(&mut self, name: &str, help: &str) -> Family<'_> {
        self.family(name, help, "gauge")
    }

    pub fn counters(&mut self, name: &str, help: &str) -> Family<'_> {
        self.family(name, help, "counter")
    }

    pub fn histograms(&mut self, name: &str, help: &str) -> Family<'_> {
        self.family(name, help, "histogram")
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

    /// The text format. Families without samples are left out.
    pub fn into_text(mut self) -> String {
        self.0.retain(|family| family.has_samples);
        let mut text = String::with_capacity(self.0.iter().map(|family| family.text.len()).sum());
        text.extend(self.0.into_iter().map(|family| family.text));
        text
    }

    fn family(&mut self, name: &str, help: &str, kind: &str) -> Family<'_> {
        let at = self.0.iter().position(|family| family.name == name).unwrap_or_else(|| {
            let help = help.replace('\\', "\\\\").replace('\n', "\\n");
            let text = format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
            self.0.push(FamilyText { name: name.to_owned(), text, has_samples: false });
            self.0.len() - 1
        });
        Family(&mut self.0[at])
    }
}

pub struct Family<'a>(&'a mut FamilyText);

impl Family<'_> {
    /// Adds the value of a counter or gauge.
    pub fn put(&mut self, labels: &[(&str, &str)], value: f64) {
        self.sample("", labels, value);
    }

    /// Adds a histogram. `unit` converts the counted values to the exported unit.
    pub fn tally(&mut self, labels: &[(&str, &str)], tally: &Tally, unit: f64) {
        // Nine digits: 62.5 us must not become 0.000062500000001 s.
        let text = |bound: u64| ((bound as f64 * unit * 1e9).round() / 1e9).to_string();
        let buckets = tally.up_to.iter().map(|(bound, count)| (text(*bound), *count));
        for (bound, count) in buckets.chain([("+Inf".to_owned(), tally.count)]) {
            self.sample("_bucket", &[labels, &[("le", &bound)]].concat(), count as f64);
        }
        self.sample("_sum", labels, tally.sum as f64 * unit);
        self.sample("_count", labels, tally.count as f64);
    }

    fn sample(&mut self, suffix: &str, labels: &[(&str, &str)], value: f64) {
        let FamilyText { name, text, has_samples } = self.0;
        *has_samples = true;
        text.extend([name, suffix]);
        for (at, (label, value)) in labels.iter().enumerate() {
            text.extend([if at == 0 { "{" } else { "," }, label, "=\""]);
            push_escaped(text, value);
            text.push('"');
        }
        let end = if labels.is_empty() { "" } else { "}" };
        // A string accepts every write.
        let _ = writeln!(text, "{end} {value}");
    }
}

fn push_escaped(text: &mut String, value: &str) {
    for character in value.chars() {
        match character {
            '\\' | '"' => text.extend(['\\', character]),
            '\n' => text.push_str("\\n"),
            _ => text.push(character),
        }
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
