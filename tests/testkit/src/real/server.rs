//! The command lines and configurations of TiKV and TiDB. They listen on loopback only and connect to nothing
//! else.

use std::path::Path;

use anyhow::{Context, Result};
use toml::{Table, Value};

use super::Sql;
use crate::cluster::{Process, Start, ports};

/// Lets several TiKV share a small machine. Heartbeats are more frequent than usual, so that tests wait less.
/// A busy machine would look like a slow disk or network with the default intervals of inspection.
pub const TIKV_TOML: &str = r#"
storage.reserve-space = "0KiB"
storage.block-cache.capacity = "128MiB"
rocksdb.max-open-files = 256
raftdb.max-open-files = 256
server.grpc-concurrency = 1
raftstore.capacity = "10GiB"
raftstore.pd-heartbeat-tick-interval = "10s"
raftstore.pd-store-heartbeat-tick-interval = "5s"
raftstore.inspect-interval = "5s"
raftstore.inspect-network-interval = "5s"
"#;

/// Without `split-table`, the system tables share one Region instead of having about 60, which shortens every
/// test.
pub const TIDB_TOML: &str = r#"
socket = ""
enable-telemetry = false
split-table = false
"#;

/// A TiKV or TiDB process.
#[derive(Debug)]
pub struct Server {
    pub process: Process,
    /// The port for clients.
    pub port: u16,
    pub status_port: u16,
}

impl Server {
    /// Defines a TiKV that keeps its files in `directory`. `pd` lists the members as `host:port`.
    pub(super) fn tikv(program: &Path, directory: &Path, pd: &str, toml: &str) -> Result<Server> {
        let (port, status_port) = (ports::free()?, ports::free()?);
        let line = format!(
            "--pd {pd} --addr 127.0.0.1:{port} --status-addr 127.0.0.1:{status_port} --data-dir data --config config.toml"
        );
        let server = Server { process: process(program, directory, &line)?, port, status_port };
        server.configure(TIKV_TOML)?;
        server.configure(toml)?;
        Ok(server)
    }

    pub(super) fn tidb(program: &Path, directory: &Path, pd: &str, port: u16, toml: &str) -> Result<Server> {
        let status_port = ports::free()?;
        let line = format!(
            "--store tikv --path {pd} --host 127.0.0.1 --advertise-address 127.0.0.1 -P {port} \
             --status-host 127.0.0.1 --status {status_port} --config config.toml"
        );
        let server = Server { process: process(program, directory, &line)?, port, status_port };
        let temporary = Value::from(directory.join("tmp").to_string_lossy().as_ref());
        server.configure(&format!("{TIDB_TOML}temp-dir = {temporary}\ntmp-storage-path = {temporary}"))?;
        server.configure(toml)?;
        Ok(server)
    }

    /// Adds settings to the configuration file, or replaces them. They take effect with the next start.
    pub fn configure(&self, toml: &str) -> Result<()> {
        let file = self.directory().join("config.toml");
        let mut settings: Table = std::fs::read_to_string(&file).unwrap_or_default().parse()?;
        merge(&mut settings, toml.parse().with_context(|| format!("parsing {toml}"))?);
        Ok(std::fs::write(file, settings.to_string())?)
    }

    /// The directory with the configuration, the log and the data.
    pub fn directory(&self) -> &Path {
        self.process.log().parent().unwrap_or(Path::new("."))
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// A client of this server, which must be a TiDB.
    pub fn sql(&self) -> Sql {
        Sql { port: self.port }
    }
}

/// Defines a process that runs in `directory` and has its name. The words of `line` are its arguments.
pub(super) fn process(program: &Path, directory: &Path, line: &str) -> Result<Process> {
    std::fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))?;
    let start = Start {
        program: program.to_owned(),
        arguments: line.split_whitespace().map(str::to_owned).collect(),
        log: directory.join("output.log"),
        directory: directory.to_owned(),
    };
    Ok(Process::new(&directory.file_name().unwrap_or_default().to_string_lossy(), start))
}

fn merge(settings: &mut Table, changes: Table) {
    for (key, change) in changes {
        match (settings.get_mut(&key), change) {
            (Some(Value::Table(section)), Value::Table(changes)) => merge(section, changes),
            (_, change) => drop(settings.insert(key, change)),
        }
    }
}
