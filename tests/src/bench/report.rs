//! Output of the results: a table for people, and `target/bench.json` for programs.

use std::path::Path;
use std::{fs, io};

use serde::Serialize;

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
}

impl Figure {
    /// The p99 latency of timestamps under some other load.
    pub fn tso_p99(name: &'static str, ms: f64) -> Figure {
        Figure { name, value: ms, unit: "ms, p99 of timestamps", target: FigureTarget::Lowest }
    }
}

pub fn print(figures: &[Figure]) {
    println!("{:<26} {:>14} {:>14}  {:<24}", "name", "value", "target", "unit");
    for &Figure { name, value, unit, target } in figures {
        let (target, is_reached) = match target {
            FigureTarget::AtLeast(want) => (format!(">= {}", short(want)), value >= want),
            FigureTarget::AtMost(want) => (format!("<= {}", short(want)), value <= want),
            FigureTarget::Lowest => (String::new(), true),
        };
        let verdict = if is_reached { "" } else { "  target missed" };
        println!("{name:<26} {:>14} {target:>14}  {unit}{verdict}", short(value));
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
        v => format!("{v:.2}"),
    }
}
