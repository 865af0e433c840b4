//! A member of `testkit`, with the raw clients and the panicking shortcuts that these tests use.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::pdpb::pd_client::PdClient;
use proto::{metapb, pdpb};
use serde_json::Value;
use tempfile::TempDir;
use testkit::cluster::{Member, Origin, ports};
use tonic::transport::Channel;

pub use testkit::cluster::TIMEOUT;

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
    member: Member,
    directory: TempDir,
    pub name: String,
    pub client: String,
}

impl Server {
    pub fn start() -> Self {
        Self::group(1).remove(0)
    }

    pub fn group(size: usize) -> Vec<Self> {
        let peers: Vec<(String, u16)> =
            (1..=size).map(|n| (format!("pd{n}"), ports::free().unwrap())).collect();
        let all: Vec<String> =
            peers.iter().map(|(name, port)| format!("{name}=http://127.0.0.1:{port}")).collect();
        let origin = Origin::Begins(all.join(","));
        let start = |(name, peer): (String, u16)| {
            let (directory, client) = (TempDir::new().unwrap(), ports::free().unwrap());
            let mut member = Member::new(directory.path(), &name, client, peer, &origin, "", "info").unwrap();
            member.start().unwrap();
            Self { member, directory, name, client: format!("127.0.0.1:{client}") }
        };
        peers.into_iter().map(start).collect()
    }

    /// Starts a group of one with limits of the system, which are set by `ulimit`.
    pub fn within(limits: &str) -> Self {
        let mut server = Self::start();
        let start = server.member.process_mut().start_mut();
        let program = std::mem::replace(&mut start.program, "sh".into()).display().to_string();
        start.arguments.splice(..0, ["-c".to_owned(), format!("{limits} && exec \"$0\" \"$@\""), program]);
        server.restart();
        server
    }

    /// Starts a group of one that writes its log to [`Self::log_file`].
    pub fn with_log_file() -> Self {
        let mut server = Self::start();
        let flag = ["--log-file".to_owned(), server.log_file().display().to_string()];
        server.member.process_mut().start_mut().arguments.extend(flag);
        server.restart();
        server
    }

    /// Kills the process if it runs, and starts it again with the same directory.
    pub fn restart(&mut self) {
        if self.member.process().is_running() {
            self.member.kill().unwrap();
        }
        self.member.start().unwrap();
    }

    pub fn url(&self) -> String {
        self.member.client_url()
    }

    pub fn data_dir(&self) -> PathBuf {
        self.member.data().to_owned()
    }

    pub fn log_file(&self) -> PathBuf {
        self.directory.path().join("pd.log")
    }

    pub fn terminate(&self) {
        self.member.process().request_stop().unwrap();
    }

    /// Waits for the process to exit. Returns its exit code, or `None` if a signal killed it.
    pub fn wait_for_end(&mut self) -> Option<i32> {
        self.member.process_mut().wait_end(TIMEOUT).unwrap().code()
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
    let request = http::Request::builder().method(method).uri(format!("http://{address}{path}"));
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let request = request.body(body.into()).unwrap();
    let response = testkit::cluster::http::exchange_within(request, TIMEOUT).await.unwrap();
    response.map(|body| String::from_utf8(body.into()).unwrap())
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("log of {}:\n{}", self.name, self.member.process().log_text().unwrap_or_default());
        }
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
