//! The server at the peer URLs. It serves the Raft core's own service and requests of new members to join.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt;
use futures::future::{Either, ready};
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use pd_limits::connection::{Accepting, AuthorityRepair, LogThrottle, MinReadRate};
use pd_limits::{HEADER_WITHIN, MEMBER_CONNECTIONS_MAX, OPENING_CONNECTIONS_MAX};
use pd_records::access::Rules;
use pd_records::config::ServerUrl;
use raft_core::net::{self, Handshake};
use tls::{Stream, Tls};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use tonic::service::Routes;
use tracing::{debug, info, warn};

/// After this time without data the server pings the other member, and closes the connection if no response
/// comes within the same time. A stopped process or a broken network would otherwise go unnoticed.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// How long a URL may be in use. The system can need a moment to free the sockets of a process that was
/// killed.
const FREED_MAX: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Listens on the URLs. One whose address an earlier URL already serves gets no socket. `kind` is for the
/// error: `client` or `peer`.
pub async fn bind(urls: &[ServerUrl], kind: &str) -> io::Result<Vec<(ServerUrl, TcpListener)>> {
    let (mut listeners, mut own) = (Vec::new(), Vec::new());
    for url in urls {
        if let Some(listener) = bind_beside(url, &own, kind).await? {
            own.push(listener.local_addr()?);
            listeners.push((url.clone(), listener));
        }
    }
    Ok(listeners)
}

async fn bind_beside(url: &ServerUrl, own: &[SocketAddr], kind: &str) -> io::Result<Option<TcpListener>> {
    let begun = Instant::now();
    loop {
        match tls::listen_beside(&url.address(), own).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && begun.elapsed() < FREED_MAX => {
                sleep(RETRY_PAUSE).await;
            }
            bound => {
                return bound.map_err(|error| {
                    io::Error::new(error.kind(), format!("cannot listen on {kind} URL {url}: {error}"))
                });
            }
        }
    }
}

/// The services at the peer URLs.
#[derive(Clone)]
pub(crate) struct Services {
    grpc: Routes,
    /// Members speak HTTP/2, so this is for requests of a tikv/pd.
    http1: Arc<Http1Handler>,
}

#[cfg(test)]
impl From<Routes> for Services {
    fn from(grpc: Routes) -> Self {
        Self { grpc, http1: Arc::new(|_| http::Response::default()) }
    }
}

pub(crate) type Http1Handler = dyn Fn(&http::Request<Incoming>) -> http::Response<String> + Send + Sync;

pub struct PeerListeners {
    listeners: Vec<(ServerUrl, TcpListener)>,
}

impl PeerListeners {
    /// Binds all peer URLs.
    ///
    /// # Errors
    /// The error names the URL that cannot be bound.
    pub async fn bind(urls: Vec<ServerUrl>) -> io::Result<Self> {
        Ok(Self { listeners: bind(&urls, "peer").await? })
    }

    /// Serves Raft and `others` on this runtime, which must be the one that has bound the URLs.
    /// The handshake says how connections are protected, and the rules say which certificates members have.
    /// Dropping the returned tasks closes all connections, including those with endless streams.
    pub fn serve(
        self,
        runtime: &Handle,
        raft: &raft_core::Handle,
        handshake: &Arc<dyn Handshake>,
        rules: Option<&Arc<Rules>>,
        (others, http1): (Routes, Arc<Http1Handler>),
    ) -> JoinSet<()> {
        let service = net::service(Arc::new(raft.clone()), Arc::clone(handshake));
        let routes = Services { grpc: others.add_service(service).prepare(), http1 };
        let mut accepting = JoinSet::new();
        for (url, listener) in self.listeners {
            info!(%url, "serving members");
            accepting.spawn_on(accept(listener, handshake.tls(), rules.cloned(), routes.clone()), runtime);
        }
        accepting
    }
}

/// A connection that may be served, and when it was opened.
type Opened = (Stream, Instant);

/// Accepts connections until the task is dropped. Connections that are not authenticated yet have their own
/// limit, so they cannot keep members out. At that limit, the oldest of them is closed.
pub(crate) async fn accept(listener: TcpListener, tls: Tls, rules: Option<Arc<Rules>>, routes: Services) {
    let mut accepting = Accepting::default();
    let mut opening = JoinSet::<Option<Opened>>::new();
    // Connections that are not authenticated yet, the oldest first.
    let mut unknown = VecDeque::<AbortHandle>::new();
    let mut members = JoinSet::<()>::new();
    let refused = Arc::<Mutex<LogThrottle>>::default();
    loop {
        tokio::select! {
            Some(_) = members.join_next() => {}
            Some(opened) = opening.join_next() => {
                if let Ok(Some((stream, opened))) = opened {
                    members.spawn(serve_connection(stream, opened, tls.clone(), routes.clone()));
                }
            }
            stream = accepting.next(&listener), if members.len() < MEMBER_CONNECTIONS_MAX => {
                unknown.retain(|opening| !opening.is_finished());
                if unknown.len() >= OPENING_CONNECTIONS_MAX
                    && let Some(oldest) = unknown.pop_front()
                {
                    oldest.abort();
                }
                unknown.push_back(opening.spawn(open(stream, tls.clone(), rules.clone(), Arc::clone(&refused))));
            }
        }
    }
}

/// Returns `None` if the other side is no member.
async fn open(
    stream: TcpStream,
    tls: Tls,
    rules: Option<Arc<Rules>>,
    refused: Arc<Mutex<LogThrottle>>,
) -> Option<Opened> {
    let opened = Instant::now();
    let stream = tls.accept(stream, HEADER_WITHIN).await?;
    let certificate = stream.peer_name();
    if rules.is_some_and(|rules| !rules.is_member(certificate.as_deref())) {
        if refused.lock().is_due() {
            warn!(
                certificate = certificate.unwrap_or_default(),
                "refused at a peer URL: the certificate is not in security.roles.member"
            );
        }
        return None;
    }
    Some((stream, opened))
}

async fn serve_connection(stream: Stream, opened: Instant, tls: Tls, Services { grpc, http1 }: Services) {
    let distrust = tls.distrust(&stream);
    let grpc = TowerToHyperService::new(grpc);
    let service = service_fn(move |request: http::Request<Incoming>| match request.version() {
        http::Version::HTTP_2 => Either::Left(grpc.call(request)),
        _ => {
            Either::Right(ready(Ok(http1(&request))).map_ok(|response| response.map(tonic::body::Body::new)))
        }
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().keep_alive(false);
    builder.http2().timer(TokioTimer::new()).keep_alive_interval(KEEPALIVE).keep_alive_timeout(KEEPALIVE);
    let stream = AuthorityRepair::new(MinReadRate::new(stream, opened));
    let serving = builder.serve_connection(TokioIo::new(stream), service);
    let ended = tokio::select! {
        ended = serving => ended,
        // A member connects again immediately, and then shows its present certificate.
        () = distrust => {
            info!("closed a connection at a peer URL, because its certificate is no longer trusted");
            return;
        }
    };
    if let Err(error) = ended {
        debug!(%error, "connection of a member ended");
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// The preface of HTTP/2 and an empty frame with settings.
    const HELLO: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

    #[tokio::test]
    async fn silent_connections_do_not_keep_members_out() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serving = tokio::spawn(accept(listener, Tls::default(), None, Routes::default().into()));
        let mut silent = Vec::new();
        for _ in 0..=OPENING_CONNECTIONS_MAX {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        assert_eq!(silent[0].read(&mut [0]).await.unwrap(), 0, "the oldest is closed");
        let mut member = TcpStream::connect(address).await.unwrap();
        member.write_all(HELLO).await.unwrap();
        assert!(member.read(&mut [0]).await.unwrap() > 0, "a member is served");
        serving.abort();
    }

    #[tokio::test]
    async fn a_preface_that_arrives_in_two_parts_is_not_taken_for_http_1() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serving = tokio::spawn(accept(listener, Tls::default(), None, Routes::default().into()));
        for at in 1..HELLO.len() {
            let mut member = TcpStream::connect(address).await.unwrap();
            member.set_nodelay(true).unwrap();
            member.write_all(&HELLO[..at]).await.unwrap();
            sleep(Duration::from_millis(10)).await;
            member.write_all(&HELLO[at..]).await.unwrap();
            let mut frame = [0; 4];
            member.read_exact(&mut frame).await.unwrap();
            assert_eq!(frame[3], 4, "the server begins with its settings, after a first part of {at} bytes");
        }
        serving.abort();
    }
}
