//! Checks of the repository itself: its layers, its manual, its generated pages and its scenarios.

mod coverage;
mod docs;
mod examples;
mod fields;
mod layers;
mod metrics;
mod simulate;
mod test_files;

use std::path::Path;

use anyhow::{Result, ensure};

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

/// Compares a generated page with its file. `make generate` sets `UPDATE`, which writes the file instead.
fn ensure_page_is_current(path: &str, generated: &str) -> Result<()> {
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(root().join(path), generated)?;
    }
    let written = std::fs::read_to_string(root().join(path))?;
    let difference = generated.lines().zip(written.lines()).find(|(generated, written)| generated != written);
    ensure!(
        generated == written,
        "{path} is outdated, so run `make generate`. First difference: {difference:?}"
    );
    Ok(())
}
