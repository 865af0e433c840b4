//! The member `pd1` that responds to the replayed requests. It is a real process, as the recorded one was.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use hyper::Method;
use serde_json::json;
use tempfile::TempDir;
use testkit::cluster::{Process, Start, TIMEOUT, binaries, eventually, http, ports};

use super::dynamic::{Connection, Wire};
use super::feed::Feed;
use super::ids::Raise;
use super::record;

/// A configuration that halts scheduling, so that the recorded cluster does not change.
pub const HALTED: &str = "[schedule]\nhalt-scheduling = true\n";
/// Longest time that a member may take to stop after SIGTERM.
const STOP_WITHIN: Duration = TIMEOUT;

/// A running PD group with one member. It is killed when dropped. Its files are kept unless the test calls
/// [`Server::passed`].
#[derive(Debug)]
pub struct Server {
    process: Process,
    client_port: u16,
    peer_port: u16,
    passed: bool,
    // The last field, so that the process is killed before its directory is removed.
    directory: TempDir,
}

impl Server {
    /// Starts `pd1` with this configuration and waits until it is the leader.
    pub async fn start(toml: &str) -> Result<Server> {
        let mut directory = tempfile::Builder::new().prefix("replay-").tempdir()?;
        directory.disable_cleanup(true);
        let (client_port, peer_port) = (ports::free()?, ports::free()?);
        let text = |path: &Path| path.to_string_lossy().into_owned();
        let arguments = vec![
            "--name".into(),
            "pd1".into(),
            "--data-dir".into(),
            text(&directory.path().join("pd1")),
            "--client-urls".into(),
            url(client_port),
            "--peer-urls".into(),
            url(peer_port),
            "--initial-cluster".into(),
            format!("pd1={}", url(peer_port)),
            "--config".into(),
            text(&config(directory.path())),
        ];
        let start = Start {
            program: binaries::pd_server()?,
            arguments,
            log: directory.path().join("pd1.log"),
            directory: directory.path().to_path_buf(),
        };
        let mut server =
            Server { process: Process::new("pd1", start), client_port, peer_port, passed: false, directory };
        server.run(toml).await?;
        Ok(server)
    }

    /// Starts `pd1` with the recorded cluster, which has six stores and sixty Regions, and halts scheduling.
    pub async fn recorded() -> Result<(Server, Feed)> {
        let server = Server::start(HALTED).await?;
        let feed = server.feed().await?;
        Ok((server, feed))
    }

    /// Bootstraps `pd1` and loads the recorded cluster.
    pub async fn feed(&self) -> Result<Feed> {
        let connection = self.connect(&Wire::compiled()?).await?;
        let mut feed = Feed::new(record::state()?, connection, self.cluster_id().await?, Raise(0));
        feed.bootstrap().await?;
        feed.all().await.with_context(|| self.log_tail())?;
        Ok(feed)
    }

    /// Stops `pd1` in an orderly way and starts it again with another configuration, on the same data and
    /// ports.
    pub async fn restart(&mut self, toml: &str) -> Result<()> {
        let ended = self.process.stop(STOP_WITHIN)?;
        ensure!(ended.success(), "pd1 ended with {ended} after SIGTERM:\n{}", self.process.log_tail());
        self.run(toml).await
    }

    /// Changes the configuration while `pd1` runs.
    pub async fn configure(&self, items: &str) -> Result<()> {
        let url = format!("{}/pd/api/v1/config", self.client_url());
        let (status, _, body) = http::send(Method::POST, &url, items).await?;
        ensure!(status.is_success(), "{items}: {status} {}", String::from_utf8_lossy(&body));
        Ok(())
    }

    /// Opens a connection to `pd1`.
    pub async fn connect(&self, wire: &Wire) -> Result<Connection> {
        Connection::open(wire, &self.address()).await
    }

    /// Returns the cluster ID in the responses of `pd1`.
    pub async fn cluster_id(&self) -> Result<u64> {
        let connection = self.connect(&Wire::compiled()?).await?;
        let members = connection.ask_json("pdpb.PD/GetMembers", &json!({})).await?;
        let id = members["header"]["cluster_id"].as_str().context("a cluster id")?;
        Ok(id.parse()?)
    }

    /// Client address as `host:port`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.client_port)
    }

    /// Peer address as `host:port`.
    #[must_use]
    pub fn peer_address(&self) -> String {
        format!("127.0.0.1:{}", self.peer_port)
    }

    #[must_use]
    pub fn client_url(&self) -> String {
        url(self.client_port)
    }

    #[must_use]
    pub fn peer_url(&self) -> String {
        url(self.peer_port)
    }

    /// Returns the last lines of the log.
    #[must_use]
    pub fn log_tail(&self) -> String {
        self.process.log_tail()
    }

    /// A test calls this at its end. Fails if the server panicked and keeps its log. Otherwise the files are
    /// removed.
    pub fn passed(mut self) -> Result<()> {
        self.process.ensure_no_panic()?;
        self.passed = true;
        self.directory.disable_cleanup(false);
        Ok(())
    }

    async fn run(&mut self, toml: &str) -> Result<()> {
        std::fs::write(config(self.directory.path()), toml)?;
        self.process.start()?;
        let wire = Wire::compiled()?;
        let led = eventually("pd1 leading", TIMEOUT, async || {
            // If the process has ended, waiting on is useless.
            if let Some(end) = self.process.premature_end() {
                return Ok(Err(end));
            }
            let members = self.connect(&wire).await?.ask_json("pdpb.PD/GetMembers", &json!({})).await?;
            ensure!(members["leader"]["name"] == "pd1", "no leader yet: {members}");
            Ok(Ok(()))
        });
        led.await?.map_err(anyhow::Error::msg)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if !self.passed {
            eprintln!("files and logs: {}", self.directory.path().display());
        }
    }
}

fn config(directory: &Path) -> std::path::PathBuf {
    directory.join("pd1.toml")
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}
