//! Keyspaces, and the requests for tokens of their resource groups.

use std::cell::RefCell;
use std::collections::HashMap;
use std::future::pending;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::TryStreamExt;
use futures::stream::FuturesUnordered;
use hyper::Method;
use proto::resource_manager::keyspace_id_value::Keyspace;
use proto::resource_manager::resource_manager_client::ResourceManagerClient;
use proto::resource_manager::token_bucket_request::{Request, RequestRu};
use proto::resource_manager::{
    Consumption, KeyspaceIdValue, RequestUnitItem, TokenBucketRequest, TokenBucketsRequest,
    TokenBucketsResponse,
};
use testkit::target::BenchedServer;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

use super::load::{Caller, Load};
use crate::bench::api_client::ApiClient;

/// A busy TiDB reports its consumption and requests tokens this often.
pub const TOKEN_PERIOD: Duration = Duration::from_secs(5);
const TOKENS: Caller = Caller::new("token requests", TOKEN_PERIOD.as_secs());
/// Each busy tenant has its own stream, but they share connections, which keeps the load generator small.
const STREAMS_PER_CONNECTION: u32 = 25;
const KEYSPACES: &str = "/pd/api/v2/keyspaces/id";

/// Succeeds if the keyspace exists afterwards, also if an earlier attempt has created it. The request names
/// the ID, because concurrent ones would otherwise wait for each other.
pub async fn create_keyspace(client: &ApiClient, id: u32) -> Result<()> {
    let keyspace = format!(r#"{{"id":{id},"name":"tenant{id}"}}"#);
    let Err(error) = client.send(Method::POST, KEYSPACES, keyspace).await else { return Ok(()) };
    client.send(Method::GET, &format!("{KEYSPACES}/{id}"), String::new()).await.map_err(|_| error)
}

/// Requests tokens once for the group `default` of each of these keyspaces, on a new connection. It reports no
/// consumption, so the groups stay idle.
pub async fn request_tokens(server: &BenchedServer, keyspaces: RangeInclusive<u32>) -> Result<()> {
    TokenStream::open(server.channel().await?).await?.request(keyspaces.map(idle_tokens_of)).await
}

/// Runs one TiDB for each of the first `busy` keyspaces. Their requests are spread over the period.
pub async fn keep_busy(load: &Load, busy: u32) -> Result<!> {
    let channels = RefCell::new(HashMap::new());
    let channel = |leader: &BenchedServer, id: u32| {
        let endpoint = leader.tls.endpoint(&leader.address)?.tcp_nodelay(true);
        let (mut channels, key) =
            (channels.borrow_mut(), (leader.address.clone(), id / STREAMS_PER_CONNECTION));
        anyhow::Ok(channels.entry(key).or_insert_with(|| endpoint.connect_lazy()).clone())
    };
    let tidb = async |id: u32| -> Result<!> {
        let first = Instant::now() + TOKEN_PERIOD * (id - 1) / busy;
        let (mut ticks, mut open) = (interval_at(first, TOKEN_PERIOD), None);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            ticks.tick().await;
            let request = async |leader: &BenchedServer| {
                let mut stream = match open.take() {
                    Some(stream) => stream,
                    None => TokenStream::open(channel(leader, id)?).await?,
                };
                stream.request([tokens_of(id)]).await?;
                open = Some(stream);
                Ok(())
            };
            load.repeat(TOKENS, request).await?;
        }
    };
    (1..=busy).map(&tidb).collect::<FuturesUnordered<_>>().try_next().await?;
    pending().await
}

struct TokenStream {
    requests: mpsc::Sender<TokenBucketsRequest>,
    responses: Streaming<TokenBucketsResponse>,
}

impl TokenStream {
    async fn open(channel: Channel) -> Result<TokenStream> {
        let (requests, queue) = mpsc::channel(1);
        let opened =
            ResourceManagerClient::new(channel).acquire_token_buckets(ReceiverStream::new(queue)).await;
        Ok(TokenStream { requests, responses: opened?.into_inner() })
    }

    async fn request(&mut self, requests: impl IntoIterator<Item = TokenBucketRequest>) -> Result<()> {
        let request = TokenBucketsRequest {
            client_unique_id: 1,
            target_request_period_ms: TOKEN_PERIOD.as_secs() * 1_000,
            requests: requests.into_iter().collect(),
        };
        let groups = request.requests.len();
        self.requests.send(request).await?;
        let response = self.responses.message().await?.context("the stream of tokens ended")?;
        let grants = response.responses.iter().filter_map(|group| group.granted_r_u_tokens.first());
        let granted = grants.filter(|grant| grant.granted_tokens.is_some_and(|it| it.tokens > 0.0)).count();
        ensure!(granted == groups, "{granted} of {groups} groups got tokens");
        Ok(())
    }
}

fn idle_tokens_of(keyspace: u32) -> TokenBucketRequest {
    TokenBucketRequest { consumption_since_last_request: None, ..tokens_of(keyspace) }
}

/// The request of a tenant that reads and writes at 200 request units per second.
fn tokens_of(keyspace: u32) -> TokenBucketRequest {
    let consumption = Consumption {
        r_r_u: 600.0,
        w_r_u: 400.0,
        read_bytes: 4e6,
        write_bytes: 1e5,
        total_cpu_time_ms: 900.0,
        sql_layer_cpu_time_ms: 300.0,
        kv_read_rpc_count: 500.0,
        kv_write_rpc_count: 100.0,
        ..Consumption::default()
    };
    let needed = RequestUnitItem { value: 1_000.0, ..RequestUnitItem::default() };
    TokenBucketRequest {
        resource_group_name: "default".into(),
        keyspace_id: Some(KeyspaceIdValue { keyspace: Some(Keyspace::Value(keyspace)) }),
        consumption_since_last_request: Some(consumption),
        request: Some(Request::RuItems(RequestRu { request_r_u: vec![needed] })),
        ..TokenBucketRequest::default()
    }
}
