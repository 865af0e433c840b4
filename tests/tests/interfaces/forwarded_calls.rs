//! Requests that a follower forwards to the leader because clients set `pd-forwarded-host`, and lookups of
//! many Regions in one message. The responses must be the same as those of single requests to the leader.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use hyper::Method;
use proto::keyspacepb::{LoadKeyspaceRequest, keyspace_client::KeyspaceClient};
use proto::meta_storagepb::{GetRequest, PutRequest, WatchRequest, meta_storage_client::MetaStorageClient};
use proto::metapb::PeerRole;
use proto::pdpb::{
    BatchScanRegionsRequest, GetRegionByIdRequest, GetRegionRequest, IsBootstrappedRequest, KeyRange,
    QueryRegionRequest, RequestHeader, ScanRegionsRequest, TsoRequest, TsoResponse, pd_client::PdClient,
};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tests::membership::under_one_leader;
use tests::stalled_client;
use tests::writes::{WritePlan, Writers};
use tokio::sync::mpsc::Sender;
use tokio_stream::StreamExt;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Streaming};

/// 4 x 100 keys of 1 KiB are 400 KB, which make at least six Regions of 64 KiB.
const PLAN: WritePlan = WritePlan { writers: 4, keys_each: 100, value_size: 1 << 10 };
const WRITES: u64 = 600;
const REGIONS: usize = 5;
/// Clients must see the end of a stream at once, not only after their own timeout.
const ENDS_WITHIN: Duration = Duration::from_secs(20);

/// Requests that a client sends through a follower without reading the responses. Each response has half a
/// MiB. Together they have several times the memory that the leader keeps for one connection.
const UNREAD: usize = 128;

/// A client that does not read its forwarded responses must not block other clients on the same follower, not
/// even those that need memory for large responses.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_does_not_read_delays_no_other_forwarded_call() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    under_one_leader(&cluster, async |leader| calls_reach_the_leader(&cluster, leader).await).await?;
    cluster.passed()
}

async fn calls_reach_the_leader(cluster: &Cluster, leader: usize) -> Result<()> {
    let leader_url = cluster.members()[leader].client_url();
    let follower_url = cluster.members()[(leader + 1) % 3].client_url();
    let large: bytes::Bytes = "/large".into();
    let mut meta = MetaStorageClient::new(channel(&leader_url).await?);
    let put = |key: &bytes::Bytes, value| PutRequest { key: key.clone(), value, ..Default::default() };
    let written = meta.put(put(&large, vec![b'v'; 512 << 10].into())).await?.into_inner();

    let (deaf, reads) = stalled_client::connect(&follower_url).await?;
    // Checks that the connection works in both directions.
    let missing = GetRequest { key: "/missing".into(), ..Default::default() };
    MetaStorageClient::new(deaf.clone()).get(to_forward(&leader_url, missing)).await?;
    reads.close();
    let mut unread = tokio::task::JoinSet::new();
    for _ in 0..UNREAD {
        let get = to_forward(&leader_url, GetRequest { key: large.clone(), ..Default::default() });
        let mut deaf = MetaStorageClient::new(deaf.clone());
        unread.spawn(async move { deaf.get(get).await.is_ok() });
    }
    // This request comes after the unread ones. Once it is done, the leader has received them all.
    let mark: bytes::Bytes = format!("/mark/{}", written.header.context("a header")?.revision).into();
    let behind = to_forward(&leader_url, put(&mark, "v".into()));
    unread.spawn(async move { MetaStorageClient::new(deaf).put(behind).await.is_ok() });
    let found = async || {
        let get = GetRequest { key: mark.clone(), ..Default::default() };
        ensure!(meta.clone().get(get).await?.into_inner().count == 1, "the mark is not there");
        Ok(())
    };
    eventually("the mark behind the unread calls", TIMEOUT, found).await?;

    let cluster_id = cluster.client().await?.cluster_id();
    let header = || Some(RequestHeader { cluster_id, ..Default::default() });
    let other = channel(&follower_url).await?;
    let (mut pd, mut meta) = (PdClient::new(other.clone()), MetaStorageClient::new(other));
    let asked = async {
        for _ in 0..100 {
            let ask = to_forward(&leader_url, IsBootstrappedRequest { header: header() });
            let response = pd.is_bootstrapped(ask).await?.into_inner();
            ensure!(response.header.is_some_and(|header| header.error.is_none()) && !response.bootstrapped);
            let scan = ScanRegionsRequest { header: header(), ..Default::default() };
            pd.scan_regions(to_forward(&leader_url, scan)).await?;
            let get = GetRequest { key: large.clone(), ..Default::default() };
            let found = meta.get(to_forward(&leader_url, get)).await?.into_inner();
            ensure!(found.kvs.len() == 1, "{} keys", found.kvs.len());
        }
        Ok(())
    };
    tokio::time::timeout(TIMEOUT, asked).await.context("it is stuck")?
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_passes_calls_on_and_many_regions_come_at_once() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
    writers.go_on(WRITES).await?;
    // No Region may change while responses are compared.
    writers.stop().await?;
    let (leader, _asks, mut timestamps) =
        under_one_leader(&cluster, async |leader| all_kinds_of_calls(&cluster, leader).await).await?;

    cluster.member(leader).kill()?;
    let end = tokio::time::timeout(ENDS_WITHIN, timestamps.next()).await.context("the stream stays open")?;
    ensure!(!matches!(end, Some(Ok(_))), "a timestamp of a dead leader: {end:?}");
    cluster.wait_for_pd_leader().await?;
    cluster.passed()
}

/// The leader's index, and a stream of timestamps that is forwarded to it. The stream ends when the sender is
/// dropped.
type Passed = (usize, Sender<TsoRequest>, Streaming<TsoResponse>);

async fn all_kinds_of_calls(cluster: &Cluster, leader: usize) -> Result<Passed> {
    let leader_url = cluster.members()[leader].client_url();
    let follower = (leader + 1) % cluster.members().len();
    let follower_url = cluster.members()[follower].client_url();
    let cluster_id = cluster.client().await?.cluster_id();
    let header = || Some(RequestHeader { cluster_id, ..Default::default() });

    // Without the metadata, a follower rejects the request. With a wrong address, it says what is wrong.
    let mut pd = PdClient::new(channel(&follower_url).await?).max_decoding_message_size(usize::MAX);
    let scan = || ScanRegionsRequest { header: header(), ..Default::default() };
    let refused = pd.scan_regions(scan()).await.err().context("a follower does not scan")?;
    ensure!((refused.code(), refused.message()) == (Code::Unavailable, "not leader"), "{refused:?}");
    let mut wrong = Request::new(scan());
    wrong.metadata_mut().insert("pd-forwarded-host", "http://127.0.0.1:1".parse()?);
    let refused = pd.scan_regions(wrong).await.err().context("a wrong host")?;
    ensure!(
        refused.code() == Code::InvalidArgument && refused.message().contains("is not leader"),
        "{refused:?}"
    );

    // Unary requests.
    let scanned = async || {
        let regions = pd.clone().scan_regions(to_forward(&leader_url, scan())).await?.into_inner().regions;
        let three = |r: &proto::pdpb::Region| {
            let peers = r.region.as_ref().map_or(&[][..], |region| &region.peers);
            peers.len() == 3 && peers.iter().all(|peer| peer.role() == PeerRole::Voter)
        };
        ensure!(regions.len() >= REGIONS && regions.iter().all(three), "not settled yet: {regions:?}");
        Ok(regions)
    };
    eventually("several Regions of three voters", TIMEOUT, scanned).await?;
    let halt = "{\"halt-scheduling\": \"true\"}";
    let (status, _, text) =
        http::send(Method::POST, &format!("{follower_url}/pd/api/v1/config"), halt).await?;
    ensure!(status.is_success(), "{status} {text:?}");
    let regions = eventually("no operator", TIMEOUT, async || {
        let running = http::get_json(&format!("{follower_url}/pd/api/v1/operators")).await?;
        ensure!(running.as_array().is_some_and(Vec::is_empty), "{running}");
        scanned().await
    })
    .await?;

    // A stream with batches of lookups, compared with single lookups.
    let keys: Vec<_> = regions.iter().filter_map(|r| Some(r.region.as_ref()?.start_key.clone())).collect();
    let ids: Vec<u64> = regions.iter().filter_map(|r| Some(r.region.as_ref()?.id)).collect();
    let question = QueryRegionRequest {
        header: header(),
        keys: keys.clone(),
        prev_keys: keys.clone(),
        ids: [&ids[..], &[u64::MAX]].concat(),
        need_buckets: true,
    };
    let stream =
        tokio_stream::iter([question.clone(), QueryRegionRequest { header: header(), ..Default::default() }]);
    let mut responses = pd.query_region(to_forward(&leader_url, stream)).await?.into_inner();
    let response = responses.next().await.context("a response")??;
    let empty = responses.next().await.context("a response to an empty question")??;
    ensure!(empty.regions_by_id.is_empty() && empty.header.is_some(), "{empty:?}");
    ensure!(responses.next().await.is_none(), "the stream ends when its client is done");
    ensure!(response.key_id_map.len() == keys.len(), "{response:?}");
    ensure!(!response.regions_by_id.contains_key(&u64::MAX), "an unknown id is left out");
    let mut led_otherwise = Vec::new();
    for (at, key) in keys.iter().enumerate() {
        let single = GetRegionRequest { header: header(), region_key: key.clone(), ..Default::default() };
        let here = pd.get_region(to_forward(&leader_url, single.clone())).await?.into_inner();
        let id = here.region.as_ref().map_or(0, |region| region.id);
        ensure!(response.key_id_map[at] == id, "key {at}: {} and {id}", response.key_id_map[at]);
        let batched = response.regions_by_id.get(&id).context("the Region of a key")?;
        ensure!(batched.region == here.region, "{batched:?}, {here:?}");
        if batched.leader != here.leader {
            led_otherwise.push(id);
        }
        let before = pd.get_prev_region(to_forward(&leader_url, single)).await?.into_inner();
        let before = before.region.map_or(0, |region| region.id);
        ensure!(response.prev_key_id_map[at] == before, "before key {at}: {}", response.prev_key_id_map[at]);
    }
    let by_id = GetRegionByIdRequest { header: header(), region_id: ids[1], ..Default::default() };
    let by_id = pd.get_region_by_id(to_forward(&leader_url, by_id)).await?.into_inner();
    ensure!(by_id.region == response.regions_by_id[&ids[1]].region, "{by_id:?}");
    // The leader of a Region may change between two lookups, so this waits until both agree.
    for region_id in led_otherwise {
        eventually("one leader, batched and single", TIMEOUT, async || {
            let mut pd = pd.clone();
            let batch = QueryRegionRequest { header: header(), ids: vec![region_id], ..Default::default() };
            let mut responses =
                pd.query_region(to_forward(&leader_url, tokio_stream::iter([batch]))).await?.into_inner();
            let response = responses.next().await.context("a response")??;
            let batched = response.regions_by_id.get(&region_id).context("the Region")?;
            let single = GetRegionByIdRequest { header: header(), region_id, ..Default::default() };
            let single = pd.get_region_by_id(to_forward(&leader_url, single)).await?.into_inner();
            ensure!(batched.leader == single.leader, "{batched:?}, {single:?}");
            Ok(())
        })
        .await?;
    }

    // Two ranges that together cover the key space must return every Region once.
    let cut = keys[2].clone();
    let range = |start_key, end_key| KeyRange { start_key, end_key };
    let ranges = vec![range(Default::default(), cut.clone()), range(cut, Default::default())];
    let batch = BatchScanRegionsRequest {
        header: header(),
        ranges,
        contain_all_key_range: true,
        ..Default::default()
    };
    let batch = pd.batch_scan_regions(to_forward(&leader_url, batch)).await?.into_inner();
    let scanned: Vec<_> = batch.regions.iter().map(|region| region.region.clone()).collect();
    let expected: Vec<_> = regions.iter().map(|region| region.region.clone()).collect();
    ensure!(scanned == expected, "{scanned:?} and {expected:?}");

    // A wrong cluster ID ends a forwarded stream with the leader's own error.
    let bad = QueryRegionRequest {
        header: Some(RequestHeader { cluster_id: 1, ..Default::default() }),
        ..question
    };
    let mut responses =
        pd.query_region(to_forward(&leader_url, tokio_stream::iter([bad]))).await?.into_inner();
    let refused = responses.next().await.context("an end")?.err().context("a refusal")?;
    ensure!(refused.code() == Code::FailedPrecondition, "{refused:?}");

    // Keys can be written and watched through the follower. PD's own records cannot be written.
    let mut meta = MetaStorageClient::new(channel(&follower_url).await?);
    let watch = WatchRequest { key: "/a/1".into(), ..Default::default() };
    let mut events = meta.watch(to_forward(&leader_url, watch)).await?.into_inner();
    let put = |key: &str| PutRequest { key: key.to_owned().into(), value: "v".into(), ..Default::default() };
    let written = meta
        .put(to_forward(&leader_url, put("/a/1")))
        .await?
        .into_inner()
        .header
        .context("a header")?
        .revision;
    let event = tokio::time::timeout(TIMEOUT, events.next()).await?.context("an event")??;
    let changed = event.events.first().and_then(|event| event.kv.as_ref()).context("a change")?;
    ensure!(changed.mod_revision == written, "{event:?}, written at {written}");
    let own = format!("/pd/{cluster_id}/timestamp");
    let refused = meta.put(to_forward(&leader_url, put(&own))).await.err().context("our own record")?;
    ensure!(refused.code() == Code::PermissionDenied && refused.message().contains(&own), "{refused:?}");
    let leased = PutRequest { lease: 7, ..put("/a/2") };
    let refused = meta.put(to_forward(&leader_url, leased)).await.err().context("no leases yet")?;
    ensure!(refused.code() == Code::NotFound, "{refused:?}");

    // A follower never forwards keyspace requests.
    let mut keyspaces = KeyspaceClient::new(channel(&follower_url).await?);
    let load =
        |name: &str| LoadKeyspaceRequest { header: header(), name: name.to_owned(), ..Default::default() };
    let refused =
        keyspaces.load_keyspace(to_forward(&leader_url, load("DEFAULT"))).await.err().context("not here")?;
    ensure!(refused.code() == Code::Unavailable, "{refused:?}");
    let mut keyspaces = KeyspaceClient::new(channel(&leader_url).await?);
    let found = keyspaces.load_keyspace(load("DEFAULT")).await?.into_inner();
    ensure!(found.keyspace.is_some_and(|meta| meta.name == "DEFAULT"), "the keyspace that is always there");

    // Forwarded timestamps increase, too.
    let ask = TsoRequest { header: header(), count: 1, ..Default::default() };
    let (sender, questions) = tokio::sync::mpsc::channel(4);
    let stream = tokio_stream::wrappers::ReceiverStream::new(questions);
    sender.send(ask.clone()).await?;
    let mut timestamps = pd.tso(to_forward(&leader_url, stream)).await?.into_inner();
    let first = timestamps.next().await.context("a timestamp")??.timestamp.context("a timestamp")?;
    sender.send(ask).await?;
    let second = timestamps.next().await.context("a timestamp")??.timestamp.context("a timestamp")?;
    ensure!((second.physical, second.logical) > (first.physical, first.logical), "{first:?}, {second:?}");
    Ok((leader, sender, timestamps))
}

/// Returns a request with the metadata that asks a follower to forward it to the leader.
fn to_forward<T>(leader_url: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("pd-forwarded-host", leader_url.parse().expect("a URL is a header"));
    request
}

async fn channel(url: &str) -> Result<Channel> {
    Ok(Endpoint::from_shared(url.to_owned())?.connect().await?)
}
