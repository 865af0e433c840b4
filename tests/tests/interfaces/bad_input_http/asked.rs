//! The member that receives the invalid requests, and the peculiarities of tikv/pd's responses.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use testkit::cluster::TIMEOUT;
use tests::coverage;
use tests::replay::server::Server;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Errors that tikv/pd responds with status 500. They are in the recording, or are similar errors on the same
/// routes.
const KNOWN_500: [(&str, &str); 20] = [
    ("POST /pd/api/v1/admin/unsafe/remove-failed-stores", "ErrUnsafeRecoveryInvalidInput"),
    ("GET /pd/api/v1/stores", "strconv.Atoi"),
    ("GET /pd/api/v1/operators/", "[PD:operator:ErrOperatorNotFound]"),
    ("DELETE /pd/api/v1/operators/", "[PD:operator:ErrOperatorNotFound]"),
    ("POST /pd/api/v1/operators", "[PD:region:ErrRegionNotFound]"),
    ("POST /pd/api/v1/operators", "[PD:core:ErrStoreNotFound]"),
    ("POST /pd/api/v1/operators", "region has no"),
    ("POST /pd/api/v1/operators", "check policy"),
    ("POST /pd/api/v1/operators", "is not in hex format"),
    ("POST /pd/api/v1/operators", "without peer role"),
    ("POST /pd/api/v1/operators", "stores are to have a vote"),
    ("POST /pd/api/v1/config/replicate", "isolation-level must be one of"),
    ("POST /pd/api/v1/config/", "[PD:placement:ErrBuildRuleList]"),
    ("DELETE /pd/api/v1/config/", "[PD:placement:ErrBuildRuleList]"),
    ("POST /pd/api/v1/config/cluster-version", "[PD:semver:ErrSemverNewVersion]"),
    ("POST /pd/api/v1/store/", "[PD:cluster:ErrInvalidStoreID]"),
    ("DELETE /pd/api/v1/store/", "[PD:cluster:ErrInvalidStoreID]"),
    ("POST /pd/api/v1/schedulers/", "[PD:scheduler:ErrSchedulerNotFound]"),
    ("DELETE /pd/api/v1/members/", "[PD:etcd:ErrEtcdMemberRemove]"),
    ("POST /pd/api/v1/leader/transfer/", "no valid pd to transfer etcd leader"),
];

/// Routes without any input, so that no request to them is invalid.
const WITHOUT_INPUT: [&str; 1] = ["POST /pd/api/v1/leader/resign"];

/// Parts of routes that ignore the body. They refuse only one that is too large.
const WITHOUT_BODY: [&str; 6] = ["GET ", "/state", "/remove-tombstone", "/leader/", "/markers/", "DELETE "];

/// Paths that show everything that a request could change.
const SHOWN: [&str; 11] = [
    "config",
    "stores?state=0&state=1&state=2",
    "stores/limit",
    "members",
    "operators",
    "schedulers",
    "schedulers?status=paused",
    "checker/rule",
    "config/rules",
    "config/region-label/rules",
    "regions/count",
];

/// Fields that change with each store heartbeat.
const OF_HEARTBEATS: [&str; 2] = ["\"last_heartbeat", "\"uptime\""];

type Plain = Client<HttpConnector, Full<Bytes>>;

/// A member with the recorded cluster, and a client that reuses its connection for the many requests.
pub struct Asked {
    pub server: Server,
    pub base: String,
    client: Plain,
    /// The task stops when this is dropped.
    _heartbeats: JoinSet<()>,
}

/// Half the usual interval of store heartbeats, so that no store counts as disconnected even on a slow
/// machine.
const BEAT_INTERVAL: Duration = Duration::from_secs(5);

impl Asked {
    pub async fn start() -> Result<Asked> {
        let (server, feed) = Server::recorded().await?;
        let mut heartbeats = JoinSet::new();
        heartbeats.spawn(async move {
            loop {
                sleep(BEAT_INTERVAL).await;
                // PD rejects the heartbeat of a store that a request has removed, which is expected.
                let _ = feed.stores().await;
            }
        });
        let client = Client::builder(TokioExecutor::new()).build_http();
        Ok(Asked { base: server.client_url(), server, client, _heartbeats: heartbeats })
    }

    /// Sends a request. Returns the status and the body of the response.
    pub async fn send(&self, method: &str, path: &str, body: Vec<u8>) -> Result<(u16, String)> {
        let request =
            Request::builder().method(method.parse::<Method>()?).uri(format!("{}{path}", self.base));
        let request = request.body(Full::new(Bytes::from(body)))?;
        let exchange = async {
            let response = self.client.request(request).await?;
            let status = response.status().as_u16();
            let body = response.into_body().collect().await?.to_bytes();
            Ok::<_, anyhow::Error>((status, String::from_utf8_lossy(&body).into_owned()))
        };
        let responded = tokio::time::timeout(TIMEOUT, exchange).await.context("no response")?;
        responded.with_context(|| format!("{method} {path}"))
    }

    /// Returns the supported routes of `/pd/api/v1` that have any input.
    pub async fn routes(&self) -> Result<Vec<String>> {
        let mut routes = coverage::routes(&self.base).await?;
        routes.retain(|(name, exists)| {
            *exists && name.contains(" /pd/api/v1/") && !WITHOUT_INPUT.contains(&name.as_str())
        });
        ensure!(routes.len() > 90, "only {} routes were found", routes.len());
        Ok(routes.into_iter().map(|(name, _)| name).collect())
    }

    /// Reads everything that a request could change.
    pub async fn dump(&self) -> Result<Vec<String>> {
        let mut shown = Vec::new();
        for path in SHOWN {
            let (status, text) = self.send("GET", &format!("/pd/api/v1/{path}"), Vec::new()).await?;
            ensure!(status == 200, "{path}: {status} {text}");
            let lines = text.lines().filter(|line| !OF_HEARTBEATS.iter().any(|name| line.contains(name)));
            shown.push(lines.collect::<Vec<_>>().join("\n"));
        }
        Ok(shown)
    }

    pub fn passed(self) -> Result<()> {
        self.server.passed()
    }
}

pub fn reads_a_body(route: &str) -> bool {
    !WITHOUT_BODY.iter().any(|part| route.contains(part)) || route.ends_with("/label")
}

/// Whether tikv/pd responds with status 500 for this error, too.
pub fn is_known_500(asked: &str, text: &str) -> bool {
    KNOWN_500.iter().any(|(route, words)| asked.starts_with(route) && text.contains(words))
}

/// Replaces the placeholders of a route.
pub fn filled(template: &str, pieces: &[String]) -> String {
    let mut pieces = pieces.iter();
    let segments = template.split('/').map(|segment| match segment.starts_with('{') {
        true => pieces.next().cloned().unwrap_or_default(),
        false => segment.to_owned(),
    });
    segments.collect::<Vec<_>>().join("/")
}
