//! Finds the programs under test, which lie in the same target directory and profile as the running program.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;

/// The programs that this process has brought up to date.
static BUILT: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

pub fn pd_server() -> Result<PathBuf> {
    find("pd-server", "pd-server")
}

pub fn store() -> Result<PathBuf> {
    find("store", "store")
}

pub fn pd_ctl() -> Result<PathBuf> {
    find("pd-client", "pd-ctl")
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

/// Returns a program of this package, or an example if `name` begins with `examples/`.
pub fn find(package: &str, name: &str) -> Result<PathBuf> {
    let here = std::env::current_exe().context("finding this program")?;
    // target/<profile>/playground, or target/<profile>/deps/<test>.
    let directory = here.ancestors().skip(1).find(|path| !path.ends_with("deps")).context("no directory")?;
    build_for_cargo_test(package, name, directory)?;
    let program = directory.join(name);
    ensure!(program.is_file(), "{} is missing. Build it with: cargo build -p {package}", program.display());
    Ok(program)
}

/// `cargo test` and `cargo run` build only the programs of their own package, so the others would be missing
/// or outdated. The Makefile builds all of them before it starts nextest or a tool.
fn build_for_cargo_test(package: &str, name: &str, directory: &Path) -> Result<()> {
    let variable = std::env::var_os;
    let Some(cargo) = variable("CARGO").filter(|_| variable("NEXTEST").is_none()) else { return Ok(()) };
    let mut built = BUILT.lock();
    if variable("CARGO_PKG_NAME").is_none_or(|own| own == package) || built.contains(name) {
        return Ok(());
    }
    let profile = directory.file_name().filter(|profile| *profile != "debug").unwrap_or("dev".as_ref());
    let target = name.strip_prefix("examples/").map_or(["--bin", name], |example| ["--example", example]);
    let mut command = Command::new(cargo);
    command.args(["build", "-p", package]).args(target).arg("--profile").arg(profile);
    command.arg("--target-dir").arg(directory.with_file_name("")).current_dir(env!("CARGO_MANIFEST_DIR"));
    let output = command.output().context("running cargo")?;
    ensure!(output.status.success(), "building {name}: {}", printed(&output));
    built.insert(name.to_owned());
    Ok(())
}
