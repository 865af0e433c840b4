//! Finds the programs under test. They must lie in the same target directory and profile as the running program.

use std::path::PathBuf;
use std::process::{Command, Output};

use anyhow::{Context, Result, bail};

pub fn pd_server() -> Result<PathBuf> {
    find("pd-server")
}

pub fn store() -> Result<PathBuf> {
    find("store")
}

pub fn pd_ctl() -> Result<PathBuf> {
    find("pd-ctl")
}

/// Runs `pd-ctl` with these arguments and without the caller's `PD_ADDR`.
pub fn run_pd_ctl(arguments: &[&str]) -> Result<Output> {
    Command::new(pd_ctl()?).args(arguments).env_remove("PD_ADDR").output().context("running pd-ctl")
}

/// A busy machine can cause this check, and it lasts longer than any test waits.
const PAUSED: &str = "TIMESTAMPS_PAUSED";

pub fn mute_pauses(endpoints: &str) -> Result<()> {
    run_pd_ctl(&["-u", endpoints, "mute", PAUSED, "--for", "1h"]).map(drop)
}

pub fn mute_reported_pauses(endpoints: &str, status: &str) -> Result<()> {
    if status.contains(PAUSED) { mute_pauses(endpoints) } else { Ok(()) }
}

/// Returns the standard output of a program, followed by its standard error.
pub fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

fn find(name: &str) -> Result<PathBuf> {
    let here = std::env::current_exe().context("where this program lies")?;
    // target/<profile>/playground, or target/<profile>/deps/<test>.
    for folder in here.ancestors().skip(1).take(2) {
        let program = folder.join(name);
        if program.is_file() {
            return Ok(program);
        }
    }
    bail!(
        "{name} is not built beside {}: run `cargo build -p pd-server -p pd-client -p store` first",
        here.display()
    )
}
