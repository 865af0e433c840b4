//! The command line of `make power-cuts`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use clap::{Parser, ValueEnum};
use testkit::external;

use super::{CutOperation, CutPlan, CutReport, NameSyncs, cut_power, run};

/// Simulates power cuts of members and stores from a record of their file operations, and checks that no
/// acknowledged data is lost.
#[derive(Debug, Parser)]
#[command(name = "power-cuts")]
pub struct PowerCutArguments {
    /// Determines when the power is cut and which unsynced data survives
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// Number of power cuts, spread over the operations
    #[arg(long, value_name = "N", default_value_t = 210)]
    cuts: usize,
    /// Run only these operations
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    operation: Vec<CutOperation>,
    /// How file names become durable
    #[arg(long, value_name = "MODEL", default_value = "strict")]
    names: NameSyncs,
    /// Ignore syncs of these paths, to show that the checks find a missing sync: `store-1/data/*`, `*/` for
    /// all directories, or `each` for one path after the other
    #[arg(long, value_name = "PATH")]
    ignore: Option<String>,
    /// Repeat the check on the disks that a failed cut left in this directory
    #[arg(long, value_name = "DIR", conflicts_with_all = ["operation", "ignore"])]
    repeat: Option<PathBuf>,
}

/// Value of `--ignore` that runs once for each path.
const EACH: &str = "each";
/// Failures after which the remaining cuts of an operation are skipped.
const FAILURES_MAX: usize = 3;

pub fn main() -> ExitCode {
    match work(PowerCutArguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn work(arguments: PowerCutArguments) -> Result<()> {
    if let Some(directory) = arguments.repeat {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(run::repeat(&directory))?;
        println!("everything is there");
        return Ok(());
    }
    ensure!(external::has(&["strace", "--version"], "strace")?, "the power cuts need strace");
    let operations =
        if arguments.operation.is_empty() { CutOperation::value_variants() } else { &arguments.operation };
    let plan = CutPlan {
        seed: arguments.seed,
        cuts: arguments.cuts.div_ceil(operations.len()),
        names: arguments.names,
        ignored: arguments.ignore.clone(),
        failures_max: FAILURES_MAX,
    };
    if arguments.ignore.as_deref() == Some(EACH) {
        for report in cut_power(operations, |_, synced| without_each(&plan, synced))? {
            println!(
                "{report}{}",
                report.failures.first().map(|failure| format!(": {}", failure.reason)).unwrap_or_default()
            );
        }
        return Ok(());
    }
    judge(&cut_power(operations, |_, _| vec![plan.clone()])?, plan.seed)
}

/// Returns one plan per path. It ignores the syncs of this path and ends at the first failure.
fn without_each(plan: &CutPlan, synced: BTreeSet<String>) -> Vec<CutPlan> {
    synced.into_iter().map(|path| CutPlan { ignored: Some(path), failures_max: 1, ..plan.clone() }).collect()
}

/// Prints the number of cuts.
///
/// # Errors
///
/// If data was lost. The error has the commands that repeat the failed checks.
pub fn judge(reports: &[CutReport], seed: u64) -> Result<()> {
    let cuts: usize = reports.iter().map(|report| report.cuts).sum();
    let mut text = String::new();
    for report in reports {
        for failure in &report.failures {
            let (name, directory) = (report.operation.name(), failure.directory.display());
            text += &format!(
                "seed {seed}, {name}, cut {}: {}\n  make power-cuts ARGS=\"--repeat {directory}\"\n",
                failure.cut, failure.reason
            );
        }
    }
    println!("{cuts} power cuts");
    if text.is_empty() { Ok(()) } else { bail!("a power cut loses what was acknowledged:\n{text}") }
}
