//! Checks the rules for dependencies that the compiler does not enforce.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::root;

/// Directories, from the lowest layer to the highest. A crate belongs to the innermost one that contains it.
/// It and its tests may use the crates of lower layers and of that directory, where cargo forbids cycles.
const LAYERS: [&[&str]; 8] = [
    &["libs/disk", "libs/formats", "libs/input", "libs/tls", "proto"],
    &["libs/api"],
    &["dashboard", "pd-client", "raft-core", "scheduler"],
    &["pd-ctl", "tests/models"],
    &["tests/testkit"],
    &["pd-server", "store"],
    &["tools"],
    &["tests", "tests/fuzz", "tests/sim"],
];

/// The crates of a pair do not use each other, so that they compile in parallel and a change of one does not
/// rebuild the other.
const SIDE_BY_SIDE: [[&str; 2]; 5] = [
    ["pd-kv", "pd-process"],
    ["pd-app", "pd-front"],
    ["pd-grpc", "pd-http"],
    ["pd-cluster", "pd-front"],
    ["pd-diagnosis", "pd-front"],
];

/// Crates that would give the planner a clock, threads, randomness, I/O or wire types.
const NOT_IN_THE_PLANNER: &str =
    "axum futures hyper log prometheus prost proto rand redb rustix tokio tonic tracing";

#[test]
fn crates_depend_only_on_lower_layers_and_share_the_lints() -> Result<()> {
    let metadata: Value = serde_json::from_str(&cargo("metadata --no-deps --format-version 1")?)?;
    let workspace = metadata["workspace_root"].as_str().context("no workspace root")?;
    let layer_of = |path: &str| -> Result<(usize, PathBuf)> {
        let with_layer = |directory: &Path| {
            let has_it = |layer: &&[&str]| layer.iter().any(|name| directory == Path::new(name));
            Some((LAYERS.iter().position(has_it)?, directory.to_owned()))
        };
        let mut directories = Path::new(path).strip_prefix(workspace)?.ancestors();
        directories.find_map(with_layer).with_context(|| format!("{path} has no layer"))
    };
    for package in metadata["packages"].as_array().context("no packages")? {
        let manifest = package["manifest_path"].as_str().context("no manifest")?;
        let own = layer_of(manifest)?;
        for dependency in package["dependencies"].as_array().context("no dependencies")? {
            let Some(path) = dependency["path"].as_str() else { continue };
            let (used, from, to) = (layer_of(path)?, &package["name"], &dependency["name"]);
            let is_sideways = SIDE_BY_SIDE
                .iter()
                .any(|[one, other]| (from == one && to == other) || (from == other && to == one));
            ensure!((used.0 < own.0 || used == own) && !is_sideways, "{from} must not depend on {to}");
        }
        let manifest: Value = toml::from_str(&std::fs::read_to_string(manifest)?)?;
        ensure!(manifest["lints"]["workspace"] == true, "{} lacks the workspace's lints", package["name"]);
    }
    Ok(())
}

#[test]
fn the_planner_and_the_decisions_link_no_crate_with_side_effects() -> Result<()> {
    for pure in ["scheduler", "pd-decisions"] {
        let tree = cargo(&format!("tree -p {pure} -e normal --prefix none --format {{p}}"))?;
        let used: Vec<&str> = tree.lines().filter_map(|line| line.split_whitespace().next()).collect();
        ensure!(used.contains(&pure), "unexpected output of `cargo tree`:\n{tree}");
        for name in NOT_IN_THE_PLANNER.split(' ') {
            ensure!(!used.contains(&name), "{pure} links {name}:\n{tree}");
        }
    }
    Ok(())
}

/// `lib.rs` declares the modules from the lowest to the highest.
#[test]
fn the_modules_of_a_member_use_only_lower_ones() -> Result<()> {
    let source = root().join("pd-server/member/src");
    let lib = std::fs::read_to_string(source.join("lib.rs"))?;
    let declared = lib.lines().filter_map(|line| line.trim_start_matches("pub ").strip_prefix("mod "));
    let modules: Vec<&str> = declared.map(|name| name.trim_end_matches(';')).collect();
    let exports: Vec<Vec<&str>> =
        lib.lines().filter_map(|line| line.strip_prefix("pub use ")).map(words).collect();
    let level = |name: &str| {
        let exporter = exports.iter().find(|export| export.contains(&name)).map(|export| export[0]);
        modules.iter().position(|module| *module == name || Some(*module) == exporter)
    };

    let (mut paths, mut uses) = (vec![source.clone()], 0);
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(std::fs::read_dir(&path)?.flatten().map(|entry| entry.path()));
            continue;
        }
        let relative = path.strip_prefix(&source)?.to_string_lossy().into_owned();
        let Some(own) = level(words(&relative)[0]).filter(|_| relative.ends_with(".rs")) else { continue };
        let text = std::fs::read_to_string(&path)?;
        for used in text.split("use crate::").skip(1).filter_map(|rest| rest.split(';').next()) {
            let count = if used.starts_with('{') { usize::MAX } else { 1 };
            for name in words(used).into_iter().take(count) {
                ensure!(level(name) <= Some(own), "{relative} must not use {name}");
                uses += 1;
            }
        }
    }
    ensure!(uses > modules.len(), "found only {uses} uses");
    Ok(())
}

fn words(text: &str) -> Vec<&str> {
    text.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|word| !word.is_empty()).collect()
}

/// Otherwise rewording a health check would rebuild the whole server.
#[test]
fn the_crates_below_the_diagnosis_do_not_link_the_health_checks() -> Result<()> {
    let tree = cargo("tree -p pd-cluster -p pd-front -e normal,dev --prefix none --format {p}")?;
    let used: Vec<&str> = tree.lines().filter_map(|line| line.split_whitespace().next()).collect();
    ensure!(used.contains(&"formats") && !used.contains(&"api"), "{tree}");
    Ok(())
}

#[test]
fn raft_core_links_no_database() -> Result<()> {
    let tree = cargo("tree -p raft-core -e normal --prefix none --format {p}")?;
    let used: Vec<&str> = tree.lines().filter_map(|line| line.split_whitespace().next()).collect();
    ensure!(used.contains(&"disk") && !used.contains(&"redb") && !used.contains(&"sled"), "{tree}");
    Ok(())
}

/// Cargo would turn these features on for the whole program that uses a library.
#[test]
fn the_libraries_do_not_change_the_json_of_their_host() -> Result<()> {
    for library in ["raft-core", "pd-client"] {
        let tree = cargo(&format!("tree -p {library} -e normal --prefix none --format {{p}}:{{f}}"))?;
        ensure!(!tree.contains("preserve_order") && !tree.contains("float_roundtrip"), "{tree}");
    }
    Ok(())
}

fn cargo(arguments: &str) -> Result<String> {
    let program = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let output =
        Command::new(program).args(arguments.split(' ')).arg("--offline").current_dir(root()).output()?;
    ensure!(output.status.success(), "cargo {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
