//! `make simulate`: plays scenarios and says whether the planner passes them. Two runs print the same.

mod dump;
mod play;
mod plot;
mod scenario;

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use serde_json::{Value, json};

pub use play::{Played, play};
pub use scenario::Scenario;

/// Plays scenarios of `tools/scenarios` with the planner, simulated stores and simulated time.
#[derive(Debug, Parser)]
#[command(name = "simulate")]
struct SimulateArguments {
    /// Scenario names or paths of TOML files [default: all scenarios]
    #[arg(value_name = "CASE")]
    cases: Vec<String>,
    /// Determines the order in which the planner visits equal Regions
    #[arg(long, value_name = "N", default_value_t = 7)]
    seed: u64,
    /// Start with a copy of a live cluster: the directory that `pd-ctl snapshot dump` writes
    #[arg(long, value_name = "DIR", requires = "cases")]
    cluster: Option<PathBuf>,
    /// Directory for result.json and the plots
    #[arg(long, value_name = "DIR", default_value = "target/simulate")]
    output: PathBuf,
}

/// The directory of the scenarios.
#[must_use]
pub fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios")
}

/// The scenarios in the directory, ordered by name.
///
/// # Errors
///
/// The directory cannot be read.
pub fn all() -> Result<Vec<PathBuf>> {
    let directory = directory();
    let entries = fs::read_dir(&directory).with_context(|| directory.display().to_string())?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    paths.sort();
    Ok(paths)
}

/// The name of a scenario is that of its file.
#[must_use]
pub fn name(path: &Path) -> String {
    path.file_stem().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
}

/// The line of a scenario in the table, and one line for each condition that does not hold.
#[must_use]
pub fn row(name: &str, played: &Played) -> String {
    let result = if played.problems.is_empty() { "passed" } else { "FAILED" };
    let gib = |bytes: u64| bytes as f64 / f64::from(1 << 30);
    let mut row = format!(
        "{name:<28} {result:<7} {:>6} {:>9} {:>9.1} {:>9.1} {:>8} {:>8} {:>9}",
        played.seconds,
        played.replicas,
        gib(played.moved_bytes),
        gib(played.least_bytes),
        played.returned,
        played.transfers,
        played.operators
    );
    for problem in &played.problems {
        let _ = write!(row, "\n    {problem}");
    }
    row
}

pub fn main() -> ExitCode {
    match work(&SimulateArguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns true if all scenarios have passed.
fn work(arguments: &SimulateArguments) -> Result<bool> {
    let cases = if arguments.cases.is_empty() {
        all()?
    } else {
        arguments.cases.iter().map(|case| found(case)).collect::<Result<_>>()?
    };
    fs::create_dir_all(&arguments.output).with_context(|| arguments.output.display().to_string())?;
    println!(
        "{:<28} {:<7} {:>6} {:>9} {:>9} {:>9} {:>8} {:>8} {:>9}",
        "case", "result", "s", "replicas", "GiB", "least GiB", "returned", "leaders", "operators"
    );
    let mut results = Vec::new();
    let mut has_passed = true;
    for path in cases {
        let name = name(&path);
        let scenario = Scenario::read(&path)?;
        let played = play(&scenario, arguments.seed, arguments.cluster.as_deref())
            .with_context(|| format!("scenario {name}"))?;
        println!("{}", row(&name, &played));
        has_passed &= played.problems.is_empty();
        let plot = plot::plot(&format!("{name}: {}", scenario.about), &played);
        fs::write(arguments.output.join(format!("{name}.svg")), plot)?;
        results.push(result(&name, &scenario.about, &played));
    }
    let file = arguments.output.join("result.json");
    fs::write(&file, serde_json::to_string_pretty(&results)?)?;
    println!("result.json and one plot per case are in {}", arguments.output.display());
    Ok(has_passed)
}

/// The file of a scenario that a user names.
fn found(case: &str) -> Result<PathBuf> {
    let path = PathBuf::from(case);
    if path.extension().is_some() {
        return Ok(path);
    }
    let path = directory().join(format!("{case}.toml"));
    ensure!(path.exists(), "there is no scenario {case}: tools/scenarios has them all");
    Ok(path)
}

fn result(name: &str, about: &str, played: &Played) -> Value {
    json!({
        "case": name,
        "about": about,
        "passed": played.problems.is_empty(),
        "problems": played.problems,
        "seconds": played.seconds,
        "replicas": played.replicas,
        "replicas-returned": played.returned,
        "moved-bytes": played.moved_bytes,
        "least-bytes": played.least_bytes,
        "leader-transfers": played.transfers,
        "operators": played.operators,
    })
}
