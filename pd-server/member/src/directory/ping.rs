//! HTTP requests to another member at its client URLs. Without a leader, only the member itself knows that it
//! is running.

use std::time::Duration;

use bytes::Bytes;
use futures::future;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::rt::TokioIo;
use tls::{Protocol, Tls};
use tokio::time::timeout;

/// Longest response body that is read.
const PING_BYTES_MAX: usize = 1 << 20;

type PingError = Box<dyn std::error::Error + Send + Sync>;

/// Whether a member responds at one of its client URLs within `limit`.
pub async fn responds(tls: &Tls, client_urls: &[String], limit: Duration) -> bool {
    let one = async |url: &String| {
        let response = timeout(limit, get(tls, url, "/pd/api/v1/ping")).await;
        matches!(response, Ok(Ok(_)))
    };
    future::join_all(client_urls.iter().map(one)).await.contains(&true)
}

/// Sends `GET path` to a client URL and returns the body of a successful response.
pub(crate) async fn get(tls: &Tls, client_url: &str, path: &str) -> Result<Bytes, PingError> {
    let address = tls::without_scheme(client_url);
    let stream = tls.connect(address, Protocol::Http1).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = http::Request::get(path).header(http::header::HOST, address).body(Empty::<Bytes>::new())?;
    let response = async move {
        let response = sender.send_request(request).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), PING_BYTES_MAX).collect().await?;
        if status.is_success() { Ok(body.to_bytes()) } else { Err(PingError::from(status.to_string())) }
    };
    // The connection ends after the response is read.
    let (_, response) = tokio::join!(connection, response);
    response
}
