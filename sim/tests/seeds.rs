//! Runs fixed seeds twice, to show that they repeat exactly.

#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]

use std::path::Path;
use std::process::Command;

fn repeats(arguments: &str) {
    let timeline = || {
        let output =
            Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments.split(' ')).output().expect("sim runs");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let (first, second) = (timeline(), timeline());
    assert!(first.contains("leader term began"), "the group has not started:\n{first}");
    let difference = first.lines().zip(second.lines()).find(|(first, second)| first != second);
    assert!(first == second, "the runs differ, first in {difference:#?}");
}

#[test]
fn members_repeat_their_history() {
    repeats("--seed 1");
}

#[test]
fn stores_repeat_their_history() {
    repeats("--seed 1 --stores");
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
