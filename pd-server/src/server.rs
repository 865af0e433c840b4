//! The client port. It serves gRPC (HTTP/2 with prior knowledge) and HTTP/1 on one socket. Requests to etcd's JSON
//! gateway arrive over HTTP/1 and continue as gRPC calls.

use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::middleware::{Next, from_fn};
use bytes::Bytes;
use futures::FutureExt;
use http_body_util::{BodyExt as _, Either};
use hyper::body::{Body as _, Frame, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response, Uri, Version};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use pd_cluster::app_state::AppState;
use pd_cluster::metrics::Metrics;
use pd_cluster::{LeaderSessions, hot_history, keep_dr_state_file};
use pd_grpc::{Calls, Services};
use pd_http::dashboard_source;
use pd_http::etcd_gateway::{self, GatewayCall};
use pd_limits::connection::{
    Accepting, AuthorityRepair, LogThrottle, MinReadRate, PrioritizedStream, Priority, RefusalWatch,
    take_all_descriptors,
};
use pd_limits::cut;
use pd_limits::{ClientConnection, READ_REQUESTS_PER_HTTP, ReaderBody, admit_reader, as_reader};
use pd_member::pd::Pd;
use pd_member::{Waiting, lease_log};
use pd_records::access;
use pd_records::access::{AccessControl, Caller, ClientCertificate, Need, while_permitted};
use pd_records::config::ServerUrl;
use pd_records::service_middleware::ServiceMiddleware;
use tls::Tls;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::Service as _;
use tracing::{debug, info, warn};

/// Interval of pings to a silent client. Without an answer within [`PING_TIMEOUT`], the connection is closed.
const PING_INTERVAL: Duration = Duration::from_secs(20);
/// Longer than any pause after which a client expects its streams to exist.
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// Longest time for calls to finish when the server stops, or when it does not trust a client any more. Calls are short.
const DRAIN_LIMIT: Duration = Duration::from_millis(400);

/// The sockets of the client URLs. They are bound before anything else starts, so that a busy port ends the process
/// early. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Listeners {
    listeners: Vec<Arc<TcpListener>>,
    /// Protects the connections.
    tls: Tls,
}

/// Handles the requests of a connection: gRPC calls and everything else.
struct Front {
    /// `None` while the member is not in its group.
    services: Option<Services>,
    router: Router,
    /// `None` while the member is not in its group. Then it only answers probes.
    access: Option<AccessControl>,
    /// `None` while the member is not in its group.
    middleware: Option<ServiceMiddleware>,
    has_etcd_gateway: bool,
}

impl Front {
    /// Handles a request to etcd's JSON gateway as the gRPC call that it stands for.
    async fn answer_gateway(
        self: Arc<Self>,
        mut request: Request<Incoming>,
        certificate: Option<Arc<str>>,
        client: Arc<ClientConnection>,
    ) -> Response<Body> {
        let call = match GatewayCall::begin(&mut request) {
            Ok(call) => call,
            Err(refused) => return *refused,
        };
        let result = self.answer(request, Some(&call), certificate, client).await;
        call.respond(result)
    }

    /// HTTP/2 serves only gRPC, because the limits for all other responses work only with HTTP/1. Over HTTP/1, a call can
    /// arrive only through the `gateway`, which rejects web pages: they can send such writes without a preflight request.
    ///
    /// This is the one place that checks what a client may do. `certificate` is the common name of its certificate.
    async fn answer(
        self: Arc<Self>,
        mut request: Request<Incoming>,
        gateway: Option<&GatewayCall>,
        certificate: Option<Arc<str>>,
        client: Arc<ClientConnection>,
    ) -> Response<Body> {
        let is_http2 = request.version() == Version::HTTP_2;
        let is_grpc = is_http2 || gateway.is_some();
        if is_grpc && !pd_grpc::is_call(&request) {
            return pd_grpc::no_call();
        }
        if let Err(refused) = client.turn(1).await {
            return too_many_requests(is_grpc, request.uri(), &refused);
        }
        let mut admitted_caller = None;
        if let Some(access) = &self.access {
            let need = access.need(is_grpc, request.method(), request.uri());
            if need != Need::Nothing {
                // Boxed, so that requests need no memory for it while access is open.
                let admitted =
                    Box::pin(access.admit(certificate.as_deref(), need, request.headers(), &client)).await;
                match admitted {
                    Ok(caller) => {
                        if let Err(refused) = client.identify(caller.is_reader()) {
                            return too_many_requests(is_grpc, request.uri(), &refused);
                        }
                        admitted_caller = Some(caller);
                    }
                    Err(refused) => {
                        access::log_refusal(Some(client.address()), &cut(request.uri().path()), &refused);
                        return match is_grpc {
                            true => pd_grpc::refuse(&refused),
                            false => pd_http::refuse(&request, &refused, access.users().enabled),
                        };
                    }
                }
            } else if is_grpc {
                admitted_caller = access.admit_while_open(request.uri().path());
            }
        }
        if let Some(caller) = &admitted_caller {
            request.extensions_mut().insert(Arc::clone(caller));
        }
        // Timestamps do not wait for the look-ups, watches and lists of readers.
        let is_reader = admitted_caller.as_deref().is_some_and(Caller::is_reader)
            && !access::returns_timestamps(request.uri().path());
        let mut reader_place = None;
        if is_reader {
            let requests = if is_http2 { 1 } else { READ_REQUESTS_PER_HTTP };
            match Box::pin(admit_reader(requests)).await {
                Ok(place) => reader_place = Some(place),
                Err(refused) => return too_many_requests(is_grpc, request.uri(), &refused),
            }
        }
        let admit =
            |middleware: &ServiceMiddleware| middleware.admit(is_grpc, request.method(), request.uri());
        // It is held until there is an answer.
        let _place = match self.middleware.as_ref().map(admit).transpose() {
            Ok(place) => place,
            Err(refused) => return too_many_requests(is_grpc, request.uri(), &refused),
        };
        let response = match self.services.as_ref().filter(|_| is_grpc) {
            Some(services) => {
                let call = match gateway {
                    None => request.map(Either::Left),
                    Some(gateway) => match Box::pin(as_reader(is_reader, gateway.read_body(request))).await {
                        Ok(call) => call.map(Either::Right),
                        Err(refused) => return refused,
                    },
                };
                as_reader(is_reader, services.call(call)).await
            }
            None => match as_reader(is_reader, self.router.clone().call(request)).await {
                Ok(response) => response,
                Err(never) => match never {},
            },
        };
        let response = match reader_place {
            Some(place) => response.map(|body| Body::new(ReaderBody::new(body, place))),
            None => response,
        };
        match admitted_caller {
            Some(caller) => while_permitted(response, caller),
            None => response,
        }
    }
}

/// Refuses a request beyond a limit.
fn too_many_requests(is_grpc: bool, uri: &Uri, refused: &impl Error) -> Response<Body> {
    if is_grpc { pd_grpc::too_many_requests(refused) } else { pd_http::too_many_requests(uri, refused) }
}

impl Listeners {
    /// Binds every URL. An error names the URL.
    pub async fn bind(urls: &[ServerUrl], tls: &Tls) -> io::Result<Self> {
        let bound = pd_member::bind(urls, "client").await?;
        let listeners = bound.into_iter().map(|(_, listener)| Arc::new(listener)).collect();
        Ok(Self { listeners, tls: tls.clone() })
    }
}

/// Serves clients until `stop` is cancelled. Then connections have a limited time to finish.
///
/// It also starts everything that this member does only while it leads.
pub async fn run(pd: Arc<Pd>, listeners: Listeners, stop: CancellationToken) -> io::Result<()> {
    let metrics = Arc::new(Metrics::default());
    let sessions = LeaderSessions::start(Arc::clone(&pd), Arc::clone(&metrics), stop.clone());
    let app = AppState::new(pd, sessions, metrics);
    tokio::spawn(Arc::clone(&app.health_monitor).watch(stop.clone()));
    tokio::spawn(hot_history::follow(
        app.hot_history.clone(),
        app.sessions.clone(),
        app.pd.replicated_config.clone(),
        stop.clone(),
    ));
    tokio::spawn(lease_log::follow(app.pd.raft.clone(), stop.clone()));
    tokio::spawn(app.access.clone().follow(stop.clone()));
    tokio::spawn(keep_dr_state_file(app.pd.kv.clone(), app.pd.config.data_dir.clone(), stop.clone()));
    tokio::spawn(app.middleware.clone().follow(stop.clone()));
    if app.pd.config.is_open() {
        warn!(
            "everybody who reaches this member may change everything: give roles in its section security.roles"
        );
    }
    let api = pd_http::routes(&app);
    let page = dashboard_source::start(&app, &api, &stop)?;
    let router = pd_http::accept_double_slashes(api.merge(page));
    let services = Some(Services::new(&app));
    let front = Front {
        services,
        router,
        access: Some(app.access.clone()),
        middleware: Some(app.middleware.clone()),
        has_etcd_gateway: app.pd.config.has_etcd_gateway(),
    };
    for listener in &listeners.listeners {
        info!(address = %listener.local_addr()?, "serving clients");
    }
    serve(listeners, front, stop).await;
    // The process does not wait for other threads when it ends.
    let flushed = tokio::task::spawn_blocking(move || app.audit.flush());
    if tokio::time::timeout(DRAIN_LIMIT, flushed).await.is_err() {
        warn!("the last lines of the audit log may be missing, because the disk is slow");
    }
    Ok(())
}

/// Answers until `stop` is cancelled, while the member is not in its group yet. Probes learn that it is alive and what
/// it waits for. Other clients learn that it does not serve yet.
pub async fn run_before_start(listeners: Listeners, waiting: Waiting, stop: CancellationToken) {
    let router = pd_http::routes_before_start(waiting.clone());
    let reject_calls = move |request: Request<Body>, next: Next| {
        let waiting = waiting.clone();
        async move {
            match pd_grpc::is_call(&request) {
                true => pd_grpc::not_started(request.uri().path(), &waiting.text()),
                false => next.run(request).await,
            }
        }
    };
    let front = Front {
        services: None,
        router: router.layer(from_fn(reject_calls)),
        access: None,
        middleware: None,
        has_etcd_gateway: false,
    };
    serve(listeners, front, stop).await;
}

async fn serve(listeners: Listeners, front: Front, stop: CancellationToken) {
    let front = Arc::new(front);
    let connections = TaskTracker::new();
    let accepting = TaskTracker::new();
    pd_limits::CONNECTIONS.lower_to(take_all_descriptors() / 2);
    let Listeners { listeners, tls } = listeners;
    for listener in listeners {
        accepting.spawn(accept(listener, tls.clone(), front.clone(), connections.clone(), stop.clone()));
    }
    accepting.close();
    accepting.wait().await;
    connections.close();
    if tokio::time::timeout(DRAIN_LIMIT, connections.wait()).await.is_err() {
        info!(left = connections.len(), "open connections were closed");
    }
}

async fn accept(
    listener: Arc<TcpListener>,
    tls: Tls,
    front: Arc<Front>,
    connections: TaskTracker,
    stop: CancellationToken,
) {
    let mut accepting = Accepting::default();
    let (mut full, mut crowded) = (LogThrottle::default(), LogThrottle::default());
    loop {
        let stream = tokio::select! {
            // `stop` comes first, so that new connections are left to the next process that listens.
            biased;
            () = stop.cancelled() => return,
            stream = accepting.next(&listener) => stream,
        };
        // Without an address, the client has gone already.
        let Ok(remote) = tls::peer_address(&stream) else { continue };
        let Some(client) = ClientConnection::open(remote.ip(), &stop) else {
            if crowded.is_due() {
                warn!(client = %remote.ip(), "too many connections from one address: new ones are closed");
            }
            continue;
        };
        if pd_limits::CONNECTIONS.used() >= pd_limits::CONNECTIONS.max() && full.is_due() {
            let connections = connections.len();
            warn!(connections, "too many connections: new ones wait until another one ends");
        }
        let place = tokio::select! {
            () = stop.cancelled() => return,
            place = pd_limits::CONNECTIONS.take(1) => place,
        };
        let (tls, front, stop) = (tls.clone(), front.clone(), stop.clone());
        let priority = Priority::of_new_connection(client.answers());
        let serving = serve_connection(stream, remote, client, priority.clone(), tls, front, stop);
        connections.spawn(priority.follow(serving.map(|()| drop(place)).boxed()));
        // Timestamps must not wait until a full backlog is accepted.
        tokio::task::yield_now().await;
    }
}

async fn serve_connection(
    stream: TcpStream,
    remote: SocketAddr,
    mut client: ClientConnection,
    priority: Priority,
    tls: Tls,
    front: Arc<Front>,
    stop: CancellationToken,
) {
    let (opened, closing) = (Instant::now(), client.closing());
    let accepted = closing.run_until_cancelled(tls.accept(stream, pd_limits::HEADER_WITHIN)).await;
    let Some(Some(stream)) = accepted else { return };
    let distrust = tls.distrust(&stream);
    let certificate: Option<Arc<str>> = stream.peer_name().map(Into::into);
    if front.access.as_ref().is_some_and(|access| access.is_of_cluster(certificate.as_deref())) {
        client.pass_always();
    }
    let client = Arc::new(client);
    let calls =
        Calls::of(Some(remote), certificate.clone(), Some(Arc::clone(&client)), Some(priority.clone()));
    let stream =
        AuthorityRepair::new(MinReadRate::new(PrioritizedStream::new(stream, priority.clone()), opened));
    let mut builder = auto::Builder::new(calls.clone());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(pd_limits::HEADER_WITHIN);
    builder
        .http2()
        .timer(TokioTimer::new())
        .initial_stream_window_size(pd_limits::STREAM_WINDOW_BYTES)
        .initial_connection_window_size(pd_limits::CONNECTION_WINDOW_BYTES)
        .max_send_buf_size(pd_limits::SENT_AHEAD_BYTES)
        .max_concurrent_streams(pd_limits::CALLS_MAX)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    let answer = service_fn(|mut request: Request<Incoming>| {
        let (front, certificate, client) = (front.clone(), certificate.clone(), Arc::clone(&client));
        let is_grpc = request.version() == Version::HTTP_2;
        let is_read_call = is_grpc && access::call_only_reads(request.uri().path());
        let is_call_of_store = is_grpc && !is_read_call && access::is_call_of_store(request.uri().path());
        if is_grpc {
            priority.begin_call(is_read_call);
        } else {
            priority.begin_request(match etcd_gateway::call_path(request.uri()) {
                Some(path) => access::call_only_reads(path),
                None => access::only_reads(request.method(), request.uri()),
            });
            // A gRPC call gets both from its connection.
            let extensions = request.extensions_mut();
            extensions.insert(ConnectInfo(remote));
            if let Some(name) = &certificate {
                extensions.insert(ClientCertificate(Arc::clone(name)));
            }
        }
        let is_for_gateway = !is_grpc && front.has_etcd_gateway && etcd_gateway::has_path(request.uri());
        let gateway_calls = is_for_gateway.then(|| calls.clone());
        let priority = priority.clone();
        // Boxed, because hyper and tokio move it several times, and it has some KiB.
        Box::pin(async move {
            if !is_grpc {
                // It runs in the task of its connection, which may be on the wrong threads for it.
                priority.until_moved().await;
            }
            let uri = request.uri().clone();
            let response = match gateway_calls {
                // Boxed, so that other requests need no memory for it.
                Some(calls) => {
                    Box::pin(calls.scope(front.answer_gateway(request, certificate, client))).await
                }
                None => front.answer(request, None, certificate, client).await,
            };
            let mut refusal = RefusalWatch::begin(uri, remote.ip(), &response);
            // An error of gRPC has only a header. A client whose call is refused may not be a store.
            let is_error = response.is_end_stream();
            if is_read_call && is_error {
                priority.count_read_answer(0);
            } else if is_call_of_store && !is_error {
                priority.keep_normal();
            }
            let inspect = move |frame: &Frame<Bytes>| {
                refusal.inspect(frame);
                if is_read_call && let Some(part) = frame.data_ref() {
                    priority.count_read_answer(part.len());
                }
            };
            Ok::<_, Infallible>(response.map(|body| body.inspect_frame(inspect)))
        })
    });
    let connection = builder.serve_connection(TokioIo::new(stream), answer);
    let mut connection = std::pin::pin!(connection);
    let ended = tokio::select! {
        ended = priority.batch_writes(connection.as_mut()) => Some(ended),
        () = distrust => {
            info!(client = %remote, "a connection is closed, because its certificate is not trusted any more");
            None
        }
        () = closing.cancelled() => None,
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            connection.as_mut().graceful_shutdown();
            // A stop of the server has one time limit for all connections.
            let limit = if stop.is_cancelled() { Duration::MAX } else { DRAIN_LIMIT };
            match tokio::time::timeout(limit, connection).await {
                Ok(ended) => ended,
                Err(_) => return,
            }
        }
    };
    if let Err(error) = ended {
        debug!(%error, "connection ended");
    }
}
