//! The server's side of a new connection. The first byte shows whether the client uses TLS.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::server::{Acceptor, ServerConnection};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tracing::{debug, warn};

use crate::configs::ServerConfigs;
use crate::explanation::reworded;
use crate::verifier::REFUSED_NAME;
use crate::{Socket, Stream, Tls};

/// The first byte of each TLS connection. No request of HTTP starts with it.
const TLS_FIRST: u8 = 0x16;
/// Most bytes that a connection keeps in memory although the client does not read them.
const UNSENT_BYTES_MAX: usize = 16 << 10;
/// Response to a client that uses plain text where only TLS is served.
const NEEDS_TLS: &str = "this port serves TLS only: use https:// and a client certificate\n";
/// Response to a client that uses TLS where only plain text is served. Clients then report that this is no
/// TLS. If the connection only ended, they would report a broken network.
const NEEDS_PLAIN_TEXT: &str = "this port serves plain text only: use http://\n";
/// Longest time for a refused client to read its response, and most bytes of its request that are read
/// meanwhile.
const CLOSED_WITHIN: Duration = Duration::from_secs(2);
const REQUEST_BYTES_MAX: u64 = 1 << 20;

/// Why a connection is not served.
enum Refusal {
    /// The client has closed it before it sent anything, as the probes of some load balancers do.
    Closed,
    TlsToPlainText,
    PlainTextToTls,
    /// The certificate is valid, but its common name is not allowed.
    UnknownName(String),
    Handshake(io::Error),
}

impl From<io::Error> for Refusal {
    fn from(_: io::Error) -> Self {
        Self::Closed
    }
}

impl Tls {
    /// Starts to serve a connection, within `limit`. Returns `None` if the client is refused. The log then
    /// names it, once a minute for each address and reason.
    pub async fn accept(&self, stream: TcpStream, limit: Duration) -> Option<Stream> {
        let peer = crate::peer_address(&stream).ok();
        let client = || peer.map_or_else(String::new, |peer| peer.to_string());
        let refusal = match timeout(limit, self.open(stream)).await {
            Ok(Ok(stream)) => return Some(stream),
            Ok(Err(refusal)) => refusal,
            Err(_) => {
                debug!(client = client(), "a client sent nothing before the timeout");
                return None;
            }
        };
        let (message, reason) = match refusal {
            Refusal::Closed => return None,
            Refusal::TlsToPlainText => ("a client uses TLS, but this port serves plain text", String::new()),
            Refusal::PlainTextToTls => ("a client uses plain text, but this port serves TLS", String::new()),
            Refusal::UnknownName(name) => (
                "rejected a client's certificate",
                format!("its common name {name:?} is not in cert-allowed-cn"),
            ),
            Refusal::Handshake(error) => {
                ("the TLS handshake with a client failed", reworded(error).to_string())
            }
        };
        // Each connection has another port.
        let address = peer.map_or_else(String::new, |peer| peer.ip().to_string());
        if self.0.throttle.is_due(message, &format!("{address} {reason}")) {
            warn!(client = client(), reason, "{message}");
        }
        None
    }

    async fn open(&self, stream: TcpStream) -> Result<Stream, Refusal> {
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(Refusal::Closed);
        }
        let uses_tls = first[0] == TLS_FIRST;
        match self.configs().and_then(|configs| configs.server.clone()) {
            // Boxed, so that connections without TLS need no memory for it.
            Some(configs) if uses_tls => Box::pin(handshake(stream, configs)).await,
            None if uses_tls => {
                respond_to_plain_text(stream, NEEDS_PLAIN_TEXT).await?;
                Err(Refusal::TlsToPlainText)
            }
            Some(_) if !self.allows_plain_text() => {
                respond_to_plain_text(stream, NEEDS_TLS).await?;
                Err(Refusal::PlainTextToTls)
            }
            Some(_) | None => Ok(Stream::Plain(Socket(stream))),
        }
    }
}

async fn handshake(stream: TcpStream, configs: ServerConfigs) -> Result<Stream, Refusal> {
    let mut hello = LazyConfigAcceptor::new(Acceptor::default(), Socket(stream));
    let refused = Arc::new(OnceLock::new());
    let (error, stream) = match (&mut hello).await {
        Ok(started) => {
            let config = configs.for_client(&started.client_hello());
            let limit =
                |connection: &mut ServerConnection| connection.set_buffer_limit(Some(UNSENT_BYTES_MAX));
            let accepting = started.into_stream_with(config, limit).into_fallible();
            match REFUSED_NAME.scope(refused.clone(), accepting).await {
                Ok(stream) => return Ok(Stream::Tls(Box::new(stream.into()))),
                Err((error, stream)) => (error, Some(stream)),
            }
        }
        Err(error) => (error, hello.take_io()),
    };
    if let Some(Socket(stream)) = stream {
        close(stream).await;
    }
    Err(refused.get().map_or(Refusal::Handshake(error), |name| Refusal::UnknownName(name.clone())))
}

/// Responds in HTTP/1. Clients of gRPC show this text or a part of it, too.
async fn respond_to_plain_text(mut stream: TcpStream, text: &str) -> io::Result<()> {
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain; charset=utf-8\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{text}",
        text.len()
    );
    stream.write_all(response.as_bytes()).await?;
    close(stream).await;
    Ok(())
}

/// Closes a connection so that the client receives the last response. If a part of its request stayed unread,
/// the system would reset the connection, and the response would be lost.
async fn close(mut stream: TcpStream) {
    let ended = async {
        stream.shutdown().await?;
        let mut request = stream.take(REQUEST_BYTES_MAX);
        tokio::io::copy(&mut request, &mut tokio::io::sink()).await
    };
    // An error means that the client has closed the connection itself.
    let _ = timeout(CLOSED_WITHIN, ended).await;
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    async fn accepted(sent: &[u8], limit: Duration) -> Option<Stream> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(sent).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let accepted = Tls::default().accept(stream, limit).await;
        drop(client);
        accepted
    }

    #[tokio::test]
    async fn without_tls_only_plain_text_is_served() {
        let mut request = String::new();
        let mut stream = accepted(b"GET", LIMIT).await.unwrap();
        stream.read_to_string(&mut request).await.unwrap();
        assert_eq!(request, "GET", "nothing is lost");
    }

    #[tokio::test]
    async fn a_client_that_uses_tls_at_a_plain_port_gets_a_response_in_http() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(&[TLS_FIRST, 3, 1]).await.unwrap();
        client.shutdown().await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        assert!(Tls::default().accept(stream, LIMIT).await.is_none());
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 400") && response.ends_with(NEEDS_PLAIN_TEXT), "{response}");
    }

    #[tokio::test]
    async fn a_silent_client_is_not_served_for_ever() {
        assert!(accepted(b"", Duration::from_millis(20)).await.is_none());
    }
}
