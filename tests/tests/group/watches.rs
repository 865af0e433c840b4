//! A watch that requires a leader ends on a member that no longer gets the changes, so that its client moves
//! on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use http::Method;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http as web};
use testkit::disk_image::DiskImage;
use testkit::etcd::EtcdClient;
use testkit::external;
use tests::membership::leader;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tonic::Streaming;

use crate::full_disk::DISK_BYTES;

async fn watch_requiring_leader(url: &str) -> Result<Streaming<WatchResponse>> {
    let create =
        RequestUnion::CreateRequest(WatchCreateRequest { key: "/quiet".into(), ..Default::default() });
    let requests = tokio_stream::iter([WatchRequest { request_union: Some(create) }]);
    let mut watch = tonic::Request::new(requests.chain(tokio_stream::pending()));
    watch.metadata_mut().insert("hasleader", "true".parse()?);
    let member = EtcdClient::connect(url).await?;
    let mut responses = WatchClient::new(member.channel).watch(watch).await?.into_inner();
    ensure!(responses.message().await?.is_some_and(|response| response.created));
    Ok(responses)
}

async fn ends_without_leader(mut responses: Streaming<WatchResponse>, limit: Duration) -> Result<()> {
    let ended = timeout(limit, responses.message()).await.context("the watch stays open")?;
    ensure!(ended.as_ref().is_err_and(|status| status.message() == "etcdserver: no leader"), "{ended:?}");
    Ok(())
}

/// Passes new connections on to `url` while `accepts` is set, like a firewall that keeps established ones.
/// Returns its URL.
async fn firewall(url: &str, accepts: Arc<AtomicBool>) -> Result<String> {
    let (listener, target) = (TcpListener::bind("127.0.0.1:0").await?, url.replace("http://", ""));
    let own_url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            if accepts.load(Relaxed)
                && let Ok(mut server) = TcpStream::connect(&target).await
                && client.set_nodelay(true).and(server.set_nodelay(true)).is_ok()
            {
                tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
            }
        }
    });
    Ok(own_url)
}

/// The Raft thread of the follower waits for room, so the status that it has published still names a leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_that_requires_a_leader_ends_on_a_follower_with_a_full_disk() -> Result<()> {
    if !external::has(&["sh", "-c", "test $(id -u) = 0 && mkfs.ext4 -V"], "e2fsprogs (and run as root)")? {
        return Ok(());
    }
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    let disks = cluster.members().iter().map(|member| DiskImage::mount(member.data(), DISK_BYTES));
    let disks = disks.collect::<Result<Vec<_>>>()?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let full = (leader + 1) % 3;
    let responses = watch_requiring_leader(&cluster.endpoints()[full]).await?;

    // The follower releases its reserve when the disk is full, so the disk is filled again before each write.
    let (writer, value) = (EtcdClient::connect(&cluster.endpoints()[leader]).await?, "v".repeat(1 << 20));
    eventually("a write of the follower waits for room", TIMEOUT, async || {
        disks[full].fill()?;
        writer.put("/large", &value).await?;
        let log = cluster.members()[full].process().log_text()?;
        ensure!(log.contains("the write waits for room"), "the log does not say so");
        Ok(())
    })
    .await?;
    ends_without_leader(responses, TIMEOUT).await?;
    disks[full].free()?;
    cluster.stop(TIMEOUT).await?;
    drop(disks);
    cluster.passed()
}

/// The follower gets the leader's heartbeats all the time, but cannot connect to it after a restart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_that_requires_a_leader_ends_on_a_follower_that_the_leader_cannot_hear() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    let (direct, accepts) = (cluster.members()[0].peer_url(), Arc::new(AtomicBool::new(true)));
    let guarded = firewall(&direct, Arc::clone(&accepts)).await?;
    for index in 0..3 {
        let arguments = &mut cluster.member(index).process_mut().start_mut().arguments;
        let list = arguments.iter_mut().find(|it| it.starts_with("pd-1=")).context("no initial cluster")?;
        *list = list.replacen(&direct, &guarded, 1);
        arguments.extend((index == 0).then(|| format!("--advertise-peer-urls={guarded}")));
    }
    cluster.start_members()?;
    let urls = cluster.endpoints();
    let follower = (leader(&cluster).await? + 1) % 3;
    let mut healthy = watch_requiring_leader(&urls[follower]).await?;
    let response = timeout(Duration::from_secs(4), healthy.message()).await;
    ensure!(response.is_err(), "a watch in a healthy and idle group got {response:?}");

    // A busy machine may elect another leader, which hears the follower. Then the attempt is repeated.
    eventually("the end of the watch", TIMEOUT, async || {
        accepts.store(true, Relaxed);
        web::request(Method::POST, &format!("{}/pd/api/v1/leader/transfer/pd-1", urls[0])).await?;
        ensure!(leader(&cluster).await? == 0, "another member leads");
        cluster.member(1).kill()?;
        accepts.store(false, Relaxed);
        cluster.member(1).start()?;
        let unheard = eventually("a watch", TIMEOUT, async || watch_requiring_leader(&urls[1]).await).await?;
        // The leader sends up to 256 messages with entries before it waits for a response.
        let writer = EtcdClient::connect(&urls[0]).await?;
        for _ in 0..256 {
            writer.put("/busy", "").await?;
        }
        ends_without_leader(unheard, Duration::from_secs(20)).await
    })
    .await?;
    accepts.store(true, Relaxed);
    cluster.stop(TIMEOUT).await?;
    cluster.passed()
}

/// The follower and the leader hear each other, but the leader's log has moved on and no snapshot arrives.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_that_requires_a_leader_ends_on_a_follower_that_waits_for_a_snapshot() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let (urls, leads) = (cluster.endpoints(), leader(&cluster).await?);
    let behind = (leads + 1) % 3;
    cluster.members()[behind].process().pause()?;
    std::fs::remove_dir(cluster.members()[behind].data().join("raft/snap"))?;
    let writer = EtcdClient::connect(&urls[leads]).await?;
    // The leader sends a silent follower a limited number of messages. In large batches, those could hold all the
    // entries.
    for _ in 0..300 {
        writer.put("/busy", "").await.ok();
    }
    // The log is cut when it has 20,000 entries.
    let writers = (0..100).map(|_| {
        let writer = writer.clone();
        async move {
            let mut left = 200;
            while left > 0 {
                left -= usize::from(writer.put("/busy", "").await.is_ok());
            }
        }
    });
    timeout(TIMEOUT, writers.collect::<JoinSet<_>>().join_all()).await.context("the writes")?;
    cluster.members()[behind].process().resume()?;
    let responses =
        eventually("a watch", TIMEOUT, async || watch_requiring_leader(&urls[behind]).await).await?;
    ends_without_leader(responses, TIMEOUT).await?;
    cluster.stop(TIMEOUT).await?;
    cluster.passed()
}
