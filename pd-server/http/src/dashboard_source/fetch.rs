//! Asks other members, at their client addresses, for data that only they have. Requests have limits on time and size. A member
//! that does not answer counts as unknown, and nobody waits for it.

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

/// Longest time for an answer. The page reads data once a second, so a later answer would be outdated.
const LIMIT: Duration = Duration::from_millis(800);
/// Most bytes of an answer, the same as for answers of the dashboard.
const BYTES_MAX: usize = dashboard::answer::BYTES_MAX;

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

    /// Asks the leader for its view.
    pub async fn view(&self, leader: &Member, depth: Depth) -> Option<View> {
        match depth {
            Depth::Figures => self.json(leader, "/pd/api/v2/view?rows=0").await,
            Depth::Rows => self.json(leader, "/pd/api/v2/view").await,
        }
    }

    /// Asks a member for its own row.
    pub async fn member(&self, member: &Member) -> Option<MemberRow> {
        self.json(member, "/pd/api/v2/member").await
    }

    async fn json<T: DeserializeOwned>(&self, member: &Member, path: &str) -> Option<T> {
        let url = member.client_urls.first()?;
        let address: Uri = format!("{}{path}", url.trim_end_matches('/')).parse().ok()?;
        let exchange = async {
            let answer = self.client.get(address).await.map_err(|error| error.to_string())?;
            if !answer.status().is_success() {
                return Err(answer.status().to_string());
            }
            let body = Limited::new(answer.into_body(), BYTES_MAX).collect().await;
            let body = body.map_err(|error| error.to_string())?.to_bytes();
            serde_json::from_slice(&body).map_err(|error| error.to_string())
        };
        let answer = timeout(LIMIT, exchange).await.unwrap_or_else(|_| Err("no answer in time".to_owned()));
        answer
            .inspect_err(|why| debug!(member = member.name, path, why, "another member did not answer"))
            .ok()
    }
}
