//! Integration tests are modules of a few programs. Cargo silently ignores a file that no `mod` line names,
//! and its tests would never run.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::root;

#[test]
fn every_file_of_a_test_program_is_a_module_of_it() -> Result<()> {
    let mut checked = 0;
    let parents = ["", "libs", "pd-server", "tests", "tools"].map(|parent| entries(&root().join(parent)));
    for package in parents.into_iter().collect::<Result<Vec<_>>>()?.concat() {
        if package.join("Cargo.toml").exists() && package.join("tests").exists() {
            for program in entries(&package.join("tests"))?.iter().filter(|path| path.is_dir()) {
                checked += check_modules(&program.join("main.rs"))?;
            }
        }
    }
    ensure!(checked > 0, "no test files were found");
    Ok(())
}

/// Checks that `parent` declares the files and directories beside it, and returns how many files were
/// checked.
fn check_modules(parent: &Path) -> Result<usize> {
    let declarations = std::fs::read_to_string(parent).unwrap_or_default();
    let mut checked = 0;
    for path in entries(&parent.with_file_name(""))? {
        let is_file = path.extension().is_some_and(|extension| extension == "rs") && path != parent;
        if is_file || path.join("mod.rs").exists() {
            let line = format!("mod {};", path.file_stem().unwrap_or_default().display());
            ensure!(declarations.contains(&line), "{} lacks the line `{line}`", parent.display());
            checked += if is_file { 1 } else { check_modules(&path.join("mod.rs"))? };
        }
    }
    Ok(checked)
}

fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    std::fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}
