//! Compares this build with another `pd-server` or with tikv/pd. The two run in turn, so that both see the same machine.

use std::num::NonZeroUsize;
use std::path::Path;

use anyhow::{Context, Result};

use super::report::{Figure, FigureTarget, short};
use super::{BenchPlan, of_servers};

/// A median that is worse by more than this is marked, in percent.
const WORSE_PERCENT_MAX: f64 = 5.0;
/// The figures that are compared unless the plan names others. Every released version can be measured in them.
const COMPARED: [&str; 9] = [
    "tso_requests_pipelined",
    "tso_requests_closed_loop",
    "tso_timestamps",
    "heartbeats_",
    "bytes_per_region_1m",
    "list_1m_seconds",
    "get_region",
    "query_region",
    "http_store_per_s",
];

/// Measures both servers `runs` times, and prints the medians.
pub async fn compare(plan: &BenchPlan, other: &Path, runs: NonZeroUsize) -> Result<()> {
    let other = other.canonicalize().with_context(|| format!("--beside {}", other.display()))?;
    let mut plan = plan.clone();
    if plan.only.is_empty() {
        plan.only = COMPARED.map(String::from).to_vec();
    }
    let (mut before, mut after) = (Vec::new(), Vec::new());
    for run in 1..=runs.get() {
        for (server, figures) in [(Some(other.clone()), &mut before), (None, &mut after)] {
            println!(
                "run {run} of {runs}: {}",
                if server.is_some() { "the other server" } else { "this build" }
            );
            plan.server = server;
            figures.extend(Box::pin(of_servers(&plan)).await?);
        }
    }
    println!("{:<26} {:>32} {:>32} {:>8}", "name", "other server", "this build", "better");
    for figure in after[..after.len() / runs].iter().filter(|figure| plan.wants(figure.name)) {
        let (before, after) = (Spread::of(&before, figure.name), Spread::of(&after, figure.name));
        let better = better_percent(figure.target, before.median, after.median);
        let mark = if better < -WORSE_PERCENT_MAX { "  worse" } else { "" };
        println!("{:<26} {:>32} {:>32} {better:>+6.0} %{mark}", figure.name, before.text(), after.text());
    }
    Ok(())
}

/// The values of one figure in all runs of one build.
#[derive(Debug, PartialEq)]
struct Spread {
    lowest: f64,
    median: f64,
    highest: f64,
}

impl Spread {
    fn of(figures: &[Figure], name: &str) -> Spread {
        let named = figures.iter().filter(|figure| figure.name == name);
        let mut values: Vec<f64> = named.map(|figure| figure.value).collect();
        values.sort_by(f64::total_cmp);
        Spread { lowest: values[0], median: values[values.len() / 2], highest: values[values.len() - 1] }
    }

    fn text(&self) -> String {
        format!("{} ({} to {})", short(self.median), short(self.lowest), short(self.highest))
    }
}

/// Negative if `after` is worse. The target shows whether more is better.
fn better_percent(target: FigureTarget, before: f64, after: f64) -> f64 {
    let gain = match target {
        FigureTarget::AtLeast(_) => after - before,
        FigureTarget::AtMost(_) | FigureTarget::Lowest => before - after,
    };
    if gain == 0.0 { 0.0 } else { 100.0 * gain / before }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_rate_and_a_longer_time_are_both_worse() {
        let target = FigureTarget::AtLeast(1.0);
        let runs = [("rate", 9.0), ("time", 1.0), ("rate", 2.0), ("rate", 4.0)];
        let figures = runs.map(|(name, value)| Figure { name, value, unit: "", target });
        assert_eq!(Spread::of(&figures, "rate"), Spread { lowest: 2.0, median: 4.0, highest: 9.0 });
        assert_eq!(better_percent(target, 4.0, 3.0), -25.0);
        assert_eq!(better_percent(FigureTarget::AtMost(1.0), 4.0, 5.0), -25.0);
    }
}
