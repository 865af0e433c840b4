//! Data folders of format 1 can be opened without loss.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use proto::etcdserverpb::RangeRequest;
use serde_json::{Value, json};
use tests::cluster::{Cluster, PreferredPorts, Setup, TIMEOUT, eventually, http};
use tests::etcd::EtcdClient;
use tests::format_1;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn folders_of_format_1_open_whole() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(1, 1))?;
    format_1::unpack(cluster.folder())?;
    // The second start reads the folders that the first one has converted.
    for start in 0..2 {
        cluster.start_members()?;
        cluster.wait_for_pd_leader().await?;
        cluster.start_stores()?;
        cluster.wait_for_stores_up(1).await?;
        format_1::check(&cluster.endpoints()).await.with_context(|| format!("start {start}"))?;
        cluster.stop(TIMEOUT).await?;
    }
    let is_left = |path: &Path| path.join("db").exists();
    ensure!(!is_left(&cluster.members()[0].data().join("state/1")), "the member's old files are still there");
    ensure!(!is_left(&cluster.stores()[0].data().join("data")), "the store's old files are still there");
    cluster.passed()
}

/// The programs of commit b0994f7 wrote the folders of three members and three stores, and were ended with SIGKILL. For
/// their last start, the clock of the members was 100 years ahead. So only the stored bound keeps timestamps rising.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_group_of_format_1_opens_whole() -> Result<()> {
    let mut setup = Setup::of_a_test(3, 3);
    // The folders contain these addresses. No other test uses them.
    setup.preferred = Some(PreferredPorts { pd: 20_810, store: 20_820, status: 20_830 });
    let mut cluster = Cluster::prepare(setup)?;
    ensure!(cluster.replaced_ports().is_empty(), "{:?}", cluster.replaced_ports());
    format_1::unpack_archive("format-1-group.tar.gz", cluster.folder())?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let url = cluster.members()[leader].client_url();

    let pd = cluster.client().await?;
    ensure!(pd.cluster_id() == 7_723_321_360_329_286_467, "cluster {}", pd.cluster_id());
    let (id, timestamp) = (pd.alloc_id().await?, pd.get_timestamp().await?);
    ensure!(id > 1_513 && timestamp.physical_ms > 4_951_825_901_819, "given out before: {id}, {timestamp:?}");

    cluster.start_stores()?;
    cluster.wait_for_stores_up(3).await?;
    cluster.wait_for_voters(3).await?;
    format_1::check_values(&cluster.endpoints()).await?;

    let read = async |path: &str| -> Result<Value> {
        eventually(path, TIMEOUT, async || http::get_json(&format!("{url}/pd/api/v1/{path}")).await).await
    };
    for (path, pointer, expected) in [
        ("config", "/schedule/max-store-down-time", json!("45m0s")),
        ("config", "/schedule/leader-schedule-limit", json!(7)),
        ("config", "/replication/location-labels", json!("zone")),
        ("store/1", "/store/labels", json!([{"key": "zone", "value": "north"}])),
        ("store/1", "/status/leader_weight", json!(2)),
        ("store/1", "/status/region_weight", json!(3)),
        ("stores/limit", "/1/add-peer", json!(44)),
    ] {
        let answer = read(path).await?;
        ensure!(answer.pointer(pointer) == Some(&expected), "{pointer} is not {expected}: {answer}");
    }
    let schedulers = read("schedulers").await?.to_string();
    ensure!(schedulers.contains("balance-region") && !schedulers.contains("balance-leader"), "{schedulers}");
    let members = read("members").await?;
    let mut listed = members["members"].as_array().context("members")?.iter();
    ensure!(listed.any(|it| it["name"] == "pd-2" && it["leader_priority"] == -3), "{members}");

    // Each member has the key of another program, with its history.
    for member in cluster.members() {
        let mut kv = EtcdClient::connect(&member.client_url()).await?.kv();
        for (revision, value) in [(43, "first"), (44, "second")] {
            let range = RangeRequest {
                key: "/other/program".into(),
                revision,
                serializable: true,
                ..Default::default()
            };
            let found = kv.range(range).await?.into_inner().kvs;
            ensure!(found.len() == 1 && found[0].value == value, "{}: {found:?}", member.name());
        }
    }
    cluster.passed()
}
