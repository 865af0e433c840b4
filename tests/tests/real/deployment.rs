//! Steps that are the same under tiup and tidb-operator.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use testkit::cluster::binaries;
use testkit::real::PdCtl;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Command;

/// Packs the programs under test as `make package` does, and returns the path of the component.
pub async fn package(directory: &Path) -> Result<String> {
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/scripts/package"));
    script.env("BIN_DIR", binaries::pd_server()?.with_file_name("")).env("PACKAGE_DIR", directory);
    let said = binaries::printed(&script.env("COMPRESSION", "none").env("GZIP_LEVEL", "1").output().await?);
    said.lines().find(|line| line.contains("/pd-rs-v")).map(str::to_owned).context(said)
}

/// Goes back to tikv/pd in place, and calls `restart` when `pd-ctl` asks for it.
pub async fn abandon(pd: &PdCtl, url: &str, restart: impl AsyncFnOnce() -> Result<()>) -> Result<()> {
    let mut command = Command::new(binaries::pd_ctl()?);
    command.args(["adopt", "--abandon", url]).current_dir(&pd.directory);
    let mut child = command.stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
    let (mut output, mut said) = (BufReader::new(child.stderr.take().context("no output")?), String::new());
    while !said.contains("Now restart") {
        ensure!(output.read_line(&mut said).await? > 0, "pd-ctl has exited: {said}");
    }
    restart().await?;
    output.read_to_string(&mut said).await?;
    ensure!(child.wait().await?.success(), "{said}");
    Ok(())
}
