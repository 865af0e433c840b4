//! Checks that `fuzz/` runs every parser that a crate offers. Tests in the crates run each parser with some thousand
//! inputs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

/// Files with parsers as functions of bytes, and the name of their crate in Rust.
const PARSERS: [(&str, &str); 8] = [
    ("pd-server/src/config/fuzz.rs", "pd_server"),
    ("pd-server/src/http/fuzz.rs", "pd_server"),
    ("pd-server/src/member/fuzz.rs", "pd_server"),
    ("pd-server/src/state/fuzz.rs", "pd_server"),
    ("raft-core/src/log/fuzz.rs", "raft_core"),
    ("scheduler/src/fuzz.rs", "scheduler"),
    ("dashboard/src/fuzz.rs", "dashboard"),
    ("pd-client/src/fuzz.rs", "pd_client"),
];
/// This file re-exports the parsers of its crate and has some of its own.
const GATHERED: (&str, &str) = ("pd-server/src/fuzz.rs", "pd_server");

#[test]
fn every_parser_is_fuzzed() -> Result<()> {
    let mut wanted = BTreeSet::new();
    for (file, of) in PARSERS.into_iter().chain([GATHERED]) {
        let text = std::fs::read_to_string(root().join(file))?;
        let functions = text.lines().filter_map(|line| line.strip_prefix("pub fn "));
        for name in functions.filter_map(|rest| rest.split_once("(data: &[u8])").map(|(name, _)| name)) {
            wanted.insert(format!("(\"{name}\", {of}::fuzz::{name}),"));
        }
    }
    ensure!(wanted.len() > 10, "{wanted:?}");
    let program = std::fs::read_to_string(root().join("fuzz/src/main.rs"))?;
    let lines = program.lines().map(str::trim).filter(|line| line.starts_with("(\""));
    let there: BTreeSet<_> = lines.map(str::to_owned).collect();
    ensure!(there == wanted, "fuzzed {there:?}\nparsers {wanted:?}");
    Ok(())
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}
