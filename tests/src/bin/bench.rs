//! `make bench`: measures the hot paths of the release build, prints a table and writes `target/bench.json`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;
use tests::bench::{self, BenchPlan};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures the hot paths of pd-server from outside, per second of the server's own CPU.
#[derive(Parser)]
struct BenchFlags {
    /// Number of Regions in the simulated cluster.
    #[arg(long, default_value_t = 1_000_000)]
    regions: u64,
    /// Seconds of each measurement that runs for a fixed time.
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// Measure only figures whose name contains one of these texts, separated by commas.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Compare timestamps and Regions with this other pd-server. Both run five times, in turn.
    #[arg(long, value_name = "PROGRAM")]
    beside: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> Result<()> {
    let flags = BenchFlags::parse();
    let length = Duration::from_secs(flags.seconds);
    let plan = BenchPlan { regions: flags.regions, length, only: flags.only, server: None };
    if let Some(other) = &flags.beside {
        return bench::compare(&plan, other).await;
    }
    // <target>/<profile>/bench -> <target>/bench.json
    let program = std::env::current_exe()?;
    let target: PathBuf = program.ancestors().nth(2).context("bench lies outside a target folder")?.into();
    bench::run(&plan, &target.join("bench.json")).await
}
