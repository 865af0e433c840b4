//! A real server process with its own directory and ports.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use proto::pdpb::pd_client::PdClient;
use proto::{metapb, pdpb};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tonic::transport::Channel;

use crate::ports;

/// Longest time for any step of a test.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Pause between two checks of a condition.
const POLL: Duration = Duration::from_millis(10);

/// Paces a loop that waits for a condition, and fails the test after [`TIMEOUT`].
pub struct Deadline(Instant);

impl Deadline {
    pub fn start() -> Self {
        Self(Instant::now() + TIMEOUT)
    }

    /// Pauses before the next attempt. Panics with `failure` if the time is up.
    pub async fn pause(&self, failure: &str) {
        assert!(Instant::now() < self.0, "{failure}");
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until a condition holds.
pub async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Deadline::start();
    while !holds() {
        deadline.pause(&format!("timed out waiting until {what}")).await;
    }
}

/// A server process, which is killed on drop.
pub struct Server {
    process: Option<Child>,
    /// Shell commands that run before the server starts in the same process.
    limits: &'static str,
    /// Whether the log goes to [`Self::log_file`]. Otherwise it goes to standard error, with that of the test.
    has_log_file: bool,
    directory: TempDir,
    pub name: String,
    pub client: String,
    peer: String,
    initial_cluster: String,
}

impl Server {
    pub fn start() -> Self {
        Self::group(1).remove(0)
    }

    pub fn group(size: usize) -> Vec<Self> {
        let names: Vec<String> = (1..=size).map(|n| format!("pd{n}")).collect();
        let peers: Vec<String> = names.iter().map(|_| free_address()).collect();
        let all: Vec<String> =
            names.iter().zip(&peers).map(|(name, peer)| format!("{name}=http://{peer}")).collect();
        let initial_cluster = all.join(",");
        let start = |(name, peer): (String, String)| {
            let (directory, client) = (TempDir::new().unwrap(), free_address());
            let initial_cluster = initial_cluster.clone();
            let (limits, has_log_file) = (":", false);
            let mut server =
                Self { process: None, limits, has_log_file, directory, name, client, peer, initial_cluster };
            server.launch();
            server
        };
        names.into_iter().zip(peers).map(start).collect()
    }

    /// Starts a group of one with limits of the system, which are set by `ulimit`.
    pub fn within(limits: &'static str) -> Self {
        let mut server = Self::start();
        server.limits = limits;
        server.restart();
        server
    }

    /// Starts a group of one that writes its log to [`Self::log_file`].
    pub fn with_log_file() -> Self {
        let mut server = Self::start();
        server.has_log_file = true;
        server.restart();
        server
    }

    /// Kills the process and starts it again with the same directory.
    pub fn restart(&mut self) {
        self.kill();
        self.launch();
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.client)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    pub fn log_file(&self) -> PathBuf {
        self.directory.path().join("pd.log")
    }

    pub fn terminate(&self) {
        let process = self.process.as_ref().unwrap();
        let pid = Pid::from_raw(i32::try_from(process.id()).unwrap()).unwrap();
        kill_process(pid, Signal::TERM).unwrap();
    }

    /// Waits for the process to end. Returns its exit code, or `None` if a signal ended it.
    pub fn wait_for_end(&mut self) -> Option<i32> {
        let until = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.process.as_mut().unwrap().try_wait().unwrap() {
                return status.code();
            }
            assert!(Instant::now() < until, "the server does not end");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Connects a client, once the server has a leader.
    pub async fn connect(&self) -> PdConnection {
        let deadline = Deadline::start();
        loop {
            if let Ok(mut client) = PdClient::connect(self.url()).await
                && let Ok(response) = client.get_members(pdpb::GetMembersRequest::default()).await
            {
                let response = response.into_inner();
                if response.leader.is_some() {
                    return PdConnection { client, cluster_id: response.header.unwrap().cluster_id };
                }
            }
            deadline.pause("no leader in time").await;
        }
    }

    /// Connects a client and bootstraps the cluster.
    pub async fn bootstrap(&self) -> PdConnection {
        let mut pd = self.connect().await;
        crate::boot::bootstrap(&mut pd).await;
        pd
    }

    /// A channel for any gRPC service, once the server has a leader.
    pub async fn channel(&self) -> Channel {
        self.connect().await;
        Channel::from_shared(self.url()).unwrap().connect().await.unwrap()
    }

    fn launch(&mut self) {
        let (client, peer) = (&self.client, &self.peer);
        let log = self.has_log_file.then(|| ["--log-file".into(), self.log_file()]);
        let command = Command::new("sh")
            .args(["-c", &format!("{} && exec \"$0\" \"$@\"", self.limits), env!("CARGO_BIN_EXE_pd-server")])
            .args(["--name", &self.name, "--initial-cluster", &self.initial_cluster])
            .arg("--data-dir")
            .arg(self.data_dir())
            .args(["--client-urls", &format!("http://{client}"), "--peer-urls", &format!("http://{peer}")])
            .args(log.into_iter().flatten())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn();
        self.process = Some(command.unwrap());
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Sends an HTTP request. Returns status and body.
    pub async fn http(&self, method: &str, path: &str) -> (u16, String) {
        self.http_with(method, path, &[]).await
    }

    /// The same with headers.
    pub async fn http_with(&self, method: &str, path: &str, headers: &[(&str, &str)]) -> (u16, String) {
        let response = self.whole(method, path, headers).await;
        (response.status().as_u16(), response.into_body())
    }

    /// Sends JSON. Returns status and body.
    pub async fn http_json(&self, method: &str, path: &str, body: &Value) -> (u16, String) {
        send_json(&self.client, method, path, body).await
    }

    /// Posts JSON to a path below `/pd/api/v1`, and expects success.
    pub async fn post(&self, path: &str, body: Value) {
        let (status, text) = self.http_json("POST", &format!("/pd/api/v1/{path}"), &body).await;
        assert_eq!(status, 200, "{path}: {text}");
    }

    /// Repeats a `GET` until it succeeds with JSON that is as expected.
    pub async fn wait_for(&self, path: &str, is_expected: impl Fn(&Value) -> bool) -> Value {
        let deadline = Deadline::start();
        loop {
            let (status, body) = self.http("GET", path).await;
            match serde_json::from_str(&body) {
                Ok(json) if status == 200 && is_expected(&json) => return json,
                _ => deadline.pause(&format!("{path}: {status} {body}")).await,
            }
        }
    }

    /// Sends a request without a body, and returns the complete response.
    pub async fn whole(&self, method: &str, path: &str, headers: &[(&str, &str)]) -> http::Response<String> {
        send(&self.client, method, path, headers, Bytes::new()).await
    }
}

/// Sends JSON, or no body for `null`, to the server at `address`. Returns the status and the body.
pub async fn send_json(address: &str, method: &str, path: &str, body: &Value) -> (u16, String) {
    let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
    let response = send(address, method, path, &[], body).await;
    (response.status().as_u16(), response.into_body())
}

/// Sends an HTTP request to the server at `address`, and returns the complete response.
pub async fn send(
    address: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: Bytes,
) -> http::Response<String> {
    let stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
    let connection = tokio::spawn(connection);
    let request = http::Request::builder().method(method).uri(path).header("host", address);
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let request = request.body(Full::new(body)).unwrap();
    let response = sender.send_request(request).await.unwrap();
    let (parts, body) = response.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    connection.abort();
    http::Response::from_parts(parts, String::from_utf8(body.to_vec()).unwrap())
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A raw gRPC client with the ID of its cluster.
pub struct PdConnection {
    pub client: PdClient<Channel>,
    pub cluster_id: u64,
}

impl PdConnection {
    pub fn header(&self) -> Option<pdpb::RequestHeader> {
        Some(pdpb::RequestHeader { cluster_id: self.cluster_id, ..Default::default() })
    }

    /// Registers a store, and expects success.
    pub async fn put_store(&mut self, store: metapb::Store) {
        let request = pdpb::PutStoreRequest { header: self.header(), store: Some(store) };
        assert_eq!(self.client.put_store(request).await.unwrap().into_inner().header.unwrap().error, None);
    }

    pub async fn store_heartbeat(&mut self, stats: pdpb::StoreStats) -> pdpb::StoreHeartbeatResponse {
        let request =
            pdpb::StoreHeartbeatRequest { header: self.header(), stats: Some(stats), ..Default::default() };
        self.client.store_heartbeat(request).await.unwrap().into_inner()
    }
}

/// An address that is reserved for this test process.
pub fn free_address() -> String {
    format!("127.0.0.1:{}", ports::free().unwrap())
}
