//! The members as TiDB's clients use them. Calls of PD go to the leader. Calls of etcd and HTTP requests go
//! to each member in turn. A call that a failing member interrupts is repeated at the next one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use hyper::{Method, StatusCode};
use prost_reflect::DynamicMessage;
use serde_json::{Value, json};
use testkit::cluster::{TIMEOUT, http};
use tokio::sync::Mutex;
use tonic::{Code, Status};

use crate::replay::dynamic::{Connection, DynamicStream, Rpc, StreamEvent, Wire, to_json};

/// Pause before a call is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Longest wait for a response of a member. A call that is sent to a member without a leader waits at most
/// for 1 s.
const RESPONSE_WITHIN: Duration = Duration::from_secs(10);

/// Connections to all members.
#[derive(Debug)]
pub struct Members {
    wire: Wire,
    /// `host:port` of each member.
    addresses: Vec<String>,
    routes: Mutex<Routes>,
}

#[derive(Debug)]
struct Routes {
    connections: Vec<Option<Connection>>,
    leader: Option<usize>,
    next: usize,
}

/// The result of a call, and how often it was interrupted before. An interrupted write may have been carried
/// out.
#[derive(Debug)]
pub struct Reply<T> {
    pub result: T,
    pub interruptions: Vec<String>,
}

/// A call of gRPC. If it is a stream, each request has one response.
#[derive(Debug)]
pub struct RecordedCall {
    members: Arc<Members>,
    name: String,
    pub rpc: Rpc,
    stream: Option<DynamicStream>,
}

impl Members {
    /// For members at these client URLs.
    pub fn new(urls: &[String]) -> Result<Arc<Members>> {
        let addresses: Vec<String> = urls.iter().map(|url| url.replacen("http://", "", 1)).collect();
        let routes = Routes { connections: vec![None; addresses.len()], leader: None, next: 0 };
        Ok(Arc::new(Members { wire: Wire::compiled()?, addresses, routes: Mutex::new(routes) }))
    }

    #[must_use]
    pub fn wire(&self) -> &Wire {
        &self.wire
    }

    pub fn call(self: &Arc<Self>, name: &str) -> Result<RecordedCall> {
        let rpc = self.wire.rpc(name)?;
        Ok(RecordedCall { members: Arc::clone(self), name: name.to_owned(), rpc, stream: None })
    }

    /// Sends a unary request in JSON. Any error is an error here, too.
    pub async fn ask(self: &Arc<Self>, name: &str, request: &Value) -> Result<Value> {
        let reply = self.call(name)?.ask(request).await?;
        reply.result.map_err(|status| anyhow::anyhow!("{name}: {status:?}"))
    }

    /// Connects to the next member, or to the leader.
    pub async fn connect(&self, to_leader: bool) -> Result<Connection> {
        let mut routes = self.routes.lock().await;
        let index = if to_leader {
            match routes.leader {
                Some(leader) => leader,
                None => self.find_leader(&mut routes).await?,
            }
        } else {
            routes.next = (routes.next + 1) % self.addresses.len();
            routes.next
        };
        self.connection(&mut routes, index).await
    }

    async fn connection(&self, routes: &mut Routes, index: usize) -> Result<Connection> {
        if let Some(connection) = &routes.connections[index] {
            return Ok(connection.clone());
        }
        let opening = Connection::open(&self.wire, &self.addresses[index]);
        let connection = tokio::time::timeout(RESPONSE_WITHIN, opening).await??;
        routes.connections[index] = Some(connection.clone());
        Ok(connection)
    }

    async fn find_leader(&self, routes: &mut Routes) -> Result<usize> {
        routes.next = (routes.next + 1) % self.addresses.len();
        let connection = self.connection(routes, routes.next).await?;
        let members = connection.ask_json("pdpb.PD/GetMembers", &json!({})).await?;
        let urls = members["leader"]["client_urls"].as_array().context("no leader yet")?;
        let names =
            |address: &String| urls.iter().any(|url| url.as_str().is_some_and(|u| u.ends_with(address)));
        let leader = self.addresses.iter().position(names).context("a leader outside of the group")?;
        routes.leader = Some(leader);
        Ok(leader)
    }

    /// Forgets the leader and all connections after a failure.
    pub async fn forget(&self) {
        let mut routes = self.routes.lock().await;
        routes.leader = None;
        routes.connections.fill(None);
    }

    /// Sends an HTTP request to the next member.
    pub async fn http(&self, method: &Method, path: &str, body: &str) -> Result<Reply<(StatusCode, String)>> {
        let (deadline, mut interruptions) = (Instant::now() + TIMEOUT, Vec::new());
        loop {
            let address = {
                let mut routes = self.routes.lock().await;
                routes.next = (routes.next + 1) % self.addresses.len();
                &self.addresses[routes.next]
            };
            match http::send(method.clone(), &format!("http://{address}{path}"), body).await {
                Ok((status, _, body)) if status != StatusCode::SERVICE_UNAVAILABLE => {
                    let text = String::from_utf8_lossy(&body).into_owned();
                    return Ok(Reply { result: (status, text), interruptions });
                }
                failed => interruptions.push(format!("{method} {path}: {failed:?}")),
            }
            ensure!(Instant::now() < deadline, "{interruptions:?}");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

impl RecordedCall {
    /// Sends one request in JSON and returns its response.
    pub async fn ask(&mut self, request: &Value) -> Result<Reply<Result<Value, Status>>> {
        let message = crate::replay::dynamic::from_json(&self.rpc.request, request)?;
        let (deadline, mut interruptions) = (Instant::now() + TIMEOUT, Vec::new());
        loop {
            let response = tokio::time::timeout(RESPONSE_WITHIN, self.attempt(message.clone())).await;
            let response = response.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));
            match response {
                Err(status) if is_interruption(&status) => {
                    interruptions.push(format!("{}: {:?} {}", self.name, status.code(), status.message()));
                }
                Err(status) => return Ok(Reply { result: Err(status), interruptions }),
                Ok(response) => return Ok(Reply { result: Ok(to_json(&response)?), interruptions }),
            }
            ensure!(Instant::now() < deadline, "{interruptions:?}");
            self.stream = None;
            self.members.forget().await;
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(&mut self, request: DynamicMessage) -> Result<DynamicMessage, Status> {
        let unavailable = |error: anyhow::Error| Status::unavailable(format!("{error:#}"));
        let to_leader = !self.name.starts_with("etcd") && !self.name.starts_with("v3");
        if !self.rpc.client_streams {
            let connection = self.members.connect(to_leader).await.map_err(unavailable)?;
            return connection.ask(&self.rpc, request).await;
        }
        if self.stream.is_none() {
            self.stream = Some(self.members.connect(to_leader).await.map_err(unavailable)?.stream(&self.rpc));
        }
        let Some(stream) = &mut self.stream else { return Err(Status::internal("no stream")) };
        stream.send(request).await.map_err(unavailable)?;
        match stream.next().await {
            Some(StreamEvent::Response(response)) => Ok(response),
            Some(StreamEvent::End(status)) if status.code() != Code::Ok => Err(status),
            Some(StreamEvent::End(_)) | None => Err(Status::unavailable("the stream has ended")),
        }
    }
}

/// Whether a client repeats the call: the member is gone, or has no leader.
#[must_use]
pub fn is_interruption(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded => true,
        // A broken connection.
        Code::Unknown | Code::Internal => ["transport", "h2 protocol", "connection", "broken"]
            .iter()
            .any(|it| status.message().contains(it)),
        _ => false,
    }
}
