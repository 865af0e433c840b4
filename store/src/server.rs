//! The servers of a store: gRPC on its address, and HTTP on its status address.

use std::net::SocketAddr;
use std::time::Duration;

use axum::extract::Request;
use axum::middleware::{self, Next};
use axum::response::Response;
use axum::{Extension, Router};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use tls::Tls;
use tokio::io::{self, AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tracing::{debug, info, warn};

use crate::roles::ClientCertificate;

/// Interval between two pings on a quiet HTTP/2 connection. If the other side does not respond within
/// [`PING_TIMEOUT`], the connection is closed. Otherwise a client that was stopped or cut off would hold its
/// connection forever.
const PING: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest time until a client has begun to speak, and until TLS has checked its certificate.
const HANDSHAKE_MAX: Duration = Duration::from_secs(30);
/// Longest time for calls to finish on a connection whose certificate is not trusted any more.
const DRAIN_MAX: Duration = Duration::from_secs(1);
/// Pause after a connection could not be accepted, for example because no file descriptors are left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Services of TiKV that are served in part, with the calls that are served.
const SERVED: [(&str, &[&str]); 2] = [
    (
        "/tikvpb.Tikv/",
        &[
            "RawGet",
            "RawBatchGet",
            "RawPut",
            "RawBatchPut",
            "RawDelete",
            "RawBatchDelete",
            "RawScan",
            "KvScanLock",
            "ReadIndex",
            "BatchCommands",
        ],
    ),
    (
        "/debugpb.Debug/",
        &[
            "GetClusterInfo",
            "GetStoreInfo",
            "GetAllRegionsInStore",
            "RegionInfo",
            "GetRegionProperties",
            "GetMetrics",
        ],
    ),
];

/// Binds an address. An error contains `name` and the address.
pub async fn bind(name: &str, address: &str) -> std::io::Result<(TcpListener, SocketAddr)> {
    let named =
        |error: std::io::Error| std::io::Error::new(error.kind(), format!("{name} {address}: {error}"));
    let listener = tls::listen(address).await.map_err(named)?;
    let local = listener.local_addr().map_err(named)?;
    Ok((listener, local))
}

/// The router of a store's gRPC address. The error for a call that is not served names the call.
pub fn grpc(routes: tonic::service::Routes) -> Router {
    routes
        .into_axum_router()
        .reset_fallback()
        .fallback(unimplemented)
        .layer(middleware::from_fn(name_what_is_missing))
}

async fn unimplemented(request: Request) -> Response {
    let path = request.uri().path().trim_start_matches('/').to_owned();
    Status::unimplemented(format!("{path} is not served by this store")).into_http()
}

/// Generated services refuse an unknown method without naming it.
async fn name_what_is_missing(request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let is_missing = SERVED.iter().any(|(service, methods)| {
        path.strip_prefix(service).is_some_and(|method| !methods.contains(&method))
    });
    if is_missing { unimplemented(request).await } else { next.run(request).await }
}

/// Accepts HTTP/1 and HTTP/2 connections until `stop` is cancelled. Then it closes the open ones.
pub async fn serve(listener: TcpListener, tls: Tls, app: Router, stop: CancellationToken) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => break,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, from)) => {
                    let from = tls::peer_address(&stream).unwrap_or(from);
                    connections.spawn(connection(stream, tls.clone(), from, app.clone()));
                }
                Err(error) => {
                    warn!(%error, "a connection could not be accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    connections.shutdown().await;
}

async fn connection(stream: TcpStream, tls: Tls, from: SocketAddr, app: Router) {
    if let Err(error) = stream.set_nodelay(true) {
        debug!(%from, %error, "no TCP_NODELAY");
    }
    let Some(stream) = tls.accept(stream, HANDSHAKE_MAX).await else { return };
    let distrust = tls.distrust(&stream);
    let app = match stream.peer_name() {
        Some(name) => app.layer(Extension(ClientCertificate(name.into()))),
        None => app,
    };
    let Ok(Ok(stream)) = tokio::time::timeout(HANDSHAKE_MAX, with_whole_preface(stream)).await else {
        return;
    };
    let mut builder = auto::Builder::new(TokioExecutor::new());
    let timer = hyper_util::rt::TokioTimer::new();
    builder.http2().timer(timer).keep_alive_interval(PING).keep_alive_timeout(PING_TIMEOUT);
    let service = TowerToHyperService::new(app);
    let connection = builder.serve_connection_with_upgrades(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = distrust => {
            info!(%from, "a connection is closed, because its certificate is not trusted any more");
            connection.as_mut().graceful_shutdown();
            match tokio::time::timeout(DRAIN_MAX, connection).await {
                Ok(ended) => ended,
                Err(_) => return,
            }
        }
    };
    if let Err(error) = ended {
        debug!(%from, %error, "connection ended");
    }
}

/// Holds back a part of HTTP/2's preface, which hyper would take for a bad HTTP/1 request.
async fn with_whole_preface(stream: tls::Stream) -> io::Result<impl AsyncRead + AsyncWrite + Unpin> {
    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let ((mut reader, writer), mut start) = (io::split(stream), Vec::new());
    while start.len() < PREFACE.len() && PREFACE.starts_with(&start) && reader.read_buf(&mut start).await? > 0
    {
    }
    Ok(io::join(std::io::Cursor::new(start).chain(reader), writer))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tower::ServiceExt;

    use super::*;

    async fn status_of(path: &str) -> (Option<String>, String) {
        let health = tonic_health::server::health_reporter().1;
        let app = grpc(tonic::service::Routes::new(health));
        let request = Request::builder().method("POST").uri(path).header("content-type", "application/grpc");
        let response = app.oneshot(request.body(axum::body::Body::empty()).unwrap()).await.unwrap();
        let header = |name| response.headers().get(name).map(|value| value.to_str().unwrap().to_owned());
        (header("grpc-status"), header("grpc-message").unwrap_or_default())
    }

    #[tokio::test]
    async fn a_preface_that_arrives_in_two_parts_is_not_taken_for_http_1() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, from) = listener.accept().await.unwrap();
        tokio::spawn(connection(stream, Tls::default(), from, Router::new()));
        client.write_all(b"PRI * HTTP/2.0\r\n\r\n").await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
        client.write_all(b"SM\r\n\r\n").await.unwrap();
        let mut frame = [0; 4];
        client.read_exact(&mut frame).await.unwrap();
        assert_eq!(frame[3], 4, "the server begins with its settings");
    }

    #[tokio::test]
    async fn unknown_methods_are_refused_by_name() {
        for path in ["/tikvpb.Tikv/KvGet", "/debugpb.Debug/Compact", "/coprocessor.Any/Thing"] {
            let (status, message) = status_of(path).await;
            assert_eq!(status.as_deref(), Some("12"), "{path}");
            assert!(
                message.contains(&path[1..].replace('/', "%2F")) || message.contains(&path[1..]),
                "{message}"
            );
        }
    }
}
