//! Forwards calls to the leader, unchanged and including streams. A client that can reach only this member
//! names the leader in the metadata `pd-forwarded-host`. Calls that clients send to any member, as they would
//! to etcd, are forwarded without it. No call is forwarded twice.
//!
//! Each client connection gets its own connection to the leader, so that the leader's per-connection limits
//! apply to every client, however it connects. Only small writes share one connection, which saves most of
//! their system calls.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use http::uri::{Authority, InvalidUriParts, Scheme};
use http::{HeaderMap, HeaderValue, Request, Response, Uri, Version};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body as _, Frame};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use pd_front::{RequestContext, Responder, ResponseGuards};
use pd_limits::{CALLS_MAX, FORWARD_WINDOW_BYTES};
use pd_member::pd::Pd;
use pd_records::access::forward_certificate;
use pd_records::author::FORWARDED_FOR;
use tls::{Connector, Protocol, Tls, without_scheme};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::body::Body;
use tracing::debug;

use super::call::ConnectionState;
use super::rpcs::{Rpc, Special};
use super::words::{Bulk, Leader, LeaderOrLocal, Local};
use super::{header, small_writes};
use crate::etcd::errors;

/// Metadata that names the member to which a call must be forwarded.
const FORWARDED_HOST: &str = "pd-forwarded-host";
/// Marks a call that another member has forwarded. It goes no further, even if this member does not lead
/// either.
const FORWARDED: &str = "pd-passed-on";

/// Timeout for connecting to the leader. It is longer than any connection within a cluster takes, and shorter
/// than the timeouts of clients.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// Pings find a leader that disappeared without closing its connections, so that an idle connection is
/// replaced before it fails the next call.
const PING_INTERVAL: Duration = Duration::from_secs(3);
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// A former leader that still runs gets this long to respond, because only it knows how a write has ended.
const LAST_RESPONSE_WAIT: Duration = Duration::from_millis(200);

/// A client for the leader. It connects when it is needed.
pub type ForwardChannel = Client<Connector, Body>;

pub struct Forwarder {
    pd: Arc<Pd>,
    small_writes: ForwardChannel,
}

fn leader_channel(tls: &Tls) -> ForwardChannel {
    Client::builder(TokioExecutor::new())
        .http2_only(true)
        .http2_initial_stream_window_size(FORWARD_WINDOW_BYTES)
        .http2_initial_connection_window_size(FORWARD_WINDOW_BYTES * CALLS_MAX)
        .http2_keep_alive_interval(PING_INTERVAL)
        .http2_keep_alive_timeout(PING_TIMEOUT)
        .http2_keep_alive_while_idle(true)
        .timer(TokioTimer::new())
        .pool_timer(TokioTimer::new())
        .build(tls.connector(Protocol::Grpc, CONNECT_LIMIT))
}

impl Forwarder {
    pub fn new(pd: Arc<Pd>) -> Self {
        Self { small_writes: leader_channel(&pd.config.tls), pd }
    }

    /// Returns where a call must be forwarded, or `None` if this member serves it.
    ///
    /// # Errors
    /// `pd-forwarded-host` does not name the leader, or is not an address.
    pub async fn target(
        &self,
        responder: Responder,
        headers: &HeaderMap,
    ) -> Result<Option<Authority>, Status> {
        let Some(host) = headers.get(FORWARDED_HOST) else {
            return Ok(self.leader_for(responder, headers).await);
        };
        if responder == Local {
            return Ok(None);
        }
        let host = host.to_str().map_err(|_| Status::invalid_argument("pd-forwarded-host is not text"))?;
        if host.is_empty() || has_url(&self.pd.members.own().client_urls, host) {
            return Ok(None);
        }
        match self.pd.leadership.state().leader {
            None => Err(header::not_leader()),
            Some(leader) if has_url(&leader.client_urls, host) => {
                let authority = without_scheme(host).parse();
                authority.map(Some).map_err(|_| {
                    Status::invalid_argument(format!(
                        "pd-forwarded-host {host} is not of the form http://host:port"
                    ))
                })
            }
            Some(leader) => Err(Status::invalid_argument(format!(
                "pd-forwarded-host {host} is not leader; the leader is {} at {}",
                leader.name,
                leader.client_urls.join(",")
            ))),
        }
    }

    /// The leader, for a call that only it can serve. During an election, the call waits for the next leader
    /// for a moment. Without one, this member responds with an error itself.
    async fn leader_for(&self, responder: Responder, headers: &HeaderMap) -> Option<Authority> {
        let needs_leader = matches!(responder, Leader | LeaderOrLocal);
        if !needs_leader || headers.contains_key(FORWARDED) || self.pd.leadership.is_leading() {
            return None;
        }
        let leader = self.pd.leadership.wait_for_leader().await?;
        if leader.id == self.pd.members.own().id {
            return None;
        }
        leader.client_urls.iter().find_map(|url| without_scheme(url).parse().ok())
    }

    /// Sends the call to the leader and returns its response. The call ends once there is another leader,
    /// because a frozen one would hold it for longer than short leases last.
    ///
    /// # Errors
    /// Too many calls are already being forwarded, or the leader cannot be reached.
    pub async fn forward(
        &self,
        rpc: &Rpc,
        context: &RequestContext,
        request: Request<axum::body::Body>,
        to: Authority,
    ) -> Result<Response<Body>, Status> {
        let sent = self.send(rpc, context, request, to);
        // These may themselves move leadership.
        if rpc.path.ends_with("/MemberRemove") || rpc.path.ends_with("/MoveLeader") {
            return sent.await;
        }

        let status =
            if errors::apply_to(rpc.path) { || errors::leader_changed(()) } else { header::not_leader };
        let mut ended = self.pd.leadership.superseded().then(|()| sleep(LAST_RESPONSE_WAIT)).boxed();
        let response = tokio::select! {
            biased;
            response = sent => response?,
            () = &mut ended => return Err(status()),
        };
        Ok(if rpc.kind == "unary" { response } else { response.map(|body| ending_with(body, ended, status)) })
    }

    async fn send(
        &self,
        rpc: &Rpc,
        context: &RequestContext,
        mut request: Request<axum::body::Body>,
        to: Authority,
    ) -> Result<Response<Body>, Status> {
        let connection = context.connection();
        // Applies the limit for password checks here, because the leader sees all forwarded logins as coming
        // from this member.
        let _password = match rpc.special {
            Some(Special::Login) => Some(connection.client.take_password().await),
            Some(_) | None => None,
        };
        let permit = context.limits().forwarded_calls.try_take(1).map_err(|over| {
            if errors::apply_to(rpc.path) {
                return errors::too_many_requests();
            }
            let text = format!(
                "this member is already forwarding {} calls{}; ask the leader",
                over.max,
                over.whose()
            );
            Status::resource_exhausted(text)
        })?;

        mark_as_forwarded(request.headers_mut(), context);
        readdress(&mut request, &to).map_err(|error| Status::internal(error.to_string()))?;
        let unreachable = |error: &dyn Display| {
            debug!(%to, %error, "the call was not forwarded");
            if errors::apply_to(rpc.path) {
                return errors::leader_failed();
            }
            // Clients look for "not leader" and then ask the members for the leader.
            Status::unavailable(format!("not leader: cannot reach the leader at {to}"))
        };

        let (request, is_small_write) = small_writes::recognize(rpc, context, request).await?;
        if is_small_write {
            let response = small_writes::send(&self.small_writes, request, permit).await;
            return response.map_err(|error| unreachable(&error));
        }

        let state = ConnectionState::of(context);
        let sent = state.leader_channel.get_or_init(|| leader_channel(&self.pd.config.tls)).request(request);
        // A connection stays on the threads that open it and may carry timestamps later, so low-priority
        // threads must not open it.
        let response = if rpc.policy.cost == Bulk {
            AbortOnDropHandle::new(connection.runtime.spawn(sent))
                .await
                .map_err(|error| unreachable(&error))?
        } else {
            sent.await
        };

        let mut response = response.map_err(|error| unreachable(&error))?.map(Body::new);
        response.extensions_mut().insert(ResponseGuards::from(permit));
        Ok(response)
    }
}

/// Tells the leader who the client is, and that the call must not be forwarded again.
fn mark_as_forwarded(headers: &mut HeaderMap, context: &RequestContext) {
    headers.remove(FORWARDED_HOST);
    headers.insert(FORWARDED, HeaderValue::from_static("true"));
    forward_certificate(context.connection().certificate.as_deref(), headers);
    let client = context.author(headers).address;
    if let Ok(client) = HeaderValue::from_str(&client) {
        headers.insert(FORWARDED_FOR, client);
    }
}

/// Turns a request to this member into an HTTP/2 request to `to`.
fn readdress(request: &mut Request<axum::body::Body>, to: &Authority) -> Result<(), InvalidUriParts> {
    request.headers_mut().remove(http::header::HOST);
    *request.version_mut() = Version::HTTP_2;

    let mut parts = std::mem::take(request.uri_mut()).into_parts();
    parts.scheme = Some(Scheme::HTTP);
    parts.authority = Some(to.clone());
    *request.uri_mut() = Uri::from_parts(parts)?;
    Ok(())
}

/// Passes a stream on until `ended` resolves or the leader's connection breaks, and then sends `status`.
fn ending_with(body: Body, ended: BoxFuture<'static, ()>, status: fn() -> Status) -> Body {
    // An error is in the headers, which must then end the stream.
    if body.is_end_stream() {
        return body;
    }
    let frames = stream::unfold(Some((body, ended)), move |open| async move {
        let (mut body, mut ended) = open?;
        let frame = tokio::select! {
            biased;
            frame = body.frame() => frame?.ok(),
            () = &mut ended => None,
        };
        if let Some(frame) = frame {
            return Some((Ok(frame), Some((body, ended))));
        }
        let mut trailers = HeaderMap::new();
        Some((status().add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None))
    });
    Body::new(StreamBody::new(frames.fuse()))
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
