//! What a member's file sets for other programs: the quota for their keys, and the costs of their requests.

use anyhow::{Context, Result, ensure};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{
    AlarmRequest, CompactionRequest, DefragmentRequest, DeleteRangeRequest, PutRequest, RangeRequest,
    StatusRequest,
};
use testkit::cluster::{Cluster, Setup};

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

    until(cluster.member(0), "status --all", "those in /tidb/cdc/ take 16").await?;
    let rejected = kv.put(put("/other", 1)).await.err().context("a write beyond the quota")?;
    ensure!(rejected.message() == "etcdserver: mvcc: database space exceeded", "{rejected}");
    kv.put(put("/tidb/server_id/7", 1)).await?;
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
async fn the_costs_in_the_file_count_at_the_first_start() -> Result<()> {
    let costs = |cost| format!("[controller.request-unit]\nread-base-cost = {cost}\n");
    let mut cluster = Cluster::start(Setup { pd_toml: costs(0.77), ..Setup::of_a_test(1, 0) }).await?;
    cluster.member(0).kill()?;
    cluster.member(0).configure(&costs(0.88))?;
    cluster.member(0).start()?;
    until(cluster.member(0), "resource-manager config controller show", "0.77").await?;
    cluster.passed()
}
