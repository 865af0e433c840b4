//! Reads the recorded files.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use testkit::cluster::ports;

/// Cluster ID of the tikv/pd that was recorded in `grpc.jsonl`.
pub const RECORDED_CLUSTER_ID: u64 = 7_711_470_341_570_131_228;
/// Client URL of that tikv/pd.
pub const RECORDED_CLIENT_URL: &str = "http://127.0.0.1:2479";
/// Peer URL of that tikv/pd.
pub const RECORDED_PEER_URL: &str = "http://127.0.0.1:2480";
/// The ports of the stores that the replays register.
const RECORDED_STORE_PORTS: std::ops::Range<u64> = 20_000..21_000;

/// A row of `grpc.jsonl`: a call and its result.
#[derive(Debug, Clone, Deserialize)]
pub struct Row {
    /// Number of the row.
    pub n: u32,
    /// `package.Service/Method`.
    pub rpc: String,
    /// The cluster ID in the request header.
    pub h: HeaderKind,
    /// The request without its header. A list if the client streams.
    pub req: Value,
    #[serde(flatten)]
    pub outcome: Outcome,
}

/// The kind of cluster ID in a recorded request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HeaderKind {
    /// The correct one.
    Ok,
    /// The correct one plus one.
    Bad,
    /// The request had no header.
    None,
}

/// The result of a call.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Outcome {
    /// Name of the gRPC status.
    pub code: String,
    /// Message of the gRPC status.
    #[serde(default)]
    pub details: String,
    /// The responses as protobuf JSON.
    #[serde(rename = "answers")]
    pub responses: Vec<Value>,
}

/// A row of `grpc-differences.jsonl`: this project's response that differs from tikv/pd on purpose, with the
/// reason.
#[derive(Debug, Clone, Deserialize)]
pub struct Difference {
    /// Number of the row in `grpc.jsonl`.
    pub n: u32,
    /// This project's result, masked like the recorded one.
    #[serde(flatten)]
    pub outcome: Outcome,
    pub why: String,
}

/// A row of `http.jsonl`: a request and its response.
#[derive(Debug, Clone, Deserialize)]
pub struct HttpRow {
    /// Number of the row.
    pub n: u32,
    /// Method, path and body, separated by spaces. The body may be missing.
    pub ask: String,
    #[serde(flatten)]
    pub response: HttpResponse,
    /// False if the response differs from run to run in more than times and IDs.
    pub stable: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct HttpResponse {
    pub status: u16,
    /// The content type. Empty if there is none.
    #[serde(rename = "type", default)]
    pub kind: String,
    pub body: String,
}

impl HttpRow {
    /// Returns method, path with query, and body.
    #[must_use]
    pub fn parts(&self) -> (&str, &str, &str) {
        let mut parts = self.ask.splitn(3, ' ');
        (parts.next().unwrap_or(""), parts.next().unwrap_or(""), parts.next().unwrap_or(""))
    }
}

/// A response that differs from `http.jsonl` on purpose.
#[derive(Debug, Clone, Deserialize)]
pub struct HttpDifference {
    /// Number of the row.
    pub n: u32,
    /// This project's response.
    #[serde(flatten)]
    pub response: HttpResponse,
    pub why: String,
}

/// An output of `pd-ctl` that differs from `pdctl.jsonl` on purpose.
#[derive(Debug, Clone, Deserialize)]
pub struct PdCtlDifference {
    /// Number of the row.
    pub n: u32,
    /// The exit code.
    pub status: i32,
    /// The text on standard output.
    #[serde(default)]
    pub body: String,
    /// The command whose help is printed on standard output instead of `body`.
    pub help_of: Option<String>,
    /// The text on standard error, if it is compared, too.
    pub stderr: Option<String>,
    pub why: String,
}

/// Whether the reason of a difference is a complete sentence.
#[must_use]
pub fn is_reason(why: &str) -> bool {
    why.ends_with('.') && why.split_whitespace().count() >= 4
}

/// The cluster on which the recordings were made.
#[derive(Debug, Clone, Deserialize)]
pub struct State {
    /// `metapb.Store` as JSON, with `stats` (`pdpb.StoreStats`) added.
    pub stores: Vec<Value>,
    pub regions: Vec<StateRegion>,
}

#[derive(Debug, Clone, Deserialize)]
#[allow(missing_docs, reason = "the names of the file, which are those of the heartbeat")]
pub struct StateRegion {
    pub id: u64,
    /// Start key in hex.
    pub start: String,
    /// End key in hex. Empty for the end of the key space.
    pub end: String,
    pub epoch: Value,
    pub peers: Vec<StatePeer>,
    /// Peer ID of the leader.
    pub leader: u64,
    pub term: u64,
    pub approximate_size: u64,
    pub approximate_keys: u64,
    pub bytes_written: u64,
    pub bytes_read: u64,
    pub keys_written: u64,
    pub keys_read: u64,
    pub cpu_usage: u64,
    pub query_stats: Value,
    pub down_peers: Vec<StateDownPeer>,
    /// Peer IDs.
    pub pending_peers: Vec<u64>,
    pub interval_seconds: u64,
}

#[derive(Debug, Clone, Deserialize)]
#[allow(missing_docs, reason = "the names of the file, which are those of metapb.Peer")]
pub struct StatePeer {
    pub id: u64,
    pub store_id: u64,
    pub role: String,
}

/// A peer that the leader reports as down.
#[derive(Debug, Clone, Deserialize)]
#[allow(missing_docs, reason = "the names of the file, which are those of pdpb.PeerStats")]
pub struct StateDownPeer {
    pub peer_id: u64,
    pub down_seconds: u64,
}

/// Reads `grpc.jsonl`.
pub fn grpc_rows() -> Result<Vec<Row>> {
    lines("grpc.jsonl")
}

/// Reads `grpc-differences.jsonl`.
pub fn grpc_differences() -> Result<Vec<Difference>> {
    lines("grpc-differences.jsonl")
}

/// Reads `http.jsonl`.
pub fn http_rows() -> Result<Vec<HttpRow>> {
    lines("http.jsonl")
}

/// Reads `http-differences.jsonl`.
pub fn http_differences() -> Result<Vec<HttpDifference>> {
    lines("http-differences.jsonl")
}

/// Reads `pdctl-differences.jsonl`.
pub fn pdctl_differences() -> Result<Vec<PdCtlDifference>> {
    lines("pdctl-differences.jsonl")
}

/// Reads `state.json`.
pub fn state() -> Result<State> {
    Ok(serde_json::from_str(&read("state.json")?)?)
}

/// Reads a file in `tests/data` with one JSON value per line. Skips blank lines.
pub fn lines<T: DeserializeOwned>(name: &str) -> Result<Vec<T>> {
    let text = read(name)?;
    let numbered = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    let parse =
        |(at, line): (usize, &str)| serde_json::from_str(line).with_context(|| format!("{name}:{}", at + 1));
    numbered.map(parse).collect()
}

/// Returns the address that the first recorded store has in this process.
pub fn first_store_address() -> Result<String> {
    ports::store_address(20_161)
}

/// Reads a recording, and moves its stores to addresses that this process owns. Requests and expected
/// responses change alike, so they still match.
fn read(name: &str) -> Result<String> {
    const HOST: &str = "127.0.0.1:";
    let recorded = std::fs::read_to_string(data(name)).with_context(|| name.to_string())?;
    let mut parts = recorded.split(HOST);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (port, rest) = part.split_at(part.bytes().take_while(u8::is_ascii_digit).count());
        match port.parse() {
            Ok(port) if RECORDED_STORE_PORTS.contains(&port) => text += &(ports::store_address(port)? + rest),
            _ => text.extend([HOST, part]),
        }
    }
    Ok(text)
}

/// Returns the path of a file in `tests/data`.
#[must_use]
pub fn data(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("data").join(name)
}
