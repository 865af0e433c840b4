//! HTTP requests to another member at its client URLs. Without a leader, only the member itself knows that it
//! is running.

use std::time::Duration;

use bytes::Bytes;
use futures::future;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::rt::TokioIo;
use tls::{Protocol, Tls};
use tokio::time::timeout;

use crate::Member;

/// Longest response body that is read.
const PING_BYTES_MAX: usize = 1 << 20;

/// The header in which the response to a ping has the member's ID, or [`PING_EMPTY`]. Older versions, tikv/pd
/// and a member that is still opening its state send none.
pub const PING_HEADER: &str = "pd-member";
pub const PING_EMPTY: &str = "empty";

type PingError = Box<dyn std::error::Error + Send + Sync>;

/// What a ping finds at the URLs of a member. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Presence {
    Runs,
    /// A process without the state of the group, which waits to join.
    Empty,
    /// A member with another ID, for example of a new group.
    Other,
    Silent,
}

/// Pings a member at all its client URLs, and waits up to `limit`.
pub async fn presence(tls: &Tls, member: &Member, limit: Duration) -> Presence {
    let one = async |url: &String| {
        let Ok(Ok(response)) = timeout(limit, fetch(tls, url, "/pd/api/v1/ping")).await else {
            return Presence::Silent;
        };
        match response.headers().get(PING_HEADER) {
            Some(value) if value == PING_EMPTY => Presence::Empty,
            Some(id) if *id != member.id.0.to_string() => Presence::Other,
            Some(_) | None => Presence::Runs,
        }
    };
    future::join_all(member.client_urls.iter().map(one)).await.into_iter().min().unwrap_or(Presence::Silent)
}

/// Sends `GET path` to a client URL and returns the body of a successful response.
pub(crate) async fn get(tls: &Tls, client_url: &str, path: &str) -> Result<Bytes, PingError> {
    Ok(fetch(tls, client_url, path).await?.into_body())
}

async fn fetch(tls: &Tls, client_url: &str, path: &str) -> Result<http::Response<Bytes>, PingError> {
    let address = tls::without_scheme(client_url);
    let stream = tls.connect(address, Protocol::Http1).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = http::Request::get(path).header(http::header::HOST, address).body(Empty::<Bytes>::new())?;
    let response = async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, PING_BYTES_MAX).collect().await?.to_bytes();
        if !head.status.is_success() {
            return Err(PingError::from(head.status.to_string()));
        }
        Ok(http::Response::from_parts(head, body))
    };
    // The connection ends after the response is read.
    let (_, response) = tokio::join!(connection, response);
    response
}
