//! Large responses of MetaStorage and etcd's KV service. A range arrives complete. Concurrent reads and
//! unread watches may cost the server only a few parts of responses, and must not delay timestamps or other
//! readers.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use proto::etcdserverpb::{RangeRequest, kv_client::KvClient};
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::meta_storagepb::{GetRequest, PutRequest, WatchRequest, WatchResponse};
use proto::pdpb::{
    GlobalConfigItem, QueryRegionRequest, RequestHeader, StoreGlobalConfigRequest, pd_client::PdClient,
};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tests::stalled_client;
use tests::timestamp_clients::TimestampClients;
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Streaming};

/// Together 64 MiB. A few keys fill one part of a response.
const KEYS: u64 = 128;
const VALUE_BYTES: usize = 512 << 10;
/// Watches that are not read, and concurrent readers.
const WATCHES: usize = 8;
const READERS: usize = 4;
/// Most additional memory for all of them, in KiB. A part of a response has about 2 MiB and exists twice
/// while it is encoded. The rest is for memory that the allocator keeps. If the server held complete
/// responses, each reader or watch would cost at least 64 MiB.
const EXTRA_KIB_MAX: u64 = 128 << 10;

/// Key ranges of a log backup task. Each has a start key and an end key, which look like those of table data.
const TASK_RANGES: usize = 100_000;
/// Changes per request.
const CHANGES: usize = 128;
/// Stores that read the task at the same time.
const STORES: usize = 8;
/// Most additional memory for their responses together, in KiB. Each response has 10 MB, so they cannot all
/// be in memory.
const TASK_KIB_MAX: u64 = 64 << 10;

/// Unread watches per connection of a greedy client. They ask for more memory than one connection may use.
const GREEDY_WATCHES: usize = 12;
/// Connections that are enough to use all memory for large responses.
const GREEDY_CONNECTIONS: usize = 5;

/// Calls on a connection that reads nothing, close to the limit of concurrent calls. Together, their
/// responses have 300 MB.
const DEAF_CALLS: usize = 1_000;
/// Most additional memory per such connection, in KiB: its share of the memory for responses, and for each
/// call its task and the state of its HTTP/2 stream.
const DEAF_KIB_MAX: u64 = 64 << 10;

/// Requests, and lookups per request. Their largest possible responses are several times the share of one
/// connection.
const QUESTIONS: usize = 8;
const QUERIES: usize = 65_536;
/// A connection without a response for this long is stuck.
const STUCK: Duration = Duration::from_secs(2);

type Meta = MetaStorageClient<Channel>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_range_of_large_values_comes_whole_and_costs_little() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    let member = &cluster.members()[leader];
    let (url, process) = (member.client_url(), member.process());
    let mut meta = connect(&url).await?;
    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    let mut first = 0;
    for number in 0..KEYS {
        let put = PutRequest { key: key(number), value: value.clone(), ..Default::default() };
        let revision = meta.put(put).await?.into_inner().header.context("a header")?.revision;
        first = if number == 0 { revision } else { first };
    }
    // The first read brings the server to its normal memory use.
    read_all(meta.clone()).await?;

    let mut clients = TimestampClients::start(&cluster, 2).await?.paced();
    clients.further(50).await?;
    let before = process.reset_peak_memory()?;
    let mut unread = Vec::new();
    for _ in 0..WATCHES {
        let watch =
            WatchRequest { key: key(0), range_end: key(KEYS), start_revision: first, ..Default::default() };
        let mut events = connect(&url).await?.watch(watch).await?.into_inner();
        let batch = events.message().await?.context("a batch of events")?;
        ensure!(batch.events.len() > 1, "some few events fit into a batch: {}", batch.events.len());
        unread.push(events);
    }
    let mut readers = JoinSet::new();
    for _ in 0..READERS {
        readers.spawn(read_all(connect(&url).await?));
    }
    clients.further(100).await?;
    while let Some(read) = readers.join_next().await {
        read??;
    }
    clients.further(100).await?;
    let extra = process.peak_memory_kib()?.saturating_sub(before);
    println!("{WATCHES} unread watches and {READERS} readers: {extra} KiB above {before} KiB");
    ensure!(extra < EXTRA_KIB_MAX, "{extra} KiB");

    // A watch that was not read has missed no event.
    let mut events = unread.pop().context("a watch")?;
    let mut seen = 0;
    while seen + 1 < KEYS {
        let batch = events.message().await?.context("a batch of events")?;
        let newest = batch.events.last().and_then(|event| event.kv.as_ref()).context("an event")?;
        seen = newest
            .key
            .strip_prefix(b"/large/")
            .and_then(|n| std::str::from_utf8(n).ok()?.parse().ok())
            .context("a key")?;
    }
    clients.judge().await?;
    cluster.passed()
}

/// Stores never request the rest of an incomplete response, so it must be complete.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_of_100000_ranges_comes_whole_to_many_stores_at_once() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    let member = &cluster.members()[leader];
    let (url, process) = (member.client_url(), member.process());
    let mut writers = JoinSet::new();
    for writer in 0..8 {
        let mut pd = PdClient::connect(url.clone()).await?;
        writers.spawn(async move {
            for first in (0..TASK_RANGES).step_by(CHANGES).skip(writer).step_by(8) {
                let numbers = first..TASK_RANGES.min(first + CHANGES);
                let changes = numbers.map(task_range).collect();
                pd.store_global_config(StoreGlobalConfigRequest { changes, ..Default::default() }).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(written) = writers.join_next().await {
        written??;
    }

    let mut clients = TimestampClients::start(&cluster, 2).await?.paced();
    clients.further(50).await?;
    let before = process.reset_peak_memory()?;
    let (start, end) = (Bytes::from("/global/config/"), Bytes::from("/global/config0"));
    let mut stores = JoinSet::new();
    for _ in 0..STORES {
        let meta = MetaStorageClient::connect(url.clone()).await?;
        let get = GetRequest { key: start.clone(), range_end: end.clone(), ..Default::default() };
        stores.spawn(async move {
            let response = meta.max_decoding_message_size(usize::MAX).get(get).await?.into_inner();
            ensure!(response.kvs.len() == TASK_RANGES && !response.more, "{} keys", response.kvs.len());
            let last = task_range(TASK_RANGES - 1);
            let kv = &response.kvs[TASK_RANGES - 1];
            ensure!(kv.key.ends_with(last.name.as_bytes()) && kv.value == last.payload, "{kv:?}");
            Ok(())
        });
    }
    while let Some(read) = stores.join_next().await {
        read??;
    }
    let extra = process.peak_memory_kib()?.saturating_sub(before);
    println!("{STORES} responses of {TASK_RANGES} keys: {extra} KiB above {before} KiB");
    ensure!(extra < TASK_KIB_MAX, "{extra} KiB");

    // The same for clients that use PD as an etcd.
    let etcd = KvClient::connect(url).await?.max_decoding_message_size(usize::MAX);
    let range = RangeRequest { key: start, range_end: end, ..Default::default() };
    let response = etcd.clone().range(range.clone()).await?.into_inner();
    ensure!(response.kvs.len() == TASK_RANGES && response.kvs.is_sorted_by_key(|kv| kv.key.clone()));
    let limit = TASK_RANGES as i64 / 2;
    let half = etcd.clone().range(RangeRequest { limit, keys_only: true, ..range }).await?.into_inner();
    ensure!(half.kvs.len() == TASK_RANGES / 2 && half.more && half.count == TASK_RANGES as i64);
    ensure!(half.kvs.iter().all(|kv| kv.value.is_empty()), "keys only");
    clients.judge().await?;
    cluster.passed()
}

/// Returns one range of the task, with its start key and end key.
fn task_range(number: usize) -> GlobalConfigItem {
    let bound = |number: usize| format!("t{number:016x}_r{:016x}", number * 7);
    GlobalConfigItem { name: bound(number), payload: bound(number + 1).into(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_does_not_read_delays_no_other() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    let url = cluster.members()[leader].client_url();
    let mut other = connect(&url).await?;
    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    let put = |key, value| PutRequest { key, value, ..Default::default() };
    let small = Bytes::from_static(b"/small");
    let large = || GetRequest { key: key(0), ..Default::default() };
    other.put(put(small.clone(), "v".into())).await?;
    for number in 0..KEYS / 4 {
        other.put(put(key(number), value.clone())).await?;
    }
    let idle = WatchRequest { key: small.clone(), ..Default::default() };
    let mut idle = other.watch(idle).await?.into_inner();

    // One connection gets only its share of the memory, so that others can still get large responses.
    let mut greedy = vec![leave_unread(&url).await?];
    other.get(large()).await?;
    // Several connections use all of the memory.
    while greedy.len() < GREEDY_CONNECTIONS {
        greedy.push(leave_unread(&url).await?);
    }
    wait_until_full(&mut other).await?;
    // Small responses still arrive, and a watch without events needs no memory.
    let missing = other.get(GetRequest { key: "/missing".into(), ..Default::default() }).await?.into_inner();
    ensure!(missing.count == 0);
    let found = other.get(GetRequest { key: small.clone(), ..Default::default() }).await?.into_inner();
    ensure!(found.count == 1);
    other.put(put(small, "w".into())).await?;
    let batch = idle.message().await?.context("its event")?;
    ensure!(batch.events.len() == 1, "the idle watch lives and tells");
    // The memory becomes free without any action of the greedy clients, because the server ends their calls.
    tokio::time::timeout(TIMEOUT * 4, async { while other.get(large()).await.is_err() {} })
        .await
        .context("nobody gets a large response any more")?;
    drop(greedy);
    cluster.passed()
}

/// A batch of lookups reserves memory for its largest possible response. Once it is served, it keeps only as
/// much as the response needs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_questions_with_small_responses_leave_room() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    let url = cluster.members()[leader].client_url();
    let cluster_id = cluster.client().await?.cluster_id();
    let channel = narrow(&url).await?;
    let mut meta = MetaStorageClient::new(channel.clone());
    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    meta.put(PutRequest { key: key(0), value, ..Default::default() }).await?;
    // Nobody reads this watch, so its events fill the connection's window. From then on, responses stay in
    // the server's memory.
    let watch = WatchRequest { key: key(0), start_revision: 1, ..Default::default() };
    let _unread = meta.watch(watch).await?.into_inner();
    let responded = async || {
        let small = meta.clone().get(GetRequest { key: "/missing".into(), ..Default::default() }).await;
        small.map(|_| ())
    };
    while let Ok(response) = tokio::time::timeout(STUCK, responded()).await {
        response?;
    }

    let header = Some(RequestHeader { cluster_id, ..Default::default() });
    let question = QueryRegionRequest { header, ids: vec![1; QUERIES], ..Default::default() };
    let mut asked = JoinSet::new();
    for _ in 0..QUESTIONS {
        let (mut pd, question) = (PdClient::new(channel.clone()), question.clone());
        asked.spawn(async move { pd.query_region(tokio_stream::iter([question])).await });
    }
    eventually("a response to each question", TIMEOUT, async || {
        let metrics = String::from_utf8(http::get(&format!("{url}/metrics")).await?.to_vec())?;
        let count =
            metrics.lines().find_map(|line| line.strip_prefix("pd_core_query_region_count{type=\"all\"} "));
        ensure!(count.context("no count")?.parse::<f64>()? >= (QUESTIONS * QUERIES) as f64, "{count:?}");
        Ok(())
    })
    .await?;
    cluster.passed()
}

/// The memory for unread responses is limited even if the client's flow-control windows are large, because
/// bytes that wait for the socket count, too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_responses_use_limited_memory_and_delay_no_other_client() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    let member = &cluster.members()[leader];
    let (url, process) = (member.client_url(), member.process());
    let mut meta = connect(&url).await?;
    // Small enough that an HTTP/2 stream accepts it without waiting for the client.
    let value = Bytes::from(vec![b'v'; 300 << 10]);
    meta.put(PutRequest { key: key(0), value, ..Default::default() }).await?;
    let before = process.reset_peak_memory()?;
    for (number, watches) in [false, false, true].into_iter().enumerate() {
        let (channel, reads) = stalled_client::connect(&url).await?;
        let deaf = MetaStorageClient::new(channel).max_decoding_message_size(usize::MAX);
        // After this response, the client knows how many calls it may have open.
        deaf.clone().get(GetRequest { key: "/missing".into(), ..Default::default() }).await?;
        reads.close();
        let mut calls = JoinSet::new();
        for _ in 0..DEAF_CALLS {
            let mut deaf = deaf.clone();
            calls.spawn(async move {
                if watches {
                    let watch = WatchRequest { key: key(0), start_revision: 1, ..Default::default() };
                    deaf.watch(watch).await.is_ok()
                } else {
                    deaf.get(GetRequest { key: key(0), ..Default::default() }).await.is_ok()
                }
            });
        }
        // This call comes after all others on the same connection. Once it is done, the server has received
        // them all.
        let mark: Bytes = format!("/mark/{number}").into();
        let put = PutRequest { key: mark.clone(), ..Default::default() };
        calls.spawn(async move { deaf.clone().put(put).await.is_ok() });
        let found = async || {
            let found = meta.clone().get(GetRequest { key: mark.clone(), ..Default::default() }).await?;
            ensure!(found.into_inner().count == 1, "the mark is not there");
            Ok(())
        };
        eventually("the mark behind all calls", TIMEOUT, found).await?;
        for _ in 0..READERS * 4 {
            let read = meta.get(GetRequest { key: key(0), ..Default::default() }).await;
            read.context("a read of another client")?;
        }
        let extra = process.peak_memory_kib()?.saturating_sub(before);
        println!(
            "{DEAF_CALLS} more calls that nobody reads, watches: {watches}: {extra} KiB above {before} KiB"
        );
        ensure!(extra < DEAF_KIB_MAX * (number as u64 + 1), "{extra} KiB");
    }
    cluster.passed()
}

/// Opens watches on a new connection and reads none of them. The window of the connection is large, but each
/// watch has more data than the window of its stream.
async fn leave_unread(url: &str) -> Result<Vec<Streaming<WatchResponse>>> {
    let endpoint = Endpoint::from_shared(url.to_owned())?;
    let endpoint = endpoint.initial_stream_window_size(64 << 10).initial_connection_window_size(64 << 20);
    let mut meta = MetaStorageClient::new(endpoint.connect().await?);
    let mut unread = Vec::new();
    for _ in 0..GREEDY_WATCHES {
        let watch =
            WatchRequest { key: key(0), range_end: key(KEYS), start_revision: 1, ..Default::default() };
        unread.push(meta.watch(watch).await?.into_inner());
    }
    Ok(unread)
}

/// Waits until the server rejects a large response.
async fn wait_until_full(meta: &mut Meta) -> Result<()> {
    let large = GetRequest { key: key(0), ..Default::default() };
    tokio::time::timeout(TIMEOUT, async {
        loop {
            if let Err(full) = meta.get(large.clone()).await {
                ensure!(full.code() == Code::ResourceExhausted, "{full}");
                return Ok(());
            }
        }
    })
    .await
    .context("there is room for ever")?
}

fn key(number: u64) -> Bytes {
    format!("/large/{number:06}").into()
}

async fn connect(url: &str) -> Result<Meta> {
    Ok(MetaStorageClient::new(narrow(url).await?))
}

/// Opens a connection with small windows, so that unread data stays on the server.
async fn narrow(url: &str) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(url.to_owned())?;
    let endpoint = endpoint.initial_stream_window_size(64 << 10).initial_connection_window_size(64 << 10);
    Ok(endpoint.connect().await?)
}

/// Reads all keys in one response.
async fn read_all(meta: Meta) -> Result<()> {
    let get = GetRequest { key: key(0), range_end: key(KEYS), ..Default::default() };
    let response = meta.max_decoding_message_size(usize::MAX).get(get).await?.into_inner();
    ensure!(response.kvs.len() as u64 == KEYS && !response.more, "{} keys", response.kvs.len());
    ensure!(response.count == i64::try_from(KEYS)?, "{} keys are counted", response.count);
    for (number, kv) in (0..).zip(&response.kvs) {
        ensure!(kv.key == key(number) && kv.value.len() == VALUE_BYTES, "{:?}", kv.key);
    }
    Ok(())
}
