//! One member, either ours or tikv/pd, that knows the recorded stores and Regions.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Method, StatusCode};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tests::replay::dynamic::{Connection, StreamEvent, Wire, from_json, to_json};
use tests::replay::feed::Feed;
use tests::replay::ids::Raise;
use tests::replay::record;

use super::examples::Topic;
use super::facts::{self, Facts, Fields};
use super::request::{FRESH, Request};

/// Nothing is scheduled unless a request asks for it, and nothing waits for the stores, which do not run.
const TOML: &str = "
lease = 60
[schedule]
leader-schedule-limit = 0
region-schedule-limit = 0
replica-schedule-limit = 0
merge-schedule-limit = 0
hot-region-schedule-limit = 0
[keyspace]
wait-region-split = false
";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// A store counts as disconnected after 20 s without a heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// What a server did with a request.
pub struct Outcome {
    pub request: String,
    /// `None` if there was no response, which is how some handlers of tikv/pd panic.
    pub status: Option<StatusCode>,
    pub body: String,
    /// The changes of the state, and the selected fields of the response.
    pub effect: Facts,
}

impl Outcome {
    pub fn accepted(&self) -> bool {
        self.status.is_some_and(|status| status.is_success())
    }
}

pub struct Server {
    program: PathBuf,
    url: String,
    client: Client<HttpConnector, Full<Bytes>>,
    connection: Connection,
    /// The header of gRPC requests.
    header: Value,
    feed: Feed,
    last_heartbeat: Instant,
    /// The value of `$n`. It changes with every reset.
    fresh: u32,
    /// The initial state of the current topic.
    pub initial: Facts,
    cluster: Cluster,
}

impl Server {
    pub async fn start(program: &Path) -> Result<Server> {
        let setup = Setup { pd_toml: TOML.into(), log_level: "warn".into(), ..Setup::of_a_test(1, 0) };
        let mut cluster = Cluster::prepare(setup)?;
        cluster.member(0).process_mut().start_mut().program = program.to_owned();
        cluster.start_members()?;
        cluster.wait_for_pd_leader().await?;
        let url = cluster.member(0).client_url();
        let connection = Connection::open(&Wire::compiled()?, url.trim_start_matches("http://")).await?;
        let members = connection.ask_json("pdpb.PD/GetMembers", &json!({})).await?;
        let cluster_id = members["header"]["cluster_id"].as_str().context("no cluster ID")?.parse()?;
        let mut feed = Feed::new(record::state()?, connection.clone(), cluster_id, Raise(0));
        feed.bootstrap().await?;
        feed.all().await?;
        eventually("the schedulers", TIMEOUT, async || {
            let schedulers = http::get_json(&format!("{url}/pd/api/v1/schedulers")).await?;
            schedulers.get(0).map(drop).context("none runs")
        })
        .await?;
        Ok(Server {
            program: program.to_owned(),
            url,
            client: Client::builder(TokioExecutor::new()).build_http(),
            connection,
            header: json!({"cluster_id": members["header"]["cluster_id"]}),
            feed,
            last_heartbeat: Instant::now(),
            fresh: FRESH.parse()?,
            initial: Facts::new(),
            cluster,
        })
    }

    pub async fn major_version(&self) -> Result<u32> {
        let response = http::get_json(&format!("{}/pd/api/v1/version", self.url)).await?;
        let version = response["version"].as_str().unwrap_or_default().trim_start_matches('v');
        let major = version.split('.').next().unwrap_or_default();
        major.parse().with_context(|| format!("tikv/pd reports no version: {response}"))
    }

    pub async fn enter(&mut self, topic: &Topic) -> Result<()> {
        self.initial = self.reset(topic).await?;
        Ok(())
    }

    /// Sends a request, notes its effect and undoes it.
    pub async fn observe(
        &mut self,
        topic: &Topic,
        request: &Request,
        fields: Option<&Fields>,
    ) -> Result<Outcome> {
        let mut outcome = self.outcome(request, fields).await?;
        let may_have_changed = request.method != Method::GET || outcome.status.is_none();
        if may_have_changed && let Err(error) = self.note_and_undo(topic, &mut outcome).await {
            eprintln!("replacing {} after {request}: {error:#}", self.program.display());
            Box::pin(self.replace(topic)).await?;
        }
        Ok(outcome)
    }

    /// Sends a request. The effect has only the fields of the response.
    pub async fn outcome(&mut self, request: &Request, fields: Option<&Fields>) -> Result<Outcome> {
        if self.last_heartbeat.elapsed() > HEARTBEAT_INTERVAL {
            self.feed.stores().await?;
            self.last_heartbeat = Instant::now();
        }
        let (status, body) = match self.send(request).await {
            Ok((status, body)) => (Some(status), body),
            Err(error) => (None, format!("{error:#}")),
        };
        let mut outcome = Outcome { request: request.to_string(), status, body, effect: Facts::new() };
        if let Some(fields) = fields.filter(|_| outcome.accepted()) {
            outcome.effect = fields.facts(&outcome.body);
        }
        Ok(outcome)
    }

    async fn note_and_undo(&mut self, topic: &Topic, outcome: &mut Outcome) -> Result<()> {
        outcome.effect.extend(facts::changes(&self.initial, &self.state(topic).await?));
        if outcome.accepted() || !outcome.effect.is_empty() {
            let state = self.reset(topic).await?;
            let left = facts::changes(&self.initial, &state);
            ensure!(left.is_empty(), "the topic's resets do not undo {left:?}");
        }
        Ok(())
    }

    /// Starts again with an empty data directory, which takes several seconds.
    async fn replace(&mut self, topic: &Topic) -> Result<()> {
        let new = Server::start(&self.program).await?;
        std::mem::replace(self, new).stop()?;
        self.enter(topic).await
    }

    /// Fails if our server has panicked.
    pub fn stop(self) -> Result<()> {
        self.cluster.passed()
    }

    async fn reset(&mut self, topic: &Topic) -> Result<Facts> {
        self.fresh += 1;
        for request in &topic.resets {
            self.send(request).await?;
        }
        self.state(topic).await
    }

    pub async fn state(&self, topic: &Topic) -> Result<Facts> {
        let mut state = Facts::new();
        for read in &topic.state {
            let (status, body) = self.send(&read.request).await?;
            if let Some(fields) = read.fields.as_ref().filter(|_| status.is_success()) {
                let target = read.request.target();
                let name = target.rsplit('/').next().unwrap_or_default();
                state.extend(fields.facts(&body).iter().map(|fact| format!("{name}{fact}")));
            }
        }
        Ok(state)
    }

    /// Sends one gRPC message, also on a stream. An error of either kind is returned as status 400.
    async fn call(&self, request: &Request) -> Result<(StatusCode, String)> {
        let rpc = self.connection.wire().rpc(request.target().trim_start_matches('/'))?;
        let mut body = request.body.clone().unwrap_or_default();
        body["header"] = self.header.clone();
        let mut stream = self.connection.stream(&rpc);
        stream.send(from_json(&rpc.request, &body)?).await?;
        stream.close();
        let mut response = Value::Null;
        while let Some(event) = stream.next().await {
            match event {
                StreamEvent::Response(message) => response = to_json(&message)?,
                // Both servers end a stream of heartbeats with this text.
                StreamEvent::End(end) if end.code() == tonic::Code::Ok || end.message() == "EOF" => {}
                StreamEvent::End(end) => response = json!({"header": {"error": end.message()}}),
            }
        }
        let status =
            if response["header"]["error"].is_null() { StatusCode::OK } else { StatusCode::BAD_REQUEST };
        Ok((status, response.to_string()))
    }

    async fn send(&self, request: &Request) -> Result<(StatusCode, String)> {
        if request.method == "RPC" {
            return tokio::time::timeout(RESPONSE_TIMEOUT, self.call(request)).await?;
        }
        let fresh = self.fresh.to_string();
        let request = hyper::Request::builder()
            .method(&request.method)
            .uri(format!("{}{}", self.url, request.target().replace(FRESH, &fresh)))
            .header("content-type", "application/json")
            .body(Full::from(request.body_text().replace(FRESH, &fresh)))?;
        let exchange = async {
            let (head, body) = self.client.request(request).await?.into_parts();
            let body = body.collect().await?.to_bytes();
            Ok((head.status, String::from_utf8_lossy(&body).replace(&fresh, FRESH)))
        };
        tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await?
    }
}
