//! What a member's file sets for other programs: the quota for their keys, and the costs of their requests.

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    AlarmRequest, CompactionRequest, DefragmentRequest, DeleteRangeRequest, PutRequest, RangeRequest,
    StatusRequest, WatchCreateRequest, WatchRequest,
};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually};
use tokio::time::timeout;

use crate::survivor::until;

fn put(key: &str, bytes: usize) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: vec![7; bytes].into(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_runaway_writer_stops_at_the_quota_and_the_usual_cure_returns_the_space() -> Result<()> {
    let pd_toml = "quota-backend-bytes = \"16MiB\"\n".into();
    let mut cluster = Cluster::start(Setup { pd_toml, ..Setup::of_a_test(1, 0) }).await?;
    let url = cluster.member(0).client_url();
    let (mut kv, mut member) =
        (KvClient::connect(url.clone()).await?, MaintenanceClient::connect(url.clone()).await?);
    kv.put(put("/kept", 1)).await?;
    for expected in ["QUOTA_LOW", "QUOTA_EXCEEDED"] {
        for number in 0..8 {
            kv.put(put(&format!("/tidb/cdc/{expected}/{number}"), 1 << 20)).await?;
        }
        until(cluster.member(0), "status --all", expected).await?;
    }

    until(cluster.member(0), "status --all", "the prefix /tidb/cdc/ take 16").await?;
    let rejected = kv.put(put("/other", 1)).await.err().context("a write beyond the quota")?;
    ensure!(rejected.message() == "etcdserver: mvcc: database space exceeded", "{rejected}");
    for number in 0..8 {
        kv.put(put(&format!("/tidb/server_id/{number}"), 1 << 20)).await?;
    }
    ensure!(kv.put(put("/tidb/server_id/8", 1)).await.is_err(), "server IDs can fill the disk");
    let disarm = AlarmRequest { action: AlarmAction::Deactivate.into(), ..Default::default() };
    ensure!(member.alarm(AlarmRequest::default()).await?.get_ref().alarms.len() == 1);
    ensure!(member.alarm(disarm).await.is_err());
    let client = cluster.client().await?;
    client.get_timestamp().await.and(client.alloc_id().await)?;
    until(cluster.member(0), "config set max-store-down-time 77m", "Success").await?;

    let delete =
        DeleteRangeRequest { key: "/tidb/".into(), range_end: "/tidb0".into(), ..Default::default() };
    let revision = kv.delete_range(delete).await?.into_inner().header.context("no header")?.revision;
    kv.compact(CompactionRequest { revision, physical: false }).await?;
    member.defragment(DefragmentRequest {}).await?;
    member.alarm(disarm).await?;
    let size = member.status(StatusRequest {}).await?.get_ref().db_size;
    ensure!(size < 10 << 20, "the file still has {size} bytes");
    kv.put(put("/later", 1)).await?;

    cluster.member(0).kill()?;
    cluster.member(0).start()?;
    until(cluster.member(0), "config show", "1h17m").await?;
    let both = RangeRequest { key: "/k".into(), range_end: "/m".into(), ..Default::default() };
    ensure!(KvClient::connect(url).await?.range(both).await?.get_ref().count == 2);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cure_works_on_a_low_quota_and_moves_leadership_but_ends_no_watch() -> Result<()> {
    let pd_toml = "quota-backend-bytes = \"48MiB\"\nelection-interval = \"1s\"\n".into();
    let cluster = Cluster::start(Setup { pd_toml, ..Setup::of_a_test(3, 0) }).await?;
    let leader = cluster.pd_leader().await?;
    let urls = [(leader + 1) % 3, leader].map(|index| cluster.members()[index].client_url());
    let mut kv = KvClient::connect(urls[0].clone()).await?;
    for (prefix, mib) in [("/kept", 5), ("/tidb", 25)] {
        for number in 0..mib {
            kv.put(put(&format!("{prefix}/{number}"), 1 << 20)).await?;
        }
    }
    let delete =
        DeleteRangeRequest { key: "/tidb/".into(), range_end: "/tidb0".into(), ..Default::default() };
    let revision = kv.delete_range(delete).await?.into_inner().header.context("no header")?.revision;
    kv.compact(CompactionRequest { revision, physical: false }).await?;

    for (url, keeps_leader) in urls.into_iter().zip([true, false]) {
        let create = WatchCreateRequest { key: "/watched".into(), ..Default::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = stream::iter([create]).chain(stream::pending());
        let mut watch = WatchClient::connect(url.clone()).await?.watch(requests).await?.into_inner();
        watch.message().await?;

        let member = MaintenanceClient::connect(url).await?;
        let status = async || anyhow::Ok(member.clone().status(StatusRequest {}).await?.into_inner());
        let before = eventually("the compaction", TIMEOUT, async || {
            Some(status().await?).filter(|it| it.db_size_in_use < 6 << 20).context("nothing is freed")
        })
        .await?;
        member.clone().defragment(DefragmentRequest {}).await?;
        let after = status().await?;
        ensure!(
            after.db_size < before.db_size && (after.leader == before.leader) == keeps_leader,
            "{before:?} {after:?}"
        );
        kv.put(put("/watched", 1)).await?;
        ensure!(timeout(TIMEOUT, watch.message()).await??.is_some_and(|it| it.events.len() == 1));
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_costs_in_the_file_count_at_the_first_start() -> Result<()> {
    let costs = |cost| format!("[controller.request-unit]\nread-base-cost = {cost}\n");
    let mut cluster = Cluster::start(Setup { pd_toml: costs(0.77), ..Setup::of_a_test(1, 0) }).await?;
    cluster.member(0).kill()?;
    cluster.member(0).configure(&costs(0.88))?;
    cluster.member(0).start()?;
    until(cluster.member(0), "resource-manager config controller show", "0.77").await?;
    eventually("the warning", TIMEOUT, async || {
        let log = cluster.members()[0].process().log_text()?;
        ensure!(log.contains("read-base-cost = 0.88 in the configuration file is ignored"));
        Ok(())
    })
    .await?;
    cluster.passed()
}
