use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::binaries;
use super::process::{Process, Start};

/// A `pd-server` process with its addresses and data directory.
#[derive(Debug)]
pub struct Member {
    process: Process,
    client_port: u16,
    peer_port: u16,
    data: PathBuf,
}

#[derive(Debug, Clone)]
pub enum Origin {
    /// One of the first members. The text is `initial-cluster`.
    Begins(String),
    /// Joins a running group. The text has the group's URLs, separated by commas.
    Joins(String),
}

/// Writes the master key with this number into `directory`, and returns the section that encrypts with it.
pub fn encryption_toml(directory: &Path, key: u8) -> Result<String> {
    let path = directory.join(format!("master-{key}.key"));
    if !path.exists() {
        std::fs::write(&path, hex::encode([key; 32]) + "\n")?;
    }
    Ok(format!(
        "[security.encryption]\ndata-encryption-method = 'aes128-ctr'\n\
         [security.encryption.master-key]\ntype = 'file'\npath = '{}'\n",
        path.display()
    ))
}

impl Member {
    /// Defines a member without starting it. Its data, configuration and log lie in `directory`.
    pub fn new(
        directory: &Path,
        name: &str,
        client_port: u16,
        peer_port: u16,
        origin: &Origin,
        toml: &str,
        log_level: &str,
    ) -> Result<Member> {
        let data = directory.join(name);
        let config = directory.join(format!("{name}.toml"));
        std::fs::write(&config, toml).with_context(|| format!("writing {}", config.display()))?;
        if std::env::var_os("ENCRYPTED").is_some() && !toml.contains("encryption") {
            std::fs::write(&config, format!("{toml}\n{}", encryption_toml(directory, 1)?))?;
        }
        let (flag, value) = match origin {
            Origin::Begins(initial_cluster) => ("--initial-cluster", initial_cluster),
            Origin::Joins(urls) => ("--join", urls),
        };
        let arguments = [
            "--name",
            name,
            "--data-dir",
            &data.to_string_lossy(),
            "--client-urls",
            &format!("http://127.0.0.1:{client_port}"),
            "--peer-urls",
            &format!("http://127.0.0.1:{peer_port}"),
            flag,
            value,
            "--config",
            &config.to_string_lossy(),
            "--log-level",
            log_level,
        ];
        let start = Start {
            program: binaries::pd_server()?,
            arguments: arguments.map(str::to_string).to_vec(),
            log: directory.join(format!("{name}.log")),
            directory: directory.to_path_buf(),
        };
        Ok(Member { process: Process::new(name, start), client_port, peer_port, data })
    }

    pub fn name(&self) -> &str {
        self.process.name()
    }

    /// The client URL.
    pub fn client_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.client_port)
    }

    /// The peer URL.
    pub fn peer_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.peer_port)
    }

    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Replaces the configuration file for the next start.
    pub fn configure(&self, toml: &str) -> Result<()> {
        Ok(std::fs::write(self.data.with_added_extension("toml"), toml)?)
    }

    pub fn process(&self) -> &Process {
        &self.process
    }

    pub fn process_mut(&mut self) -> &mut Process {
        &mut self.process
    }

    pub fn start(&mut self) -> Result<()> {
        self.process.start()
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.process.kill()
    }
}
