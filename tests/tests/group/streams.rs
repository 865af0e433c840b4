//! After any kind of failover, each long-lived call goes on, or ends in a way from which its client recovers.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use hyper::Method;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::keyspacepb::WatchKeyspacesRequest;
use proto::keyspacepb::keyspace_client::KeyspaceClient;
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::pdpb::pd_client::PdClient;
use proto::resource_manager::TokenBucketsRequest;
use proto::resource_manager::resource_manager_client::ResourceManagerClient;
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, LeaderRequest};
use proto::v3lockpb::LockRequest;
use proto::v3lockpb::lock_client::LockClient;
use proto::{etcdserverpb as etcd, meta_storagepb as meta, pdpb};
use serde_json::json;
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status, Streaming};

use crate::survivor::until;

const KEY: &str = "/global/config/watched";
/// How long a follower may hold a forwarded call once it knows a new leader. It needs 200 ms, whereas its
/// ping to a frozen leader would end the call with the same error after 6 s.
const ENDED_WITHIN: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq)]
enum LongCall {
    EtcdWatch,
    MetaWatch,
    ConfigWatch,
    KeyspaceWatch,
    Renewals,
    Observation,
    Campaign,
    Lock,
    Tokens,
    Heartbeats,
    Timestamps,
}

/// Each call, and the error for which its client looks when a member that still runs ends it.
const CALLS: [(LongCall, &str); 11] = [
    (LongCall::EtcdWatch, "etcdserver: no leader"),
    (LongCall::MetaWatch, "not leader"),
    (LongCall::ConfigWatch, "not leader"),
    (LongCall::KeyspaceWatch, "not leader"),
    (LongCall::Renewals, "etcdserver: leader changed"),
    (LongCall::Observation, "etcdserver: leader changed"),
    (LongCall::Campaign, "etcdserver: leader changed"),
    (LongCall::Lock, "etcdserver: leader changed"),
    (LongCall::Tokens, "not leader"),
    (LongCall::Heartbeats, "not leader"),
    (LongCall::Timestamps, "not leader"),
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Failover {
    Transfer,
    Kill,
    Freeze,
}

type Responses = BoxStream<'static, Result<(), Status>>;

fn responses<T: Send + 'static>(opened: Response<Streaming<T>>) -> Responses {
    opened.into_inner().map_ok(drop).boxed()
}

fn kept_open<T>(first: T) -> impl Stream<Item = T> {
    stream::iter([first]).chain(stream::pending())
}

fn addressed<T>(leader: &str, message: T) -> Result<Request<T>> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("pd-forwarded-host", leader.parse()?);
    Ok(request)
}

fn channel(cluster: &Cluster, member: usize) -> Result<Channel> {
    Ok(Endpoint::from_shared(cluster.members()[member].client_url())?.connect_lazy())
}

async fn new_lease(member: &Channel, ttl: i64) -> Result<i64> {
    let granted =
        LeaseClient::new(member.clone()).lease_grant(etcd::LeaseGrantRequest { ttl, id: 0 }).await?;
    Ok(granted.get_ref().id)
}

async fn campaign(member: Channel, lease: i64) -> Result<(), Status> {
    let request = CampaignRequest { name: "owner".into(), lease, ..Default::default() };
    ElectionClient::new(member).campaign(request).await.map(drop)
}

/// Joins the queue of [`campaign`].
async fn lock(member: Channel, lease: i64) -> Result<(), Status> {
    LockClient::new(member).lock(LockRequest { name: "owner".into(), lease }).await.map(drop)
}

async fn known_leader(member: &Channel) -> Result<u64> {
    Ok(MaintenanceClient::new(member.clone()).status(etcd::StatusRequest {}).await?.get_ref().leader)
}

/// Writes [`KEY`], and returns the revision.
async fn put(member: &Channel) -> Result<i64> {
    eventually("a write", TIMEOUT, async || {
        let done = KvClient::new(member.clone())
            .put(etcd::PutRequest { key: KEY.into(), ..Default::default() })
            .await?;
        Ok(done.into_inner().header.context("no header")?.revision)
    })
    .await
}

impl LongCall {
    async fn open(self, at: Channel, leader: &str, cluster_id: u64) -> Result<Responses> {
        let mut pd = PdClient::new(at.clone());
        let header = Some(pdpb::RequestHeader { cluster_id, ..Default::default() });
        let mut opened = match self {
            Self::EtcdWatch => {
                let create = etcd::WatchCreateRequest { key: KEY.into(), ..Default::default() };
                let create = etcd::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
                let mut request = Request::new(kept_open(create));
                request.metadata_mut().insert("hasleader", "true".parse()?);
                responses(WatchClient::new(at).watch(request).await?)
            }
            Self::MetaWatch => {
                let request = meta::WatchRequest { key: KEY.into(), ..Default::default() };
                responses(MetaStorageClient::new(at).watch(addressed(leader, request)?).await?)
            }
            Self::ConfigWatch => {
                responses(pd.watch_global_config(pdpb::WatchGlobalConfigRequest::default()).await?)
            }
            Self::KeyspaceWatch => {
                responses(KeyspaceClient::new(at).watch_keyspaces(WatchKeyspacesRequest { header }).await?)
            }
            Self::Renewals => responses(LeaseClient::new(at).lease_keep_alive(stream::pending()).await?),
            Self::Observation => {
                responses(ElectionClient::new(at).observe(LeaderRequest { name: "owner".into() }).await?)
            }
            Self::Campaign | Self::Lock => {
                let id = new_lease(&at, 600).await?;
                let waiting = match self {
                    Self::Lock => tokio::spawn(lock(at.clone(), id)),
                    _ => tokio::spawn(campaign(at.clone(), id)),
                };
                eventually("a place in the queue", TIMEOUT, async || {
                    let request = etcd::LeaseTimeToLiveRequest { id, keys: true };
                    let found = LeaseClient::new(at.clone()).lease_time_to_live(request).await?;
                    found.into_inner().keys.pop().context("no key")
                })
                .await?;
                stream::once(waiting).filter_map(async |ended| ended.ok()).boxed()
            }
            Self::Tokens => {
                let requests = addressed(leader, kept_open(TokenBucketsRequest::default()))?;
                responses(ResourceManagerClient::new(at).acquire_token_buckets(requests).await?)
            }
            Self::Heartbeats => responses(pd.region_heartbeat(addressed(leader, stream::pending())?).await?),
            Self::Timestamps => {
                let request = pdpb::TsoRequest { header, count: 1, ..Default::default() };
                responses(pd.tso(addressed(leader, kept_open(request))?).await?)
            }
        };
        if matches!(
            self,
            Self::EtcdWatch | Self::KeyspaceWatch | Self::Observation | Self::Tokens | Self::Timestamps
        ) {
            opened.next().await.context("no first response")??;
        }
        Ok(opened)
    }

    fn survives(self, failover: Failover, is_direct: bool) -> bool {
        match self {
            Self::EtcdWatch if !is_direct => true,
            Self::EtcdWatch | Self::MetaWatch | Self::ConfigWatch | Self::KeyspaceWatch => {
                is_direct && failover != Failover::Kill
            }
            _ => false,
        }
    }
}

/// Renews a lease with a new stream half a second after each error. It is lost if a follower waits for its
/// ping to time out before it ends the stream.
async fn keep_renewing(at: Channel, id: i64) {
    let pause = Duration::from_millis(500);
    loop {
        let requests = renewals(id, pause);
        if let Ok(opened) = LeaseClient::new(at.clone()).lease_keep_alive(requests).await {
            responses(opened).any(async |response| response.is_err()).await;
        }
        sleep(pause).await;
    }
}

fn renewals(id: i64, pause: Duration) -> impl Stream<Item = etcd::LeaseKeepAliveRequest> {
    stream::unfold(tokio::time::interval(pause), move |mut ticks| async move {
        ticks.tick().await;
        Some((etcd::LeaseKeepAliveRequest { id }, ticks))
    })
}

async fn check_calls(failover: Failover) -> Result<()> {
    // A busy machine must not cause a failover of its own.
    let pd_toml = "election-interval = \"600ms\"\n".into();
    let mut cluster = Cluster::start(Setup { pd_toml, ..Setup::of_a_test(3, 1) }).await?;
    let (leader, cluster_id) = (cluster.pd_leader().await?, cluster.client().await?.cluster_id());
    let (url, follower) = (cluster.member(leader).client_url(), channel(&cluster, (leader + 1) % 3)?);
    campaign(follower.clone(), new_lease(&follower, 600).await?).await?;
    let mut open = Vec::new();
    for (at, is_direct) in [(follower.clone(), false), (channel(&cluster, leader)?, true)] {
        // No member forwards a watch of keyspaces.
        for (call, error) in
            CALLS.into_iter().filter(|(call, _)| is_direct || *call != LongCall::KeyspaceWatch)
        {
            open.push((call, is_direct, error, call.open(at.clone(), &url, cluster_id).await?));
        }
    }

    let former = known_leader(&follower).await?;
    match failover {
        Failover::Transfer => until(cluster.member(leader), "member leader resign", "Success").await?,
        Failover::Kill => cluster.member(leader).kill()?,
        Failover::Freeze => cluster.member(leader).process().pause()?,
    }
    eventually("a new leader", TIMEOUT, async || {
        ensure!(![0, former].contains(&known_leader(&follower).await?));
        Ok(())
    })
    .await?;
    // The write comes last, because a watch may still deliver it before it ends.
    open.sort_by_key(|(call, is_direct, ..)| (call.survives(failover, *is_direct), *is_direct));
    for (call, is_direct, error, mut responses) in open {
        if is_direct && failover == Failover::Freeze {
            cluster.member(leader).process().resume()?;
        }
        let survives = call.survives(failover, is_direct);
        if survives {
            put(&follower).await?;
        }
        if survives && call == LongCall::KeyspaceWatch {
            let route =
                format!("{}/pd/api/v2/keyspaces/DEFAULT/config", cluster.endpoints()[(leader + 1) % 3]);
            http::by_leader(Method::PATCH, &route, r#"{"config": {"changed": "yes"}}"#).await?;
        }
        let next =
            timeout(if is_direct || survives { TIMEOUT } else { ENDED_WITHIN }, responses.next()).await;
        let is_right = match &next {
            Ok(Some(Ok(()))) => survives,
            Ok(Some(Err(_))) if is_direct && failover == Failover::Kill => true,
            // A thawed member may have gone too long without a leader.
            Ok(Some(Err(status))) if is_direct && failover == Failover::Freeze => {
                status.message().contains(error)
            }
            Ok(Some(Err(status))) => {
                let is_broken =
                    failover == Failover::Kill && status.message().contains("previous leader failure");
                let is_known = is_broken || status.message().contains(error);
                !survives && status.code() == Code::Unavailable && is_known
            }
            Ok(None) | Err(_) => false,
        };
        ensure!(is_right, "{call:?} (direct: {is_direct}) after {failover:?}: {next:?}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_long_call_goes_on_or_ends_with_an_error_that_its_client_knows() -> Result<()> {
    for failover in [Failover::Transfer, Failover::Kill, Failover::Freeze] {
        Box::pin(check_calls(failover)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_short_lease_outlasts_a_frozen_leader_whether_or_not_that_is_replaced() -> Result<()> {
    for members in [3, 1] {
        let cluster = Cluster::start(Setup::of_a_test(members, 0)).await?;
        let leader = cluster.pd_leader().await?;
        let at = channel(&cluster, (leader + 1) % members)?;
        let id = new_lease(&at, 3).await?;
        let holder = tokio::spawn(keep_renewing(at.clone(), id));
        sleep(Duration::from_secs(1)).await;

        cluster.members()[leader].process().pause()?;
        sleep(Duration::from_secs(5)).await;
        cluster.members()[leader].process().resume()?;
        put(&at).await?;
        let found =
            LeaseClient::new(at).lease_time_to_live(etcd::LeaseTimeToLiveRequest { id, keys: false }).await?;
        ensure!(found.get_ref().granted_ttl == 3, "with {members} members: {found:?}");
        holder.abort();
        cluster.passed()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_of_resource_groups_resumes_behind_a_compaction() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let (at, route) =
        (channel(&cluster, 0)?, format!("{}/resource-manager/api/v1/config/group", cluster.endpoints()[0]));
    let add = async |name: &str| {
        http::send(Method::POST, &route, &json!({"name": name, "mode": 1}).to_string()).await
    };
    let start_revision = put(&at).await?;
    add("missed").await?;
    let compaction = etcd::CompactionRequest { revision: put(&at).await?, physical: true };
    KvClient::new(at.clone()).compact(compaction).await?;

    let (key, range_end) = ("resource_group/settings".into(), "resource_group/settingt".into());
    let request = meta::WatchRequest { key, range_end, start_revision, ..Default::default() };
    let mut watch = MetaStorageClient::new(at).watch(request).await?.into_inner();
    ensure!(
        timeout(TIMEOUT, watch.message())
            .await??
            .is_some_and(|notice| notice.compact_revision == compaction.revision)
    );
    add("later").await?;
    for name in ["missed", "later"] {
        let changed = timeout(TIMEOUT, watch.message()).await??.and_then(|mut it| it.events.pop()?.kv);
        ensure!(changed.as_ref().is_some_and(|kv| kv.key.ends_with(name.as_bytes())), "{changed:?}");
    }
    cluster.passed()
}
