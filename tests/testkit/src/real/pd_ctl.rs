//! Controls PD with our `pd-ctl`, which also works with tikv/pd and with TLS.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Output;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;
use tokio::process::Command;
use tokio::time::timeout;

use super::DEADLINE;
use crate::cluster::binaries;

#[derive(Debug, Clone)]
pub struct PdCtl {
    /// The client URLs of the members, separated by commas.
    pub url: String,
    pub tls_flags: Vec<String>,
    /// File names in commands are relative to this directory.
    pub directory: PathBuf,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Region {
    pub id: u64,
    pub peers: Vec<Peer>,
    pub leader: Peer,
    pub pending_peers: Vec<Peer>,
    /// In MiB.
    pub approximate_size: u64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Peer {
    pub id: u64,
    pub store_id: u64,
    pub role_name: String,
}

impl Region {
    pub fn is_on(&self, store: u64) -> bool {
        self.peers.iter().any(|peer| peer.store_id == store)
    }

    /// Whether the Region has a leader and exactly `count` peers, all of which are voters that have caught
    /// up.
    pub fn has_voters(&self, count: usize) -> bool {
        let all_vote = self.peers.iter().all(|peer| peer.role_name == "Voter");
        self.peers.len() == count && all_vote && self.pending_peers.is_empty() && self.leader.id != 0
    }
}

impl PdCtl {
    /// A `pd-ctl` that knows only this member.
    #[must_use]
    pub fn at(&self, url: &str) -> PdCtl {
        PdCtl { url: url.to_owned(), ..self.clone() }
    }

    /// Runs the words of `line` as a command, whatever its exit code is.
    pub async fn output(&self, line: &str) -> Result<Output> {
        let mut command = Command::new(binaries::pd_ctl()?);
        command
            .args(["-u", &self.url])
            .args(&self.tls_flags)
            .args(line.split_whitespace())
            .current_dir(&self.directory)
            .kill_on_drop(true);
        let output = command.env_remove("PD_USER").env_remove("PD_TOKEN").output();
        Ok(timeout(DEADLINE, output).await.with_context(|| format!("pd-ctl {line}"))??)
    }

    /// Runs a command that must succeed, and returns its output.
    pub async fn run(&self, line: &str) -> Result<String> {
        let output = self.output(line).await?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(output.status.success(), "pd-ctl {line}: {text}{}", String::from_utf8_lossy(&output.stderr));
        Ok(text)
    }

    pub async fn json(&self, line: &str) -> Result<Value> {
        let text = self.run(line).await?;
        serde_json::from_str(&text).with_context(|| format!("pd-ctl {line}: {text}"))
    }

    pub async fn regions(&self) -> Result<Vec<Region>> {
        Ok(serde_json::from_value(self.json("region").await?["regions"].take())?)
    }

    pub async fn region(&self, id: u64) -> Result<Region> {
        Ok(serde_json::from_value(self.json(&format!("region {id}")).await?)?)
    }

    /// Returns the IDs of all peers. A replica that is copied gets a new ID.
    pub async fn peer_ids(&self) -> Result<BTreeSet<u64>> {
        Ok(self.regions().await?.iter().flat_map(|region| &region.peers).map(|peer| peer.id).collect())
    }

    pub async fn leaders_on(&self, store: u64) -> Result<usize> {
        Ok(self.regions().await?.iter().filter(|region| region.leader.store_id == store).count())
    }

    /// Returns a state such as `Up` or `Tombstone`.
    pub async fn store_state(&self, store: u64) -> Result<String> {
        let state = self.json(&format!("store {store}")).await?["store"]["state_name"].take();
        Ok(serde_json::from_value(state)?)
    }
}
