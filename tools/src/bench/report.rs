//! Output of the results: a table for people, and `target/bench.json` for programs.

use std::path::Path;
use std::{fs, io};

use anyhow::{Result, ensure};
use serde::Serialize;

use super::labels;

#[derive(Clone, Debug, Serialize)]
pub struct Figure {
    /// Name of the figure. It must not change, so that results stay comparable.
    pub name: &'static str,
    pub value: f64,
    pub unit: &'static str,
    /// Value that the design requires, in the same unit.
    #[serde(skip)]
    pub target: FigureTarget,
}

#[derive(Clone, Copy, Debug)]
pub enum FigureTarget {
    AtLeast(f64),
    AtMost(f64),
    /// Lower is better, but the figure is only meaningful in comparison with another server.
    Lowest,
    /// At most this many times the value of tikv/pd.
    TimesTikvPd(f64),
}

impl FigureTarget {
    /// Returns the target as text, and a mark if `value` misses it.
    pub fn judge(self, value: f64, of_tikv_pd: Option<f64>) -> (String, &'static str) {
        let (text, is_reached) = match self {
            FigureTarget::AtLeast(want) => (format!(">= {}", short(want)), value >= want),
            FigureTarget::AtMost(want) => (format!("<= {}", short(want)), value <= want),
            FigureTarget::Lowest => (String::new(), true),
            FigureTarget::TimesTikvPd(times) => {
                (format!("<= {times} x tikv/pd"), of_tikv_pd.is_none_or(|other| value <= times * other))
            }
        };
        (text, if is_reached { "" } else { "  target missed" })
    }
}

/// The figures of a server, and the reasons why loads have failed. A failure does not affect the loads after
/// it.
#[derive(Default)]
pub struct Results {
    pub figures: Vec<Figure>,
    pub failures: Vec<String>,
}

impl Results {
    pub fn add(&mut self, load: &str, outcome: Result<impl IntoIterator<Item = Figure>>) {
        let outcome = outcome.map(|figures| self.figures.extend(figures));
        self.check(load, outcome);
    }

    pub fn check(&mut self, load: &str, outcome: Result<()>) {
        if let Err(error) = outcome {
            println!("  {load} failed: {error:#}");
            self.failures.push(format!("{load}: {error:#}"));
        }
    }
}

pub fn ensure_none_failed(failures: &[String]) -> Result<()> {
    ensure!(failures.is_empty(), "this build has failed:\n  {}", failures.join("\n  "));
    Ok(())
}

impl Figure {
    /// The p99 latency of timestamps under some other load.
    pub fn tso_p99(name: &'static str, ms: f64) -> Figure {
        Figure { name, value: ms, unit: "ms, p99 of timestamps", target: FigureTarget::Lowest }
    }
}

pub fn print(figures: &[Figure]) {
    println!("{:<32} {:>14} {:>16}  {:<24}", "name", "value", "target", "meaning");
    for &Figure { name, value, unit, target } in figures {
        let (target, verdict) = target.judge(value, None);
        let meaning = labels::of(name).unwrap_or(unit);
        println!("{name:<32} {:>14} {target:>16}  {meaning}{verdict}", short(value));
    }
}

pub fn write(figures: &[Figure], path: &Path) -> io::Result<()> {
    fs::write(path, serde_json::to_vec_pretty(figures)?)
}

/// Formats a number with about three significant digits, and with k or M.
pub fn short(value: f64) -> String {
    match value {
        v if v >= 1e6 => format!("{:.2} M", v / 1e6),
        v if v >= 1e4 => format!("{:.1} k", v / 1e3),
        v if v >= 100.0 => format!("{v:.0}"),
        v if v > 0.0 && v < 1.0 => format!("{v:.3}"),
        v => format!("{v:.2}"),
    }
}
