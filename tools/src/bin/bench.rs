//! `make bench`: measures the hot paths of the release build, prints a table and writes `target/bench.json`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;
use testkit::real::Programs;
use tools::bench::{self, BenchPlan, Dimensions};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures the hot paths of pd-server from outside, per second of the server's own CPU.
#[derive(Parser)]
struct BenchFlags {
    /// Number of Regions in the simulated cluster. The default is 1 million, but 200,000 for `call_`, for
    /// `rules_` and beside tikv/pd. The large cluster has one for each table and two for each keyspace.
    #[arg(long, value_parser = clap::value_parser!(u64).range(10..))]
    regions: Option<u64>,
    /// Seconds of each measurement that runs for a fixed time.
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// Measure only figures whose name contains one of these texts, separated by commas. The large cluster
    /// runs only with `--only large`, and stalled disks and broken networks only with `--only bad_day`, as
    /// root.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Compare the figures of a running server with this program, which may be an older pd-server or tikv/pd.
    #[arg(long, value_name = "PROGRAM")]
    beside: Option<PathBuf>,
    /// How often --beside measures each of the two servers, in turn.
    #[arg(long, default_value = "5", requires = "beside")]
    runs: std::num::NonZeroUsize,
    /// Write the comparison with tikv/pd into docs/performance.md and the README.
    #[arg(long, requires_all = ["beside", "real"], conflicts_with = "only")]
    write: bool,
    /// Also measure the pause of a SQL client. DIR has tikv-server and tidb-server, or is a version that tiup
    /// has installed.
    #[arg(long, value_name = "DIR", value_parser = Programs::at)]
    real: Option<Programs>,
    #[command(flatten)]
    dimensions: Dimensions,
}

#[tokio::main]
async fn main() -> Result<()> {
    let flags = BenchFlags::parse();
    let length = Duration::from_secs(flags.seconds);
    let plan =
        BenchPlan::new(flags.regions, length, flags.only, flags.real).with_dimensions(flags.dimensions);
    if let Some(other) = &flags.beside {
        return bench::compare(&plan, other, flags.runs, flags.write).await;
    }
    // <target>/<profile>/bench -> <target>/bench.json
    let program = std::env::current_exe()?;
    let target: PathBuf = program.ancestors().nth(2).context("bench lies outside a target directory")?.into();
    bench::run(&plan, &target.join("bench.json")).await
}
