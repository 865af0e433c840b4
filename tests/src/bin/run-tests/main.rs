//! Runs the tests of a build, each in a process of its own and several at a time. `make check`, `make test`, `make one`
//! and `make generate` call it with cargo's JSON messages on standard input.
//!
//! `cargo test` runs one test program after the other, which leaves cores idle while tests wait. `cargo nextest` does not
//! have this problem, but compiling it on a fresh machine would cost more time than it saves.

mod admission;
mod build;
mod execution;
mod selection;

use std::num::NonZeroUsize;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::Parser;

use crate::admission::Admission;
use crate::build::Build;
use crate::selection::Selection;

/// The tests need this much free space for temporary files. A full disk makes them fail in many ways, and few of the
/// failures name the cause.
const FREE_DISK_GIB_MIN: u64 = 4;

#[derive(Parser)]
#[command(about = "Runs the tests that `cargo build --message-format=json` lists on standard input")]
struct Arguments {
    /// Run only the tests with this name or, if there are none, those whose full name contains it
    name: Option<String>,
    /// Run only the tests of `make check`
    #[arg(long, conflicts_with = "name")]
    quick: bool,
    /// Run the ignored tests instead of the others
    #[arg(long, requires = "name")]
    ignored: bool,
    /// How many tests run concurrently [default: one more than there are cores, and more while cores are idle]
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// How many of the slowest tests are listed at the end
    #[arg(long, default_value_t = 10)]
    slowest: usize,
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<()> {
    let build = Build::read(std::io::stdin().lock())?;
    let selection = match arguments.name {
        Some(name) => Selection::Named { name, ignored: arguments.ignored },
        None if arguments.quick => Selection::Quick,
        None => Selection::All,
    };
    let tests = selection.apply(build.tests()?)?;
    check_free_disk()?;
    let report = execution::run(&tests, Admission::new(arguments.jobs)?)?;
    print!("{}", report.summary(arguments.slowest));
    if report.has_failures() {
        check_free_disk()?;
    }
    ensure!(!report.has_failures(), "tests have failed. Repeat one with: make one T=NAME");
    Ok(())
}

fn check_free_disk() -> Result<()> {
    let directory = std::env::temp_dir();
    let disk = rustix::fs::statvfs(&directory)?;
    let free_gib = disk.f_bavail.saturating_mul(disk.f_frsize) >> 30;
    ensure!(
        free_gib >= FREE_DISK_GIB_MIN,
        "{} has only {free_gib} GiB of free space, and the tests need {FREE_DISK_GIB_MIN} GiB",
        directory.display()
    );
    Ok(())
}
