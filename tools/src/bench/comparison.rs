//! Compares this build with another `pd-server` or with tikv/pd. The two run in turn, so that both see the
//! same machine.

use std::num::NonZeroUsize;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use testkit::cluster::binaries;

use super::page::{self, Compared};
use super::plan::COMPARED_REGIONS;
use super::report::{self, Figure, FigureTarget, Results, short};
use super::{BenchPlan, OF_HEALTH, labels, of_servers};

/// A median that differs by more than this is marked, in percent.
const EQUAL_PERCENT_MAX: f64 = 5.0;
/// The figures that are compared with an older build unless the plan names others. Every released version can
/// be measured in them.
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
/// tikv/pd has neither our Region file nor our web page, knows no Region's leader after a restart, and cannot
/// create a keyspace with a given ID.
const NOT_IN_TIKV_PD: &[&str] = &["region_disk_bytes", "dashboard_tso_ms", "cold_start_1m_ms", "large_"];
/// These loads take long, so a comparison with tikv/pd includes them only if the plan names them.
const SLOW: &[&str] = &["etcd_join_1gb", "etcd_leases", "tls_tso_", "tls_connection"];
/// The figures whose fixed targets are shown. Those of the others say nothing about how two servers compare.
const WITH_TARGET: [&str; 4] = ["rules_", "etcd_put_times_etcd", "etcd_watch_events_times_etcd", "large_"];

/// One of the two servers, with the results of all its runs.
struct Side {
    name: &'static str,
    version: String,
    plan: BenchPlan,
    results: Results,
}

/// Measures both servers `runs` times, and prints the medians. Fails afterwards if this build has failed a
/// load.
pub async fn compare(plan: &BenchPlan, other: &Path, runs: NonZeroUsize, writes_page: bool) -> Result<()> {
    let other = other.canonicalize().with_context(|| format!("--beside {}", other.display()))?;
    let mut sides = sides(plan.clone(), &other)?;
    ensure!(!writes_page || sides[0].plan.is_tikv_pd, "--write needs tikv/pd as the program of --beside");
    for run in 1..=runs.get() {
        for side in &mut sides {
            println!("run {run} of {runs}: {}", side.name);
            let Results { figures, failures } = Box::pin(of_servers(&side.plan)).await;
            side.results.figures.extend(figures.into_iter().filter(|figure| side.plan.wants(figure.name)));
            side.results.failures.extend(failures.iter().map(|failure| format!("run {run}, {failure}")));
        }
    }
    let [other, this] = &sides;
    print(other, this);
    for failure in &other.results.failures {
        println!("{} has failed: {failure}", other.name);
    }
    report::ensure_none_failed(&this.results.failures)?;
    if writes_page { page::write(&compared(other, this)) } else { Ok(()) }
}

/// The figures that both servers have.
fn compared(other: &Side, this: &Side) -> Vec<Compared> {
    let mut all: Vec<Compared> = Vec::new();
    for &Figure { name, target, .. } in &this.results.figures {
        let spreads = [other, this].map(|side| Spread::of(&side.results.figures, name));
        if let [Some(theirs), Some(ours)] = spreads
            && all.iter().all(|known| known.name != name)
        {
            let is_lost = verdict(target, theirs, ours).contains("worse");
            all.push(Compared { name, ours: ours.median, theirs: theirs.median, is_lost });
        }
    }
    all
}

/// Returns the other server and this build, each with the loads that it gets.
fn sides(mut plan: BenchPlan, program: &Path) -> Result<[Side; 2]> {
    let other_version = version(program)?;
    let is_tikv_pd = other_version.starts_with("Release Version:");
    let own_features = [NOT_IN_TIKV_PD, OF_HEALTH].concat();
    if is_tikv_pd {
        plan.usual_regions = COMPARED_REGIONS;
    }
    if plan.only.is_empty() && is_tikv_pd {
        plan.without = [own_features.as_slice(), SLOW].concat();
    } else if plan.only.is_empty() {
        plan.only = COMPARED.map(String::from).to_vec();
        plan.only.push(super::sql_pause::NAME.into());
    }
    let mut other = BenchPlan { server: Some(program.into()), is_tikv_pd, ..plan.clone() };
    if is_tikv_pd {
        other.without.extend(own_features);
        // Loading this many rules into tikv/pd would lengthen every run.
        other.without.push("_100k_");
    }
    let side = |name, version, plan| Side { name, version, plan, results: Results::default() };
    Ok([
        side(if is_tikv_pd { "tikv/pd" } else { "other server" }, other_version, other),
        side("this build", version(&binaries::pd_server()?)?, plan),
    ])
}

fn version(program: &Path) -> Result<String> {
    let command = format!("{} --version", program.display());
    let output = Command::new(program).arg("--version").output().context(command.clone())?;
    ensure!(output.status.success(), "{command} has failed: {}", binaries::printed(&output));
    Ok(binaries::printed(&output).lines().next().unwrap_or_default().to_owned())
}

fn print(other: &Side, this: &Side) {
    println!("{}: {}; {}: {}", other.name, other.version, this.name, this.version);
    println!("Values are medians (lowest to highest), and the ratio is {} / {}.", this.name, other.name);
    println!("{:<32} {:>30} {:>30} {:>8} {:>16}", "name", other.name, this.name, "ratio", "target");
    let mut printed = Vec::new();
    for figure in this.results.figures.iter().chain(&other.results.figures) {
        if !printed.contains(&figure.name) {
            printed.push(figure.name);
            println!("{}", row(figure, other, this).trim_end());
        }
    }
}

fn row(&Figure { name, target, .. }: &Figure, other: &Side, this: &Side) -> String {
    let [before, after] = [other, this].map(|side| Spread::of(&side.results.figures, name));
    let cell = |side: &Side, spread: Option<Spread>| match spread {
        Some(spread) => spread.text(),
        None => if side.plan.wants(name) { "failed" } else { "not run" }.to_owned(),
    };
    let both = before.zip(after);
    let ratio =
        both.filter(|(before, _)| before.median > 0.0).map(|(before, after)| after.median / before.median);
    let verdict = both.map_or("", |(before, after)| verdict(target, before, after));
    let has_target = match target {
        FigureTarget::TimesTikvPd(_) => other.plan.is_tikv_pd,
        _ => WITH_TARGET.iter().any(|prefix| name.starts_with(prefix)),
    };
    let judged =
        after.filter(|_| has_target).map(|after| target.judge(after.median, before.map(|it| it.median)));
    let (target, missed) = judged.unwrap_or_default();
    let (before, after, ratio) =
        (cell(other, before), cell(this, after), ratio.map(short).unwrap_or_default());
    let label = labels::of(name).unwrap_or_default();
    format!("{name:<32} {before:>30} {after:>30} {ratio:>8} {target:>16}  {label}{verdict}{missed}")
}

/// The values of one figure in all runs of one server.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Spread {
    lowest: f64,
    median: f64,
    highest: f64,
}

impl Spread {
    fn of(figures: &[Figure], name: &str) -> Option<Spread> {
        let named = figures.iter().filter(|figure| figure.name == name);
        let mut values: Vec<f64> = named.map(|figure| figure.value).collect();
        values.sort_by(f64::total_cmp);
        Some(Spread { lowest: *values.first()?, median: values[values.len() / 2], highest: *values.last()? })
    }

    fn text(&self) -> String {
        format!("{} ({} to {})", short(self.median), short(self.lowest), short(self.highest))
    }
}

/// Says how `after` compares with `before`. The target shows whether more is better.
fn verdict(target: FigureTarget, before: Spread, after: Spread) -> &'static str {
    if (after.median - before.median).abs() <= before.median.abs() * EQUAL_PERCENT_MAX / 100.0 {
        ""
    } else if (after.median > before.median) == matches!(target, FigureTarget::AtLeast(_)) {
        "  better"
    } else if after.lowest <= before.highest && before.lowest <= after.highest {
        "  worse, within the spread"
    } else {
        "  worse"
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Returns the words of a row, for the values of tikv/pd and of this build.
    fn words(target: FigureTarget, values: [&[f64]; 2]) -> String {
        let figure = |&value: &f64| Figure { name: "x", value, unit: "", target };
        let plan = BenchPlan { is_tikv_pd: true, ..BenchPlan::new(None, Duration::ZERO, Vec::new(), None) };
        let [other, this] = values.map(|values| {
            let results = Results { figures: values.iter().map(figure).collect(), failures: Vec::new() };
            Side { name: "", version: String::new(), plan: plan.clone(), results }
        });
        row(&figure(&0.0), &other, &this).split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_lower_rate_and_a_longer_time_are_both_worse() {
        let rate = words(FigureTarget::AtLeast(1.0), [&[9.0, 2.0, 4.0], &[3.0]]);
        assert_eq!(rate, "x 4.00 (2.00 to 9.00) 3.00 (3.00 to 3.00) 0.750 worse, within the spread");
        assert!(words(FigureTarget::AtMost(1.0), [&[4.0], &[5.0]]).ends_with("1.25 worse"));
    }

    #[test]
    fn a_better_figure_can_miss_its_target_and_a_failure_of_tikv_pd_is_shown() {
        let half = FigureTarget::TimesTikvPd(0.5);
        assert!(words(half, [&[4.0], &[3.0]]).ends_with("<= 0.5 x tikv/pd better target missed"));
        assert!(words(half, [&[4.0], &[2.0]]).ends_with("better"));
        assert_eq!(words(half, [&[], &[2.0]]), "x failed 2.00 (2.00 to 2.00) <= 0.5 x tikv/pd");
    }
}
