//! Writes the comparison with tikv/pd into the manual, so that nobody copies a figure by hand or leaves out a
//! lost one.

use std::path::Path;

use anyhow::{Context, Result};
use input::number_text::grouped;

use super::report::short;

/// The figures that are always shown, with their descriptions.
const ROWS: [(&str, &str); 16] = [
    ("sql_pause_ms", "SQL pause when the leader is killed, ms"),
    ("bytes_per_region_1m", "memory per Region, bytes"),
    ("heartbeats_unchanged", "unchanged heartbeats per CPU second"),
    ("tso_requests_pipelined", "timestamp requests per CPU second, pipelined"),
    ("tso_requests_closed_loop", "the same, one at a time on 64 streams"),
    ("tso_closed_loop_p99_ms", "their p99 latency, ms"),
    ("failover_tso_ms", "timestamp gap when the leader is killed, ms"),
    ("heartbeats_new", "heartbeats of new Regions per CPU second"),
    ("get_region", "`GetRegion` per CPU second"),
    ("call_scan_regions_ms", "scan of 1,000 Regions, CPU ms"),
    ("call_stores_ms", "list of 200 stores, CPU ms"),
    ("rules_bundle_40k_ms", "placement change among 40,000 tables, ms"),
    ("flood_lookups_ms", "p99 of timestamps beside a flood of lookups, ms"),
    ("flood_lists_ms", "the same beside lists of all Regions, ms"),
    ("etcd_put_per_s", "etcd puts per CPU second"),
    ("etcd_watch_events_per_s", "etcd watch events per CPU second"),
];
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
    for (name, label) in ROWS {
        let figure = figures.iter().find(|figure| figure.name == name);
        rows.push(row(label, figure.with_context(|| format!("--write needs {name} of both servers"))?));
    }
    let lost = figures.iter().filter(|it| it.is_lost && ROWS.iter().all(|(name, _)| *name != it.name));
    rows.extend(lost.map(|figure| row(&format!("`{}`", figure.name), figure)));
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
        let mut figures: Vec<Compared> = ROWS.iter().map(|(name, _)| figure(name, false)).collect();
        figures.extend([figure("won", false), figure("lost", true)]);
        let rows = rows(&figures).unwrap();
        let page = with_table(&format!("a\n\n{HEADER}| old | 1 | 1 |\n\nb\n"), &rows[ROWS.len()..]);
        assert_eq!(page.unwrap(), format!("a\n\n{HEADER}| `lost` | 12,500 | **1.00** |\n\nb\n"));
        assert!(super::rows(&figures[1..]).is_err());
    }
}
