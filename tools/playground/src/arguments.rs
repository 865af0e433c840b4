use std::path::PathBuf;

use clap::{Parser, ValueEnum};

/// Starts placement drivers and stores as real processes on loopback, runs a workload on them, and lets you
/// break things.
///
/// Without --seconds it runs until you press q. With --seconds it stops by itself, reads all data back, asks
/// the stores for their replicas, and prints a summary. The exit code is 0 only if every check of the summary
/// passed.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(name = "playground")]
pub struct Arguments {
    /// Stop after this many seconds of load
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(10..=86_400))]
    pub seconds: Option<u64>,
    /// Kill the PD leader once and a store once with kill -9, and start both again; needs --seconds
    #[arg(long, requires = "seconds")]
    pub chaos: bool,
    /// Falsify the records on purpose, to show that the summary detects it
    #[arg(long, value_name = "HOW", requires = "seconds")]
    pub sabotage: Option<Sabotage>,
    /// Run the real TiKV and TiDB from this directory, or those of a version that tiup has installed, such as
    /// v8.5.3
    #[arg(long, value_name = "DIR", conflicts_with_all = ["chaos", "sabotage", "log_level"])]
    pub real: Option<String>,
    /// Keep data and logs
    #[arg(long)]
    pub keep: bool,
    /// Directory for data and logs [default: a new temporary directory]
    #[arg(long, alias = "folder", value_name = "DIR")]
    pub directory: Option<PathBuf>,
    /// Number of PD members
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = members)]
    pub members: usize,
    /// Number of stores
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = stores)]
    pub stores: usize,
    /// Log level of the programs: debug, info, warn or error
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    pub log_level: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Sabotage {
    /// Record a write as acknowledged that was never sent
    DropOne,
}

fn members(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(count @ (1 | 3)) => Ok(count),
        Ok(_) | Err(_) => Err("expected 1 or 3".to_string()),
    }
}

fn stores(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(count @ 3..=16) => Ok(count),
        Ok(_) | Err(_) => Err("expected 3 to 16".to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_the_makefile_and_bad_ones() {
        let parse = |line: &str| Arguments::try_parse_from(line.split_whitespace());
        let chaos = parse("playground --seconds 90 --chaos").unwrap();
        assert_eq!((chaos.seconds, chaos.chaos, chaos.members, chaos.stores), (Some(90), true, 3, 4));
        assert!(parse("playground --seconds 45 --chaos --sabotage drop-one").is_ok());
        for bad in ["--chaos", "--seconds 3", "--members 2", "--stores 2", "--sabotage drop-two --seconds 20"]
        {
            assert!(parse(&format!("playground {bad}")).is_err(), "{bad}");
        }
    }
}
