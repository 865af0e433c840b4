//! Accepts the connections of clients, and serves each until it ends.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use pd_limits::connection::{Accepting, AuthorityRepair, LogThrottle, MinReadRate, take_all_descriptors};
use pd_limits::{ClientConnection, HEADER_WITHIN};
use tls::Tls;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tracing::{debug, info, warn};

use crate::tasks::CallSpawner;
use crate::{Connection, Front};

/// Interval between pings to a silent client, whose connection is closed unless it responds within
/// [`PING_TIMEOUT`].
const PING_INTERVAL: Duration = Duration::from_secs(20);
/// Longer than any pause after which a client still expects its streams to exist.
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// How long calls may take to finish when the server stops, or when it no longer trusts a client.
const DRAIN_LIMIT: Duration = Duration::from_millis(400);

struct Port {
    front: Arc<Front>,
    tls: Tls,
    connections: TaskTracker,
    stop: CancellationToken,
}

impl Front {
    /// Serves clients until `stop` is cancelled, and then gives their calls a moment to finish. The future is
    /// boxed so that the program's crate does not compile it again.
    pub fn serve(
        self,
        listeners: Vec<Arc<TcpListener>>,
        tls: Tls,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        self.limits.connections.lower_to(take_all_descriptors() / 2);
        let port = Arc::new(Port { front: Arc::new(self), tls, connections: TaskTracker::new(), stop });
        Box::pin(async move {
            tokio::select! {
                // `stop` comes first, so that new connections are left to whoever listens next.
                biased;
                () = port.stop.cancelled() => {}
                _ = join_all(listeners.iter().map(|listener| port.accept(listener))) => {}
            }
            port.connections.close();
            if timeout(DRAIN_LIMIT, port.connections.wait()).await.is_err() {
                info!(left = port.connections.len(), "open connections were closed");
            }
        })
    }
}

impl Port {
    async fn accept(self: &Arc<Self>, listener: &TcpListener) {
        let limits = &self.front.limits;
        let mut accepting = Accepting::default();
        let (mut full, mut crowded) = (LogThrottle::default(), LogThrottle::default());
        loop {
            let stream = accepting.next(listener).await;
            // Without an address, the client has already gone.
            let Ok(remote) = tls::peer_address(&stream) else { continue };
            let Some(client) = ClientConnection::open(limits, remote.ip(), &self.stop) else {
                if crowded.is_due() {
                    warn!(client = %remote.ip(), "too many connections from one address: new ones are closed");
                }
                continue;
            };
            if limits.connections.used() >= limits.connections.max() && full.is_due() {
                let connections = self.connections.len();
                warn!(connections, "too many connections: new ones wait until another one ends");
            }
            let permit = limits.connections.take(1).await;
            self.connections.spawn(Arc::clone(self).serve(stream, remote, client).map(|()| drop(permit)));
            // Timestamps must not wait until a full backlog is accepted.
            tokio::task::yield_now().await;
        }
    }

    /// TLS handshakes run at low priority, because a thousand clients may reconnect together.
    async fn handshake(&self, stream: TcpStream) -> Option<tls::Stream> {
        let tls = self.tls.clone();
        let handshake = async move { tls.accept(stream, HEADER_WITHIN).await };
        if !self.tls.is_on() {
            return Box::pin(handshake).await;
        }
        AbortOnDropHandle::new(self.front.limits.low_priority().spawn(handshake)).await.ok()?
    }

    async fn serve(self: Arc<Self>, stream: TcpStream, remote: SocketAddr, mut client: ClientConnection) {
        let (opened, closing) = (Instant::now(), client.closing());
        let Some(Some(stream)) = closing.run_until_cancelled(self.handshake(stream)).await else { return };
        let distrust = self.tls.distrust(&stream);
        let certificate: Option<Arc<str>> = stream.peer_name().map(Into::into);
        if self.front.gate.as_ref().is_some_and(|gate| gate.access.is_of_cluster(certificate.as_deref())) {
            client.exempt_from_rate_limit();
        }
        let (connection, spawner) = (Connection::new(remote, certificate, client), CallSpawner::default());
        let protocols = protocols(spawner.clone());
        let service = service_fn(|request: Request<Incoming>| {
            let (front, connection) = (Arc::clone(&self.front), Arc::clone(&connection));
            front.respond(request.map(Body::new), connection, &spawner).map(Ok::<_, !>)
        });
        let stream = TokioIo::new(AuthorityRepair::new(MinReadRate::new(stream, opened)));
        let mut serving = pin!(protocols.serve_connection(stream, service));
        tokio::select! {
            ended = serving.as_mut() => return ended.unwrap_or_else(|error| debug!(%error, "connection ended")),
            () = distrust => {
                info!(client = %remote, "a connection is closed, because its certificate is not trusted any more");
            }
            () = closing.cancelled() => {}
        }
        serving.as_mut().graceful_shutdown();
        // When the server stops, one timeout applies to all connections.
        let _ = timeout(if self.stop.is_cancelled() { Duration::MAX } else { DRAIN_LIMIT }, serving).await;
    }
}

fn protocols(spawner: CallSpawner) -> auto::Builder<CallSpawner> {
    let mut builder = auto::Builder::new(spawner);
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_WITHIN);
    builder
        .http2()
        .timer(TokioTimer::new())
        .initial_stream_window_size(pd_limits::STREAM_WINDOW_BYTES)
        .initial_connection_window_size(pd_limits::CONNECTION_WINDOW_BYTES)
        .max_send_buf_size(pd_limits::SENT_AHEAD_BYTES)
        .max_concurrent_streams(pd_limits::CALLS_MAX)
        // By default, 21 calls that are cancelled during a short pause of this process end their whole
        // connection.
        .max_pending_accept_reset_streams(pd_limits::CALLS_MAX as usize)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    builder
}
