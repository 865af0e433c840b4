//! A real etcd, and clients that compare PD's responses with its own or with the history of the keys.

mod revisions;
mod watched;

pub use models::etcd::*;
pub use revisions::Revisions;
pub use watched::{WatchedKeys, follow};

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cluster::{Process, Start, TIMEOUT, eventually, ports};

/// A process of a real etcd. It is killed when dropped.
pub struct RealEtcd {
    pub process: Process,
    pub url: String,
}

impl RealEtcd {
    /// Starts an etcd with its data in `directory`, and waits until it responds.
    pub async fn start(directory: &Path) -> Result<Self> {
        let mut group = Self::start_group(directory, 1).await?;
        group.pop().context("a group of one has a member")
    }

    /// Starts a group with its data in `directory`, and waits until each member responds.
    pub async fn start_group(directory: &Path, members: usize) -> Result<Vec<Self>> {
        let mut addresses = Vec::new();
        for number in 1..=members {
            addresses.push((format!("etcd-{number}"), local_url()?, local_url()?));
        }
        let initial: Vec<String> = addresses.iter().map(|(name, _, peer)| format!("{name}={peer}")).collect();
        let initial = initial.join(",");
        let mut group = Vec::new();
        for (name, url, peer) in addresses {
            group.push(Self::spawn(directory, &name, url, &peer, &initial)?);
        }
        for member in &group {
            eventually("etcd", TIMEOUT, async || EtcdClient::connect(&member.url).await?.revision().await)
                .await?;
        }
        Ok(group)
    }

    fn spawn(directory: &Path, name: &str, url: String, peer: &str, initial_cluster: &str) -> Result<Self> {
        let data = directory.join(name);
        let arguments = [
            "--name",
            name,
            "--data-dir",
            &data.to_string_lossy(),
            "--listen-client-urls",
            &url,
            "--advertise-client-urls",
            &url,
            "--listen-peer-urls",
            peer,
            "--initial-advertise-peer-urls",
            peer,
            "--initial-cluster",
            initial_cluster,
        ];
        let start = Start {
            program: PathBuf::from("etcd"),
            arguments: arguments.map(str::to_owned).to_vec(),
            log: directory.join(format!("{name}.log")),
            directory: directory.to_path_buf(),
        };
        let mut process = Process::new(name, start);
        process.start()?;
        Ok(Self { process, url })
    }

    /// The process ID. `None` if the process was killed.
    pub fn pid(&self) -> Option<u32> {
        self.process.pid()
    }

    /// The end of its log.
    pub fn log_tail(&self) -> String {
        self.process.log_tail()
    }
}

fn local_url() -> Result<String> {
    Ok(format!("http://127.0.0.1:{}", ports::free()?))
}
