//! Asks other members, at their client addresses, for data that only they have. Requests have limits on time
//! and size. A member that does not respond counts as unknown, and nobody waits for it.

use std::time::Duration;

use api::{MemberRow, View};
use bytes::Bytes;
use dashboard::Depth;
use http::Uri;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use pd_member::Member;
use serde::de::DeserializeOwned;
use tls::{Connector, Protocol, Tls};
use tokio::time::timeout;
use tracing::debug;

/// The longest time for a response. The page reads data once a second, so a later response would be outdated.
const LIMIT: Duration = Duration::from_millis(800);
/// The maximum number of bytes of a response, the same as for responses of the dashboard.
const BYTES_MAX: usize = dashboard::response::BYTES_MAX;

/// Client for requests to other members. Cheap to clone.
#[derive(Clone)]
pub struct Fetch {
    client: Client<Connector, Empty<Bytes>>,
}

impl Fetch {
    /// A client with its own connections, which open when they are needed.
    pub fn new(tls: &Tls) -> Self {
        Self { client: Client::builder(TokioExecutor::new()).build(tls.connector(Protocol::Http1, LIMIT)) }
    }

    pub async fn view(&self, leader: &Member, depth: Depth) -> Option<View> {
        match depth {
            Depth::Figures => self.json(leader, "/pd/api/v2/view?rows=0").await,
            Depth::Rows => self.json(leader, "/pd/api/v2/view").await,
        }
    }

    pub async fn member(&self, member: &Member) -> Option<MemberRow> {
        self.json(member, "/pd/api/v2/member").await
    }

    async fn json<T: DeserializeOwned>(&self, member: &Member, path: &str) -> Option<T> {
        let url = member.client_urls.first()?;
        let address: Uri = format!("{}{path}", url.trim_end_matches('/')).parse().ok()?;
        let exchange = async {
            let response = self.client.get(address).await.map_err(|error| error.to_string())?;
            if !response.status().is_success() {
                return Err(response.status().to_string());
            }
            let body = Limited::new(response.into_body(), BYTES_MAX).collect().await;
            let body = body.map_err(|error| error.to_string())?.to_bytes();
            serde_json::from_slice(&body).map_err(|error| error.to_string())
        };
        let response = timeout(LIMIT, exchange).await.unwrap_or_else(|_| Err("timed out".to_owned()));
        response
            .inspect_err(|why| debug!(member = member.name, path, why, "another member did not respond"))
            .ok()
    }
}
