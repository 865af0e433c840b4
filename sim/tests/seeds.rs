//! Checks the invariants in a few fixed seeds, and runs some of them twice to show that they repeat exactly.

#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]

use std::path::Path;
use std::process::Command;

fn holds(arguments: &str, expected: &[&str]) {
    let output =
        Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments.split(' ')).output().expect("sim runs");
    let (summary, errors) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{summary}{errors}");
    for kind in expected {
        assert!(summary.contains(&format!("  {kind}\n")), "the seeds had no {kind}:\n{summary}");
    }
}

#[test]
fn members_keep_their_promises() {
    holds(
        "--seeds 8 --repeat-every 5 --jobs 1",
        &["timestamps", "IDs", "reads and writes", "snapshots", "log purges", "repeated runs"],
    );
}

#[test]
fn stores_keep_their_promises() {
    holds(
        "--seeds 1 --repeat-every 1 --jobs 1 --stores",
        &["store writes", "Region scans", "splits applied", "repeated runs"],
    );
}

#[test]
fn the_deliberate_bugs_still_apply() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    for patch in std::fs::read_dir(root.join("sim/bugs")).unwrap() {
        let patch = patch.unwrap().path();
        let applied = Command::new("git").args(["apply", "--check"]).arg(&patch).current_dir(&root).status();
        assert!(applied.unwrap().success(), "adapt {} to the code", patch.display());
    }
}
