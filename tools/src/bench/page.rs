//! Writes the comparison with tikv/pd into the manual, so that nobody copies a figure by hand or leaves out a
//! lost one.

use std::path::Path;

use anyhow::{Context, Result};
use input::number_text::grouped;

use super::labels::{self, COMPARED};
use super::report::short;

/// The README repeats this many of the first rows.
const README_ROWS: usize = 4;
const HEADER: &str = "| | pd-rs | tikv/pd |\n|---|---:|---:|\n";

/// The medians of one figure.
pub(super) struct Compared {
    pub name: &'static str,
    pub ours: f64,
    pub theirs: f64,
    pub is_lost: bool,
}

pub(super) fn write(figures: &[Compared]) -> Result<()> {
    let rows = rows(figures)?;
    for (page, rows) in [("README.md", &rows[..README_ROWS]), ("docs/performance.md", &rows)] {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page);
        let text = with_table(&std::fs::read_to_string(&path)?, rows);
        std::fs::write(
            path,
            text.with_context(|| format!("{page} has no table that begins with\n{HEADER}"))?,
        )?;
    }
    Ok(())
}

/// The usual rows, and then every other figure in which tikv/pd is better.
fn rows(figures: &[Compared]) -> Result<Vec<String>> {
    let row = |label: &str, figure: &Compared| {
        let mark = if figure.is_lost { "**" } else { "" };
        format!("| {label} | {} | {mark}{}{mark} |\n", in_full(figure.ours), in_full(figure.theirs))
    };
    let mut rows = Vec::new();
    for &(name, label) in COMPARED {
        let figure = figures.iter().find(|figure| figure.name == name);
        rows.push(row(label, figure.with_context(|| format!("--write needs {name} of both servers"))?));
    }
    let lost = figures.iter().filter(|it| it.is_lost && COMPARED.iter().all(|(name, _)| *name != it.name));
    rows.extend(lost.map(|figure| row(labels::of(figure.name).unwrap_or(figure.name), figure)));
    Ok(rows)
}

/// Like [`short`], but without `k` and `M`, which are confusing beside a unit such as ms.
fn in_full(value: f64) -> String {
    let step = match value {
        1e6.. => 1e4,
        1e4.. => 1e2,
        1e3.. => 1.0,
        _ => return short(value),
    };
    grouped(((value / step).round() * step) as u64)
}

fn with_table(page: &str, rows: &[String]) -> Option<String> {
    let (before, rest) = page.split_once(HEADER)?;
    let after: String = rest.split_inclusive('\n').skip_while(|line| line.starts_with('|')).collect();
    Some(format!("{before}{HEADER}{}{after}", rows.concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_figure_is_always_shown_and_a_missing_one_is_an_error() {
        let figure = |name, is_lost| Compared { name, ours: 12_549.0, theirs: 1.0, is_lost };
        let mut figures: Vec<Compared> = COMPARED.iter().map(|(name, _)| figure(name, false)).collect();
        figures.extend([figure("won", false), figure("list_1m_seconds", true)]);
        let rows = rows(&figures).unwrap();
        let page = with_table(&format!("a\n\n{HEADER}| old | 1 | 1 |\n\nb\n"), &rows[COMPARED.len()..]);
        assert_eq!(
            page.unwrap(),
            format!("a\n\n{HEADER}| time to list all Regions, s | 12,500 | **1.00** |\n\nb\n")
        );
        assert!(super::rows(&figures[1..]).is_err());
    }
}
