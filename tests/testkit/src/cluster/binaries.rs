//! Finds the programs under test, which lie in the same target directory and profile as the running program.
//! The variable `BIN_DIR` names another directory, such as that of an optimised build.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;

/// A package, and the name of one of its programs.
type Program<'a> = (&'a str, &'a str);

const PD_SERVER: Program<'_> = ("pd-server", "pd-server");
const STORE: Program<'_> = ("store", "store");
const PD_CTL: Program<'_> = ("pd-ctl", "pd-ctl");

/// The programs that this process has brought up to date.
static BUILT: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

pub fn pd_server() -> Result<PathBuf> {
    find(PD_SERVER.0, PD_SERVER.1)
}

pub fn store() -> Result<PathBuf> {
    find(STORE.0, STORE.1)
}

pub fn pd_ctl() -> Result<PathBuf> {
    find(PD_CTL.0, PD_CTL.1)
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
    if let Some(directory) = std::env::var_os("BIN_DIR").filter(|directory| !directory.is_empty()) {
        let program = Path::new(&directory).join(name);
        ensure!(program.is_file(), "{} is missing. Check BIN_DIR", program.display());
        return Ok(program);
    }
    let here = std::env::current_exe().context("finding this program")?;
    // target/<profile>/playground, or target/<profile>/build/<package>/<hash>/out/<test>.
    let is_test = here.parent().is_some_and(|parent| parent.ends_with("out"));
    let directory = here.ancestors().nth(if is_test { 5 } else { 1 }).context("no directory")?;
    build_for_cargo_test((package, name), directory)?;
    let program = directory.join(name);
    ensure!(program.is_file(), "{} is missing. Build it with: cargo build -p {package}", program.display());
    Ok(program)
}

/// `cargo test` and `cargo run` build only the programs of their own package, so the others would be missing
/// or outdated. The Makefile builds all of them before it starts nextest or a tool. The first call builds the
/// whole product, because a later build would use up a deadline of the running test.
fn build_for_cargo_test(wanted: Program<'_>, directory: &Path) -> Result<()> {
    let variable = std::env::var_os;
    let (Some(cargo), Some(own), None) = (variable("CARGO"), variable("CARGO_PKG_NAME"), variable("NEXTEST"))
    else {
        return Ok(());
    };
    let mut built = BUILT.lock();
    let mut missing = BTreeSet::from([wanted, PD_SERVER, STORE, PD_CTL]);
    missing.retain(|(package, name)| own != *package && !built.contains(*name));
    if missing.is_empty() {
        return Ok(());
    }
    let profile = directory.file_name().filter(|profile| *profile != "debug").unwrap_or("test".as_ref());
    let mut command = Command::new(cargo);
    command.args(["build", "--profile"]).arg(profile);
    for &(package, name) in &missing {
        let target = name.strip_prefix("examples/").map_or(["--bin", name], |example| ["--example", example]);
        command.args(["-p", package]).args(target);
    }
    command.arg("--target-dir").arg(directory.with_file_name("")).current_dir(env!("CARGO_MANIFEST_DIR"));
    let output = command.output().context("running cargo")?;
    ensure!(output.status.success(), "building {missing:?}: {}", printed(&output));
    built.extend(missing.iter().map(|(_, name)| (*name).to_owned()));
    Ok(())
}
