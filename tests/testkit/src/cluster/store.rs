//! A store process, and what its status pages report.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Deserialize;

use super::process::{Process, Start};
use super::{binaries, http};

/// Regions that are small enough to split during a test, and frequent store heartbeats. Region heartbeats
/// keep TiKV's interval. A test that waits for Region sizes or down peers sets `pd-heartbeat-tick-interval`
/// itself.
pub(super) const QUICK_TOML: &str = "\
[coprocessor]
region-split-size = \"64KiB\"
[raftstore]
pd-store-heartbeat-tick-interval = \"1s\"
split-region-check-tick-interval = \"1s\"
";

/// A `store` process with its addresses and data directory.
#[derive(Debug)]
pub struct Store {
    process: Process,
    port: u16,
    status_port: u16,
    data: PathBuf,
}

/// A Region as a store with one of its peers reports it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct HeldRegion {
    pub id: u64,
    /// Start key in hex.
    pub start_key: String,
    /// End key in hex. Empty for the end of the key space.
    pub end_key: String,
    pub conf_ver: u64,
    pub version: u64,
    /// Raft role of the peer on this store.
    pub role: String,
    /// Index of the last entry that this peer has applied.
    pub applied: u64,
    /// All peers of the Region, as far as this peer knows them.
    pub peers: Vec<HeldPeer>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct HeldPeer {
    pub id: u64,
    pub store_id: u64,
    pub role: String,
}

impl Store {
    pub(super) fn new(
        directory: &Path,
        name: &str,
        pd: &str,
        port: u16,
        status_port: u16,
        toml: &str,
        log_level: &str,
    ) -> Result<Store> {
        let data = directory.join(name);
        let config = directory.join(format!("{name}.toml"));
        std::fs::write(&config, toml).with_context(|| format!("writing {}", config.display()))?;
        let arguments = [
            "--pd",
            pd,
            "--addr",
            &format!("127.0.0.1:{port}"),
            "--status-addr",
            &format!("127.0.0.1:{status_port}"),
            "--status-data",
            "--data-dir",
            &data.to_string_lossy(),
            "--config",
            &config.to_string_lossy(),
            "--log-level",
            log_level,
        ];
        let start = Start {
            program: binaries::store()?,
            arguments: arguments.map(str::to_string).to_vec(),
            log: directory.join(format!("{name}.log")),
            directory: directory.to_path_buf(),
        };
        Ok(Store { process: Process::new(name, start), port, status_port, data })
    }

    /// The name for messages. PD assigns the store ID.
    pub fn name(&self) -> &str {
        self.process.name()
    }

    /// The address for clients.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The URL of the status pages.
    pub fn status_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.status_port)
    }

    pub fn data(&self) -> &Path {
        &self.data
    }

    pub fn process(&self) -> &Process {
        &self.process
    }

    pub fn process_mut(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Makes the process run `other` as well from its next start on, as a node with several stores. `other`
    /// still responds on its status address, but has no process of its own and must not be started.
    ///
    /// # Errors
    ///
    /// If the usual arguments of the process were replaced.
    pub fn run_also(&mut self, other: &Store) -> Result<()> {
        let lists = [
            ("--addr", other.address()),
            ("--status-addr", format!("127.0.0.1:{}", other.status_port)),
            ("--data-dir", other.data.to_string_lossy().into_owned()),
        ];
        let arguments = &mut self.process.start_mut().arguments;
        for (flag, further) in lists {
            let at = arguments.iter().position(|it| it == flag);
            let at = at.with_context(|| format!("{flag} is not among {arguments:?}"))?;
            let list = arguments.get_mut(at + 1).with_context(|| format!("{flag} has no value"))?;
            *list = format!("{list},{further}");
        }
        Ok(())
    }

    pub fn start(&mut self) -> Result<()> {
        self.process.start()
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.process.kill()
    }

    /// Asks the store for the Regions of which it has a peer.
    pub async fn held_regions(&self) -> Result<Vec<HeldRegion>> {
        let url = format!("{}/regions", self.status_url());
        let body = http::get(&url).await?;
        serde_json::from_slice(&body).with_context(|| format!("{url}: {}", String::from_utf8_lossy(&body)))
    }

    /// Returns a value from the metrics page, or 0 if the page does not have it.
    pub async fn metric(&self, name: &str) -> Result<f64> {
        metric(&http::get(&format!("{}/metrics", self.status_url())).await?, name)
    }
}

/// Sums the samples of `name` in a metrics page.
pub(super) fn metric(page: &[u8], name: &str) -> Result<f64> {
    let mut sum = 0.0;
    for line in String::from_utf8_lossy(page).lines() {
        let Some(rest) = line.strip_prefix(name) else { continue };
        if !rest.starts_with([' ', '{']) {
            continue;
        }
        let value = rest.rsplit(' ').next().unwrap_or_default();
        sum += value.parse::<f64>().with_context(|| format!("metric line `{line}`"))?;
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_summed_over_its_labels_and_no_other_name() {
        let page = b"# HELP a b\nlog_syncs 3\nlog_syncs_total{a=\"x y\"} 4\nlog_syncs_total{a=\"z\"} 5.5\n";
        assert_eq!(metric(page, "log_syncs").unwrap(), 3.0);
        assert_eq!(metric(page, "log_syncs_total").unwrap(), 9.5);
        assert_eq!(metric(page, "log").unwrap(), 0.0);
    }
}
