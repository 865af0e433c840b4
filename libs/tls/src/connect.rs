//! The client's side of a new connection.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint, Error};
use tower::Service;
use tracing::warn;

use crate::configs::{Configs, Protocol};
use crate::{Socket, Stream, Tls};

/// Longest time for a connection of gRPC, unless its endpoint has a lower limit.
const CHANNEL_CONNECT_MAX: Duration = Duration::from_secs(30);

/// Logged if a server does not speak TLS and plain text is allowed.
const USES_PLAIN_TEXT: &str =
    "TLS failed with a server, so this connection falls back to plain text, which is allowed";

/// Opens connections for an HTTP client or for gRPC.
#[derive(Clone, Debug)]
pub struct Connector {
    tls: Tls,
    protocol: Protocol,
    limit: Duration,
    /// The only one of the host's addresses that may be used.
    only: Option<SocketAddr>,
}

impl Tls {
    /// Connects to `host:port`. A scheme in front of it does not matter. The caller limits the time.
    ///
    /// # Errors
    /// Nobody listens there, the server does not speak TLS, or one side refuses the other's certificate.
    pub async fn connect(&self, address: &str, protocol: Protocol) -> io::Result<Stream> {
        self.connect_at(address, None, protocol).await
    }

    async fn connect_at(
        &self,
        address: &str,
        only: Option<SocketAddr>,
        protocol: Protocol,
    ) -> io::Result<Stream> {
        let address = without_scheme(address);
        let stream = self.socket(address, only).await?;
        let Some(configs) = self.configs() else { return Ok(Stream::Plain(stream)) };
        // Boxed, so that connections without TLS need no memory for it.
        match Box::pin(handshake(&configs, address, protocol, stream)).await {
            Ok(stream) => Ok(stream),
            Err(error) if self.allows_plain_text() => {
                if self.0.throttle.is_due(USES_PLAIN_TEXT, "") {
                    warn!(server = address, %error, "{USES_PLAIN_TEXT}");
                }
                self.socket(address, only).await.map(Stream::Plain)
            }
            Err(error) => Err(error),
        }
    }

    /// Opens connections for an HTTP client, each within `limit`.
    pub fn connector(&self, protocol: Protocol, limit: Duration) -> Connector {
        Connector { tls: self.clone(), protocol, limit, only: None }
    }

    /// The endpoint of gRPC at `host:port`. A scheme in front of it does not matter.
    ///
    /// # Errors
    /// This is no address.
    pub fn endpoint(&self, address: &str) -> Result<Endpoint, Error> {
        Endpoint::from_shared(format!("{}://{}", self.scheme(), without_scheme(address)))
    }

    /// Connects to an endpoint.
    ///
    /// # Errors
    /// There is no connection within the endpoint's time limit.
    pub async fn channel(&self, endpoint: &Endpoint) -> Result<Channel, Error> {
        endpoint.connect_with_connector(self.connector(Protocol::Grpc, CHANNEL_CONNECT_MAX)).await
    }

    pub fn lazy_channel(&self, endpoint: &Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(self.connector(Protocol::Grpc, CHANNEL_CONNECT_MAX))
    }

    /// One lazy channel for each address of the endpoint's host, whose name may stand for several servers.
    ///
    /// # Errors
    /// The name has never resolved.
    pub async fn channel_per_address(&self, endpoint: &Endpoint) -> io::Result<Vec<Channel>> {
        let addresses = self.0.resolver.resolve(&host_and_port(endpoint.uri())).await?;
        let connector = self.connector(Protocol::Grpc, CHANNEL_CONNECT_MAX);
        let connectors =
            addresses.into_iter().map(|only| Connector { only: Some(only), ..connector.clone() });
        Ok(connectors.map(|connector| endpoint.connect_with_connector_lazy(connector)).collect())
    }

    async fn socket(&self, address: &str, only: Option<SocketAddr>) -> io::Result<Socket> {
        let stream = match only {
            Some(only) => TcpStream::connect(only).await?,
            None => self.dial(address).await?,
        };
        // Otherwise a small message waits for the acknowledgement of the one before.
        stream.set_nodelay(true)?;
        Ok(Socket(stream))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Stream>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let Self { tls, protocol, limit, only } = self.clone();
        Box::pin(async move {
            let connected = timeout(limit, tls.connect_at(&host_and_port(&to), only, protocol)).await;
            connected
                .map_err(|_| io::Error::new(ErrorKind::TimedOut, "the connection attempt timed out"))?
                .map(TokioIo::new)
        })
    }
}

fn host_and_port(uri: &Uri) -> String {
    let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
    format!("{}:{port}", uri.host().unwrap_or_default())
}

/// The `host:port` of a URL of a server.
pub fn without_scheme(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/')
}

/// The name that the certificate of the server at `host:port` must have.
pub fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let name = ServerName::try_from(host.trim_start_matches('[').trim_end_matches(']').to_owned());
    name.map_err(|error| io::Error::new(ErrorKind::InvalidInput, format!("{host}: {error}")))
}

async fn handshake(
    configs: &Configs,
    address: &str,
    protocol: Protocol,
    stream: Socket,
) -> io::Result<Stream> {
    let name = server_name(address)?;
    let connected = TlsConnector::from(configs.client(protocol)).connect(name, stream).await;
    connected.map(|stream| Stream::Tls(Box::new(stream.into()))).map_err(|error| explained(&error))
}

/// Says what has most likely happened. A server that serves plain text closes the connection, or responds in
/// its own way.
fn explained(error: &io::Error) -> io::Error {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    let is_closed = matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset);
    let text = match cause {
        Some(rustls::Error::InvalidMessage(_)) => "the server does not speak TLS".to_owned(),
        None if is_closed => "the server has closed the connection: perhaps it does not speak TLS".to_owned(),
        Some(cause) => format!("TLS: {}", crate::explanation::of_error(cause)),
        None => format!("TLS: {error}"),
    };
    io::Error::new(error.kind(), text)
}
