//! Forwards calls to the leader. A client that can reach only this member names the leader in the metadata
//! `pd-forwarded-host`. The whole call then goes to the leader and back unchanged, including streams. Calls that
//! clients send to any member, as to an etcd, are forwarded without that metadata. A forwarded call is never forwarded
//! again. Each client connection has a connection of its own to the leader, so that the leader's limits per connection
//! hold for each client, whichever way it connects. Only small writes of all clients share one connection, which saves most
//! of their system calls (`small_writes.rs`).

use std::fmt::Display;
use std::time::Duration;

use http::uri::{Authority, Scheme};
use http::{HeaderMap, HeaderValue, Request, Response, Uri, Version};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use pd_limits::connection::is_low_thread;
use pd_limits::{AnswerBody, CALLS_MAX, FORWARD_WINDOW_BYTES};
use pd_member::Members;
use pd_member::leadership::Leadership;
use pd_records::access;
use pd_records::author::{Author, FORWARDED_FOR};
use tls::{Connector, Protocol, Tls, without_scheme};
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::body::Body;
use tracing::debug;

use super::call::{Call, CallBody};
use super::{header, small_writes};

/// Metadata that names the member to which a call must be forwarded.
const FORWARDED_HOST: &str = "pd-forwarded-host";
/// Marks a call that another member has forwarded. It goes no further, even if this member does not lead either.
const FORWARDED: &str = "pd-passed-on";

/// Timeout for connecting to the leader. It is longer than any connection within a cluster takes, and shorter than the
/// timeouts of clients.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// Pings find a leader that disappeared without closing its connections. Forwarded streams end then.
const PING_INTERVAL: Duration = Duration::from_secs(3);
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// Calls that every member answers itself, and keyspaces, which are never forwarded.
const NOT_FORWARDED: [&str; 6] = [
    "/diagnosticspb.Diagnostics/",
    "/grpc.health.v1.Health/",
    "/keyspacepb.Keyspace/",
    "/pdpb.PD/GetClusterInfo",
    "/pdpb.PD/GetMembers",
    "/pdpb.PD/IsSnapshotRecovering",
];

/// Calls that clients send to any member, as to etcd, but that only the leader can answer. They are forwarded without
/// being asked. Each member serves watches of etcd's API itself, and most reads (`etcd/follower_reads.rs`).
const FOR_THE_LEADER: [&str; 8] = [
    "/etcdserverpb.Auth/",
    "/etcdserverpb.KV/",
    "/etcdserverpb.Lease/",
    "/pdpb.PD/LoadGlobalConfig",
    "/pdpb.PD/StoreGlobalConfig",
    "/pdpb.PD/WatchGlobalConfig",
    "/v3electionpb.Election/",
    "/v3lockpb.Lock/",
];

/// The leader checks the password in it.
const LOGIN: &str = "/etcdserverpb.Auth/Authenticate";

/// A client for the leader. It connects when it is needed.
pub type ForwardChannel = Client<Connector, Body>;

pub struct Forwarder {
    members: Members,
    leadership: Leadership,
    tls: Tls,
    small_writes: ForwardChannel,
    normal_threads: Handle,
}

/// Creates the connection for the calls of one client.
pub fn leader_channel(tls: &Tls) -> ForwardChannel {
    Client::builder(TokioExecutor::new())
        .http2_only(true)
        .http2_initial_stream_window_size(FORWARD_WINDOW_BYTES)
        .http2_initial_connection_window_size(FORWARD_WINDOW_BYTES * CALLS_MAX)
        .http2_keep_alive_interval(PING_INTERVAL)
        .http2_keep_alive_timeout(PING_TIMEOUT)
        .timer(TokioTimer::new())
        .pool_timer(TokioTimer::new())
        .build(tls.connector(Protocol::Grpc, CONNECT_LIMIT))
}

impl Forwarder {
    pub fn new(members: Members, leadership: Leadership, tls: Tls) -> Self {
        Self {
            small_writes: leader_channel(&tls),
            normal_threads: Handle::current(),
            members,
            leadership,
            tls,
        }
    }

    /// Returns where a call must be forwarded, or `None` if this member answers it.
    ///
    /// # Errors
    /// `pd-forwarded-host` does not name the leader, or is not an address.
    pub async fn target(&self, path: &str, headers: &HeaderMap) -> Result<Option<Authority>, Status> {
        let Some(host) = headers.get(FORWARDED_HOST) else { return Ok(self.leader_for(path, headers).await) };
        if NOT_FORWARDED.iter().any(|own| path.starts_with(own)) {
            return Ok(None);
        }
        let host = host.to_str().map_err(|_| Status::invalid_argument("pd-forwarded-host is not text"))?;
        if host.is_empty() || has_url(&self.members.own().client_urls, host) {
            return Ok(None);
        }
        match self.leadership.state().leader {
            None => Err(header::not_leader()),
            Some(leader) if has_url(&leader.client_urls, host) => {
                let authority = without_scheme(host).parse();
                authority.map(Some).map_err(|_| {
                    Status::invalid_argument(format!("pd-forwarded-host {host} is no http://host:port"))
                })
            }
            Some(leader) => Err(Status::invalid_argument(format!(
                "pd-forwarded-host {host} is not leader; the leader is {} at {}",
                leader.name,
                leader.client_urls.join(",")
            ))),
        }
    }

    /// The leader, for a call that only it can answer. During an election, the call waits for the next leader for a moment.
    /// Without one, this member answers with an error itself.
    async fn leader_for(&self, path: &str, headers: &HeaderMap) -> Option<Authority> {
        let is_for_it = FOR_THE_LEADER.iter().any(|call| path.starts_with(call));
        if !is_for_it || headers.contains_key(FORWARDED) || self.leadership.is_leading() {
            return None;
        }
        let leader = self.leadership.wait_for_leader().await?;
        if leader.id == self.members.own().id {
            return None;
        }
        leader.client_urls.iter().find_map(|url| without_scheme(url).parse().ok())
    }

    /// Sends the call to the leader and returns its answer.
    ///
    /// # Errors
    /// Too many calls are already being forwarded, or the leader cannot be reached.
    pub async fn forward(
        &self,
        mut request: Request<CallBody>,
        to: Authority,
    ) -> Result<Response<Body>, Status> {
        let call = Call::current();
        // Applies the limit for password checks here, because the leader sees all forwarded logins as coming from this
        // member.
        let _password = match call.client() {
            Some(client) if request.uri().path() == LOGIN => Some(client.take_password().await),
            Some(_) | None => None,
        };
        let place = pd_limits::FORWARDED_CALLS.try_take(1).map_err(|over| {
            let text = format!("{} calls{} are forwarded already; ask the leader", over.max, over.whose());
            Status::resource_exhausted(text)
        })?;
        request.headers_mut().remove(FORWARDED_HOST);
        request.headers_mut().insert(FORWARDED, HeaderValue::from_static("true"));
        access::forward_certificate(call.certificate(), request.headers_mut());
        let client = Author::new(request.headers(), call.remote()).address;
        if let Ok(client) = HeaderValue::from_str(&client) {
            request.headers_mut().insert(FORWARDED_FOR, client);
        }
        request.headers_mut().remove(http::header::HOST);
        *request.version_mut() = Version::HTTP_2;
        let mut parts = std::mem::take(request.uri_mut()).into_parts();
        (parts.scheme, parts.authority) = (Some(Scheme::HTTP), Some(to.clone()));
        *request.uri_mut() = Uri::from_parts(parts).map_err(|error| Status::internal(error.to_string()))?;
        let unreachable = |error: &dyn Display| {
            debug!(%to, %error, "the call was not forwarded");
            // Clients look for "not leader" and then ask the members for the leader.
            Status::unavailable(format!("not leader: cannot reach the leader at {to}"))
        };
        let (request, is_small_write) = small_writes::recognize(&call, request).await?;
        if is_small_write {
            let answer = small_writes::send(&self.small_writes, request, place).await;
            return answer.map_err(|error| unreachable(&error));
        }
        let sent = call.leader_channel(&self.tls).request(request);
        // A connection stays on the threads that open it, and may carry timestamps later. So threads of low priority
        // must not open it.
        let answer = if is_low_thread() {
            let moved = AbortOnDropHandle::new(self.normal_threads.spawn(sent));
            moved.await.map_err(|error| unreachable(&error))?
        } else {
            sent.await
        };
        let answer = answer.map_err(|error| unreachable(&error))?;
        Ok(answer.map(|body| {
            let body = AnswerBody::new(body, Some(place));
            Body::new(body.watched(pd_limits::READ_WITHIN, move || call.end()))
        }))
    }
}

/// Whether `host` is one of the URLs, whatever the scheme.
fn has_url(urls: &[String], host: &str) -> bool {
    urls.iter().any(|url| without_scheme(url) == without_scheme(host))
}

#[cfg(test)]
mod tests {
    use super::has_url;

    #[test]
    fn a_forwarded_host_is_compared_without_its_scheme() {
        let urls = ["http://127.0.0.1:2379".to_owned()];
        for (host, ours) in [
            ("http://127.0.0.1:2379", true),
            ("https://127.0.0.1:2379/", true),
            ("127.0.0.1:2379", true),
            ("127.0.0.1:2380", false),
        ] {
            assert_eq!(has_url(&urls, host), ours, "{host}");
        }
    }
}
